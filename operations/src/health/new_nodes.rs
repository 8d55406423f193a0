//! Checks the hosts that a plan makes Kubernetes nodes, and the etcd that their API servers use.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, join_all};
use quorate_providers::etcd::runner;
use quorate_providers::etcd::spec::member::{Inputs, Lifecycle};
use quorate_providers::etcd::spec::version::{EtcdRelease, release_in};
use quorate_providers::etcd::topology::clients::is_member;
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::host::keep_existing::KeepExistingConfig;
use quorate_providers::kube_formats::version::KubernetesVersion;
use quorate_providers::kubeadm::resource::join::is_worker;
use quorate_providers::kubeadm::resource::readiness::{NewNode, NodeFacts, Provided};
use quorate_providers::{attrs, kubeadm};

const COMPACTION: &str = "auto-compaction-retention";

/// Checks a node with the default inputs, as `quorate init` writes them.
pub async fn of_defaults(look: &dyn Look, host: &Host) -> Option<Diagnostic> {
    let facts = facts_of(look, host).await?;
    let readiness = NewNode::with_defaults().readiness(host, &facts, Provided::EVERYTHING);
    Some(readiness.judge(None).err()?.diagnostic)
}

async fn facts_of(look: &dyn Look, host: &Host) -> Option<NodeFacts> {
    NodeFacts::of(&look.ask(host, NodeFacts::queries()).await.ok()?)
}

/// Returns the errors and warnings about the nodes of a plan.
pub(super) async fn of_plan(look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for object in objects {
        if &*object.addr.block.kind == "kubeadm_external_etcd" {
            found.extend(second_compactor(object.after, objects));
        }
    }
    found.extend(errors(look, objects).await);
    found
}

/// Returns what would make kubeadm fail on the new nodes of a plan. An unreachable host is reported
/// elsewhere.
pub(super) async fn errors(look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
    let mut checks = Vec::new();
    for object in objects {
        for step in object.steps {
            let Some(node) = NewNode::of_gate(step) else { continue };
            let Some(host) = &step.host else { continue };
            let is_its_cluster = |other: &&Proposed<'_>| {
                other.addr.module == object.addr.module
                    && &*other.addr.block.kind == kubeadm::CLUSTER
            };
            let Some(cluster) = objects.iter().find(is_its_cluster) else { continue };
            // With its own address, a worker that joins again is left out, and blocks nothing else.
            let subject = if is_worker(object.after) { object } else { cluster };
            checks.push(check(look, [cluster, subject], node, host, objects));
        }
    }
    let mut found = Vec::new();
    for error in join_all(checks).await.into_iter().flatten() {
        // Every control plane node finds the same outdated etcd.
        if !found.contains(&error) {
            found.push(error);
        }
    }
    found
}

async fn check(
    look: &dyn Look,
    [cluster, subject]: [&Proposed<'_>; 2],
    node: NewNode,
    host: &Host,
    objects: &[Proposed<'_>],
) -> Vec<Diagnostic> {
    let Some(facts) = facts_of(look, host).await else { return Vec::new() };
    let provided = Provided::by_plan(objects, &node, host);
    let mut errors = Vec::new();
    if let Err(refusal) = node.readiness(host, &facts, provided).judge(None) {
        errors.push(refusal.diagnostic);
    }
    if let Some(kubeadm) = node.kubeadm_that_checks_etcd(&facts, provided) {
        errors.extend(outdated_etcd(look, kubeadm, &members_of(cluster.after, objects)).await);
    }
    // The address tells `restore` that `-etcd-only` avoids these errors.
    errors.into_iter().map(|error| error.about(subject.addr.to_string())).collect()
}

/// Returns the members that serve the `endpoints` of an object.
fn members_of<'p>(client: &Value, objects: &'p [Proposed<'p>]) -> Vec<&'p Proposed<'p>> {
    let endpoints = attrs::texts(client, "endpoints");
    let serves = |member: &&Proposed<'_>| match Lifecycle::of(member.after).client_url() {
        Some(url) => endpoints.contains(&url),
        // A member whose package is not installed yet has no URL, and so the list is incomplete.
        None => attrs::any_unknown(client, &["endpoints"]),
    };
    objects.iter().filter(|object| is_member(&object.addr.block.kind)).filter(serves).collect()
}

/// Returns an error if kubeadm's preflight checks would reject the version of a member.
async fn outdated_etcd(
    look: &dyn Look,
    kubeadm: KubernetesVersion,
    members: &[&Proposed<'_>],
) -> Option<Diagnostic> {
    let needed = release_in(kubeadm.oldest_external_etcd())?;
    let mut releases = Vec::new();
    for member in members {
        releases.extend(planned_release(look, member.after).await);
    }
    let oldest = releases.into_iter().min()?;
    if oldest >= needed {
        return None;
    }
    let detail = format!(
        "kubeadm {kubeadm} needs etcd {needed} or later, but the cluster would run {oldest}. \
         Nothing was changed."
    );
    let help = format!("Set `etcd_version = \"{}\"` in the etcd module.", next_release(oldest));
    Some(Diagnostic::error("etcd is too old for kubeadm", detail).help(help))
}

/// Returns the newest release that a cluster can move to in one upgrade, and that kubeadm accepts.
fn next_release(current: EtcdRelease) -> EtcdRelease {
    current.max(EtcdRelease::v3(5, 0)).newest()
}

/// Returns the release of a member, or else the one that its host's package manager offers.
async fn planned_release(look: &dyn Look, member: &Value) -> Option<EtcdRelease> {
    let attr = runner::of(member).version_attr();
    if !attrs::any_unknown(member, &[attr]) {
        return release_in(attrs::text(member, attr)?);
    }
    let query = Query::PackageCandidate { name: "etcd-server".to_owned() };
    let reply = ask_one(look, &attrs::host(member).ok()?, query).await.ok()?;
    let Reply::Value(version) = reply else { return None };
    release_in(version.as_str()?)
}

/// Warns about members that compact their history although API servers use them.
fn second_compactor(api_servers: &Value, objects: &[Proposed<'_>]) -> Option<Diagnostic> {
    let mut names = Vec::new();
    for member in members_of(api_servers, objects) {
        // The advice would have no effect on such a member.
        if KeepExistingConfig::of(member.after).keep_existing_config() == Some(true) {
            continue;
        }
        let flags = attrs::text_map(member.after, "extra_args");
        if flags.get(COMPACTION).is_some_and(|retention| retention != "0") {
            names.extend(Inputs::of(member.after).name());
        }
    }
    if names.is_empty() {
        return None;
    }
    let detail = format!(
        "{COMPACTION} is set on {}. The API servers compact etcd every 5 minutes, and keep track \
         of the compacted revision. They do not learn of a compaction by etcd itself.",
        names.join(", ")
    );
    let help = format!("Remove {COMPACTION} from `extra_args`.");
    Some(Diagnostic::warning("Kubernetes already compacts this cluster", detail).help(help))
}
