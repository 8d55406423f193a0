//! Regression scenarios for adopted clusters and members that keep their existing configuration.

use quorate_providers::tls::{Certificate, CertificateInfo};

use super::super::invariants::binary_of;
use super::*;

fn from_a_package(desired: &mut Desired) {
    (desired.is_systemd, desired.layout) = (true, Layout::Package);
}

/// The member's files are marked with a previous CA of the same name.
#[tokio::test(start_paused = true)]
async fn member_restarts_for_new_ca_with_reused_name() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.authorities.push(AUTHORITIES[1]);
            run.adopt_with_ca_key().await?;
            run.desired.authorities.push(AUTHORITIES[1]);
            let started = run.simulation.started();
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(run.simulation.started(), started + 1);
            Ok(())
        })
    })
    .await;
}

/// A reinstalled host has no existing configuration to keep.
#[tokio::test(start_paused = true)]
async fn reinstalled_host_gets_configured_package() {
    scenario_from(3, from_a_package, |run| {
        Box::pin(async move {
            run.desired.keep_existing_config = ["m0".to_owned()].into();
            reinstall(run, 0);
            run.converge().await
        })
    })
    .await;
}

/// The other members would be downgraded twice.
#[tokio::test(start_paused = true)]
async fn no_member_is_left_two_minors_behind() {
    scenario_from(
        3,
        |desired| desired.release = 2,
        |run| {
            Box::pin(async move {
                run.desired.keep_existing_config = ["m0".to_owned()].into();
                run.desired.release = 1;
                run.converge().await?;
                run.desired.release = 0;
                assert_refused(run, PlanOptions::default(), "Version skew with a member").await
            })
        },
    )
    .await;
}

/// The member rejoins without its data, so its old version is irrelevant.
#[tokio::test(start_paused = true)]
async fn a_removed_member_skips_a_minor() {
    scenario_from(3, from_a_package, |run| {
        Box::pin(async move {
            run.desired.keep_existing_config = ["m2".to_owned()].into();
            run.simulation.remove_by_hand("m2");
            for release in [1, 2] {
                run.desired.release = release;
                run.apply(PlanOptions::default(), FOREVER).await?;
            }
            run.converge().await
        })
    })
    .await;
}

/// The plan excludes every object that would detect the CA change.
#[tokio::test(start_paused = true)]
async fn no_ca_is_created_while_member_keeps_existing_config() {
    scenario(1, |run| {
        Box::pin(async move {
            run.adopt_with_ca_key().await?;
            run.desired.authorities = vec![AUTHORITIES[1]];
            assert_refused(
                run,
                exclude(&run.desired.addr_of("m0")),
                "cannot trust, because it keeps its existing configuration",
            )
            .await
        })
    })
    .await;
}

/// One member was removed and re-added manually, and later another loses its manifest.
#[tokio::test(start_paused = true)]
async fn member_keeping_config_that_cannot_start_is_reported() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.keep_existing_config = ["m2".to_owned()].into();
            run.simulation.remove_by_hand("m2");
            run.simulation.add_by_hand("https://10.0.0.12:2380", true);
            run.converge().await?;
            run.desired.keep_existing_config = ["m1".to_owned()].into();
            run.hosts[1].world().files.remove("/etc/kubernetes/manifests/etcd.yaml");
            run.converge().await
        })
    })
    .await;
}

/// The state lacks the installed etcd version, so the member that depends on it was overlooked.
#[tokio::test(start_paused = true)]
async fn interrupted_install_does_not_bootstrap_second_cluster() {
    scenario_from(1, from_a_package, |run| {
        Box::pin(async move {
            run.desired.members.insert("m1".to_owned(), placement(1));
            run.hosts[1].fault(0, HostFault::Drop);
            let package = target("module.etcd.host_package.etcd");
            assert_eq!(run.apply(package, FOREVER).await?.status, ApplyStatus::Partial);
            assert_eq!(
                run.apply(PlanOptions::default(), FOREVER).await?.status,
                ApplyStatus::Complete
            );
            assert_eq!(run.simulation.clusters().len(), 1);
            Ok(())
        })
    })
    .await;
}

/// The certificate's SANs differ from the configured ones, and clients may rely on them.
#[tokio::test(start_paused = true)]
async fn an_imported_certificate_is_renewed_with_its_own_names() {
    scenario_from(
        1,
        |desired| desired.sans = 2,
        |run| {
            Box::pin(async move {
                let info = |run: &Run| {
                    let world = run.hosts[0].world();
                    let pem = world.text("/etc/kubernetes/pki/etcd/server.crt").unwrap();
                    Certificate::from_pem(pem).unwrap().info().unwrap()
                };
                let holder =
                    |of: CertificateInfo| (of.subject, of.alt_names, of.extended_key_usage);
                run.desired.sans = 0;
                run.adopt(Some(run.ca_key())).await?;
                for _ in 0..2 {
                    let before = info(run);
                    run.advance_days(360).await;
                    assert_eq!(
                        run.apply(Goal::RenewOnly.into(), FOREVER).await?.status,
                        ApplyStatus::Complete
                    );
                    assert!(info(run).not_after > before.not_after);
                    assert_eq!(holder(info(run)), holder(before));
                }
                run.desired.keep_existing_config.clear();
                run.converge().await
            })
        },
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_keeping_config_gets_no_binary_that_skips_a_minor() {
    scenario_from(
        1,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                run.adopt_with_ca_key().await?;
                run.hosts[0].put(&binary_of(2), 0o755, b"etcd 3.7.4");
                run.desired.release = 2;
                assert_refused(run, PlanOptions::default(), "might not restart").await?;
                run.converge().await
            })
        },
    )
    .await;
}

/// An attacker on a host replaces its certificate with another member's public certificate.
#[tokio::test(start_paused = true)]
async fn host_cannot_obtain_certificate_for_another_member() {
    scenario(2, |run| {
        Box::pin(async move {
            let path = "/etc/kubernetes/pki/etcd/peer.crt";
            let pem =
                |run: &Run, host: usize| run.hosts[host].world().text(path).unwrap().to_owned();
            run.adopt_with_ca_key().await?;
            run.hosts[0].put(path, 0o644, pem(run, 1).as_bytes());
            run.advance_days(360).await;
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(
                Certificate::from_pem(&pem(run, 0)).unwrap().info().unwrap().subject,
                "CN=m0"
            );
            Ok(())
        })
    })
    .await;
}

/// The member restarted with a binary that the state does not record.
#[tokio::test(start_paused = true)]
async fn binary_of_a_kept_member_is_not_older_than_the_running_one() {
    let edit = |desired: &mut Desired| (desired.is_systemd, desired.release) = (true, 1);
    scenario_from(1, edit, |run| {
        Box::pin(async move {
            run.adopt_with_ca_key().await?;
            run.hosts[0].put(&binary_of(1), 0o755, b"etcd 3.7.4");
            run.kill_host(0);
            run.recover_all();
            run.desired.blocks = format!(
                "resource \"host_file\" \"etcd\" {{\n host = data.host.fake[\"h0\"]\n \
                 path = {:?}\n content = \"etcd 3.6.17\"\n mode = \"0755\"\n \
                 overwrite = true\n}}\n",
                binary_of(1)
            );
            assert_refused(run, PlanOptions::default(), "might not restart").await
        })
    })
    .await;
}

/// The restored member would be recorded with CAs that its unchanged CA file does not have.
#[tokio::test(start_paused = true)]
async fn restore_does_not_change_the_cas_of_a_kept_member() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.authorities.push(AUTHORITIES[1]);
            run.converge().await?;
            run.desired.keep_existing_config.insert("m0".to_owned());
            run.desired.authorities.remove(0);
            let result = run.restore().await?;
            assert!(text(&result.diagnostics).contains("A restore cannot change settings"));
            Ok(())
        })
    })
    .await;
}

/// The members cannot report their revision during the restore, and no apply has changed them.
#[tokio::test(start_paused = true)]
async fn restore_raises_the_revision_that_the_adoption_saw() {
    scenario(3, |run| {
        Box::pin(async move {
            run.restore().await?;
            run.adopt_with_ca_key().await?;
            run.advance_days(400).await;
            run.snapshots += 1;
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            Ok(())
        })
    })
    .await;
}

/// Nothing else changes in the plan, so only the removal makes it probe the cluster.
#[tokio::test(start_paused = true)]
async fn adopted_member_on_a_lost_host_leaves_the_cluster() {
    scenario(3, |run| {
        Box::pin(async move {
            run.adopt_with_ca_key().await?;
            run.kill_host(2);
            run.desired.members.remove("m2");
            run.apply(target("module.etcd.etcd_static_pod.member[\"m2\"]"), FOREVER).await?;
            assert_eq!(run.simulation.voters(), ["m0", "m1"]);
            Ok(())
        })
    })
    .await;
}

/// The member keeps its name, which the configured `cluster` no longer lists.
#[tokio::test(start_paused = true)]
async fn renamed_member_that_kept_its_configuration_converges() {
    scenario_from(3, from_a_package, |run| {
        Box::pin(async move {
            run.desired.members.remove("m2");
            run.desired.members.insert("m2x".to_owned(), placement(2));
            run.desired.keep_existing_config = ["m2x".to_owned()].into();
            run.converge().await?;
            run.desired.keep_existing_config.clear();
            run.converge().await
        })
    })
    .await;
}

/// Seed 226115696: the advice was to rotate the CA, which the missing certificate also blocks.
#[tokio::test(start_paused = true)]
async fn member_without_a_client_certificate_is_adopted_without_the_ca_key() {
    scenario(3, |run| {
        Box::pin(async move {
            run.hosts[1].world().files.retain(|path, _| !path.contains("apiserver-etcd-client"));
            let refused = run.adopt(None).await.unwrap_err();
            assert!(refused.contains("apiserver-etcd-client.crt on h1, and its key"), "{refused}");
            run.copy_missing_client_certificates();
            run.adopt(None).await?;
            run.desired.keep_existing_config.clear();
            run.converge().await
        })
    })
    .await;
}
