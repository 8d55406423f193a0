//! The checks that say what does not work in a Kubernetes cluster, and why.
//!
//! Each check has at most one finding for a cluster, in which nodes with the same fault share a
//! line. So the report fits a screen, however many nodes there are.

use std::collections::BTreeMap;

use quorate_engine::advice::{Argument, Help, Quorate, Scope, help};
use quorate_engine::diag::ErrorKind;
use quorate_providers::kubeadm::observe::health::{NodePart, PartReadiness, PartVerdict};
use quorate_providers::kubeadm::spec::api_proxy;
use quorate_providers::kubeadm::status::{Kubernetes, RemovedNode, ReportedNode};

use super::problem::Problem;
use super::view::View;

/// The most faults that a finding describes, and the most nodes that it names for each.
pub(super) const MAX_LISTED: usize = 3;
const LOGS: &str = "/var/log/pods and `journalctl -u kubelet` on the node have the full logs.";

/// A part that does not work, on a node or on a Node object that Quorate does not manage.
struct Fault {
    subject: String,
    verdict: PartVerdict,
}

pub(super) fn down(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let detail = format!("Kubernetes is down: {}.", cluster.condition().outage?);
        let help = format!("If etcd is unhealthy, repair it first. {LOGS}");
        Some(Problem::new("Kubernetes is down", detail, help).of_kind(ErrorKind::KubernetesDown))
    })
}

pub(super) fn endpoint_unreachable(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let mut api_servers = cluster.nodes.iter().filter_map(ReportedNode::api_server).peekable();
        // The endpoint has nothing to pass a request to.
        if api_servers.peek().is_some() && api_servers.all(|found| found.failure().is_some()) {
            return None;
        }
        let first = cluster.nodes.iter().find(|node| node.failure(NodePart::Endpoint).is_some())?;
        let url = first.health()?.endpoint.as_ref()?;
        let faults = faults_of(cluster, NodePart::Endpoint);
        let detail = describe(&faults, |names| format!("{url} does not answer from {names}"))?;
        if url.ends_with(api_proxy::ENDPOINT) {
            return Some(Problem::new(
                "Control plane endpoint does not answer",
                detail,
                api_proxy::HELP,
            ));
        }
        let help = "Check the load balancer or virtual IP, its DNS name, and the firewalls on the \
                    way. It must pass TCP through to the API servers that are ready.";
        Some(Problem::new("Control plane endpoint does not answer", detail, help))
    })
}

pub(super) fn api_proxy_outdated(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let mut by_list: BTreeMap<&[String], Vec<&str>> = BTreeMap::new();
        for proxy in &cluster.outdated_proxies {
            by_list.entry(&proxy.listed).or_default().push(&proxy.node);
        }
        let line = |(listed, names): (&&[String], &Vec<&str>)| {
            format!("The proxy of {} knows only {}.", first_of(names), listed.join(", "))
        };
        let lines: Vec<String> = by_list.iter().take(MAX_LISTED).map(line).collect();
        let apply = Quorate::Apply.scope(Scope::AsWritten);
        let help = help!("Once the machine responds, run: {}", apply);
        (!lines.is_empty())
            .then(|| Problem::new("Node has an old list of API servers", lines.join("\n"), help))
    })
}

pub(super) fn api_server_not_ready(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let fault = |node: &ReportedNode| {
            let verdict = match (node.failure(NodePart::ApiServer), node.api_server()?) {
                (Some(verdict), _) => verdict.clone(),
                // A host that is not a node has no parts.
                (None, unready @ PartReadiness::NotReady(_)) => unready.clone().into(),
                (None, _) => return None,
            };
            Some(Fault { subject: node.name.clone(), verdict })
        };
        let faults: Vec<Fault> = cluster.nodes.iter().filter_map(fault).collect();
        let detail = describe(&faults, |names| format!("The API server of {names} is not ready"))?;
        let help = component_help(cluster, &faults);
        Some(Problem::new("API server not ready", detail, help).of_kind(ErrorKind::NotReady))
    })
}

pub(super) fn component_not_ready(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let mut faults = Vec::new();
        // Both need the API server of their node.
        let is_served =
            |node: &&ReportedNode| node.api_server().and_then(PartReadiness::failure).is_none();
        for node in cluster.nodes.iter().filter(is_served) {
            for part in [NodePart::ControllerManager, NodePart::Scheduler] {
                if let Some(verdict) = node.failure(part).cloned() {
                    let subject = format!("{} on {}", part.name(), node.name);
                    faults.push(Fault { subject, verdict });
                }
            }
        }
        let detail = describe(&faults, str::to_owned)?;
        let help = component_help(cluster, &faults);
        let problem = Problem::new("Control plane component not ready", detail, help);
        Some(problem.of_kind(ErrorKind::NotReady))
    })
}

fn component_help(cluster: &Kubernetes, faults: &[Fault]) -> Help {
    if let Some(cause) = faults.iter().find_map(|fault| fault.verdict.cause) {
        return cause.advice().into();
    }
    if !cluster.is_managed {
        return format!("Fix the cause, and the kubelet starts it again. {LOGS}").into();
    }
    let plan = Quorate::Plan.scope(Scope::AsWritten);
    help!("Fix the cause. `{}` shows what differs from the configuration. {LOGS}", plan)
}

pub(super) fn node_not_ready(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let mut faults: Vec<Fault> = cluster.nodes.iter().filter_map(fault_of_node).collect();
        let lacks_cni = cluster.lacks_cni();
        for object in cluster.objects() {
            if object.readiness == PartReadiness::Ready || (object.lacks_network && lacks_cni) {
                continue;
            }
            if faults.iter().all(|fault| fault.subject != object.name) {
                let verdict = object.readiness.clone().into();
                faults.push(Fault { subject: object.name.clone(), verdict });
            }
        }
        for node in cluster.nodes.iter().filter(|node| cluster.is_in_repair(node)) {
            faults.retain(|fault| fault.subject != node.name);
        }
        let detail = describe(&faults, str::to_owned)?;
        let on_node = "Check the kubelet and the container runtime there: `systemctl status \
                       kubelet`, `journalctl -u kubelet`.";
        let is_observed =
            |fault: &Fault| cluster.nodes.iter().any(|node| node.object_name() == fault.subject);
        let kubelets_run = faults_of(cluster, NodePart::Kubelet).is_empty();
        let can_register = cluster.is_managed && kubelets_run;
        let help: Help = if can_register && !cluster.unregistered().is_empty() {
            let apply = Quorate::Apply.scope(Scope::AsWritten);
            help!("To register a node that has no Node object, run: {}", apply)
        } else if faults.iter().all(is_observed) {
            on_node.into()
        } else {
            help!(
                "If the machine is gone, remove it with `kubectl delete node`. To find the cause, \
                 run: {}",
                Quorate::Status.with(Argument::Host("HOST".into()))
            )
        };
        Some(Problem::new("Kubernetes node not ready", detail, help).of_kind(ErrorKind::NotReady))
    })
}

pub(super) fn kubelet_cannot_run(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let mut causes = cluster.nodes.iter().filter_map(ReportedNode::describe_causes);
        let mut problem = Problem::from(causes.next()?);
        for other in causes.take(MAX_LISTED - 1) {
            problem.diagnostic.detail += &format!("\n{}", other.detail);
            if other.help != problem.diagnostic.help {
                let both = problem.diagnostic.help.take().into_iter().chain(other.help);
                problem.diagnostic.help = Some(Help::join(both, "\n"));
            }
        }
        Some(problem)
    })
}

/// The Node object stays ready for most of a minute after its kubelet has stopped.
fn fault_of_node(node: &ReportedNode) -> Option<Fault> {
    let condition = node.failure(NodePart::Node);
    let verdict = match node.failure(NodePart::Kubelet) {
        None => condition?.clone(),
        Some(kubelet) => {
            let mut why = format!("its kubelet is down ({})", kubelet.readiness.failure()?);
            if let Some(condition) = condition.and_then(|verdict| verdict.readiness.failure()) {
                why += &format!(", and {condition}");
            }
            PartVerdict { readiness: PartReadiness::NotReady(why), ..kubelet.clone() }
        }
    };
    Some(Fault { subject: node.object_name().to_owned(), verdict })
}

pub(super) fn node_under_pressure(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let mut faults = Vec::new();
        for object in
            cluster.objects().iter().filter(|object| object.resources != PartReadiness::Ready)
        {
            let verdict = object.resources.clone().into();
            faults.push(Fault { subject: object.name.clone(), verdict });
        }
        let help = "Free that resource on the node, or correct the kubelet's `evictionHard`.";
        Some(Problem::new(
            "Kubernetes node under pressure",
            describe(&faults, str::to_owned)?,
            help,
        ))
    })
}

pub(super) fn node_left_cordoned(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let cordoned = cluster.objects().iter().filter(|object| object.is_cordoned_by_quorate);
        let names: Vec<&str> = cordoned.map(|object| object.name.as_str()).collect();
        let node = names.first()?;
        let detail = format!(
            "No new pods run on {}, because a reboot, an upgrade or a removal has not finished.",
            first_of(&names)
        );
        let help = format!(
            "Unless that command still runs, run it again. To give it up, or if you have run none, \
             run `kubectl uncordon {node}` and `kubectl annotate node {node} quorate/cordoned-`."
        );
        Some(Problem::new("Kubernetes node is still cordoned", detail, help))
    })
}

pub(super) fn worker_implausible(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let mut by_reason: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (name, why) in cluster.implausible_workers() {
            by_reason.entry(why).or_default().push(name);
        }
        let line =
            |(why, names): (&String, &Vec<&str>)| format!("{}: it reports {why}.", first_of(names));
        let lines: Vec<String> = by_reason.iter().take(MAX_LISTED).map(line).collect();
        let help = "Check its address, /etc/machine-id and `kubelet --version`. If you cannot \
                    explain the report, see docs/compromised-worker.md.";
        (!lines.is_empty())
            .then(|| Problem::new("Worker's report is implausible", lines.join("\n"), help))
    })
}

pub(super) fn removed_node_returned(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let nodes = cluster.returned_nodes();
        let RemovedNode { name, addr, .. } = nodes.first()?;
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        let detail = format!(
            "A kubelet has reported as {} since Quorate removed that node. It can get pods and \
             their Secrets.",
            first_of(&names)
        );
        let help = help!(
            "Keep pods away with `kubectl taint node {name} quarantine:NoExecute`, and follow \
             docs/compromised-worker.md#watch-for-its-return.\n\
             If you have joined it on purpose, run: {}",
            Quorate::StateRm.with(Argument::Address(addr.to_string()))
        );
        Some(Problem::new("Removed node is back", detail, help))
    })
}

pub(super) fn removed_node_restored(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let names: Vec<&str> = cluster.restored_nodes().iter().map(|node| &*node.name).collect();
        let help = format!("Run `kubectl delete node {}`.", names.join(" "));
        let detail = format!(
            "Kubernetes has a Node object for {} from before its removal, as after a restore. No \
             kubelet has reported under that name since.",
            first_of(&names)
        );
        (!names.is_empty()).then(|| Problem::new("Removed node has a Node object", detail, help))
    })
}

pub(super) fn cni_missing(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let detail = "The nodes are not ready, because no pod network is installed. Quorate can \
                      still change the cluster.";
        let help = "Declare one in `manifests`, or install one yourself: see docs/pod-network.md.";
        cluster.lacks_cni().then(|| Problem::new("Kubernetes has no CNI", detail.to_owned(), help))
    })
}

pub(super) fn each_cluster(
    view: &View<'_>,
    check: impl Fn(&Kubernetes) -> Option<Problem>,
) -> Vec<Problem> {
    let problem = |cluster: &Kubernetes| {
        let mut problem = check(cluster)?;
        // Without a witness, a plan leaves it out: kubeadm has yet to run on these hosts.
        if cluster.nodes.iter().any(ReportedNode::is_set_up) {
            problem.witness.clone_from(&cluster.addr);
        }
        if view.kubernetes.len() > 1 {
            problem.diagnostic.detail.insert_str(0, &format!("{}: ", cluster.name()));
        }
        Some(problem)
    };
    view.kubernetes.iter().filter_map(problem).collect()
}

fn faults_of(cluster: &Kubernetes, part: NodePart) -> Vec<Fault> {
    let fault = |node: &ReportedNode| {
        Some(Fault { subject: node.name.clone(), verdict: node.failure(part)?.clone() })
    };
    cluster.nodes.iter().filter_map(fault).collect()
}

/// Returns a line for each distinct fault, with its evidence below, or `None` if there is none.
/// `headline` begins that line from the names of its subjects.
fn describe(faults: &[Fault], headline: impl Fn(&str) -> String) -> Option<String> {
    let mut groups: Vec<(&PartVerdict, Vec<&str>)> = Vec::new();
    for Fault { subject, verdict } in faults {
        match groups.iter_mut().find(|(known, _)| *known == verdict) {
            Some((_, subjects)) => subjects.push(subject.as_str()),
            None => groups.push((verdict, vec![subject.as_str()])),
        }
    }
    let mut lines = Vec::new();
    for (verdict, subjects) in groups.iter().take(MAX_LISTED) {
        let why = verdict.readiness.failure().unwrap_or_default();
        lines.push(format!("{}: {why}.", headline(&first_of(subjects))));
        lines.extend(verdict.evidence.iter().map(|fact| format!("  - {fact}.")));
    }
    let others: Vec<&str> =
        groups.into_iter().skip(MAX_LISTED).flat_map(|(_, subjects)| subjects).collect();
    if !others.is_empty() {
        lines.push(format!("For other reasons: {}.", first_of(&others)));
    }
    if lines.is_empty() { None } else { Some(lines.join("\n")) }
}

/// `a, b, c and 7 more`
pub(super) fn first_of(names: &[&str]) -> String {
    match names.split_at_checked(MAX_LISTED) {
        None | Some((_, [])) => names.join(", "),
        Some((first, rest)) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}
