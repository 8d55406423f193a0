//! Regression scenarios in which a compromised member reports a false member list.

use std::time::Duration;

use quorate_engine::scope::PlanOptions;
use quorate_simulator::SwappedField;

use super::super::run::{ApplyStatus, FOREVER};
use super::{assert_refused, scenario};
use crate::text;

/// The lie would have the healthy m2 removed in the place of m0.
#[tokio::test(start_paused = true)]
async fn member_is_not_removed_unless_all_agree_on_its_id_name_and_url() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.remove("m0");
            for field in [SwappedField::Id, SwappedField::Name, SwappedField::PeerUrl] {
                run.simulation.falsify_member_list("h0", field);
                assert_refused(run, PlanOptions::default(), "treat it as compromised").await?;
            }
            // Once the operator has powered off the compromised host, its member can be removed.
            run.kill_host(0);
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(run.simulation.voters(), ["m1", "m2"]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn lie_that_begins_after_the_plan_removes_no_member() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.remove("m0");
            let plan = run.plan(PlanOptions::default()).await?;
            run.simulation.falsify_member_list("h0", SwappedField::Id);
            assert_eq!(run.apply_plan(plan, FOREVER).await?.status, ApplyStatus::Refused);
            Ok(())
        })
    })
    .await;
}

/// Whatever removed the wrong member, the apply must notice that a remaining one is gone.
#[tokio::test(start_paused = true)]
async fn health_is_checked_after_the_last_removal() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.remove("m0");
            let simulation = run.simulation.clone();
            let crash_after_removal = async {
                while simulation.running().contains_key("h0") {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
                simulation.set_crashing("h2", true);
                simulation.forget_quorum_losses();
            };
            let (result, ()) =
                tokio::join!(run.apply(PlanOptions::default(), FOREVER), crash_after_removal);
            let result = result?;
            let errors = text(&result.diagnostics);
            assert_eq!(result.status, ApplyStatus::Partial, "{errors}");
            assert!(errors.contains("etcd cluster health check failed"), "{errors}");
            Ok(())
        })
    })
    .await;
}
