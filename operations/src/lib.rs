//! What Quorate does to a cluster besides converging it: status, backup, restore, adoption,
//! defragmentation, restarts and client access.
//!
//! Operations build on the resource types of `quorate_providers`, which never import them.

#![warn(missing_docs)]
#![cfg_attr(not(test), warn(unused_crate_dependencies))]

pub mod adopt;
pub mod backup;
pub mod clients;
pub mod contents;
pub mod defrag;
pub mod health;
mod registry;
pub mod restore;
pub mod rolling;
pub mod state_copies;

pub use registry::registry;
