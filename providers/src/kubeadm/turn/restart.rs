//! Restarts one API server while another one serves, and the other components with it.

use std::time::Duration;

use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Ask, Host, Look, NodeEffect, Op, Reply, Step, WorldError};
use serde::{Deserialize, Serialize};

use super::manifest_edit::ManifestEdit;
use crate::host::files;
use crate::kubeadm::api::client::{readiness, readiness_of};
use crate::kubeadm::commands::node;
use crate::kubeadm::commands::programs::Programs;
use crate::kubeadm::observe::in_effect;
use crate::kubeadm::observe::startup::{self, NodeStop};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::emulation::Emulation;
use crate::kubeadm::spec::paths::{API_SERVER, MANIFEST};

/// The timeout of each wait. The old process alone has a grace period of 30 seconds.
const LIMIT: Duration = Duration::from_secs(300);

/// The waits around the restart of components.
#[derive(Serialize, Deserialize)]
pub(crate) enum RestartWait {
    /// The API server that is about to restart is not the only ready one.
    AnotherServes,
    /// The API server runs, and is ready.
    Ready,
    /// The processes are newer than their manifests.
    Replaced,
    /// No API server runs that is older than its manifest.
    PreviousExited,
}

/// Returns the steps that set `--etcd-servers` on `host`, one of the control plane `nodes`, and
/// wait for the new process. `mark` must differ from that of the previous restart.
pub(crate) fn steps(host: &Host, nodes: &[&Host], servers: &str, mark: &str) -> Vec<Step> {
    let flag = format!("--etcd-servers={servers}");
    let edit = ManifestEdit::restart(Component::ApiServer, mark);
    // The old process is still ready for a while, so only one newer than the manifest counts.
    let process = node::process_since(host, &[API_SERVER, &flag], Some(MANIFEST));
    let mut steps = Vec::from_iter(until_another_is_ready(host, nodes));
    steps.push(startup::gate(host, NodeStop::of(Programs::of([Component::ApiServer]))));
    steps.push(edit.with_etcd_servers(servers.to_owned()).step(host));
    let asks = vec![process, readiness(host)];
    steps.push(wait(host, RestartWait::Ready, "the new API server is ready", asks));
    steps
}

/// Returns the names of the components that `host` has, and the steps that restart them as they
/// are. Unlike a signal, a new label also ends the kubelet's back-off.
///
/// # Errors
/// Fails if the host is unreachable.
pub async fn all_components(
    look: &dyn Look,
    host: &Host,
    now: i64,
) -> Result<(Vec<String>, Vec<Step>), WorldError> {
    let queries =
        Component::ALL.map(|component| files::ask_secret(host, &component.manifest()).query);
    let replies = look.ask(host, queries.into()).await?;
    let mut components = Vec::new();
    for (component, reply) in Component::ALL.into_iter().zip(replies) {
        if let Reply::File(_) = reply {
            components.push(component);
        }
    }
    let mut steps = replace_processes(host, &components, &format!("restart {now}"), None);
    steps.push(in_effect::until_in_effect(host, Programs::components()));
    Ok((components.iter().map(|component| component.name().to_owned()).collect(), steps))
}

/// Restarts the components after `kubeadm init` or `kubeadm join`, if they need it.
///
/// kubeadm has started the emulated release, and not the one that emulates it. After a retry, the
/// components of the earlier attempt keep running, and have not read the new keys and files.
pub(crate) fn after_setup(host: &Host, emulation: Option<Emulation>, is_retry: bool) -> Vec<Step> {
    if emulation.is_none() && !is_retry {
        return Vec::new();
    }
    // kubeadm has just written the manifests without a label, so any value is new.
    let mut steps = replace_processes(host, &Component::ALL, "setup", emulation.as_ref());
    steps.push(until_ready(host));
    steps
}

fn replace_processes(
    host: &Host,
    components: &[Component],
    occasion: &str,
    emulation: Option<&Emulation>,
) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut processes = Vec::new();
    for &component in components {
        let manifest = component.manifest();
        let mut edit = ManifestEdit::restart(component, occasion);
        if emulation.is_some() {
            edit = edit.with_emulation(emulation.cloned());
        }
        steps.push(edit.step(host));
        processes.push(node::process_since(host, &[component.name()], Some(&manifest)));
    }
    steps.push(wait(host, RestartWait::Replaced, "the components have new processes", processes));
    steps
}

/// Like [`until_another_is_ready`], but `host` itself queries the API servers at the `others` IP
/// addresses. So the wait needs no access to their hosts, one of which may be off.
pub(crate) fn until_another_address_is_ready(host: &Host, others: &[&String]) -> Option<Step> {
    if others.is_empty() {
        return None;
    }
    let mut asks = vec![readiness(host)];
    asks.extend(others.iter().map(|address| readiness_of(host, address)));
    Some(until_spare_is_ready(host, asks))
}

/// Waits until the API server on `host` is not the only ready one. Returns `None` if `nodes` has no
/// other control plane node.
pub fn until_another_is_ready(host: &Host, nodes: &[&Host]) -> Option<Step> {
    // The wait could never end, so a single API server restarts with an outage.
    if nodes.len() <= 1 {
        return None;
    }
    let others = nodes.iter().copied().filter(|other| *other != host);
    let asks = [host].into_iter().chain(others).map(readiness).collect();
    Some(until_spare_is_ready(host, asks))
}

/// `asks` has the readiness of the API server on `host`, and then that of the others.
fn until_spare_is_ready(host: &Host, asks: Vec<Ask>) -> Step {
    wait(host, RestartWait::AnotherServes, "another API server is ready", asks)
        .with_effect(NodeEffect::AwaitSpareApiServer)
}

/// Returns true for the wait that keeps the last ready API server from restarting.
pub(crate) fn waits_for_another(step: &Step) -> bool {
    step.effects.contains(&NodeEffect::AwaitSpareApiServer)
}

/// Waits until the API server on `host` is ready.
pub fn until_ready(host: &Host) -> Step {
    let asks = vec![node::process(host, &[API_SERVER]), readiness(host)];
    wait(host, RestartWait::Ready, "the API server is ready", asks)
}

/// Waits until the API server from before a change of its manifest has exited.
pub(crate) fn until_previous_has_exited(host: &Host) -> Step {
    let newer = node::process_since(host, &[API_SERVER], Some(MANIFEST));
    let asks = vec![node::process(host, &[API_SERVER]), newer];
    wait(host, RestartWait::PreviousExited, "the previous API server has exited", asks)
}

fn wait(host: &Host, condition: RestartWait, what: &str, asks: Vec<Ask>) -> Step {
    let condition = condition.into();
    let what = what.to_owned();
    Step::on(
        host,
        Op::Await { condition, what, asks, progress: Vec::new(), limit: LIMIT, retry: None },
    )
}

fn serves(readiness: &Reply) -> bool {
    matches!(readiness, Reply::Http { status: 200, .. })
}

/// Returns true if a process that is newer than the manifest runs, and `/readyz` returned 200.
pub(crate) fn is_ready(process: &Reply, readiness: &Reply) -> bool {
    node::runs(process) && serves(readiness)
}

/// Evaluates one of this module's waits.
pub(crate) fn status(wait: RestartWait, replies: &[Reply]) -> WaitStatus {
    match (wait, replies) {
        (RestartWait::AnotherServes, [restarting, others @ ..]) => may_restart(restarting, others),
        (RestartWait::AnotherServes, []) => WaitStatus::unevaluated(),
        (RestartWait::Replaced, _) if replies.iter().all(node::runs) => WaitStatus::Met,
        (RestartWait::Replaced, _) => {
            WaitStatus::Pending("the kubelet has not started all new components".to_owned())
        }
        (RestartWait::PreviousExited, [Reply::Processes(all), Reply::Processes(newer)])
            if all.iter().all(|pid| newer.contains(pid)) =>
        {
            WaitStatus::Met
        }
        (RestartWait::PreviousExited, _) => WaitStatus::Pending("it is shutting down".to_owned()),
        (RestartWait::Ready, _) => has_started(replies),
    }
}

/// Keeps the last ready API server running, because without it the Kubernetes API is unavailable.
/// The arguments are responses to `/readyz`.
fn may_restart(restarting: &Reply, others: &[Reply]) -> WaitStatus {
    // Restarting an API server that does not serve takes nothing away, and may repair it.
    if !serves(restarting) {
        return WaitStatus::Met;
    }
    if others.iter().any(serves) {
        return WaitStatus::Met;
    }
    WaitStatus::Pending("this is the only API server that is ready".to_owned())
}

/// Evaluates the replies about an API server's process and its `/readyz`.
pub(crate) fn has_started(replies: &[Reply]) -> WaitStatus {
    let why = match replies {
        [process, readiness] if is_ready(process, readiness) => return WaitStatus::Met,
        [process, _] if !node::runs(process) => {
            "the kubelet has not started the API server".to_owned()
        }
        [_, Reply::Http { status, .. }] => format!("/readyz returns status {status}"),
        [_, Reply::Failed(failure)] => failure.message.clone(),
        [_, Reply::Value(why)] => why.as_str().unwrap_or_default().to_owned(),
        _ => "it is not listening yet".to_owned(),
    };
    WaitStatus::Pending(why)
}

#[cfg(test)]
mod tests {
    use quorate_engine::value::Value;
    use quorate_engine::world::Query;

    use super::*;
    use crate::testing::host;

    fn awaited(step: &Step, replies: &[Reply]) -> WaitStatus {
        crate::waits::status(&Value::NULL, step, replies)
    }

    fn http(status: u16) -> Reply {
        Reply::Http { status, body: b"".as_slice().into() }
    }

    #[test]
    fn only_status_200_from_a_process_newer_than_the_manifest_is_ready() {
        let wait = steps(&host("a"), &[], "x", "1").pop().unwrap();
        let Op::Await { asks, .. } = &wait.op else { panic!("expected a wait") };
        let Query::Process { since, .. } = &asks[0].query else { panic!("expected a process") };
        assert_eq!(since.as_deref(), Some(MANIFEST));
        for (pids, status, is_met) in [(1, 200, true), (1, 403, false), (0, 200, false)] {
            let found = awaited(&wait, &[Reply::Processes(vec![7; pids]), http(status)]);
            assert_eq!(found == WaitStatus::Met, is_met, "{pids} {status}");
        }
    }

    #[test]
    fn previous_api_server_has_exited_once_every_process_is_newer_than_the_manifest() {
        let wait = until_previous_has_exited(&host("a"));
        for (all, newer, is_met) in [
            (vec![7], vec![], false),
            (vec![7, 8], vec![8], false),
            (vec![], vec![], true),
            (vec![8], vec![8], true),
        ] {
            let replies = [Reply::Processes(all), Reply::Processes(newer)];
            assert_eq!(awaited(&wait, &replies) == WaitStatus::Met, is_met, "{replies:?}");
        }
    }

    #[test]
    fn last_ready_api_server_is_not_restarted() {
        let a = host("a");
        let b = host("b");
        let gate = steps(&a, &[&a, &b], "x", "1").remove(0);
        for (own, other, is_met) in [(200, 200, true), (200, 403, false), (500, 500, true)] {
            let found = awaited(&gate, &[http(own), http(other)]);
            assert_eq!(found == WaitStatus::Met, is_met, "{own} {other}");
        }
    }
}
