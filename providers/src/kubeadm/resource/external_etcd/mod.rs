//! `kubeadm_external_etcd`: the etcd endpoints used by a running cluster's API servers.
//!
//! ```hcl
//! resource "kubeadm_external_etcd" "this" {
//!   control_planes = { master0 = { host = data.host.master0, address = "10.0.0.10" } }
//!   endpoints      = etcd_cluster.this.endpoints
//! }
//! ```
//!
//! Where `kubeadm_node` manages the nodes, an API server that can wait for new endpoints gets them
//! in its node's turn. See [`etcd_endpoints`].
//!
//! kubeadm runs one stacked member per control plane node. While those are the only members, each
//! API server uses its local one. Once a member exists on another host, all API servers use all
//! members, and kubeadm is configured for external etcd. Only `--etcd-servers` is edited, because
//! `kubeadm init phase control-plane` would undo upgrades and manual changes.

pub(crate) mod ca_key;
mod missing_nodes;
mod stacked;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource, Seen,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Query, Reply, Step, WantContent};

use self::ca_key::CaKeys;
use self::stacked::StackedAttrs;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, attributes, record};
use crate::host::{files, steps};
use crate::kube_formats::kubeadm_config::ExternalEtcd;
use crate::kube_formats::pod::{flag_in, loopback_client_url};
use crate::kubeadm::api::client;
use crate::kubeadm::commands::node;
use crate::kubeadm::spec::node_host::runs_kubernetes;
use crate::kubeadm::spec::{etcd_endpoints, paths};
use crate::kubeadm::turn::restart;
use crate::rules::no_path;
use crate::{attrs, import_id};

/// The number of queries per control plane node. See [`ApiServerReplies::of`].
const QUERIES_PER_NODE: usize = 6;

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
        /// If true, each node has a `kubeadm_node` with the same `endpoints`, which follows this
        /// resource. An API server that can wait for new endpoints then gets them from that.
        optional has_node_resources: Option<bool> [write_only()] = None,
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
struct ApiServerReplies<'r> {
    name: &'r String,
    manifest: &'r Reply,
    /// The manifest that a restore moved aside.
    stopped: &'r Reply,
    /// The API server's processes that are newer than the manifest.
    process: &'r Reply,
    access: &'r Reply,
    ca_key: &'r Reply,
    /// The kubelet's kubeconfig, which every node has.
    kubeconfig: &'r Reply,
}

impl<'r> ApiServerReplies<'r> {
    /// Leaves out the nodes on missing hosts.
    fn of(etcd: &'r UsedEtcd, replies: &'r [Reply]) -> Vec<ApiServerReplies<'r>> {
        let (per_node, _) = replies.as_chunks::<QUERIES_PER_NODE>();
        let nodes = etcd.real_nodes().zip(per_node);
        let nodes = nodes.map(|((name, _), replies)| {
            let [manifest, stopped, process, access, ca_key, kubeconfig] = replies;
            ApiServerReplies { name, manifest, stopped, process, access, ca_key, kubeconfig }
        });
        nodes.filter(|node| *node.manifest != Reply::HostMissing).collect()
    }

    /// Returns true if kubeadm has yet to set up the host, as after a reinstallation.
    fn is_fresh(&self) -> bool {
        *self.manifest == Reply::Absent && *self.kubeconfig == Reply::Absent
    }

    /// Returns `--etcd-servers`, or `None` if the node has no manifest.
    fn etcd_servers(&self) -> Option<String> {
        let Reply::File(file) = self.manifest else { return None };
        let text = String::from_utf8_lossy(file.content.as_deref().unwrap_or_default());
        // A power cut has emptied it, and no edit of a flag could repair that.
        if text.is_empty() {
            return None;
        }
        Some(flag_in(&text, "etcd-servers").unwrap_or_default().to_owned())
    }

    /// Returns why `admin.conf` cannot be used.
    fn denial(&self) -> Option<String> {
        // A node without an API server has nothing to deny.
        let Reply::File(_) = self.manifest else { return None };
        let Reply::Value(why) = self.access else { return None };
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
        [UsedEtcd::schema(), CaKeys::schema(), StackedAttrs::schema()].concat(),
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
            let path = paths::MANIFEST.to_owned();
            [
                steps::ask(host, Query::File { path, content: WantContent::Always }),
                files::ask_secret(host, paths::STOPPED),
                node::process_since(host, &[paths::API_SERVER], Some(paths::MANIFEST)),
                client::access(host),
                ca_key::ask(host, &etcd),
                // `Query::File` would claim the file, which belongs to `kubeadm_join`.
                steps::ask(host, Query::Certificates { path: paths::KUBELET_CONF.to_owned() }),
            ]
        };
        etcd.real_nodes().flat_map(queries).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let Ok(etcd) = UsedEtcd::read(attrs) else { return Seen::Absent };
        let nodes = ApiServerReplies::of(&etcd, replies);
        let by_name =
            |value: fn(&ApiServerReplies<'_>) -> Option<String>| -> BTreeMap<String, String> {
                nodes.iter().filter_map(|node| Some((node.name.clone(), value(node)?))).collect()
            };
        let set_up = nodes.iter().filter(|node| !node.is_fresh());
        let unready = set_up.filter(|node| !restart::is_ready(node.process, node.access));
        // The API server of a missing node is taken to run as recorded, so that it keeps a member.
        let mut etcd_servers = UsedEtcd::of(attrs).etcd_servers().unwrap_or_default();
        etcd_servers.retain(|name, _| {
            etcd.control_planes.contains_key(name) && nodes.iter().all(|node| node.name != name)
        });
        etcd_servers.extend(by_name(|node| node.etcd_servers()));
        let seen = [
            UsedEtcd::etcd_servers(etcd_servers),
            UsedEtcd::unready(unready.map(|node| node.name.clone()).collect::<Vec<_>>()),
            UsedEtcd::denied(by_name(|node| node.denial())),
            UsedEtcd::kubeadm_endpoints(
                nodes.iter().find_map(|node| client::recorded_endpoints(node.access)),
            ),
            StackedAttrs::kubeadm_member_settings(
                nodes.iter().find_map(|node| stacked::digest_in(node.access)),
            ),
            CaKeys::ca_keys(by_name(|node| ca_key::fingerprint(node.ca_key))),
        ];
        Seen::Present(attrs::with(attrs, seen))
    }

    fn expected(&self, stored: Value) -> Value {
        let healthy = [
            UsedEtcd::unready(Vec::<String>::new()),
            UsedEtcd::denied(BTreeMap::<String, String>::new()),
            CaKeys::ca_keys(ca_key::expected_keys(&stored)),
        ];
        attrs::with(&stored, healthy)
    }

    fn remarks(&self, attrs: &Value, replies: &[Reply]) -> Vec<Diagnostic> {
        let Ok(etcd) = UsedEtcd::read(attrs) else { return Vec::new() };
        let nodes = ApiServerReplies::of(&etcd, replies);
        let failure = |node: &ApiServerReplies<'_>| match node.access {
            Reply::Failed(failure) => Some((node.name.clone(), failure.message.clone())),
            _ => Some((node.name.clone(), node.denial()?)),
        };
        let failures: BTreeMap<String, String> = nodes.iter().filter_map(failure).collect();
        let mut warnings = Vec::new();
        if !failures.is_empty() {
            let warning = Diagnostic::warning("Cannot access API servers", list(&failures));
            warnings.push(warning.help(access_help()));
        }
        warnings.extend(stopped_warning(&nodes));
        warnings
    }

    /// Restarts the API servers with outdated etcd endpoints or CAs one at a time, and then updates
    /// kubeadm's ConfigMap. With missing nodes, it changes those that respond, or holds back the
    /// whole change if that is not safe.
    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let proposed = missing_nodes::as_recorded(request)?;
        let request = &PlanRequest { proposed: &proposed, ..*request };
        let case = ExternalEtcdCase::of(request)?;
        if let Some(rule) = missing_nodes::rule_against_going_on(&case) {
            return Ok(Planned::held_back(request, rule));
        }
        let mut planned = ca_key::plan(request, &case.wanted);
        let mut etcd_servers = case.servers_before_restarts();
        let mut kubeadm_endpoints = case.kubeadm_endpoints.clone();

        let api_servers = case.in_restart_order();
        let hosts: Vec<&Host> = api_servers.iter().map(|(_, node)| &*node.host).collect();
        let mark = case.restart_mark();
        let mut restarts = false;
        let mut has_waiting_server = false;
        for &(name, node) in &api_servers {
            let servers = case.wanted.servers(node);
            if case.is_switched_by_its_member(name) {
                etcd_servers.insert(name.clone(), servers);
            } else if case.must_restart(name, node) {
                planned.steps.extend(restart::steps(&node.host, &hosts, &servers, &mark));
                etcd_servers.insert(name.clone(), servers);
                restarts = true;
            } else if case.has_new_endpoints() && case.is_switched_by_its_node(name, node) {
                etcd_servers.insert(name.clone(), servers);
                has_waiting_server = true;
            }
        }
        if restarts {
            planned
                .notes
                .push("give the API servers the current etcd endpoints and CAs".to_owned());
        }

        // kubeadm writes manifests from its ConfigMap, so an outdated one would bring the old
        // endpoints back with the next join or upgrade.
        let updates_config_map =
            restarts || has_waiting_server || case.config_map_may_be_outdated();
        if updates_config_map && let Some(host) = hosts.last() {
            check_access(&case.denied)?;
            // It may have lost its connection to a member that has just left.
            if !restarts && has_waiting_server {
                planned.steps.push(restart::until_ready(host));
            }
            planned.steps.push(case.wanted.update_kubeadm_config(host));
            // The next refresh reads the new value.
            kubeadm_endpoints = None;
        }
        stacked::plan(request, hosts.last().copied(), &mut planned);

        if let Some(prior) = &case.prior {
            planned.warnings.extend(case.wanted.rollback_warning(prior));
            planned.warnings.extend(case.stale_api_servers(prior));
        }
        let computed = [
            UsedEtcd::etcd_servers(etcd_servers),
            UsedEtcd::kubeadm_endpoints(kubeadm_endpoints),
            UsedEtcd::unready(case.unready),
            UsedEtcd::denied(case.denied),
        ];
        planned.after = attrs::with(&planned.after, computed);
        Ok(planned)
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        ca_key::realize(request, env)
    }

    fn spans_hosts(&self) -> bool {
        true
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }
}

/// The inputs of a plan, parsed.
struct ExternalEtcdCase {
    wanted: UsedEtcd,
    prior: Option<UsedEtcd>,
    /// The current `--etcd-servers` of each node that has an API server, by name.
    etcd_servers: BTreeMap<String, String>,
    /// The external endpoints in kubeadm's ConfigMap, or `None` if it could not be read.
    kubeadm_endpoints: Option<String>,
    /// The nodes whose API server is not ready, or is older than its manifest.
    unready: Vec<String>,
    /// For each configured node that cannot update kubeadm's ConfigMap, the reason.
    denied: BTreeMap<String, String>,
    /// The hosts that are unreachable or excluded.
    missing: Vec<Host>,
    /// True if an earlier run left this change unfinished.
    is_resumed: bool,
    has_node_resources: bool,
    is_part_of_restore: bool,
    /// The time of the plan, in Unix seconds.
    now: i64,
}

impl ExternalEtcdCase {
    fn of(request: &PlanRequest<'_>) -> Result<ExternalEtcdCase, Refusal> {
        let wanted = UsedEtcd::read(request.proposed)?;
        let seen = request.prior.or(request.found).unwrap_or(&Value::NULL);
        let mut denied = UsedEtcd::of(seen).denied().unwrap_or_default();
        // A broken node must not block the plan that removes it.
        denied.retain(|name, _| wanted.control_planes.contains_key(name));
        Ok(ExternalEtcdCase {
            prior: request.prior.map(UsedEtcd::read).transpose()?,
            etcd_servers: wanted.found_servers(seen),
            kubeadm_endpoints: UsedEtcd::of(seen).kubeadm_endpoints(),
            unready: UsedEtcd::of(seen).unready().unwrap_or_default(),
            denied,
            missing: request.missing.to_vec(),
            is_resumed: request.in_flight,
            has_node_resources: UsedEtcd::of(request.config).has_node_resources() == Some(true),
            is_part_of_restore: request.is_part_of_restore,
            now: request.now,
            wanted,
        })
    }

    /// Returns the configured nodes that respond and have an API server.
    fn in_restart_order(&self) -> Vec<(&String, &ControlPlane)> {
        let mut nodes: Vec<_> = self.wanted.real_nodes().collect();
        nodes.retain(|(name, _)| self.etcd_servers.contains_key(*name));
        nodes.retain(|(_, node)| !self.missing.contains(&node.host));
        // An interrupted run may have left an API server restarting. It must be back first.
        nodes.sort_by_key(|(name, _)| !self.unready.contains(name));
        nodes
    }

    /// Returns true if the members are converted in place. They stay on the nodes, whereas a
    /// migration from stacked etcd adds members or nodes.
    fn is_conversion(&self) -> bool {
        let Some(prior) = &self.prior else { return false };
        prior.stacked
            && !self.wanted.stacked
            && prior.endpoints == self.wanted.endpoints
            && prior.control_planes.keys().eq(self.wanted.control_planes.keys())
    }

    /// Returns true if a conversion has run [`switch_to_external_etcd`] on a node by the time of
    /// this change.
    fn is_switched_by_its_member(&self, name: &String) -> bool {
        // A restore replaces the members, and converts none.
        self.is_conversion()
            && !self.is_part_of_restore
            && !self.unready.contains(name)
            && self.replaced_cas().is_none()
    }

    /// Returns true if the `kubeadm_node` of a node gives its API server the new endpoints.
    fn is_switched_by_its_node(&self, name: &String, node: &ControlPlane) -> bool {
        // In a restore, a `kubeadm_node` changes nothing.
        if !self.has_node_resources || self.is_part_of_restore || self.wanted.stacked {
            return false;
        }
        let current = self.etcd_servers.get(name);
        current.is_some_and(|current| etcd_endpoints::can_wait(current, &self.wanted.servers(node)))
    }

    /// Returns true if the endpoints are not those in the state.
    fn has_new_endpoints(&self) -> bool {
        self.prior.as_ref().is_none_or(|prior| prior.endpoints != self.wanted.endpoints)
    }

    /// Returns true if the API server of a node may be running with outdated etcd settings.
    fn must_restart(&self, name: &String, node: &ControlPlane) -> bool {
        // It reads the CA file only at startup, and would reject the members' next certificates.
        if self.replaced_cas().is_some() {
            return true;
        }
        if self.is_switched_by_its_node(name, node) {
            return false;
        }
        // It would lose etcd when the members that it knows are removed.
        let wanted = self.wanted.servers(node);
        if self.etcd_servers.get(name).is_some_and(|has| !etcd_endpoints::are_same(has, &wanted)) {
            return true;
        }
        // The interrupted run may have edited the manifest without seeing the new process serve.
        self.is_resumed && self.unready.contains(name)
    }

    /// Returns the recorded CAs if they differ from the wanted ones, or if those are unknown.
    fn replaced_cas(&self) -> Option<&String> {
        let recorded = &self.prior.as_ref()?.etcd_ca_certificate_pem.known;
        if *recorded == self.wanted.etcd_ca_certificate_pem.known {
            return None;
        }
        recorded.as_ref()?.as_ref()
    }

    /// Returns a text that differs from that of every earlier restart. The kubelet
    /// restarts a pod only if its manifest changes.
    fn restart_mark(&self) -> String {
        format!("{:?} {}", self.replaced_cas(), self.now)
    }

    /// Returns the current `--etcd-servers` of each node, and what kubeadm gives the new nodes. A
    /// later plan relies on this record for a node that it cannot reach.
    fn servers_before_restarts(&self) -> BTreeMap<String, String> {
        let mut servers = self.etcd_servers.clone();
        for (name, node) in self.wanted.real_nodes() {
            let is_known = self.prior.as_ref().is_some_and(|prior| prior.has_node_on(&node.host));
            if !is_known {
                servers.insert(name.clone(), self.wanted.servers(node));
            }
        }
        servers
    }

    /// Warns about API servers that miss a membership change because they have no manifest.
    ///
    /// Their endpoints are not updated, so they may come back with only those of removed members.
    fn stale_api_servers(&self, prior: &UsedEtcd) -> Option<Diagnostic> {
        let mut names = Vec::new();
        for (name, node) in self.wanted.real_nodes() {
            // A new or reinstalled node joins with the new endpoints.
            if !prior.has_node_on(&node.host) || !self.unready.contains(name) {
                continue;
            }
            // This plan updates it.
            if self.etcd_servers.contains_key(name) {
                continue;
            }
            if self.wanted.servers(node) != prior.servers(node) {
                names.push(name.as_str());
            }
        }
        if names.is_empty() {
            return None;
        }
        let detail = format!(
            "These API servers are not running during the membership change: {}.",
            names.join(", ")
        );
        let warning = Diagnostic::warning("API servers keep their previous etcd endpoints", detail);
        Some(warning.help(help!(
            "Run `{}` as soon as they are running again.",
            Quorate::Apply.scope(Scope::AsWritten)
        )))
    }

    /// Returns true if kubeadm's ConfigMap needs an update even if no API server restarts.
    fn config_map_may_be_outdated(&self) -> bool {
        // The update is the last step, so the interrupted run may not have reached it.
        if self.is_resumed {
            return true;
        }
        // The ConfigMap lists no endpoints for stacked etcd.
        if self.wanted.stacked {
            return false;
        }
        // A ConfigMap that could not be read is not known to be outdated.
        let Some(recorded) = &self.kubeadm_endpoints else { return false };
        // The ConfigMap is stored in etcd, so a restore can roll it back.
        !etcd_endpoints::are_same(recorded, &self.wanted.endpoints.join(","))
    }
}

/// Returns the steps that give the `endpoints` to the API server of `host`, which is one of the
/// control plane `nodes`, and to kubeadm. `now` is the Unix time of the plan.
pub(crate) fn switch_to_external_etcd(
    host: &Host,
    nodes: &[Host],
    endpoints: Vec<String>,
    now: i64,
) -> Vec<Step> {
    let nodes: Vec<&Host> = nodes.iter().collect();
    let mut steps = restart::steps(host, &nodes, &endpoints.join(","), &format!("external{now}"));
    steps.push(client::set_etcd(host, Some(ExternalEtcd::new(endpoints))));
    steps
}

fn access_help() -> Help {
    help!(
        "To change the etcd members or CA, Quorate needs /etc/kubernetes/admin.conf on each \
         control plane node. If kubeadm's certificates have expired, `{}` prints the command that \
         renews them.",
        Quorate::Status
    )
}

/// Formats one reason per node.
fn list(reasons: &BTreeMap<String, String>) -> String {
    reasons.iter().map(|(name, why)| format!("{name}: {why}.")).collect::<Vec<_>>().join("\n")
}

/// Refuses a change that would stop halfway, because an API server denies access.
fn check_access(denied: &BTreeMap<String, String>) -> Result<(), Refusal> {
    if denied.is_empty() {
        return Ok(());
    }
    let detail = format!("{}\nNothing was changed.", list(denied));
    let error = Diagnostic::external("Cannot reconfigure the API servers", detail);
    Err(error.help(access_help()).into())
}

/// Warns about API servers that a restore stopped and did not restart.
fn stopped_warning(nodes: &[ApiServerReplies<'_>]) -> Option<Diagnostic> {
    let stopped = nodes.iter().filter(|node| node.manifest == &Reply::Absent);
    let stopped = stopped.filter(|node| matches!(node.stopped, Reply::File(_)));
    let names: Vec<&str> = stopped.map(|node| node.name.as_str()).collect();
    if names.is_empty() {
        return None;
    }
    let detail = format!(
        "A restore stopped these API servers and did not restart them: {}.",
        names.join(", ")
    );
    let warning = Diagnostic::warning("API servers are stopped", detail)
        .help(help!("Run `{}` to resume. It asks for confirmation first.", Quorate::Restore));
    Some(warning.next(NextStep::Restore))
}

impl ControlPlane {
    /// Returns true if a client URL points to this node.
    pub(crate) fn serves(&self, url: &str) -> bool {
        let Some(address) = &self.address else { return false };
        url.starts_with(&format!("https://{address}:"))
            || url.starts_with(&format!("https://[{address}]:"))
    }
}

impl UsedEtcd {
    /// Returns the control plane nodes, excluding directory hosts.
    pub(crate) fn real_nodes(&self) -> impl Iterator<Item = (&String, &ControlPlane)> {
        self.control_planes.iter().filter(|(_, node)| runs_kubernetes(&node.host))
    }

    /// Returns the `--etcd-servers` values in `seen`, with renamed nodes under their new names.
    fn found_servers(&self, seen: &Value) -> BTreeMap<String, String> {
        let seen_nodes = UsedEtcd::of(seen).control_planes().unwrap_or_default();
        let seen_servers = UsedEtcd::of(seen).etcd_servers().unwrap_or_default();
        let mut found = BTreeMap::new();
        // A manifest belongs to its machine, whatever the node is called now.
        for (name, node) in &self.control_planes {
            let same_machine =
                seen_nodes.iter().find(|(_, old)| old.host.is_same_machine(&node.host));
            let Some((old_name, _)) = same_machine else { continue };
            if let Some(servers) = seen_servers.get(old_name) {
                found.insert(name.clone(), servers.clone());
            }
        }
        // A removed node keeps its entry, unless another machine has taken its name.
        for (name, servers) in seen_servers {
            let machine_stays =
                seen_nodes.get(&name).is_some_and(|old| self.has_node_on(&old.host));
            if !machine_stays && !self.control_planes.contains_key(&name) {
                found.insert(name, servers);
            }
        }
        found
    }

    fn has_node_on(&self, host: &ManagedHost) -> bool {
        self.control_planes.values().any(|node| node.host.is_same_machine(host))
    }

    /// Returns the desired `--etcd-servers` value for an API server.
    fn servers(&self, node: &ControlPlane) -> String {
        if !self.stacked {
            return self.endpoints.join(",");
        }
        loopback_client_url(node.address.as_deref().unwrap_or_default()).to_owned()
    }

    fn update_kubeadm_config(&self, host: &Host) -> Step {
        if self.stacked {
            return client::set_etcd(host, None);
        }
        let external = ExternalEtcd {
            endpoints: self.endpoints.clone(),
            ca_file: self.ca_file.clone(),
            cert_file: self.cert_file.clone(),
            key_file: self.key_file.clone(),
        };
        client::set_etcd(host, Some(external))
    }

    /// Returns true if any member runs on a control plane node.
    pub(crate) fn has_stacked_members(&self) -> bool {
        self.control_planes.values().any(|node| self.has_member_on(node))
    }

    /// Returns true if a member runs on `node`.
    pub(crate) fn has_member_on(&self, node: &ControlPlane) -> bool {
        self.stacked || self.endpoints.iter().any(|url| node.serves(url))
    }

    /// Warns about the point after which a rollback to stacked etcd is no longer possible.
    fn rollback_warning(&self, prior: &UsedEtcd) -> Option<Diagnostic> {
        // Without the nodes' addresses, the endpoints do not show whether members run on them.
        if self.control_planes.values().any(|node| node.address.is_none()) {
            return None;
        }
        let removes_last_stacked_member =
            prior.has_stacked_members() && !self.has_stacked_members();
        if removes_last_stacked_member {
            let summary = "Rollback to stacked etcd will no longer be possible";
            let detail = "This plan removes the last member from the control plane nodes. kubeadm \
                          creates a stacked member only for a new control plane node, and never \
                          when external etcd is configured.";
            let help = "To keep a rollback possible for now, leave one of these members in \
                        `members` and apply that first.";
            return Some(Diagnostic::warning(summary, detail).help(help));
        }
        let switches_to_external = prior.stacked && !self.stacked;
        if switches_to_external && self.has_stacked_members() {
            let summary = "Kubernetes switches to external etcd";
            let detail = "After this plan, the API servers and kubeadm use all members. You can \
                          roll back until the last member is removed from the control plane nodes.";
            let help = "To roll back, remove the new members from `members` and apply.";
            return Some(Diagnostic::warning(summary, detail).help(help));
        }
        None
    }
}

#[cfg(test)]
mod tests;
