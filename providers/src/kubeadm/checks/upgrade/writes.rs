//! Asks the API servers whether they would accept what an upgrade writes.
//!
//! kubeadm learns that a component has restarted from its mirror pod. If a webhook rejects that
//! pod, kubeadm waits five minutes, restarts the component again, and blames the kubelet.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Reply, join_all};

use crate::kubeadm::api::dry_run::DryRun;
use crate::kubeadm::api::request;
use crate::kubeadm::api::response::why_unusable;
use crate::kubeadm::commands::phases::SkippedPhases;
use crate::kubeadm::resource::cluster;
use crate::kubeadm::resource::node_config::version_checks::list;
use crate::kubeadm::resource::node_config::versions::UpgradeGoal;
use crate::kubeadm::spec::component::Component;
use crate::kubelet::failure_log::plain;

/// The objects in kube-system that kubeadm updates: the API, the kind, the name, and the add-on.
const UPDATED: [(&str, &str, &str, Option<&str>); 6] = [
    ("api/v1", "configmap", "kubeadm-config", None),
    ("api/v1", "configmap", "kubelet-config", None),
    ("api/v1", "configmap", "kube-proxy", Some("kube-proxy")),
    ("apis/apps/v1", "daemonset", "kube-proxy", Some("kube-proxy")),
    ("api/v1", "configmap", "coredns", Some("coredns")),
    ("apis/apps/v1", "deployment", "coredns", Some("coredns")),
];

/// One write, and the host that tries it.
struct Write {
    object: String,
    host: Host,
    request: DryRun,
}

/// The objects that have got each answer.
type Answers = BTreeMap<String, Vec<String>>;

/// Returns an error if a write of a `kubeadm_cluster`'s upgrade is rejected, and a warning if one
/// gets no answer.
pub(super) async fn check(look: &dyn Look, cluster: &Value, goal: UpgradeGoal) -> Vec<Diagnostic> {
    let writes = writes(cluster, goal);
    let send = async |write: &Write| {
        let query = request::ask(&write.host, &write.request).query;
        look.ask(&write.host, vec![query]).await.unwrap_or_default().pop().unwrap_or(Reply::Absent)
    };
    let replies = join_all(writes.iter().map(send)).await;
    let (mut rejected, mut unanswered) = (Answers::new(), Answers::new());
    for (write, reply) in writes.into_iter().zip(replies) {
        let answers = match reply {
            // Admission comes before storage, so a conflict has passed it. kubeadm creates an
            // object that is missing.
            Reply::Http { status: 200..300 | 404 | 409, .. } => continue,
            // The API server is busy, or cannot reach etcd.
            Reply::Http { status: 429 | 503 | 504, .. } => &mut unanswered,
            Reply::Http { .. } => &mut rejected,
            _ => &mut unanswered,
        };
        answers.entry(plain(&why_unusable(&reply))).or_default().push(write.object);
    }
    let mut findings = Vec::new();
    if !unanswered.is_empty() {
        let detail = format!("These dry runs got no answer:{}", describe(&unanswered));
        let help = "The upgrade fails if an admission webhook rejects these writes. List the \
                    webhooks with `kubectl get validatingwebhookconfigurations,\
                    mutatingwebhookconfigurations`.";
        findings.push(Diagnostic::warning("Writes of the upgrade are untested", detail).help(help));
    }
    if !rejected.is_empty() {
        let detail =
            format!("In a dry run, it has answered:{}\nNothing was changed.", describe(&rejected));
        let help = "Repair or remove the webhook or the policy that the answer names, or exempt \
                    the namespace kube-system from it. Then plan again.";
        let summary = "API server would reject the writes of the upgrade";
        findings.push(Diagnostic::error(summary, detail).help(help));
    }
    findings
}

fn writes(cluster: &Value, goal: UpgradeGoal) -> Vec<Write> {
    let nodes = cluster::node_hosts(cluster);
    let mut writes = Vec::new();
    for node in &nodes {
        writes.extend(Component::ALL.map(|component| Write {
            object: format!("pod/{}-{}", component.name(), node.name),
            host: node.host.clone(),
            request: DryRun::CreateMirrorPod { component, node: node.name.clone() },
        }));
    }
    // A soak period changes only the pods.
    let (UpgradeGoal::Complete(_), Some(first)) = (goal, nodes.first()) else { return writes };
    let skipped = SkippedPhases::of(cluster);
    for (api, kind, name, addon) in UPDATED {
        if addon.is_some_and(|addon| skipped.skips_addon(addon)) {
            continue;
        }
        writes.push(Write {
            object: format!("{kind}/{name}"),
            host: first.host.clone(),
            request: DryRun::Update(format!("/{api}/namespaces/kube-system/{kind}s/{name}")),
        });
    }
    writes
}

fn describe(answers: &Answers) -> String {
    let line = |(answer, objects): (&String, &Vec<String>)| match &objects[..] {
        [first, _, ..] => format!("for {first} and {} more: {answer}", objects.len() - 1),
        _ => format!("for {}: {answer}", objects.concat()),
    };
    list(&Vec::from_iter(answers.iter().map(line)))
}
