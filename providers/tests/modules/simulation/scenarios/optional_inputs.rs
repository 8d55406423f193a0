//! Regression scenarios for `snapshots`, `clients`, `restrict_peers` and `revoked_serials`.

use super::super::optional_inputs::SnapshotJob;
use super::*;

fn with_firewall(desired: &mut Desired) {
    desired.optional.clients = Some(&[]);
}

/// The new state finds both units running.
#[tokio::test(start_paused = true)]
async fn firewall_and_timer_can_be_removed_after_a_lost_state() {
    scenario_from(1, with_firewall, |run| {
        Box::pin(async move {
            run.desired.optional.snapshots = Some(SnapshotJob::DAILY);
            run.adopt_with_ca_key().await?;
            run.desired.optional.snapshots = None;
            run.desired.optional.clients = None;
            run.converge().await
        })
    })
    .await;
}

