//! Copies of the state on the etcd hosts, in the bucket and on the operator's computer.
//!
//! A copy is encrypted, and then signed. So it can be verified without an identity, and neither a
//! host nor the bucket has to be trusted.

pub mod choice;
mod format;
mod name;
pub mod put;
pub mod search;
mod storage;
pub mod upload;

pub use format::{OpenError, StateCopy};
pub use name::CopyName;
pub use storage::{DIRECTORY, Storage, member_hosts};
