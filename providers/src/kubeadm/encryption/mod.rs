//! The encryption of Secrets at rest. Two rules hold, wherever the keys come from:
//!
//! 1. No API server writes with a key that another one cannot read.
//! 2. No key leaves the hosts while a current value in etcd uses it.
//!
//! If the configuration declares the keys, the file has one owner: `kubeadm_cluster` decides its
//! content (`rules`) and seals its keys, and `kubeadm init`, a join and `kubeadm_node` only install
//! it. Otherwise the operator owns the file, and Quorate captures it. In both cases, no API server
//! is stopped if its next start would load an edit that breaks a rule (`hazard`).

pub(crate) mod hazard;
pub(crate) mod installed;
pub(crate) mod refusals;
pub(crate) mod rules;
pub(crate) mod usage;
