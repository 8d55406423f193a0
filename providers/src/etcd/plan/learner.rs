//! Permanent learners: members that replicate the data but are never promoted.
//!
//! etcd cannot bootstrap or restore a learner, and cannot demote a voter. Before 3.6, it allows
//! only one learner, which a joining voter also needs to be (etcd: `ValidateMaxLearnerConfig`).

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::quorum::{Member, ObservedCluster, ObservedMember};
use quorate_engine::value::Value;
use quorate_engine::world::Ask;

use super::membership::{self, FirstStart, configured_name};
use super::{MemberPlan, Prior};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::spec::flags::ClusterState;
use crate::etcd::spec::member::{Inputs, is_learner};
use crate::etcd::topology::probe;
use crate::etcd::wait;
use crate::etcd_api::membership::Change;
use crate::etcd_api::{Call, Endpoints};

/// Returns true if a member is configured as a permanent learner.
pub(super) fn is_permanent(member: &ObservedMember) -> bool {
    member.configured.as_ref().is_some_and(is_learner)
}

/// Returns the permanent learner among `members`, the entries that stay listed while `name` joins.
/// The caller must not promote it.
///
/// # Errors
/// There is one, and a member allows no second learner. It is never promoted to make room. Nor is
/// `--max-learners` raised automatically, which would restart all members and needs etcd 3.6.
pub(super) fn beside<'m>(
    name: &str,
    members: &[&'m Member],
    cluster: &ObservedCluster,
) -> Result<Option<&'m Member>, Refusal> {
    let permanent = cluster.members.values().find(|member| is_permanent(member));
    let Some(listed) = permanent.and_then(|member| member.listed.as_ref()) else { return Ok(None) };
    let learner = members.iter().copied().find(|member| member.id == listed.id && !member.is_voter);
    let Some(learner) = learner else { return Ok(None) };
    // Each member enforces the limit with its own `--max-learners`, so all need it raised.
    if cluster.members.values().all(allows_second_learner) {
        return Ok(Some(learner));
    }
    let other = &learner.name;
    let detail = format!(
        "{name} must join as a learner, but etcd allows only one at a time, and {other} is a \
         permanent learner. Nothing was changed."
    );
    let help = format!(
        "Promote {other} or remove it from the configuration, which this plan can do too. With \
         etcd 3.6 or later, you can instead apply `max-learners = \"2\"` in `extra_args` first."
    );
    Err(Diagnostic::error("etcd cluster already has a learner", detail).help(help).into())
}

fn allows_second_learner(member: &ObservedMember) -> bool {
    let Some(object) = member.attrs() else { return false };
    let extra_args = attrs::text_map(object, Names::<Inputs>::extra_args);
    let Some(limit) = extra_args.get("max-learners") else { return false };
    limit.parse::<u32>().is_ok_and(|limit| limit > 1)
}

/// Queries the status of a member from its own host.
fn ask_for_status(member: &Value) -> Option<Ask> {
    let host = attrs::host(member).ok()?;
    let url = probe::client_url(member)?;
    Some(probe::credentials(member).ask(&host, Call::Status, &url))
}

impl MemberPlan<'_> {
    /// Plans a permanent learner of a cluster that is not bootstrapped yet. etcd cannot bootstrap a
    /// learner, so it waits until the voters have formed the cluster, and is then added.
    ///
    /// Without a voter to add it through, it gets no membership steps.
    pub(super) fn join_new_cluster(&self) -> FirstStart {
        let start_only =
            FirstStart { state: ClusterState::Existing, ..membership::bootstrap(&self.member) };
        // The learner is added through a voter, whose host must be reachable.
        let reached = membership::peers(self.request).filter(|peer| peer.probe.is_some());
        let voters: Vec<&Value> = reached.filter_map(|peer| peer.configured.as_ref()).collect();
        let Some(first_voter) = voters.first() else { return start_only };
        let Some(endpoints) = membership::endpoints_from(self.cluster, first_voter) else {
            return start_only;
        };
        let voter_urls = voters.iter().copied().filter_map(probe::client_url).collect();
        let endpoints = Endpoints { urls: voter_urls, ..endpoints };

        let statuses = voters.iter().copied().filter_map(ask_for_status).collect();
        let peer_url = self.member.peer_url();
        let initial_urls = self.member.initial_cluster.iter().map(|peer| peer.url.clone());
        let others = initial_urls.filter(|url| *url != peer_url).collect();
        let add = Change::AddLearner { member: self.member.name.clone(), peer_url, others };
        FirstStart {
            before: vec![wait::until_formed(self.host, statuses), endpoints.step(add)],
            member_changes: vec![membership::join_change(&self.member)],
            ..start_only
        }
    }

    /// Refuses a second permanent learner.
    pub(super) fn check_only_learner(&self) -> Result<(), Refusal> {
        if !self.member.is_learner {
            return Ok(());
        }
        let other = membership::peers(self.request).find(|peer| is_permanent(peer));
        let Some(other) = other.and_then(configured_name) else { return Ok(()) };
        let detail = format!("A cluster can have one permanent learner, and {other} is one too.");
        Err(attrs::invalid("learner", detail))
    }

    /// Returns true if the member becomes a voter or a permanent learner.
    pub(super) fn changes_role(&self, prior: &Prior<'_>) -> bool {
        is_learner(prior.object) != self.member.is_learner
    }

    /// Refuses to record a role that the member does not have and cannot be given now.
    pub(super) fn check_role(&self, prior: &Prior<'_>) -> Result<(), Refusal> {
        // No member list has given the member a role yet.
        if self.cluster.is_new() {
            return Ok(());
        }
        // Only a running cluster can tell the member's role, or promote it.
        if self.cluster.running().is_none() && self.changes_role(prior) {
            return Err(self.unknown_status("was not changed"));
        }
        let is_voter = self.listed().is_some_and(|listed| listed.is_voter);
        let needs_demotion = is_voter && self.member.is_learner;
        if !needs_demotion {
            return Ok(());
        }
        let name = &self.member.name;
        let detail = format!("{name} is a voter, which etcd cannot demote. Nothing was changed.");
        let help = "Remove `learner`. Or remove the member, apply, and add it again as a learner.";
        Err(Refusal::of("learner", Diagnostic::error("Member is not a learner", detail).help(help)))
    }
}
