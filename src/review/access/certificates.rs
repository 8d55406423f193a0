//! The CAs that are trusted, and the hosts and clients that have a certificate from them.

use std::collections::BTreeMap;

use quorate_engine::plan::Plan;
use quorate_engine::value::Value;
use quorate_operations::clients::locked_out;
use quorate_providers::pki::preview;
use quorate_providers::tls::Certificate;

use super::{Access, AccessKind};
use crate::review::objects::{is_member_or_node, text};
use crate::review::resource_type::ResourceType;
use crate::review::settings::{Comparison, Setting};

/// The attributes with a CA bundle, each with the process that loads it.
const BUNDLES: [(&str, &str); 3] = [
    ("ca_certificate_pem", "etcd"),
    ("peer_ca_certificate_pem", "etcd's peer port"),
    ("etcd_ca_certificate_pem", "The API server's etcd client"),
];

/// Compares the CA bundles of an object by fingerprint, because anyone can copy a CA's name.
pub fn trusted_cas(comparison: &Comparison<'_>) -> Vec<Access> {
    // Its attribute of the same name is the result of `kubeadm init`.
    if comparison.resource_type() == ResourceType::KubeadmCluster {
        return Vec::new();
    }
    let Some((before, after)) = comparison.old().zip(comparison.after()) else { return Vec::new() };
    let mut all = Vec::new();
    for (attribute, process) in BUNDLES {
        for bundle in Setting::between(attribute, before.attr(attribute), after.attr(attribute)) {
            all.extend(compare_bundle(process, &bundle));
        }
    }
    all
}

fn compare_bundle(process: &str, bundle: &Setting) -> Vec<Access> {
    let accepts = |ca: &str| {
        Access::grant(AccessKind::Ca, format!("{process} accepts certificates from {ca}"))
    };
    if bundle.new.as_ref().is_some_and(Value::is_unknown) {
        return vec![accepts("a new CA")];
    }
    let Some((old, new)) = bundle.old_text().and_then(cas).zip(bundle.new_text().and_then(cas))
    else {
        let description = format!("{process} trusts other CAs: {}", bundle.values());
        return vec![Access::change(AccessKind::Ca, description)];
    };
    let added = new.iter().filter(|(fingerprint, _)| !old.contains_key(*fingerprint));
    let removed = old.iter().filter(|(fingerprint, _)| !new.contains_key(*fingerprint));
    let rejects = |ca: &str| {
        Access::revoke(AccessKind::Ca, format!("{process} rejects certificates from {ca}"))
    };
    added.map(|(_, ca)| accepts(ca)).chain(removed.map(|(_, ca)| rejects(ca))).collect()
}

/// Describes the CAs of a bundle, by fingerprint.
pub(super) fn cas(pem: &str) -> Option<BTreeMap<String, String>> {
    let mut cas = BTreeMap::new();
    for certificate in Certificate::bundle(pem).ok()? {
        let info = certificate.info().ok()?;
        let name = format!("{} (sha256 {:.12}…)", info.subject, info.fingerprint);
        cas.insert(info.fingerprint, name);
    }
    Some(cas)
}

/// Describes a new certificate, except those that a built-in module gives to its own members and
/// control plane nodes, which have a line already.
pub fn new_holder(plan: &Plan, certificate: &Comparison<'_>) -> Option<Access> {
    if certificate.resource_type() != ResourceType::PkiCertificate || !certificate.is_new() {
        return None;
    }
    let addr = &certificate.object.addr;
    if certificate.is_generated {
        let mut others = plan.objects.iter().filter(|object| object.change.after().is_some());
        if others.any(|other| {
            other.addr.module == addr.module
                && other.addr.key == addr.key
                && is_member_or_node(other)
        }) {
            return None;
        }
    }
    let after = certificate.after()?;
    let identity = match preview(certificate.kind(), after) {
        Some(planned) => {
            let names = [vec![planned.subject], planned.alt_names].concat().join(", ");
            format!("{names} ({})", planned.uses.join(", "))
        }
        None => "a name that the plan cannot show".to_owned(),
    };
    let issuer =
        after.attr("ca").and_then(|ca| cas(text(ca, "certificate_pem")?)?.into_values().next());
    let issuer = issuer.as_deref().unwrap_or("a new CA");
    let owner = text(after, "owner").unwrap_or("root");
    let path = text(after, "key_path").unwrap_or("…");
    let description = format!(
        "The user {owner} gets a certificate for {identity} from {issuer}, with its key in {path}"
    );
    Some(Access::grant(AccessKind::Certificate, description))
}

/// Names every client of `cert issue` that loses its CA.
pub fn locked_out_clients(plan: &Plan) -> Option<Access> {
    let clients = Vec::from_iter(locked_out(plan));
    if clients.is_empty() {
        return None;
    }
    let description =
        format!("Locked out, without a certificate from the new CA: {}", clients.join(", "));
    Some(Access::revoke(AccessKind::Certificate, description))
}
