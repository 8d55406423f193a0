//! Permanent learners: members that replicate the data but are never promoted.
//!
//! etcd cannot bootstrap or restore a learner, and cannot demote a voter. Before 3.6, it allows
//! only one learner, which a joining voter also needs to be (etcd: `ValidateMaxLearnerConfig`).

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::{Member, ObservedCluster, ObservedMember};
use quorate_engine::resource::Refusal;
use quorate_engine::value::Value;

use super::membership::{self, FirstStart, desired_name};
use super::{MemberPlan, Prior};
use crate::attrs;
use crate::etcd::spec::flags::ClusterState;
use crate::etcd::spec::member::is_learner;
use crate::etcd::topology::probe;
use crate::etcd::wait;
use crate::etcd_api::membership::Change;
use crate::etcd_api::{Call, Endpoints};
use crate::host::files;

/// Returns true if a member is configured as a permanent learner.
pub(super) fn is_permanent(member: &ObservedMember) -> bool {
    member.configured.as_ref().is_some_and(is_learner)
}

/// Returns the permanent learner among the members that `name` joins.
///
/// # Errors
/// There is one, and a member allows no second learner.
pub(super) fn beside<'m>(
    name: &str,
    members: &[&'m Member],
    cluster: &ObservedCluster,
) -> Result<Option<&'m Member>, Refusal> {
    let own = cluster.members.values().find(|member| is_permanent(member));
    let own = own.and_then(|own| own.listed.as_ref());
    let learner = members.iter().find(|of| !of.is_voter && own.is_some_and(|own| own.id == of.id));
    let allows_two = |member: &ObservedMember| {
        let mut flags = member.attrs().map(|of| attrs::text_map(of, "extra_args"))?;
        flags.remove("max-learners")?.parse::<u32>().ok().filter(|limit| *limit > 1)
    };
    let is_full = cluster.members.values().any(|member| allows_two(member).is_none());
    let Some(Member { name: other, .. }) = learner.filter(|_| is_full) else {
        return Ok(learner.copied());
    };
    let detail = format!(
        "{name} must join as a learner, but etcd allows only one at a time, and {other} is a \
         permanent learner. Nothing was changed."
    );
    let help = format!(
        "Promote {other} or remove it from the configuration, which this plan can do too. With \
         etcd 3.6 or later, you can instead apply `max-learners = \"2\"` in `extra_args` first."
    );
    Err(Diagnostic::error("Cluster already has a learner", detail).help(help).into())
}

impl MemberPlan<'_> {
    /// Plans a learner that joins once the initial members have formed a cluster.
    pub(super) fn join_new_cluster(&self) -> FirstStart {
        let (name, peer_url) = (self.member.name.clone(), self.member.peer_url());
        let urls = self.member.initial_cluster.iter().map(|peer| peer.url.clone());
        let others = urls.filter(|url| *url != peer_url).collect();
        let add = Change::AddLearner { member: name, peer_url, others };
        let mut start =
            FirstStart { state: ClusterState::Existing, ..membership::bootstrap(&self.member) };
        let reached = membership::peers(self.request).filter(|peer| peer.probe.is_some());
        let voters = reached.filter_map(|peer| peer.configured.as_ref());
        let voters: Vec<_> = voters.filter(|voter| !files::is_simulated(voter)).collect();
        let status = |voter: &&Value| {
            let (host, url) = (attrs::host(voter).ok()?, probe::client_url(voter)?);
            Some(probe::credentials(voter).ask(&host, Call::Status, &url))
        };
        let first = self.request.cluster.zip(voters.first());
        if let Some(through) = first.and_then(|(all, of)| membership::endpoints_from(all, of)) {
            let urls = voters.iter().filter_map(|voter| probe::client_url(voter)).collect();
            let through = Endpoints { urls, ..through };
            let formed = wait::until_formed(self.host, voters.iter().filter_map(status).collect());
            start.before = vec![formed, through.step(add)];
            start.moves = vec![membership::join_change(&self.member)];
        }
        start
    }

    /// Refuses a second permanent learner.
    pub(super) fn check_only_learner(&self) -> Result<(), Refusal> {
        let other = membership::peers(self.request).find(|peer| is_permanent(peer));
        let Some(other) = other.and_then(desired_name).filter(|_| self.member.is_learner) else {
            return Ok(());
        };
        let detail = format!("A cluster can have one permanent learner, and {other} is one too.");
        Err(attrs::invalid("learner", detail))
    }

    /// Returns true if the member becomes a voter or a permanent learner.
    pub(super) fn changes_role(&self, prior: &Prior<'_>) -> bool {
        is_learner(prior.object) != self.member.is_learner
    }

    /// Refuses to record a role that the member does not have and cannot be given now.
    pub(super) fn check_role(&self, prior: &Prior<'_>) -> Result<(), Refusal> {
        let cluster = self.request.cluster.filter(|_| !files::is_simulated(self.wanted));
        let Some(cluster) = cluster.filter(|cluster| !cluster.is_new()) else { return Ok(()) };
        if cluster.running().is_none() && self.changes_role(prior) {
            return Err(self.unknown_status("was not changed"));
        }
        if !self.member.is_learner || !self.listed().is_some_and(|listed| listed.is_voter) {
            return Ok(());
        }
        let name = &self.member.name;
        let detail = format!("{name} is a voter, which etcd cannot demote. Nothing was changed.");
        let help = "Remove `learner`. Or remove the member, apply, and add it again as a learner.";
        Err(Refusal::of("learner", Diagnostic::error("Member is not a learner", detail).help(help)))
    }
}
