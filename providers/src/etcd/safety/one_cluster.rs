//! There is one cluster: a cluster whose ID is in the state never bootstraps again. Its clients
//! would find an empty database at a lower revision.

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::{ClusterCondition, ProbeResult};
use quorate_engine::world::Op;

use super::effect::Effect;
use super::model::Model;
use super::refusals;
use crate::kubeadm::{API_SERVER_MANIFEST, INIT_CONFIG};

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    // While the cluster is down, a new member cannot have been added to it.
    let is_down = matches!(model.observed.condition, ClusterCondition::Down(_));
    let mut started = model.members().filter(|of| of.job(Effect::Start).is_some());
    let adds_member = is_down && started.any(|of| of.object.before.is_none());
    // If no member has data, any step may start one, whatever the state says about it.
    let starts_empty =
        model.observed.is_new() && model.members().any(|of| of.object.apply.is_some());
    let bootstraps = adds_member || starts_empty;
    model.recorded_id().filter(|_| bootstraps).map(refusals::second_bootstrap)
}

/// An initial member that is dropped before the cluster has formed is also stopped. It would
/// otherwise keep waiting for the previous initial members, and could form a cluster with them.
pub(super) fn check_dropped(model: &Model<'_>) -> Option<Diagnostic> {
    let is_forming = matches!(model.observed.condition, ClusterCondition::Bootstrapping(_));
    model.members().find(|of| is_forming && of.object.apply.is_some())?;
    let is_stopped =
        |addr| model.members().any(|of| of.object.addr == addr && of.object.destroy.is_some());
    let (addr, _) = model.observed.members.iter().find(|(addr, of)| {
        let has_started = of.probe.as_ref().is_some_and(|probe| *probe != ProbeResult::NoData);
        of.configured.is_none() && has_started && !is_stopped(*addr)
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
    model.clients.iter().find(|client| {
        let removes = |file: &str| {
            let siblings =
                model.plan.objects.iter().filter(|of| of.addr.module == client.addr.module);
            let mut steps = siblings.flat_map(|of| of.steps());
            steps.any(|of| matches!(&of.1.op, Op::RemoveFile { path, .. } if path == file))
        };
        removes(INIT_CONFIG) && removes(API_SERVER_MANIFEST)
    })?;
    let detail = "No node of the running control plane would stay. Nothing was changed.";
    let help = "Add a new node under a new name and apply. Then remove the old nodes.";
    Some(Diagnostic::error("Cannot replace all control plane nodes at once", detail).help(help))
}
