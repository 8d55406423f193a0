//! The keys that protect the state: the user's identity, the recipients and the signing key.

pub mod identity;
pub mod recipients;
pub mod signing;
