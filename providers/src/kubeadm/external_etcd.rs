//! `kubeadm_external_etcd`: the etcd endpoints used by a running cluster's API servers.
//!
//! ```hcl
//! resource "kubeadm_external_etcd" "this" {
//!   control_planes = { master0 = { host = data.host.master0, address = "10.0.0.10" } }
//!   endpoints      = etcd_cluster.this.endpoints
//! }
//! ```
//!
//! This is the only resource that changes a running control plane, created or adopted.
//!
//! kubeadm runs one stacked member per control plane node. While those are the only members, each
//! API server uses its local one. Once a member exists on another host, all API servers use all
//! members, and kubeadm is configured for external etcd. Only `--etcd-servers` is edited, because
//! `kubeadm init phase control-plane` would undo upgrades and manual changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::digest::sha256_hex;
use quorate_engine::resource::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource, Seen,
    WaitStatus,
};
use quorate_engine::schema::Schema;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Query, Reply, Step, WantContent};

use super::ca_key::{self, CaKeys};
use super::{api_client, node, restart};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, attributes, record};
use crate::host::{files, steps};
use crate::kube::kubeadm_config::ExternalEtcd;
use crate::kube::pod::{LOOPBACK_CLIENT_URLS, flag_in};
use crate::rules::no_path;
use crate::{attrs, import_id};

/// The number of queries per control plane node. See [`Observed::of`].
const QUERIES_PER_NODE: usize = 5;

record! {
    /// A host with an API server.
    pub(crate) struct ControlPlane {
        host: ManagedHost,
        address: Option<String>,
    }
}

attributes! {
    /// The etcd used by a kubeadm cluster.
    pub(crate) struct UsedEtcd {
        /// The control plane nodes by name. Each is an object with the node's `host` and its
        /// `address`, which may be null if the node never runs a member.
        required control_planes: BTreeMap<String, ControlPlane>,
        /// The client URLs of all members.
        required endpoints: Vec<String>,
        /// If true, the members run on exactly the control plane nodes (kubeadm's stacked
        /// topology), and each API server uses its local member.
        optional stacked: bool = false,
        /// The path of the etcd CA certificate on each control plane node.
        optional ca_file: String [validated_by(no_path)] = ExternalEtcd::new(Vec::new()).ca_file,
        /// The path of the etcd client certificate on each control plane node.
        optional cert_file: String [validated_by(no_path)] = ExternalEtcd::new(Vec::new()).cert_file,
        /// The path of the etcd client key on each control plane node.
        optional key_file: String [validated_by(no_path)] = ExternalEtcd::new(Vec::new()).key_file,
        /// The CA certificates that the API servers use to verify etcd. They read them only at
        /// startup, so they are restarted when the certificates change.
        optional etcd_ca_certificate_pem: Given<Option<String>> = None,
        /// The `--etcd-servers` value in each API server's manifest.
        computed etcd_servers: Option<BTreeMap<String, String>> [volatile()],
        /// The external endpoints in kubeadm's ConfigMap, which a restore can roll back. Null if
        /// the ConfigMap could not be read.
        computed kubeadm_endpoints: Option<String> [volatile()],
        /// The nodes whose API server is not ready, or is older than its manifest.
        computed unready: Option<Vec<String>> [volatile()],
        /// For each node whose `admin.conf` cannot update kubeadm's ConfigMap, the reason.
        computed denied: Option<BTreeMap<String, String>> [volatile()],
    }
}

/// The replies about one control plane node.
struct Observed<'r> {
    name: &'r String,
    manifest: &'r Reply,
    /// The manifest that a restore moved aside.
    stopped: &'r Reply,
    /// The API server's processes that are newer than the manifest.
    process: &'r Reply,
    access: &'r Reply,
    ca_key: &'r Reply,
}

impl<'r> Observed<'r> {
    fn of(etcd: &'r UsedEtcd, replies: &'r [Reply]) -> Vec<Observed<'r>> {
        let nodes = etcd.real_nodes().zip(replies.as_chunks::<QUERIES_PER_NODE>().0);
        let nodes = nodes.map(|((name, _), [manifest, stopped, process, access, ca_key])| {
            Observed { name, manifest, stopped, process, access, ca_key }
        });
        nodes.collect()
    }

    /// Returns `--etcd-servers`, or `None` if the node has no manifest.
    fn etcd_servers(&self) -> Option<String> {
        let Reply::File(file) = self.manifest else { return None };
        let text = String::from_utf8_lossy(file.content.as_deref().unwrap_or_default());
        Some(flag_in(&text, "etcd-servers").unwrap_or_default().to_owned())
    }

    /// Returns why `admin.conf` cannot be used.
    fn denial(&self) -> Option<String> {
        let (Reply::File(_), Reply::Value(why)) = (self.manifest, self.access) else { return None };
        why.as_str().map(str::to_owned)
    }
}

/// The resource type `kubeadm_external_etcd`.
#[derive(Debug)]
pub struct KubeadmExternalEtcd;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    Schema::new(
        "kubeadm_external_etcd",
        0,
        "The etcd settings of the API servers in a running kubeadm cluster.",
        [UsedEtcd::schema(), CaKeys::schema()].concat(),
    )
});

impl Resource for KubeadmExternalEtcd {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        if UsedEtcd::read(config)?.control_planes.contains_key(id) {
            return Ok(config.clone());
        }
        let detail = format!("{id:?} is not a control plane node in the configuration.");
        Err(import_id::refused(
            detail,
            "Use one of the names in `control_planes` as the import ID.",
        ))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(etcd) = UsedEtcd::read(attrs) else { return Vec::new() };
        let queries = |(_, ControlPlane { host, .. }): (_, &ControlPlane)| {
            let (path, content) = (node::MANIFEST.to_owned(), WantContent::Always);
            [
                steps::ask(host, Query::File { path, content }),
                files::ask_secret(host, node::STOPPED),
                node::process_since(host, &[node::API_SERVER], Some(node::MANIFEST)),
                api_client::access(host),
                ca_key::ask(host, &etcd),
            ]
        };
        etcd.real_nodes().flat_map(queries).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let Ok(etcd) = UsedEtcd::read(attrs) else { return Seen::Absent };
        let nodes = Observed::of(&etcd, replies);
        let by_name = |value: fn(&Observed<'_>) -> Option<String>| -> BTreeMap<String, String> {
            nodes.iter().filter_map(|node| Some((node.name.clone(), value(node)?))).collect()
        };
        let unready = nodes.iter().filter(|of| !restart::is_ready(of.process, of.access));
        let seen = [
            UsedEtcd::etcd_servers(by_name(|node| node.etcd_servers())),
            UsedEtcd::unready(unready.map(|node| node.name.clone()).collect::<Vec<_>>()),
            UsedEtcd::denied(by_name(|node| node.denial())),
            UsedEtcd::kubeadm_endpoints(
                nodes.iter().find_map(|node| api_client::recorded_endpoints(node.access)),
            ),
            CaKeys::ca_keys(by_name(|node| ca_key::fingerprint(node.ca_key))),
        ];
        Seen::Present(attrs::with(attrs, seen))
    }

    fn remarks(&self, attrs: &Value, replies: &[Reply]) -> Vec<Diagnostic> {
        let Ok(etcd) = UsedEtcd::read(attrs) else { return Vec::new() };
        let nodes = Observed::of(&etcd, replies);
        let failure = |node: &Observed<'_>| match node.access {
            Reply::Failed(why) => Some((node.name.clone(), why.clone())),
            _ => Some((node.name.clone(), node.denial()?)),
        };
        let failures: BTreeMap<String, String> = nodes.iter().filter_map(failure).collect();
        let warning = Diagnostic::warning("Cannot access API servers", list(&failures));
        let warning = (!failures.is_empty()).then(|| warning.help(ACCESS_HELP));
        warning.into_iter().chain(stopped_warning(&nodes)).collect()
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let wanted = UsedEtcd::read(request.proposed)?;
        let prior = request.prior.map(UsedEtcd::read).transpose()?;
        let seen = request.prior.or(request.found).unwrap_or(&Value::NULL);
        let found = wanted.found_servers(seen);
        let unready = UsedEtcd::of(seen).unready().unwrap_or_default();
        let mut denied = UsedEtcd::of(seen).denied().unwrap_or_default();
        denied.retain(|name, _| wanted.control_planes.contains_key(name));
        let mut nodes: Vec<_> =
            wanted.real_nodes().filter(|(name, _)| found.contains_key(*name)).collect();
        // An interrupted run may have left an API server restarting. It must be back first.
        nodes.sort_by_key(|(name, _)| !unready.contains(name));
        let old_cas = prior.as_ref().and_then(|prior| prior.replaced_cas(&wanted));
        let restarts = |(name, node): &&(&String, &ControlPlane)| {
            let is_stale = !is_same_list(&found[*name], &wanted.servers(node));
            old_cas.is_some() || is_stale || (request.in_flight && unready.contains(name))
        };
        let restarted: Vec<_> = nodes.iter().filter(restarts).collect();
        let digest = sha256_hex(format!("{old_cas:?} {}", request.now).as_bytes());
        let hosts: Vec<&Host> = nodes.iter().map(|(_, node)| &*node.host).collect();
        let mut planned = ca_key::plan(request, &wanted);
        // A later plan relies on this record if it cannot refresh, because a node is lost.
        let is_new = |host| prior.as_ref().is_none_or(|old| !old.has_node_on(host));
        let new = wanted.real_nodes().filter(|(_, node)| is_new(&node.host));
        let mut servers = found.clone();
        servers.extend(new.map(|(name, node)| (name.clone(), wanted.servers(node))));
        let mut recorded = UsedEtcd::of(seen).kubeadm_endpoints();
        let is_outdated =
            |old: &String| !wanted.stacked && !is_same_list(old, &wanted.endpoints.join(","));
        let must_record = request.in_flight || recorded.as_ref().is_some_and(is_outdated);
        for (name, node) in &restarted {
            let new = wanted.servers(node);
            planned.steps.extend(restart::steps(&node.host, &hosts, &new, &digest[..12]));
            servers.insert((*name).clone(), new);
        }
        if let Some(host) = hosts.last().filter(|_| !restarted.is_empty() || must_record) {
            recorded = None;
            check_access(&denied)?;
            planned.steps.push(wanted.update_kubeadm_config(host));
        }
        let names: Vec<&str> = restarted.iter().map(|(name, _)| name.as_str()).collect();
        let note = "API servers restart one at a time, before any member is removed";
        planned.notes.extend((!names.is_empty()).then(|| format!("{note}: {}", names.join(", "))));
        let warnings = prior.iter().flat_map(|prior| {
            [wanted.rollback_warning(prior), wanted.stale_api_servers(prior, &found)]
        });
        let seen = [
            UsedEtcd::etcd_servers(servers),
            UsedEtcd::kubeadm_endpoints(recorded),
            UsedEtcd::unready(unready),
            UsedEtcd::denied(denied),
        ];
        let after = attrs::with(&planned.after, seen);
        Ok(Planned { after, warnings: warnings.flatten().collect(), ..planned })
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        ca_key::realize(request, env)
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn wait_status(&self, _after: &Value, step: &Step, replies: &[Reply]) -> WaitStatus {
        restart::awaited(step, replies)
    }
}

const ACCESS_HELP: &str = "To change the etcd members or CA, Quorate needs /etc/kubernetes/admin.conf \
                           on each control plane node. If kubeadm's certificates have expired, run \
                           `kubeadm certs renew all` there and restart the API server.";

/// Formats one reason per node.
fn list(reasons: &BTreeMap<String, String>) -> String {
    reasons.iter().map(|(name, why)| format!("{name}: {why}.")).collect::<Vec<_>>().join("\n")
}

/// Refuses a change that would stop halfway, because an API server denies access.
fn check_access(denied: &BTreeMap<String, String>) -> Result<(), Refusal> {
    let detail = format!("{}\nNothing was changed.", list(denied));
    let error = Diagnostic::external("Cannot reconfigure the API servers", detail);
    if denied.is_empty() { Ok(()) } else { Err(error.help(ACCESS_HELP).into()) }
}

/// Compares two comma-separated lists, ignoring their order.
fn is_same_list(a: &str, b: &str) -> bool {
    a.split(',').collect::<BTreeSet<_>>() == b.split(',').collect()
}

/// Warns about API servers that a restore stopped and did not restart.
fn stopped_warning(nodes: &[Observed<'_>]) -> Option<Diagnostic> {
    let stopped = nodes.iter().filter(|node| node.manifest == &Reply::Absent);
    let stopped = stopped.filter(|node| matches!(node.stopped, Reply::File(_)));
    let names: Vec<&str> = stopped.map(|node| node.name.as_str()).collect();
    let detail = format!(
        "A restore stopped these API servers and did not restart them: {}.",
        names.join(", ")
    );
    let warning = Diagnostic::warning("API servers are stopped", detail)
        .help("Run `quorate restore` to resume. It asks for confirmation first.");
    (!names.is_empty()).then(|| warning.next(NextStep::Restore))
}

impl ControlPlane {
    /// Returns true if a client URL points to this node.
    pub(super) fn serves(&self, url: &str) -> bool {
        let prefixes = |at| [format!("https://{at}:"), format!("https://[{at}]:")];
        self.address.iter().flat_map(prefixes).any(|prefix| url.starts_with(&prefix))
    }
}

impl UsedEtcd {
    /// Returns the control plane nodes, excluding simulated hosts.
    pub(super) fn real_nodes(&self) -> impl Iterator<Item = (&String, &ControlPlane)> {
        self.control_planes.iter().filter(|(_, node)| !node.host.is_dir())
    }

    /// Returns the `--etcd-servers` values in `seen`, with renamed nodes under their new names.
    fn found_servers(&self, seen: &Value) -> BTreeMap<String, String> {
        let known = UsedEtcd::of(seen).control_planes().unwrap_or_default();
        let servers = UsedEtcd::of(seen).etcd_servers().unwrap_or_default();
        let found = self.control_planes.iter().filter_map(|(name, node)| {
            let (old, _) = known.iter().find(|(_, old)| old.host.is_same_machine(&node.host))?;
            Some((name.clone(), servers.get(old)?.clone()))
        });
        let removed = servers.iter().filter(|(name, _)| {
            known.get(*name).is_none_or(|old| !self.has_node_on(&old.host))
                && !self.control_planes.contains_key(*name)
        });
        found.chain(removed.map(|(name, list)| (name.clone(), list.clone()))).collect()
    }

    fn has_node_on(&self, host: &ManagedHost) -> bool {
        self.control_planes.values().any(|node| node.host.is_same_machine(host))
    }

    /// Returns the recorded CAs if they differ from the `wanted` ones, or if those are unknown.
    fn replaced_cas(&self, wanted: &UsedEtcd) -> Option<&String> {
        let old = &self.etcd_ca_certificate_pem.known;
        old.as_ref()?.as_ref().filter(|_| *old != wanted.etcd_ca_certificate_pem.known)
    }

    /// Returns the desired `--etcd-servers` value for an API server.
    fn servers(&self, node: &ControlPlane) -> String {
        match node.address.as_ref().is_some_and(|address| address.contains(':')) {
            _ if !self.stacked => self.endpoints.join(","),
            is_v6 => LOOPBACK_CLIENT_URLS[usize::from(is_v6)].to_owned(),
        }
    }

    fn update_kubeadm_config(&self, host: &Host) -> Step {
        let external = (!self.stacked).then(|| ExternalEtcd {
            endpoints: self.endpoints.clone(),
            ca_file: self.ca_file.clone(),
            cert_file: self.cert_file.clone(),
            key_file: self.key_file.clone(),
        });
        api_client::set_etcd(host, external)
    }

    /// Warns about API servers that miss a membership change because they are not `running`.
    fn stale_api_servers(
        &self,
        prior: &UsedEtcd,
        running: &BTreeMap<String, String>,
    ) -> Option<Diagnostic> {
        let stale = self.real_nodes().filter(|(name, node)| {
            prior.has_node_on(&node.host)
                && !running.contains_key(*name)
                && self.servers(node) != prior.servers(node)
        });
        let names: Vec<&str> = stale.map(|(name, _)| name.as_str()).collect();
        let detail = format!(
            "These API servers are not running during the membership change: {}.",
            names.join(", ")
        );
        let warning = Diagnostic::warning("API servers keep their previous etcd endpoints", detail);
        (!names.is_empty())
            .then(|| warning.help("Run `quorate apply` as soon as they are running again."))
    }

    /// Returns true if any member runs on a control plane node.
    pub(crate) fn has_members(&self) -> bool {
        self.control_planes.values().any(|node| self.has_member_on(node))
    }

    /// Returns true if a member runs on `node`.
    pub(super) fn has_member_on(&self, node: &ControlPlane) -> bool {
        self.stacked || self.endpoints.iter().any(|url| node.serves(url))
    }

    /// Warns about the point after which a rollback to stacked etcd is no longer possible.
    fn rollback_warning(&self, prior: &UsedEtcd) -> Option<Diagnostic> {
        let (summary, detail, help) = match (self.has_members(), prior.has_members()) {
            (true, _) if self.stacked || !prior.stacked => return None,
            (true, _) => (
                "Kubernetes switches to external etcd",
                "After this plan, the API servers and kubeadm use all members. You can roll back \
                 until the last member is removed from the control plane nodes.",
                "To roll back, remove the new members from `members` and apply.",
            ),
            (false, true) => (
                "Rollback to stacked etcd will no longer be possible",
                "This plan removes the last member from the control plane nodes. kubeadm creates \
                 a stacked member only for a new control plane node, and never when external etcd \
                 is configured.",
                "To keep a rollback possible for now, leave one of these members in `members` and \
                 apply that first.",
            ),
            (false, false) => return None,
        };
        Some(Diagnostic::warning(summary, detail).help(help))
    }
}

#[cfg(test)]
mod tests;
