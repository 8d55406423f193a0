//! Refuses a change to a setting that kubeadm's phases cannot apply to a running cluster, such as a
//! subnet or the endpoint. Add-ons, kubeconfigs and workloads would keep the previous value.
//!
//! An operator can migrate such a setting by hand. Once kubeadm's ConfigMap has the new value, the
//! configuration may follow.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{PlanRequest, Refusal};

use crate::attrs;
use crate::attrs::typed::Names;
use crate::kube_formats::fields::{self, Fields};
use crate::kubeadm::spec::declared::{Declared, DeclaredAttrs, is_reconfigurable};

const ENDPOINT: &str = "controlPlaneEndpoint";
/// Flags that override a subnet, or say where the data is. No gate would notice a wrong one: with
/// another prefix, an API server is ready, and serves an empty cluster.
const ADDRESS_FLAGS: [&str; 2] =
    ["apiServer.extraArgs.etcd-prefix", "apiServer.extraArgs.service-cluster-ip-range"];

/// Refuses to change a setting that kubeadm's phases cannot apply to a running cluster: the control
/// plane would disagree with its add-ons, kubeconfigs or stored objects. `config_map` is `None` if
/// it could not be read.
pub(super) fn check(
    request: &PlanRequest<'_>,
    config_map: Option<&Fields>,
    is_rebuild: bool,
) -> Result<(), Refusal> {
    let wanted = Declared::known(request.proposed)?.cluster_fields();
    let previous = match (request.prior, config_map) {
        (Some(prior), _) if super::is_managed(prior) => Declared::of(prior)?.cluster_fields(),
        // Without a record, an undeclared field cannot be told from a default, nor a changed one
        // from another spelling. So only the declared endpoint and subnets are compared.
        (_, Some(config_map)) => {
            let mut previous = wanted.clone();
            for (path, value) in config_map {
                if is_address(path) && wanted.contains_key(path) {
                    previous.insert(path.clone(), value.clone());
                }
            }
            previous
        }
        (_, None) => return Ok(()),
    };
    for path in fields::differing(&previous, &wanted) {
        if is_reconfigurable(path) && !is_address(path) {
            continue;
        }
        // A rebuild generates all files again. Only the restored data and the workers stay.
        if is_rebuild && !is_address(path) {
            continue;
        }
        let is_migrated_by_hand =
            config_map.is_some_and(|fields| fields.get(path) == wanted.get(path));
        if !is_migrated_by_hand {
            return Err(refusal(request, path, previous.get(path)));
        }
    }
    Ok(())
}

/// Returns true for a field on which the stored objects or the workers depend.
fn is_address(path: &str) -> bool {
    path == ENDPOINT || fields::is_in(path, "networking") || ADDRESS_FLAGS.contains(&path)
}

/// Names the attribute to revert for a fixed setting at `path`, whose value was `previous`. The
/// `.disabled` field of an add-on can come from `skip_phases`.
fn refusal(request: &PlanRequest<'_>, path: &str, previous: Option<&String>) -> Refusal {
    let skip_phases = Names::<DeclaredAttrs>::skip_phases;
    let changed_phases =
        request.prior.filter(|prior| !attrs::same(prior, request.proposed, &[skip_phases]));
    let (attr, revert) = match (changed_phases, previous) {
        (Some(prior), _) if path.ends_with(".disabled") => {
            let phases = DeclaredAttrs::of(prior).skip_phases().unwrap_or_default();
            (skip_phases, format!("Set `{skip_phases}` back to {phases:?}."))
        }
        (_, Some(value)) if path == ENDPOINT => {
            let attr = Names::<DeclaredAttrs>::control_plane_endpoint;
            (attr, format!("Set `{attr}` back to {}.", fields::shown(path, value)))
        }
        (_, Some(value)) => {
            let attr = Names::<DeclaredAttrs>::cluster_configuration;
            (attr, format!("Set `{path}` in `{attr}` back to {}.", fields::shown(path, value)))
        }
        (_, None) => {
            let attr = Names::<DeclaredAttrs>::cluster_configuration;
            (attr, format!("Remove `{path}` from `{attr}`."))
        }
    };
    let detail =
        format!("kubeadm cannot change `{path}` in a cluster that exists. Nothing was changed.");
    let help = format!(
        "{revert} If you migrate the cluster by hand, Quorate accepts the new value once the \
         ConfigMap kubeadm-config has it."
    );
    Refusal::of(attr, Diagnostic::error("Setting cannot be changed", detail).help(help))
}
