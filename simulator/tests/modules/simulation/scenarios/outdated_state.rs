//! Regression scenarios in which the state, or the members that respond, misrepresent the cluster.

use super::super::outages::Outage;
use super::*;

#[tokio::test(start_paused = true)]
async fn no_member_joins_the_cluster_that_a_restore_replaced() {
    scenario(5, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            run.begin_outage(0, Outage::Stopped);
            run.lose_data(1);
            assert_refused(run, PlanOptions::default(), "the last restore left out").await?;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_can_replace_every_endpoint() {
    scenario(1, |run| {
        Box::pin(async move {
            reinstall(run, 0);
            run.desired.members.insert("m0".to_owned(), placement(3));
            let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn ca_is_not_replaced_while_the_data_is_only_unmounted() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.keep_existing_config.insert("m0".to_owned());
            run.begin_outage(0, Outage::Unmounted);
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.authorities = vec![AUTHORITIES[1]];
            assert_refused(run, PlanOptions::default(), "Cannot rotate the CA in one step").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_that_keeps_its_configuration_keeps_its_binary() {
    let edit = |desired: &mut Desired| desired.is_systemd = true;
    scenario_from(3, edit, |run| {
        Box::pin(async move {
            run.desired.keep_existing_config.insert("m2".to_owned());
            run.desired.layout = Layout::Package;
            assert_refused(run, PlanOptions::default(), "remove /opt/etcd-v3.5.36/etcd from h2")
                .await?;
            run.desired.keep_existing_config.clear();
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.desired.keep_existing_config.insert("m3".to_owned());
            assert_refused(run, PlanOptions::default(), "no configuration to keep").await
        })
    })
    .await;
}
