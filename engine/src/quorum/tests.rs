use std::collections::BTreeMap;

use super::*;
use crate::addr::InstanceAddr;
use crate::value::{Text, Value};
use crate::world::FailureKind;
use MemberChangeKind::{Join, Leave, Restart};

/// Parses `a b- c* d? e! f~`: `-` is down, `~` has no leader, `*` is the leader, `?` is a learner,
/// and `!` was added but never started.
fn cluster(text: &str) -> Cluster {
    let member = |word: &str| Member {
        id: "".into(),
        name: word.trim_end_matches(['-', '~', '*', '?', '!']).into(),
        peer_url: "".into(),
        client_url: "".into(),
        is_voter: !word.ends_with('?'),
        is_healthy: !word.ends_with(['-', '~', '!']),
        is_responding: !word.ends_with(['-', '!']),
        has_leader: !word.ends_with(['-', '~', '!']),
        is_leader: word.ends_with('*'),
        is_abandoned: word.ends_with('!'),
    };
    Cluster { id: "c".into(), members: text.split(' ').map(member).collect() }
}

fn step(kind: MemberChangeKind, member: &str) -> MemberChange {
    MemberChange::new(kind, member, "")
}

#[test]
fn only_changes_that_preserve_quorum_are_allowed() {
    for (before, kind, member, safe) in [
        ("a* b c", Restart, "a", true),
        ("a* b c-", Restart, "a", false),
        ("a* b c-", Restart, "c", true),
        ("a* b- c-", Restart, "b", true),
        ("a* b- c-", Restart, "a", false),
        ("a* b c d- e-", Restart, "a", false),
        ("a* b c d e-", Restart, "a", true),
        ("a*", Restart, "a", true),
        ("a* b", Restart, "a", true),
        ("a* b-", Restart, "a", false),
        ("a* b c", Restart, "x", false),
        ("a* b c", Join, "d", true),
        ("a* b c-", Join, "d", false),
        ("a* b c d?", Join, "d", true),
        ("a*", Join, "b", true),
        ("a* b c", Leave, "c", true),
        ("a* b c-", Leave, "c", true),
        ("a* b c-", Leave, "b", false),
        ("a* b- c-", Leave, "c", false),
        ("a* b", Leave, "b", true),
        ("a* b-", Leave, "b", false),
        ("a*", Leave, "a", false),
        ("a* b- c?", Leave, "c", true),
        ("a* b c", Leave, "x", true),
    ] {
        let after = cluster(before).after(&step(kind, member));
        assert_eq!(after.is_ok(), safe, "{before}: {member} {kind}: {after:?}");
    }
}

#[test]
fn computes_quorum_and_failure_tolerance() {
    for (of, quorum, spare) in [("a*", 1, 0), ("a* b", 2, 0), ("a* b c", 2, 1), ("a* b c-", 2, 0)] {
        let cluster = cluster(of);
        assert_eq!((cluster.quorum(), cluster.failure_tolerance()), (quorum, spare), "{of}");
    }
    assert!(
        cluster("a* b").loses_quorum_without("b") && !cluster("a* b c").loses_quorum_without("b")
    );
}

fn order(
    before: &str,
    changes: &[(usize, MemberChangeKind, &str)],
) -> Result<Vec<String>, (usize, UnsafeChange)> {
    // A replaced member is removed in the first phase of its change.
    let by = |object: usize, kind| ChangeRef {
        object,
        phase: if kind == Leave { ChangePhase::Removal } else { ChangePhase::CreateOrUpdate },
    };
    let changes =
        changes.iter().map(|(object, kind, member)| (by(*object, *kind), step(*kind, member)));
    let rollout = Rollout::of(cluster(before), changes.collect())?;
    let shown =
        rollout.stages.iter().map(|stage| format!("{} {}", stage.change.member, stage.change.kind));
    Ok(shown.collect())
}

#[test]
fn unstarted_member_is_removed_before_healthy_members_restart() {
    let all = [(0, Restart, "a"), (1, Restart, "b"), (2, Restart, "c")];
    let rolled = order("a* b c x!", &all);
    assert_eq!(rolled.unwrap(), ["x leaves", "b restarts", "c restarts", "a restarts"]);
    let rolled = order("a* b c- x!", &all);
    assert_eq!(rolled.unwrap(), ["c restarts", "x leaves", "b restarts", "a restarts"]);
    assert_eq!(order("a* b c- x!", &all[2..]).unwrap(), ["c restarts"]);
}

#[test]
fn down_members_change_first_and_the_leader_last() {
    let rolled = order("a* b c", &[(0, Restart, "a"), (1, Restart, "b"), (2, Restart, "c")]);
    assert_eq!(rolled.unwrap(), ["b restarts", "c restarts", "a restarts"]);
    let one_down = order("a* b c-", &[(0, Restart, "a"), (1, Restart, "b"), (2, Restart, "c")]);
    assert_eq!(one_down.unwrap(), ["c restarts", "b restarts", "a restarts"]);
    // Without quorum, survivors restart only after the members that are down have started.
    let all = [(0, Restart, "a"), (1, Restart, "b"), (2, Restart, "c")];
    assert_eq!(order("a~ b- c-", &all).unwrap(), ["b restarts", "c restarts", "a restarts"]);
    let grown =
        order("a* b c", &[(0, Leave, "a"), (1, Restart, "b"), (3, Join, "d"), (4, Join, "e")]);
    assert_eq!(grown.unwrap(), ["d joins", "e joins", "b restarts", "a leaves"]);
    let replaced = order("a* b c-", &[(3, Join, "d"), (2, Leave, "c")]);
    assert_eq!(replaced.unwrap(), ["c leaves", "d joins"]);
}

#[test]
fn without_quorum_only_a_recovery_restarts_a_running_member() {
    let survivors = cluster("a~ b~ c- d- e-");
    let refusal = survivors.after(&step(Restart, "a")).unwrap_err().to_string();
    assert!(refusal.contains("2 of 5 members are up, 3 are needed"), "{refusal}");
    assert!(survivors.after(&MemberChange { is_recovery: true, ..step(Restart, "a") }).is_ok());
    assert!(survivors.after(&step(Restart, "c")).is_ok());
}

#[test]
fn replacement_joins_right_after_the_old_member_leaves() {
    let both = [(0, Join, "a"), (0, Leave, "a"), (1, Leave, "b"), (1, Join, "b")];
    let replaced = order("a* b c", &both).unwrap();
    assert_eq!(replaced, ["b leaves", "b joins", "a leaves", "a joins"]);
    let renamed = [(0, Restart, "a"), (1, Join, "x"), (1, Leave, "b"), (2, Join, "b1")];
    let replaced = order("a* b c", &renamed).unwrap();
    assert_eq!(replaced, ["b1 joins", "b leaves", "x joins", "a restarts"]);
    assert!(order("a*", &both[..2]).is_err(), "no member would remain");
}

#[test]
fn reports_the_first_unsafe_change() {
    let Err((object, reason)) = order("a* b c-", &[(7, Restart, "b")]) else { panic!("unsafe") };
    assert_eq!(object, 7);
    assert_eq!(
        reason.to_string(),
        "without b, 1 of 3 voting members would be up, but quorum requires 2; c is down"
    );
    // A running member without a leader is not reported as down.
    let Err((_, reason)) = order("a~ b- c-", &[(7, Join, "d")]) else { panic!("unsafe") };
    assert_eq!(reason.to_string(), "d can join only when all other members are up; b, c are down");
}

fn view(own: &str, leader: &str, members: &str) -> Option<ProbeResult> {
    let listed = |name: &str| ViewedMember {
        id: name.into(),
        name: name.into(),
        peer_url: name.into(),
        client_url: name.into(),
        is_voter: true,
    };
    Some(ProbeResult::Responding(MemberView {
        is_healthy: true,
        cluster_id: "c".into(),
        member_id: own.into(),
        version: "1".into(),
        cluster_version: "".into(),
        leader: (!leader.is_empty()).then(|| leader.into()),
        members: members.split(' ').map(listed).collect(),
        revision: 0,
        db_size: 0,
        downgrade: None,
    }))
}

fn condition(reports: &[(&str, Option<ProbeResult>)]) -> ClusterCondition {
    let reports = reports.iter().map(|(name, probe)| MemberReport {
        identity: MemberIdentity {
            name: (*name).into(),
            existing_url: Some((*name).into()),
            ..MemberIdentity::default()
        },
        probe: probe.clone(),
    });
    ClusterCondition::of(&reports.collect::<Vec<_>>())
}

#[test]
fn derives_cluster_condition_from_probe_results() {
    let no_data = Some(ProbeResult::NoData);
    let down = Some(ProbeResult::Down(None));
    let names = |names: &[&str]| names.iter().map(|name| Text::from(*name)).collect::<Vec<_>>();
    assert_eq!(
        condition(&[("a", no_data.clone()), ("b", no_data.clone())]),
        ClusterCondition::NotBootstrapped
    );
    assert_eq!(
        condition(&[("a", no_data.clone()), ("b", None)]),
        ClusterCondition::Unknown(names(&["b"]))
    );
    assert_eq!(
        condition(&[("a", down.clone()), ("b", None)]),
        ClusterCondition::Down(names(&["a"]))
    );

    let reports = [("a", view("a", "b", "a b c")), ("b", view("b", "b", "a b c")), ("c", None)];
    let ClusterCondition::Running(cluster) = condition(&reports) else {
        panic!("expected a running cluster")
    };
    let state: Vec<_> =
        cluster.members.iter().map(|m| (&*m.name, m.has_leader, m.is_leader)).collect();
    assert_eq!(state, [("a", true, false), ("b", true, true), ("c", false, false)]);

    let lists = [("a", view("a", "b", "a b")), ("b", view("b", "b", "a b c"))];
    assert!(matches!(condition(&lists), ClusterCondition::MemberListMismatch(_)));
    let Some(ProbeResult::Responding(mut lost_vote)) = view("b", "b", "a b") else {
        panic!("a view")
    };
    lost_vote.members[0].is_voter = false;
    let lists = [("a", view("a", "b", "a b")), ("b", Some(ProbeResult::Responding(lost_vote)))];
    let ClusterCondition::MemberListMismatch(lists) = condition(&lists) else {
        panic!("the votes differ")
    };
    assert_eq!(lists["b"], names(&["a (a at a, learner)", "b (b at b)"]));
    let rejecting = ProbeResult::QueryFailed {
        kind: FailureKind::Other,
        why: "it is locked".into(),
        trusted_until: 7,
        has_leader: true,
    };
    let rejecting = [("a", down.clone()), ("b", Some(rejecting))];
    assert!(matches!(
        condition(&rejecting),
        ClusterCondition::QueryFailed { trusted_until: 7, .. }
    ));
    // Member a has no leader only because b rejects connections.
    let rejecting = [rejecting[1].clone(), ("a", view("a", "", "a b c"))];
    assert!(matches!(
        condition(&rejecting),
        ClusterCondition::QueryFailed { trusted_until: 7, .. }
    ));
    let Some(ProbeResult::Responding(other)) = view("b", "b", "a b") else { panic!("a view") };
    let other = Some(ProbeResult::Responding(MemberView { cluster_id: "d".into(), ..other }));
    assert!(matches!(
        condition(&[("a", view("a", "b", "a b")), ("b", other)]),
        ClusterCondition::SplitBrain(_)
    ));
}

/// Reads objects that have two attributes: their own name and the names of all members.
struct Names;

impl MemberKeys for Names {
    fn member_key(&self, _: &InstanceAddr, attrs: &Value) -> Option<MemberKey> {
        let name: Text = attrs.attr("name")?.as_str()?.into();
        let all = attrs.attr("all")?.as_str()?.split(' ');
        let peers: BTreeMap<Text, Text> = all.map(|name| (name.into(), name.into())).collect();
        Some(MemberKey { name: name.clone(), peer_url: name, peers })
    }
}

#[test]
fn objects_with_a_common_peer_form_one_cluster() {
    let attrs = |name: &str, all: &str| {
        (!all.is_empty()).then(|| Value::object([("name", name.into()), ("all", all.into())]))
    };
    let peer = |addr: &str, name: &str, existing: &str, configured: &str| {
        let existing = attrs(name, existing);
        let configured = attrs(name, configured);
        (
            addr.parse::<InstanceAddr>().unwrap(),
            ObservedMember { existing, configured, ..ObservedMember::default() },
        )
    };
    let groups = |peers: Vec<(InstanceAddr, ObservedMember)>| {
        let mut sizes: Vec<usize> = group_into_clusters(&peers.into_iter().collect(), &Names)
            .iter()
            .map(|s| s.members.len())
            .collect();
        sizes.sort_unstable();
        sizes
    };
    let grown = vec![
        peer("m.x[\"a\"]", "a", "a b", "a b c"),
        peer("m.x[\"b\"]", "b", "a b", "a b c"),
        peer("m.x[\"c\"]", "c", "", "a b c"),
        peer("m.events", "e", "e", "e"),
    ];
    assert_eq!(groups(grown), [1, 3]);
    let moved = vec![
        peer("m.x[\"a\"]", "a", "a b", ""),
        peer("m.x[\"b\"]", "b", "a b", ""),
        peer("m.x[\"c\"]", "c", "", "c d"),
        peer("m.x[\"d\"]", "d", "", "c d"),
    ];
    assert_eq!(groups(moved), [4], "all members are replaced");
}

#[test]
fn peer_url_changes_only_after_quorum_is_regained() {
    let by = |object| ChangeRef { object, phase: ChangePhase::CreateOrUpdate };
    let moved = MemberChange { peer_url: "https://new:2380".into(), ..step(Restart, "a") };
    let changes = vec![(by(0), moved), (by(1), step(Restart, "b"))];
    let names = |rolled: Rollout| {
        rolled.stages.into_iter().map(|stage| stage.change.member.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(Rollout::of(cluster("a~ b-"), changes.clone()).map(names).unwrap(), ["b", "a"]);
    // Three of four members form a quorum, so restarting one of them loses it again.
    assert!(Rollout::of(cluster("a~ b- c~ d-"), changes).is_err());
}

/// Objects and entries are written as `ID/NAME/URL`. An object has `+` before a configured URL.
#[test]
fn objects_match_by_id_then_name_then_peer_url() {
    let parts =
        |text: &'static str| <[&str; 3]>::try_from(text.split('/').collect::<Vec<_>>()).unwrap();
    let object = |text| {
        let [id, name, urls] = parts(text);
        let (existing, configured) = urls.split_once('+').unwrap_or((urls, ""));
        let [id, existing_url, configured_url] =
            [id, existing, configured].map(|text| (!text.is_empty()).then(|| Text::from(text)));
        let id = id
            .map(|member_id| MemberIds { cluster_id: "c".into(), member_id: (*member_id).into() });
        MemberIdentity { id, name: name.into(), existing_url, configured_url }
    };
    let listed = |text| {
        let [id, name, peer_url] = parts(text);
        Member { id: id.into(), name: name.into(), peer_url: peer_url.into(), ..Member::default() }
    };
    for (case, cluster, objects, entries, expected) in [
        ("another run swapped names", "c", "1/a/u 2/b/v", "1/b/v 2/a/u", [Some(0), Some(1)]),
        ("IDs of another cluster", "d", "1/a/u 2/b/v", "1/b/v 2/a/u", [Some(1), Some(0)]),
        ("lost state", "c", "/a/+u /b/+v", "1/b/w 2/a/x", [Some(1), Some(0)]),
        ("interrupted join", "c", "1/a/u 2/b/v+w", "1/a/u 3//w", [Some(0), Some(1)]),
        ("one entry per object", "c", "1/a/u+v", "1/a/u 2//v", [Some(0), None]),
        ("a name outranks a URL", "c", "/a/u /b/v", "1/b/u 2/x/w", [Some(1), None]),
        ("the state outranks a new object", "c", "/a/+v /a/u", "1/a/u 2/x/w", [Some(1), None]),
    ] {
        let objects: Vec<MemberIdentity> = objects.split(' ').map(object).collect();
        let members: Vec<Member> = entries.split(' ').map(listed).collect();
        let entries: Vec<ListEntry<'_>> = members.iter().map(ListEntry::from).collect();
        assert_eq!(match_members(&objects, &cluster.into(), &entries), expected, "{case}");
    }
}

#[test]
fn a_learner_becomes_a_voter_only_by_promotion() {
    let voters = |before: &str, change| cluster(before).after(&change).unwrap().voters();
    assert_eq!(voters("a* b c d?", step(Restart, "d")), 3);
    assert_eq!(voters("a* b c", MemberChange { is_learner: true, ..step(Join, "d") }), 3);
    assert_eq!(voters("a* b c d?", step(Join, "d")), 4);
}

#[test]
fn restore_is_advised_only_without_quorum() {
    for (before, is_advised) in [("a* b c-", false), ("a~ b- c-", true)] {
        let before = cluster(before);
        let advice = before.after(&step(Join, "d")).unwrap_err().remediation(&before).plain();
        assert_eq!(advice.contains("quorate restore"), is_advised, "{advice}");
    }
}

#[test]
fn learner_is_promoted_before_another_member_joins() {
    let grown = order("a* b c e?", &[(3, Join, "d"), (4, Join, "e")]);
    assert_eq!(grown.unwrap(), ["e joins", "d joins"]);
}

#[test]
fn removed_object_belongs_to_the_cluster_whose_member_list_has_it() {
    let attrs = |name: &str| Some(Value::object([("name", name.into()), ("all", name.into())]));
    for (listed, clusters) in [("a b", 1), ("b", 2)] {
        let removed = ObservedMember { existing: attrs("a"), ..ObservedMember::default() };
        let existing = attrs("b");
        let configured = attrs("b");
        let probe = view("b", "b", listed);
        let stays = ObservedMember { existing, configured, probe, ..ObservedMember::default() };
        let members = [("m.x[0]", removed), ("m.x[1]", stays)];
        let members = members.map(|(addr, member)| (addr.parse().unwrap(), member)).into();
        assert_eq!(group_into_clusters(&members, &Names).len(), clusters, "{listed}");
    }
}

#[test]
fn object_without_ids_is_only_in_the_cluster_that_lists_its_peer_url() {
    let object = MemberIdentity { existing_url: Some("u".into()), ..MemberIdentity::default() };
    let is_in =
        |peer_url| object.is_in(&"c".into(), &[ListEntry { id: &"1".into(), name: "a", peer_url }]);
    assert_eq!(["u", "v"].map(is_in), [true, false]);
}

/// No object manages x, which has a name but has not published a client URL.
#[test]
fn named_member_is_abandoned_only_if_the_configuration_dropped_it() {
    let attrs = |all: &str| Some(Value::object([("name", "a".into()), ("all", all.into())]));
    let Some(ProbeResult::Responding(mut list)) = view("a", "a", "a x") else { panic!("a view") };
    list.members[1].client_url = "".into();
    for (before, after, expected) in [("a x", "a", true), ("a x", "a x", false), ("a", "a", false)]
    {
        let existing = attrs(before);
        let configured = attrs(after);
        let probe = Some(ProbeResult::Responding(list.clone()));
        let own = ObservedMember { existing, configured, probe, ..ObservedMember::default() };
        let all = group_into_clusters(&[("m.a".parse().unwrap(), own)].into(), &Names);
        let member = all[0].running().unwrap().find("x").unwrap();
        assert_eq!(member.is_abandoned, expected, "{before} to {after}");
    }
}

#[test]
fn unstarted_member_takes_the_name_of_its_object() {
    let Some(ProbeResult::Responding(mut list)) = view("a", "a", "a b") else { panic!("a view") };
    (list.members[1].id, list.members[1].name) = ("2".into(), "".into());
    let reports = [("a", Some(ProbeResult::Responding(list))), ("b", Some(ProbeResult::NoData))];
    let ClusterCondition::Running(cluster) = condition(&reports) else { panic!("running") };
    assert!(cluster.find("b").is_some_and(|member| !member.is_abandoned), "{cluster:?}");
}

#[test]
fn refusal_names_the_members_that_are_down_and_the_next_step() {
    for (before, kind, member, down, next) in [
        ("a* b c-", Restart, "b", "c", None),
        ("a* b c-", Join, "d", "c", None),
        ("a~ b- c-", Join, "d", "b c", Some(NextStep::Restore)),
        ("a~ b- c-", Leave, "c", "b", Some(NextStep::Restore)),
        ("a~ b- c-", Restart, "a", "b c", Some(NextStep::Restore)),
        ("a*", Leave, "a", "", Some(NextStep::AddMember)),
    ] {
        let cluster = cluster(before);
        let refusal = cluster.after(&step(kind, member)).unwrap_err();
        assert_eq!(refusal.down().join(" "), down, "{before}: {member} {kind}");
        assert_eq!(refusal.next_step(&cluster), next, "{before}: {member} {kind}");
    }
}

#[test]
fn learner_does_not_count_as_a_healthy_voter() {
    assert_eq!(cluster("a* b c- d?").healthy(), 2);
}

#[test]
fn voter_of_two_is_not_stopped_while_the_other_is_down() {
    let recovery = MemberChange { is_recovery: true, ..step(Restart, "a") };
    assert!(cluster("a* b-").after(&recovery).is_err());
}

#[test]
fn changed_member_is_predicted_to_be_up() {
    for (before, kind, member, after) in [
        ("a* b c-", Restart, "c", "a* b c"),
        ("a* b c", Restart, "a", "a b c"),
        ("a*", Restart, "a", "a*"),
        ("a-", Restart, "a", "a"),
        ("a* b", Join, "c", "a* b c"),
        ("a* b c!", Join, "c", "a* b c"),
        // The others have had quorum all along, so this does not help a member that is cut off.
        ("a* b c d~ e-", Restart, "e", "a* b c d~ e"),
    ] {
        let predicted = cluster(before).after(&step(kind, member));
        assert_eq!(predicted, Ok(cluster(after)), "{before}: {member} {kind}");
    }
    let moved = cluster("a*").after(&MemberChange::new(Restart, "a", "new")).unwrap();
    assert_eq!(&*moved.members[0].peer_url, "new");
}

#[test]
fn turn_starts_from_the_cluster_after_the_previous_one() {
    let by = |object| ChangeRef { object, phase: ChangePhase::Removal };
    let changes = vec![(by(0), step(Leave, "b")), (by(1), step(Leave, "c"))];
    let turn = Rollout::of(cluster("a* b c"), changes).unwrap().turn(by(1));
    assert_eq!(turn, Turn { before: cluster("a* c"), changes: vec![step(Leave, "c")] });
    assert_eq!(turn.leaving().map(|member| &*member.name).collect::<Vec<_>>(), ["c"]);
}

#[test]
fn input_restarts_a_member_that_is_down_before_one_without_a_leader() {
    let by = |object| ChangeRef { object, phase: ChangePhase::Input };
    let changes = vec![(by(0), step(Restart, "d")), (by(1), step(Restart, "e"))];
    let rollout = Rollout::of(cluster("a* b c d~ e-"), changes).unwrap();
    assert_eq!(&*rollout.stages[0].change.member, "e");
}

#[test]
fn member_that_is_down_is_replaced_before_others_restart() {
    let rolled = order("a* b c-", &[(1, Restart, "b"), (2, Leave, "c"), (2, Join, "c")]);
    assert_eq!(rolled.unwrap(), ["c leaves", "c joins", "b restarts"]);
}

/// Returns the response of a member of the cluster `a* b c`, after an edit.
fn edited_view(own: &str, edit: fn(&mut MemberView)) -> ProbeResult {
    let Some(ProbeResult::Responding(mut view)) = view(own, "a", "a b c") else { panic!("a view") };
    edit(&mut view);
    ProbeResult::Responding(view)
}

fn failed_query(has_leader: bool) -> ProbeResult {
    ProbeResult::QueryFailed {
        kind: FailureKind::Other,
        why: "it timed out".into(),
        trusted_until: 7,
        has_leader,
    }
}

#[test]
fn plan_is_stale_only_if_a_fact_that_it_relies_on_has_changed() {
    let healthy = edited_view("a", |_| ());
    let ids = MemberIds { cluster_id: "c".into(), member_id: "a".into() };
    let identified = ProbeResult::Down(Some(ids));
    let unidentified = ProbeResult::Down(None);
    for (planned, current, is_stale) in [
        (&healthy, edited_view("a", |view| view.leader = Some("b".into())), false),
        (&healthy, edited_view("a", |view| view.revision = 9), false),
        (&healthy, edited_view("a", |view| view.members.reverse()), false),
        (&healthy, edited_view("a", |view| view.members.truncate(2)), true),
        (&healthy, edited_view("a", |view| view.version = "2".into()), true),
        (&healthy, edited_view("a", |view| view.is_healthy = false), true),
        (&identified, unidentified.clone(), false),
        (&unidentified, identified.clone(), true),
    ] {
        assert_eq!(change_since(planned, Some(&current)).is_some(), is_stale, "{current:?}");
    }
    assert_eq!(change_since(&healthy, None).unwrap(), "was healthy and is now unreachable");
}

#[test]
fn failed_query_is_tolerated_only_if_quorum_cannot_depend_on_it_unseen() {
    let voter = |own| edited_view(own, |_| ());
    let learner = edited_view("b", |view| view.members[1].is_voter = false);
    let beside_learner = edited_view("a", |view| view.members[1].is_voter = false);
    let down = || ProbeResult::Down(None);
    for (case, a, b, c, is_running) in [
        ("quorum without it", voter("a"), voter("b"), failed_query(false), true),
        ("it is known to vote", voter("a"), down(), failed_query(true), true),
        ("it may be needed", voter("a"), down(), failed_query(false), false),
        ("a voter responds", beside_learner, down(), failed_query(true), true),
        ("only a learner responds", failed_query(true), learner, failed_query(true), false),
    ] {
        let found = condition(&[("a", Some(a)), ("b", Some(b)), ("c", Some(c))]);
        assert_eq!(matches!(found, ClusterCondition::Running(_)), is_running, "{case}");
    }
}

#[test]
fn member_lists_agree_although_one_lacks_a_new_name() {
    let behind = edited_view("b", |view| view.members[2].name = "".into());
    let found = condition(&[("a", view("a", "a", "a b c")), ("b", Some(behind))]);
    assert!(matches!(found, ClusterCondition::Running(_)), "{found:?}");
}
