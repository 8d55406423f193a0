//! Kubernetes nodes that kubeadm sets up. The modules form layers, and each imports only from the
//! rows above it:
//!
//! | Module | Contents |
//! |---|---|
//! | `spec` | What a node should have: settings, components, paths, keys and certificates |
//! | `commands` | The steps that run kubeadm, install binaries and keep backups |
//! | `api` | The client of the API server: drains, manifests, bindings, the pod network and trust |
//! | `encryption` | The rules for the keys that encrypt Secrets |
//! | `observe` | What a node has: its state, its health, its files and its drift |
//! | `turn` | The change that a node gets, its place in the order, and the steps around it |
//! | `resource` | The eight resource types |
//! | `status` | The reports of all nodes of a cluster |
//! | `checks` | What the hosts must confirm before an upgrade or a new cluster |
//! | `plan` | The planner of the nodes: their phases, their turns, and the reports on them |
//! | `safety` | The verifier of a whole plan |
//! | `recovery`, `adoption` | Restores and exports, and taking over a running control plane |
//! | `credentials` | The kubeconfigs of people |
//! | `requests` | Passes each request to the layer that answers it |

pub mod adoption;
pub mod api;
pub mod checks;
pub mod commands;
pub mod credentials;
mod encryption;
pub mod observe;
pub mod plan;
pub mod recovery;
mod requests;
pub mod resource;
pub(crate) mod safety;
pub mod spec;
pub mod status;
pub mod turn;

pub use self::commands::node::sets_up_node;
pub use self::plan::RollingMachines;
pub use self::requests::ApiServerCall;
pub use self::resource::cluster::{KIND as CLUSTER, KubeadmCluster};
pub use self::resource::external_etcd::KubeadmExternalEtcd;
pub(crate) use self::resource::external_etcd::{UsedEtcd, switch_to_external_etcd};
pub use self::resource::join::KubeadmJoin;
pub use self::resource::join::flags_file::FlagsEdit;
pub use self::resource::key_rotation::KubernetesKeyRotation;
pub use self::resource::kube_proxy::KubeProxy;
pub use self::resource::manifest::KubernetesManifest;
pub use self::resource::node_config::KubeadmNode;
pub(crate) use self::resource::node_config::versions::starts_upgrade;
pub use self::resource::node_config::versions::upgrades_components;
pub use self::resource::user::KubernetesUser;
pub use self::safety::verify;
pub use self::spec::paths::API_SERVER;
pub(crate) use self::spec::paths::{INIT_CONFIG, MANIFEST as API_SERVER_MANIFEST};
pub use self::turn::manifest_edit::ManifestEdit;
