//! Checks members for data inconsistency. Hashing reads the whole database, so `status` does it
//! only on request, or if a member has failed etcd's own check.

use std::collections::BTreeMap;

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Look, Reply};
use quorate_providers::advice::{Advice, REPAIR_GUIDE};
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::etcd_api::DataHash;
use quorate_providers::etcd_api::hashkv::Comparison;

use super::problem::Problem;
use super::status::{ClusterStatus, MemberHost, MemberStatus};
use crate::backup::save::Source;

/// The comparison of one cluster's voters. Learners serve no hash.
pub(super) struct Hashes {
    comparison: Comparison,
    /// The name of a voter that etcd's startup check has stopped.
    stopped: Option<String>,
    /// The members' addresses in the state, by name.
    addrs: BTreeMap<String, String>,
}

/// Returns a voter that etcd's startup check has stopped, and the hash that it has logged.
pub(super) fn stopped(cluster: &ClusterStatus) -> Option<(String, DataHash)> {
    for voter in cluster.members.iter().filter(|member| member.votes) {
        let Some((_, Some(advice))) = &voter.exit_log else { continue };
        if let Advice::DataDiffers(Some((hash, revision, compact_revision))) = *advice {
            return Some((voter.name.clone(), DataHash { hash, revision, compact_revision }));
        }
    }
    None
}

impl Hashes {
    pub async fn of(
        look: &dyn Look,
        hosts: &[MemberHost],
        cluster: &ClusterStatus,
    ) -> Option<Hashes> {
        let MemberHost { host, credentials, .. } = cluster.member_host(hosts)?;
        let mut addrs = BTreeMap::new();
        for member_host in hosts {
            let is_in_cluster = cluster.members.iter().any(|member| member.runs_on(member_host));
            if is_in_cluster && let Some(addr) = &member_host.addr {
                addrs.insert(member_host.name.clone(), addr.to_string());
            }
        }
        let voters = cluster.members.iter().filter(|member| member.votes);
        let voters: Vec<_> =
            voters.map(|voter| (voter.name.clone(), voter.client_url.clone())).collect();
        let ask = |call, url: String| async move {
            let query = credentials.ask(host, call, &url).query;
            ask_one(look, host, query).await.unwrap_or_else(|error| Reply::failed(error.detail))
        };
        let comparison = Comparison::of(&voters, stopped(cluster), ask).await;
        Some(Hashes { comparison, stopped: stopped(cluster).map(|(name, _)| name), addrs })
    }

    /// Reports the members whose data differs.
    pub fn mismatch(&self) -> Option<Problem> {
        if !self.comparison.differs(&[]) {
            return None;
        }
        let error = self.comparison.mismatch(&self.addrs);
        let minority = self.comparison.minority();
        let mut help = Help::default();
        // etcd's startup check stops the member that starts, even if its peer has the wrong data.
        if let Some(good) = &self.stopped
            && self.comparison.confirmed(good).is_some()
        {
            let bad = minority.join(", ");
            help = help!(
                "First stop etcd on {bad}, so that {good} can start. Writes may pause until it \
                 has. "
            );
        }
        // The advice is also part of `snapshot save -host`, which runs no list of checks.
        let lacks_state = self.addrs.is_empty();
        if lacks_state {
            help += by_hand(&minority);
        } else {
            help += error.help.unwrap_or_default();
        }
        let problem = Problem::new(error.summary, error.detail, help);
        Some(if let [only] = &minority[..] { problem.of(only) } else { problem })
    }

    /// Reports the members that were not compared.
    pub fn gaps(&self) -> Option<Problem> {
        let help = "Run this command with -hashkv once all members are healthy.";
        Some(Problem::new("Data not compared", self.comparison.gaps(&[])?, help))
    }
}

/// Returns the advice about differing data for an operator who has no state.
fn by_hand(minority: &[String]) -> Help {
    if minority.is_empty() {
        return help!(
            "No majority shows which data is right. Delete no data. Start all members, and run \
             `{}`. If it names none but you know which member is right, restart from that one, as \
             {REPAIR_GUIDE} describes.",
            Quorate::Status.with("-hashkv").with(Argument::Host("HOST".into()))
        );
    }
    format!("Remove {} from the cluster, as {REPAIR_GUIDE} describes.", minority.join(", ")).into()
}

/// Picks the source of a snapshot: a healthy voter outside any proven minority, preferably one that
/// a majority confirms, and a follower. Also returns the warnings about the data.
pub async fn pick_snapshot_source(
    look: &dyn Look,
    hosts: &[MemberHost],
    cluster: &ClusterStatus,
) -> Option<(Source, Vec<Diagnostic>)> {
    let hashes = Hashes::of(look, hosts, cluster).await?;
    let minority = hashes.comparison.minority();
    let is_unconfirmed =
        |member: &MemberStatus| hashes.comparison.confirmed(&member.name).is_none();
    let healthy_voters = cluster.members.iter().filter(|member| member.is_healthy && member.votes);
    let candidates = healthy_voters.filter(|voter| !minority.contains(&voter.name));
    let member = candidates.min_by_key(|voter| (is_unconfirmed(voter), voter.is_leader))?;
    let member_host = hosts.iter().find(|host| member.runs_on(host));
    let MemberHost { host, credentials, .. } = member_host.or(cluster.member_host(hosts))?.clone();

    let mut warnings = Vec::new();
    if let Some(problem) = hashes.mismatch() {
        warnings.push(problem.diagnostic);
    }
    if is_unconfirmed(member) {
        let detail = format!("No majority has confirmed the data of {}.", member.name);
        let warning = Diagnostic::warning("Snapshot is unconfirmed", detail);
        warnings.push(warning.maybe_help(hashes.comparison.gaps(&[])));
    }
    let hash = hashes.comparison.confirmed(&member.name);
    Some((Source { host, endpoint: member.client_url.clone(), credentials, hash }, warnings))
}
