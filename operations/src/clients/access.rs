//! Tells which certificates of `cert issue` give access to a cluster, now and after a plan.
//!
//! A client is known only by its name. Quorate cannot see which certificate it has installed, and
//! assumes the one that was issued last.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::provider::{IssuedCertificate, Registry};
use quorate_engine::state::{State, rfc3339};
use quorate_engine::value::Value;
use quorate_providers::etcd::spec::member::LoadedCas;
use quorate_providers::tls::Certificate;
use quorate_providers::tls::crl::Serial;
use quorate_providers::{attrs, pki};

/// What the client port of a member accepts.
struct ClientPort {
    /// The fingerprints of the trusted CAs.
    cas: BTreeSet<String>,
    revoked: BTreeSet<Serial>,
}

impl ClientPort {
    /// Returns `None` for an object that is not a member, or whose CAs are not known yet.
    fn of(member: &Value) -> Option<ClientPort> {
        let cas = fingerprints(LoadedCas::text(member)?);
        Some(ClientPort { cas, revoked: pki::revoked(member) })
    }

    fn has_revoked(&self, certificate: &IssuedCertificate) -> bool {
        Serial::parse(&certificate.serial).is_some_and(|serial| self.revoked.contains(&serial))
    }

    fn trusts_issuer_of(&self, certificate: &IssuedCertificate) -> bool {
        certificate.issuer.as_ref().is_some_and(|issuer| self.cas.contains(&issuer.fingerprint))
    }

    /// Ignores the dates of the certificate.
    fn accepts(&self, certificate: &IssuedCertificate) -> bool {
        self.trusts_issuer_of(certificate) && !self.has_revoked(certificate)
    }
}

fn fingerprints(bundle: &str) -> BTreeSet<String> {
    Certificate::bundle(bundle).unwrap_or_default().iter().map(Certificate::fingerprint).collect()
}

/// Returns the fingerprints of the CAs that the client port of any member trusts.
pub fn trusted_cas(state: &State, registry: &Registry) -> BTreeSet<String> {
    let members = state.cluster_objects(registry);
    let ports = members.iter().filter_map(|member| ClientPort::of(&member.attrs));
    ports.flat_map(|port| port.cas).collect()
}

/// Returns each client's newest certificate among those that a member accepts, or would accept if
/// they had not expired by the Unix time `now`. Clients of different clusters can have the same
/// name.
pub fn newest_certificates(state: &State, registry: &Registry, now: i64) -> Vec<IssuedCertificate> {
    let now = rfc3339(now);
    let clients = state.certificates.iter().filter(|certificate| certificate.is_client);
    let mut oldest_first: Vec<&IssuedCertificate> = clients.collect();
    oldest_first.sort_by_key(|certificate| (&certificate.not_before, &certificate.not_after));
    let mut newest = BTreeSet::new();
    for member in state.cluster_objects(registry) {
        let Some(port) = ClientPort::of(&member.attrs) else { continue };
        let mut by_name: BTreeMap<&str, &IssuedCertificate> = BTreeMap::new();
        for &certificate in &oldest_first {
            let name = certificate.name.as_str();
            if port.accepts(certificate) {
                by_name.insert(name, certificate);
                continue;
            }
            // Revoking its last certificate retires a client. The ones before it need not be
            // revoked too, unless they still give access.
            let previous_has_expired = by_name.get(name).is_some_and(|old| old.not_after < now);
            if port.has_revoked(certificate) && previous_has_expired {
                by_name.remove(name);
            }
        }
        newest.extend(by_name.into_values());
    }
    newest.into_iter().cloned().collect()
}

/// Returns the names of the clients that a member accepts now, and that have no certificate from a
/// CA that it trusts after the plan. A revocation is deliberate, and does not count.
pub fn locked_out(plan: &Plan) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    if plan.clients.is_empty() {
        return names;
    }
    for object in &plan.objects {
        let Some(before) = object.change.before().and_then(ClientPort::of) else { continue };
        let Some(after) = port_after(plan, object) else { continue };
        let keeps_access = |name: &str| {
            plan.clients.iter().any(|other| other.name == name && after.accepts(other))
        };
        for certificate in plan.clients.iter().filter(|certificate| before.accepts(certificate)) {
            if !after.has_revoked(certificate) && !keeps_access(&certificate.name) {
                names.insert(&*certificate.name);
            }
        }
    }
    names
}

/// Returns what a member accepts after the plan, or `None` if it is removed.
fn port_after(plan: &Plan, member: &PlannedObject) -> Option<ClientPort> {
    let after = member.change.after()?;
    if let Some(port) = ClientPort::of(after) {
        return Some(port);
    }
    // The bundle is unknown if the plan generates one of its CAs. That CA has issued nothing yet,
    // so only the CAs that stay matter.
    let cas = plan.objects.iter().filter(|object| &*object.addr.block.kind == "pki_ca");
    let bundles = cas.filter_map(|ca| attrs::text(ca.change.after()?, "certificate_pem"));
    Some(ClientPort { cas: bundles.flat_map(fingerprints).collect(), revoked: pki::revoked(after) })
}
