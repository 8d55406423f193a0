//! Simulated kube-apiservers. Each reads its etcd URLs and CAs at startup, and its client
//! certificate at every handshake. It is ready while at least one of those members serves it.

use std::collections::BTreeMap;

use quorate_engine::world::Reply;
use quorate_providers::kube_formats::encryption;
use quorate_providers::kube_formats::pod::{LOOPBACK_CLIENT_URLS, flag_in};
use quorate_providers::kubeadm::spec::encryption_config::layout::KeyLayout;
use quorate_providers::tls::bundle;
use quorate_transport::fake::World;
use serde_json::{Value as Json, json};

use super::kubeadm::crashes;
use super::secrets::keys_on_disk;
use super::trust::Side;
use super::{Inner, Process, Simulation};

/// The path of the simulated manifest.
pub const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const CA: &str = "/etc/kubernetes/pki/etcd/ca.crt";
const CERTIFICATE: &str = "/etc/kubernetes/pki/apiserver-etcd-client.crt";
/// The files that an API server needs to connect to etcd.
pub(super) const FILES: [&str; 3] =
    [CA, CERTIFICATE, "/etc/kubernetes/pki/apiserver-etcd-client.key"];

/// Returns the smallest manifest of an API server, for a host that kubeadm has not set up.
pub fn api_server_manifest(etcd_servers: &str) -> String {
    format!(
        "metadata: {{}}\nspec:\n  containers:\n  - args:\n    - --etcd-servers={etcd_servers}\n"
    )
}

/// A running API server.
#[derive(Clone)]
pub(super) struct ApiServer {
    manifest: String,
    trusted_cas: String,
    cert: String,
    /// The encryption keys that it has loaded.
    pub keys: KeyLayout,
    /// True if it exits at each start.
    pub is_broken: bool,
    /// When the `admin.conf` expires that its host had when it started. It stands for all of
    /// kubeadm's certificates, which take effect with a restart.
    expiry: Option<i64>,
}

impl ApiServer {
    pub fn flag(&self) -> String {
        format!("--etcd-servers={}", self.etcd_servers())
    }

    fn etcd_servers(&self) -> &str {
        flag_in(&self.manifest, "etcd-servers").unwrap_or_default()
    }

    pub fn cert(&self) -> &str {
        &self.cert
    }

    /// Returns true if the CA bundle on its host has changed since it started.
    pub fn has_stale_cas(&self, world: &World) -> bool {
        self.trusted_cas != world.text(CA).unwrap_or_default()
    }

    fn has_endpoint(&self, host: &str, member: &Process) -> bool {
        let is_local = |url: &str| {
            LOOPBACK_CLIENT_URLS.contains(&url)
                && member.host == host
                && member.flag("listen-client-urls").contains(url)
        };
        let mut urls = self.etcd_servers().split(',');
        urls.any(|url| url == member.flag("advertise-client-urls") || is_local(url))
    }
}

impl Simulation {
    /// Returns, for each host with a running API server, whether that server can reach etcd.
    pub fn api_servers(&self) -> BTreeMap<String, bool> {
        let inner = self.inner();
        inner.api_servers.keys().map(|host| (host.clone(), inner.is_served(host))).collect()
    }
}

impl Inner {
    /// Answers the query for a node's keys.
    pub(super) fn keys(&self, host: &str, world: &World, captured: &Json) -> Reply {
        let file = |name: &str| world.text(&format!("/etc/kubernetes/{name}"));
        let pki = world
            .files
            .keys()
            .filter(|of| of.starts_with("/etc/kubernetes/pki/") && !of.contains("etcd"))
            .filter(|path| !path.contains("apiserver") && !path.ends_with(".yaml"))
            .filter(|path| !path.ends_with("ca-signing.crt"));
        let is_captured =
            |path: &&String| captured.as_array().is_some_and(|all| all.contains(&json!(path)));
        let pki = pki.chain(world.files.keys().filter(is_captured));
        let manifest = world.text(API_SERVER).or(file("kube-apiserver.yaml.stopped"));
        let encryption = manifest.and_then(encryption::mount_in).map(|mount| {
            let text = world.text(&mount.path).unwrap_or_default();
            let config: Json = serde_saphyr::from_str(text).unwrap_or_default();
            json!({ "path": mount.path, "config": config })
        });
        let reply = json!({
            "keys": { "pki": Json::from_iter(pki.map(|of| (of, world.text(of)))), "encryption": encryption },
            "settings": self.settings(host),
            "manifest": manifest.filter(|text| !text.is_empty()).map(|text| format!("{text}\n# kube-apiserver:v1.34.1")),
            "is_node": file("kubelet.conf").is_some(),
            "is_initializing": file("quorate-init.yaml").is_some(),
        });
        Reply::Message(reply.to_string().as_bytes().into())
    }

    /// Returns the ConfigMaps as the API server of a host does, or null.
    pub(super) fn settings(&self, host: &str) -> Json {
        match &self.config_maps {
            _ if !self.is_served(host) => Json::Null,
            Some(maps) => json!({ "cluster": maps.cluster, "kubelet": maps.kubelet }),
            None => json!({ "cluster": {}, "kubelet": {} }),
        }
    }

    /// Returns true if an API server is ready at an IP address.
    pub(super) fn is_served_at(&self, address: &str) -> bool {
        self.api_servers.iter().any(|(host, server)| {
            flag_in(&server.manifest, "advertise-address") == Some(address) && self.is_served(host)
        })
    }

    /// Starts, restarts or stops the API server of a host to match its manifest.
    pub(super) fn run_api_server(&mut self, host: &str, world: &World) {
        let previous = self.api_servers.remove(host);
        let Some(manifest) = world.text(API_SERVER).filter(|_| !self.dead.contains(host)) else {
            return;
        };
        let text = |path| world.text(path).unwrap_or_default().to_owned();
        // Without its CAs, the API server exits at once and kubelet restarts it.
        let still_running =
            previous.filter(|old| old.manifest == manifest && !old.trusted_cas.is_empty());
        let server = match still_running.filter(|old| !old.is_broken) {
            Some(old) => ApiServer { cert: text(CERTIFICATE), ..old },
            None => ApiServer {
                manifest: manifest.to_owned(),
                trusted_cas: text(CA),
                cert: text(CERTIFICATE),
                keys: keys_on_disk(world),
                is_broken: crashes(manifest, world) || self.cannot_read_objects(world),
                expiry: match world.certificates("/etc/kubernetes/admin.conf") {
                    Reply::Value(pem) => pem.as_str().and_then(bundle::expiry),
                    _ => None,
                },
            },
        };
        self.api_servers.insert(host.to_owned(), server);
    }

    /// Returns true if the API server of a host can connect to a member that has quorum.
    pub(super) fn is_served(&self, host: &str) -> bool {
        let Some(server) = self.api_servers.get(host) else { return false };
        if server.is_broken || server.expiry.is_some_and(|expiry| expiry < self.kubeadm_time(host))
        {
            return false;
        }
        if !self.reads_secrets(&server.keys) {
            return false;
        }
        let own = Side::client(&server.trusted_cas, &server.cert, self.clocks.on(host));
        let mut known =
            self.processes.values().filter(|p| p.has_leader && server.has_endpoint(host, p));
        known.any(|p| own.connect(p.tls.for_clients(self.clocks.on(&p.host))).is_ok())
    }
}
