//! Finds out what is left of a member that was removed while its host was unreachable.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::observe::lost_hosts::has_returned;
use quorate_engine::provider::Remains;
use quorate_engine::provider::host_checks::ClusterObject;
use quorate_engine::quorum::lineage::{ClusterRecord, DataOwner, owner_of_returned_data};
use quorate_engine::quorum::{MemberIds, ProbeResult};
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Look, Query, Reply, WantContent, join_all};

use super::exchange::{Ask, in_one_round_trip};
use super::member_host::MemberHost;
use super::member_state::Location;
use super::probe;
use crate::etcd::spec::member::LoadedCas;
use crate::etcd_api::view::metric;
use crate::etcd_api::{self, Call, Denial, Status};
use crate::tls::bundle;

/// A member in the record of a lost host.
pub struct FormerMember<'m> {
    /// Its address in the record of the lost host.
    pub addr: &'m InstanceAddr,
    /// The member's attributes in the state.
    pub attrs: &'m Value,
    /// Where it served and kept its data.
    pub at: Location,
    ids: Option<&'m MemberIds>,
    cluster_record: Option<&'m ClusterRecord>,
}

/// How a host's CA file compares with the one that a former member had.
#[derive(Clone, Copy)]
enum CaFile {
    Same,
    Other,
    Missing,
    Unknown,
}

impl FormerMember<'_> {
    /// Returns `None` if the member's location is unknown.
    pub fn of(member: &ClusterObject) -> Option<FormerMember<'_>> {
        let mut at = probe::location(&member.attrs)?;
        at.credentials = at.credentials.for_former_member();
        Some(FormerMember {
            addr: &member.addr,
            attrs: &member.attrs,
            at,
            ids: member.id.as_ref(),
            cluster_record: member.cluster_record.as_ref(),
        })
    }

    /// Returns true if the member tells the host of `peer` that it has a leader.
    async fn is_serving(&self, look: &dyn Look, peer: &MemberHost) -> bool {
        let credentials = peer.credentials.clone().for_former_member();
        let location = Location { credentials, ..self.at.clone() };
        let reply =
            in_one_round_trip(look, &peer.host, |ask| location.call(Call::Status, ask)).await;
        if reply.as_ref().is_ok_and(|reply| Denial::of(reply).is_some()) {
            let metrics =
                in_one_round_trip(look, &peer.host, |ask| location.call(Call::Metrics, ask)).await;
            return self.has_leader_in(metrics.as_ref().ok());
        }
        let Ok(Status { header, leader, .. }) = etcd_api::status(reply.as_ref().ok()) else {
            return false;
        };
        let found = MemberIds { cluster_id: header.cluster_id, member_id: header.member_id };
        leader.is_some() && self.owner_of(&found) == Some(DataOwner::FormerMember)
    }

    /// Returns true if metrics, which need no password, are this member's and show a leader.
    fn has_leader_in(&self, metrics: Option<&Reply>) -> bool {
        let Some(ids) = self.ids else { return false };
        let id = format!("etcd_server_id{{server_id=\"{}\"}}", ids.member_id);
        metric(metrics, &id).is_some() && metric(metrics, "etcd_server_has_leader") == Some(1.0)
    }

    fn owner_of(&self, found: &MemberIds) -> Option<DataOwner> {
        owner_of_returned_data(self.ids, self.cluster_record, found)
    }

    /// Reads what is left of the member on its host.
    pub fn read(&self, ask: &mut Ask<'_>) -> Remains {
        let (probe, _) = probe::read(self.attrs, &self.at, None, ask);
        let ca_file = self.read_ca_file(ask);
        // A removed member exits before it can be asked, so its IDs are read from its WAL.
        let owner = self.at.id_of_data(ask).and_then(|found| self.owner_of(&found));
        remains(owner, ca_file, &probe)
    }

    fn read_ca_file(&self, ask: &mut Ask<'_>) -> CaFile {
        let path = self.at.credentials.ca_file.clone();
        let reply = ask(Query::File { path, content: WantContent::Always });
        match (reply, LoadedCas::text(self.attrs)) {
            (Reply::File(file), Some(recorded)) => {
                let found = String::from_utf8_lossy(file.content.as_deref().unwrap_or_default());
                let is_same = bundle::digest(&found) == bundle::digest(recorded);
                if is_same { CaFile::Same } else { CaFile::Other }
            }
            (Reply::Absent, _) => CaFile::Missing,
            _ => CaFile::Unknown,
        }
    }
}

/// Combines what a host reports. `owner` is `None` if no IDs show whose data it has.
fn remains(owner: Option<DataOwner>, ca_file: CaFile, probe: &ProbeResult) -> Remains {
    match (owner, ca_file) {
        (Some(DataOwner::FormerMember), _) => {}
        (Some(DataOwner::Unaccounted), _) => return Remains::Unknown,
        (Some(DataOwner::OtherCluster), _) => return Remains::Foreign,
        // A member without data or recorded IDs is recognized by its CAs.
        (None, CaFile::Same) => {}
        (None, CaFile::Missing) if *probe == ProbeResult::NoData => return Remains::Nothing,
        (None, CaFile::Missing | CaFile::Other) => return Remains::Foreign,
        (None, CaFile::Unknown) => return Remains::Unknown,
    }
    if probe.has_leader() {
        return Remains::Serving;
    }
    match probe {
        ProbeResult::NoData | ProbeResult::Down(_) | ProbeResult::Responding(_) => Remains::Idle,
        _ => Remains::Unknown,
    }
}

/// A former member that has been seen again.
pub struct Returned<'m> {
    /// The member as the state records it.
    pub member: FormerMember<'m>,
    /// What its host still has of it.
    pub remains: Remains,
    /// False if only the hosts of other members can reach it.
    pub accepts_ssh: bool,
}

/// Queries the former members' hosts briefly, and the members from `peers`. Omits the silent ones.
pub async fn returned<'m>(
    look: &dyn Look,
    members: &'m [ClusterObject],
    peers: &[MemberHost],
) -> Vec<Returned<'m>> {
    let members = members.iter().filter_map(FormerMember::of);
    let probes: Vec<_> = members.map(|member| find(look, member, peers)).collect();
    join_all(probes).await.into_iter().flatten().collect()
}

/// Returns the former members of a cluster that serve a second one. `current` has the address and
/// the peer URL of each member of the cluster.
pub async fn serving_beside(
    look: &dyn Look,
    mut former: Vec<ClusterObject>,
    current: &[(&InstanceAddr, &Text)],
) -> Vec<ClusterObject> {
    former.retain(|member| current.iter().any(|(addr, url)| was_peer_of(member, addr, url)));
    let mut serving = Vec::new();
    for found in returned(look, &former, &[]).await {
        if found.remains == Remains::Serving {
            serving.push(found.member.addr.clone());
        }
    }
    former.retain(|member| serving.contains(&member.addr));
    former
}

/// Returns true if a former member was in the cluster of a member. Since then, the module may have
/// been renamed, or the cluster restored on other hosts.
fn was_peer_of(former: &ClusterObject, member: &InstanceAddr, peer_url: &Text) -> bool {
    let Some((_, original)) = former.addr.split_lost_host() else { return false };
    if original.module == member.module {
        return true;
    }
    let Some(key) = probe::member_key(&former.attrs) else { return false };
    key.peers.values().any(|url| url == peer_url)
}

async fn find<'m>(
    look: &dyn Look,
    member: FormerMember<'m>,
    peers: &[MemberHost],
) -> Option<Returned<'m>> {
    let from_peers: Vec<_> = peers.iter().map(|peer| member.is_serving(look, peer)).collect();
    let (accepts_ssh, is_serving) =
        tokio::join!(has_returned(look, &member.at.host), join_all(from_peers));
    let remains = if accepts_ssh {
        in_one_round_trip(look, &member.at.host, |ask| member.read(ask)).await.ok()?
    } else if is_serving.contains(&true) {
        Remains::Serving
    } else {
        return None;
    };
    Some(Returned { member, remains, accepts_ssh })
}
