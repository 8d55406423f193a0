//! The encryption of Secrets at rest. Two rules hold, wherever the keys come from:
//!
//! 1. No API server writes with a key that another one cannot read.
//! 2. No key leaves the hosts while a current value in etcd uses it.
//!
//! If the configuration declares the keys, the file has one owner: `kubeadm_cluster` decides its
//! content (`rules`) and seals its keys, and `kubeadm init`, a join and `kubeadm_node` only install
//! it. Otherwise the operator owns the file, and Quorate captures it. In both cases, no API server
//! is stopped if its next start would load an edit that breaks a rule (`hazard`).

mod cipher;
pub(super) mod hazard;
pub(crate) mod host_files;
pub(super) mod installed;
pub(super) mod keyring;
mod layout;
pub(super) mod refusals;
pub(super) mod rules;
pub(super) mod source;
pub(super) mod usage;

pub use self::layout::{Key, Layout};
