//! Resources that configure and run kubeadm.

mod api_client;
pub mod api_servers;
mod ca_key;
mod config;
mod external_etcd;
mod init;
mod join;
mod node;
pub(crate) mod restart;

pub use api_client::ApiServerCall;
pub use config::KubeadmConfig;
pub use external_etcd::KubeadmExternalEtcd;
pub(crate) use external_etcd::UsedEtcd;
pub use init::KubeadmInit;
pub use join::KubeadmJoin;
pub(crate) use node::MANIFEST as API_SERVER_MANIFEST;
