//! The keys that are sealed in an object of the state, and the commands that export them.

use quorate_engine::addr::{InstanceAddr, Key, shell_quoted};
use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::plan::{Change, Plan};
use quorate_engine::value::Value;
use serde::Serialize;

use super::resource_type::ResourceType;
use super::schemas::schema;

/// The keys of one object, of which the state may have the only copy.
#[derive(Debug, Serialize)]
pub struct SealedKeys {
    /// The address of the object.
    pub address: String,
    /// A phrase for people, such as `the private key of pki_ca.etcd`.
    pub description: String,
    /// The shell command that exports the keys, for as long as the state has them.
    #[serde(serialize_with = "plain")]
    pub export_command: Help,
}

fn plain<S: serde::Serializer>(command: &Help, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&command.plain())
}

impl SealedKeys {
    /// Returns the keys of an object, or `None` if it has none, like a CA that was imported without
    /// its key.
    pub fn of(addr: &InstanceAddr, object: &Value) -> Option<SealedKeys> {
        let mut sealed = schema(&addr.block.kind)?.attrs.iter().filter(|attr| attr.is_sealed);
        let attr = sealed.find(|attr| object.attr(attr.name).is_some_and(|key| !key.is_null()))?;
        let address = addr.to_string();
        let quoted = shell_quoted(addr);
        let name = file_name(addr);
        if ResourceType::of(addr) == ResourceType::KubeadmCluster {
            return Some(SealedKeys {
                description: format!("the Kubernetes keys of {address}"),
                export_command: Quorate::KubernetesExportKeys
                    .with(Argument::Target(address.clone()))
                    .with(format!("{name}.keys"))
                    .into(),
                address,
            });
        }
        Some(SealedKeys {
            description: format!("the private key of {address}"),
            export_command: help!(
                "(umask 077; {} | jq -r --arg ca {quoted} '.objects[$ca].attributes.{}' | age -d \
                 -i ~/.config/quorate/identity.txt > {name}.key)",
                Quorate::StatePull,
                attr.name
            ),
            address,
        })
    }

    /// Returns the keys that leave the state because a plan stops managing their objects.
    pub fn forgotten_by(plan: &Plan) -> Vec<SealedKeys> {
        let keys = plan.objects.iter().filter_map(|object| match &object.change {
            Change::Forget { before } => SealedKeys::of(&object.addr, before),
            _ => None,
        });
        keys.collect()
    }
}

/// Returns a name that differs between objects and needs no quoting: `etcd.this.etcd-ca`.
fn file_name(addr: &InstanceAddr) -> String {
    let calls = addr.module.0.iter().map(|(name, key)| (name, key));
    let mut words = Vec::new();
    for (name, key) in calls.chain([(&addr.block.name, &addr.key)]) {
        words.push(name.to_string());
        match key {
            Some(Key::Name(key)) => words.push(key.to_string()),
            Some(Key::Index(index)) => words.push(index.to_string()),
            None => {}
        }
    }
    let is_special = |letter: char| !letter.is_alphanumeric() && !"._-".contains(letter);
    words.join(".").replace(is_special, "_")
}
