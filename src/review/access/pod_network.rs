//! Who can send packets to the pods, besides the nodes.

use quorate_engine::plan::Plan;
use quorate_providers::builtin_block::BuiltinBlock;
use quorate_providers::kubeadm::resource::manifest;
use quorate_providers::kubeadm::spec::pod_network::{Backend, Tunnel};

use super::Access;
use super::AccessKind::Firewall;
use crate::review::new_cluster::creates_kubernetes;
use crate::review::resource_type::ResourceType;
use crate::review::settings::{Baseline, Comparison};

/// Describes a change of `vxlan_firewall`, or a manifest that starts to use VXLAN.
pub fn access(plan: &Plan, comparison: &Comparison<'_>) -> Option<Access> {
    if comparison.resource_type() == ResourceType::KubernetesManifest {
        return of_manifest(plan, comparison);
    }
    let addr = &comparison.object.addr;
    if !comparison.is_generated || BuiltinBlock::of(addr) != Some(BuiltinBlock::VxlanRules) {
        return None;
    }
    if comparison.removes_block {
        let description = format!("{}: the nodes lose their firewall", open_to_all(Tunnel::VXLAN));
        return Some(Access::grant(Firewall, description));
    }
    // A further node gets what the others have, and a new cluster has the line of its manifest.
    let Baseline::Defaults = comparison.baseline else { return None };
    let mut own = plan.objects.iter().filter(|object| object.addr.module == addr.module);
    if own.any(|object| creates_kubernetes(&plan.nodes, object)) {
        return None;
    }
    let description = "A new firewall accepts VXLAN only from the nodes' private network";
    Some(Access::revoke(Firewall, description))
}

fn of_manifest(plan: &Plan, comparison: &Comparison<'_>) -> Option<Access> {
    let tunnel = Tunnel::of(&manifest::objects_of(comparison.after()?))?;
    let previous = match comparison.baseline {
        Baseline::Own(old) => Tunnel::of(&manifest::objects_of(old)),
        Baseline::Sibling(..) | Baseline::Defaults => None,
    };
    if tunnel.backend != Backend::Vxlan || previous == Some(tunnel) {
        return None;
    }
    let has_firewall = plan.objects.iter().any(|object| {
        object.addr.module == comparison.object.addr.module
            && BuiltinBlock::of(&object.addr) == Some(BuiltinBlock::VxlanRules)
            && object.change.after().is_some()
    });
    let description = if has_firewall && tunnel == Tunnel::VXLAN {
        "Machines on the nodes' private network can send packets to pods".to_owned()
    } else {
        open_to_all(tunnel)
    };
    Some(Access::grant(Firewall, description))
}

fn open_to_all(tunnel: Tunnel) -> String {
    format!("Whoever reaches UDP port {} of a node can send packets to pods", tunnel.port)
}
