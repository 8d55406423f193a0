//! How `kubeadm_cluster` begins a step of a rotation, and keeps the generations of its keys.
//!
//! A step first changes the keys in the state, before any node gets them. So no node has a key that
//! the state lacks, and a node that joins or is rebuilt halfway gets what the others will have.
//! Each `kubeadm_node` then follows, and `kubernetes_key_rotation` ends the step.

use std::collections::BTreeMap;
use std::error::Error;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Env, PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Op, Step};
use time::OffsetDateTime;

use super::{Captured, ControlPlaneAttrs, SCHEMA, declared_version};
use crate::attrs;
use crate::attrs::typed::{Names, attributes};
use crate::kubeadm::observe::capture::{CaptureSummary, ObservedNode};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::emulation::EmulationAttrs;
use crate::kubeadm::spec::generations::{Generation, Generations};
use crate::kubeadm::spec::keys::{CA, Capture, ControlPlaneKeys, PKI};
use crate::kubeadm::spec::rotation::{self, INPUT, RotationStep, apply_first, names_of};
use crate::tls::bundle;

/// Why nothing of a rotation happens while a control plane node is missing.
pub(crate) const ALL_MUST_RESPOND: &str = "The rotation of the Kubernetes keys waits for all \
    control plane nodes, because one that returns with the old CA would let the old keys in again. \
    Start that node, or remove it.";

attributes! {
    /// The rotations of a cluster's keys. All are null until the first one begins.
    pub(crate) struct GenerationAttrs {
        /// The certificates and public keys of all generations. Unknown until a new one exists.
        computed generations: Option<Generations> [bookkeeping()],
        /// The certificate of the cluster CA that signs, which every plan knows.
        computed signing_ca_pem: Option<String> [bookkeeping()],
        /// The names from before the last step.
        computed previous_authorities: Option<Vec<String>> [bookkeeping()],
        /// The number of steps that have begun.
        computed rotation_steps: Option<i64> [bookkeeping()],
        /// The name of a control plane node whose CAs no step explains.
        computed node_with_unknown_cas: Option<String> [volatile()],
    }
}

/// The step that a cluster has begun last. It may be unfinished.
pub struct LastStep {
    /// Which one it is.
    pub step: RotationStep,
    /// Counts all steps of all rotations.
    pub(crate) count: i64,
    /// The names before it.
    pub before: Vec<String>,
    /// The names after it.
    pub after: Vec<String>,
}

impl LastStep {
    /// Reads a `kubeadm_cluster`. Returns `None` until its first rotation.
    pub fn of(cluster: &Value) -> Option<LastStep> {
        let record = GenerationAttrs::of(cluster);
        let (before, after) = (record.previous_authorities()?, names_of(cluster));
        let step = RotationStep::between(&before, &after)?;
        Some(LastStep { step, count: record.rotation_steps()?, before, after })
    }

    /// Returns the step that the change of a `kubeadm_cluster` begins, if any.
    pub fn begun_by(before: &Value, after: &Value) -> Option<LastStep> {
        let earlier = GenerationAttrs::of(before).rotation_steps();
        LastStep::of(after).filter(|step| Some(step.count) != earlier)
    }
}

/// Returns true if the state owns the keys of a `kubeadm_cluster`, as it does after a rotation.
pub fn owns_keys(cluster: &Value) -> bool {
    GenerationAttrs::of(cluster).signing_ca_pem().is_some()
}

/// Returns true if a node has the CAs of the last step, of the one before, or older ones. Any
/// others mean that the state is outdated, or that somebody has replaced the keys by hand.
fn is_explained(cluster: &Value, cas: &[String]) -> bool {
    let record = GenerationAttrs::of(cluster);
    let Some(generations) = record.generations() else { return true };
    let recorded = generations.trusted.iter().map(|it| it.name.clone()).collect();
    let lists = [recorded, names_of(cluster), record.previous_authorities().unwrap_or_default()];
    cas.is_empty()
        || generations.has_removed_any(cas)
        || lists.iter().any(|names| generations.cas_of(names).as_deref() == Some(cas))
}

/// Leaves the keys that the state owns out of a comparison. Nodes differ in them during each step.
pub(super) fn omit_owned_keys(
    cluster: &Value,
    nodes: &mut BTreeMap<String, ObservedNode>,
    captured: &mut Option<CaptureSummary>,
) {
    if !owns_keys(cluster) {
        return;
    }
    // Those of another cluster's node stay, so that it is still recognized as one.
    let own = nodes.values_mut().filter(|node| is_explained(cluster, node.cas()));
    for summary in own.map(|node| &mut node.summary).chain(captured) {
        let keys = summary.files.iter_mut().filter(|(path, _)| PKI.contains(&path.as_str()));
        keys.for_each(|(_, digest)| digest.clear());
    }
}

/// Returns the name of a node whose CAs are not explained.
pub(super) fn node_with_unknown_cas(
    cluster: &Value,
    nodes: &BTreeMap<String, ObservedNode>,
) -> Option<String> {
    let (name, _) = nodes.iter().find(|(_, node)| !is_explained(cluster, node.cas()))?;
    Some(name.clone())
}

/// Says why no node gets keys from the state. They could be the ones that a rotation has removed.
pub(crate) fn unknown_cas(node: &str) -> Diagnostic {
    let detail = format!(
        "{CA} on {node} has other CAs than the state, which owns the keys since their first \
         rotation. No node gets keys from this state, and no control plane node joins."
    );
    let help = help!(
        "If the state is older than the last rotation, use a newer copy: `{}`. Otherwise \
         reinstall {node}, or give it the files from `{}`.",
        Quorate::StateRecover,
        Quorate::KubernetesExportKeys.with("DIR")
    );
    Diagnostic::error("Node has unknown CAs", detail).help(help)
}

/// What the rest of the plan has found out about the cluster.
pub(super) struct Surroundings {
    /// True if `kubeadm init` runs.
    pub initializes: bool,
    /// True if the state has the keys that all nodes have, and no control plane node comes or goes.
    pub is_settled: bool,
    /// True if a configured control plane node is unreachable or excluded.
    pub lacks_node: bool,
}

/// Adds the step that the configuration asks for to a `planned` change, or refuses it.
pub(super) fn plan(
    request: &PlanRequest<'_>,
    surroundings: &Surroundings,
    planned: &mut Planned,
) -> Result<(), Refusal> {
    let refusal = |error| Refusal::of(INPUT, error);
    let wanted = names_of(request.proposed);
    let Some(prior) = request.prior.filter(|prior| Captured::of(prior).summary().is_some()) else {
        return plan_first_capture(&wanted, surroundings, planned).map_err(refusal);
    };
    let current = names_of(prior);
    if wanted == current {
        return check_no_upgrade_between_steps(request.proposed, prior).map_err(refusal);
    }
    if request.is_part_of_restore || surroundings.initializes {
        return Err(refusal(step_in_recovery(&current)));
    }
    if let Some(name) = wanted.iter().find(|name| was_removed(prior, name)) {
        return Err(refusal(removed_name(name, &current)));
    }
    let step = RotationStep::between(&current, &wanted)
        .ok_or_else(|| refusal(rotation::skipped_step(&current, &wanted)))?;
    if !has_private_keys(prior, &wanted[0]) {
        return Err(refusal(lost_keys(&wanted[0], &current)));
    }
    if surroundings.lacks_node {
        *planned = Planned::held_back(request, ALL_MUST_RESPOND);
        return Ok(());
    }
    if let Some(node) = GenerationAttrs::of(&planned.after).node_with_unknown_cas() {
        return Err(refusal(unknown_cas(&node)));
    }
    check_step_is_alone(request.proposed, prior, surroundings).map_err(refusal)?;
    if step != RotationStep::Remove {
        check_no_own_files(&Declared::of(request.proposed)?).map_err(refusal)?;
    }
    begin(step, prior, planned);
    Ok(())
}

/// Two names are right only if the state was lost between the steps of a rotation.
fn plan_first_capture(
    wanted: &[String],
    surroundings: &Surroundings,
    planned: &mut Planned,
) -> Result<(), Diagnostic> {
    let [first, _] = wanted else { return Ok(()) };
    if surroundings.initializes {
        let detail = "A new cluster has one generation of keys. Nothing was changed.";
        let error = Diagnostic::error("New cluster has nothing to rotate", detail);
        return Err(apply_first(error, std::slice::from_ref(first), ""));
    }
    if attrs::any_unknown(&planned.after, &[Names::<Captured>::sealed_keys]) {
        let unknown =
            [Names::<GenerationAttrs>::generations, Names::<GenerationAttrs>::signing_ca_pem];
        planned.after = attrs::with_unknown(&planned.after, &SCHEMA, &unknown);
    }
    Ok(())
}

fn was_removed(cluster: &Value, name: &str) -> bool {
    let generations = GenerationAttrs::of(cluster).generations();
    generations.is_some_and(|all| all.removed.iter().any(|generation| generation.name == name))
}

/// A revert of the last commit must not let the holders of the old keys back in.
fn removed_name(name: &str, current: &[String]) -> Diagnostic {
    let detail = format!(
        "The keys named {name} were removed, and Quorate never trusts them again. Nothing was \
         changed."
    );
    let help = format!(
        "Keep {INPUT} = {current:?}. Give a client that is locked out a new kubeconfig or token. \
         For another rotation, append a name that this cluster has never had."
    );
    Diagnostic::error("Cannot trust removed keys", detail).help(help)
}

/// Returns false for a generation whose private keys were lost with an earlier state.
pub(crate) fn has_private_keys(cluster: &Value, name: &str) -> bool {
    let generations = GenerationAttrs::of(cluster).generations();
    generations.is_none_or(|all| all.named(name).is_none_or(|it| it.has_private_keys))
}

fn lost_keys(name: &str, current: &[String]) -> Diagnostic {
    let detail =
        format!("The private keys of {name} were lost with an earlier state. Nothing was changed.");
    let error = Diagnostic::error("Cannot sign with lost keys", detail);
    apply_first(error, &current[..1], ". Then append another name")
}

fn step_in_recovery(current: &[String]) -> Diagnostic {
    let detail = "A restore or a rebuild gives the nodes the keys that the state has. Nothing was \
                  changed.";
    let help = format!("Set {INPUT} = {current:?} until the cluster works again.");
    Diagnostic::error("Cannot rotate the keys during a recovery", detail).help(help)
}

fn changes_version(wanted: &Value, prior: &Value) -> bool {
    let running = Captured::of(prior).summary().map(|summary| summary.version);
    let is_soaking = EmulationAttrs::of(wanted).emulating_version().is_some();
    is_soaking || declared_version(wanted).is_some_and(|declared| Some(declared) != running)
}

/// The way back from an upgrade is its snapshot, and kubeadm would write one CA into kubeconfigs.
fn check_no_upgrade_between_steps(wanted: &Value, prior: &Value) -> Result<(), Diagnostic> {
    let is_new_version = declared_version(wanted) != declared_version(prior)
        || EmulationAttrs::of(wanted).emulating_version().is_some();
    if names_of(prior).len() == 1 || !is_new_version || !changes_version(wanted, prior) {
        return Ok(());
    }
    let detail =
        format!("The cluster has two generations of keys in {INPUT}. Nothing was changed.");
    let help = "Keep the version of Kubernetes until the rotation has only one name left.";
    Err(Diagnostic::error("Cannot upgrade Kubernetes during a rotation", detail).help(help))
}

fn check_step_is_alone(
    wanted: &Value,
    prior: &Value,
    surroundings: &Surroundings,
) -> Result<(), Diagnostic> {
    let current = names_of(prior);
    if changes_version(wanted, prior) {
        let detail = "An upgrade of Kubernetes is declared, and not complete. Nothing was changed.";
        let error = Diagnostic::error("Cannot combine a rotation with an upgrade", detail);
        if current.len() > 1 {
            return Err(error.help("Keep the version of Kubernetes until the rotation has ended."));
        }
        return Err(apply_first(error, &current, ", until the upgrade is complete"));
    }
    let names = |object| ControlPlaneAttrs::of(object).nodes().map(BTreeMap::into_keys);
    let has_same_nodes = names(wanted).into_iter().flatten().eq(names(prior).into_iter().flatten());
    if !surroundings.is_settled || !has_same_nodes {
        let detail = "A step needs control plane nodes that all have the keys in the state, and \
                      that all stay. Nothing was changed.";
        let error = Diagnostic::error("Cannot rotate the keys while the nodes change", detail);
        return Err(apply_first(error, &current, ", until the plan is empty"));
    }
    Ok(())
}

fn check_no_own_files(declared: &Declared) -> Result<(), Diagnostic> {
    let Some(setting) = declared.own_key_file() else { return Ok(()) };
    let detail = format!(
        "`{setting}` names another file than kubeadm's, which a rotation would not update. Nothing \
         was changed."
    );
    let help = "Remove that setting until the rotation has ended.";
    Err(Diagnostic::error("Cannot rotate keys in other files", detail).help(help))
}

fn begin(step: RotationStep, prior: &Value, planned: &mut Planned) {
    let (before, after) = (names_of(prior), names_of(&planned.after));
    let recorded = GenerationAttrs::of(prior);
    let mut unknown = vec![
        Names::<Captured>::ca_certificate_pem,
        Names::<Captured>::sealed_keys,
        Names::<Captured>::summary,
    ];
    let mut generations = recorded.generations();
    let mut signer = Captured::of(prior).ca_certificate_pem();
    let mut what = "give the keys in the state their new roles".to_owned();
    if step == RotationStep::Trust {
        unknown.push(Names::<GenerationAttrs>::generations);
        what = format!("generate the CAs and the service account key of {}", after[1]);
    } else if let Some(generations) = &mut generations {
        generations.arrange(&after);
        signer = generations.trusted.first().map(|generation| generation.ca.clone());
    }
    planned.steps.push(Step { host: None, op: Op::Compute { what }, effects: Vec::new() });
    planned.notes.push(step.describe(&before, &after));
    planned.unseals = Captured::of(prior).sealed_keys().map(Value::from);
    let record = [
        GenerationAttrs::generations(generations),
        GenerationAttrs::signing_ca_pem(signer.as_deref().and_then(bundle::first)),
        GenerationAttrs::previous_authorities(before),
        GenerationAttrs::rotation_steps(recorded.rotation_steps().unwrap_or(0) + 1),
    ];
    planned.after = attrs::with_unknown(&attrs::with(&planned.after, record), &SCHEMA, &unknown);
}

/// Gives the state the keys of the step that a planned object begins, if it begins one.
pub(super) fn realize(after: Value, prior: &Value, env: &dyn Env) -> Result<Value, Refusal> {
    let Some(begun) = LastStep::begun_by(prior, &after) else { return Ok(after) };
    let Some(mut capture) = super::unseal(prior, env)? else { return Ok(after) };
    let declared = Declared::of(&after)?;
    let generations =
        take_step(&begun, prior, &mut capture, &declared, env.now()).map_err(|why| {
            let detail = format!("{why}. Nothing was changed.");
            apply_first(Diagnostic::error("Cannot rotate the keys", detail), &begun.before, "")
        })?;
    let mut summary = Captured::of(prior).summary();
    if let Some(summary) = &mut summary {
        describe_owned_keys(&capture.keys, summary);
    }
    let realized = [
        GenerationAttrs::generations(generations),
        Captured::ca_certificate_pem(capture.keys.pki.get(CA).cloned()),
        Captured::sealed_keys(capture.seal(env)?),
        Captured::summary(summary),
    ];
    Ok(attrs::with(&after, realized))
}

fn take_step(
    LastStep { step, before, after, .. }: &LastStep,
    prior: &Value,
    capture: &mut Capture,
    declared: &Declared,
    now: i64,
) -> Result<Generations, Box<dyn Error>> {
    let mut generations = match GenerationAttrs::of(prior).generations() {
        Some(recorded) => recorded,
        None => {
            let (first, keys) = Generation::of_files(&before[0], &capture.keys.pki)
                .ok_or("The state lacks one of the cluster's keys")?;
            capture.generations.insert(first.name.clone(), keys);
            Generations { trusted: vec![first], removed: Vec::new() }
        }
    };
    if *step == RotationStep::Trust {
        let now = OffsetDateTime::from_unix_timestamp(now)?;
        let (new, keys) =
            Generation::create(&after[1], declared.key_algorithm(), now, declared.ca_lifetime())?;
        capture.generations.insert(new.name.clone(), keys);
        generations.trusted.push(new);
    }
    generations.arrange(after);
    let keys = capture.generations.get(&after[0]).ok_or("The state lacks the keys that sign")?;
    capture.keys.pki.extend(generations.files(keys));
    Ok(generations)
}

fn describe_owned_keys(keys: &ControlPlaneKeys, summary: &mut CaptureSummary) {
    let owned = keys.digests().into_iter().filter(|(path, _)| PKI.contains(&path.as_str()));
    summary.files.extend(owned);
}

/// Puts the keys that the state owns in the place of those that a capture has `read`.
pub(super) fn keep_owned_keys(
    previous: &Capture,
    read: &mut ControlPlaneKeys,
    summary: &mut CaptureSummary,
) {
    if previous.generations.is_empty() {
        return;
    }
    let owned = previous.keys.pki.iter().filter(|(path, _)| PKI.contains(&path.as_str()));
    read.pki.extend(owned.map(|(path, text)| (path.clone(), text.clone())));
    describe_owned_keys(read, summary);
}

/// Finds the two generations in the first `capture` of a cluster that is between two steps. The
/// nodes have only the private keys of the one that signs.
pub(super) fn take_over(after: Value, capture: &mut Capture) -> Result<Value, Diagnostic> {
    let [first, second] = &names_of(&after)[..] else { return Ok(after) };
    if !capture.generations.is_empty() {
        return Ok(after);
    }
    let found = Generation::of_files(first, &capture.keys.pki);
    let Some((trusted, keys)) = found.and_then(|(both, keys)| Some((both.split(second)?, keys)))
    else {
        let detail = format!("{INPUT} has two names, but the nodes do not have two generations.");
        let error = Diagnostic::error("Cannot capture the keys", detail);
        return Err(apply_first(error, std::slice::from_ref(first), ""));
    };
    capture.generations.insert(first.clone(), keys);
    let record = [
        GenerationAttrs::signing_ca_pem(trusted[0].ca.clone()),
        GenerationAttrs::generations(Generations { trusted: trusted.into(), removed: Vec::new() }),
    ];
    Ok(attrs::with(&after, record))
}
