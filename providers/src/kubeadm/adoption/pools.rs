//! Groups the workers whose kubelets have other settings than those of the control plane.
//!
//! Each group becomes a pool. So what a worker reports reaches no other node, unless the operator
//! adds that node to its pool.

use std::collections::BTreeMap;

use quorate_engine::value::Value;
use quorate_engine::world::Look;
use serde::Serialize;
use serde_json::{Map, Value as Json};

use super::nodes::AdoptedNode;
use super::{input, parse, read, settings};
use crate::kubeadm::observe::inspection::NodeInspection;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::kubelet_patch::KubeletPatch;
use crate::kubeadm::spec::paths::KUBELET_CONFIG;
use crate::kubelet::failure_log::plain;

/// Returns the settings that a worker has on top of the `shared` ones.
///
/// # Errors
/// Says why the module could not manage the worker as it is.
pub(super) async fn own_settings(
    look: &dyn Look,
    worker: &AdoptedNode,
    shared: &Declared,
) -> Result<KubeletPatch, String> {
    let inspect = async |declared: &Declared| {
        NodeInspection::of(look, &worker.host, &worker.name, None, declared).await
    };
    let inspection = inspect(shared).await?;
    if inspection.objections().is_empty() {
        return Ok(KubeletPatch::default());
    }
    let found = parse(&read(look, &worker.host, KUBELET_CONFIG).await?)?;
    let mut patch = settings::kubelet_settings(&found, inspection.generated_kubelet())?;
    remove_lacking(&mut patch, shared.shared_kubelet(), &found);
    let mut own = shared.clone();
    own.kubelet_patch = KubeletPatch(patch);
    // A configuration with an invalid field would keep the whole control plane from being adopted.
    if let Some(why) = own.kubelet_patch.objection() {
        return Err(why);
    }
    own.check_kubelet_patch(inspection.kubeadm_minor())
        .map_err(|refusal| plain(refusal.diagnostic.detail.trim_end_matches('.')))?;
    // The worker may differ in more than the settings of its kubelet.
    let objections = inspect(&own).await?.objections();
    if objections.is_empty() { Ok(own.kubelet_patch) } else { Err(objections.join("; ")) }
}

/// Makes a `patch` remove the `shared` fields that a worker's own file, `found`, does not have.
fn remove_lacking(
    patch: &mut Map<String, Json>,
    shared: &Map<String, Json>,
    found: &Map<String, Json>,
) {
    for (name, value) in shared {
        match (value, found.get(name)) {
            (_, None) => drop(patch.insert(name.clone(), Json::Null)),
            (Json::Object(shared), Some(Json::Object(found))) => {
                let mut inner =
                    patch.get(name).and_then(Json::as_object).cloned().unwrap_or_default();
                remove_lacking(&mut inner, shared, found);
                if !inner.is_empty() {
                    patch.insert(name.clone(), inner.into());
                }
            }
            _ => {}
        }
    }
}

/// An entry of the input `pools`.
#[derive(Serialize)]
struct FoundPool<'w> {
    workers: BTreeMap<&'w str, &'w str>,
    kubelet_configuration: &'w Map<String, Json>,
}

/// Returns the input `pools`, if any of these workers has settings of its own.
pub(super) fn input_for(workers: &[AdoptedNode]) -> Option<(&'static str, Value)> {
    let mut pools: Vec<FoundPool<'_>> = Vec::new();
    for worker in workers.iter().filter(|worker| worker.is_in_pool()) {
        let entry = (worker.name.as_str(), worker.address.as_str());
        let settings = &worker.kubelet_patch.0;
        match pools.iter_mut().find(|pool| pool.kubelet_configuration == settings) {
            Some(pool) => pool.workers.extend([entry]),
            None => {
                pools.push(FoundPool { workers: [entry].into(), kubelet_configuration: settings })
            }
        }
    }
    if pools.is_empty() {
        return None;
    }
    let named = (1..).map(|number| format!("pool{number}")).zip(pools);
    Some(("pools", input(named.collect::<BTreeMap<_, _>>())))
}
