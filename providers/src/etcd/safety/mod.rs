//! Verifies a finished plan against the invariants of a running cluster.
//!
//! `Model::of` reduces a plan to the processes of one cluster and the `effect::Effect`s on
//! them. Each invariant requires only that the plan leaves the cluster no worse than before, so
//! that a degraded cluster can be repaired. The versions of a running cluster are checked while a
//! member is planned (`plan/upgrade.rs`), because they also decide the member's steps.
//!
//! A rule for each known mistake would not see the order of the jobs, and each would need its own
//! definition of a cluster. Interpreting the steps instead of their effects would put a second
//! simulator into the product.

mod data;
mod effect;
mod handshakes;
mod in_use;
mod kubernetes_upgrade;
mod left_behind;
mod model;
mod one_cluster;
mod process;
mod quorum;
mod refusals;
mod revocation;
mod rotation;
mod safeguards;
mod stacked;
mod test_pods;
#[cfg(test)]
mod tests;
mod warnings;

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::ScheduledPlan;
use quorate_engine::quorum::ClusterCondition;

pub use self::handshakes::PEER_NAME;
pub use self::left_behind::revocations;
use self::model::Model;
pub use self::safeguards::safeguards;
use crate::kubeadm::safety::{encryption_files, pending_repair, untried_settings};

/// Returns the violation of an invariant, if there is one.
type Invariant = fn(&Model<'_>) -> Option<Diagnostic>;

/// The invariants. The first violation is reported, because it often causes the later ones.
const INVARIANTS: [Invariant; 11] = [
    one_cluster::check,
    one_cluster::check_dropped,
    one_cluster::check_control_plane,
    stacked::check_removal,
    in_use::check_files,
    handshakes::check,
    revocation::check,
    revocation::check_list_exists,
    in_use::check_endpoints,
    data::check,
    quorum::check,
];

/// Returns, for each cluster, the first violated invariant, or else the warnings about the plan.
/// The errors about control planes follow.
pub fn verify(plan: &ScheduledPlan<'_>) -> Vec<Diagnostic> {
    let index = model::Index::of(plan);
    let mut findings = Vec::new();
    let models = Model::of(plan, &index);
    for model in &models {
        // A restore stops every process, and changes no setting (`restore/settings.rs`).
        if model.observed.condition == ClusterCondition::Restoring {
            continue;
        }
        match INVARIANTS.iter().find_map(|check| check(model)) {
            Some(violation) => findings.push(violation),
            None => findings.extend(warnings::all(model)),
        }
    }
    findings.extend(models.iter().filter_map(stacked::check_set_up));
    findings.extend(kubernetes_upgrade::check(plan, &models));
    findings.extend(untried_settings::check(plan));
    findings.extend(pending_repair::check(plan));
    findings.extend(encryption_files::check(plan));
    findings
}
