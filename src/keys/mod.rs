//! The keys that protect the state: the user's identity, the recipients and the signing key.

mod former_recipients;
pub mod identity;
pub mod local_key;
pub mod recipients;
pub mod signing;
pub mod state_access;
pub mod state_recipients;
