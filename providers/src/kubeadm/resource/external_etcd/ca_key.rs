//! Replaces kubeadm's copy of the etcd CA key during a CA rotation.
//!
//! With stacked etcd, `kubeadm certs renew` and `kubeadm upgrade` sign with `etcd/ca.key`, and fail
//! unless it matches the first certificate in `etcd/ca.crt`. Only a host that already holds the key
//! of a trusted CA gets the new key, so a host cannot obtain it by creating the file.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::provider::{Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Expect, Host, Op, Query, Reply, Step, WantContent};
use quorate_transport::path::parent;

use super::UsedEtcd;
use crate::attrs;
use crate::attrs::typed::{Names, attributes, record};
use crate::host::files::{self, WantedFile};
use crate::host::steps;
use crate::pki::{self, Ca};
use crate::tls::{Certificate, PrivateKey};

record! {
    /// The parts of a `pki_ca` that hold its key pair.
    pub(crate) struct CaKeyPair {
        certificate_pem: Option<String>,
        chain_pem: Option<String>,
        sealed_key: Option<String>,
    }
}

attributes! {
    /// The attributes that keep kubeadm able to sign etcd certificates.
    pub(crate) struct CaKeys {
        /// The issuing CA, a `pki_ca`. When it changes, its key replaces the previous CA's key on
        /// the nodes of a stacked cluster that have that key.
        optional ca: Option<CaKeyPair> [write_only()] = None,
        /// For each node that has a CA key, the SHA-256 digest of the public key.
        computed ca_keys: Option<BTreeMap<String, String>> [volatile()],
    }
}

fn path(etcd: &UsedEtcd) -> String {
    format!("{}/ca.key", parent(&etcd.ca_file))
}

/// Queries a node's CA key. kubeadm does not use it with external etcd, so it is not read then.
pub(crate) fn ask(host: &Host, etcd: &UsedEtcd) -> Ask {
    let content = if etcd.has_stacked_members() { WantContent::Always } else { WantContent::Never };
    steps::ask(host, Query::File { path: path(etcd), content })
}

/// Returns the digest of the public key in a reply to [`ask`].
pub(crate) fn fingerprint(reply: &Reply) -> Option<String> {
    let Reply::File(file) = reply else { return None };
    PrivateKey::public_fingerprint(file.content.as_deref()?)
}

/// Returns the digest of the public key of each certificate.
fn fingerprints(bundle: Option<String>) -> Vec<String> {
    let certificates = Certificate::bundle(&bundle.unwrap_or_default()).unwrap_or_default();
    let infos = certificates.iter().filter_map(|certificate| certificate.info().ok());
    infos.map(|info| info.key_fingerprint).collect()
}

/// Returns the keys that the nodes hold after the last apply. The state has those from before it,
/// and that apply has replaced the key of every trusted CA with that of the first, which issues.
pub(crate) fn expected_keys(stored: &Value) -> BTreeMap<String, String> {
    let mut held_keys = CaKeys::of(stored).ca_keys().unwrap_or_default();
    let trusted_keys = fingerprints(UsedEtcd::of(stored).etcd_ca_certificate_pem());
    let Some(issuer_key) = trusted_keys.first() else { return held_keys };
    for held_key in held_keys.values_mut().filter(|key| trusted_keys.contains(key)) {
        held_key.clone_from(issuer_key);
    }
    held_keys
}

/// Plans the writes of the issuing CA's key.
///
/// With stacked etcd, `kubeadm certs renew` and `kubeadm upgrade` sign with the node's
/// `etcd/ca.key`. After a CA rotation, they fail until it matches the first certificate in
/// `etcd/ca.crt`.
pub(crate) fn plan(request: &PlanRequest<'_>, wanted: &UsedEtcd) -> Planned {
    let prior = request.prior.unwrap_or(&Value::NULL);
    let held_keys = CaKeys::of(prior).ca_keys().unwrap_or_default();
    let after = attrs::with(request.proposed, [CaKeys::ca_keys(held_keys.clone())]);
    let mut planned = Planned::new(after, Vec::new());
    let Some(sealed_key) = sealed_key_for_kubeadm(request.proposed) else { return planned };
    let trusted_keys = fingerprints(UsedEtcd::of(prior).etcd_ca_certificate_pem());
    // A CA that this run creates is unknown, and differs from every existing one.
    let issuer = CaKeys::of(request.proposed).ca();
    let issuer_keys = fingerprints(issuer.and_then(|issuer| issuer.certificate_pem));
    for (name, node) in wanted.real_nodes() {
        // kubeadm signs etcd certificates only where a member runs.
        if !wanted.has_member_on(node) {
            continue;
        }
        // The operator keeps the CA key away from this node.
        let Some(held_key) = held_keys.get(name) else { continue };
        // Otherwise a host could obtain the CA key by creating a key file of its own.
        if !trusted_keys.contains(held_key) {
            continue;
        }
        // The node is up to date.
        if issuer_keys.contains(held_key) {
            continue;
        }
        let note = format!("the new CA key replaces kubeadm's copy of the old one on {name}");
        planned.notes.push(note);
        // The operator may have deleted the old key since the plan, to keep the new one away.
        let file = WantedFile::new(path(wanted), 0o600, Content::Unknown);
        planned.steps.push(Step::on(&node.host, files::write(&file, Expect::Present)));
        planned.unseals = Some(sealed_key.clone());
    }
    planned
}

/// Returns the issuing CA's sealed key, which may be unknown, or `None` if kubeadm cannot get it.
fn sealed_key_for_kubeadm(object: &Value) -> Option<&Value> {
    // Raw values, because the typed accessors do not tell unknown from null.
    let ca = object.attr(Names::<CaKeys>::ca)?;
    if ca.is_unknown() {
        return Some(ca);
    }
    // kubeadm cannot sign with an intermediate CA whose root is in `ca.crt`.
    if Ca::of(ca).chain_pem().is_some() {
        return None;
    }
    ca.attr(Names::<Ca>::sealed_key).filter(|key| !key.is_null())
}

/// Fills in the key that the planned steps write.
pub(crate) fn realize(request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
    let Planned { after, mut steps, .. } = request.planned;
    let ca = request.config.attr(Names::<CaKeys>::ca).unwrap_or(&Value::NULL);
    for step in &mut steps {
        if let Op::WriteFile { content, .. } = &mut step.op {
            let key = pki::authority(ca, env)?.key().to_pem();
            *content = Content::Secret(Arc::new(key.as_bytes().to_vec().into()));
        }
    }
    Ok(Realized { after, steps })
}
