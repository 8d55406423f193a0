//! What a node should have. Nothing here contacts a host.

pub mod api_proxy;
pub mod certificates;
pub(crate) mod component;
pub(crate) mod declared;
pub(crate) mod declared_file;
pub(crate) mod emulation;
pub(crate) mod emulation_rules;
pub mod encryption_config;
pub(crate) mod etcd_endpoints;
pub mod generations;
pub(crate) mod keys;
pub(crate) mod kubelet_patch;
pub(crate) mod kubelet_version;
pub(crate) mod local_etcd;
pub mod node_host;
pub(crate) mod paths;
pub mod pod_network;
pub mod pod_ranges;
pub mod pool;
pub(crate) mod registration;
pub mod rotation;
pub mod user_name;
pub(crate) mod version;
