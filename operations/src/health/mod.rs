//! The health of running clusters: one view of them, and the checks that `plan` and `status` share.

mod certificates;
pub mod checks;
mod cluster_checks;
mod deadline;
pub mod diagnosis;
mod earlier_data;
mod evidence;
pub mod hashkv;
mod host_checks;
mod kubeadm_reset;
mod kubernetes_checks;
mod member_checks;
mod new_disks;
pub mod new_nodes;
mod node_checks;
mod peer_links;
pub mod preflight;
mod problem;
mod process_checks;
pub(super) mod quorum;
pub mod recommendations;
pub mod report;
mod stale_ca_keys;
mod start_checks;
pub mod status;
mod subnets;
mod view;
