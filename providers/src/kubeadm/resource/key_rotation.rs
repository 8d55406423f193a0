//! `kubernetes_key_rotation`: ends a step of a rotation, once every node has its keys.
//!
//! The state records the last step that this resource has finished, and the next one begins only
//! after that. Between the steps and after them, it keeps removed CAs out of the ConfigMaps.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource, Seen,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Reply, Step, UnitVerb};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use super::cluster::generations::{self, ALL_MUST_RESPOND, GenerationAttrs, LastStep};
use super::cluster::{self, Captured};
use super::manifest::real_hosts;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, Names, attributes, stored_as_json};
use crate::host::{steps, unit};
use crate::kube_formats::manifest;
use crate::kubeadm::api::add_ons::DaemonSet;
use crate::kubeadm::api::drain::{decode, first_few};
use crate::kubeadm::api::request;
use crate::kubeadm::api::trust::add_ons::AddOnRestart;
use crate::kubeadm::api::trust::config_maps::PublishCas;
use crate::kubeadm::api::trust::proof::{Presented, Proof, Server, TokenSubject};
use crate::kubeadm::api::trust::{Published, TrustQuery};
use crate::kubeadm::observe::health::{NodePart, Parts, gate};
use crate::kubeadm::spec::paths::KUBELET;
use crate::kubeadm::spec::rotation::{HEADLINE, INPUT, RotationStep, is_declared, names_of};
use crate::kubeadm::turn::restart;
use crate::{attrs, import_id};

/// The name of the resource type.
pub const KIND: &str = "kubernetes_key_rotation";
/// A kubelet that has restarted writes new tokens within seconds. client-go reads its token again
/// after a minute. (client-go, `NewCachedFileTokenSource` in transport/token_source.go)
const TOKEN_DELAY: Duration = Duration::from_secs(75);
const RENEWS_TOKENS: &str =
    "restart the control plane's kubelets again at the end, so that their pods get new tokens";

/// What an API server has answered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Observed {
    /// The name of its node.
    via: String,
    published: Published,
}

stored_as_json!(Observed);

attributes! {
    /// The end of the steps of a cluster's rotations.
    struct RotationAttrs {
        /// The `kubeadm_cluster`, which begins each step.
        required cluster: Given<Option<Value>> [write_only().may_be_sensitive()],
        /// The hosts of the control plane nodes, by node name.
        required nodes: Option<BTreeMap<String, ManagedHost>> [write_only()],
        /// The hosts of the workers, by node name.
        optional workers: Option<BTreeMap<String, ManagedHost>> [write_only()] = None,
        /// The manifest of the pod network, whose pods restart when the CAs change.
        optional pod_network: Option<String> [write_only()] = None,
        /// The number of steps that have ended, in all rotations.
        computed finished_steps: Option<i64>,
        /// The workers that were missing when the old keys were removed. Each has yet to prove
        /// that it rejects them.
        computed unproven_workers: Option<Vec<String>>,
        /// What the cluster has, if an API server has answered.
        computed observed: Option<Observed> [volatile()],
    }
}

/// The resource type `kubernetes_key_rotation`.
#[derive(Debug)]
pub struct KubernetesKeyRotation;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let about = "The end of each step in a rotation of the Kubernetes keys, and its proof.";
    Schema::new(KIND, 0, about, RotationAttrs::schema())
});

impl Resource for KubernetesKeyRotation {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, _id: &str, _config: &Value) -> Result<Value, Refusal> {
        let detail = "A plan finds the step of a rotation without an import.";
        Err(import_id::refused(detail.to_owned(), "Remove the `import` block."))
    }

    fn recover(&self, _config: &Value) -> Result<Option<Value>, Refusal> {
        Ok(None)
    }

    fn to_refresh(&self, stored: Value, config: &Value) -> Value {
        attrs::with(&stored, [RotationAttrs::nodes(RotationAttrs::of(config).nodes())])
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let nodes = real_hosts(RotationAttrs::of(attrs).nodes());
        nodes.values().map(|host| request::ask(host, &TrustQuery::Published)).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let mut answers = real_hosts(RotationAttrs::of(attrs).nodes()).into_keys().zip(replies);
        let observed = answers
            .find_map(|(via, reply)| Some(Observed { via, published: decode(Some(reply)).ok()? }));
        let observed = RotationAttrs::observed(observed);
        Seen::Present(attrs::with(&self.expected(attrs.clone()), [observed]))
    }

    fn expected(&self, stored: Value) -> Value {
        SCHEMA.without_write_only(attrs::with(&stored, [RotationAttrs::observed(None)]))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let case = RotationCase::of(request);
        let mut planned = case.plan();
        planned.delays_no_removal = true;
        // An object without a change must stay as it was refreshed. A changed one is stored, and a
        // later plan must not act on this observation again.
        let unchanged = attrs::with(&planned.after, [RotationAttrs::observed(case.observed)]);
        if planned.steps.is_empty() && request.prior == Some(&unchanged) {
            planned.after = unchanged;
        }
        Ok(planned)
    }

    fn spans_hosts(&self) -> bool {
        true
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        let Some(Proof { subject, .. }) = steps.iter().find_map(Proof::of_step) else {
            return Ok(Realized { after, steps });
        };
        let presented = issue(cluster_of(&request.config), subject, env).map_err(|why| {
            let detail = format!("{why}. The rotation is not finished.");
            let help = help!("Run `{}` again.", Quorate::Apply.scope(Scope::SameRun));
            Diagnostic::external("Cannot prove that the old keys are rejected", detail).help(help)
        })?;
        for step in &mut steps {
            let Some((mut proof, host)) = Proof::of_step(step).zip(step.host.clone()) else {
                continue;
            };
            proof.presented = presented.clone();
            *step = proof.step(&host);
        }
        Ok(Realized { after, steps })
    }
}

fn cluster_of(config: &Value) -> &Value {
    config.attr(Names::<RotationAttrs>::cluster).unwrap_or(&Value::NULL)
}

/// Issues the credentials of a proof from the generation that was removed last.
fn issue(
    cluster: &Value,
    subject: Option<TokenSubject>,
    env: &dyn Env,
) -> Result<Presented, Box<dyn Error>> {
    let subject = subject.ok_or("No API server answered when the plan was made")?;
    let generations = GenerationAttrs::of(cluster).generations();
    let removed = generations.as_ref().and_then(|all| all.removed.last());
    let capture = cluster::unseal(cluster, env).map_err(|error| error.detail.clone())?;
    let keys_of = |name: &String| capture.as_ref()?.generations.get(name);
    let found = removed.and_then(|removed| {
        Some((removed, keys_of(&removed.name)?, keys_of(names_of(cluster).first()?)?))
    });
    let (removed, old, current) = found.ok_or("The state lacks the removed keys")?;
    let now = OffsetDateTime::from_unix_timestamp(env.now())?;
    Presented::issue(&subject, &removed.ca, old, current, now)
}

/// The inputs of a plan, parsed.
struct RotationCase<'a> {
    request: &'a PlanRequest<'a>,
    cluster: &'a Value,
    nodes: BTreeMap<String, Host>,
    workers: BTreeMap<String, Host>,
    observed: Option<Observed>,
}

impl<'a> RotationCase<'a> {
    fn of(request: &'a PlanRequest<'a>) -> RotationCase<'a> {
        let given = RotationAttrs::of(request.proposed);
        let refreshed = request.prior.or(request.found);
        RotationCase {
            request,
            cluster: cluster_of(request.config),
            nodes: real_hosts(given.nodes()),
            workers: real_hosts(given.workers()),
            observed: refreshed.and_then(|object| RotationAttrs::of(object).observed()),
        }
    }

    fn plan(&self) -> Planned {
        let recorded = RotationAttrs::of(self.request.prior.unwrap_or(&Value::NULL));
        // An interrupted creation has recorded the step that it was going to end.
        let mut finished = recorded.finished_steps().filter(|_| !self.request.in_flight);
        let mut unproven = recorded.unproven_workers().unwrap_or_default();
        unproven.retain(|name| self.workers.contains_key(name));
        let unfinished = LastStep::of(self.cluster).filter(|last| Some(last.count) != finished);
        let mut planned = Planned::new(Value::NULL, Vec::new());
        match (self.via(), unfinished) {
            (None, _) => {}
            // The restored `cluster-info` has the CAs of its time. All else can wait.
            (Some(via), _) if self.request.is_part_of_restore => planned.steps = publish(via),
            (Some(_), Some(_)) if self.nodes.values().any(|host| self.is_missing(host)) => {
                return Planned::held_back(self.request, ALL_MUST_RESPOND);
            }
            (Some(via), Some(last)) => {
                finished = Some(last.count);
                self.end_step(&last, via, &mut unproven, &mut planned);
            }
            (Some(via), None) => {
                self.repair_config_maps(via, &mut planned);
                planned.steps.extend(self.prove_workers(&mut unproven));
            }
        }
        if planned.steps.iter().any(|step| Proof::of_step(step).is_some()) {
            planned.notes.push("prove that the nodes reject the old keys, or else fail".to_owned());
            planned.unseals = self.cluster.attr(Names::<Captured>::sealed_keys).cloned();
        }
        let record = [
            RotationAttrs::finished_steps(finished),
            RotationAttrs::unproven_workers((!unproven.is_empty()).then_some(unproven)),
        ];
        planned.after = KubernetesKeyRotation.expected(attrs::with(self.request.proposed, record));
        planned
    }

    fn is_missing(&self, host: &Host) -> bool {
        self.request.missing.contains(host)
    }

    /// Returns `None` for directory hosts, which have no API.
    fn via(&self) -> Option<&Host> {
        let answered = self.observed.as_ref().and_then(|observed| self.nodes.get(&observed.via));
        answered.into_iter().chain(self.nodes.values()).find(|host| !self.is_missing(host))
    }

    fn end_step(
        &self,
        last: &LastStep,
        via: &Host,
        unproven: &mut Vec<String>,
        planned: &mut Planned,
    ) {
        planned.notes.push(last.step.describe(&last.before, &last.after));
        planned.steps = publish(via);
        if last.step == RotationStep::Sign {
            planned.notes.push(RENEWS_TOKENS.to_owned());
            planned.steps.extend(self.renew_tokens(via));
            return;
        }
        if last.step == RotationStep::Remove {
            if generations::has_private_keys(self.cluster, &last.before[1]) {
                for host in self.nodes.values() {
                    let servers = [Server::ApiServer, Server::Kubelet];
                    planned.steps.extend(servers.map(|server| self.proof(server, host)));
                }
                *unproven = self.workers.keys().cloned().collect();
                planned.steps.extend(self.prove_workers(unproven));
            } else {
                planned.warnings.push(no_proof());
            }
        }
        planned.notes.push("restart the pods of kube-proxy, CoreDNS and the pod network".into());
        planned.steps.push(self.add_on_restart().step(via));
    }

    /// A kubelet asks for new tokens when it starts. The workers' have restarted after all API
    /// servers, but that of a control plane node may have asked one that still had the old key.
    fn renew_tokens(&self, via: &Host) -> Vec<Step> {
        let mut others = Parts::from(NodePart::ALL);
        others.remove(&NodePart::Kubelet);
        let mut steps = Vec::new();
        for host in self.nodes.values() {
            steps.push(unit::unit(host, KUBELET, UnitVerb::Restart));
            steps.push(gate::until_works(host, &others));
        }
        let seconds = TOKEN_DELAY.as_secs();
        let what = format!("give the pods {seconds} s to read their new tokens");
        steps.push(steps::script(
            via,
            what,
            &[&format!("sleep {seconds}"), "pause"],
            2 * TOKEN_DELAY,
        ));
        steps
    }

    fn add_on_restart(&self) -> AddOnRestart {
        let text = RotationAttrs::of(self.request.proposed).pod_network().unwrap_or_default();
        let missing = self.workers.iter().filter(|(_, host)| self.is_missing(host));
        AddOnRestart {
            pod_network: DaemonSet::all_in(&manifest::parse(&text).unwrap_or_default()),
            skipped_nodes: BTreeSet::from_iter(missing.map(|(name, _)| name.clone())),
        }
    }

    fn proof(&self, server: Server, host: &Host) -> Step {
        let subject = self.observed.as_ref().and_then(|it| it.published.subject.clone());
        Proof::planned(server, subject).step(host)
    }

    /// Returns the proofs of the `unproven` workers that respond, and takes them off that list.
    fn prove_workers(&self, unproven: &mut Vec<String>) -> Vec<Step> {
        let responds = |name: &mut String| !self.is_missing(&self.workers[name]);
        let proven = unproven.extract_if(.., responds);
        proven.map(|name| self.proof(Server::Kubelet, &self.workers[&name])).collect()
    }

    fn repair_config_maps(&self, via: &Host, planned: &mut Planned) {
        let cluster = GenerationAttrs::of(self.cluster);
        let is_outdated = self.observed.as_ref().is_some_and(|it| !it.published.is_current);
        let are_nodes_right = cluster.node_with_unknown_cas().is_none();
        if is_outdated && are_nodes_right && cluster.rotation_steps().is_some() {
            planned.notes.push("put the current CAs back into their ConfigMaps".to_owned());
            planned.steps = publish(via);
        }
    }
}

fn publish(via: &Host) -> Vec<Step> {
    vec![restart::until_ready(via), PublishCas::step(via)]
}

fn no_proof() -> Diagnostic {
    let detail = "The removed private keys were lost with an earlier state, so Quorate cannot \
                  present a certificate or a token from them.";
    let help = "Try an old kubeconfig yourself. It must get status 401.";
    Diagnostic::warning("Removal of the keys is not proven", detail).help(help)
}

/// Returns true if the last step of a `kubeadm_cluster` has ended. `rotation` is its object of this
/// type. A cluster that has gone back to the default name has none, and needs none.
pub(crate) fn is_finished(cluster: &Value, rotation: Option<&Value>) -> bool {
    let Some(last) = LastStep::of(cluster) else { return true };
    let finished = rotation.and_then(|object| RotationAttrs::of(object).finished_steps());
    finished == Some(last.count) || attrs::is_empty(cluster, INPUT)
}

/// Says what comes next in the rotation of a `kubeadm_cluster`, if one is in progress.
pub fn next_step(cluster: &Value, rotation: Option<&Value>) -> Option<Help> {
    let LastStep { step, .. } = LastStep::of(cluster)?;
    let lead = format!("{HEADLINE}: step {} of 3", step.number());
    if !is_finished(cluster, rotation) {
        return Some(help!(
            "{lead} is unfinished. Unless an apply is still at work on it, run `{}`.",
            Quorate::Apply
        ));
    }
    let next = match step {
        RotationStep::Trust => {
            "restart your pods, give people new kubeconfigs, move the new name to the front of"
        }
        RotationStep::Sign => {
            "give people new kubeconfigs again, replace any copied or legacy tokens, remove the \
             old name from"
        }
        RotationStep::Remove => {
            let workers = first_few(RotationAttrs::of(rotation?).unproven_workers()?);
            return Some(help!(
                "{lead} is done, but has not reached {workers}, which may still accept the old CA. \
                 Bring that worker back or remove it, and run `{}`.",
                Quorate::Apply
            ));
        }
    };
    Some(help!("{lead} is done. Next, {next} `{INPUT}`, and run `{}`.", Quorate::Apply))
}

/// Says what the rotation of a `kubeadm_cluster` has achieved, once it has no [`next_step`]. The
/// state cannot tell step 3 from the undoing of step 1, so this is true of both.
pub fn conclusion(cluster: &Value) -> Option<Help> {
    let LastStep { before, after, .. } = LastStep::of(cluster).filter(|_| is_declared(cluster))?;
    let (old, current) = (before.last()?, after.first()?);
    let proof = if generations::has_private_keys(cluster, old) {
        format!(
            "The API servers and the kubelets that Quorate manages have rejected a certificate \
             and a token from {old}. "
        )
    } else {
        String::new()
    };
    Some(help!(
        "{HEADLINE} has ended: only {current} is trusted. {proof}An earlier kubeconfig can still \
         trust a server with {old}, so have people save theirs once more."
    ))
}
