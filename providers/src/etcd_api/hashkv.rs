//! Compares the members' data by its hashes, like `etcdctl endpoint hashkv`.
//!
//! A member applies no writes while it hashes, so only one does at a time. Hashes compare only at
//! equal revisions and compact revisions (etcd: `server/etcdserver/corrupt.go`).

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::ErrorKind;
use quorate_engine::quorum::majority;
use quorate_engine::world::{Reply, WorldError, join_all};
use quorate_transport::error;

use super::{Call, DataHash, Rejection, requests};

/// How often to try. A compaction between two hashes makes them incomparable.
const ATTEMPTS: usize = 3;
const MISMATCH: &str = "etcd members have inconsistent data";

fn no_majority_help() -> Help {
    help!(
        "No majority shows which data is right. Run `{}`, with all members started. If it names \
         none, restore a snapshot that `{}` has proven. If you know which member is right, stop \
         the others and run `{}`, with their names in -exclude-survivor.",
        Quorate::Status.with("-hashkv"),
        Quorate::SnapshotVerify,
        Quorate::Restore
    )
}

/// The hashes of a cluster's voters at one revision.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The first hash, which sets the revision that all others are asked for.
    first: Option<DataHash>,
    /// By name. A member has no hash if it has applied all entries, but lacks that revision.
    hashes: BTreeMap<String, Option<u32>>,
    /// Why each of the other voters was not compared.
    missing: BTreeMap<String, NotCompared>,
}

/// Why a member's hash was not compared. It is worded to follow the member's name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotCompared {
    /// The revision was compacted before every member had hashed it.
    #[error("is at another compact revision")]
    Compacted,
    /// A member did not return its hash, for this reason.
    #[error("{0}")]
    QueryFailed(String),
}

impl DataHash {
    /// Returns the revision to ask for, to get a comparable hash. etcd answers for its compact
    /// revision from a cache, or not at all, but always hashes its current revision.
    pub fn request(&self) -> u64 {
        if self.revision.cast_signed() == self.compact_revision { 0 } else { self.revision }
    }

    /// Reads the reply to that request. Returns `None` if the member lacks the revision.
    pub fn counterpart(&self, reply: &Reply) -> Result<Option<u32>, NotCompared> {
        let other = match Rejection::of(reply) {
            Some(Rejection::FutureRevision) => return Ok(None),
            Some(Rejection::Compacted) => return Err(NotCompared::Compacted),
            _ => requests::data_hash(Some(reply), self.request())
                .map_err(NotCompared::QueryFailed)?,
        };
        let is_comparable =
            other.revision == self.revision && other.compact_revision == self.compact_revision;
        if !is_comparable {
            return Err(NotCompared::Compacted);
        }
        Ok(Some(other.hash))
    }
}

impl Comparison {
    /// Compares the voters, given by name and client URL. `stopped` is a voter that has logged its
    /// hash before it exited.
    pub async fn of<F: Future<Output = Reply>>(
        voters: &[(String, String)],
        stopped: Option<(String, DataHash)>,
        ask: impl Fn(Call, String) -> F,
    ) -> Comparison {
        let status_calls: Vec<_> =
            voters.iter().map(|(_, url)| ask(Call::Status, url.clone())).collect();
        let replies = join_all(status_calls).await;
        let revisions =
            replies.iter().map(|reply| Ok(requests::status(Some(reply))?.header.revision));
        let mut voters: Vec<(Result<u64, String>, _)> = revisions.zip(voters).collect();
        // The member with the highest revision goes first, so that no other hides missing writes.
        voters.sort_by_key(|(revision, _)| std::cmp::Reverse(revision.clone().ok()));

        let mut comparison = Comparison::default();
        for _ in 0..ATTEMPTS {
            comparison = Comparison::default();
            // A stopped member cannot be asked, so the others are asked for its revision.
            if let Some((name, logged)) = &stopped {
                comparison.first = Some(*logged);
                comparison.hashes.insert(name.clone(), Some(logged.hash));
            }
            for (revision, (name, url)) in &voters {
                if comparison.hashes.contains_key(name) {
                    continue;
                }
                let hash = match revision {
                    Ok(_) => comparison.hash(|call| ask(call, url.clone())).await,
                    Err(why) => Err(NotCompared::QueryFailed(why.clone())),
                };
                match hash {
                    Ok(hash) => {
                        comparison.hashes.insert(name.clone(), hash);
                    }
                    Err(why) => {
                        comparison.missing.insert(name.clone(), why);
                    }
                }
            }
            // A difference is final. Another attempt helps only if a compaction came between.
            let was_compacted =
                comparison.missing.values().any(|why| *why == NotCompared::Compacted);
            if comparison.differs(&[]) || !was_compacted {
                break;
            }
        }
        comparison
    }

    async fn hash<F>(&mut self, ask: impl Fn(Call) -> F) -> Result<Option<u32>, NotCompared>
    where
        F: Future<Output = Reply>,
    {
        // After a linearizable read, the member has applied all that the first one had.
        requests::health(Some(&ask(Call::Health).await)).map_err(NotCompared::QueryFailed)?;
        if let Some(first) = self.first {
            return first.counterpart(&ask(Call::HashKv { revision: first.request() }).await);
        }
        let reply = ask(Call::HashKv { revision: 0 }).await;
        let first = requests::data_hash(Some(&reply), 0).map_err(NotCompared::QueryFailed)?;
        self.first = Some(first);
        Ok(Some(first.hash))
    }

    /// Returns the entry of `hashes` that a majority has. The voters that were not compared count
    /// too, because they might all have other data.
    fn majority_hash(&self) -> Option<&Option<u32>> {
        let needed = majority(self.hashes.len() + self.missing.len());
        let voters_with =
            |hash: &Option<u32>| self.hashes.values().filter(|other| *other == hash).count();
        self.hashes.values().find(|hash| voters_with(hash) >= needed)
    }

    /// Returns a member's hash, if a majority of the voters has reported it.
    pub fn confirmed(&self, name: &str) -> Option<DataHash> {
        let majority_hash = self.majority_hash()?;
        if self.hashes.get(name) != Some(majority_hash) {
            return None;
        }
        // A majority that lacks the revision confirms nothing.
        let hash = (*majority_hash)?;
        Some(DataHash { hash, ..self.first? })
    }

    /// Returns the members that are proven to differ from a majority.
    pub fn minority(&self) -> Vec<String> {
        let Some(majority_hash) = self.majority_hash() else { return Vec::new() };
        let differing = self.hashes.iter().filter(|(_, hash)| *hash != majority_hash);
        differing.map(|(name, _)| name.clone()).collect()
    }

    /// Returns true if members other than the `ignored` differ from a majority or from each other.
    pub fn differs(&self, ignored: &[String]) -> bool {
        let compared = self.hashes.iter().filter(|(name, _)| !ignored.contains(name));
        let mut distinct: BTreeSet<&Option<u32>> = compared.map(|(_, hash)| hash).collect();
        // Ignored members still count toward the majority. Otherwise a plan could discard the right
        // data and keep the wrong one.
        distinct.extend(self.majority_hash());
        distinct.len() > 1
    }

    /// Describes a difference. `addrs` has the members' addresses in the state, by name.
    pub fn mismatch(&self, addrs: &BTreeMap<String, String>) -> WorldError {
        let revision = self.first.map_or(0, |first| first.revision);
        let minority = self.minority();
        if minority.is_empty() {
            let names = self.hashes.keys().cloned().collect::<Vec<_>>().join(", ");
            let detail = format!("At revision {revision}, {names} do not all have the same data.");
            return error::world(MISMATCH, detail, no_majority_help())
                .of_kind(ErrorKind::InconsistentData);
        }
        let names = minority.join(", ");
        let replaceable = minority.iter().filter_map(|name| addrs.get(name));
        let flags: Vec<Argument> =
            replaceable.map(|addr| Argument::Replace(addr.to_string())).collect();
        let mut help = help!("Rebuild {names} from the majority.");
        if !flags.is_empty() {
            help += help!(
                " If the plan changes any other member, first stop etcd on {names}.\n  {}",
                Quorate::Apply.with_all(flags)
            );
        }
        let detail =
            format!("At revision {revision}, the data of {names} differs from the majority.");
        error::world(MISMATCH, detail, help).of_kind(ErrorKind::InconsistentData)
    }

    /// Says which members were not compared, other than those that are known to be `down`.
    pub fn gaps(&self, down: &[String]) -> Option<String> {
        let missing = self.missing.iter().filter(|(name, _)| !down.contains(name));
        let reasons: Vec<String> = missing.map(|(name, why)| format!("{name} {why}")).collect();
        if reasons.is_empty() {
            return None;
        }
        Some(format!("Cannot compare the data of all members: {}.", reasons.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::super::{etcdserverpb as pb, replies::rejected};
    use super::*;

    /// Compares the members a, b, c and so on. A digit is a hash, `-` is down, `c` has compacted,
    /// and `f` lacks the revision.
    async fn compare(members: &str, stopped: Option<(&str, u32)>) -> Comparison {
        let voters: Vec<(String, String)> =
            ('a'..).zip(members.chars()).map(|(name, url)| (name.into(), url.into())).collect();
        let logged = |hash| DataHash { hash, revision: 7, compact_revision: 2 };
        let ask = async |call, url: String| match (&*url, call) {
            ("-", _) => Reply::Absent,
            (_, Call::Status) => requests::Header::new("1", "1", 7 - u64::from(url == "f")).reply(),
            ("f", Call::HashKv { revision: 7 }) => {
                rejected(tonic::Code::OutOfRange, "mvcc: required revision is a future revision")
            }
            _ => {
                let header = Some(pb::ResponseHeader { revision: 7, ..<_>::default() });
                let (hash, compact_revision) = url.parse().map_or((0, 3), |hash| (hash, 2));
                Reply::Message(
                    pb::HashKvResponse { header, hash, compact_revision }.encode_to_vec().into(),
                )
            }
        };
        Comparison::of(&voters, stopped.map(|(name, hash)| (name.into(), logged(hash))), ask).await
    }

    #[tokio::test]
    async fn only_a_majority_of_all_voters_gives_a_verdict() {
        for (members, stopped, differs, minority, confirms_a) in [
            ("1", None, false, "", true),
            ("111", None, false, "", true),
            ("121", None, true, "b", true),
            ("211", None, true, "a", false),
            ("11f", None, true, "c", true),
            ("f11", None, true, "a", false),
            ("11c", None, false, "", true),
            ("1cc", None, false, "", false),
            ("12-", None, true, "", false),
            ("123", None, true, "", false),
            ("112--", None, true, "", false),
            ("12121", None, true, "bd", true),
            ("1-2", Some(("b", 1)), true, "c", true),
            ("1-1", Some(("b", 2)), true, "b", true),
        ] {
            let comparison = compare(members, stopped).await;
            let found = (
                comparison.differs(&[]),
                comparison.minority().concat(),
                comparison.confirmed("a").is_some(),
            );
            assert_eq!(found, (differs, minority.to_owned(), confirms_a), "{members}");
        }
        let comparison = compare("112", None).await;
        assert!(
            comparison.differs(&["a".into(), "b".into()]) && !comparison.differs(&["c".into()])
        );
    }
}
