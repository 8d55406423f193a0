//! Tests the standings that probe results lead to.

use std::sync::Arc;

use super::Standing::{Current, Empty, Foreign, Superseded, Unknown};
use super::*;
use crate::quorum::{Cluster, MemberIds, MemberView};

/// Returns a member in one of these conditions: `empty`, `waiting`, `unreachable`, `unmounted`,
/// `unreadable`, `stopped:ID` or `running:ID`.
fn member(condition: &str) -> ObservedMember {
    let probe = match condition.split_once(':').unwrap_or((condition, "")) {
        ("empty", _) => Some(ProbeResult::NoData),
        ("waiting", _) => Some(ProbeResult::WaitingForPeers),
        ("unmounted", _) => Some(ProbeResult::Unmounted("/data".into())),
        ("unreadable", _) => Some(ProbeResult::Down(None)),
        ("stopped", id) => {
            let ids = MemberIds { cluster_id: id.into(), member_id: "1".into() };
            Some(ProbeResult::Down(Some(ids)))
        }
        ("running", id) => Some(ProbeResult::Responding(MemberView {
            cluster_id: id.into(),
            member_id: "1".into(),
            version: "3.6.5".into(),
            cluster_version: "3.6".into(),
            downgrade: None,
            leader: None,
            is_healthy: false,
            members: Vec::new(),
            revision: 1,
            db_size: 0,
        })),
        _ => None,
    };
    ObservedMember { probe, ..ObservedMember::default() }
}

/// Returns a cluster of members in these conditions. Only its last member has the record.
fn cluster(record: Option<ClusterRecord>, conditions: &str) -> ObservedCluster {
    let mut members: Vec<ObservedMember> = conditions.split(' ').map(member).collect();
    members.last_mut().unwrap().cluster_record = record.map(Arc::new);
    let condition = match members.iter().find_map(ObservedMember::view) {
        Some(view) => {
            ClusterCondition::Running(Cluster { id: view.cluster_id.clone(), members: Vec::new() })
        }
        None => ClusterCondition::Down(Vec::new()),
    };
    let addrs = (0..).map(|index| format!("etcd_service.member[{index}]").parse().unwrap());
    ObservedCluster { members: addrs.zip(members).collect(), condition }
}

/// The cluster was `a`, and is `b` now.
fn record() -> Option<ClusterRecord> {
    Some(ClusterRecord::new("a".into()).imported_as("b".into()))
}

fn standings(cluster: &ObservedCluster) -> Vec<Standing> {
    cluster.members.values().map(|member| cluster.standing_of(member)).collect()
}

#[test]
fn data_is_judged_by_the_record_and_not_by_the_cluster_that_responds() {
    let observed = cluster(record(), "stopped:a stopped:b running:c empty waiting");
    assert_eq!(standings(&observed), [Superseded, Current, Foreign, Empty, Empty]);
    assert_eq!(observed.standing_of_serving(), Foreign);
    assert_eq!(cluster(record(), "running:a").standing_of_serving(), Superseded);
    assert_eq!(cluster(record(), "running:b").standing_of_serving(), Current);
    assert_eq!(cluster(record(), "stopped:b").standing_of_serving(), Empty);
}

#[test]
fn data_that_was_not_read_is_unknown() {
    let observed = cluster(record(), "unreadable unreachable unmounted running:b");
    assert_eq!(standings(&observed), [Unknown, Unknown, Unknown, Current]);
    let condition = ClusterCondition::SplitBrain([].into());
    assert_eq!(ObservedCluster { condition, ..observed }.standing_of_serving(), Unknown);
}

#[test]
fn without_a_record_stopped_data_is_current_only_if_no_other_cluster_can_exist() {
    for (conditions, expected) in [
        ("stopped:a stopped:a empty waiting", Current),
        ("stopped:a stopped:b", Unknown),
        ("stopped:a unreachable", Unknown),
        ("stopped:a unreadable", Unknown),
        ("stopped:a running:a unreachable", Current),
        ("stopped:a running:b", Foreign),
    ] {
        assert_eq!(standings(&cluster(None, conditions))[0], expected, "{conditions}");
    }
}

#[test]
fn replace_is_the_consent_of_a_plan() {
    let observed = cluster(record(), "running:b");
    let stopped = member("stopped:c");
    let refused = observed.permit(&stopped, DataAction::SetAside);
    assert_eq!(refused, Err(Denial::MayHaveOtherWrites));
    let replaced = ObservedMember { is_replaced: true, ..stopped };
    assert_eq!(observed.permit(&replaced, DataAction::SetAside), Ok(()));
}

#[test]
fn ids_are_split_only_if_two_differ() {
    let [a, b] = ["a", "b"].map(ClusterId::from);
    assert!(!is_split([]));
    assert!(!is_split([&a, &a]));
    assert!(is_split([&a, &a, &b]));
}
