//! Shows the planner's reports on the nodes: what waits as sentences, and everything as JSON.

use quorate_engine::plan::Plan;
use quorate_engine::provider::machines::{
    ChangeStatus, NodeAction, NodeReport, ReportedChange, UpgradeObstacle, UpgradedPart, WaitReason,
};
use serde_json::{Value as Json, json};

use super::groups::grouped;
use crate::wording::text::some_of;

/// Says which changes of nodes wait for a later plan, and why.
pub fn held_back(plan: &Plan) -> Vec<String> {
    let mut waiting = Vec::new();
    for node in &plan.nodes {
        // The lines about unreachable and excluded hosts cover those.
        let reasons = node.wait_reasons().filter(|reason| **reason != WaitReason::HostMissing);
        waiting.extend(reasons.map(|reason| ((&node.cluster, reason), &node.name)));
    }
    waiting.dedup();
    let sentences = grouped(waiting).into_iter();
    sentences.map(|((_, reason), names)| reason.describe(&some_of(names))).collect()
}

/// Returns the form that `docs/reference/formats.md` describes.
pub fn to_json(node: &NodeReport) -> Json {
    let changes: Vec<Json> = node.changes.iter().map(change_json).collect();
    json!({ "name": node.name, "role": node.role, "changes": changes })
}

fn change_json(change: &ReportedChange) -> Json {
    let (status, reason) = match &change.status {
        ChangeStatus::Planned => ("planned", None),
        ChangeStatus::Resumed => ("resumed", None),
        ChangeStatus::Waiting(reason) => ("waiting", Some(reason_name(reason))),
    };
    json!({ "action": action_name(&change.action), "status": status, "reason": reason })
}

fn action_name(action: &NodeAction) -> &'static str {
    match action {
        NodeAction::Create => "create",
        NodeAction::Rebuild => "rebuild",
        NodeAction::Add => "add",
        NodeAction::Rejoin => "rejoin",
        NodeAction::Replace { .. } => "replace",
        NodeAction::Remove { .. } => "remove",
        NodeAction::Destroy => "destroy",
        NodeAction::StopManaging => "stop_managing",
        NodeAction::Reconfigure => "reconfigure",
        NodeAction::Restart(_) => "restart",
        NodeAction::Upgrade(upgrade) => match upgrade.part {
            UpgradedPart::ControlPlane => "upgrade_control_plane",
            UpgradedPart::Kubelet => "upgrade_kubelet",
        },
        NodeAction::SwitchRelease(switch) if switch.emulated.is_some() => "soak",
        NodeAction::SwitchRelease(_) => "roll_back",
        NodeAction::Unknown => "unknown",
    }
}

fn reason_name(reason: &WaitReason) -> &'static str {
    match reason {
        WaitReason::HostMissing => "host_missing",
        WaitReason::Stopped => "stopped",
        WaitReason::Repair => "repair",
        WaitReason::UpgradeBlocked(obstacle) => match obstacle {
            UpgradeObstacle::NodeMissing(_)
            | UpgradeObstacle::NodeNotJoined(_)
            | UpgradeObstacle::NodeStopped(_)
            | UpgradeObstacle::NodeLeftOut(_) => "control_plane_incomplete",
            UpgradeObstacle::OtherChange(_) => "other_change",
            UpgradeObstacle::UnknownSettings { .. } => "unknown_settings",
        },
    }
}
