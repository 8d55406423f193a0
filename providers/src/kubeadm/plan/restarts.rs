//! Orders and describes the restarts that have their gates and their rollback already, because
//! their resource type knows that it is on a node.

use quorate_engine::plan::Job;
use quorate_engine::provider::machines::{MachineTurn, ObjectChange, Prerequisite};
use quorate_engine::world::{Host, Step};

use super::phases::{Phase, Place};
use super::{NodePlanner, changes_hosts, kind, report, restarted_program};
use crate::kubeadm::commands::node::sets_up_node;
use crate::kubeadm::resource::node_config;

impl NodePlanner<'_> {
    /// Gives a turn to a change of etcd that restarts API servers.
    pub(super) fn follow_etcd(&mut self, object: &ObjectChange<'_>) {
        let Some((job, planned)) = object.apply else { return };
        if self.restarts_node(&planned.steps) {
            self.add_turn(Place::anywhere_in(Phase::Etcd), MachineTurn::of(job));
            self.describe_restarts(object, job, &planned.steps);
        }
    }

    /// Gives a turn to a `kubeadm_node` that changes its host.
    pub(super) fn change_settings(&mut self, node: &ObjectChange<'_>) {
        let Some((job, planned)) = node.apply else { return };
        let Some(seen) = node.before.or(node.found) else { return };
        let Some(host) = Host::of_object(&planned.after) else { return };
        // Its waits belong to a join or an upgrade.
        if !changes_hosts(node) {
            return;
        }
        let place = self.place(Phase::Settings, &host, node_config::precedence(seen));
        self.add_turn(place, MachineTurn::of(job));
        self.describe_restarts(node, job, &planned.steps);
        self.result.reports.extend(report::new_settings(node));
        if self.plan.is_renewal_only {
            self.renew_etcd_first(job);
        }
    }

    /// An API server cannot become ready while a certificate of etcd, or its own for etcd, has
    /// expired.
    fn renew_etcd_first(&mut self, job: Job) {
        let others = self.plan.objects.iter();
        let others =
            others.filter(|object| !["kubeadm_node", "kubeadm_join"].contains(&kind(object)));
        let renewals = others.map(|object| Prerequisite { job, needs: object.job });
        self.result.prerequisites.extend(renewals);
    }

    /// Gives a turn to a `kubeadm_join` that restarts its kubelet to get a new Node object.
    pub(super) fn register_again(&mut self, join: &ObjectChange<'_>) {
        let Some((job, planned)) = join.apply else { return };
        if planned.steps.iter().any(sets_up_node) || !self.restarts_node(&planned.steps) {
            return;
        }
        self.add_turn(Place::anywhere_in(Phase::Registration), MachineTurn::of(job));
        self.describe_restarts(join, job, &planned.steps);
    }

    fn restarts_node(&self, steps: &[Step]) -> bool {
        let restarts = steps.iter().filter(|step| restarted_program(step).is_some());
        restarts.filter_map(|step| step.host.as_ref()).any(|host| self.node_on(host).is_some())
    }

    /// Records what a job restarts on each host.
    pub(super) fn describe_restarts(
        &mut self,
        object: &ObjectChange<'_>,
        job: Job,
        steps: &[Step],
    ) {
        for steps in steps.chunk_by(|first, next| first.host == next.host) {
            let programs: Vec<String> = steps.iter().filter_map(restarted_program).collect();
            if programs.is_empty() {
                continue;
            }
            let Some(host) = steps.first().and_then(|step| step.host.as_ref()) else { continue };
            let Some((rollout, node)) = self.node_on(host) else { continue };
            let mut disruption = rollout.describe_restart(node, programs, steps);
            disruption.objects.push(object.addr.clone());
            self.result.disruptions.push((job, disruption));
        }
    }
}
