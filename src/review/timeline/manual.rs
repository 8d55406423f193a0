//! The steps that only the user can take. An apply never waits for one, so each comes before it or
//! after it.

use std::collections::BTreeSet;

use quorate_engine::plan::Plan;
use quorate_engine::value::Value;
use quorate_providers::attrs;
use quorate_providers::kubeadm::spec::api_proxy;

use crate::review::objects::text;
use crate::review::resource_type::ResourceType;
use crate::wording::text::some_of;

/// The user's steps around an apply, each as a sentence.
#[derive(Default)]
pub(super) struct ManualSteps {
    pub before: Vec<String>,
    pub after: Vec<String>,
}

impl ManualSteps {
    /// Returns the steps for the Kubernetes clusters that exist and stay.
    pub fn of(plan: &Plan) -> ManualSteps {
        let mut steps = ManualSteps::default();
        for object in plan
            .objects
            .iter()
            .filter(|object| ResourceType::of(&object.addr) == ResourceType::KubeadmCluster)
        {
            if let Some((old, new)) = object.change.before().zip(object.change.after()) {
                steps.edit_load_balancer(old, new);
                steps.follow_key_rotation(old, new);
            }
        }
        steps
    }

    fn edit_load_balancer(&mut self, old: &Value, new: &Value) {
        let Some(endpoint) = load_balancer(new) else { return };
        let [old, new] = [old, new].map(addresses);
        let added = some_of(new.difference(&old));
        if !added.is_empty() {
            self.before.push(format!("You, first: add {added} to the load balancer at {endpoint}"));
        }
        let removed = some_of(old.difference(&new));
        if !removed.is_empty() {
            self.after.push(format!("You, afterward: remove {removed} from the load balancer"));
        }
    }

    fn follow_key_rotation(&mut self, old: &Value, new: &Value) {
        let [old, new] = [old, new].map(|cluster| attrs::texts(cluster, "encryption_keys"));
        if let Some(first) = new.first()
            && old.first().is_some_and(|previous| previous != first)
        {
            self.after.push(format!(
                "You, afterward: rewrite all Secrets to use {first} \
                 (docs/reconfigure-kubernetes.md)"
            ));
        } else if new.iter().any(|key| key != "identity" && !old.contains(key)) {
            let step = "You, afterward: back up the state, which has the new encryption key";
            self.after.push(step.to_owned());
        }
    }
}

/// Returns the endpoint of a `kubeadm_cluster`, if the user must pass it to the API servers.
pub fn load_balancer(cluster: &Value) -> Option<&str> {
    let endpoint = text(cluster, "control_plane_endpoint")?;
    let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host);
    let is_node = addresses(cluster).contains(host.trim_matches(['[', ']']));
    if is_node || api_proxy::is_used_by(cluster) { None } else { Some(endpoint) }
}

fn addresses(cluster: &Value) -> BTreeSet<&str> {
    let nodes = cluster.attr("nodes").and_then(Value::entries).into_iter().flatten();
    nodes.filter_map(|(_, node)| text(node, "address")).collect()
}
