//! Refuses alpha feature gates during a soak period.
//!
//! An alpha feature may store data in any form, so emulation does not cover it. The API server
//! reports the stage of each gate at the version that it behaves like, and Quorate needs no list.
//! (KEP-4330: "Compatibility Versions", "Non-Goals")

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Look, Reply};

use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::resource::cluster;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::emulation_rules::enabled_in;

const METRIC: &str = "kubernetes_feature_enabled{";

/// Checks the gates that a `kubeadm_cluster` turns on.
pub(super) async fn check(look: &dyn Look, cluster: &Value) -> Option<Diagnostic> {
    let fields = Declared::of(cluster).ok()?.cluster_fields();
    let lists = Component::ALL
        .into_iter()
        .filter_map(|it| fields.get(&format!("{}.extraArgs.feature-gates", it.section())));
    let enabled: Vec<&str> = lists.flat_map(|list| enabled_in(list)).collect();
    if enabled.is_empty() {
        return None;
    }
    for node in cluster::node_hosts(cluster) {
        let query = client::get(&node.host, ApiRoute::Own, "/metrics").query;
        let replies = look.ask(&node.host, vec![query]).await.unwrap_or_default();
        let Some(Reply::Http { status: 200, body }) = replies.first() else { continue };
        let metrics = String::from_utf8_lossy(body);
        if metrics.contains(METRIC) {
            return refusal(&enabled, &metrics);
        }
    }
    let detail = format!(
        "No API server has reported whether these gates are alpha: {}. An alpha feature may store \
         data that a rollback cannot read.",
        enabled.join(", ")
    );
    let help = "Look them up in \"Feature Gates\" in the Kubernetes documentation.";
    Some(Diagnostic::warning("Stage of the feature gates is unknown", detail).help(help))
}

fn refusal(enabled: &[&str], metrics: &str) -> Option<Diagnostic> {
    let is_alpha = |gate: &&str| {
        *gate == "AllAlpha" || metrics.contains(&format!("{METRIC}name=\"{gate}\",stage=\"ALPHA\""))
    };
    let alpha: Vec<&str> = enabled.iter().copied().filter(is_alpha).collect();
    if alpha.is_empty() {
        return None;
    }
    let detail = format!(
        "These gates are alpha, and may store data that a rollback cannot read: {}. Nothing was \
         changed.",
        alpha.join(", ")
    );
    let help = "Turn them off, or upgrade in one step, without `emulated_version`.";
    Some(Diagnostic::error("Alpha features cannot be emulated", detail).help(help))
}
