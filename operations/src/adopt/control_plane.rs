//! Finds the kubeadm control plane that uses a cluster, and decides whether it is adopted too.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Host, Look};
use quorate_providers::etcd::spec::flags::host_of;
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::etcd_api::{self, Call};
use quorate_providers::kube_formats::kubeadm_config::ExternalEtcd;
use quorate_providers::kube_formats::pod::{flag_in, is_stacked};
use quorate_providers::kube_formats::release::CERTIFICATES_DIR;
use quorate_providers::kubeadm::adoption::{self, AdoptedNode, Reasons, RunningControlPlane};
use quorate_providers::kubeadm::resource::cluster;

use super::member::API_SERVER;
use super::{Imports, RunningCluster, file, process, text};

/// The most reasons, workers or files that a warning lists.
const MAX_LISTED: usize = 12;

/// The hosts that the operator has named.
pub struct NamedHosts {
    /// The SSH addresses of members.
    pub members: Vec<String>,
    /// The SSH addresses of control plane nodes without a member, by their API server's address.
    nodes: BTreeMap<String, String>,
}

impl NamedHosts {
    /// Sorts the `named` hosts. A control plane node with external etcd stands for the first member
    /// that it uses, unless a member is named too.
    pub async fn of(look: &dyn Look, named: &[String], host_for: &dyn Fn(&str) -> Host) -> Self {
        let mut hosts = NamedHosts { members: Vec::new(), nodes: BTreeMap::new() };
        let mut used_member = None;
        for name in named {
            let Some(manifest) = api_server_without_member(look, &host_for(name)).await else {
                hosts.members.push(name.clone());
                continue;
            };
            let address = flag_in(&manifest, "advertise-address").unwrap_or(name);
            hosts.nodes.insert(address.to_owned(), name.clone());
            let first = flag_in(&manifest, "etcd-servers").and_then(|urls| urls.split(',').next());
            used_member = used_member.or(first.map(|url| host_of(url).to_owned()));
        }
        if hosts.members.is_empty() {
            hosts.members.push(
                used_member.filter(|host| is_host_name(host)).unwrap_or_else(|| named.concat()),
            );
        }
        hosts
    }
}

/// A manifest is untrusted, and `ssh` would take some words for an option.
fn is_host_name(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ".-:".contains(letter);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}

/// Returns the manifest of an API server with external etcd, on a host that runs no member.
async fn api_server_without_member(look: &dyn Look, host: &Host) -> Option<String> {
    let manifest = text(ask_one(look, host, file(API_SERVER)).await.ok().as_ref())?;
    let has_member = process::running(look, host).await.ok()?.is_some();
    (!has_member && !is_stacked(&manifest)).then_some(manifest)
}

/// A control plane that is adopted with its etcd.
#[derive(Debug)]
pub struct AdoptedControlPlane {
    /// Its nodes and settings.
    pub running: RunningControlPlane,
    /// The SSH address of each node and worker, by name.
    pub reached_at: BTreeMap<String, String>,
}

impl RunningCluster {
    /// Returns the control plane that uses this cluster. Returns `None` if there is none, or if
    /// Kubespray owns it.
    ///
    /// # Errors
    /// Says why the `control-plane` module cannot manage it.
    pub async fn find_control_plane(
        &self,
        look: &dyn Look,
        named: &NamedHosts,
        host_for: &dyn Fn(&str) -> Host,
    ) -> Result<Option<AdoptedControlPlane>, Reasons> {
        if self.is_owned_by_kubespray() {
            return Ok(None);
        }
        let ssh_address = |address: &str| {
            let member = self.members.iter().find(|member| member.address.to_string() == address);
            let known = member.map(|member| &member.reached_at).or(named.nodes.get(address));
            known.map_or(address, String::as_str).to_owned()
        };
        let host_at = |address: &str| host_for(&ssh_address(address));
        let Some(first) = self.api_server_address(look, named, host_for).await else {
            return Ok(None);
        };
        let voters = self.members.iter().filter(|member| !member.is_learner);
        let endpoints: Vec<String> =
            voters.filter_map(|member| Some(member.process.client_url()?.to_owned())).collect();
        let running = adoption::discover(look, &host_at(&first), &endpoints, &host_at).await?;
        self.check_layout(&running).map_err(|why| vec![why])?;
        let nodes = running.nodes.iter().chain(&running.workers);
        let reached_at =
            nodes.map(|node| (node.name.clone(), ssh_address(&node.address))).collect();
        Ok(Some(AdoptedControlPlane { running, reached_at }))
    }

    /// Returns the address of an API server that may use this cluster.
    async fn api_server_address(
        &self,
        look: &dyn Look,
        named: &NamedHosts,
        host_for: &dyn Fn(&str) -> Host,
    ) -> Option<String> {
        if let Some(address) = named.nodes.keys().next() {
            return Some(address.clone());
        }
        if let Some(member) = self.members.iter().find(|member| self.is_used_on(member)) {
            return Some(member.address.to_string());
        }
        let member = self.members.iter().find(|member| !member.is_learner)?;
        let host = host_for(&member.reached_at);
        let url = member.process.client_url()?;
        let query = member.process.credentials().ask(&host, Call::ApiServers, url).query;
        let reply = ask_one(look, &host, query).await.ok();
        Some(etcd_api::api_servers(reply.as_ref()).ok()?.first()?.to_string())
    }

    /// Fails unless the members are either external to kubeadm, or exactly its stacked ones.
    fn check_layout(&self, control_plane: &RunningControlPlane) -> Result<(), String> {
        let nodes = &control_plane.nodes;
        let is_node = |address: String| nodes.iter().any(|node| node.address == address);
        if !control_plane.is_stacked {
            let mut pods = self.members.iter().filter(|member| member.is_pod());
            return match pods.find(|member| is_node(member.address.to_string())) {
                Some(member) => Err(format!(
                    "{}: its kubelet runs a member, but its API server is set up for external etcd",
                    member.name
                )),
                None => Ok(()),
            };
        }
        let of_nodes: BTreeSet<_> =
            nodes.iter().map(|node| (&node.name, node.address.clone())).collect();
        let of_members =
            self.members.iter().map(|member| (&member.name, member.address.to_string()));
        if of_nodes != of_members.collect() {
            return Err("the members and the nodes differ in their names or addresses".to_owned());
        }
        for member in &self.members {
            let has_kubeadms_layout = member.is_pod()
                && member.process.kubeadm_dir() == Some(CERTIFICATES_DIR)
                && member.network == Default::default()
                && !member.is_learner;
            if !has_kubeadms_layout {
                return Err(format!("{}: its member is not as kubeadm creates it", member.name));
            }
        }
        // Without it, only a rotation of the CA could issue certificates, and a stacked member
        // allows none.
        if self.ca_key_paths().is_empty() {
            return Err("no node has the key of etcd's CA".to_owned());
        }
        Ok(())
    }

    /// Returns true if the members are adopted with their control plane, as its static pods.
    pub fn is_stacked(&self) -> bool {
        self.control_plane.as_ref().is_some_and(|adopted| adopted.running.is_stacked)
    }
}

impl AdoptedControlPlane {
    /// Returns the objects to import into the `control-plane` module.
    pub fn imports(&self) -> Vec<Imports> {
        let RunningControlPlane { nodes, workers, .. } = &self.running;
        let each = |nodes: &[AdoptedNode], id: &dyn Fn(&AdoptedNode) -> String| {
            nodes.iter().map(|node| (node.name.clone(), id(node))).collect()
        };
        let etcd = ExternalEtcd::new(Vec::new());
        vec![
            ("host_file.etcd_ca", each(nodes, &|_| etcd.ca_file.clone())),
            ("pki_certificate.etcd_client", each(nodes, &|_| etcd.cert_file.clone())),
            ("kubeadm_join.control_plane", each(nodes, &|node| node.name.clone())),
            ("kubeadm_join.worker", each(workers, &|node| node.name.clone())),
        ]
    }

    /// Returns the warnings about what the module will not manage.
    pub(super) fn findings(&self) -> Vec<Diagnostic> {
        let RunningControlPlane { unlisted_workers, unmanaged_files, endpoint, .. } = &self.running;
        let mut warnings = Vec::new();
        if !unlisted_workers.is_empty() {
            let detail =
                format!("These are neither in `workers` nor in a pool:{}", rows(unlisted_workers));
            let help = "Quorate leaves them alone, so upgrade their kubelets yourself. It refuses \
                        an upgrade of the control plane that they are too old for.";
            warnings.push(Diagnostic::warning("Some workers are not adopted", detail).help(help));
        }
        if !unmanaged_files.is_empty() {
            let paths: Vec<String> =
                unmanaged_files.iter().map(|path| format!("{path:?}")).collect();
            let detail = format!("A new control plane node will not get these:{}", rows(&paths));
            let help = "Declare those that it needs as a `host_file`, and import them. Move any \
                        copy of a manifest out of its directory, because the kubelet runs it too.";
            warnings.push(Diagnostic::warning("Some files are not adopted", detail).help(help));
        }
        if !self.running.has_endpoint {
            let detail = format!(
                "kubeadm has no controlPlaneEndpoint, so `control_plane_endpoint` is {endpoint}, \
                 the address of the only node. A rebuilt node needs that address too."
            );
            let warning = Diagnostic::warning("Cluster has no endpoint of its own", detail);
            warnings.push(warning.help(cluster::SECOND_NODE));
        }
        warnings
    }
}

/// Returns the warning that only etcd is adopted.
pub fn declined(reasons: &[String]) -> Diagnostic {
    let detail = format!(
        "Only etcd is adopted, because the `control-plane` module cannot manage the nodes as they \
         are:{}",
        rows(reasons)
    );
    let help = help!(
        "Kubernetes keeps running, and stays yours. To adopt it too, remove these differences, and \
         run `{}` again in an empty directory. See docs/adopt-kubernetes.md.",
        Quorate::Adopt.with("HOST")
    );
    Diagnostic::warning("The control plane is not adopted", detail).help(help)
}

fn rows(lines: &[String]) -> String {
    let mut text: String =
        lines.iter().take(MAX_LISTED).map(|line| format!("\n  - {line}")).collect();
    if lines.len() > MAX_LISTED {
        text += &format!("\n  - and {} more", lines.len() - MAX_LISTED);
    }
    text
}
