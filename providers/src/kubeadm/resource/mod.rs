//! The resource types `kubeadm_cluster`, `kubeadm_join`, `kubeadm_node` and
//! `kubeadm_external_etcd`.

pub mod cluster;
pub(crate) mod external_etcd;
pub mod join;
pub mod manifest;
pub(crate) mod node_config;
pub mod readiness;
