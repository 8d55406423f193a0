//! Checks members for data inconsistency by comparing hashes, like `etcdctl endpoint hashkv`.
//!
//! Hashing reads the whole database, so the check runs only on request, one member at a time.

use std::collections::BTreeMap;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::observe::join_all;
use quorate_engine::world::Look;

use super::problem::Problem;
use super::status::{ClusterStatus, MemberHost, MemberStatus};
use crate::advice::rebuild_command;
use crate::etcd::api::{self, Call, DataHash};

/// How often to try the comparison. A compaction between two hashes makes them incomparable.
const ATTEMPTS: usize = 3;

const SAVE_ALL: &str = "No majority shows which data is correct. Before you change anything, back \
    up each member: `etcdctl --endpoints=URL snapshot save FILE`.";

/// Each member's name and hash.
type Hashes = Vec<(String, DataHash)>;

/// The hashes of a cluster's members at one revision.
pub(super) struct Comparison {
    revision: u64,
    hashes: Hashes,
    /// The members' addresses in the state, by name.
    addrs: BTreeMap<String, InstanceAddr>,
}

/// Compares the data of the reachable voting members of each cluster. Learners serve no hash.
pub(super) async fn compare_data(
    look: &dyn Look,
    vantages: &[MemberHost],
    clusters: &[ClusterStatus],
) -> Vec<Result<Comparison, String>> {
    let compared = clusters.iter().map(async |cluster| {
        let from = cluster.member_host(vantages)?;
        let own = vantages.iter().filter(|host| cluster.members.iter().any(|of| host.is_of(of)));
        let addrs = own.filter_map(|of| Some((of.name.clone(), of.addr.clone()?))).collect();
        let compared = compare(look, from, cluster).await;
        Some(compared.map(|(revision, hashes)| Comparison { revision, hashes, addrs }))
    });
    join_all(compared).await.into_iter().flatten().collect()
}

/// Compares the data at the last revision that all members have.
///
/// # Errors
/// No comparable hashes could be obtained.
async fn compare(
    look: &dyn Look,
    from: &MemberHost,
    cluster: &ClusterStatus,
) -> Result<(u64, Hashes), String> {
    let members = cluster.members.iter().filter(|of| of.votes && !of.version.is_empty());
    let members: Vec<&MemberStatus> = members.collect();
    for _ in 0..ATTEMPTS {
        let (revision, hashes) = hashes(look, from, &members).await?;
        let first = hashes.first().map(|(_, hash)| &hash.compact_revision);
        if hashes.iter().all(|(_, hash)| Some(&hash.compact_revision) == first) {
            return Ok((revision, hashes));
        }
    }
    Err("a compaction ran during every attempt".to_owned())
}

/// Returns the highest revision that all members have, and each member's hash at that revision.
async fn hashes(
    look: &dyn Look,
    from: &MemberHost,
    members: &[&MemberStatus],
) -> Result<(u64, Hashes), String> {
    let mut revisions = Vec::new();
    for member in members {
        let reply = from.ask(look, Call::Status, member).await;
        let status = api::status(reply.as_ref()).map_err(|why| format!("{} {why}", member.name))?;
        revisions.push(status.header.revision);
    }
    let revision = revisions.into_iter().min().unwrap_or_default();
    let mut hashes = Hashes::new();
    for member in members {
        let reply = from.ask(look, Call::HashKv { revision }, member).await;
        let hash = api::data_hash(reply.as_ref());
        hashes.push((member.name.clone(), hash.map_err(|why| format!("{} {why}", member.name))?));
    }
    Ok((revision, hashes))
}

/// Reports the members whose hash differs from the majority.
pub(super) fn mismatches(all: &[Result<Comparison, String>]) -> Vec<Problem> {
    all.iter().flatten().filter_map(mismatch).collect()
}

fn mismatch(Comparison { revision, hashes, addrs }: &Comparison) -> Option<Problem> {
    let alike = |hash: &DataHash| hashes.iter().filter(|(_, other)| other == hash).count();
    let (_, most) = hashes.iter().max_by_key(|(_, hash)| alike(hash))?;
    let has_majority = alike(most) * 2 > hashes.len();
    let others = hashes.iter().filter(|(_, hash)| !has_majority || hash != most);
    let others: Vec<&str> = others.map(|(name, _)| &**name).collect();
    let detail = match (&others[..], has_majority) {
        ([], _) => return None,
        (_, true) => {
            format!(
                "At revision {revision}, the data of {} differs from the majority.",
                others.join(", ")
            )
        }
        (_, false) => format!("At revision {revision}, {} have different data.", others.join(", ")),
    };
    let rebuild = |name: &&str| {
        format!("Rebuild {name} from the data of the majority{}", rebuild_command(addrs.get(*name)))
    };
    let rebuild = Vec::from_iter(others.iter().map(rebuild)).join("\n");
    let help = if has_majority { &*rebuild } else { SAVE_ALL };
    let problem = Problem::new("etcd members have inconsistent data", detail, help);
    Some(if let [only] = others[..] { problem.of(only) } else { problem })
}

/// Reports the clusters whose data could not be compared.
pub(super) fn failures(all: &[Result<Comparison, String>]) -> Vec<Problem> {
    let help = "Run `quorate status -hashkv` again once all members are healthy.";
    let reasons = all.iter().filter_map(|result| result.as_ref().err());
    let details = reasons.map(|why| format!("Cannot compare the data of the members: {why}."));
    details.map(|detail| Problem::new("Data not compared", detail, help)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_that_differs_from_majority_is_reported() {
        let report = |hashes: &[u32]| {
            let names = ["a", "b", "c"].map(str::to_owned).into_iter();
            let hash = |hash: &u32| DataHash { hash: *hash, compact_revision: -1 };
            let hashes = names.zip(hashes.iter().map(hash)).collect();
            let found = mismatch(&Comparison { revision: 7, hashes, addrs: BTreeMap::new() })?;
            Some((found.member, found.diagnostic.detail))
        };
        assert_eq!((report(&[5, 5, 5]), report(&[5]), report(&[])), (None, None, None));
        let (member, detail) = report(&[5, 6, 5]).unwrap();
        assert_eq!(member.as_deref(), Some("b"));
        assert_eq!(detail, "At revision 7, the data of b differs from the majority.");
        let (member, detail) = report(&[5, 6]).unwrap();
        assert_eq!(member, None);
        assert_eq!(detail, "At revision 7, a, b have different data.");
    }
}
