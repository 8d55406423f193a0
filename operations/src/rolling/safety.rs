//! Passes the turns of a restart or reboot to the verifiers, as a plan that changes no object.

use std::sync::Arc;

use quorate_engine::diag::{Diagnostic, Severity};
use quorate_engine::plan::{Job, ScheduledObject, ScheduledPlan};
use quorate_engine::provider::Registry;
use quorate_engine::provider::revocations::Revocations;
use quorate_engine::quorum::ObservedCluster;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_providers::etcd::safety;
use quorate_providers::kubeadm;
use quorate_providers::kubeadm::plan::turns::KubernetesRollout;
use serde_json::{Value as Json, json};

use super::turn::RestartTurn;

/// Returns the first invariant that the turns would violate at the Unix time `now`.
pub(super) fn violation(
    (state, registry): (&State, &Registry),
    clusters: &[ObservedCluster],
    kubernetes: &[KubernetesRollout],
    turns: &[RestartTurn],
    now: i64,
) -> Option<Diagnostic> {
    let stored = state.objects.iter();
    let stored = stored.filter_map(|(addr, stored)| Some((addr, stored.value(addr, registry)?)));
    let stored: Vec<(_, Value)> = stored.collect();
    let steps: Vec<_> = turns.iter().map(RestartTurn::steps).collect();
    let objects = stored.iter().map(|(addr, value)| {
        let mut object = ScheduledObject::unchanged(addr, value);
        for (index, turn) in turns.iter().enumerate() {
            if let Some(change) = turn.restarts.get(*addr) {
                object.apply = Some((Job::Object(index), &steps[index]));
                object.member_changes = std::slice::from_ref(change);
            }
        }
        object
    });
    let disruptions: Vec<_> = turns.iter().filter_map(|turn| turn.disruption.clone()).collect();
    let surveys = kubernetes.iter().map(|rollout| (&rollout.cluster.name, json!(rollout.survey)));
    let survey: Json = surveys.collect();
    let mut plan = ScheduledPlan {
        revocations: Revocations::default(),
        is_part_of_restore: false,
        objects: objects.collect(),
        clusters: clusters.iter().cloned().map(Arc::new).collect(),
        precedes: &|earlier, later| match (earlier, later) {
            (Job::Object(earlier), Job::Object(later)) => turns[earlier].round < turns[later].round,
            _ => false,
        },
        is_lost: &|_| false,
        disruptions: &disruptions,
        survey: Some(&survey),
        now,
    };
    let mut of_members = safety::verify(&plan).into_iter();
    if let Some(violation) = of_members.find(|finding| finding.severity == Severity::Error) {
        return Some(violation);
    }

    // A turn belongs to a machine. The verifier of nodes reads its steps, whichever object has
    // them.
    let (cluster, _) = stored.iter().find(|(addr, _)| addr.block.kind.starts_with("kubeadm_"))?;
    plan.objects =
        stored.iter().map(|(addr, value)| ScheduledObject::unchanged(addr, value)).collect();
    for (index, steps) in steps.iter().enumerate() {
        let apply = Some((Job::Object(index), &steps[..]));
        plan.objects.push(ScheduledObject { apply, ..ScheduledObject::unchanged(cluster, None) });
    }
    kubeadm::verify(&plan)
}
