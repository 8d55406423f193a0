//! How `kubeadm_cluster` observes, plans and seals the declared encryption keys.
//!
//! A key is sealed before any node gets it, except at `kubeadm init`. If that is interrupted, the
//! next run reads the key from the node, as it does the CA.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Env, PlanRequest, Planned, Refusal, WaitStatus};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Op, Reply, Step};
use zeroize::Zeroizing;

use super::{Captured, ClusterWait, ControlPlaneAttrs, SCHEMA, real_nodes};
use crate::attrs;
use crate::attrs::typed::{Names, attributes};
use crate::kubeadm::api::request;
use crate::kubeadm::commands::node;
use crate::kubeadm::encryption::hazard::Hazard;
use crate::kubeadm::encryption::installed::{KeyScan, KeysReply, KeysRequest, NodeKeys};
use crate::kubeadm::encryption::refusals;
use crate::kubeadm::encryption::rules::{KeyObjection, KeyObstacle, ManagedKeys, Situation};
use crate::kubeadm::encryption::usage::UsedKey;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::encryption_config::keyring::EncryptionKeyring;
use crate::kubeadm::spec::encryption_config::layout::{EncryptionKey, KeyLayout};
use crate::kubeadm::spec::encryption_config::source::KeySource;
use crate::kubeadm::spec::paths;

const READ_TIMEOUT: Duration = Duration::from_secs(60);
const ALL_MUST_RESPOND: &str = "No encryption key starts to encrypt or is removed until all \
                                control plane nodes respond.";

attributes! {
    /// The declared encryption keys.
    pub(crate) struct EncryptionAttrs {
        /// The declared encryption keys and all earlier ones, encrypted with age.
        computed sealed_encryption_keys: Option<String> [sealed()],
        /// Their names and uses. Unknown until all are generated.
        computed managed_keys: Option<ManagedKeys> [bookkeeping()],
        /// The same as a plan has decided it, with only the names of the new keys.
        computed planned_keys: Option<ManagedKeys> [volatile()],
        /// What a refresh asks the nodes.
        computed queried_keys: Option<KeysRequest> [volatile()],
        /// What their API servers have.
        computed observed_keys: Option<BTreeMap<String, NodeKeys>> [volatile()],
    }
}

fn source_of(object: &Value) -> Option<KeySource> {
    Declared::of(object).ok()?.encryption
}

/// Returns true if an object declares its keys. The file is then drift or not, and never captured.
pub(crate) fn is_declared(object: &Value) -> bool {
    source_of(object).is_some()
}

/// Returns all keys whose secrets an object has.
pub(crate) fn known(object: &Value) -> KeyLayout {
    let sealed = EncryptionAttrs::of(object).managed_keys().map(|keys| keys.sealed);
    sealed.or_else(|| Captured::of(object).captured_encryption()).unwrap_or_default()
}

/// Returns the paths at which the API servers have their keys.
pub(crate) fn paths_in_use(object: &Value) -> BTreeSet<String> {
    let observed = EncryptionAttrs::of(object).observed_keys().unwrap_or_default();
    let mut paths: BTreeSet<String> = observed.into_values().filter_map(|node| node.path).collect();
    if !is_declared(object) {
        paths.extend(Captured::of(object).summary().and_then(|summary| summary.encryption_file));
    }
    paths
}

/// Returns what a refresh must find out to get from the `stored` keys to those of `config`.
pub(super) fn request(stored: &Value, config: &Value) -> KeysRequest {
    let wanted = source_of(config);
    let mut resources: BTreeSet<String> = known(stored).resources().cloned().collect();
    if let Some(config) = wanted.as_ref().and_then(KeySource::config) {
        resources.extend(KeyLayout::of(&config).resources().cloned());
    }
    let scan = match EncryptionAttrs::of(stored).managed_keys() {
        _ if wanted.is_none() => KeyScan::IfSuspect,
        _ if wanted != source_of(stored) => KeyScan::Always,
        Some(keys) if keys.installed == keys.declared => KeyScan::UnlessInstalled(keys.installed),
        _ => KeyScan::Always,
    };
    KeysRequest { scan, resources }
}

/// Returns one query for each node.
pub(super) fn look(object: &Value) -> Vec<Ask> {
    let queried = EncryptionAttrs::of(object).queried_keys();
    let queried = queried.unwrap_or_else(|| request(object, object));
    let nodes = real_nodes(object).into_values();
    nodes.map(|node| request::ask(&node.host, &queried)).collect()
}

/// Adds the replies to [`look`] to an object.
pub(super) fn seen(object: &Value, replies: &[Reply]) -> Value {
    let answered = real_nodes(object).into_keys().zip(replies);
    with_observed(
        object,
        answered.filter_map(|(name, reply)| Some((name, KeysReply::of(reply)?.node))).collect(),
    )
}

/// The `joined` nodes have the stored keys, and only the retained ones are known to be in use.
pub(super) fn expected(stored: &Value, joined: impl Iterator<Item = String>) -> Value {
    let mut node = NodeKeys::serving(known(stored), Ok(Vec::new()));
    if let Some(ManagedKeys { declared, installed, .. }) =
        EncryptionAttrs::of(stored).managed_keys()
    {
        let retained = installed.pairs().filter(|(resource, key)| !declared.reads(resource, key));
        let used = retained
            .map(|(resource, key)| UsedKey { resource: resource.clone(), key: key.clone() });
        node = NodeKeys::serving(installed.clone(), Ok(used.collect()));
        node.path = Declared::of(stored).ok().and_then(|declared| declared.encryption_file());
    }
    with_observed(stored, joined.map(|name| (name, node.clone())).collect())
}

fn with_observed(object: &Value, nodes: BTreeMap<String, NodeKeys>) -> Value {
    attrs::with(
        object,
        [EncryptionAttrs::observed_keys(nodes), EncryptionAttrs::queried_keys(None)],
    )
}

/// Adds the keys to a `planned` change, in which `kubeadm init` may run on the node `first`.
pub(super) fn plan(
    request: &PlanRequest<'_>,
    first: Option<&str>,
    planned: &mut Planned,
) -> Result<(), Refusal> {
    let situation = situation_of(request, first);
    let Some(source) = source_of(request.proposed) else {
        return plan_undeclared(&situation, planned);
    };
    let declared = match (&source, source.config(), &situation.recorded) {
        (KeySource::Names(names), ..) => situation.resolve(names),
        (_, Some(config), _) => KeyLayout::of(&config),
        // An offline plan takes a secret that it is not given to be unchanged.
        (_, None, Some(recorded)) => recorded.declared.clone(),
        (_, None, None) => situation.captured.clone(),
    };
    if let Some(objection) = situation.early_writer(&declared) {
        let refusal = Refusal::of(source.attr(), objection.early_writer(&source, &situation));
        return wait_or_refuse(request, &objection, refusal, planned);
    }
    let (keys, retained) = situation.decide(declared);
    for objection in retained {
        let recorded = situation.recorded.as_ref();
        let was_declared =
            recorded.is_some_and(|keys| keys.declared.reads(&objection.resource, &objection.key));
        // A recovery must not wait for a rotation.
        let is_recovery = request.is_part_of_restore || situation.is_rebuild;
        if was_declared && !is_recovery {
            let refusal = Refusal::of(source.attr(), objection.early_removal());
            return wait_or_refuse(request, &objection, refusal, planned);
        }
        planned.warnings.push(objection.retained());
    }
    planned.warnings.extend(refusals::rewrites(&situation, &keys.installed));
    let read = read_unsealed_keys(request, &situation, &source, &keys);
    // The file of an interrupted `kubeadm init` has the only copy of its keys.
    if first.is_some() && read.is_none() {
        write_before_init(request, planned)?;
    }
    planned.steps.extend(read);
    record(request, &situation, keys, planned);
    Ok(())
}

fn situation_of(request: &PlanRequest<'_>, first: Option<&str>) -> Situation {
    let prior = request.prior.unwrap_or(&Value::NULL);
    let refreshed = request.prior.or(request.found).unwrap_or(&Value::NULL);
    let is_rebuild = first.is_some() && Captured::of(prior).summary().is_some();
    let wanted = ControlPlaneAttrs::of(request.proposed).nodes().unwrap_or_default();
    let mut stored = real_nodes(prior).into_iter();
    let unread = stored.find(|(_, old)| {
        match wanted.values().find(|node| node.host.is_same_machine(&old.host)) {
            Some(node) => request.missing.contains(&node.host),
            // A node that leaves is not read, and serves until the end of the apply.
            None => !is_rebuild,
        }
    });
    Situation {
        recorded: EncryptionAttrs::of(prior).managed_keys(),
        captured: Captured::of(prior).captured_encryption().unwrap_or_default(),
        nodes: EncryptionAttrs::of(refreshed).observed_keys().unwrap_or_default(),
        unread: unread.map(|(name, _)| name),
        is_rebuild,
        is_resumed: request.in_flight && first.is_some(),
    }
}

/// Plans for a control plane whose keys, if any, are the operator's.
fn plan_undeclared(situation: &Situation, planned: &mut Planned) -> Result<(), Refusal> {
    // The nodes would keep a file that nothing owns, and a rebuilt node would get none.
    if situation.recorded.is_some() {
        let detail = "The configuration no longer declares them, but the Secrets and their backups \
                      need them. Nothing was changed.";
        let help = "Declare the keys again. To turn encryption off, put \"identity\" first, rewrite \
                    the Secrets, and end with encryption_keys = [\"identity\"].";
        return Err(Diagnostic::error("Cannot drop all encryption keys", detail).help(help).into());
    }
    let mut nodes = situation.nodes.iter();
    let Some((name, hazard)) = nodes.find_map(|(name, node)| Some((name, Hazard::of(node)?)))
    else {
        return Ok(());
    };
    planned.warnings.push(hazard.describe(name).as_warning());
    // A joining node would start with that file.
    if let Some(mut joining) = ControlPlaneAttrs::of(&planned.after).joining() {
        joining.obstacle = Some(hazard.reason(name));
        planned.after = attrs::with(&planned.after, [ControlPlaneAttrs::joining(joining)]);
    }
    Ok(())
}

/// A missing host must not block the changes to etcd.
fn wait_or_refuse(
    request: &PlanRequest<'_>,
    objection: &KeyObjection,
    refusal: Refusal,
    planned: &mut Planned,
) -> Result<(), Refusal> {
    if !matches!(objection.reason, KeyObstacle::Unread(_)) || request.missing.is_empty() {
        return Err(refusal);
    }
    *planned = Planned::held_back(request, ALL_MUST_RESPOND);
    Ok(())
}

/// Returns the step that reads the keys that only the nodes have, if there are any.
fn read_unsealed_keys(
    request: &PlanRequest<'_>,
    situation: &Situation,
    source: &KeySource,
    keys: &ManagedKeys,
) -> Option<Step> {
    let known = situation.known();
    let configured = KeyLayout::of(&source.config().unwrap_or_default());
    let is_at_hand =
        |key: &EncryptionKey| key.is_identity() || known.has(key) || configured.has(key);
    let mut asks = Vec::new();
    for (name, node) in ControlPlaneAttrs::of(request.proposed).nodes()? {
        let Some(NodeKeys { layout: Some(layout), .. }) = situation.nodes.get(&name) else {
            continue;
        };
        if layout.keys().any(|key| keys.sealed.has(key) && !is_at_hand(key)) {
            asks.push(request::ask(&node.host, &KeysRequest::WITHOUT_SCAN));
        }
    }
    let host = asks.first()?.host.clone();
    let wait = Op::Await {
        condition: ClusterWait::KeysAreRead.into(),
        what: "the nodes return their encryption keys".to_owned(),
        asks,
        progress: Vec::new(),
        limit: READ_TIMEOUT,
        retry: None,
    };
    Some(Step::on(&host, wait))
}

fn write_before_init(request: &PlanRequest<'_>, planned: &mut Planned) -> Result<(), Refusal> {
    let writes_config =
        |step: &Step| matches!(&step.op, Op::WriteFile { path, .. } if path == paths::INIT_CONFIG);
    if let Some(path) = Declared::of(request.proposed)?.encryption_file()
        && let Some(index) = planned.steps.iter().position(writes_config)
        && let Some(host) = planned.steps[index].host.clone()
    {
        planned.steps.insert(index + 1, node::write(&host, &path, Content::Unknown));
    }
    Ok(())
}

/// Puts the decided `keys` into the planned object.
fn record(
    request: &PlanRequest<'_>,
    situation: &Situation,
    keys: ManagedKeys,
    planned: &mut Planned,
) {
    if situation.recorded.as_ref() == Some(&keys) {
        return;
    }
    let mut unknown = vec![Names::<EncryptionAttrs>::sealed_encryption_keys];
    for key in keys.declared.keys().filter(|key| key.is_unknown()) {
        planned.notes.push(format!("generate the encryption key {key}"));
        unknown.push(Names::<EncryptionAttrs>::managed_keys);
    }
    let decided =
        [EncryptionAttrs::managed_keys(keys.clone()), EncryptionAttrs::planned_keys(keys)];
    planned.after = attrs::with_unknown(&attrs::with(&planned.after, decided), &SCHEMA, &unknown);
    // The object's sealed values have the same recipients, so this one stands for both.
    if let Some(sealed) = request.prior.and_then(|prior| Captured::of(prior).sealed_keys()) {
        planned.unseals = Some(sealed.into());
    }
}

/// Generates the new keys of a planned object, and seals them with the declared and earlier ones.
pub(super) fn realize(after: Value, prior: &Value, env: &dyn Env) -> Result<Value, Diagnostic> {
    let Some(mut keys) = EncryptionAttrs::of(&after).planned_keys() else { return Ok(after) };
    let mut keyring = unseal(prior, env)?;
    let captured =
        super::unseal(prior, env)?.and_then(|capture| capture.for_recovery().keys.encryption);
    let configured = source_of(&after).and_then(|source| source.config());
    for config in captured.map(|captured| captured.config).iter().chain(&configured) {
        keyring.take(&EncryptionKeyring::of(config), &keys.sealed);
    }
    keyring.generate([&mut keys.declared, &mut keys.installed, &mut keys.sealed], env);
    let realized = [
        EncryptionAttrs::sealed_encryption_keys(keyring.seal(env)?),
        EncryptionAttrs::managed_keys(keys),
        EncryptionAttrs::planned_keys(None),
    ];
    Ok(attrs::with(&after, realized))
}

/// Evaluates the step of [`read_unsealed_keys`].
pub(super) fn reading_status(replies: &[Reply]) -> WaitStatus {
    if replies.iter().all(|reply| KeysReply::of(reply).is_some()) {
        return WaitStatus::Met;
    }
    WaitStatus::Pending("a host's reply is incomplete".to_owned())
}

/// Seals the keys that the step of [`read_unsealed_keys`] has read.
pub(super) fn seal_results(
    after: Value,
    replies: &[Vec<Reply>],
    env: &dyn Env,
) -> Result<Value, Diagnostic> {
    let Some(keys) = EncryptionAttrs::of(&after).managed_keys() else { return Ok(after) };
    let read: Vec<KeysReply> = replies.iter().flatten().filter_map(KeysReply::of).collect();
    if read.is_empty() {
        return Ok(after);
    }
    let mut keyring = unseal(&after, env)?;
    for reply in read {
        keyring.take(&reply.keyring, &keys.sealed);
    }
    // The state must not list a key without its secret.
    keyring.config(&keys.sealed)?;
    Ok(attrs::with(&after, [EncryptionAttrs::sealed_encryption_keys(keyring.seal(env)?)]))
}

/// Decrypts the declared and earlier keys of an object.
pub(crate) fn unseal(object: &Value, env: &dyn Env) -> Result<EncryptionKeyring, Diagnostic> {
    EncryptionKeyring::unseal(EncryptionAttrs::of(object).sealed_encryption_keys(), env)
}

/// Returns the path and the content of a cluster's declared encryption configuration, if one of
/// the `steps` writes it.
pub(crate) fn file_for(
    steps: &[Step],
    cluster: &Value,
    env: &dyn Env,
) -> Result<Option<(String, Zeroizing<String>)>, Refusal> {
    let Some(keys) = EncryptionAttrs::of(cluster).managed_keys() else { return Ok(None) };
    let Some(own) = Declared::of(cluster)?.encryption_file() else { return Ok(None) };
    if !steps.iter().any(|step| matches!(&step.op, Op::WriteFile { path, .. } if *path == own)) {
        return Ok(None);
    }
    Ok(Some((own, unseal(cluster, env)?.file(&keys.installed)?)))
}
