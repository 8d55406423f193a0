//! What a summary says about the settings of kube-proxy, besides the notes of their plan.

use quorate_engine::plan::PlannedObject;
use quorate_providers::kubeadm::api::kube_proxy::ProxyChange;

use super::resource_type::ResourceType;
use crate::wording::text::some_of;

/// Returns true for the object that has the settings of kube-proxy.
pub fn is_kube_proxy(object: &PlannedObject) -> bool {
    ResourceType::of(&object.addr) == ResourceType::KubeProxy
}

/// Says where Services are interrupted, if the `objects` of a cluster change kube-proxy's mode.
pub fn downtime(objects: &[&PlannedObject]) -> Option<String> {
    let object = objects.iter().find(|object| is_kube_proxy(object))?;
    let mut nodes = Vec::new();
    for change in object.change.steps().into_iter().filter_map(ProxyChange::of_step) {
        if let ProxyChange::Restart(restart) = change
            && restart.interrupts_services
        {
            nodes.push(restart.node);
        }
    }
    if nodes.is_empty() {
        return None;
    }
    Some(format!(
        "New connections to Services fail on one node at a time ({}), until its kube-proxy has \
         written the rules of the new mode",
        some_of(&nodes)
    ))
}
