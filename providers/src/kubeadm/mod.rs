//! Resources that configure and run kubeadm.

mod api_client;
pub mod api_servers;
mod ca_key;
pub mod certificates;
mod cluster;
mod component;
mod declared;
mod external_etcd;
pub mod health;
pub mod in_effect;
mod join;
mod keys;
mod kubeconfig;
mod node;
mod node_config;
mod outage;
mod programs;
pub mod readiness;
pub mod recovery;
pub mod restart;
mod stacked;
pub mod startup;
pub mod status;
mod survey;
pub(crate) mod untried_settings;

pub use api_client::ApiServerCall;
pub use cluster::{KIND as CLUSTER, KubeadmCluster};
pub use external_etcd::KubeadmExternalEtcd;
pub(crate) use external_etcd::UsedEtcd;
pub use join::KubeadmJoin;
pub use node::sets_up_node;
pub(crate) use node::{INIT_CONFIG, MANIFEST as API_SERVER_MANIFEST};
pub use node_config::KubeadmNode;
