//! Builders for test plans.

use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::plan::{
    Change, DeleteReason, Drift, OutputChange, Plan, PlannedObject, ReplaceOrder, ReplaceReason,
    TimelineChange, TimelineEntry,
};
use quorate_engine::provider::Planned;
use quorate_engine::quorum::{
    ChangePhase, ChangeRef, Cluster, Member, MemberChange, MemberChangeKind, Rollout,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Step, UnitVerb, WaitCondition};

pub fn plan(objects: impl IntoIterator<Item = PlannedObject>) -> Plan {
    Plan { objects: objects.into_iter().collect(), ..Plan::default() }
}

pub fn addr(text: &str) -> InstanceAddr {
    text.parse().unwrap()
}

pub fn object(name: &str, change: Change) -> PlannedObject {
    PlannedObject::new(addr(name), change)
}

pub fn no_op(name: &str, value: Value) -> PlannedObject {
    object(name, Change::NoOp { object: value })
}

pub fn create(name: &str, after: Value, steps: Vec<Step>) -> PlannedObject {
    object(name, Change::Create { planned: Planned::new(after, steps) })
}

pub fn update(name: &str, before: Value, after: Value, steps: Vec<Step>) -> PlannedObject {
    object(name, Change::Update { before, planned: Planned::new(after, steps) })
}

pub fn replace(name: &str, before: Value, after: Value, because: &[&str]) -> PlannedObject {
    let change = Change::Replace {
        before,
        destroy: vec![remove("infra0", "/etc/a")],
        planned: Planned::new(after, vec![write("infra0", "/etc/b")]),
        because: because
            .iter()
            .map(|text| match text.contains(' ') {
                true => ReplaceReason::Type((*text).to_owned()),
                false => ReplaceReason::Attribute((*text).to_owned()),
            })
            .collect(),
        order: ReplaceOrder::DestroyThenCreate,
    };
    object(name, change)
}

pub fn delete(
    name: &str,
    before: Option<Value>,
    steps: Vec<Step>,
    because: DeleteReason,
) -> PlannedObject {
    object(name, Change::Delete { before, steps, because })
}

pub fn drift_gone(stored: Value) -> Option<Drift> {
    Some(Drift::Gone { stored })
}

pub fn drift_changed(stored: &Value, name: &str, seen: &str) -> Option<Drift> {
    let mut attrs = stored.entries().unwrap().clone();
    attrs.insert(name.into(), seen.into());
    Some(Drift::Changed { stored: stored.clone(), seen: Value::object(attrs) })
}

fn planned(object: &mut PlannedObject) -> &mut Planned {
    match &mut object.change {
        Change::Create { planned }
        | Change::Update { planned, .. }
        | Change::Replace { planned, .. } => planned,
        _ => panic!("nothing is planned"),
    }
}

pub fn note(object: &mut PlannedObject, text: &str) {
    planned(object).notes.push(text.to_owned());
}

/// Adds a rollout that restarts the named members. The last one is the leader.
pub fn restarting(mut plan: Plan, names: &[&str]) -> Plan {
    let member = |name: &&str| Member {
        id: "".into(),
        name: (*name).into(),
        peer_url: "".into(),
        client_url: "".into(),
        is_voter: true,
        is_responding: true,
        is_healthy: true,
        has_leader: true,
        is_leader: names.last() == Some(name),
        is_abandoned: false,
    };
    let before = Cluster { id: "c1".into(), members: names.iter().map(member).collect() };
    let next = |name: &str| MemberChange {
        is_recovery: false,
        is_learner: false,
        kind: MemberChangeKind::Restart,
        member: name.into(),
        peer_url: "".into(),
    };
    let place = |name: &str| {
        let at = plan.objects.iter().position(|object| object.addr.to_string().contains(name));
        at.unwrap()
    };
    let by = |name: &str| ChangeRef { object: place(name), phase: ChangePhase::CreateOrUpdate };
    let moves: Vec<_> = names.iter().map(|name| (by(name), next(name))).collect();
    for (by, next) in &moves {
        planned(&mut plan.objects[by.object]).member_changes = vec![next.clone()];
    }
    plan.rollouts.push(Rollout::of(before, moves).unwrap());
    for stage in 0..names.len() {
        let change = TimelineChange::Member { rollout: 0, stage };
        plan.timeline.push(TimelineEntry { change, may_overlap: false });
    }
    plan
}

pub fn output(plan: &mut Plan, name: &str, before: Option<Value>, after: Option<Value>) {
    plan.outputs.insert(name.into(), OutputChange { before, after });
}

pub fn file(path: &str, content: &str) -> Value {
    Value::object([("content", content.into()), ("mode", "0644".into()), ("path", path.into())])
}

pub fn member(name: &str, version: i64) -> Value {
    Value::object([("name", name.into()), ("version", version.into())])
}

fn on(host: &str, op: Op) -> Step {
    Step::on(&Host { name: host.into(), connection: "{}".into() }, op)
}

pub fn write(host: &str, path: &str) -> Step {
    let op = Op::WriteFile {
        path: path.into(),
        mode: 0o644,
        owner: "root".into(),
        group: "root".into(),
        content: Content::Unknown,
        expect: Expect::Anything,
    };
    on(host, op)
}

pub fn remove(host: &str, path: &str) -> Step {
    on(host, Op::RemoveFile { path: path.into(), expect: Expect::Anything })
}

pub fn make_dir(host: &str, path: &str) -> Step {
    let owner = "root".into();
    let group = "root".into();
    on(host, Op::MakeDir { path: path.into(), mode: 0o755, owner, group })
}

pub fn reload(host: &str) -> Step {
    on(host, Op::DaemonReload)
}

pub fn restart(host: &str, name: &str) -> Step {
    on(host, Op::Unit { name: name.into(), verb: UnitVerb::Restart })
}

pub fn wait(host: &str, what: &str) -> Step {
    on(
        host,
        Op::Await {
            progress: Vec::new(),
            condition: WaitCondition(serde_json::Value::Null),
            what: what.into(),
            asks: vec![],
            limit: Duration::from_secs(120),
            retry: None,
        },
    )
}

pub fn compute(what: &str) -> Step {
    Step::local(Op::Compute { what: what.into() })
}
