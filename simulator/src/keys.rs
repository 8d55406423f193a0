//! Simulates who trusts whom in Kubernetes, and the ConfigMaps with CAs.
//!
//! A server follows its certificate and its client CAs on disk. A client reads its kubeconfig only
//! when it starts, and so does an API server the keys of the tokens.

#![allow(clippy::unwrap_used, reason = "a test fixture fails by panicking")]

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::world::Reply;
use quorate_providers::kubeadm::api::trust::config_maps::PublishCas;
use quorate_providers::kubeadm::api::trust::kubeconfigs::KubeconfigEdit;
use quorate_providers::kubeadm::api::trust::proof::Proof;
use quorate_providers::tls::{Certificate, PrivateKey, bundle};
use quorate_transport::fake::{ANY_TIME, World};
use serde::Deserialize as _;
use serde_json::{Value as Json, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::kubeadm::{self, CA, CA_KEY, CLIENT_CERTIFICATES, SERVING_CERTIFICATE, manifest_path};
use super::kubernetes::KUBELET_CONF;
use super::{API_SERVER, Inner, Simulation};

const FRONT_PROXY_CA: &str = "/etc/kubernetes/pki/front-proxy-ca.crt";
const KUBELET_CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";
const KUBELET: &str = "kubelet";

/// The keys that are in use in the cluster.
#[derive(Clone, Default)]
pub struct Keys {
    /// The data of the ConfigMaps, which a restore brings back.
    pub published: PublishedCas,
    /// The legacy token Secrets.
    pub token_secrets: Vec<Json>,
    /// True if a pod of CoreDNS never terminates.
    pub holds_add_ons: bool,
    /// Each program that a step has cut off from an API server.
    pub lockouts: Vec<String>,
    /// False until a host has had two CAs. Tests write other certificates by hand.
    is_judged: bool,
    /// The CA that the controller manager signs with, and its key.
    signer: (String, String),
    servers: BTreeMap<String, Server>,
    /// By host and by program.
    clients: BTreeMap<(String, &'static str), Client>,
    /// Whether a program on a host can use the API server of another.
    links: BTreeMap<(String, &'static str, String), bool>,
}

/// The CAs in the ConfigMaps.
#[derive(Clone, Debug, Default)]
pub struct PublishedCas {
    /// `client-ca-file` in `extension-apiserver-authentication`.
    pub clients: String,
    /// `requestheader-client-ca-file` in the same.
    pub front_proxies: String,
    /// The CAs in `cluster-info`.
    pub cluster_info: String,
    /// `kube-root-ca.crt`
    pub roots: String,
    /// The Unix time of its last change. Each change takes a thousand seconds.
    pub roots_changed: i64,
}

#[derive(Clone, PartialEq)]
struct Server {
    certificate: String,
    client_cas: String,
    started: String,
    front_proxy_cas: String,
    token_signer: String,
    token_keys: String,
}

#[derive(Clone, PartialEq)]
struct Client {
    started: String,
    cas: String,
    certificate: String,
}

impl Client {
    fn load(world: &World, kubeconfig: &str, started: String) -> Option<Client> {
        let document: Json = serde_saphyr::from_str(world.text(kubeconfig)?).ok()?;
        let file = document["users"][0]["user"]["client-certificate"].as_str();
        let Reply::Value(pem) = world.certificates(file.unwrap_or(kubeconfig)) else { return None };
        Some(Client {
            started,
            cas: cas_in(world, kubeconfig)?,
            certificate: pem.as_str()?.to_owned(),
        })
    }

    fn can_use(&self, server: &Server) -> bool {
        bundle::trusts(&self.cas, &server.certificate)
            && bundle::trusts(&server.client_cas, &self.certificate)
    }
}

impl Simulation {
    /// Reads or changes the keys in use.
    pub fn keys<T>(&self, access: impl FnOnce(&mut Keys) -> T) -> T {
        access(&mut self.inner().kubernetes.keys)
    }
}

fn text(world: &World, path: &str) -> String {
    world.text(path).unwrap_or_default().to_owned()
}

/// Returns the CAs that a kubeconfig embeds.
pub(super) fn cas_in(world: &World, kubeconfig: &str) -> Option<String> {
    let document: Json = serde_saphyr::from_str(world.text(kubeconfig)?).ok()?;
    let cas = document["clusters"][0]["cluster"]["certificate-authority-data"].as_str()?;
    String::from_utf8(BASE64_STANDARD.decode(cas).ok()?).ok()
}

fn add_missing(bundle: &mut String, cas: &str) {
    for ca in Certificate::bundle(cas).unwrap_or_default().iter().map(Certificate::to_pem) {
        if !bundle.contains(&ca) {
            *bundle += &ca;
        }
    }
}

impl Keys {
    /// Describes a program on one of the `hosts` that the API server of another would reject.
    pub fn broken_link(&self, hosts: &[&str]) -> Option<String> {
        let ((host, program, server), _) =
            self.links.iter().find(|((host, _, server), works)| {
                !**works && hosts.contains(&host.as_str()) && hosts.contains(&server.as_str())
            })?;
        Some(format!("{program} on {host} is cut off from {server}"))
    }

    /// Returns false if the kubelet of a host and the API server of another reject each other.
    pub(super) fn connects(&self, kubelet: &str, server: &str) -> bool {
        self.links.get(&(kubelet.to_owned(), KUBELET, server.to_owned())) != Some(&false)
    }

    /// Follows `kubeadm init`, which keeps the `cluster-info` of a restored cluster.
    pub(super) fn initialize(&mut self, world: &World) {
        self.signer = (text(world, CA), text(world, CA_KEY));
        if !self.is_judged {
            self.published = PublishedCas {
                clients: text(world, CA),
                front_proxies: text(world, FRONT_PROXY_CA),
                cluster_info: text(world, CA),
                roots: text(world, CA),
                roots_changed: 0,
            };
        }
    }

    /// Gives a new kubelet its kubeconfig, with these `cas`, and its certificate.
    pub(super) fn enroll(&mut self, host: &str, world: &mut World, name: &str, cas: &str) {
        let text = format!(
            "clusters:\n- cluster:\n    server: https://10.0.0.100:6443\n    \
             certificate-authority-data: {}\n\
             users:\n- name: system:node:{name}\n  \
             user:\n    client-certificate: {KUBELET_CERTIFICATE}\n",
            BASE64_STANDARD.encode(cas)
        );
        kubeadm::write(world, KUBELET_CONF, text);
        let (ca, key) = &self.signer;
        world.issue_certificate(KUBELET_CERTIFICATE, ANY_TIME, Vec::new(), [ca, key]);
        self.clients.retain(|(of, _), _| of != host);
    }

    /// Returns true if the ConfigMaps have all that a host would give them. It only saves time.
    fn has_published(&self, host: &str) -> bool {
        let PublishedCas { clients, front_proxies, roots, .. } = &self.published;
        self.servers.get(host).is_none_or(|server| {
            [clients, roots, &self.signer.0].iter().all(|cas| **cas == server.client_cas)
                && *front_proxies == server.front_proxy_cas
        })
    }

    /// Returns true if anything has changed.
    fn load(&mut self, host: &str, world: &World, boot: u32) -> bool {
        let kubelet_starts = world.starts.get("kubelet.service").copied().unwrap_or_default();
        let boot = boot + world.reboots;
        let mut has_changed = self.load_server(host, world, boot);
        for (program, kubeconfig) in [
            (KUBELET, KUBELET_CONF),
            ("kube-controller-manager", CLIENT_CERTIFICATES[1]),
            ("kube-scheduler", CLIENT_CERTIFICATES[2]),
        ] {
            let start = match program {
                KUBELET => world.text(KUBELET_CONF).map(|_| kubelet_starts.to_string()),
                _ => world.text(&manifest_path(program)).map(str::to_owned),
            };
            let started = start.map(|start| format!("{boot} {start}"));
            let key = (host.to_owned(), program);
            if self.clients.get(&key).map(|client| &client.started) == started.as_ref() {
                continue;
            }
            has_changed |= self.clients.remove(&key).is_some();
            if let Some(client) = started.and_then(|it| Client::load(world, kubeconfig, it)) {
                self.clients.insert(key, client);
                has_changed = true;
            }
        }
        has_changed
    }

    fn load_server(&mut self, host: &str, world: &World, boot: u32) -> bool {
        let previous = self.servers.remove(host);
        let Some(manifest) = world.text(API_SERVER) else { return previous.is_some() };
        let started = format!("{boot} {manifest}");
        let running = previous.clone().filter(|server| server.started == started);
        let (token_signer, token_keys) = match running {
            Some(server) => (server.token_signer, server.token_keys),
            None => {
                let key = PrivateKey::from_pem(&text(world, "/etc/kubernetes/pki/sa.key"));
                let signer = key.map(|key| key.public_pem()).unwrap_or_default();
                (signer, text(world, "/etc/kubernetes/pki/sa.pub"))
            }
        };
        // A server keeps what it has while a file is missing.
        let follow = |path, loaded: fn(&Server) -> &str| {
            world.text(path).or(previous.as_ref().map(loaded)).unwrap_or_default().to_owned()
        };
        let server = Server {
            certificate: follow(SERVING_CERTIFICATE, |server| &server.certificate),
            client_cas: follow(CA, |server| &server.client_cas),
            front_proxy_cas: follow(FRONT_PROXY_CA, |server| &server.front_proxy_cas),
            started,
            token_signer,
            token_keys,
        };
        let has_changed = previous.as_ref() != Some(&server);
        self.servers.insert(host.to_owned(), server);
        has_changed
    }

    /// Answers a request for an object that concerns the keys. `path` is in reverse order.
    pub(super) fn object(&self, path: &[&str]) -> Option<Json> {
        let PublishedCas { clients, front_proxies, cluster_info, roots, roots_changed } =
            &self.published;
        Some(match path {
            ["extension-apiserver-authentication", ..] => json!({ "data": {
                "client-ca-file": clients,
                "requestheader-client-ca-file": front_proxies,
            } }),
            ["cluster-info", ..] => {
                let cas = BASE64_STANDARD.encode(cluster_info);
                let cluster = json!({ "cluster": { "certificate-authority-data": cas } });
                json!({ "data": { "kubeconfig": json!({ "clusters": [cluster] }).to_string() } })
            }
            ["configmaps", "v1", ..] => {
                let time = OffsetDateTime::from_unix_timestamp(*roots_changed).ok()?;
                let manager =
                    json!({ "time": time.format(&Rfc3339).ok()?, "fieldsV1": { "f:data": {} } });
                let of = |namespace| {
                    let metadata = json!({ "namespace": namespace, "managedFields": [manager] });
                    json!({ "metadata": metadata, "data": { "ca.crt": roots } })
                };
                json!({ "items": (["default", "kube-system"].map(of)) })
            }
            ["pods", "kube-system", ..] if self.holds_add_ons => json!({ "items": [{ "metadata": {
                "namespace": "kube-system",
                "name": "coredns-1-a",
                "deletionTimestamp": "2026-01-01T00:00:00Z",
                "labels": { "pod-template-hash": "1" },
                "ownerReferences": [{ "kind": "ReplicaSet", "name": "coredns-1", "controller": true }],
            } }] }),
            ["secrets", "v1", ..] => json!({ "items": self.token_secrets }),
            ["default", "serviceaccounts", ..] => json!({ "metadata": { "uid": "1" } }),
            _ => return None,
        })
    }

    /// Runs a request that concerns the keys, and ignores any other.
    pub(super) fn call(&mut self, world: &mut World, call: &Json) -> Result<(), String> {
        let cas = text(world, CA);
        if let Ok(edit) = KubeconfigEdit::deserialize(&call["EditKubeconfigs"]) {
            for path in CLIENT_CERTIFICATES.into_iter().chain([KUBELET_CONF]) {
                if let Some(edited) = edit.apply(path, &text(world, path), &cas) {
                    kubeadm::write(world, path, edited.to_string());
                }
            }
        }
        if PublishCas::deserialize(&call["PublishCas"]).is_ok() {
            self.published.front_proxies = text(world, FRONT_PROXY_CA);
            self.published.clients.clone_from(&cas);
            self.published.cluster_info.clone_from(&cas);
        }
        // Only the lab's servers verify tokens.
        let proof = Proof::deserialize(&call["ProveRejection"]);
        if proof.is_ok_and(|proof| bundle::trusts(&cas, &proof.presented.certificate)) {
            return Err("Old keys are still accepted".to_owned());
        }
        Ok(())
    }

    /// Deletes the ConfigMaps that Kubernetes creates again.
    pub(super) fn delete_config_maps(&mut self) {
        let PublishedCas { clients, front_proxies, roots, .. } = &mut self.published;
        [clients, front_proxies, roots].into_iter().for_each(String::clear);
    }
}

impl Inner {
    /// Lets the programs of a host read their keys, and publish their CAs.
    pub(super) fn observe_keys(&mut self, host: &str, world: &World) {
        let boot = self.boots.get(host).copied().unwrap_or_default();
        let keys = &mut self.kubernetes.keys;
        keys.is_judged |= world.text(CA).is_some_and(|cas| cas.matches("BEGIN").count() > 1);
        let has_changed = keys.load(host, world, boot);
        if !keys.is_judged {
            return;
        }
        if !keys.has_published(host) && self.is_served(host) {
            self.publish_cas(host, world);
        }
        if has_changed {
            self.judge_links();
        }
    }

    fn publish_cas(&mut self, host: &str, world: &World) {
        let leader = self.api_servers.keys().find(|host| self.is_served(host));
        let is_leader = leader.is_some_and(|leader| leader == host);
        let Keys { published, servers, signer, .. } = &mut self.kubernetes.keys;
        let server = &servers[host];
        add_missing(&mut published.clients, &server.client_cas);
        add_missing(&mut published.front_proxies, &server.front_proxy_cas);
        if !is_leader {
            return;
        }
        *signer = (text(world, CA), text(world, CA_KEY));
        if bundle::digest(&published.roots) != bundle::digest(&server.client_cas) {
            published.roots.clone_from(&server.client_cas);
            published.roots_changed += 1000;
        }
    }

    fn judge_links(&mut self) {
        let keys = &self.kubernetes.keys;
        let mut links = BTreeMap::new();
        for (name, server) in &keys.servers {
            for ((host, program), client) in &keys.clients {
                links.insert((host.clone(), *program, name.clone()), client.can_use(server));
            }
            for (host, issuer) in &keys.servers {
                let is_accepted = server.token_keys.contains(&issuer.token_signer);
                links.insert((host.clone(), "a token", name.clone()), is_accepted);
            }
        }
        let mut lockouts = Vec::new();
        for (link @ (host, program, server), works) in &links {
            let has_broken = !works && keys.links.get(link) == Some(&true);
            // A machine that has lost its place in etcd is on its way out.
            let is_in_use = |host: &String| {
                !self.dead.contains(host)
                    && (!keys.servers.contains_key(host) || self.is_served(host))
            };
            if has_broken && is_in_use(host) && is_in_use(server) {
                lockouts.push(format!("{program} on {host} is cut off from {server}"));
            }
        }
        self.kubernetes.keys.links = links;
        self.kubernetes.keys.lockouts.extend(lockouts);
    }
}
