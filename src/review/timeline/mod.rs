//! The summary's field `Order`: one list of steps for etcd and Kubernetes, each with what is up.

mod availability;
mod manual;
mod rows;

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::plan::{Plan, TimelineChange};
use quorate_engine::provider::machines::{ApiServerEffect, AppMargin, Disruption, MachineAction};
use quorate_engine::quorum::{Cluster, ClusterCondition, MemberChangeKind, Rollout, Stage};
use quorate_operations::rolling;
use serde::Serialize;

use super::objects::{cluster_name, is_kubeadm, is_member_or_node, text};
use crate::wording::text::{clean, count};

pub use availability::Availability;
pub use manual::load_balancer;

/// The steps of a plan, a restart or a reboot, in order.
#[derive(Default, Serialize)]
#[serde(transparent)]
pub struct Timeline {
    /// The steps.
    pub steps: Vec<TimelineStep>,
}

/// The change of one machine, or something that the user must do.
#[derive(Default, Serialize)]
pub struct TimelineStep {
    /// The name of the member or the node, or `None` for a step of the user.
    pub machine: Option<String>,
    /// What happens, as in `infra0, the leader, restarts`.
    pub description: String,
    /// True if it does not wait for the previous step.
    pub may_overlap: bool,
    /// What happens to the machine's member, if anything.
    #[serde(skip)]
    pub member: Option<MemberChangeKind>,
    /// What happens to its node or its runtime, if anything.
    #[serde(skip)]
    pub node: Option<Disruption>,
    /// The members meanwhile, if it is known which etcd cluster the step concerns.
    pub etcd: Option<Availability>,
    /// The same for the API servers.
    pub api_servers: Option<Availability>,
    /// The app that the step leaves with the fewest ready pods, if it is known to evict any.
    pub app: Option<AppMargin>,
}

impl TimelineStep {
    /// Says what is up of the services that the step changes, and of an `app`.
    fn survival(&self, app: Option<&AppMargin>) -> String {
        let mut parts = Vec::new();
        if self.member.is_some() {
            parts.extend(self.etcd.as_ref().map(Availability::describe_etcd));
        }
        if self.node.is_some() {
            parts.extend(self.api_servers.as_ref().map(Availability::describe_api_servers));
        }
        parts.extend(app.map(describe_app));
        parts.join("; ")
    }
}

impl Timeline {
    /// Returns the steps of a plan.
    pub fn of(plan: &Plan) -> Timeline {
        let manual = manual::ManualSteps::of(plan);
        let mut walk = Walk::new(&plan.disruptions, only_etcd_cluster(plan));
        walk.names_etcd = plan.objects.iter().any(is_kubeadm);
        walk.steps.extend(manual.before.into_iter().map(manual_step));
        for entry in &plan.timeline {
            let mut step = TimelineStep { may_overlap: entry.may_overlap, ..Default::default() };
            match entry.change {
                TimelineChange::Member { rollout, stage } => {
                    let Some(rollout) = plan.rollouts.get(rollout) else { continue };
                    walk.change_member(&mut step, rollout, stage);
                    if plan.rollouts.len() > 1 {
                        step.description += &owner_of(plan, rollout).unwrap_or_default();
                    }
                }
                TimelineChange::Machine(index) => {
                    let Some(disruption) = plan.disruptions.get(index) else { continue };
                    walk.change_node(&mut step, disruption);
                }
            }
            walk.push(step);
        }
        walk.steps.extend(manual.after.into_iter().map(manual_step));
        Timeline { steps: walk.steps }
    }

    /// Returns true if several nodes may be down at once.
    pub fn has_batches(&self) -> bool {
        let takes_node_down = |step: &TimelineStep| {
            step.node.as_ref().is_some_and(|node| node.action != MachineAction::Join)
        };
        self.steps
            .array_windows()
            .any(|[step, next]| next.may_overlap && takes_node_down(step) && takes_node_down(next))
    }

    /// Returns the turns that a rolling restart or reboot has yet to take.
    pub fn of_turns(plan: &rolling::Plan) -> Timeline {
        let disruptions: Vec<Disruption> = plan.disruptions().cloned().collect();
        let mut walk = Walk::new(&disruptions, Some(&plan.rollout.before));
        walk.names_etcd = !disruptions.is_empty();
        let mut previous_round = None;
        for turn in plan.turns.iter().filter(|turn| !turn.is_done()) {
            let may_overlap = previous_round.replace(turn.round) == Some(turn.round);
            let mut step = TimelineStep { may_overlap, ..TimelineStep::default() };
            let mut stages = plan.rollout.stages.iter();
            if let Some(stage) = stages.position(|stage| stage.change.member == turn.name) {
                walk.change_member(&mut step, &plan.rollout, stage);
            }
            if let Some(disruption) = &turn.disruption {
                walk.change_node(&mut step, disruption);
            }
            if step.machine.is_some() {
                walk.push(step);
            }
        }
        Timeline { steps: walk.steps }
    }
}

/// `1 of 2 pods of Deployment default/web up`
pub fn describe_app(AppMargin { up, total, app }: &AppMargin) -> String {
    format!("{up} of {} of {app} up", count(*total, "pod"))
}

fn manual_step(description: String) -> TimelineStep {
    TimelineStep { description, ..TimelineStep::default() }
}

fn only_etcd_cluster(plan: &Plan) -> Option<&Cluster> {
    let conditions: Vec<&ClusterCondition> = plan.conditions.values().collect();
    match conditions[..] {
        [ClusterCondition::Running(cluster)] => Some(cluster),
        _ => None,
    }
}

/// ` (module.events)`
fn owner_of(plan: &Plan, rollout: &Rollout) -> Option<String> {
    let owner = plan.objects.get(rollout.stages.first()?.owner.object)?;
    Some(format!(" ({})", cluster_name(&owner.addr.module)))
}

/// The clusters as the steps so far have left them.
struct Walk<'p> {
    /// `None` unless there is exactly one etcd cluster.
    etcd: Option<&'p Cluster>,
    /// Whether each API server serves, by the name of its cluster and of its node.
    api_servers: BTreeMap<&'p str, BTreeMap<String, bool>>,
    /// True if a machine can be both a member and a node, so that `cp0 restarts` is ambiguous.
    names_etcd: bool,
    steps: Vec<TimelineStep>,
}

impl<'p> Walk<'p> {
    fn new(disruptions: &'p [Disruption], etcd: Option<&'p Cluster>) -> Walk<'p> {
        let mut api_servers = BTreeMap::new();
        for disruption in disruptions {
            if let Some(cluster) = disruption.cluster.as_deref() {
                api_servers.entry(cluster).or_insert_with(|| disruption.api_servers.clone());
            }
        }
        Walk { etcd, api_servers, names_etcd: false, steps: Vec::new() }
    }

    fn change_member(&mut self, step: &mut TimelineStep, rollout: &'p Rollout, index: usize) {
        let Some(stage) = rollout.stages.get(index) else { return };
        let before = rollout.stages[..index].last().map_or(&rollout.before, |last| &last.after);
        let name = &*stage.change.member;
        step.etcd = Some(match stage.change.kind {
            MemberChangeKind::Restart => Availability::of_etcd(before, Some(name)),
            MemberChangeKind::Leave => Availability::of_etcd(&stage.after, None).of_others(),
            // The new member is a learner until its last moment.
            MemberChangeKind::Join => {
                let [old, new] = [before, &stage.after].map(|it| Availability::of_etcd(it, None));
                if new.tolerance < old.tolerance { new } else { old.of_others() }
            }
        });
        step.machine = Some(name.to_owned());
        step.member = Some(stage.change.kind);
        step.description = describe_member_change(rollout, stage);
        if self.names_etcd {
            step.description += " etcd";
        }
        self.etcd = self.etcd.and(Some(&stage.after));
    }

    fn change_node(&mut self, step: &mut TimelineStep, disruption: &Disruption) {
        // A reboot restarts the member anyway.
        if step.member.is_none() || disruption.action == MachineAction::Reboot {
            step.description = disruption.description();
        } else {
            step.description += &format!(", and then {}", disruption.description());
        }
        step.machine.get_or_insert_with(|| disruption.name.clone());
        step.node = Some(disruption.clone());
        step.app = disruption.apps.as_ref().and_then(|apps| apps.least_margin.clone());

        let cluster = disruption.cluster.as_deref();
        let Some(serving) = cluster.and_then(|name| self.api_servers.get_mut(name)) else { return };
        let name = &disruption.name;
        let leaves = disruption.action == MachineAction::Remove;
        if disruption.api_server == ApiServerEffect::Stop {
            if leaves {
                serving.remove(name);
            } else {
                serving.insert(name.clone(), false);
            }
        }
        let mut meanwhile = serving.clone();
        // The steps do not wait for another API server, so none can be counted on.
        if disruption.is_api_down {
            meanwhile.values_mut().for_each(|serves| *serves = false);
        }
        let up = Availability::of_api_servers(&meanwhile);
        let comes_or_goes =
            disruption.api_server != ApiServerEffect::None && !meanwhile.contains_key(name);
        step.api_servers = Some(if comes_or_goes { up.of_others() } else { up });
        // The next step begins only once the API server works.
        if disruption.api_server != ApiServerEffect::None && !leaves {
            serving.insert(name.clone(), true);
        }
    }

    /// Adds a step, with the service that it leaves as it is.
    fn push(&mut self, mut step: TimelineStep) {
        if step.etcd.is_none() {
            step.etcd = self.etcd.map(|cluster| Availability::of_etcd(cluster, None));
        }
        if step.node.is_none() && self.api_servers.len() == 1 {
            step.api_servers = self.api_servers.values().next().map(Availability::of_api_servers);
        }
        self.steps.push(step);
    }
}

/// `infra0, the leader, restarts`
fn describe_member_change(rollout: &Rollout, stage: &Stage) -> String {
    let before = rollout.before.find(&stage.change.member);
    let role = match before {
        // A member that was removed earlier joins as a new member.
        _ if stage.change.kind == MemberChangeKind::Join => "",
        Some(member) if member.is_leader => ", the leader,",
        Some(member) if !member.has_leader => ", which is down,",
        _ => "",
    };
    let action = match (stage.change.kind, before) {
        (MemberChangeKind::Restart, Some(member)) if !member.has_leader => "starts".to_owned(),
        (kind, _) => kind.to_string(),
    };
    format!("{}{role} {action}", clean(&stage.change.member))
}

/// Returns the names of all members and nodes, before and after a plan.
pub fn machine_names(plan: &Plan) -> BTreeSet<&str> {
    let objects = plan.objects.iter().filter(|object| !object.addr.is_on_lost_host());
    let machines = objects.filter(|object| is_member_or_node(object));
    let attributes = machines.filter_map(|object| object.change.after().or(object.change.before()));
    attributes.filter_map(|machine| text(machine, "name").or(text(machine, "node_name"))).collect()
}
