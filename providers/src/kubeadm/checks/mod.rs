//! What the hosts must confirm before an upgrade, a new node, a new cluster or a rebuild.

pub mod connections;
pub(crate) mod drop_ins;
mod existing_keys;
pub(crate) mod kubelet_certificates;
pub mod machine;
pub mod registries;
pub mod resolver;
pub mod restored_keys;
pub mod subnets;
pub mod upgrade;
pub mod vxlan_firewall;
