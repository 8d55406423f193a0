//! The resource types `kubeadm_cluster`, `kubeadm_join`, `kubeadm_node`, `kubeadm_external_etcd`,
//! `kube_proxy`, `kubernetes_manifest`, `kubernetes_user` and `kubernetes_key_rotation`.

pub mod cluster;
pub(crate) mod external_etcd;
pub mod join;
pub mod key_rotation;
pub mod kube_proxy;
pub mod manifest;
pub(crate) mod node_config;
pub mod readiness;
pub mod user;
