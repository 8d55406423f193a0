//! Simulates losing the state and adopting the running cluster, as `quorate adopt` does.

use std::collections::BTreeMap;

use quorate_engine::diag::{Diagnostic, Diagnostics, NextStep};
use quorate_engine::provider::Env as _;
use quorate_engine::world::{Host, Op};
use quorate_operations::adopt::{RunningCluster, RunningMember, discover};
use quorate_providers::modules::Runner;

use super::desired::{AUTHORITIES, DATA_DIRS, Desired, RELEASES, placement_of};
use super::in_effect::RESTRICTION_FLAG;
use super::optional_inputs::{OptionalInputs, PEER_NAME, Restriction};
use super::run::{ApplyStatus, FOREVER, Run};
use super::script::Act;
use crate::adopted::{fake_host, imports, input};
use crate::text;

impl Run {
    /// Adopts the cluster without its CA key, then converges the members on the configuration.
    pub async fn adopt_and_converge(&mut self) -> Result<(), String> {
        // Members that keep their existing configuration may differ from each other.
        if !std::mem::take(&mut self.desired.keep_existing_config).is_empty() {
            self.converge().await?;
        }
        if self.has_diverged_states {
            // A member whose move has not finished may have lost one.
            self.copy_missing_client_certificates();
        }
        self.adopt(None).await?;
        if self.has_diverged_states {
            // What the two states left on the hosts needs manual cleanup.
            return Ok(());
        }
        self.desired.keep_existing_config.clear();
        self.converge().await
    }

    /// Follows the advice for a member that lacks a client certificate, if the CA key is lost.
    pub fn copy_missing_client_certificates(&self) {
        for host in &self.hosts {
            let mut world = host.world();
            for suffix in ["crt", "key"] {
                let other = format!("/etc/kubernetes/pki/etcd/healthcheck-client.{suffix}");
                let Some(file) = world.files.get(&other).cloned() else { continue };
                let path = format!("/etc/kubernetes/pki/apiserver-etcd-client.{suffix}");
                world.files.entry(path).or_insert(file);
            }
        }
    }

    /// Adopts the cluster with its CA key. All members keep their existing configuration.
    pub async fn adopt_with_ca_key(&mut self) -> Result<(), String> {
        self.desired.keep_existing_config.clear();
        self.converge().await?;
        if self.has_diverged_states {
            return Ok(());
        }
        self.adopt(Some(self.ca_key())).await
    }

    /// Adopts a cluster that another tool set up, with settings that differ from Quorate's.
    pub async fn adopt_foreign_cluster(&mut self) -> Result<(), String> {
        self.converge().await?;
        for host in &self.hosts {
            let mut world = host.world();
            if let Some(unit) = world.files.get_mut("/etc/systemd/system/etcd.service") {
                unit.content.extend(b"\n[Service]\nIOSchedulingClass=2\n");
            }
        }
        self.desired.flag += 1;
        self.adopt(Some(self.ca_key())).await
    }

    /// Returns the private key of the issuing CA.
    pub fn ca_key(&self) -> String {
        let addr = format!("module.etcd.pki_ca.this[{:?}]", self.desired.authorities[0]);
        let locked = self.bench.lock();
        let ca = locked.state().objects[&addr.parse().unwrap()].record.attributes();
        let key = self.bench.env.unseal(ca["sealed_key"].as_str().unwrap()).unwrap();
        String::from_utf8(key.to_vec()).unwrap()
    }

    /// Imports the running cluster into an empty state, which must not change the hosts.
    pub async fn adopt(&mut self, ca_key: Option<String>) -> Result<(), String> {
        self.log("the state is lost, and the cluster is adopted");
        let mut found = self.discover_cluster().await;
        let mut was_member_removed = false;
        while let Err(refused) = &found
            && let Some(NextStep::RemoveMember { id }) = refused.next_step::<NextStep>()
            && !self.simulation.runs_anywhere(id)
        {
            self.simulation.remove_by_hand(id);
            was_member_removed = true;
            found = self.discover_cluster().await;
        }
        let differ = [
            "Members trust different CAs",
            "Members have different runners",
            "Cannot adopt the members together",
        ];
        if self.has_diverged_states
            && found.as_ref().is_err_and(|refused| differ.contains(&refused.summary))
        {
            // Each state installed its own CA, runner or binary. These must be made to agree first.
            return Ok(());
        }
        let cluster = found.map_err(|refused| {
            let mut diagnostics = Diagnostics::default();
            diagnostics.push(*refused);
            let actual = self.simulation.describe();
            format!("the cluster cannot be adopted | {} {actual}", text(&diagnostics))
        })?;
        let discovered = self.discovered_inputs();
        let previous = self.desired.optional.clone();
        self.put_state_files(&Vec::new());
        self.old_state = None;
        self.applied = None;
        self.was_adopted = true;
        self.act(Act::LosesState);
        let goal = Desired {
            authorities: vec![AUTHORITIES[0]],
            ca_certificate: Some(cluster.authorities().remove(0).certificates),
            ca_key,
            optional: discovered,
            ..self.desired.clone()
        };
        self.desired = adopted_config(&cluster, &goal);
        self.has_unmanaged_binaries.set(true);
        // Managed API servers must drop the endpoint of a member that was removed by hand.
        let is_unexpected = |op: &Op| !(was_member_removed && sets_etcd_endpoints(op));
        let started = self.simulation.started();
        let steps = self.count_steps(is_unexpected);
        let result = self.apply(Default::default(), FOREVER).await?;
        if result.status != ApplyStatus::Complete
            || self.simulation.started() != started
            || self.count_steps(is_unexpected) != steps
        {
            return Err(format!("adoption changed a host | {}", text(&result.diagnostics)));
        }
        self.desired.blocks.clear();
        self.applied = Some(self.desired.clone());
        self.manage_again(previous).await
    }

    fn count_steps(&self, counts: impl Fn(&Op) -> bool) -> usize {
        let hosts = self.hosts.iter();
        hosts.map(|host| host.world().done.iter().filter(|op| counts(op)).count()).sum()
    }

    /// Returns the optional inputs that `adopt` finds in the members' flags and certificates.
    fn discovered_inputs(&self) -> OptionalInputs {
        let is_restricted =
            self.simulation.count_with_flag(RESTRICTION_FLAG) == self.simulation.running().len();
        if is_restricted {
            return OptionalInputs {
                restrict_peers: Restriction::On,
                has_peer_name_in_sans: self.desired.optional.has_peer_name_in_sans,
                ..OptionalInputs::default()
            };
        }
        let locked = self.bench.lock();
        let objects = locked.state().objects.values();
        let mut sans = objects.filter_map(|object| object.record.attributes().get("sans").cloned());
        let has_peer_name_in_sans = sans.any(|names| names.to_string().contains(PEER_NAME));
        OptionalInputs { has_peer_name_in_sans, ..OptionalInputs::default() }
    }

    /// Configures again what is on the hosts but was not imported, before any other change.
    async fn manage_again(&mut self, previous: OptionalInputs) -> Result<(), String> {
        let OptionalInputs { snapshots, clients, mut revoked_serials, revoke_on_removal, .. } =
            previous;
        // The new state does not know the removed machines, so the operator copies their numbers.
        revoked_serials.extend(self.simulation.revoked_everywhere().unwrap_or_default());
        let discovered = self.desired.optional.clone();
        let complete =
            OptionalInputs { snapshots, clients, revoked_serials, revoke_on_removal, ..discovered };
        if complete == self.desired.optional || self.has_diverged_states {
            return Ok(());
        }
        self.log(format!("configure again: {complete:?}"));
        if complete.has_revocation_list() {
            self.desired.keep_existing_config.clear();
        }
        self.desired.optional = complete;
        // This is no change that an operator has asked for, so it reaches no situation.
        self.applied = Some(self.desired.clone());
        self.converge().await
    }

    async fn discover_cluster(&self) -> Result<RunningCluster, Box<Diagnostic>> {
        let running = self.simulation.running();
        let hosts = self.desired.members.values().map(|(host, _)| format!("h{host}"));
        let mut seed_hosts: Vec<String> = hosts.filter(|host| running.contains_key(host)).collect();
        if seed_hosts.is_empty() {
            // After the states diverged, no configured member may have joined.
            seed_hosts.extend(running.into_keys());
        }
        discover(&*self.bench.hosts, &seed_hosts, &resolve_host).await
    }
}

/// Returns true for a step that tells an API server or kubeadm where the members are.
fn sets_etcd_endpoints(op: &Op) -> bool {
    let text = op.to_string();
    text.contains("and with --etcd-servers=") || text.contains("as the external etcd")
}

/// Returns the configuration that `quorate adopt` writes.
fn adopted_config(cluster: &RunningCluster, goal: &Desired) -> Desired {
    let placement = |member: &RunningMember| {
        Some((member.name.clone(), placement_of(&member.address.to_string())?))
    };
    let members: BTreeMap<_, _> = cluster.members.iter().filter_map(placement).collect();
    let data_dir = input(cluster, "data_dir");
    let version = input(cluster, "binary_version");
    let release = RELEASES.iter().position(|release| version.as_deref() == Some(release));
    // `adopt` discovers the members, but not their clients.
    let nodes = goal.control_planes.clone().map(|host| format!("m{host}"));
    let nodes: String =
        nodes.filter(|name| !members.contains_key(name)).map(import_of_control_plane).collect();
    Desired {
        keep_existing_config: members.keys().cloned().collect(),
        members,
        is_systemd: cluster.runner == Runner::Systemd,
        data_dir: DATA_DIRS.iter().position(|dir| data_dir.as_deref() == Some(dir)).unwrap_or(0),
        release: release.unwrap_or(goal.release),
        blocks: imports(cluster) + &nodes,
        ..goal.clone()
    }
}

/// Returns the `import` block from `docs/self-managed-kubernetes.md` for a control plane without a
/// member.
fn import_of_control_plane(name: String) -> String {
    let to = format!("module.etcd.pki_certificate.apiserver_etcd_client[{name:?}]");
    format!("import {{\n to = {to}\n id = \"/etc/kubernetes/pki/apiserver-etcd-client.crt\"\n}}\n")
}

/// Returns a host by its name or by the address of its member.
fn resolve_host(target: &str) -> Host {
    let host = placement_of(target).map(|(host, _)| format!("h{host}"));
    fake_host(host.as_deref().unwrap_or(target))
}
