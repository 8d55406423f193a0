//! What a removed recipient of the state could have copied, each with the edit that replaces it.

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::plan::{Plan, PlannedObject, StateAccess};
use quorate_engine::value::Value;
use quorate_operations::backup::bucket::Bucket;
use quorate_providers::attrs;
use quorate_providers::builtin_block::BuiltinBlock;
use quorate_providers::kubeadm::recovery::has_encryption_keys;
use quorate_providers::kubeadm::resource::cluster::is_managed;
use quorate_providers::kubeadm::spec::rotation::{self, INPUT};

use crate::review::objects::previous;
use crate::review::resource_type::ResourceType;

/// Returns the objects of the verb "keep". Their other access comes first, because it would give
/// them the new keys too.
pub fn kept_after_removal(plan: &Plan) -> Vec<String> {
    let StateAccess { exposed_keys, exposed_values, .. } = &plan.state_access;
    let routes = "any access to SSH, the API, Git and the backend";
    let mut kept = vec![format!("{routes}. Remove that first: see docs/rotate-keys.md")];
    for addr in exposed_keys {
        let object = plan.objects.iter().find(|object| object.addr == *addr);
        match ResourceType::of(addr) {
            ResourceType::KubeadmCluster => {
                kept.extend(kubernetes_keys(addr, object.and_then(previous)));
            }
            _ => kept.push(ca_key(plan, addr)),
        }
    }
    kept.extend(plan.objects.iter().flat_map(credentials).collect::<BTreeSet<_>>());
    if !exposed_values.is_empty() {
        let blocks: Vec<&str> = exposed_values.iter().map(String::as_str).collect();
        kept.push(format!("the sensitive values in {} until you change them", blocks.join(", ")));
    }
    for bucket in plan.objects.iter().filter_map(|object| Bucket::of(object.change.before()?)) {
        kept.push(format!("the backups in {} that were encrypted for them", bucket.url()));
    }
    if exposed_keys.iter().any(|addr| ResourceType::of(addr) == ResourceType::KubeadmCluster) {
        kept.push("whatever they have planted in the cluster. No rotation removes that".to_owned());
    }
    kept
}

fn append_name(input: &str, addr: &InstanceAddr) -> String {
    let place = if addr.module.0.is_empty() { addr.to_string() } else { addr.module.to_string() };
    format!("append a new name to `{input}` in {place}, as the first of three steps")
}

fn ca_key(plan: &Plan, ca: &InstanceAddr) -> String {
    let kept = format!("the private key of {ca} until you rotate the CA");
    let existing = plan.objects.iter().filter(|object| object.addr.module == ca.module);
    let trusted: BTreeSet<String> =
        existing.filter_map(previous).flat_map(|it| attrs::texts(it, "trusted_cas")).collect();
    let own = plan.objects.iter().find(|object| object.addr == *ca).and_then(previous);
    let name = own.and_then(|object| attrs::text(object, "common_name"));
    // Only the members of a built-in module record the names of their CAs, without the peers'.
    match name.filter(|_| !trusted.is_empty()) {
        Some(name) if trusted.contains(name) => format!("{kept}: {}", append_name(INPUT, ca)),
        Some(_) => format!("{kept}: {}", append_name("peer_certificate_authorities", ca)),
        None => kept,
    }
}

fn kubernetes_keys(addr: &InstanceAddr, cluster: Option<&Value>) -> Vec<String> {
    let cluster = cluster.unwrap_or(&Value::NULL);
    let by_hand = || "rotate them by hand".to_owned();
    let mut keys = by_hand();
    let mut encryption = by_hand();
    if is_managed(cluster) {
        keys = append_name(INPUT, addr);
        if rotation::names_of(cluster).len() > 1 {
            keys = format!("end the current rotation, and then {keys}");
        }
        encryption = append_name("encryption_keys", addr);
    }
    let mut kept = vec![format!(
        "the CAs and the service account key of {addr}, and stay administrators until you rotate \
         them: {keys}"
    )];
    if has_encryption_keys(cluster) {
        kept.push(format!("the keys that encrypt Secrets until you rotate them: {encryption}"));
    }
    kept
}

fn credentials(object: &PlannedObject) -> Vec<String> {
    let Some(stored) = previous(object) else { return Vec::new() };
    if BuiltinBlock::of(&object.addr) == Some(BuiltinBlock::S3Configuration) {
        // The file is sensitive with an instance role too, so a plan cannot tell what it holds.
        let line = "any access key of the bucket until you replace and revoke it: change \
                    `snapshot_s3_credentials`, if you have set that";
        return vec![line.to_owned()];
    }
    let registries = stored.attr("registries").and_then(Value::entries).into_iter().flatten();
    let private = registries.filter(|(_, registry)| !attrs::is_empty(registry, "password"));
    let line = |(name, _)| {
        format!("the password of {name} until you replace and revoke it: change `registries`")
    };
    private.map(line).collect()
}
