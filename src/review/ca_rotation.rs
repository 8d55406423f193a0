//! Derives the step of a CA rotation from the CAs that a member trusts, and those that issue.

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::plan::PlannedObject;
use quorate_engine::value::Value;
use quorate_providers::pki::is_trusted_again;
use quorate_providers::tls::{Certificate, CertificateInfo};

use crate::wording::text::some_of;

/// A CA bundle of a member.
#[derive(Clone, Copy)]
struct Bundle {
    /// The attribute that contains the bundle.
    attribute: &'static str,
    /// What messages call the CA.
    ca: &'static str,
    /// The module input that sets the bundle.
    input: &'static str,
}

/// The attribute with the CAs that issue the certificates of clients.
const CLIENT_BUNDLE: &str = "ca_certificate_pem";

const BUNDLES: [Bundle; 2] = [
    Bundle { attribute: CLIENT_BUNDLE, ca: "CA", input: "certificate_authorities" },
    Bundle {
        attribute: "peer_ca_certificate_pem",
        ca: "Peer CA",
        input: "peer_certificate_authorities",
    },
];

fn certificates(member: &Value, bundle: &str) -> Option<Vec<CertificateInfo>> {
    let parsed = Certificate::bundle(member.attr(bundle)?.as_str()?).ok()?;
    parsed.iter().map(|certificate| certificate.info().ok()).collect()
}

/// Returns the names of the CAs, or `None` if the member has no such bundle or it is not known yet.
fn names(member: &Value, bundle: &str) -> Option<Vec<String>> {
    if bundle == CLIENT_BUNDLE {
        let names =
            member.attr("trusted_cas").filter(|names| !names.has_sensitive())?.elements()?;
        return names.iter().map(|name| name.as_str().map(str::to_owned)).collect();
    }
    Some(certificates(member, bundle)?.into_iter().map(|info| info.subject).collect())
}

/// Returns the CA of a `pki_certificate`, or `None` for other objects.
fn issuer(object: &Value) -> Option<CertificateInfo> {
    // Only a certificate has a profile.
    object.attr("profile")?;
    certificates(object.attr("ca")?, "certificate_pem")?.into_iter().next()
}

/// Returns the CA of a member's bundle that takes over certificates in this plan.
fn next_issuer(member: &Value, bundle: &str, objects: &[&PlannedObject]) -> Option<String> {
    let trusted = certificates(member, bundle)?;
    for object in objects.iter().filter(|object| !object.is_unchanged()) {
        let Some(old) = object.change.before().and_then(issuer) else { continue };
        let Some(new) = object.change.after().and_then(issuer) else { continue };
        if old != new && trusted.contains(&new) {
            return Some(new.subject);
        }
    }
    None
}

/// Describes the rotation steps that the changes of a member and its cluster's `objects` perform.
pub fn steps(before: &Value, after: &Value, objects: &[&PlannedObject]) -> Vec<String> {
    BUNDLES.into_iter().filter_map(|bundle| step(bundle, before, after, objects)).collect()
}

/// Describes the step for one bundle, or returns `None` if its CA is not being rotated.
fn step(
    bundle: Bundle,
    before: &Value,
    after: &Value,
    objects: &[&PlannedObject],
) -> Option<String> {
    let Bundle { attribute, ca, .. } = bundle;
    let Some(new) = names(after, attribute) else {
        let is_generated = after.attr(attribute)?.is_unknown();
        if !is_generated {
            return None;
        }
        return Some(format!("{ca} rotation, step 1 of 3: trust a new CA"));
    };
    let old = names(before, attribute).filter(|old| !old.is_empty())?;
    let added = some_of(new.iter().filter(|name| !old.contains(name)));
    let removed = some_of(old.iter().filter(|name| !new.contains(name)));
    let step = match (added.is_empty(), removed.is_empty()) {
        (true, true) if after.attr(attribute)?.is_unknown() => "in one step".to_owned(),
        (false, true) if objects.iter().any(|object| is_trusted_again(object)) => {
            format!("back to step 2 of 3: trust the removed CA {added} again")
        }
        (false, true) => format!("step 1 of 3: also trust {added}"),
        (true, true) => format!(
            "step 2 of 3: switch the issuer to {}",
            next_issuer(before, attribute, objects)?
        ),
        (true, false) => format!("step 3 of 3: reject all certificates from {removed}"),
        (false, false) => format!("in one step: replace {removed} with {added}"),
    };
    Some(format!("{ca} rotation, {step}"))
}

/// Returns true if a member gets another CA bundle, or the same CAs in another order.
pub fn changes_bundle(before: &Value, after: &Value) -> bool {
    BUNDLES.iter().any(|bundle| before.attr(bundle.attribute) != after.attr(bundle.attribute))
}

/// Returns true if a member goes on trusting all CAs of its clients, and those of its peers do not
/// change.
pub fn keeps_all_cas(before: &Value, after: &Value) -> bool {
    let [_, Bundle { attribute: of_peers, .. }] = BUNDLES;
    let Some((old, new)) = names(before, CLIENT_BUNDLE).zip(names(after, CLIENT_BUNDLE)) else {
        return false;
    };
    // A CA that is replaced can keep its name.
    let is_same_ca =
        old.len() < new.len() || after.attr(CLIENT_BUNDLE).is_some_and(Value::is_wholly_known);
    is_same_ca
        && before.attr(of_peers) == after.attr(of_peers)
        && old.iter().all(|ca| new.contains(ca))
}

/// Describes the unfinished rotations of a member's CAs, each with its next step. The newest CA is
/// taken to be the target. `objects` must include the cluster's certificates.
pub fn in_progress(member: &Value, objects: &[&Value]) -> Vec<Help> {
    BUNDLES.into_iter().filter_map(|bundle| unfinished(bundle, member, objects)).collect()
}

/// Describes the rotation of one bundle, or returns `None` unless it has several CAs.
fn unfinished(bundle: Bundle, member: &Value, objects: &[&Value]) -> Option<Help> {
    let Bundle { attribute, ca, input } = bundle;
    if names(member, attribute)?.len() < 2 {
        return None;
    }
    let mut trusted = certificates(member, attribute)?;
    trusted.sort_by_key(|info| info.not_before);
    let [old, .., new] = &trusted[..] else { return None };
    let issuers: Vec<_> = objects.iter().filter_map(|object| issuer(object)).collect();
    // The previous peer CA may go on issuing the other certificates.
    let is_for_clients = attribute == CLIENT_BUNDLE;
    let is_reissued = issuers.contains(new) && !(is_for_clients && issuers.contains(old));
    let (done, for_clients, edit) = if is_reissued {
        (2, "new certificates", "remove the old CA from")
    } else {
        let for_clients = "the new CA bundle (API servers read it only at startup)";
        (1, for_clients, "move the new CA to the front of")
    };
    let clients =
        if is_for_clients { format!("give clients {for_clients}, ") } else { String::new() };
    let next = help!("{clients}{edit} `{input}`, and run `{}`", Quorate::Apply);
    Some(help!("{ca} rotation: step {done} of 3 is done. Next, {}.", next))
}
