//! Names the workers whose list of API servers only their owner can update.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::ObjectChange;
use quorate_engine::value::Value;

use super::{NodePlanner, kind};
use crate::kubeadm::resource::cluster::{self, ControlPlaneAttrs};
use crate::kubeadm::spec::api_proxy;

impl NodePlanner<'_> {
    /// Warns if the addresses of a `kubeadm_cluster` change, and it has nodes that Quorate has not
    /// joined, and that have their own proxy.
    pub(super) fn name_other_workers(&mut self, object: &ObjectChange<'_>) {
        let Some((before, after)) = object.before.zip(object.after) else { return };
        if kind(object) != cluster::KIND || !api_proxy::is_used_by(after) {
            return;
        }
        if addresses(before) == addresses(after) {
            return;
        }
        let Some(rollout) = self.cluster_of(object) else { return };
        self.survey_request(rollout);
        let own = || rollout.cluster.nodes.iter().chain(&rollout.joining);
        let registered = rollout.survey.registered.keys().map(String::as_str);
        let others: Vec<&str> =
            registered.filter(|name| own().all(|it| it.name != *name)).collect();
        if others.is_empty() {
            return;
        }
        let detail = format!(
            "The API servers will be at {}. Quorate has not joined these nodes, and so does not \
             update their proxy: {}.",
            Vec::from_iter(addresses(after)).join(", "),
            others.join(", ")
        );
        let help = "Give them the new `api_proxy_configuration` of the module, and reload their \
                    HAProxy. They work for as long as one API server of their list does.";
        let warning = Diagnostic::warning("Other workers need the new API servers", detail);
        self.result.warnings.push(warning.help(help));
    }
}

fn addresses(cluster: &Value) -> BTreeSet<String> {
    let nodes = ControlPlaneAttrs::of(cluster).nodes().unwrap_or_default();
    nodes.into_values().filter_map(|node| node.address).collect()
}
