//! Simulated Secrets. Only the keys with which they are stored matter.

use quorate_engine::world::{EffectRequirement, Query, Reply, Requirement};
use quorate_providers::kube_formats::encryption::{Encryption, mount_in};
use quorate_providers::kubeadm::spec::encryption_config::layout::{EncryptionKey, KeyLayout};
use quorate_transport::fake::World;
use serde_json::json;

use super::{API_SERVER, Inner, Simulation};

const SECRETS: &str = "secrets";

/// Returns the keys with which the API server of a host would start.
pub(super) fn keys_on_disk(world: &World) -> KeyLayout {
    let Some(mount) = world.text(API_SERVER).and_then(mount_in) else {
        return KeyLayout::default();
    };
    let text = world.text(&mount.path).unwrap_or_default();
    KeyLayout::of(&Encryption::parse(mount.path, text).config)
}

impl Simulation {
    /// Returns the keys of the Secrets in etcd.
    pub fn secrets(&self) -> Vec<EncryptionKey> {
        self.inner().secrets.clone()
    }

    /// Replaces them, as a restore does.
    pub fn set_secrets(&self, keys: Vec<EncryptionKey>) {
        self.inner().secrets = keys;
    }

    /// Writes all Secrets through the API server of a host.
    pub fn rewrite_secrets(&self, host: &str) {
        let key = self.inner().api_servers[host].keys.writer(SECRETS);
        self.set_secrets(vec![key]);
    }

    /// Returns true if each API server reads all Secrets, and whatever another one would write.
    pub fn are_secrets_readable(&self) -> bool {
        let inner = self.inner();
        let layouts = || inner.api_servers.values().map(|server| &server.keys);
        let mut keys = layouts().map(|layout| layout.writer(SECRETS)).chain(inner.secrets.clone());
        keys.all(|key| layouts().all(|layout| layout.reads(SECRETS, &key)))
    }
}

impl Inner {
    pub(super) fn reads_secrets(&self, layout: &KeyLayout) -> bool {
        self.secrets.iter().all(|key| layout.reads(SECRETS, key))
    }

    /// Answers a query about the keys in etcd, or those that an API server has loaded.
    pub(super) fn secrets_answer(&self, host: &str, world: &World, query: &Query) -> Option<Reply> {
        match query {
            Query::Api { request } if request["api_server"].get("KeyUsage").is_some() => {
                let own = keys_on_disk(world);
                let mut used = Vec::new();
                for mut key in self.secrets.clone() {
                    if !own.reads(SECRETS, &key) {
                        key.fingerprint = None;
                    }
                    used.push(json!({ "resource": SECRETS, "key": key }));
                }
                let has_quorum = self.processes.values().any(|process| process.has_leader);
                let usage = if has_quorum { Ok(used) } else { Err("etcd is unreachable") };
                Some(Reply::Message(json!(usage).to_string().as_bytes().into()))
            }
            // Tests without Secrets edit the file, and take the restart for granted.
            Query::Unmet(Requirement::InEffect(EffectRequirement::Loaded { path, .. }))
                if !self.secrets.is_empty() =>
            {
                let is_meant = mount_in(world.text(API_SERVER)?)?.path == *path;
                let has_changed = self.api_servers.get(host)?.keys != keys_on_disk(world);
                (is_meant && has_changed).then(|| Reply::Value(format!("{path} changed").into()))
            }
            _ => None,
        }
    }
}
