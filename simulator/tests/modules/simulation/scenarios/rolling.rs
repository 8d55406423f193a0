//! Rolling restarts and reboots.

use std::time::Duration;

use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::value::Value;
use quorate_engine::world::Op;
use quorate_operations::rolling::Request;
use quorate_transport::fake::HostFault;

use super::super::desired::Desired;
use super::super::outages::Outage;
use super::super::rolling::reboot;
use super::super::run::{ApplyStatus, FOREVER, Run};
use super::{on_both_runtimes, scenario, scenario_from};
use crate::text;

fn reboots(run: &Run) -> Vec<u32> {
    run.hosts[..3].iter().map(|host| host.world().reboots).collect()
}

/// Runs the command, and asserts its outcome and a part of its message.
async fn expect(
    run: &mut Run,
    request: Request,
    status: ApplyStatus,
    message: &str,
) -> Result<(), String> {
    let result = run.restart(request, FOREVER).await?;
    let printed = text(&result.diagnostics);
    assert!(result.status == status && printed.contains(message), "{:?} {printed}", result.status);
    Ok(())
}

/// Limits a request to the member on a host.
fn only(run: &Run, host: usize, request: Request) -> Request {
    let members = run.desired.members.iter().filter(|(_, (at, _))| *at == host);
    Request { names: members.map(|(name, _)| name.as_str().into()).collect(), ..request }
}

#[tokio::test(start_paused = true)]
async fn restart_goes_through_the_selected_members_with_the_leader_last() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.simulation.elect("h0");
            let plan = run.plan_restart(Request::default()).await;
            let turns = plan.as_ref().unwrap().0.turns.iter();
            assert_eq!(turns.map(|turn| &*turn.host.name).collect::<Vec<_>>(), ["h1", "h2", "h0"]);
            assert_eq!(run.run_restart(plan, FOREVER).await?.status, ApplyStatus::Complete);
            let started = run.simulation.started();
            expect(run, only(run, 1, Request::default()), ApplyStatus::Complete, "").await?;
            assert_eq!(run.simulation.started(), started + 1);
            let unknown = Request { names: ["x".into()].into(), reboot: None };
            expect(run, unknown, ApplyStatus::Refused, "has no member x").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn reboot_stops_at_a_host_that_does_not_return_and_resumes_after_it() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let request = || reboot(Some("apt-get -y upgrade"));
            run.simulation.elect("h2");
            run.hosts[1].world().fails_to_boot = true;
            expect(run, request(), ApplyStatus::Partial, "Host did not come back").await?;
            expect(run, request(), ApplyStatus::Refused, "on an unreachable host").await?;
            assert_eq!(reboots(run), [1, 1, 0]);
            run.recover_all();
            expect(run, request(), ApplyStatus::Complete, "").await?;
            assert_eq!(reboots(run), [1, 1, 1]);
            // The finished run is forgotten.
            expect(run, request(), ApplyStatus::Complete, "").await?;
            assert_eq!(reboots(run), [2, 2, 2]);
            Ok(())
        })
    })
    .await;
}

/// Injects a fault into the step that restarts the member on h1, which is the last one there.
async fn fail_last_step(run: &mut Run, request: Request, fault: HostFault) -> Result<(), String> {
    run.simulation.elect("h2");
    let before = run.hosts[1].world().done.len();
    expect(run, request, ApplyStatus::Complete, "").await?;
    let steps = run.hosts[1].world().done.len() - before;
    run.simulation.elect("h2");
    run.hosts[1].fault(steps - 1, fault);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn reboot_stops_at_once_if_its_command_did_not_arrive() {
    scenario(3, |run| {
        Box::pin(async move {
            fail_last_step(run, reboot(None), HostFault::DropEarly).await?;
            let result = run.restart(reboot(None), Duration::from_secs(300)).await?;
            let printed = text(&result.diagnostics);
            assert!(printed.contains("Host did not reboot"), "{printed}");
            assert!(printed.contains("the host is not shutting down"), "{printed}");
            assert_eq!(reboots(run), [2, 1, 1]);
            expect(run, reboot(None), ApplyStatus::Complete, "").await?;
            assert_eq!(reboots(run), [2, 2, 2]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn reboot_continues_if_the_shutdown_closes_the_connection() {
    scenario(3, |run| {
        Box::pin(async move {
            fail_last_step(run, reboot(None), HostFault::Drop).await?;
            expect(run, reboot(None), ApplyStatus::Complete, "").await?;
            assert_eq!(reboots(run), [2, 2, 2]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restart_stops_at_once_if_its_command_did_not_arrive() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            fail_last_step(run, Request::default(), HostFault::DropEarly).await?;
            expect(run, Request::default(), ApplyStatus::Partial, "connection was closed").await?;
            expect(run, Request::default(), ApplyStatus::Complete, "").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn killed_reboot_resumes_without_rebooting_a_host_twice() {
    scenario(3, |run| {
        Box::pin(async move {
            for (seconds, round) in (5..).step_by(17).zip(1..) {
                let killed = run.restart(reboot(None), Duration::from_secs(seconds)).await?;
                if killed.status == ApplyStatus::Complete {
                    assert!(round > 4, "too few runs were killed");
                    return Ok(());
                }
                expect(run, reboot(None), ApplyStatus::Complete, "").await?;
                assert_eq!(reboots(run), [round; 3], "killed after {seconds} s");
            }
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn reboot_starts_over_with_another_command_or_after_a_week() {
    scenario(3, |run| {
        Box::pin(async move {
            for (before, days) in [(Some("true"), 0), (None, 7)] {
                run.simulation.elect("h2");
                run.hosts.iter().for_each(|host| host.world().reboots = 0);
                run.hosts[1].world().fails_to_boot = true;
                expect(run, reboot(None), ApplyStatus::Partial, "h1").await?;
                run.recover_all();
                run.advance_days(days).await;
                expect(run, reboot(before), ApplyStatus::Complete, "").await?;
                assert_eq!(reboots(run), [2, 2, 1]);
            }
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn quorum_is_checked_in_the_plan_after_approval_and_after_the_command() {
    scenario(3, |run| {
        Box::pin(async move {
            let request = only(run, 0, reboot(Some("apt-get -y upgrade")));
            let plan = run.plan_restart(request.clone()).await;
            run.begin_outage(2, Outage::Crashing);
            let stale = run.run_restart(plan, FOREVER).await?;
            assert!(text(&stale.diagnostics).contains("Plan is stale"));
            expect(run, request.clone(), ApplyStatus::Refused, "The quorum would be lost").await?;
            run.recover_all();

            let (simulation, host) = (run.simulation.clone(), run.hosts[0].clone());
            tokio::spawn(async move {
                let is_command = |op: &Op| op.to_string().contains("apt-get -y upgrade");
                while !host.world().done.iter().any(is_command) {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
                simulation.set_peer_port_blocked("h2", true);
            });
            expect(run, request, ApplyStatus::Partial, "has quorum without").await?;
            assert_eq!(reboots(run), [0, 0, 0]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn own_machine_bastion_and_host_with_a_disabled_unit_are_not_rebooted() {
    scenario(3, |run| {
        Box::pin(async move {
            let mut local = reboot(None);
            local.reboot.as_mut().unwrap().local_boot_id = Some("h1-0".into());
            expect(run, local, ApplyStatus::Refused, "the machine that runs Quorate").await?;

            let addresses = ("addresses", Value::tuple(["192.0.2.1".into()]));
            run.hosts[1].world().facts = Some(Value::object([addresses]));
            run.hosts[2].world().ssh_client = Some("192.0.2.1".to_owned());
            expect(run, reboot(None), ApplyStatus::Refused, "is a bastion").await?;
            expect(run, only(run, 2, reboot(None)), ApplyStatus::Complete, "").await?;

            run.hosts[0].unit("kubelet.service", "inactive", "disabled", &[]);
            expect(run, only(run, 0, reboot(None)), ApplyStatus::Refused, "is disabled").await?;
            expect(run, Request::default(), ApplyStatus::Refused, "is not running").await?;
            run.hosts[0].unit("kubelet.service", "active", "enabled", &[]);
            assert_eq!(reboots(run), [0, 0, 1]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn reboot_stops_at_a_control_plane_whose_api_server_is_not_ready() {
    let stacked = |desired: &mut Desired| desired.control_planes = 0..3;
    scenario_from(3, stacked, |run| {
        Box::pin(async move {
            run.add_control_planes(0..3).await?;
            expect(run, reboot(None), ApplyStatus::Complete, "").await?;
            run.simulation.elect("h2");
            let path = "/etc/kubernetes/pki/apiserver-etcd-client.crt";
            let certificate = run.hosts[0].world().files.remove(path).unwrap();
            expect(run, reboot(None), ApplyStatus::Partial, "the API server is ready").await?;
            assert_eq!(reboots(run), [2, 1, 1]);
            run.hosts[0].world().put(path, certificate);
            expect(run, reboot(None), ApplyStatus::Complete, "").await?;
            assert_eq!(reboots(run), [2, 2, 2]);
            Ok(())
        })
    })
    .await;
}

/// m2 keeps its connections, but could not open new ones.
#[tokio::test(start_paused = true)]
async fn member_with_an_expired_certificate_is_not_restarted() {
    scenario_from(
        3,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                run.advance_days(300).await;
                let certificate = "module.etcd.pki_certificate.member[\"m2\"]";
                let extent = Extent::Except(vec![certificate.parse().unwrap()]);
                run.apply(PlanOptions { extent, ..PlanOptions::default() }, FOREVER).await?;
                run.advance_days(100).await;
                expect(run, reboot(None), ApplyStatus::Refused, "must be renewed first").await?;
                run.apply(Goal::RenewOnly.into(), FOREVER).await?;
                expect(run, reboot(None), ApplyStatus::Complete, "").await
            })
        },
    )
    .await;
}
