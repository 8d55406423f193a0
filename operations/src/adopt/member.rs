//! A running member: its process and the relevant files on its host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Host, Look, Query, Reply, UnitReply, WantContent};
use quorate_providers::attrs;
use quorate_providers::etcd::spec::flags::{Ports, host_of};
use quorate_providers::etcd::spec::network::{Network, port_of};
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::kube_formats::kubelet::DROP_IN_PATH;
use quorate_providers::kube_formats::pod::ParsedPod;
use quorate_providers::kube_formats::version::KubernetesVersion;
use quorate_providers::tls::{Certificate, PrivateKey, bundle};

use super::process::{Process, Supervisor};
use super::{Probe, UNIT, addresses, ask, file, text};

/// The path of the manifest that kubeadm writes.
pub(super) const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
/// The path of the API server's manifest.
pub(super) const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
/// The timer that the `etcd-snapshots` module installs.
pub(super) const SNAPSHOTS: &str = "/etc/systemd/system/etcd-snapshot.timer";
/// The etcd packages on Debian and Ubuntu.
pub(super) const PACKAGES: [&str; 2] = ["etcd-server", "etcd-client"];

/// A member of a discovered cluster.
#[derive(Debug)]
pub struct RunningMember {
    /// The member name.
    pub name: String,
    /// The IP address at which clients reach the member.
    pub address: IpAddr,
    pub(super) network: Network,
    pub(super) ports: Ports,
    pub(super) is_learner: bool,
    /// The name or address used to connect to the host.
    pub reached_at: String,
    pub(super) process: Process,
    pub(super) version: String,
    /// The host's kubelet version, if a kubelet is installed.
    pub(super) kubelet: Option<KubernetesVersion>,
    pub(super) packages: Vec<String>,
    /// The member's unit, if systemd runs it.
    pub(super) unit: Option<UnitReply>,
    /// File contents by path. The content of private keys is empty.
    pub(super) files: BTreeMap<String, String>,
    /// The DNS names and IP addresses that the CA has certified for keys on this host.
    pub(super) sans: BTreeSet<String>,
}

impl RunningMember {
    /// Reads the member's unit, packages and files from its host.
    pub(super) async fn examine(
        look: &dyn Look,
        probe: Probe,
    ) -> Result<RunningMember, Box<Diagnostic>> {
        let listed =
            probe.list.members.iter().find(|member| member.id == probe.status.header.member_id);
        let listed = listed.cloned().unwrap_or_default();
        let (address, network) = addresses::of(look, &probe, &listed).await?;
        let Probe { host, reached_at, process, status, list } = probe;
        let urls = [process.client_url().unwrap_or_default(), listed.peer_url()];
        let [client, peer] = urls.map(|url| port_of(url).unwrap_or_default());
        let packages = PACKAGES.map(|name| Query::Package { name: name.to_owned() });
        let first = [Query::Facts, Query::Unit { name: UNIT.to_owned() }].into_iter();
        let mut replies = ask(look, &host, first.chain(packages).collect()).await?.into_iter();
        let kubelet = match replies.next() {
            Some(Reply::Value(facts)) => {
                attrs::text(&facts, "kubelet_version").and_then(|v| v.parse().ok())
            }
            _ => None,
        };
        let unit = match replies.next() {
            Some(Reply::Unit(unit)) if process.supervisor != Supervisor::Kubelet => Some(unit),
            _ => None,
        };
        let packages =
            PACKAGES.into_iter().zip(replies).filter(|(_, reply)| *reply != Reply::Absent);
        let packages = packages.map(|(name, _)| name.to_owned()).collect();
        let texts = unit.iter().flat_map(|unit| unit.files.clone()).chain(process.certificates());
        let texts = texts.chain([MANIFEST, API_SERVER].map(str::to_owned));
        let others = list.members.iter().map(|member| host_of(member.peer_url()));
        let copies = others.map(|peer_host| format!("/tmp/{peer_host}/pki/etcd/peer.key"));
        let keys = process.ca_key_candidates().into_iter().chain(copies);
        let paths: Vec<(String, WantContent)> = (texts.map(|path| (path, WantContent::Always)))
            .chain(keys.map(|path| (path, WantContent::Never)))
            .chain([DROP_IN_PATH, SNAPSHOTS].map(|path| (path.to_owned(), WantContent::Never)))
            .collect();
        let queries = paths.iter().cloned().map(|(path, content)| Query::File { path, content });
        let replies = ask(look, &host, queries.collect()).await?;
        let existing = paths.into_iter().zip(&replies);
        let existing = existing.filter(|(_, reply)| matches!(reply, Reply::File(_)));
        let files =
            existing.map(|((path, _), reply)| (path, text(Some(reply)).unwrap_or_default()));
        let files = files.collect();
        let sans = certified_names(look, &host, &process, &files).await?;
        let mut member = Self {
            name: listed.name,
            address,
            network,
            ports: Ports { client, peer, ..Ports::default() },
            is_learner: listed.is_learner,
            reached_at,
            process,
            version: status.version,
            kubelet,
            packages,
            unit,
            files,
            sans,
        };
        if let Some(path) = member.environment_file() {
            let reply = ask_one(look, &host, file(&path)).await.ok();
            member.files.extend(text(reply.as_ref()).map(|text| (path, text)));
        }
        Ok(member)
    }

    /// Returns the image in the member's manifest.
    pub(super) fn image(&self) -> Option<String> {
        if !self.is_pod() {
            return None;
        }
        let pod = ParsedPod::parse(self.text(MANIFEST)?).ok()?;
        pod.image().map(str::to_owned)
    }

    /// Returns the user in the member's unit.
    pub(super) fn user(&self) -> &str {
        self.unit_setting("User").unwrap_or("root")
    }

    /// Returns true if the kubelet runs the member.
    pub(super) fn is_pod(&self) -> bool {
        self.process.supervisor == Supervisor::Kubelet
    }

    /// Returns the paths of the CA keys that exist next to the CA certificate.
    pub(super) fn ca_key_paths(&self) -> Vec<String> {
        let existing = self.process.ca_key_candidates().into_iter();
        existing.filter(|path| self.files.contains_key(path)).collect()
    }

    /// Returns a file's content, or `None` if it does not exist.
    pub(super) fn text(&self, path: &str) -> Option<&str> {
        self.files.get(path).map(String::as_str)
    }

    /// Returns the last value of a setting in the member's unit file and drop-ins.
    pub(super) fn unit_setting(&self, name: &'static str) -> Option<&str> {
        self.unit_settings(name).last()
    }

    pub(super) fn unit_settings(&self, name: &'static str) -> impl Iterator<Item = &str> {
        let files = self.unit.iter().flat_map(|unit| &unit.files);
        let lines = files.filter_map(|path| self.text(path)).flat_map(str::lines);
        lines.filter_map(move |line| line.trim().strip_prefix(name)?.strip_prefix('='))
    }
}

/// Returns the names in a member's certificates. Ignores any that the CA did not sign, or whose key
/// is not on the host, so that a host gains no names by forging or copying a certificate.
async fn certified_names(
    look: &dyn Look,
    host: &Host,
    process: &Process,
    files: &BTreeMap<String, String>,
) -> Result<BTreeSet<String>, Box<Diagnostic>> {
    let cas = |path: &str| {
        let is_peer = process.peer_flag("cert-file") == Some(path);
        files.get(process.flag(if is_peer { "peer-trusted-ca-file" } else { "trusted-ca-file" })?)
    };
    let pairs = process.key_pairs();
    let keys = ask(look, host, pairs.iter().map(|[_, key]| file(key)).collect()).await?;
    let names = pairs.iter().zip(keys).filter_map(|([path, _], key)| {
        let pem = files.get(path)?;
        let Reply::File(key) = key else { return None };
        let info = Certificate::from_pem(pem).ok()?.info().ok()?;
        let has_key = PrivateKey::public_fingerprint(&key.content?)? == info.key_fingerprint;
        (has_key && bundle::trusts(cas(path)?, pem)).then_some(info.alt_names)
    });
    let host_name = |name: String| {
        name.strip_prefix("DNS:").or_else(|| name.strip_prefix("IP:")).map(str::to_owned)
    };
    Ok(names.flatten().filter_map(host_name).collect())
}
