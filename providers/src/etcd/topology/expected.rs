//! Derives from the state what the probe of a healthy member would find.

use quorate_engine::quorum::{
    MemberId, MemberView, ObservedCluster, ObservedMember, ProbeResult, ViewedMember,
};
use quorate_engine::value::{Text, Value};

use super::probe;
use crate::attrs;
use crate::etcd::runner;
use crate::etcd::spec::member;
use crate::etcd::spec::version::{EtcdRelease, release_in};

/// Stands for an ID that the state does not have.
const UNKNOWN_ID: &str = "unknown";

/// Returns the probe result of `member`, if all recorded members of `cluster` are healthy.
pub(crate) fn probe_result(member: &ObservedMember, cluster: &ObservedCluster) -> ProbeResult {
    let Some(object) = &member.existing else { return ProbeResult::NoData };
    let Some(entry) = list_entry(member) else { return ProbeResult::NoData };
    let members: Vec<ViewedMember> = cluster.members.values().filter_map(list_entry).collect();
    let objects = cluster.members.values().filter_map(|peer| peer.existing.as_ref());
    let oldest = objects.filter_map(release).min();
    let cluster_id = cluster.record().and_then(|record| record.current());
    ProbeResult::Responding(MemberView {
        cluster_id: cluster_id.cloned().unwrap_or_else(|| UNKNOWN_ID.into()),
        member_id: entry.id,
        version: release(object).map(|release| release.to_string().into()).unwrap_or_default(),
        cluster_version: oldest.map(minor_version).unwrap_or_default(),
        downgrade: None,
        leader: Some(leader(&members)),
        is_healthy: true,
        members,
        revision: 0,
        db_size: 0,
    })
}

/// Returns a member's entry in the member list, or `None` if the member is new.
fn list_entry(member: &ObservedMember) -> Option<ViewedMember> {
    let object = member.existing.as_ref()?;
    let key = probe::member_key(object)?;
    let id = match &member.id {
        Some(ids) => ids.member_id.clone(),
        None => format!("{UNKNOWN_ID}-{}", key.name).into(),
    };
    Some(ViewedMember {
        id,
        name: key.name,
        peer_url: key.peer_url,
        client_url: probe::client_url(object)?.into(),
        is_voter: !member::is_learner(object),
    })
}

/// Returns the only voter, or else the ID of no member, so that the plan calls none the leader.
fn leader(members: &[ViewedMember]) -> MemberId {
    let voters: Vec<&ViewedMember> = members.iter().filter(|member| member.is_voter).collect();
    match voters[..] {
        [only] => only.id.clone(),
        _ => UNKNOWN_ID.into(),
    }
}

/// Returns the release that a member was last started with.
fn release(object: &Value) -> Option<EtcdRelease> {
    release_in(attrs::text(object, runner::of(object).version_attr())?)
}

fn minor_version(release: EtcdRelease) -> Text {
    format!("{}.{}", release.major, release.minor).into()
}
