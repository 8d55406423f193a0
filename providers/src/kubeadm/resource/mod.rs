//! The resource types `kubeadm_cluster`, `kubeadm_join`, `kubeadm_node`, `kubeadm_external_etcd`,
//! `kube_proxy`, `kubernetes_manifest` and `kubernetes_user`.

pub mod cluster;
pub(crate) mod external_etcd;
pub mod join;
pub mod kube_proxy;
pub mod manifest;
pub(crate) mod node_config;
pub mod readiness;
pub mod user;
