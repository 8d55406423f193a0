//! Tries the connections that a new node needs, before any host changes.
//!
//! Nothing listens yet, so a closed port counts as reachable: the kernel answers it with a reset,
//! and a firewall with silence or an ICMP error.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::world::{
    Connection, Host, Look, PROXY_FILE, Query, Reply, Requirement, join_all,
};

use super::machine::{self, Machine};
use crate::kubeadm::resource::readiness::API_SERVER_PORT;

const KUBELET_PORT: u16 = 10250;
const HTTPS_PORT: u16 = 443;

/// A node whose host responds. One that is off would look like a firewall.
pub struct Peer<'a> {
    /// Its host.
    pub host: &'a Host,
    /// Its declared address.
    pub address: Option<IpAddr>,
    /// False for a worker.
    pub is_control_plane: bool,
    /// True if it is not a node yet.
    pub is_new: bool,
}

impl Peer<'_> {
    /// Returns the ports of `other` that it must reach, if either is new.
    fn ports_of(&self, other: &Peer<'_>) -> Vec<u16> {
        let mut ports = Vec::new();
        if self.host == other.host {
            return ports;
        }
        if other.is_control_plane && (self.is_new || (self.is_control_plane && other.is_new)) {
            ports.push(API_SERVER_PORT);
        }
        if self.is_control_plane && other.is_new {
            ports.push(KUBELET_PORT);
        }
        ports
    }
}

/// The connections from one node that do not work, or that could not be tried.
#[derive(Default)]
struct Findings {
    blocked: Vec<String>,
    untried: Vec<String>,
}

/// Returns an error for the connections between nodes that a firewall blocks, and a warning for
/// those that could not be tried.
pub async fn between(look: &dyn Look, peers: &[Peer<'_>]) -> Vec<Diagnostic> {
    let results = join_all(peers.iter().map(|source| try_from(look, source, peers))).await;
    let rows = |select: fn(&Findings) -> &Vec<String>| -> String {
        results.iter().flat_map(select).map(|row| format!("\n  - {row}")).collect()
    };
    let mut found = Vec::new();
    let blocked = rows(|findings| &findings.blocked);
    if !blocked.is_empty() {
        let detail = format!("These connections fail. Nothing was changed.{blocked}");
        let help = "Open TCP port 6443 of the control plane nodes to all nodes, and port 10250 of \
                    all nodes to the control plane nodes. Check the hosts' firewall and any on the \
                    network, such as a security group. docs/requirements.md has the commands for \
                    firewalld and ufw.";
        found.push(Diagnostic::error("Nodes cannot reach each other", detail).help(help));
    }
    let untried = rows(|findings| &findings.untried);
    if !untried.is_empty() {
        let detail = format!("These connections could not be tried:{untried}");
        let help = "Check them yourself. The test needs bash on the host.";
        found.push(Diagnostic::warning("Connections were not tested", detail).help(help));
    }
    found
}

async fn try_from(look: &dyn Look, source: &Peer<'_>, peers: &[Peer<'_>]) -> Findings {
    let mut findings = Findings::default();
    let mut targets = Vec::new();
    for peer in peers {
        // A worker with a DNS name registers an address that is not known yet.
        let Some(address) = peer.address else { continue };
        for port in source.ports_of(peer) {
            let row = format!("from {} to port {port} of {}", source.host, peer.host);
            targets.push((SocketAddr::new(address, port), row));
        }
    }
    if targets.is_empty() {
        return findings;
    }
    let to = targets.iter().map(|(socket, _)| (socket.ip().to_string(), socket.port())).collect();
    let mut queries = vec![Query::Connections { to }];
    queries.extend(targets.iter().map(|(socket, _)| Query::Unmet(Requirement::Reachable(*socket))));
    let replies = look.ask(source.host, queries).await.unwrap_or_default();
    let Some((attempts, verdicts)) = replies.split_first() else {
        findings.untried = targets.into_iter().map(|(_, row)| row).collect();
        return findings;
    };
    // A verdict has tried twice, and is slow, so a host gives only its first. The single attempts
    // run at once, and complete the list.
    let has_firewall = verdicts.iter().any(|verdict| verdict.unmet_reason().is_some());
    for (index, ((socket, row), verdict)) in targets.into_iter().zip(verdicts).enumerate() {
        let attempt = match attempts {
            Reply::Connections(attempts) => attempts.get(index),
            _ => None,
        };
        let has_failed = has_firewall && matches!(attempt, Some(Connection::Failed(_)));
        if verdict.unmet_reason().is_some() || has_failed {
            findings.blocked.push(format!("{row} ({})", socket.ip()));
        } else if attempt == Some(&Connection::Unknown) {
            findings.untried.push(row);
        }
    }
    findings
}

/// Returns the URL of the proxy through which the runtime of a machine pulls after a plan.
pub fn planned_proxy(objects: &[Proposed<'_>], machine: &Machine) -> Option<String> {
    if !machine::has_managed_runtime(objects, &machine.host) {
        return Some(machine.inventory.containerd.as_ref()?.proxy.for_https()?.to_owned());
    }
    let is_proxy_file = |object: &&Proposed<'_>| {
        crate::attrs::text(object.after, "path") == Some(PROXY_FILE)
            && Host::of_object(object.after).as_ref() == Some(&machine.host)
    };
    let content = objects.iter().find(is_proxy_file)?.after.attr("content")?.bare().as_str()?;
    content.lines().find_map(|line| line.strip_prefix("https_proxy=")).map(str::to_owned)
}

/// A machine that pulls images.
pub struct Puller<'a> {
    /// What it reports.
    pub machine: &'a Machine,
    /// Where the images of Kubernetes are, such as `registry.k8s.io`.
    pub repository: &'a str,
    /// The registries of the manifests, such as `ghcr.io`.
    pub other_registries: &'a BTreeSet<String>,
    /// The URL of its runtime's proxy. It may have a password.
    pub proxy: Option<String>,
}

/// Warns about machines that cannot reach their registry. It is no error, because the runtime may
/// have a mirror, or get the images in another way.
pub async fn to_registries(look: &dyn Look, pullers: &[Puller<'_>]) -> Option<Diagnostic> {
    let results = join_all(pullers.iter().map(|puller| puller.failure(look))).await;
    let rows: BTreeSet<String> = results.into_iter().flatten().collect();
    if rows.is_empty() {
        return None;
    }
    let rows: String = rows.iter().map(|row| format!("\n  - {row}")).collect();
    let detail = format!("The apply fails unless these machines get their images otherwise:{rows}");
    let help = "Behind a proxy, set `proxy` in the module `host-preparation`. For a private \
                registry, set `imageRepository` in `cluster_configuration`, and edit the images of \
                the manifests. Ignore this if the runtime has a mirror.";
    Some(Diagnostic::warning("Registry is unreachable", detail).help(help))
}

impl Puller<'_> {
    async fn failure(&self, look: &dyn Look) -> Option<String> {
        let Machine { host, inventory, .. } = self.machine;
        let mut images = inventory.containerd.iter().flat_map(|found| &found.kube_proxy_images);
        // Whoever preloads those of Kubernetes does so with the others too.
        if images.any(|image| image.starts_with(self.repository)) {
            return None;
        }
        let to: Vec<(String, u16)> = match &self.proxy {
            Some(url) => vec![socket_of(url, default_port(url))?],
            None => {
                let names =
                    self.other_registries.iter().map(String::as_str).chain([self.repository]);
                let sockets = names.filter_map(|name| socket_of(name, HTTPS_PORT));
                BTreeSet::from_iter(sockets).into_iter().collect()
            }
        };
        let replies = look.ask(host, vec![Query::Connections { to: to.clone() }]).await.ok()?;
        let [Reply::Connections(attempts)] = &replies[..] else { return None };
        let failed = to.iter().zip(attempts).filter(|(_, attempt)| **attempt != Connection::Open);
        let failed: Vec<&str> = failed.map(|((name, _), _)| name.as_str()).collect();
        if failed.is_empty() {
            return None;
        }
        let what = if self.proxy.is_some() { "its proxy".to_owned() } else { failed.join(" or ") };
        let has_unused_proxy = self.proxy.is_none() && inventory.proxy.for_https().is_some();
        let hint =
            if has_unused_proxy { ". Its logins have a proxy, but its runtime none" } else { "" };
        Some(format!("{host} cannot connect to {what}{hint}"))
    }
}

fn default_port(url: &str) -> u16 {
    if url.starts_with("https:") { HTTPS_PORT } else { 80 }
}

/// Returns the host and the port of a URL, or of a repository such as `registry:5000/kubernetes`.
fn socket_of(location: &str, default_port: u16) -> Option<(String, u16)> {
    let rest = location.split_once("://").map_or(location, |(_, rest)| rest);
    let authority = rest.rsplit('@').next()?.split('/').next()?;
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()?),
        _ => (authority, default_port),
    };
    Some((host.trim_matches(['[', ']']).to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn socket_has_no_login_and_no_path() {
        for (location, host, port) in [
            ("registry.k8s.io", "registry.k8s.io", 443),
            ("registry:5000/kubernetes", "registry", 5000),
            ("http://ada:a/b@proxy:3128/", "proxy", 3128),
            ("http://[fd00::1]", "fd00::1", 443),
        ] {
            assert_eq!(socket_of(location, 443), Some((host.to_owned(), port)));
        }
    }
}
