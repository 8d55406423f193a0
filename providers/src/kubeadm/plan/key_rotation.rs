//! Decides whether a step of a rotation may begin, and names those who must act on it.
//!
//! These rules judge the state and the cluster, and not the objects of the plan. So `-target` gets
//! around none of them.

use std::collections::BTreeMap;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::ObjectChange;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_transport::sh::quote;

use super::turns::KubernetesRollout;
use super::{NodePlanner, kind};
use crate::kubeadm::api::drain::first_few;
use crate::kubeadm::api::trust::holders::{KeyHolders, OutdatedPods};
use crate::kubeadm::resource::cluster::generations::{GenerationAttrs, LastStep};
use crate::kubeadm::resource::node_config::NodeAttrs;
use crate::kubeadm::resource::{key_rotation, user};
use crate::kubeadm::spec::rotation::{RotationStep, apply_first, names_of};

/// The most namespaces whose pods an error names.
const MAX_NAMESPACES: usize = 20;
/// The most owners in one command. The next plan names the others.
const MAX_OWNERS: usize = 50;
/// The most legacy token Secrets for which a warning has a command.
const MAX_SECRETS: usize = 10;
/// The patch after which the controller manager puts a new token into such a Secret.
const NO_TOKEN: &str = r#"{"data":{"token":null}}"#;

/// A node, as the state has it.
struct StoredNode {
    name: String,
    is_control_plane: bool,
    is_missing: bool,
    authorities: Vec<String>,
}

impl NodePlanner<'_> {
    /// Checks the step that a `kubeadm_cluster` begins, if it begins one.
    pub(super) fn begin_rotation_step(&mut self, cluster: &ObjectChange<'_>) {
        let Some((before, after)) = cluster.before.zip(cluster.after) else { return };
        let Some(begun) = LastStep::begun_by(before, after) else { return };
        let Some(rollout) = self.cluster_of(cluster) else { return };
        // Everything still trusts the keys of the step before, so going back needs no check.
        let goes_back = LastStep::of(before).is_some_and(|last| last.before == begun.after);
        let needs_pods = begun.step == RotationStep::Sign && !goes_back;
        self.survey_request(rollout).reads_key_holders = Some(needs_pods);

        let nodes = self.stored_nodes(cluster.addr);
        if !goes_back && let Err(error) = self.check_previous_step(cluster, before, &nodes) {
            return self.result.errors.push(error);
        }
        match &rollout.survey.key_holders {
            Some(Ok(holders)) => {
                self.result.errors.extend(outdated_pods(holders));
                self.result.warnings.extend(token_secrets(holders, begun.step));
            }
            Some(Err(why)) if !goes_back => self.result.errors.push(unread(why)),
            Some(Err(_)) | None => {}
        }
        self.result.warnings.push(kubeconfigs(&self.stored_users(cluster.addr), begun.step));
        self.result.warnings.extend(other_workers(rollout, begun.step));
        self.result.warnings.extend(missing_workers(&nodes, begun.step));
    }

    /// Describes the restarts with which a step ends.
    pub(super) fn end_rotation_step(&mut self, object: &ObjectChange<'_>) {
        let Some((job, planned)) = object.apply else { return };
        self.describe_restarts(object, job, &planned.steps);
    }

    fn stored_beside(&self, cluster: &InstanceAddr, kind: &str) -> Vec<Value> {
        let stored = (self.plan.stored)(&[kind]).into_iter();
        stored.filter(|(addr, _)| addr.module == cluster.module).map(|(_, object)| object).collect()
    }

    fn stored_users(&self, cluster: &InstanceAddr) -> Vec<String> {
        self.stored_beside(cluster, user::KIND).iter().filter_map(user::name_of).collect()
    }

    fn stored_nodes(&self, cluster: &InstanceAddr) -> Vec<StoredNode> {
        let node = |object: &Value| {
            Some(StoredNode {
                name: NodeAttrs::of(object).node_name()?,
                is_control_plane: NodeAttrs::of(object).address().is_some(),
                is_missing: self.plan.unusable.contains(&Host::of_object(object)?),
                authorities: names_of(object),
            })
        };
        self.stored_beside(cluster, "kubeadm_node").iter().filter_map(node).collect()
    }

    /// Fails if the step before has not reached a node that works now, and that this one would
    /// cut off. A worker that lacks the CA which signs is cut off already.
    fn check_previous_step(
        &self,
        cluster: &ObjectChange<'_>,
        before: &Value,
        nodes: &[StoredNode],
    ) -> Result<(), Diagnostic> {
        let current = names_of(before);
        let works = |node: &StoredNode| !node.is_missing && node.authorities.contains(&current[0]);
        let behind = nodes.iter().filter(|node| node.authorities != current);
        let behind = behind.filter(|node| node.is_control_plane || works(node));
        let mut names: Vec<String> = behind.map(|node| node.name.clone()).collect();
        names.extend(self.nodes_with_other_files(cluster, before));
        names.sort();
        names.dedup();
        let rotation = self.stored_beside(cluster.addr, key_rotation::KIND);
        let is_interrupted = self.plan.objects.iter().any(|object| {
            let is_own = object.addr.module == cluster.addr.module;
            is_own && kind(object) == key_rotation::KIND && object.is_unfinished
        });
        let what = if !names.is_empty() {
            format!("has not reached {}", first_few(names))
        } else if is_interrupted || !key_rotation::is_finished(before, rotation.first()) {
            "has not ended".to_owned()
        } else {
            return Ok(());
        };
        let detail = format!(
            "The previous step {what}, so this one could cut off nodes or pods. Nothing was \
             changed."
        );
        let error = Diagnostic::error("Previous step of the rotation is unfinished", detail);
        Err(apply_first(error, &current, ", until the plan is empty"))
    }

    /// Returns the control plane nodes whose files have drifted from the last step.
    fn nodes_with_other_files(&self, cluster: &ObjectChange<'_>, before: &Value) -> Vec<String> {
        let Some(generations) = GenerationAttrs::of(before).generations() else {
            return Vec::new();
        };
        let expected = generations.cas_of(&names_of(before)).unwrap_or_default();
        // An older state does not know that the nodes have had this step.
        let next = cluster.after.and_then(|after| generations.cas_of(&names_of(after)));
        let has_drifted = |node: &Value| {
            let trust = NodeAttrs::of(node).condition().and_then(|condition| condition.trust);
            trust.is_some_and(|it| !it.agrees_with(&expected) && Some(it.cas) != next)
        };
        let objects = self.plan.objects.iter().filter(|object| {
            kind(object) == "kubeadm_node" && object.addr.module == cluster.addr.module
        });
        let refreshed = objects.filter_map(|object| object.before);
        let drifted =
            refreshed.filter(|node| NodeAttrs::of(node).address().is_some() && has_drifted(node));
        drifted.filter_map(|node| NodeAttrs::of(node).node_name()).collect()
    }
}

fn unread(why: &str) -> Diagnostic {
    let detail = format!(
        "Quorate cannot tell which pods and tokens this step would break: {}. Nothing was changed.",
        why.trim_end_matches('.')
    );
    let help = help!(
        "Keep `certificate_authorities` as it was until `{}` shows a working API server.",
        Quorate::Status
    );
    Diagnostic::external("Cannot read the cluster before a rotation", detail).help(help)
}

fn outdated_pods(holders: &KeyHolders) -> Option<Diagnostic> {
    let by_namespace: &BTreeMap<String, OutdatedPods> = &holders.outdated_pods;
    if by_namespace.is_empty() {
        return None;
    }
    let mut rows = String::new();
    let mut commands = String::new();
    for (namespace, OutdatedPods { names, owners, others }) in
        by_namespace.iter().take(MAX_NAMESPACES)
    {
        rows += &format!("\n  - {namespace}: {}", first_few(names.iter().cloned().collect()));
        for (verb, objects) in [("rollout restart", owners), ("delete pod", others)] {
            let objects: Vec<&str> = objects.iter().take(MAX_OWNERS).map(String::as_str).collect();
            if !objects.is_empty() {
                commands += &format!("\n  kubectl -n {namespace} {verb} {}", objects.join(" "));
            }
        }
    }
    if by_namespace.len() > MAX_NAMESPACES {
        rows += &format!("\n  - pods in {} more namespaces", by_namespace.len() - MAX_NAMESPACES);
    }
    let detail = format!(
        "These pods have a container that started before the new CA was trusted. It may trust only \
         the old one, and would then lose the API in this step:{rows}\nNothing was changed."
    );
    let help = help!(
        "Restart them with the commands below. A pod that you delete comes back only if something \
         owns it. Once the old pods are gone, run `{}` again.{commands}",
        Quorate::Apply.scope(Scope::SameRun)
    );
    Some(Diagnostic::error("Pods may not trust the new CA", detail).help(help))
}

fn token_secrets(holders: &KeyHolders, step: RotationStep) -> Option<Diagnostic> {
    // Until the last step, the key that signs is the one that goes.
    let doomed = holders.token_secrets.iter();
    let doomed = doomed.filter(|secret| secret.is_from_signer != (step == RotationStep::Remove));
    let names: Vec<String> = doomed.map(|secret| secret.name.clone()).collect();
    if names.is_empty() {
        return None;
    }
    let mut commands = String::new();
    for (namespace, name) in names.iter().take(MAX_SECRETS).filter_map(|it| it.split_once('/')) {
        let (namespace, name) = (quote(namespace), quote(name));
        commands += &format!("\n  kubectl -n {namespace} patch secret {name} -p '{NO_TOKEN}'");
    }
    if names.len() > MAX_SECRETS {
        commands += "\nThis lists all of them:\n  kubectl get secrets --all-namespaces \
                     --field-selector=type=kubernetes.io/service-account-token";
    }
    let when = if step == RotationStep::Remove { "this step" } else { "step 3" };
    let detail = format!(
        "Kubernetes never renews the tokens in these Secrets, so they stop working in {when}: {}.",
        first_few(names)
    );
    let help = format!(
        "After step 2, have each token issued again, and give it to those who use it:{commands}"
    );
    Some(Diagnostic::warning("Legacy tokens stop working", detail).help(help))
}

fn kubeconfigs(users: &[String], step: RotationStep) -> Diagnostic {
    let whose = match users {
        [] => "All kubeconfigs".to_owned(),
        _ => format!("The kubeconfigs of {}", first_few(users.to_vec())),
    };
    let detail = match step {
        RotationStep::Trust => {
            format!(
                "{whose} from before this step trust only the old CA, and stop working in step 2."
            )
        }
        RotationStep::Sign => format!(
            "{whose} stop working in this step if they are from before step 1, and otherwise in \
             step 3."
        ),
        RotationStep::Remove => {
            format!("{whose} stop working in this step, unless they were saved after step 2.")
        }
    };
    let save = Quorate::KubernetesKubeconfig.with("FILE");
    let save = if users.len() > 1 { save.with("-user=NAME") } else { save };
    let when = match step {
        RotationStep::Trust => "after this step, and again after step 2",
        RotationStep::Sign => "after this step",
        RotationStep::Remove => "now",
    };
    let help = help!("Save new files {when}: {}", save);
    Diagnostic::warning("People need new kubeconfigs", detail).help(help)
}

fn other_workers(rollout: &KubernetesRollout, step: RotationStep) -> Option<Diagnostic> {
    let is_own = |name: &&String| rollout.cluster.nodes.iter().any(|node| node.name == **name);
    let others = rollout.survey.registered.keys().filter(|name| !is_own(name));
    let names: Vec<String> = others.cloned().collect();
    if names.is_empty() {
        return None;
    }
    let consequence = match step {
        RotationStep::Trust => "They lose the API in step 2",
        RotationStep::Sign => "Those that joined before step 1 lose the API in this step",
        RotationStep::Remove => {
            "Those that joined before step 2 lose the API in this step, and all go on accepting \
             the old CA"
        }
    };
    let detail = format!(
        "Quorate has not joined these nodes, and gives them no keys: {}. {consequence}.",
        first_few(names)
    );
    let help = "Add them to `workers` and import them, or join them again after each step.";
    Some(Diagnostic::warning("Other workers keep the old keys", detail).help(help))
}

fn missing_workers(nodes: &[StoredNode], step: RotationStep) -> Option<Diagnostic> {
    let missing = nodes.iter().filter(|node| node.is_missing && !node.is_control_plane);
    let names: Vec<String> = missing.map(|node| node.name.clone()).collect();
    if names.is_empty() || step == RotationStep::Trust {
        return None;
    }
    let detail = format!(
        "This step does not reach {}. A worker that misses two steps is cut off from the API, and \
         one that misses the last goes on accepting the old CA.",
        first_few(names)
    );
    let help = help!(
        "As soon as a worker is back, run `{}`, which brings it up to date.",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    Some(Diagnostic::warning("Workers miss a step of the rotation", detail).help(help))
}
