//! The APIs that clients still request, and that a release removes.
//!
//! Each API server reports them with the release of their removal, so Quorate needs no list of its
//! own. It remembers a request until it restarts, so this cannot be a refusal.
//! (kubernetes.io: "Kubernetes Deprecation Policy", "REST resources")

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Host, Look, Reply};

use crate::kube_formats::version::KubernetesVersion;
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::resource::node_config::version_checks::list;
use crate::kubelet::failure_log::plain;

const METRIC: &str = "apiserver_requested_deprecated_apis";
/// Metrics are sorted by name, so a response with this one was not cut off before [`METRIC`].
const LATER_METRIC: &str = "process_start_time_seconds";

/// Warns about the requests to the API servers on `hosts` that would fail with the release `to`.
pub(crate) async fn warnings(
    look: &dyn Look,
    hosts: &[Host],
    to: KubernetesVersion,
) -> Vec<Diagnostic> {
    let mut removed = BTreeSet::new();
    let mut unread = Vec::new();
    // One at a time, because each response has several megabytes.
    for host in hosts {
        let query = client::get(host, ApiRoute::Own, "/metrics").query;
        let replies = look.ask(host, vec![query]).await.unwrap_or_default();
        match replies.first().and_then(|reply| removed_in(reply, to)) {
            Some(apis) => removed.extend(apis),
            None => unread.push(host.to_string()),
        }
    }
    let mut warnings = Vec::new();
    if !unread.is_empty() {
        let detail = format!(
            "The API server's metrics cannot be read on {}, so clients may use APIs that \
             Kubernetes {to} removes.",
            unread.join(", ")
        );
        let help = format!("Look for {METRIC} in `kubectl get --raw /metrics`.");
        warnings.push(Diagnostic::warning("Use of removed APIs is unknown", detail).help(help));
    }
    if !removed.is_empty() {
        let detail = format!(
            "Kubernetes {to} no longer serves these APIs, which were requested since the API \
             servers started:{}",
            list(&Vec::from_iter(removed))
        );
        let help = "Update those clients first. In the audit log, their requests have the \
                    annotation k8s.io/removed-release.";
        let warning = Diagnostic::warning("Clients use APIs that the upgrade removes", detail);
        warnings.push(warning.help(help));
    }
    warnings
}

/// Returns `None` unless the reply has all the metrics that matter.
fn removed_in(reply: &Reply, to: KubernetesVersion) -> Option<Vec<String>> {
    let Reply::Http { status: 200, body } = reply else { return None };
    let text = String::from_utf8_lossy(body);
    if !text.lines().any(|line| line.starts_with(LATER_METRIC)) {
        return None;
    }
    Some(text.lines().filter_map(|line| removed_api(line, to)).collect())
}

/// Describes the API of one sample, if the release `to` lacks it.
fn removed_api(sample: &str, to: KubernetesVersion) -> Option<String> {
    let (labels, _) = sample.strip_prefix(METRIC)?.strip_prefix('{')?.split_once('}')?;
    let label = |name: &str| {
        let mut pairs = labels.split(',').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| *key == name).map(|(_, value)| plain(value.trim_matches('"')))
    };
    // The label is empty if no removal is planned.
    let removal: KubernetesVersion = label("removed_release")?.parse().ok()?;
    if removal.minor() > to.minor() {
        return None;
    }
    let api_version = format!("{}/{}", label("group")?, label("version")?);
    Some(format!("{} in {}", label("resource")?, api_version.trim_start_matches('/')))
}
