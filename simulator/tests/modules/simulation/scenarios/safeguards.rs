//! Which plans compare the data, and which save a snapshot.

use quorate_engine::world::Op;

use super::super::outages::Outage;
use super::*;

const COMPARE: &str = "compare the members' data";
const SAVE: &str = "compare the members' data, and save a snapshot in /var/backups/etcd";

/// Returns the steps before the changes, and the notes.
async fn before(run: &Run, hcl: &str, goal: Goal) -> Vec<String> {
    let all = run.bench.run(hcl, goal, false).await.0.safeguards;
    all.before.iter().map(|step| step.op.to_string()).chain(all.notes).collect()
}

#[tokio::test(start_paused = true)]
async fn only_a_new_risky_change_of_a_serving_cluster_saves_a_snapshot() {
    let mut run = Run::new(3, true, 1, SharedTrace::default());
    assert!(before(&run, &run.hcl(), Goal::Converge).await.is_empty());
    run.apply(PlanOptions::default(), FOREVER).await.unwrap();
    assert_eq!(before(&run, &run.hcl(), Goal::Destroy).await, [SAVE]);
    let applied = run.desired.clone();
    for (edit, expected) in [
        ((|of| of.sans = 1) as fn(&mut Desired), &[][..]),
        (|of| of.flag = 1, &[COMPARE]),
        (|of| drop(of.members.insert("m3".into(), placement(3))), &[COMPARE]),
        (|of| of.release = 2, &[SAVE]),
        (|of| of.data_dir = 1, &[SAVE]),
        (|of| of.user = Some("kv"), &[SAVE]),
    ] {
        run.desired = applied.clone();
        edit(&mut run.desired);
        assert_eq!(before(&run, &run.hcl(), Goal::Converge).await, expected);
    }
    let off = run
        .hcl()
        .replace("module \"etcd\" {", "module \"etcd\" {\nsnapshot_before_changes = false");
    assert_eq!(before(&run, &off, Goal::Converge).await, [COMPARE]);

    run.apply(target(&run.desired.addr_of("m0")), FOREVER).await.unwrap();
    for user in [Some("kv"), None] {
        run.desired.user = user;
        let note = "No snapshot is taken, because this plan finishes or reverts an earlier change.";
        assert_eq!(before(&run, &run.hcl(), Goal::Converge).await, [COMPARE, note]);
    }
    run.converge().await.unwrap();

    // A recovery waits for nothing.
    run.begin_outage(0, Outage::Stopped);
    assert!(before(&run, &run.hcl(), Goal::Converge).await.is_empty());
    run.begin_outage(1, Outage::Stopped);
    let note = "No snapshot is taken, because the cluster is not known to have quorum.";
    assert_eq!(before(&run, &run.hcl(), Goal::Destroy).await, [note]);
}

#[tokio::test(start_paused = true)]
async fn upgrade_from_3_5_forces_a_raft_snapshot_and_checks_each_v2_store() {
    let mut run = Run::bootstrapped(Desired::new(2, true, 0), SharedTrace::default()).await;
    run.desired.release = 1;
    let steps = before(&run, &run.hcl(), Goal::Converge).await;
    let checks = ["m0", "m1"].map(|name| format!("check that {name} has no v2 keys"));
    assert!(steps.ends_with(&checks), "{steps:#?}");
    assert!(steps[1].starts_with("force a Raft snapshot"), "{steps:#?}");
}

/// A member that leaves after a join could still send its data to the new member.
#[tokio::test(start_paused = true)]
async fn comparison_ignores_only_members_that_leave_before_any_member_starts() {
    let ignored = async |run: &Run| {
        let steps = run.bench.plan(&run.hcl()).await.safeguards.before;
        let Op::Call { request, .. } = &steps[0].op else { panic!("{steps:?}") };
        request["change"]["CompareData"]["ignored"].to_string()
    };
    let mut run = Run::bootstrapped(Desired::new(3, true, 1), SharedTrace::default()).await;
    run.desired.members.remove("m2");
    assert_eq!(ignored(&run).await, r#"["m2"]"#);
    run.desired.members.insert("m3".into(), placement(3));
    assert_eq!(ignored(&run).await, "[]");
}

/// Returns for each backup on the operator's computer whether it is kept as that of an upgrade.
async fn local_backups(run: &Run, hcl: &str, goal: Goal) -> Vec<bool> {
    let backups = run.bench.run(hcl, goal, false).await.0.safeguards.local_backups;
    backups.iter().map(|backup| backup.precedes_upgrade).collect()
}

#[tokio::test(start_paused = true)]
async fn backup_on_this_computer_precedes_a_risky_change_unless_there_is_a_better_place() {
    let mut run = Run::bootstrapped(Desired::new(3, true, 1), SharedTrace::default()).await;
    let applied = run.desired.clone();
    assert_eq!(local_backups(&run, &run.hcl(), Goal::Destroy).await, [false]);
    for (edit, expected) in [
        ((|desired| desired.flag = 1) as fn(&mut Desired), &[][..]),
        (|desired| desired.data_dir = 1, &[false]),
        (|desired| desired.release = 2, &[true]),
    ] {
        run.desired = applied.clone();
        edit(&mut run.desired);
        assert_eq!(local_backups(&run, &run.hcl(), Goal::Converge).await, expected);
    }
    let module = "module \"etcd\" {";
    let off = run.hcl().replace(module, &format!("{module}\nsnapshot_before_changes = false"));
    let remote = run.hcl() + "\nquorate {\nbackend \"http\" {}\n}\n";
    for hcl in [off, remote] {
        assert!(local_backups(&run, &hcl, Goal::Converge).await.is_empty(), "{hcl}");
    }
    run.begin_outage(0, Outage::Stopped);
    run.begin_outage(1, Outage::Stopped);
    assert!(local_backups(&run, &run.hcl(), Goal::Destroy).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_the_first_comparison_excuses_a_member_that_is_down() {
    let mut run = Run::bootstrapped(Desired::new(3, true, 1), SharedTrace::default()).await;
    run.begin_outage(0, Outage::Stopped);
    run.desired.flag = 1;
    let safeguards = run.bench.plan(&run.hcl()).await.safeguards;
    for (steps, down) in [(safeguards.before, r#"["m0"]"#), (safeguards.after, "[]")] {
        let Op::Call { request, .. } = &steps[0].op else { panic!("{steps:?}") };
        assert_eq!(request["change"]["CompareData"]["down"].to_string(), down);
    }
}
