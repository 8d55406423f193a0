//! Finds the certificates of the configured CAs, and says how to replace a CA whose key is lost.

use std::collections::BTreeMap;

use quorate_engine::addr::{InstanceAddr, ModuleInstance};
use quorate_engine::provider::Registry;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_providers::attrs;
use quorate_providers::pki::{Ca, can_sign};
use quorate_providers::tls::{Certificate, bundle};

use super::Configured;
use super::clues::{Clues, MemberFiles};

/// The name that the modules add to the peer certificates of a cluster whose CAs have the label
/// [`RESTRICT_PEERS`]. See `modules/etcd-common/pki.hcl`.
const PEER_NAME: &str = "DNS:peer.etcd.invalid";
const RESTRICT_PEERS: &str = "restrict_peers";

/// Returns the clues for the CAs that Quorate has generated, or else describes a member that trusts
/// other CAs than the configured ones.
pub(super) fn find(configured: &Configured, members: &[MemberFiles<'_>]) -> Result<Clues, String> {
    let mut clues = Clues::new();
    for member in members {
        let cas = cas_of(configured, member.addr);
        check_trusts_no_other(member, &cas)?;
        for (addr, ca) in cas {
            let name = Ca::of(ca).common_name().unwrap_or_default();
            let Some(certificate) = member.trusted.iter().find(|trusted| is_of(ca, trusted)) else {
                if must_trust(member.configured, &name) {
                    return Err(format!("{} does not trust the CA {name:?}", member.host));
                }
                continue;
            };
            let mut attributes = Vec::from_iter(labels(member));
            if Ca::of(ca).certificate_pem().is_none() {
                attributes.push(("certificate_pem", certificate.to_pem().into()));
            }
            // One host must not get a CA of its own trusted by all the others.
            let earlier = clues.entry(addr.clone()).or_insert_with(|| Value::object(attributes));
            let earlier = attrs::text(earlier, "certificate_pem");
            if earlier.is_some_and(|pem| pem != certificate.to_pem()) {
                let host = &member.host;
                return Err(format!("{host} has another CA named {name:?} than other members"));
            }
        }
    }
    Ok(clues)
}

/// Returns the CAs in the module of a member, or all CAs if that has none. Two clusters have
/// different CAs with the same default name.
fn cas_of<'c>(configured: &'c Configured, member: &InstanceAddr) -> Vec<&'c (InstanceAddr, Value)> {
    let all = || configured.of_kind("pki_ca");
    let own: Vec<_> = all().filter(|(addr, _)| addr.module == member.module).collect();
    if own.is_empty() { all().collect() } else { own }
}

/// Returns true if a configured CA can be the one with this certificate.
fn is_of(ca: &Value, certificate: &Certificate) -> bool {
    match Ca::of(ca).certificate_pem() {
        Some(supplied) => bundle::holds(&supplied, &certificate.to_pem()),
        None => certificate.common_name() == Ca::of(ca).common_name(),
    }
}

/// The members of the modules list their CAs, except those that they trust only for their peers.
fn must_trust(member: &Value, name: &str) -> bool {
    let has_peer_cas = !attrs::is_empty(member, "peer_ca_certificate_pem");
    has_peer_cas || attrs::texts(member, "trusted_cas").iter().any(|trusted| trusted == name)
}

fn check_trusts_no_other(
    member: &MemberFiles<'_>,
    cas: &[&(InstanceAddr, Value)],
) -> Result<(), String> {
    // A handwritten member may trust CAs that are no objects.
    if attrs::is_empty(member.configured, "trusted_cas") {
        return Ok(());
    }
    for trusted in &member.trusted {
        if !cas.iter().any(|(_, ca)| is_of(ca, trusted)) {
            return Err(format!(
                "{} trusts the CA {:?}, which is not in `certificate_authorities`",
                member.host,
                trusted.common_name().unwrap_or_default()
            ));
        }
    }
    Ok(())
}

/// Returns the labels that a member's CAs got when they were created.
fn labels(member: &MemberFiles<'_>) -> Option<(&'static str, Value)> {
    let names = member.peer_certificate.as_ref()?.info().ok()?.alt_names;
    let is_restricted = names.iter().any(|name| name == PEER_NAME);
    let labels = BTreeMap::from([(RESTRICT_PEERS.to_owned(), "true".to_owned())]);
    Some(Ca::labels(is_restricted.then_some(labels)))
}

/// The first step of the rotation of a CA that cannot sign.
#[derive(Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The module of the CA.
    pub module: ModuleInstance,
    /// The name of the CA.
    pub ca: String,
    /// The input to set in that module, in HCL.
    pub edit: String,
}

/// Returns the rotations that the clusters of a state need. A new CA is named after the `year`.
pub fn rotations(state: &State, registry: &Registry, year: i32) -> Vec<Rotation> {
    let mut by_module = BTreeMap::new();
    for object in state.cluster_objects(registry) {
        let trusted = attrs::texts(&object.attrs, "trusted_cas");
        if !trusted.is_empty() {
            by_module.insert(object.addr.module, trusted);
        }
    }
    let all_cas = state.objects_of(&["pki_ca"], registry);
    let mut rotations = Vec::new();
    for (module, trusted) in by_module {
        let cas = all_cas.iter().filter(|(addr, _)| addr.module == module);
        let can_sign: BTreeMap<String, bool> =
            cas.filter_map(|(_, ca)| Some((Ca::of(ca).common_name()?, can_sign(ca)))).collect();
        let of_peers = can_sign.keys().filter(|name| !trusted.contains(name)).cloned().collect();
        for (input, stem, mut names) in [
            ("certificate_authorities", "etcd-ca", trusted),
            ("peer_certificate_authorities", "etcd-peer-ca", of_peers),
        ] {
            // Only the first one issues certificates.
            let Some(ca) = names.first().cloned() else { continue };
            if can_sign.get(&ca) != Some(&false) {
                continue;
            }
            let mut new = format!("{stem}-{year}");
            while can_sign.contains_key(&new) {
                new.push_str("-new");
            }
            names.push(new);
            rotations.push(Rotation {
                module: module.clone(),
                ca,
                edit: format!("{input} = {names:?}"),
            });
        }
    }
    rotations
}
