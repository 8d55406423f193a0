//! Regression scenarios for the state's record of a cluster, and for data that it does not know.

use std::collections::BTreeSet;

use quorate_engine::quorum::lineage::ClusterRecord;
use quorate_engine::state::Entry;

use super::super::outages::Outage;
use super::identity::assert_replaced_on_request;
use super::*;

fn records(run: &Run) -> Vec<ClusterRecord> {
    run.bench.lock().state().clusters.clone()
}

/// Returns the current ID of the only cluster in the state.
fn recorded_id(run: &Run) -> String {
    let [record] = &records(run)[..] else { panic!("{:?}", records(run)) };
    record.current().unwrap().to_string()
}

/// Asserts that the state has the IDs of the running cluster and of all its members.
fn assert_running_cluster_is_recorded(run: &Run) {
    assert_eq!(BTreeSet::from([recorded_id(run)]), run.simulation.clusters());
    let locked = run.bench.lock();
    let recorded = locked.state().objects.values().filter_map(|stored| stored.member_ids());
    let recorded = recorded.map(|ids| (ids.cluster_id.to_string(), ids.member_id.to_string()));
    let running = run.simulation.running().into_values().map(|(cluster, id, _)| (cluster, id));
    assert_eq!(recorded.collect::<BTreeSet<_>>(), running.collect());
}

async fn finding_names(run: &Run) -> Vec<&'static str> {
    run.findings().await.iter().map(|finding| finding.name).collect()
}

/// Overwrites the IDs in the write-ahead log of a stopped member.
fn damage_log_header(run: &Run, host: usize) {
    let mut world = run.hosts[host].world();
    world.files.get_mut("/var/lib/etcd/member/id").unwrap().content = b"damaged".to_vec();
}

async fn adopt(run: &mut Run) -> Result<(), String> {
    run.adopt_with_ca_key().await?;
    run.desired.keep_existing_config.clear();
    Ok(())
}

/// Restores the cluster with another copy of the state, as a colleague or `etcdutl` would.
async fn restore_behind_the_state(run: &mut Run) -> Result<(), String> {
    let outdated = run.state_files();
    assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
    run.put_state_files(&outdated);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn adoption_records_the_cluster_and_its_members() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            adopt(run).await?;
            assert_running_cluster_is_recorded(run);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn adopted_members_that_lose_their_data_are_reported() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            adopt(run).await?;
            run.lose_data(2);
            run.wait();
            assert!(finding_names(run).await.contains(&"data_missing"));
            run.lose_data(1);
            run.wait();
            assert!(finding_names(run).await.contains(&"quorum_lost"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn adopted_members_start_while_a_host_is_off() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            adopt(run).await?;
            [0, 1].into_iter().for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.kill_host(2);
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h0", "h1"]);
            Ok(())
        })
    })
    .await;
}

/// m0 is healthy, and is the only member that responds.
#[tokio::test(start_paused = true)]
async fn health_check_does_not_record_a_member_that_was_bootstrapped_by_hand() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.adopt_with_ca_key().await?;
            let adopted = records(run);
            run.bootstrap_by_hand(0);
            [1, 2].into_iter().for_each(|host| run.kill_host(host));
            let certificate = match run.desired.is_systemd {
                true => r#"module.etcd.pki_certificate.member["m0"]"#,
                false => r#"module.etcd.pki_certificate.server["m0"]"#,
            };
            let replace = [certificate.parse().unwrap()].into();
            let steps = run.steps();
            run.apply(PlanOptions { replace, ..target(certificate) }, FOREVER).await?;
            assert!(run.steps() > steps);
            assert_eq!(records(run), adopted);
            assert!(finding_names(run).await.contains(&"foreign_cluster"));
            Ok(())
        })
    })
    .await;
}

/// Whenever the first apply is killed, the state has the record if it has the cluster's object.
#[tokio::test(start_paused = true)]
async fn killed_bootstrap_ends_with_a_record() {
    for milliseconds in [300, 1_000, 3_000, 6_000, 10_000, 20_000] {
        let mut run = Run::new(3, true, 0, SharedTrace::default());
        run.apply(PlanOptions::default(), Duration::from_millis(milliseconds)).await.unwrap();
        let object = "module.etcd.etcd_cluster.this".parse().unwrap();
        let status = run.bench.lock().state().objects.get(&object).map(|stored| stored.status);
        let is_formed = status.is_some_and(|status| !status.is_in_flight());
        assert_eq!(records(&run).len(), usize::from(is_formed), "{milliseconds} ms");
        run.converge().await.unwrap();
        assert_eq!(BTreeSet::from([recorded_id(&run)]), run.simulation.clusters());
    }
}

#[tokio::test(start_paused = true)]
async fn record_outlives_the_members_that_bootstrapped_the_cluster() {
    scenario(1, |run| {
        Box::pin(async move {
            let created = records(run);
            run.desired.members = [("m3".to_owned(), placement(3))].into();
            run.converge().await?;
            assert_eq!(records(run), created);
            assert_running_cluster_is_recorded(run);
            run.bench.attempt(&run.hcl(), Goal::Destroy.into(), true).await?;
            assert_eq!(records(run), []);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_supersedes_every_earlier_id() {
    scenario(3, |run| {
        Box::pin(async move {
            let mut ids = BTreeSet::from([recorded_id(run)]);
            for _ in 0..2 {
                run.restore().await?;
                assert_running_cluster_is_recorded(run);
                assert!(ids.insert(recorded_id(run)));
                assert_eq!(ids, records(run)[0].ids().map(ToString::to_string).collect());
            }
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn stopped_member_whose_data_cannot_be_identified_is_rebuilt_only_on_request() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.begin_outage(1, Outage::Stopped);
            damage_log_header(run, 1);
            assert_refused(run, PlanOptions::default(), "cluster ID cannot be read").await?;
            assert_replaced_on_request(run, &["m1"]).await?;
            assert_eq!(run.simulation.healthy().len(), 3);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn stopped_cluster_starts_without_the_member_whose_data_cannot_be_identified() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            damage_log_header(run, 1);
            assert_refused(run, PlanOptions::default(), "cluster ID cannot be read").await?;
            run.apply(exclude(&run.desired.addr_of("m1")), FOREVER).await?;
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h0", "h2"]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn plan_is_not_applied_once_the_data_of_a_stopped_member_cannot_be_identified() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.begin_outage(1, Outage::Stopped);
            let plan = run.plan(PlanOptions::default()).await?;
            damage_log_header(run, 1);
            let result = run.apply_plan(plan, FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Refused);
            assert!(text(&result.diagnostics).contains("cluster ID cannot be read"));
            Ok(())
        })
    })
    .await;
}

/// Follows the commands in the error.
#[tokio::test(start_paused = true)]
async fn operator_can_keep_the_data_of_a_stopped_member_of_another_cluster() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let previous = recorded_id(run);
            run.bootstrap_by_hand(1);
            run.begin_outage(1, Outage::Stopped);
            let advice = "quorate restore -exclude-survivor=m0,m2";
            assert_refused(run, PlanOptions::default(), advice).await?;
            [0, 2].into_iter().for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.excluded_survivors.set(vec!["m0".to_owned(), "m2".to_owned()]);
            let result = run.restore_from(None, FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            let builds = |op: &_| format!("{op:?}").contains("--mark-compacted");
            assert!(run.hosts[1].world().done.iter().any(builds));
            assert_ne!(recorded_id(run), previous);
            assert_running_cluster_is_recorded(run);
            Ok(())
        })
    })
    .await;
}

/// Follows the first of the two choices in the error.
#[tokio::test(start_paused = true)]
async fn no_member_joins_a_cluster_that_the_state_does_not_record() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let created = recorded_id(run);
            run.bootstrap_by_hand(1);
            [0, 2].into_iter().for_each(|host| run.begin_outage(host, Outage::Stopped));
            let message = "etcd cluster is not the one in the state";
            assert_refused(run, PlanOptions::default(), message).await?;
            let replace = ["m0", "m2"].map(|name| run.desired.addr_of(name).parse().unwrap());
            let options = PlanOptions { replace: replace.into(), ..PlanOptions::default() };
            assert_refused(run, options, message).await?;

            run.begin_outage(1, Outage::Stopped);
            run.apply(exclude(&run.desired.addr_of("m1")), FOREVER).await?;
            assert_replaced_on_request(run, &["m1"]).await?;
            assert_eq!(recorded_id(run), created);
            assert_running_cluster_is_recorded(run);
            Ok(())
        })
    })
    .await;
}

/// Follows the second of the two choices in the error.
#[tokio::test(start_paused = true)]
async fn restore_records_a_cluster_that_the_state_did_not_know() {
    scenario(3, |run| {
        Box::pin(async move {
            restore_behind_the_state(run).await?;
            assert_eq!(finding_names(run).await, ["foreign_cluster"]);
            run.desired.members.insert("m3".to_owned(), placement(3));
            assert_refused(run, PlanOptions::default(), "quorate restore FILE").await?;
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            assert_running_cluster_is_recorded(run);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn only_an_import_records_a_cluster_that_was_restored_by_hand() {
    scenario(3, |run| {
        Box::pin(async move {
            restore_behind_the_state(run).await?;
            let outdated = records(run);
            let object = "module.etcd.etcd_cluster.this";
            let forget_object = |run: &Run| {
                let mut locked = run.bench.lock();
                locked.record(&[Entry::Gone { addr: object.parse().unwrap() }]).unwrap();
                locked.fold().unwrap();
            };
            forget_object(run);
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(records(run), outdated);

            forget_object(run);
            let id = run.simulation.clusters().pop_first().unwrap();
            run.desired.blocks = format!("import {{\n to = {object}\n id = {id:?}\n}}\n");
            let started = run.simulation.started();
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert_eq!(run.simulation.started(), started);
            assert_running_cluster_is_recorded(run);
            Ok(())
        })
    })
    .await;
}
