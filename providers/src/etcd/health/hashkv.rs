//! Checks members for data inconsistency by comparing hashes, like `etcdctl endpoint hashkv`.
//!
//! Hashing reads the whole database, so the check runs only on request, one member at a time.

use quorate_engine::diag::Diagnostic;
use quorate_engine::observe::join_all;
use quorate_engine::world::Look;

use super::status::{ClusterStatus, Finding, MemberHost, MemberStatus};
use crate::etcd::api::{self, Call, DataHash};

/// How often to try the comparison. A compaction between two hashes makes them incomparable.
const ATTEMPTS: usize = 3;

const REBUILD: &str = "Rebuild the inconsistent member with `quorate apply -replace=ADDRESS`, \
    where ADDRESS is its resource address. It then copies the data from the other members.";
const SAVE_ALL: &str = "No majority shows which data is correct. Before you change anything, back \
    up each member: `etcdctl --endpoints=URL snapshot save FILE`.";

/// Each member's name and hash.
type Hashes = Vec<(String, DataHash)>;

/// Compares the data of the reachable voting members of each cluster. Learners serve no hash.
pub async fn compare_data(
    look: &dyn Look,
    vantages: &[MemberHost],
    clusters: &[ClusterStatus],
) -> Vec<Finding> {
    let compared = clusters.iter().map(async |cluster| {
        let from = cluster.member_host(vantages)?;
        compare(look, from, cluster).await.unwrap_or_else(|why| Some(not_compared(&why)))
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
) -> Result<Option<Finding>, String> {
    let members = cluster.members.iter().filter(|of| of.votes && !of.version.is_empty());
    let members: Vec<&MemberStatus> = members.collect();
    for _ in 0..ATTEMPTS {
        let (revision, hashes) = hashes(look, from, &members).await?;
        let first = hashes.first().map(|(_, hash)| &hash.compact_revision);
        if hashes.iter().all(|(_, hash)| Some(&hash.compact_revision) == first) {
            return Ok(mismatch(&hashes, revision));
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
fn mismatch(hashes: &Hashes, revision: u64) -> Option<Finding> {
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
    let diagnostic = Diagnostic::finding("etcd members have inconsistent data", detail);
    let member = others.first().filter(|_| has_majority && others.len() == 1);
    Some(Finding {
        name: "inconsistent_data",
        member: member.map(|name| (*name).to_owned()),
        diagnostic: diagnostic.help(if has_majority { REBUILD } else { SAVE_ALL }),
    })
}

fn not_compared(why: &str) -> Finding {
    let detail = format!("Cannot compare the data of the members: {why}.");
    let help = "Run `quorate status -hashkv` again once all members are healthy.";
    let diagnostic = Diagnostic::warning("Data not compared", detail).help(help);
    Finding { name: "hash_unavailable", member: None, diagnostic }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_that_differs_from_majority_is_reported() {
        let report = |hashes: &[u32]| {
            let names = ["a", "b", "c"].map(str::to_owned).into_iter();
            let hash = |hash: &u32| DataHash { hash: *hash, compact_revision: -1 };
            let found = mismatch(&names.zip(hashes.iter().map(hash)).collect(), 7)?;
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
