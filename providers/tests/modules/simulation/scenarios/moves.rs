//! Regression scenarios in which a member's name moves to another host.

use super::super::optional_inputs::Restriction;
use super::super::outages::Outage;
use super::*;

/// "etcd is already running on the host" would advise stopping the member that is to be renamed.
#[tokio::test(start_paused = true)]
async fn reused_name_and_host_are_the_only_error() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("m1".to_owned(), placement(3));
            run.desired.members.insert("other".to_owned(), placement(1));
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            let summaries: Vec<&str> =
                result.diagnostics.iter().map(|error| error.summary).collect();
            assert_eq!(summaries, ["Cannot reuse a name and its host in one change"]);
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn each_reused_name_and_host_is_explained() {
    scenario_from(
        3,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                for (name, old_host, new_host) in [("m0", 0, 4), ("m2", 2, 5)] {
                    run.desired.members.insert(name.to_owned(), placement(new_host));
                    run.desired.members.insert(format!("{name}x"), placement(old_host));
                }
                let result = run.apply(PlanOptions::default(), FOREVER).await?;
                let summaries: Vec<&str> =
                    result.diagnostics.iter().map(|error| error.summary).collect();
                assert_eq!(summaries, ["Cannot reuse a name and its host in one change"; 2]);
                run.converge().await
            })
        },
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_moves_to_a_host_after_another_has_moved_away() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("m1".to_owned(), placement(3));
            run.desired.members.insert("m2".to_owned(), placement(1));
            assert_refused(run, PlanOptions::default(), "First apply with m2 still on h2").await?;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_moves_to_the_host_of_a_removed_member() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.members.remove("m1");
            run.desired.members.insert("m2".to_owned(), placement(1));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn two_members_swap_their_hosts() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("m1".to_owned(), placement(2));
            run.desired.members.insert("m2".to_owned(), placement(1));
            run.converge().await
        })
    })
    .await;
}

/// Adopts the cluster, and configures m0 on h3.
async fn adopt_and_edit_host(run: &mut Run) -> Result<(), String> {
    run.adopt_with_ca_key().await?;
    run.desired.keep_existing_config.clear();
    run.converge().await?;
    run.desired.members.insert("m0".to_owned(), placement(3));
    Ok(())
}

/// Otherwise nothing would renew them, and a revert would find them in the way.
#[tokio::test(start_paused = true)]
async fn imported_certificates_stay_in_the_state_until_their_member_has_moved() {
    scenario(3, |run| {
        Box::pin(async move {
            adopt_and_edit_host(run).await?;
            let certificate = target("module.etcd.pki_certificate.peer[\"m0\"]");
            assert_refused(run, certificate, "but m0 still runs there").await?;
            run.begin_outage(3, Outage::Crashing);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Partial);
            run.desired.members.insert("m0".to_owned(), placement(0));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn files_that_an_adopted_member_has_left_are_found_by_the_plan() {
    scenario(3, |run| {
        Box::pin(async move {
            adopt_and_edit_host(run).await?;
            run.converge().await?;
            run.desired.members.insert("m0".to_owned(), placement(0));
            let file = "h0: /etc/kubernetes/pki/etcd/peer.crt";
            assert_refused(run, PlanOptions::default(), file).await?;
            // A new name imports them as advised, but must not start with revoked certificates.
            run.desired.members.insert("m0".to_owned(), placement(3));
            run.revoke_former_certificates();
            run.converge().await?;
            run.desired.members.insert("m3".to_owned(), placement(0));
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
            run.desired.members.insert("m0".to_owned(), placement(1));
            assert_refused(run, PlanOptions::default(), "First apply without m0").await?;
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
            run.desired.members.insert("m0".to_owned(), placement(0));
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
            run.desired.members.insert("m0".to_owned(), placement(1));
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
        let mut run = Run::new(3, true, 0, trace.clone());
        run.desired.optional.clients = Some(&[]);
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        run.desired.members.insert("m0".to_owned(), placement(3));
        run.hosts[3].fault(steps, HostFault::Drop);
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        run.desired.members.insert("m0".to_owned(), placement(4));
        assert_eq!(run.converge().await, Ok(()), "{steps}: {}", trace.lock().unwrap().text);
    }
}

/// Moves m0 to h3, where it starts only after the apply has failed, and configures it on h0 again.
async fn revert_unfinished_move(run: &mut Run) -> Result<(), String> {
    run.desired.members.insert("m0".to_owned(), placement(3));
    run.begin_outage(3, Outage::Crashing);
    assert_eq!(run.apply(PlanOptions::default(), FOREVER).await?.status, ApplyStatus::Partial);
    run.recover_all();
    assert!(run.simulation.running().contains_key("h3"));
    run.desired.members.insert("m0".to_owned(), placement(0));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn reverted_move_stops_the_member_on_its_new_host() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            revert_unfinished_move(run).await?;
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

/// Seed 226115742: m1 gets a certificate with the required name only on its new host, so a member
/// that restarted first rejected it.
#[tokio::test(start_paused = true)]
async fn peers_are_not_restricted_while_a_member_moves() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.optional.restrict_peers = Restriction::Off;
            run.converge().await?;
            run.desired.optional.restrict_peers = Restriction::On;
            run.desired.members.insert("m1".to_owned(), placement(3));
            assert_refused(run, PlanOptions::default(), "Members would reject each other").await?;
            run.converge().await
        })
    })
    .await;
}
