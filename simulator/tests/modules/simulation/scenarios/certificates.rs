//! Regression scenarios for certificates and CAs.

use quorate_engine::state::Entry;

use super::super::outages::Outage;
use super::*;

/// A member with an expired certificate still votes, so it must not restart while another is down.
#[tokio::test(start_paused = true)]
async fn member_with_expired_certificate_counts_toward_quorum() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(200).await;
            reinstall(run, 2);
            run.converge().await?;
            run.advance_days(200).await;
            run.kill_host(1);
            run.desired.flag_of = Some("m0".to_owned());
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            let has_reason =
                result.diagnostics.iter().any(|d| d.summary == "The quorum would be lost");
            assert_eq!((result.status, has_reason), (ApplyStatus::Refused, true));
            Ok(())
        })
    })
    .await;
}

/// All certificates have expired and a host was reinstalled. The error explains how to renew them.
#[tokio::test(start_paused = true)]
async fn expired_certificates_are_renewed_while_member_is_missing() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(400).await;
            reinstall(run, 2);
            run.converge().await
        })
    })
    .await;
}

/// All certificates have expired, and a member is being removed.
#[tokio::test(start_paused = true)]
async fn expired_certificates_are_renewed_before_member_removal() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(400).await;
            run.desired.members.remove("m0");
            run.converge().await
        })
    })
    .await;
}

/// A member has lost its data, and `-target` selects it after a different CA was configured.
#[tokio::test(start_paused = true)]
async fn a_member_joins_with_certificates_that_the_others_trust() {
    scenario(3, |run| {
        Box::pin(async move {
            run.lose_data(2);
            run.desired.authorities = vec![AUTHORITIES[1]];
            let m2 = target("module.etcd.etcd_static_pod.member[\"m2\"]");
            assert_eq!(run.apply(m2, FOREVER).await?.status, ApplyStatus::Refused);
            run.converge().await
        })
    })
    .await;
}

/// A sole member is replaced by members with a different CA. They have no address in common.
#[tokio::test(start_paused = true)]
async fn member_cannot_join_with_ca_that_sole_member_distrusts() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.members =
                [("m2".to_owned(), placement(2)), ("m4".to_owned(), placement(4))].into();
            run.desired.authorities = vec![AUTHORITIES[2]];
            let m4 = exclude("module.etcd.etcd_static_pod.member[\"m4\"]");
            assert_eq!(run.apply(m4, FOREVER).await?.status, ApplyStatus::Refused);
            run.converge().await
        })
    })
    .await;
}

/// The second step of a CA rotation is reverted while a third CA is added. All members still trust
/// the CA that becomes the issuer again.
#[tokio::test(start_paused = true)]
async fn a_ca_that_is_still_trusted_issues_certificates_again() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.authorities.push(AUTHORITIES[1]);
            run.converge().await?;
            run.desired.authorities.rotate_left(1);
            run.converge().await?;
            run.desired.authorities = AUTHORITIES.to_vec();
            run.converge().await
        })
    })
    .await;
}

/// One of two members is being removed, and its certificates have expired. The removal needs its
/// vote.
#[tokio::test(start_paused = true)]
async fn leaving_member_gets_valid_certificates_first() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.remove("m2");
            run.converge().await?;
            run.advance_days(400).await;
            run.desired.members.remove("m1");
            run.apply(exclude("module.etcd.etcd_static_pod.member[\"m0\"]"), FOREVER).await?;
            run.converge().await
        })
    })
    .await;
}

/// A member's CA bundle contains the new CA, but the member has not loaded it yet.
#[tokio::test(start_paused = true)]
async fn member_cannot_join_with_ca_that_peers_have_not_loaded() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.authorities.push("ca-2028");
            run.apply(exclude(&run.desired.addr_of("m0")), FOREVER).await?;
            run.desired.authorities.remove(0);
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.apply(target(&run.desired.addr_of("m3")), FOREVER).await?;
            assert_eq!(run.simulation.voters(), ["m0"]);
            run.converge().await
        })
    })
    .await;
}

/// One member trusts a new CA. The other does not, and is being removed.
#[tokio::test(start_paused = true)]
async fn leaving_member_must_trust_new_issuing_ca() {
    scenario(2, |run| {
        Box::pin(async move {
            run.desired.authorities.push("ca-2028");
            run.apply(target(&run.desired.addr_of("m1")), FOREVER).await?;
            run.desired.authorities.rotate_left(1);
            run.desired.members.remove("m0");
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Refused, "{}", text(&result.diagnostics));
            run.converge().await
        })
    })
    .await;
}

/// A renewal was interrupted. Then the host was reinstalled and its member removed.
#[tokio::test(start_paused = true)]
async fn missing_certificate_does_not_require_renewal() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(400).await;
            run.hosts[1].fault(1, HostFault::DiskFull);
            run.apply(Goal::RenewOnly.into(), FOREVER).await?;
            reinstall(run, 1);
            run.desired.members.remove("m1");
            run.converge().await
        })
    })
    .await;
}

/// The member's CA bundle contains both CAs, but it has loaded only the first.
#[tokio::test(start_paused = true)]
async fn new_ca_cannot_issue_while_member_is_excluded() {
    scenario(1, |run| {
        Box::pin(async move {
            let options = exclude(&run.desired.addr_of("m0"));
            run.desired.authorities.push(AUTHORITIES[1]);
            run.apply(options.clone(), FOREVER).await?;
            run.desired.authorities.rotate_left(1);
            assert_refused(run, options, "A member does not trust the new CA yet").await?;
            run.converge().await
        })
    })
    .await;
}

/// A member was recreated using a different state, while this state still has its certificates.
#[tokio::test(start_paused = true)]
async fn a_member_of_another_state_keeps_its_certificates() {
    scenario(3, |run| {
        Box::pin(async move {
            let one = PlanOptions { goal: Goal::Destroy, ..target(&run.desired.addr_of("m1")) };
            run.apply(one, FOREVER).await?;
            let own = run.state_files();
            run.converge().await?;
            run.put_state_files(&own);
            run.desired.members.remove("m1");
            run.desired.members.insert("m4".to_owned(), placement(4));
            let part = exclude(&run.desired.addr_of("m4"));
            assert_refused(run, part, "Cannot delete files that are in use").await
        })
    })
    .await;
}

/// The member was renamed using a different state.
#[tokio::test(start_paused = true)]
async fn renewal_reports_skipped_certificates() {
    scenario(3, |run| {
        Box::pin(async move {
            let own = run.state_files();
            let placement = run.desired.members.remove("m0").unwrap();
            run.desired.members.insert("other".to_owned(), placement);
            run.converge().await?;
            run.put_state_files(&own);
            let output = text(&run.apply(Goal::RenewOnly.into(), FOREVER).await?.diagnostics);
            assert!(
                output.contains("peer.crt on h0 does not match the certificate in the state"),
                "{output}"
            );
            Ok(())
        })
    })
    .await;
}

/// The recorded endpoints are outdated and no member responds, but a renewal removes no endpoint.
#[tokio::test(start_paused = true)]
async fn renewal_is_not_blamed_for_an_earlier_move() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.get_mut("m1").unwrap().1 = "10.1.0.11".to_owned();
            run.apply(target(&run.desired.addr_of("m1")), FOREVER).await?;
            (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.advance_days(400).await;
            let result = run.apply(Goal::RenewOnly.into(), FOREVER).await?;
            assert_ne!(result.status, ApplyStatus::Refused, "{}", text(&result.diagnostics));
            Ok(())
        })
    })
    .await;
}

/// The state records the next user, but the key stays with the user that the member runs as.
#[tokio::test(start_paused = true)]
async fn expired_certificate_is_renewed_for_the_current_owner_of_its_key() {
    scenario_from(
        1,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                let key = |run: &Run| run.hosts[0].world().files["/etc/etcd/member.key"].clone();
                run.desired.user = Some("kv");
                run.apply(target("module.etcd.pki_certificate.member"), FOREVER).await?;
                let before = key(run);
                assert_ne!(before.owner, "kv");
                run.advance_days(400).await;
                run.apply(Goal::RenewOnly.into(), FOREVER).await?;
                assert_ne!(key(run).content, before.content);
                assert_eq!(key(run).owner, before.owner);
                run.converge().await
            })
        },
    )
    .await;
}

/// No member exists both before and after the plan.
#[tokio::test(start_paused = true)]
async fn ca_rotation_while_all_members_are_replaced_has_a_next_step() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.authorities.push("ca-2027");
            run.converge().await?;
            run.desired.members = [("m2".to_owned(), placement(2))].into();
            run.apply(target("module.etcd.host_file.ca[\"m2\"]"), FOREVER).await?;
            run.desired.authorities = vec!["ca-2027"];
            run.converge().await
        })
    })
    .await;
}

/// One host was down while the expired certificates were renewed, and blocks a join afterwards.
#[tokio::test(start_paused = true)]
async fn join_beside_a_member_with_expired_certificates_advises_renewal() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(400).await;
            run.kill_host(0);
            run.apply(Goal::RenewOnly.into(), FOREVER).await?;
            run.recover_all();
            run.desired.members.insert("m3".to_owned(), placement(3));
            assert_refused(run, PlanOptions::default(), "-renew-only").await?;
            run.converge().await
        })
    })
    .await;
}

/// The plan would renew the certificate of m2, but it cannot count on m2 for the restarts.
#[tokio::test(start_paused = true)]
async fn renewal_is_advised_for_a_member_that_booted_with_an_expired_certificate() {
    let edit = |desired: &mut Desired| desired.is_systemd = true;
    scenario_from(3, edit, |run| {
        Box::pin(async move {
            run.advance_days(200).await;
            let certificate = |name| format!("module.etcd.pki_certificate.member[\"{name}\"]");
            let replace = ["m0", "m1"].map(|name| certificate(name).parse().unwrap()).into();
            run.apply(PlanOptions { replace, ..PlanOptions::default() }, FOREVER).await?;
            run.advance_days(200).await;
            run.kill_host(2);
            run.recover_all();
            run.desired.keep_existing_config.insert("m2".to_owned());
            run.desired.change_flag();
            assert_refused(run, PlanOptions::default(), "quorate apply -renew-only").await?;
            run.converge().await
        })
    })
    .await;
}

/// `-renew-only` plans from the state, so it cannot renew a certificate that is being imported.
#[tokio::test(start_paused = true)]
async fn expired_certificate_is_imported_and_renewed_in_a_plan_that_restarts_members() {
    scenario(3, |run| {
        Box::pin(async move {
            let addr = r#"module.etcd.pki_certificate.apiserver_etcd_client["m0"]"#;
            let mut state = run.bench.lock();
            state.record(&[Entry::Gone { addr: addr.parse().unwrap() }]).unwrap();
            state.fold().unwrap();
            drop(state);
            let id = "/etc/kubernetes/pki/apiserver-etcd-client.key";
            run.desired.blocks = format!("import {{\n to = {addr}\n id = {id:?}\n}}\n");
            run.advance_days(400).await;
            run.desired.change_flag();
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn new_ca_in_the_middle_of_the_list_is_appended_first() {
    scenario(3, |run| {
        Box::pin(async move {
            let [first, second, third, ..] = AUTHORITIES;
            run.desired.authorities = vec![first, second];
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.authorities = vec![second, third, first];
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn renewal_is_advised_although_the_first_member_times_out() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(400).await;
            run.simulation.overload(["h0".to_owned()]);
            run.desired.change_flag();
            assert_refused(run, PlanOptions::default(), "quorate apply -renew-only").await
        })
    })
    .await;
}

/// The first apply lost its connection after the member had started, so the member serves although
/// the state does not have it yet.
#[tokio::test(start_paused = true)]
async fn ca_of_a_half_created_member_is_not_rotated_in_one_step() {
    scenario_on_empty_hosts(1, true, |run| {
        Box::pin(async move {
            let mut trial = Run::new(1, true, 0, SharedTrace::default());
            trial.apply(PlanOptions::default(), FOREVER).await?;
            run.hosts[0].fault(trial.steps() - 1, HostFault::Drop);
            let status = run.apply(PlanOptions::default(), FOREVER).await?.status;
            assert_eq!((status, run.simulation.fault_tolerance()), (ApplyStatus::Partial, Some(0)));
            run.desired.authorities = vec![AUTHORITIES[1]];
            assert_refused(run, PlanOptions::default(), "Another change is unfinished").await?;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_cannot_join_with_an_untrusted_certificate_from_an_earlier_apply() {
    let edit = |desired: &mut Desired| desired.is_systemd = true;
    scenario_from(1, edit, |run| {
        Box::pin(async move {
            run.desired.authorities.push(AUTHORITIES[1]);
            run.apply(exclude(&run.desired.addr_of("m0")), FOREVER).await?;
            run.desired.authorities.rotate_left(1);
            run.desired.members.insert("m3".to_owned(), placement(3));
            let certificate = target("module.etcd.pki_certificate.member[\"m3\"]");
            assert_eq!(run.apply(certificate, FOREVER).await?.status, ApplyStatus::Complete);
            let member = target(&run.desired.addr_of("m3"));
            assert_refused(run, member, "from a CA that m0 does not trust").await
        })
    })
    .await;
}

/// A compromised member can keep a certificate, whatever it reports about the write.
#[tokio::test(start_paused = true)]
async fn certificate_stays_recorded_after_a_failed_write_or_a_kill() {
    let edit = |desired: &mut Desired| desired.is_systemd = true;
    scenario_from(1, edit, |run| {
        Box::pin(async move {
            let reissue = PlanOptions {
                replace: ["module.etcd.pki_certificate.member[\"m0\"]".parse().unwrap()].into(),
                ..PlanOptions::default()
            };
            for fault in [HostFault::DiskFull, HostFault::Drop] {
                run.hosts[0].fault(2, fault);
                assert_eq!(run.apply(reissue.clone(), FOREVER).await?.status, ApplyStatus::Partial);
            }
            // Each query takes four seconds, so these kills hit different steps.
            for seconds in [2, 6, 10, 14] {
                run.apply(reissue.clone(), Duration::from_secs(seconds)).await?;
            }
            run.converge().await?;
            let sent = run.sent_certificates();
            assert!(sent.len() > 3, "{sent:?}");
            let recorded = run.bench.lock().state().certificates.clone();
            for certificate in sent {
                assert!(recorded.iter().any(|issued| issued.serial == certificate.serial));
            }
            Ok(())
        })
    })
    .await;
}

/// Only m0 has valid certificates. The others still vote, but reject all clients.
#[tokio::test(start_paused = true)]
async fn member_is_not_stopped_unless_another_one_can_remove_it() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(340).await;
            run.apply(target(&run.desired.addr_of("m0")), FOREVER).await?;
            run.advance_days(60).await;
            run.desired.members.remove("m0");
            let refusal = "m0 must be removed from the member list before it stops";
            assert_refused(run, PlanOptions::default(), refusal).await?;
            run.converge().await?;
            assert_eq!(run.simulation.voters(), ["m1", "m2"]);
            Ok(())
        })
    })
    .await;
}

/// The member and its certificate each need `-replace`. Advice that names only one is circular.
#[tokio::test(start_paused = true)]
async fn member_with_other_data_and_a_revoked_certificate_is_replaced_as_advised() {
    scenario(3, |run| {
        Box::pin(async move {
            run.bootstrap_by_hand(2);
            run.begin_outage(2, Outage::Stopped);
            let member = run.desired.addr_of("m2");
            let certificate = "module.etcd.pki_certificate.healthcheck_client[\"m2\"]".to_owned();
            let serial = run.serial_of(&certificate).unwrap();
            run.desired.optional.revoked_serials.insert(serial);
            for (given, missing) in [(&member, &certificate), (&certificate, &member)] {
                let replace = [given.parse().unwrap()].into();
                let options = PlanOptions { replace, ..PlanOptions::default() };
                let command = format!("quorate apply -replace='{given}' -replace='{missing}'");
                assert_refused(run, options, &command).await?;
            }
            run.stopped.remove(&2);
            run.converge().await
        })
    })
    .await;
}
