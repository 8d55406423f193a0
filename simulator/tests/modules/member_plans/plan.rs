//! Asks a member's resource type for its plan as the engine would, and describes the result.

use std::collections::BTreeMap;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::schema::Role;
use quorate_engine::provider::{PlanRequest, Planned, Refusal, Resource};
use quorate_engine::quorum::{
    ChangePhase, ChangeRef, ClusterCondition, MemberChange, MemberChangeKind, MemberKey,
    MemberKeys, ObservedCluster, ObservedMember, ProbeResult, Rollout, group_into_clusters,
};
use quorate_engine::value::{Type, Value};
use quorate_engine::world::Step;
use quorate_providers::etcd::{EtcdService, EtcdStaticPod};

use super::input::Input;
use crate::NOW;
use crate::decisions::listen;

/// Returns the decision for the subject of a case, and the lines of its plan or refusal.
pub(super) fn describe(input: &Input<'_>) -> (String, String) {
    let resource: &dyn Resource =
        if input.is_systemd { &EtcdService::default() } else { &EtcdStaticPod::default() };
    let cluster = observe(input, resource);
    let member = &cluster.members[&addr(input.subject)];
    let subject = input.members.iter().find(|member| member.name == input.subject).unwrap();
    let config = input.config(subject);
    // A restore plans every member as a new one.
    let prior = if input.is_restoring { None } else { refreshed(member, resource) };
    let proposed = propose(resource, &config, prior.as_ref());
    let request = PlanRequest {
        prior: prior.as_ref(),
        member: Some(member),
        in_flight: input.is_interrupted || input.is_restoring,
        ..new_request(&config, &proposed, &cluster)
    };
    let (_listening, decisions) = listen();
    let lines = plan_in_turn(resource, &request);
    let lines =
        lines.unwrap_or_else(|refusal| vec![format!("refused: {}", refusal.diagnostic.summary)]);
    let decision = decisions.try_recv().unwrap_or_else(|_| "no row".to_owned());
    (decision, lines.join("\n") + "\n")
}

/// Plans twice, because a member's steps depend on its turn in the rollout of its changes.
fn plan_in_turn(
    resource: &dyn Resource,
    request: &PlanRequest<'_>,
) -> Result<Vec<String>, Refusal> {
    let planned = resource.plan(request)?;
    let Some(running) = request.cluster.and_then(ObservedCluster::running) else {
        return Ok(lines(&planned));
    };
    let mut changes = Vec::new();
    if planned.replace.is_some()
        && let Some(listed) = &request.member.unwrap().listed
    {
        let leave = MemberChange::new(MemberChangeKind::Leave, &listed.name, &listed.peer_url);
        changes.push((ChangeRef { object: 0, phase: ChangePhase::Removal }, leave));
    }
    let owner = ChangeRef { object: 0, phase: ChangePhase::CreateOrUpdate };
    changes.extend(planned.member_changes.iter().map(|change| (owner, change.clone())));
    if changes.is_empty() {
        return Ok(lines(&planned));
    }
    let turn = match Rollout::of(running.clone(), changes) {
        Ok(rollout) => rollout.turn(owner),
        Err((_, reason)) => return Ok(vec![format!("unsafe: {reason}")]),
    };
    Ok(lines(&resource.plan(&PlanRequest { turn: Some(&turn), ..*request })?))
}

fn lines(planned: &Planned) -> Vec<String> {
    let step_line = |step: &Step| {
        let host = step.host.as_ref().map_or("local", |host| &host.name);
        format!("{host}: {}", step.op)
    };
    let mut lines = Vec::new();
    lines.extend(planned.warnings.iter().map(|warning| format!("warning: {}", warning.summary)));
    lines.extend(planned.replace.iter().map(|reason| format!("destroyed first: {reason}")));
    for change in &planned.member_changes {
        lines.push(format!("rollout: {} {}", change.member, change.kind));
    }
    if planned.steps.is_empty() {
        lines.push("no steps".to_owned());
    }
    lines.extend(planned.steps.iter().map(step_line));
    for step in planned.rollback.iter().flat_map(|rollback| &rollback.steps) {
        lines.push(format!("rollback on {}", step_line(step)));
    }
    lines
}

/// Has the engine derive the cluster's condition from the probe results.
fn observe(input: &Input<'_>, resource: &dyn Resource) -> ObservedCluster {
    let mut members = BTreeMap::new();
    for member in &input.members {
        let created = bootstrapped(resource, &input.original_config(member));
        let recorded = if member.is_new() { None } else { Some(created) };
        let observed = ObservedMember {
            existing: recorded.clone(),
            recorded,
            configured: Some(propose(resource, &input.config(member), None)),
            probe: input.probe(member),
            ..ObservedMember::default()
        };
        members.insert(addr(member.name), observed);
    }
    let clusters = group_into_clusters(&members, &AllOfType(resource));
    let [mut cluster] = clusters.try_into().unwrap();
    if input.is_restoring {
        cluster.condition = ClusterCondition::Restoring;
    }
    cluster
}

fn addr(name: &str) -> InstanceAddr {
    format!("etcd.member[{name:?}]").parse().unwrap()
}

/// Returns the object that the state has after a member's bootstrap.
fn bootstrapped(resource: &dyn Resource, config: &Value) -> Value {
    let proposed = propose(resource, config, None);
    let empty = ObservedCluster::default();
    let planned = resource.plan(&new_request(config, &proposed, &empty)).unwrap();
    resource.finish(planned.after, &planned.steps, &[])
}

/// Returns what a refresh finds of a member whose files are as the state has them.
fn refreshed(member: &ObservedMember, resource: &dyn Resource) -> Option<Value> {
    let mut attrs = resource.expected(member.existing.clone()?).entries()?.clone();
    if member.probe == Some(ProbeResult::NoData) {
        attrs.insert("data".into(), "empty".into());
    }
    // Only a service has a state.
    let is_stopped = matches!(member.probe, Some(ProbeResult::NoData | ProbeResult::Down(_)));
    if is_stopped && let Some(state) = attrs.get_mut("state") {
        *state = "inactive, enabled".into();
        attrs.insert("is_inactive".into(), true.into());
    }
    Some(Value::object(attrs))
}

/// Completes a member's arguments with the defaults, and with the computed attributes of `prior`.
fn propose(resource: &dyn Resource, config: &Value, prior: Option<&Value>) -> Value {
    Value::object(resource.schema().attrs.iter().map(|attr| {
        let previous = prior.and_then(|prior| prior.attr(attr.name));
        let value = match (config.attr(attr.name), &attr.role) {
            (Some(given), _) => convert(given, &attr.ty),
            (None, Role::Required) => panic!("{} is required", attr.name),
            (None, Role::Optional(default)) => default.clone(),
            (None, _) => previous.cloned().unwrap_or_else(|| Value::unknown(attr.ty.clone())),
        };
        (attr.name, value)
    }))
}

/// Converts an argument to its type. The attributes that a host lacks are null.
fn convert(given: &Value, ty: &Type) -> Value {
    let Type::Object(attrs) = ty else { return given.convert(ty).unwrap() };
    Value::object(attrs.iter().map(|(name, attr)| {
        (name.clone(), given.attr(name).cloned().unwrap_or_else(|| Value::Null(attr.ty.clone())))
    }))
}

fn new_request<'r>(
    config: &'r Value,
    proposed: &'r Value,
    cluster: &'r ObservedCluster,
) -> PlanRequest<'r> {
    PlanRequest {
        config,
        proposed,
        cluster: Some(cluster),
        now: NOW,
        prior: None,
        found: None,
        lost: None,
        replaced: None,
        member: None,
        turn: None,
        in_flight: false,
        renew: false,
        is_part_of_restore: false,
        removed_cas: &[],
        recorded_keys: &[],
        revoked: None,
        missing: &[],
    }
}

/// Reads every object as a member of one type, whatever its address says.
struct AllOfType<'r>(&'r dyn Resource);

impl MemberKeys for AllOfType<'_> {
    fn member_key(&self, _addr: &InstanceAddr, attrs: &Value) -> Option<MemberKey> {
        self.0.membership()?.member_key(attrs)
    }
}
