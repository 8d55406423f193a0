//! There is one cluster: a cluster whose ID is in the state never bootstraps again. Its clients
//! would find an empty database at a lower revision.

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::ScheduledObject;
use quorate_engine::quorum::{ClusterCondition, ProbeResult};

use super::effect::Effect;
use super::model::{Model, removes_file};
use super::refusals;
use crate::kubeadm::{API_SERVER_MANIFEST, INIT_CONFIG};

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    let recorded_id = model.recorded_id()?;
    // While the cluster is down, a new member cannot have been added to it.
    let is_down = matches!(model.observed.condition, ClusterCondition::Down(_));
    let starts_new_member =
        model.members().any(|member| member.object.before.is_none() && member.has(Effect::Start));
    if is_down && starts_new_member {
        return Some(refusals::second_bootstrap(recorded_id));
    }
    // If no member has data, any step may start one, whatever the state says about it.
    if model.observed.is_new() && applies_any_member(model) {
        return Some(refusals::second_bootstrap(recorded_id));
    }
    None
}

fn applies_any_member(model: &Model<'_>) -> bool {
    model.members().any(|member| member.object.apply.is_some())
}

/// An initial member that is dropped before the cluster has formed is also stopped. It would
/// otherwise keep waiting for the previous initial members, and could form a cluster with them.
pub(super) fn check_dropped(model: &Model<'_>) -> Option<Diagnostic> {
    let is_forming = matches!(model.observed.condition, ClusterCondition::Bootstrapping(_));
    if !is_forming || !applies_any_member(model) {
        return None;
    }
    let is_destroyed = |addr| {
        model.members().any(|member| member.object.addr == addr && member.object.destroy.is_some())
    };
    let (addr, _) = model.observed.members.iter().find(|(addr, member)| {
        let is_dropped = member.configured.is_none();
        let has_started = !matches!(member.probe, None | Some(ProbeResult::NoData));
        is_dropped && has_started && !is_destroyed(*addr)
    })?;
    let detail = format!(
        "The cluster has not formed yet, and this plan would leave {addr} running although it is \
         no longer configured. It could form a second cluster. Nothing was changed."
    );
    let help = "Apply without -target or -exclude, while all hosts are reachable.";
    Some(Diagnostic::error("Dropped initial member would keep running", detail).help(help))
}

/// A control plane is not rebuilt from the state while one of its nodes runs: that node may have
/// newer keys, and the plan would delete them.
pub(super) fn check_control_plane(model: &Model<'_>) -> Option<Diagnostic> {
    if !model.clients.iter().any(|client| rebuilds_control_plane(model, client)) {
        return None;
    }
    let detail = "No node of the running control plane would stay. Nothing was changed.";
    let help = "Add a new node under a new name and apply. Then remove the old nodes.";
    Some(Diagnostic::error("Cannot replace all control plane nodes at once", detail).help(help))
}

/// Returns true if a client's module both runs `kubeadm init` and removes an API server.
fn rebuilds_control_plane(model: &Model<'_>, client: &ScheduledObject<'_>) -> bool {
    let module_removes = |file: &str| {
        let mut objects = model.plan.objects.iter();
        objects.any(|object| object.addr.module == client.addr.module && removes_file(object, file))
    };
    // `kubeadm init` is followed by the removal of its configuration file.
    let initializes_node = module_removes(INIT_CONFIG);
    initializes_node && module_removes(API_SERVER_MANIFEST)
}
