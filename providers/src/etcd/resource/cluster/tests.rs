use super::*;
use crate::etcd_api::{Header, ListedMember};
use crate::testing::{directory_host_value, host_value, lines, make, plan};

fn config(host: fn(&str) -> Value) -> Value {
    let members = [("infra0", "10.0.0.6"), ("infra1", "10.0.0.7")].map(|(name, ip)| {
        let parts = [
            ("host", host(name)),
            ("client_url", format!("https://{ip}:2379").into()),
            ("health_url", "http://127.0.0.1:2381/health".into()),
            ("peer_url", format!("https://{ip}:2380").into()),
            ("manifest", "more than is needed".into()),
        ];
        (name, Value::object(parts))
    });
    Value::object([("members", Value::object(members))])
}

fn status(cluster: &str, member: &str, version: &str) -> Reply {
    Status::new(Header::new(cluster, member, 0), Some("a"), version).reply()
}

fn list(members: Vec<ListedMember>) -> Reply {
    MemberList { header: Header::new("c", "a", 0), members }.reply()
}

fn listed(names: &[&str]) -> Reply {
    let member = |name: &&str| ListedMember {
        id: name.replace("infra", "a").into(),
        name: name.to_string(),
        ..ListedMember::default()
    };
    list(names.iter().map(member).collect())
}

fn agreeing_replies() -> [Reply; 4] {
    let both = ["infra0", "infra1"];
    [status("c", "a0", "3.5.9"), listed(&both), status("c", "a1", "3.5.10"), listed(&both)]
}

fn finished() -> Value {
    let realized = make(&EtcdCluster::default(), &config(host_value), None);
    EtcdCluster::default().finish(realized.after, &realized.steps, &[agreeing_replies().to_vec()])
}

#[test]
fn cluster_is_created_once_all_members_agree() {
    let planned = plan(&EtcdCluster::default(), &config(host_value), None).unwrap();
    assert_eq!(
        lines(&planned.steps),
        ["wait until all 2 members respond and form one cluster (at most 300 s without progress)"]
    );
    let Op::Await { asks, .. } = &planned.steps[0].op else { panic!("expected a wait step") };
    // Per member: status, member list, peer probe, and logs.
    assert_eq!(asks.len(), 2 * 4);
    let made = finished();
    assert!(made.is_wholly_known());
    assert_eq!(attrs::text(&made, "cluster_id"), Some("c"));
    assert_eq!(attrs::text(&made, "version"), Some("3.5.9"));
    assert_eq!(
        attrs::texts(&made, "endpoints"),
        ["https://10.0.0.6:2379", "https://10.0.0.7:2379"]
    );
    let again = plan(&EtcdCluster::default(), &config(host_value), Some(&made)).unwrap();
    assert_eq!((again.after, again.steps), (made, vec![]));
}

#[test]
fn waits_for_same_cluster_id_and_member_list() {
    let made = finished();
    let steps = plan(&EtcdCluster::default(), &config(host_value), None).unwrap().steps;
    let awaited = |index: usize, reply: Reply| {
        let mut replies = agreeing_replies();
        replies[index] = reply;
        match crate::waits::status(&made, &steps[0], &replies) {
            WaitStatus::Pending(why) => why,
            other => format!("{other:?}"),
        }
    };
    assert_eq!(awaited(0, agreeing_replies()[0].clone()), "Met");
    assert_eq!(awaited(2, Reply::Absent), "infra1 is unreachable");
    assert_eq!(awaited(2, Reply::failed("tls: x")), "infra1 cannot be queried: tls: x");
    assert_eq!(awaited(2, status("d", "a1", "3")), "the members belong to different clusters");
    assert_eq!(awaited(3, listed(&["infra1"])), "infra1 does not list infra0, only infra1");
    let alone = Status::new(Header::new("c", "a0", 0), None, "3.5.9").reply();
    assert_eq!(awaited(0, alone), "infra0 has no leader");
}

#[test]
fn firewall_between_members_is_reported() {
    let planned = plan(&EtcdCluster::default(), &config(host_value), None).unwrap();
    let late = Reply::failed("no answer within 10 seconds");
    let absent = || Reply::Absent;
    let replies = [absent(), absent(), absent(), absent(), absent(), late];
    let awaited = crate::waits::status(&planned.after, &planned.steps[0], &replies);
    let WaitStatus::Failing(why) = awaited else { panic!("{awaited:?}") };
    let expected = "infra1 cannot connect to https://10.0.0.6:2380: no answer within 10 seconds";
    assert!(why.ends_with(expected), "{why}");
}

#[test]
fn silent_member_plans_no_change() {
    let made = finished();
    let cluster = EtcdCluster::default();
    let healthy = || status("c", "a0", "3.5.9");
    assert_eq!(cluster.seen(&made, &[healthy(), healthy()]), Seen::Present(made.clone()));
    for reply in [Reply::Absent, Reply::failed("no answer within 10 seconds")] {
        let replies = [healthy(), reply];
        let Seen::Present(seen) = cluster.seen(&made, &replies) else { panic!("there") };
        assert_eq!(attrs::texts(&seen, "responding"), ["infra0"]);
        assert!(cluster.schema().is_same(&made, &seen));
        let planned = plan(&cluster, &config(host_value), Some(&seen)).unwrap();
        assert_eq!((planned.after, planned.steps), (seen, vec![]));
    }
}

#[test]
fn directory_hosts_are_not_queried() {
    let cluster = EtcdCluster::default();
    let made = make(&cluster, &config(directory_host_value), None);
    assert_eq!(made.steps, []);
    assert!(made.after.is_wholly_known() && made.after.attr("cluster_id").unwrap().is_null());
    assert_eq!(cluster.look(&made.after), []);
    assert_eq!(cluster.seen(&made.after, &[]), Seen::Present(made.after.clone()));
    let again = plan(&cluster, &config(directory_host_value), Some(&made.after)).unwrap();
    assert_eq!((again.after, again.steps), (made.after, vec![]));
}

#[test]
fn recorded_revision_is_one_that_a_majority_has_reached() {
    use quorate_engine::quorum::lineage::ClusterRecord;
    use quorate_engine::quorum::{MemberView, ObservedMember, ProbeResult};
    let made = finished();
    let recorded = |revisions: &[Option<u64>]| {
        let member = |(n, revision): (usize, &Option<u64>)| {
            let view = |revision| MemberView {
                is_healthy: true,
                cluster_id: ClusterAttrs::of(&made).cluster_id().unwrap().into(),
                member_id: "1".into(),
                version: "3.6.5".into(),
                cluster_version: "3.6.0".into(),
                leader: None,
                members: Vec::new(),
                revision,
                db_size: 0,
                downgrade: None,
            };
            let probe = revision.map(|revision| ProbeResult::Responding(view(revision)));
            let record = ClusterRecord::new(view(0).cluster_id);
            let member = ObservedMember {
                probe,
                cluster_record: Some(record.into()),
                ..ObservedMember::default()
            };
            (format!("etcd_service.member[{n}]").parse().unwrap(), member)
        };
        let members = revisions.iter().enumerate().map(member).collect();
        let cluster = ObservedCluster { members, ..ObservedCluster::default() };
        ClusterAttrs::of(&EtcdCluster::default().after_health_check(&made, &cluster)?).revision()
    };
    let huge = Some(1 << 62);
    assert_eq!(recorded(&[Some(7)]), Some(7));
    assert_eq!(recorded(&[Some(7), huge, Some(8)]), Some(8));
    assert_eq!(recorded(&[Some(7), huge, None]), Some(7));
    assert_eq!(recorded(&[None, huge, None]), None);
}
