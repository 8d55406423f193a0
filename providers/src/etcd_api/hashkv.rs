//! Compares the members' data by its hashes, like `etcdctl endpoint hashkv`.
//!
//! A member applies no writes while it hashes, so only one does at a time. Hashes compare only at
//! equal revisions and compact revisions (etcd: `server/etcdserver/corrupt.go`).

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::observe::join_all;
use quorate_engine::world::{Reply, WorldError};

use super::{Call, DataHash, Rejection, requests};
use crate::transport::{error, sh};

/// How often to try. A compaction between two hashes makes them incomparable.
const ATTEMPTS: usize = 3;
pub(crate) const MISMATCH: &str = "etcd members have inconsistent data";
const COMPACTED: &str = "is at another compact revision";
const NO_MAJORITY: &str = "No majority shows which data is right. Run `quorate status -hashkv`, with \
    all members started. If it names none, restore a snapshot that `quorate snapshot verify` has \
    proven. If you know which member is right, stop the others and run `quorate restore`, with their \
    names in -exclude-survivor.";

/// The hashes of a cluster's voters at one revision.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    first: Option<DataHash>,
    /// By name. A member has no hash if it has applied all entries, but lacks that revision.
    hashes: BTreeMap<String, Option<u32>>,
    /// Why each of the other voters was not compared.
    missing: BTreeMap<String, String>,
}

impl DataHash {
    /// Returns the revision to ask for, to get a comparable hash. etcd answers for its compact
    /// revision from a cache, or not at all, but always hashes its current revision.
    pub(crate) fn request(&self) -> u64 {
        if self.revision.cast_signed() == self.compact_revision { 0 } else { self.revision }
    }

    /// Reads the reply to that request. Returns `None` if the member lacks the revision.
    pub(crate) fn counterpart(&self, reply: &Reply) -> Result<Option<u32>, String> {
        let other = match Rejection::of(reply) {
            Some(Rejection::FutureRevision) => return Ok(None),
            Some(Rejection::Compacted) => return Err(COMPACTED.to_owned()),
            _ => requests::data_hash(Some(reply), self.request())?,
        };
        let is_comparable = DataHash { hash: self.hash, ..other } == *self;
        is_comparable.then_some(Some(other.hash)).ok_or_else(|| COMPACTED.to_owned())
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
        // The member with the highest revision goes first, so that no other hides missing writes.
        let replies =
            join_all(Vec::from_iter(voters.iter().map(|of| ask(Call::Status, of.1.clone())))).await;
        let revisions = replies.iter().map(|of| Ok(requests::status(Some(of))?.header.revision));
        let mut voters: Vec<(Result<u64, String>, _)> = revisions.zip(voters).collect();
        voters.sort_by_key(|(revision, _)| std::cmp::Reverse(revision.clone().ok()));
        let mut all = Comparison::default();
        for _ in 0..ATTEMPTS {
            all = Comparison { first: stopped.as_ref().map(|of| of.1), ..Comparison::default() };
            all.hashes.extend(stopped.clone().map(|(name, own)| (name, Some(own.hash))));
            for (status, (name, url)) in &voters {
                if !all.hashes.contains_key(name) {
                    let hash = async {
                        status.clone()?;
                        all.hash(|call| ask(call, url.clone())).await
                    };
                    match hash.await {
                        Ok(hash) => drop(all.hashes.insert(name.clone(), hash)),
                        Err(why) => drop(all.missing.insert(name.clone(), why)),
                    }
                }
            }
            if all.differs(&[]) || all.missing.values().all(|why| why != COMPACTED) {
                break;
            }
        }
        all
    }

    async fn hash<F>(&mut self, ask: impl Fn(Call) -> F) -> Result<Option<u32>, String>
    where
        F: Future<Output = Reply>,
    {
        // After a linearizable read, the member has applied all that the first one had.
        requests::health(Some(&ask(Call::Health).await))?;
        let reply = ask(Call::HashKv { revision: self.first.map_or(0, |of| of.request()) }).await;
        match self.first {
            Some(first) => first.counterpart(&reply),
            None => Ok(Some(self.first.insert(requests::data_hash(Some(&reply), 0)?).hash)),
        }
    }

    fn majority(&self) -> Option<&Option<u32>> {
        let alike = |hash| self.hashes.values().filter(|other| *other == hash).count();
        self.hashes.values().find(|of| 2 * alike(*of) > self.hashes.len() + self.missing.len())
    }

    /// Returns a member's hash, if a majority of the voters has reported it.
    pub fn confirmed(&self, name: &str) -> Option<DataHash> {
        let own = self.majority().filter(|hash| self.hashes.get(name) == Some(hash))?;
        Some(DataHash { hash: (*own)?, ..self.first? })
    }

    /// Returns the members that are proven to differ from a majority.
    pub fn minority(&self) -> Vec<String> {
        let others = self.hashes.iter().filter(|of| self.majority().is_some_and(|all| all != of.1));
        others.map(|(name, _)| name.clone()).collect()
    }

    /// Returns true if members other than the `ignored` differ from a majority or from each other.
    pub fn differs(&self, ignored: &[String]) -> bool {
        let hashes = self.hashes.iter().filter(|(name, _)| !ignored.contains(name)).map(|of| of.1);
        BTreeSet::from_iter(hashes.chain(self.majority())).len() > 1
    }

    /// Describes a difference. `addrs` has the members' addresses in the state, by name.
    pub fn mismatch(&self, addrs: &BTreeMap<String, String>) -> WorldError {
        let (revision, minority) = (self.first.map_or(0, |of| of.revision), self.minority());
        if minority.is_empty() {
            let all = Vec::from_iter(self.hashes.keys().cloned()).join(", ");
            let detail = format!("At revision {revision}, {all} do not all have the same data.");
            return error::world(MISMATCH, detail, NO_MAJORITY);
        }
        let (names, known) = (minority.join(", "), minority.iter().filter_map(|of| addrs.get(of)));
        let command = match String::from_iter(
            known.map(|of| format!(" -replace={}", sh::quote(of))),
        ) {
            flags if flags.is_empty() => ".".to_owned(),
            flags => format!(
                ". If the plan changes any other member, first stop etcd on {names}.\n  quorate apply{flags}"
            ),
        };
        let detail =
            format!("At revision {revision}, the data of {names} differs from the majority.");
        error::world(MISMATCH, detail, &format!("Rebuild {names} from the majority{command}"))
    }

    /// Says which members were not compared, other than those that are known to be `down`.
    pub fn gaps(&self, down: &[String]) -> Option<String> {
        let missing = self.missing.iter().filter(|(name, _)| !down.contains(name));
        let all = Vec::from_iter(missing.map(|(name, why)| format!("{name} {why}")));
        (!all.is_empty())
            .then(|| format!("Cannot compare the data of all members: {}.", all.join("; ")))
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
        let voters =
            Vec::from_iter(('a'..).zip(members.chars()).map(|(a, b)| (a.into(), b.into())));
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
            let all = compare(members, stopped).await;
            let found = (all.differs(&[]), all.minority().concat(), all.confirmed("a").is_some());
            assert_eq!(found, (differs, minority.to_owned(), confirms_a), "{members}");
        }
        let all = compare("112", None).await;
        assert!(all.differs(&["a".into(), "b".into()]) && !all.differs(&["c".into()]));
    }
}
