//! Deletes the bindings of the users that a plan removes, and orders the changes of all users.

use quorate_engine::advice::{Argument, Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Job;
use quorate_engine::provider::machines::{ObjectChange, Prerequisite, Protection};

use super::survey::ApiServerCondition;
use super::turns::KubernetesRollout;
use super::{NodePlanner, kind, removal};
use crate::kubeadm::api::bindings::SetBinding;
use crate::kubeadm::resource::{cluster, user};
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::turn::restart;

impl<'a> NodePlanner<'a> {
    /// A revocation must not wait for a long rollout, or fail with it. So the change of a user
    /// waits for the nodes only if no API server is known to serve without them.
    pub(super) fn change_user(&mut self, object: &ObjectChange<'_>) {
        let Some((job, planned)) = object.apply else { return self.remove_user(object) };
        let Some(via) = planned.steps.first().and_then(|step| step.host.as_ref()) else { return };
        let is_initialized_there = removal::setups(self.plan).any(|(setup, host)| {
            let mut clusters = self.plan.objects.iter().filter(|it| kind(it) == cluster::KIND);
            host == via && clusters.any(|cluster| cluster.job == setup)
        });
        if !is_initialized_there && !object.before.is_some_and(user::is_observed) {
            self.wait_for_nodes(job);
        }
    }

    fn remove_user(&mut self, object: &ObjectChange<'_>) {
        // A `removed` block changes nothing, and a restore deletes the binding at its end.
        if object.after.is_some() || object.is_forgotten || self.plan.is_part_of_restore {
            return;
        }
        let Some(name) = object.before.and_then(user::name_of) else { return };
        let Some(rollout) = self.cluster_of(object) else { return };
        // The bindings of a cluster that is destroyed need no step, and its API may be down.
        if !self.existing.cluster_remains(&rollout.cluster.name) {
            return;
        }
        self.survey_request(rollout);
        let Some((via, condition)) = self.lasting_api_server(rollout) else {
            self.result.errors.push(no_api_server(object, &name));
            return;
        };
        if condition != ApiServerCondition::Ready {
            self.wait_for_nodes(object.job);
        }
        let deletion = SetBinding { user: name, binding: None };
        let before = vec![restart::until_ready(&via.host), deletion.step(&via.host)];
        self.result.protections.push((object.job, Protection { before, ..Protection::default() }));
    }

    /// Returns the most useful control plane node among those that the cluster has after the plan.
    fn lasting_api_server(
        &self,
        rollout: &'a KubernetesRollout,
    ) -> Option<(&'a NodeHost, ApiServerCondition)> {
        let mut candidates = Vec::new();
        for node in rollout.cluster.control_planes() {
            if self.existing.on(&node.host).is_some_and(|existing| existing.stays) {
                candidates.push((node, rollout.survey.api_server(node)));
            }
        }
        let joining = rollout.joining.iter().filter(|node| node.is_control_plane);
        candidates.extend(joining.map(|node| (node, ApiServerCondition::Unknown)));
        candidates.retain(|(_, condition)| *condition != ApiServerCondition::Unreachable);
        candidates.into_iter().min_by_key(|(_, condition)| *condition)
    }

    fn wait_for_nodes(&mut self, job: Job) {
        for object in self.plan.objects.iter().filter(|it| kind(it).starts_with("kubeadm_")) {
            if let Some((needs, _)) = object.apply {
                self.result.prerequisites.push(Prerequisite { job, needs });
            }
        }
    }
}

fn no_api_server(object: &ObjectChange<'_>, name: &str) -> Diagnostic {
    let detail = format!(
        "No control plane node is reachable, so the binding of {name} cannot be deleted. Nothing \
         was changed."
    );
    let without = Quorate::Apply.with(Argument::Exclude(object.addr.to_string()));
    let help = help!(
        "Bring a node back, and apply again. To make the other changes first, run: {}",
        without.scope(Scope::AsWritten)
    );
    Diagnostic::external("Cannot revoke the user", detail).help(help)
}
