//! A cluster cannot change between static pods and systemd units in place, or mix the two.

use super::*;

const REFUSED: &str = "Cannot change or mix member types";

#[tokio::test(start_paused = true)]
async fn changed_source_is_refused_until_it_is_reverted() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let (applied, steps) = (run.desired.clone(), run.steps());
            run.desired.is_systemd = !applied.is_systemd;
            let [old, new] = [&applied, &run.desired].map(|desired| desired.addr_of("m0"));
            for options in [PlanOptions::default(), target(&old), target(&new), exclude(&new)] {
                assert_refused(run, options, REFUSED).await?;
            }
            let elsewhere = (3..6).map(|host| (format!("m{host}"), placement(host))).collect();
            for members in [applied.members.clone(), elsewhere] {
                run.desired.members = members;
                assert_refused(run, PlanOptions::default(), REFUSED).await?;
                let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
                assert!(text(&result.diagnostics).contains(REFUSED), "{:?}", result.status);
            }
            run.desired = applied;
            run.converge().await?;
            assert_eq!(run.steps(), steps);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn changed_source_is_refused_in_a_renamed_module_on_other_hosts() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.is_systemd = true;
            run.desired.members = [("m3".to_owned(), placement(3))].into();
            let renamed = run.hcl().replace("module \"etcd\"", "module \"other\"");
            let planned = run.bench.attempt(&renamed, PlanOptions::default(), false).await;
            assert!(planned.is_err_and(|error| error.contains(REFUSED)));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn handwritten_member_of_the_other_type_is_refused() {
    scenario_from(
        1,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                run.desired.blocks = r#"
                    data "host" "pod" {
                      transport = "fake"
                      address   = "h1"
                    }
                    resource "etcd_static_pod" "pod" {
                      host               = data.host.pod
                      name               = "m1"
                      address            = "10.0.0.11"
                      cluster            = { m0 = "10.0.0.10", m1 = "10.0.0.11" }
                      kubernetes_version = "1.34.1"
                    }
                "#
                .to_owned();
                assert_refused(run, PlanOptions::default(), REFUSED).await
            })
        },
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn destroy_works_after_the_source_has_changed() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.is_systemd = !run.desired.is_systemd;
            let (_, outcome) = run.bench.attempt(&run.hcl(), Goal::Destroy.into(), true).await?;
            assert!(outcome.unwrap().is_complete());
            run.wait();
            assert!(run.simulation.running().is_empty() && !run.simulation.has_data());
            run.bench.apply(&run.hcl()).await;
            assert_eq!(run.simulation.running().len(), 3);
            Ok(())
        })
    })
    .await;
}

/// Follows the advice of the error. The previous cluster keeps running.
#[tokio::test(start_paused = true)]
async fn snapshot_is_restored_into_a_new_cluster_of_the_other_type() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let (snapshot, previous) = (run.snapshot(), run.simulation.running());
            run.put_state_files(&Vec::new());
            run.desired.is_systemd = !run.desired.is_systemd;
            run.desired.members =
                (3..6).map(|host| (format!("m{host}"), placement(host))).collect();
            let result = run.restore_from(Some(snapshot), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            let running = run.simulation.running();
            assert_eq!(running.len(), 6);
            assert!(previous.iter().all(|(host, process)| running[host] == *process));
            Ok(())
        })
    })
    .await;
}
