//! Checks members for data inconsistency. Hashing reads the whole database, so `status` does it
//! only on request, or if a member has failed etcd's own check.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Look, Reply};

use super::problem::Problem;
use super::status::{ClusterStatus, MemberHost};
use crate::advice::Advice;
use crate::etcd::backup::save::Source;
use crate::etcd::topology::exchange::ask_one;
use crate::etcd_api::DataHash;
use crate::etcd_api::hashkv::Comparison;

/// The comparison of one cluster's voters. Learners serve no hash.
pub(super) struct Hashes {
    all: Comparison,
    stopped: Option<String>,
    /// The members' addresses in the state, by name.
    addrs: BTreeMap<String, String>,
}

/// Returns a voter that etcd's startup check has stopped, and the hash that it has logged.
pub(super) fn stopped(cluster: &ClusterStatus) -> Option<(String, DataHash)> {
    cluster.members.iter().filter(|of| of.votes).find_map(|of| match of.exit_log.as_ref()?.1 {
        Some(Advice::DataDiffers(Some((hash, revision, compact_revision)))) => {
            Some((of.name.clone(), DataHash { hash, revision, compact_revision }))
        }
        _ => None,
    })
}

impl Hashes {
    pub async fn of(
        look: &dyn Look,
        hosts: &[MemberHost],
        cluster: &ClusterStatus,
    ) -> Option<Hashes> {
        let MemberHost { host, credentials, .. } = cluster.member_host(hosts)?;
        let own = hosts.iter().filter(|host| cluster.members.iter().any(|of| host.is_of(of)));
        let addrs = own.filter_map(|of| Some((of.name.clone(), of.addr.as_ref()?.to_string())));
        let voters = cluster.members.iter().filter(|of| of.votes);
        let voters = Vec::from_iter(voters.map(|of| (of.name.clone(), of.client_url.clone())));
        let ask = |call, url: String| async move {
            let query = credentials.ask(host, call, &url).query;
            ask_one(look, host, query).await.unwrap_or_else(|error| Reply::Failed(error.detail))
        };
        let all = Comparison::of(&voters, stopped(cluster), ask).await;
        Some(Hashes { all, stopped: stopped(cluster).map(|of| of.0), addrs: addrs.collect() })
    }

    /// Reports the members whose data differs.
    pub fn mismatch(&self) -> Option<Problem> {
        let error = self.all.differs(&[]).then(|| self.all.mismatch(&self.addrs))?;
        let minority = self.all.minority();
        let first = self.stopped.as_ref().filter(|of| self.all.confirmed(of).is_some()).map(|good| {
            let bad = minority.join(", ");
            format!("First stop etcd on {bad}, so that {good} can start. Writes may pause until it has. ")
        });
        let help = String::from_iter(first.into_iter().chain(error.help));
        let problem = Problem::new(error.summary, error.detail, help);
        Some(if let [only] = &minority[..] { problem.of(only) } else { problem })
    }

    /// Reports the members that were not compared.
    pub fn gaps(&self) -> Option<Problem> {
        let help = "Run `quorate status -hashkv` once all members are healthy.";
        Some(Problem::new("Data not compared", self.all.gaps(&[])?, help))
    }
}

/// Picks the source of a snapshot: a healthy voter outside any proven minority, preferably one that
/// a majority confirms, and a follower. Also returns the warnings about the data.
pub async fn pick_snapshot_source(
    look: &dyn Look,
    hosts: &[MemberHost],
    cluster: &ClusterStatus,
) -> Option<(Source, Vec<Diagnostic>)> {
    let hashes = Hashes::of(look, hosts, cluster).await?;
    let healthy = cluster.members.iter().filter(|of| of.is_healthy && of.votes);
    let usable = healthy.filter(|of| !hashes.all.minority().contains(&of.name));
    let member =
        usable.min_by_key(|of| (hashes.all.confirmed(&of.name).is_none(), of.is_leader))?;
    let own = hosts.iter().find(|host| host.is_of(member));
    let MemberHost { host, credentials, .. } = own.or(cluster.member_host(hosts))?.clone();
    let detail = format!("No majority has confirmed the data of {}.", member.name);
    let unconfirmed =
        Diagnostic::warning("Snapshot is unconfirmed", detail).maybe_help(hashes.all.gaps(&[]));
    let mut warnings = Vec::from_iter(hashes.mismatch().map(|of| of.diagnostic));
    warnings.extend(hashes.all.confirmed(&member.name).is_none().then_some(unconfirmed));
    Some((Source { host, endpoint: member.client_url.clone(), credentials }, warnings))
}
