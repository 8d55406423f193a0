//! Finds out what is left of the member of a tombstone.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::observe::join_all;
use quorate_engine::quorum::ProbeResult::{Down, NoData, Responding};
use quorate_engine::tombstone::{has_returned, is_retired};
use quorate_engine::value::Value;
use quorate_engine::world::{Look, Query, Reply, WantContent};

use super::exchange::{Ask, in_one_round_trip};
use super::member_host::MemberHost;
use super::member_state::Location;
use super::probe;
use crate::attrs;
use crate::etcd::spec::member::LoadedCas;
use crate::etcd_api::{self, Call, Status};
use crate::tls::bundle;

/// What a former member's host has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remains {
    /// The host was reinstalled, or has a member of another cluster.
    Nothing,
    /// The member cannot be identified, or its condition is unknown.
    Unknown,
    /// The member's files, with its data or none. It has no leader.
    Idle,
    /// The member has a leader, so clients can write to it.
    Serving,
    /// The same as seen from a member's host, while its own host is unreachable.
    ServingWithoutSsh,
}

/// The member of a tombstone.
pub(crate) struct FormerMember<'t> {
    tombstone: &'t Value,
    pub object: &'t Value,
    pub at: Location,
}

impl FormerMember<'_> {
    pub fn of(tombstone: &Value) -> Option<FormerMember<'_>> {
        let object = tombstone.attr("member")?;
        Some(FormerMember { tombstone, object, at: probe::location(object)? })
    }

    /// Returns true if the member tells the host of `peer` that it has a leader.
    async fn is_serving(&self, look: &dyn Look, peer: &MemberHost) -> bool {
        let at = Location { credentials: peer.credentials.clone(), ..self.at.clone() };
        let reply = in_one_round_trip(look, &peer.host, |ask| at.call(Call::Status, ask)).await;
        let Ok(Status { header, leader, .. }) = etcd_api::status(reply.as_ref().ok()) else {
            return false;
        };
        let recorded = ["cluster_id", "member_id"].map(|name| attrs::text(self.tombstone, name));
        leader.is_some() && recorded == [Some(&*header.cluster_id), Some(&*header.member_id)]
    }

    pub fn read(&self, ask: &mut Ask<'_>) -> Remains {
        let (result, _) = probe::read(self.object, &self.at, None, ask);
        let path = self.at.credentials.ca_file.clone();
        // A member without data or recorded IDs is recognized by its CAs.
        let has_cas = match ask(Query::File { path, content: WantContent::Always }) {
            Reply::File(file) => LoadedCas::text(self.object).map(|recorded| {
                let found = String::from_utf8_lossy(file.content.as_deref().unwrap_or_default());
                bundle::digest(&found) == bundle::digest(recorded)
            }),
            other => (other == Reply::Absent).then_some(false),
        };
        let recorded = |name, found: &str| Some(attrs::text(self.tombstone, name)? == found);
        let is_same = self.at.id_of_data(ask).and_then(|id| {
            recorded("cluster_id", &id.cluster_id).zip(recorded("member_id", &id.member_id))
        });
        match (&result, is_same.or(has_cas.zip(has_cas))) {
            (_, Some((false, _))) => Remains::Nothing,
            (_, Some((true, true))) if result.has_leader() => Remains::Serving,
            (NoData | Down(_) | Responding(_), Some((true, true))) => Remains::Idle,
            _ => Remains::Unknown,
        }
    }
}

/// A tombstone's address, its member, and what is left of that member.
pub(crate) type Returned<'t> = (&'t InstanceAddr, FormerMember<'t>, Remains);

/// Queries the tombstones' hosts briefly, and their members from `peers`. Omits the silent ones.
pub(crate) async fn returned<'t>(
    look: &dyn Look,
    tombstones: &'t [(InstanceAddr, Value)],
    peers: &[MemberHost],
) -> Vec<Returned<'t>> {
    let probes = Vec::from_iter(tombstones.iter().map(|(addr, tombstone)| async move {
        let own = FormerMember::of(tombstone).filter(|_| !is_retired(tombstone))?;
        let serving = join_all(Vec::from_iter(peers.iter().map(|of| own.is_serving(look, of))));
        if let (false, serving) = tokio::join!(has_returned(look, &own.at.host), serving) {
            return serving.contains(&true).then_some((addr, own, Remains::ServingWithoutSsh));
        }
        let remains = in_one_round_trip(look, &own.at.host, |ask| own.read(ask)).await.ok()?;
        Some((addr, own, remains))
    }));
    join_all(probes).await.into_iter().flatten().collect()
}
