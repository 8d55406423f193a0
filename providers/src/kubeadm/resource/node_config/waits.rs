//! The conditions that the change of a node waits for.

use std::time::Duration;

use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step};
use serde::{Deserialize, Serialize};

use super::NodeAttrs;
use crate::host::{files, steps};
use crate::kube_formats::fields::Fields;
use crate::kubeadm::api::{client, request};
use crate::kubeadm::commands::node;
use crate::kubeadm::observe::addons;
use crate::kubeadm::observe::health::probes::kubelet_url;
use crate::kubeadm::observe::reading::{Reading, ReadingRequest};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::{KUBELET, KUBELET_CONF};
use crate::kubeadm::turn::crash::unless_crashing;
use crate::kubeadm::turn::restart;
use crate::kubelet::failure_log;

/// The timeout for a component. The old process alone has a grace period of 30 seconds.
const START_LIMIT: Duration = Duration::from_secs(300);
const SHORT_LIMIT: Duration = Duration::from_secs(60);

/// The waits of a node's change.
#[derive(Serialize, Deserialize)]
pub(crate) enum NodeWait {
    /// The host has the kubelet's kubeconfig. If not, the wait fails at once.
    SetUp,
    /// An API server that is newer than its manifest runs, and `/readyz` returns 200.
    ApiServerReady,
    /// A controller manager or scheduler that is newer than its manifest runs, and responds. Any
    /// status counts, because its TLS port answers the plain HTTP request with 400.
    Listening,
    /// The kubelet's `/healthz` returns 200.
    KubeletHealthy,
    /// The host has returned a reading of the node, for the state to record.
    Read,
    /// No kubeadm runs on the host.
    KubeadmExited,
    /// kubeadm's add-ons have this version. If not, the wait fails at once.
    AddonsHave(String),
    /// The mirror pod of the node's API server has this version.
    MirrorPodHas(String),
}

/// What a wait does if the component's log shows that it has exited with an error.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum OnCrash {
    /// For a change, so that its rollback need not wait for the timeout.
    Fail,
    /// For a rollback, whose logs still have the crashes of the failed change.
    KeepWaiting,
}

fn wait(host: &Host, awaited: NodeWait, what: String, asks: Vec<Ask>, limit: Duration) -> Step {
    Step::on(
        host,
        Op::Await {
            condition: awaited.into(),
            what,
            asks,
            progress: Vec::new(),
            limit,
            retry: None,
        },
    )
}

/// Fails unless kubeadm has set up the host.
pub(crate) fn until_set_up(host: &Host) -> Step {
    let asks = vec![files::ask_secret(host, KUBELET_CONF)];
    wait(host, NodeWait::SetUp, "kubeadm has set up the node".to_owned(), asks, SHORT_LIMIT)
}

/// Reads what the state records about a node.
pub(crate) fn read_again(node: &NodeAttrs) -> Step {
    let request = ReadingRequest {
        name: node.node_name.clone(),
        address: node.address.clone(),
        settings: None,
    };
    let asks = vec![request::ask(&node.host, &request)];
    wait(&node.host, NodeWait::Read, "the node's files are read".to_owned(), asks, SHORT_LIMIT)
}

/// Waits for a process that is newer than the component's manifest, because the old one serves for
/// a while. `listener` is from `probes::listener`.
pub(crate) fn until_started(
    node: &NodeAttrs,
    component: Component,
    listener: &str,
    on_crash: OnCrash,
) -> Step {
    let host = &node.host;
    let name = component.name();
    let mut asks = vec![node::process_since(host, &[name], Some(&component.manifest()))];
    let (awaited, what) = if component == Component::ApiServer {
        asks.push(client::readiness(host));
        (NodeWait::ApiServerReady, format!("the new {name} is ready"))
    } else {
        // It listens once it has accepted its flags and kubeconfig. No client can verify its
        // self-signed certificate, but it answers a plain request with status 400.
        asks.push(steps::ask(host, Query::Http { url: format!("http://{listener}/healthz") }));
        (NodeWait::Listening, format!("the new {name} listens"))
    };
    if on_crash == OnCrash::Fail {
        let pod = format!("{name}-{}", node.node_name);
        asks.push(steps::ask(host, failure_log::query(Some(&pod))));
    }
    wait(host, awaited, what, asks, START_LIMIT)
}

/// Waits for the health endpoint of a kubelet with these settings, unless they turn it off.
pub(crate) fn until_kubelet_is_healthy(host: &Host, settings: &Fields) -> Option<Step> {
    let url = kubelet_url(settings)?;
    let asks = [Query::Http { url }, failure_log::query(None)].map(|query| steps::ask(host, query));
    let what = format!("{KUBELET} is healthy");
    Some(wait(host, NodeWait::KubeletHealthy, what, asks.into(), SHORT_LIMIT))
}

/// Waits for the kubeadm of an interrupted run, wherever that is installed.
pub(crate) fn until_kubeadm_has_exited(host: &Host) -> Step {
    let asks = vec![steps::ask(host, Query::Executable { name: "kubeadm".to_owned() })];
    let what = "no earlier kubeadm is running".to_owned();
    wait(host, NodeWait::KubeadmExited, what, asks, node::LIMIT)
}

/// Fails unless kubeadm's add-ons have a version. `ask` is from [`addons::ask`].
pub(crate) fn until_addons_have(host: &Host, ask: Ask, version: &str) -> Step {
    let what = "kubeadm has upgraded its add-ons".to_owned();
    wait(host, NodeWait::AddonsHave(version.to_owned()), what, vec![ask], SHORT_LIMIT)
}

/// Waits until the API lists the node's API server with a version. See [`addons`] for the reason.
pub(crate) fn until_mirror_pod_has(node: &NodeAttrs, version: &str) -> Step {
    let asks = vec![addons::ask_mirror_pod(&node.host, &node.node_name)];
    let what = "the kubelet has reported the new API server".to_owned();
    wait(&node.host, NodeWait::MirrorPodHas(version.to_owned()), what, asks, START_LIMIT)
}

/// Evaluates a wait of a node's change.
pub(crate) fn status(awaited: NodeWait, step: &Step, replies: &[Reply]) -> WaitStatus {
    let pending = |why: &str| WaitStatus::Pending(why.to_owned());
    match (awaited, replies) {
        (NodeWait::SetUp, [Reply::File(_)]) => WaitStatus::Met,
        (NodeWait::SetUp, _) => WaitStatus::Failed(format!("it has no {KUBELET_CONF}")),
        (NodeWait::Read, [reply]) if Reading::of(reply).is_some() => WaitStatus::Met,
        (NodeWait::KubeadmExited, _) => node::has_exited(replies),
        (NodeWait::AddonsHave(version), [reply]) => addons::status(reply, &version),
        (NodeWait::MirrorPodHas(version), [reply]) => addons::mirror_pod_status(reply, &version),
        (NodeWait::KubeletHealthy, [Reply::Http { status: 200, .. }, ..]) => WaitStatus::Met,
        (NodeWait::KubeletHealthy, _) => {
            failure_log::explained(pending("it does not respond"), step, replies)
        }
        (NodeWait::ApiServerReady, [process, _, log @ ..]) => {
            unless_crashing(restart::has_started(&replies[..2]), process, log)
        }
        (NodeWait::Listening, [process, response, log @ ..]) => {
            let status = match response {
                _ if !node::runs(process) => pending("the kubelet has not started the component"),
                Reply::Http { .. } => WaitStatus::Met,
                _ => pending("it is not listening yet"),
            };
            unless_crashing(status, process, log)
        }
        (
            NodeWait::Read
            | NodeWait::AddonsHave(_)
            | NodeWait::MirrorPodHas(_)
            | NodeWait::ApiServerReady
            | NodeWait::Listening,
            _,
        ) => pending("the host's reply is incomplete"),
    }
}
