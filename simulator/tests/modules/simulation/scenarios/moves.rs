//! Scenarios in which a member's name is configured on another machine.

use super::super::optional_inputs::Restriction;
use super::super::outages::Outage;
use super::*;
use crate::offline::{MOVE_REFUSED, MOVE_WARNED};

fn configure(run: &mut Run, name: &str, host: usize) {
    run.desired.members.insert(name.to_owned(), placement(host));
}

/// Asserts that the only error advises these pairs of an old and a new name, and makes that edit.
/// An error about the files or the process on a host would advise stopping a member.
async fn rename_as_advised(run: &mut Run, names: &[(&str, &str)]) -> Result<(), String> {
    let result = run.apply(PlanOptions::default(), FOREVER).await?;
    let summaries: Vec<&str> = result.diagnostics.iter().map(|error| error.summary).collect();
    assert_eq!(summaries, ["Cannot move a member to another machine"]);
    let names = names.iter().map(|(old, new)| (old.to_string(), new.to_string())).collect();
    let refused = run.desired.clone();
    run.desired.rename_members(&names, &refused);
    assert_eq!(result.next(), Some(&NextStep::RenameMembers { names }));
    Ok(())
}

/// Asserts that one apply results in these voters.
async fn assert_applied(run: &mut Run, voters: &[&str]) -> Result<(), String> {
    let result = run.apply(PlanOptions::default(), FOREVER).await?;
    assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
    assert_eq!(run.simulation.voters(), voters);
    assert_eq!(run.bench.plan(&run.hcl()).await.changes, [""; 0]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn running_member_is_replaced_under_a_new_name_and_renamed_afterward() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            configure(run, "m1", 3);
            rename_as_advised(run, &[("m1", "m3")]).await?;
            assert_applied(run, &["m0", "m2", "m3"]).await?;
            run.desired.members.remove("m3");
            configure(run, "m1", 3);
            assert_applied(run, &["m0", "m1", "m2"]).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn stopped_member_keeps_its_name() {
    scenario(3, |run| {
        Box::pin(async move {
            run.begin_outage(1, Outage::Stopped);
            configure(run, "m1", 3);
            rename_as_advised(run, &[("m1", "m3")]).await?;
            assert_applied(run, &["m0", "m2", "m3"]).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn offline_plan_warns_of_the_refusal() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            configure(run, "m1", 3);
            let (real, offline) = run.bench.both_reviews(&run.hcl()).await;
            assert!(real.contains(MOVE_REFUSED), "{real:?}");
            assert!(offline.contains(MOVE_WARNED), "{offline:?}");
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn name_of_a_reinstalled_host_passes_to_another_machine() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            reinstall(run, 1);
            configure(run, "m1", 3);
            assert_applied(run, &["m0", "m1", "m2"]).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_gives_the_names_of_running_members_to_new_hosts() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            configure(run, "m1", 4);
            configure(run, "m2", 5);
            let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h0", "h4", "h5"]);
            assert_applied(run, &["m0", "m1", "m2"]).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn apply_finishes_the_joins_of_a_restore_onto_new_hosts() {
    scenario(3, |run| {
        Box::pin(async move {
            configure(run, "m1", 4);
            configure(run, "m2", 5);
            run.begin_outage(4, Outage::Crashing);
            let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Partial, "{}", text(&result.diagnostics));
            run.recover_all();
            assert_applied(run, &["m0", "m1", "m2"]).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn reused_names_and_hosts_are_the_only_error() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            for (name, old_host, new_host) in [("m0", 0, 4), ("m2", 2, 5)] {
                configure(run, name, new_host);
                configure(run, &format!("{name}x"), old_host);
            }
            rename_as_advised(run, &[("m0", "m3"), ("m2", "m4")]).await?;
            assert_applied(run, &["m0x", "m1", "m2x", "m3", "m4"]).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn machine_keeps_its_name_when_the_names_shift() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            configure(run, "m1", 3);
            configure(run, "m2", 1);
            rename_as_advised(run, &[("m1", "m3"), ("m2", "m1")]).await?;
            assert_applied(run, &["m0", "m1", "m3"]).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn name_of_a_reinstalled_host_does_not_pass_to_the_machine_of_a_removed_member() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            reinstall(run, 2);
            run.desired.members.remove("m1");
            configure(run, "m2", 1);
            rename_as_advised(run, &[("m2", "m1")]).await?;
            assert_applied(run, &["m0", "m1"]).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn two_members_do_not_swap_their_machines() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            configure(run, "m1", 2);
            configure(run, "m2", 1);
            rename_as_advised(run, &[("m1", "m2"), ("m2", "m1")]).await?;
            assert_eq!(run.bench.plan(&run.hcl()).await.changes, [""; 0]);
            Ok(())
        })
    })
    .await;
}

/// Adopts the cluster, and configures m0 on h3.
async fn adopt_and_edit_host(run: &mut Run) -> Result<(), String> {
    run.adopt_with_ca_key().await?;
    run.desired.keep_existing_config.clear();
    run.converge().await?;
    configure(run, "m0", 3);
    Ok(())
}

/// Otherwise nothing would renew it, and a revert would find it in the way.
#[tokio::test(start_paused = true)]
async fn imported_certificate_does_not_move_without_its_member() {
    scenario(3, |run| {
        Box::pin(async move {
            adopt_and_edit_host(run).await?;
            let certificate = target("module.etcd.pki_certificate.peer[\"m0\"]");
            assert_refused(run, certificate, "but m0 still runs there").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn new_member_takes_over_the_files_that_an_adopted_member_has_left() {
    scenario(3, |run| {
        Box::pin(async move {
            adopt_and_edit_host(run).await?;
            run.converge().await?;
            // It imports them as advised, but must not start with revoked certificates.
            run.revoke_former_certificates();
            run.converge().await?;
            configure(run, "m4", 0);
            run.converge().await
        })
    })
    .await;
}

/// No step removes the imported certificates of m1, so every apply failed to write those of m0.
#[tokio::test(start_paused = true)]
async fn destroyed_member_returns_on_the_host_of_a_removed_adopted_member() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            adopt_and_edit_host(run).await?;
            let destroy = PlanOptions { goal: Goal::Destroy, ..target(&run.desired.addr_of("m0")) };
            assert_eq!(run.apply(destroy, FOREVER).await?.status, ApplyStatus::Complete);
            run.desired.members.remove("m1");
            configure(run, "m0", 1);
            rename_as_advised(run, &[("m0", "m1")]).await?;
            run.converge().await
        })
    })
    .await;
}

/// The certificates are gone from the reinstalled host, so they are created, and not replaced.
#[tokio::test(start_paused = true)]
async fn move_from_a_reinstalled_host_finds_the_files_on_the_new_one() {
    scenario(3, |run| {
        Box::pin(async move {
            adopt_and_edit_host(run).await?;
            run.converge().await?;
            reinstall(run, 3);
            configure(run, "m3", 0);
            let file = "h0: /etc/kubernetes/pki/etcd/peer.crt";
            assert_refused(run, PlanOptions::default(), file).await?;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn certificate_does_not_move_onto_one_that_the_plan_does_not_cover() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.remove("m1");
            configure(run, "m0", 1);
            let certificate = target("module.etcd.pki_certificate.peer[\"m0\"]");
            assert_refused(run, certificate, "which still owns that file").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn redirected_move_leaves_no_firewall_behind() {
    for steps in [6, 10] {
        let trace = SharedTrace::default();
        let run = &mut Run::new(3, true, 0, trace.clone());
        run.desired.optional.clients = Some(&[]);
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        reinstall(run, 0);
        configure(run, "m0", 3);
        run.hosts[3].fault(steps, HostFault::Drop);
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        configure(run, "m0", 4);
        assert_eq!(run.converge().await, Ok(()), "{steps}: {}", trace.lock().unwrap().text);
    }
}

/// Gives the name of the reinstalled h0 to h3, where the member starts only after the apply has
/// failed, and configures it on h0 again.
async fn revert_unfinished_move(run: &mut Run) -> Result<(), String> {
    reinstall(run, 0);
    configure(run, "m0", 3);
    run.begin_outage(3, Outage::Crashing);
    assert_eq!(run.apply(PlanOptions::default(), FOREVER).await?.status, ApplyStatus::Partial);
    run.recover_all();
    assert!(run.simulation.running().contains_key("h3"));
    configure(run, "m0", 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn reverted_move_stops_the_member_on_its_new_host() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            revert_unfinished_move(run).await?;
            rename_as_advised(run, &[("m0", "m3")]).await?;
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert!(!run.simulation.running().contains_key("h3"));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn cluster_is_restored_after_a_reverted_move() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            revert_unfinished_move(run).await?;
            let result = run.restore().await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert!(!run.simulation.running().contains_key("h3"));
            run.converge().await
        })
    })
    .await;
}

/// m1 gets no certificate with the required name, so a member that restarts first would reject it.
#[tokio::test(start_paused = true)]
async fn peers_are_not_restricted_while_a_member_is_replaced() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.optional.restrict_peers = Restriction::Off;
            run.converge().await?;
            run.desired.optional.restrict_peers = Restriction::On;
            run.desired.members.remove("m1");
            configure(run, "m3", 3);
            assert_refused(run, PlanOptions::default(), "Members would reject each other").await?;
            run.converge().await
        })
    })
    .await;
}
