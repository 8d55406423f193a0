//! Derives the step of a CA rotation from the CAs that a member trusts, and those that issue.

use quorate_engine::plan::PlannedObject;
use quorate_engine::value::Value;
use quorate_providers::tls::{Certificate, CertificateInfo};

use crate::text::some_of;

/// The attributes with a member's CA bundles, each with its name and the module input behind it.
const BUNDLES: [(&str, &str, &str); 2] = [
    ("ca_certificate_pem", "CA", "certificate_authorities"),
    ("peer_ca_certificate_pem", "Peer CA", "peer_certificate_authorities"),
];

fn certificates(member: &Value, bundle: &str) -> Option<Vec<CertificateInfo>> {
    let all = Certificate::bundle(member.attr(bundle)?.as_str()?).ok()?;
    all.iter().map(|certificate| certificate.info().ok()).collect()
}

/// Returns the names of the CAs, or `None` if the member has no such bundle or it is not known yet.
fn names(member: &Value, bundle: &str) -> Option<Vec<String>> {
    if bundle == BUNDLES[0].0 {
        let names = member.attr("trusted_cas").filter(|of| !of.has_sensitive())?.elements()?;
        return names.iter().map(|name| name.as_str().map(str::to_owned)).collect();
    }
    Some(certificates(member, bundle)?.into_iter().map(|info| info.subject).collect())
}

/// Returns the CA of a `pki_certificate`, or `None` for other objects.
fn issuer(object: &Value) -> Option<CertificateInfo> {
    certificates(object.attr("profile").and(object.attr("ca"))?, "certificate_pem")?
        .into_iter()
        .next()
}

/// Returns the CA of a member's bundle that takes over certificates in this plan.
fn next_issuer(member: &Value, bundle: &str, objects: &[&PlannedObject]) -> Option<String> {
    let trusted = certificates(member, bundle)?;
    objects.iter().filter(|object| !object.is_unchanged()).find_map(|object| {
        let (old, new) = (issuer(object.change.before()?)?, issuer(object.change.after()?)?);
        (old != new && trusted.contains(&new)).then_some(new.subject)
    })
}

/// Describes the rotation steps that the changes of a member and its cluster's `objects` perform.
pub fn steps(before: &Value, after: &Value, objects: &[&PlannedObject]) -> Vec<String> {
    let step = |(bundle, ca, _): (&str, &str, &str)| {
        let Some(new) = names(after, bundle) else {
            let is_generated = after.attr(bundle)?.is_unknown();
            return is_generated.then(|| format!("{ca} rotation, step 1 of 3: trust a new CA"));
        };
        let old = names(before, bundle).filter(|old| !old.is_empty())?;
        let added = some_of(new.iter().filter(|name| !old.contains(name)));
        let removed = some_of(old.iter().filter(|name| !new.contains(name)));
        let step = match (added.is_empty(), removed.is_empty()) {
            (true, true) if after.attr(bundle)?.is_unknown() => "in one step".to_owned(),
            (false, true) => format!("step 1 of 3: also trust {added}"),
            (true, true) => format!(
                "step 2 of 3: switch the issuer to {}",
                next_issuer(before, bundle, objects)?
            ),
            (true, false) => format!("step 3 of 3: reject all certificates from {removed}"),
            (false, false) => format!("in one step: replace {removed} with {added}"),
        };
        Some(format!("{ca} rotation, {step}"))
    };
    BUNDLES.into_iter().filter_map(step).collect()
}

/// Describes the unfinished rotations of a member's CAs, each with its next step. The newest CA is
/// taken to be the target. `objects` must include the cluster's certificates.
pub fn in_progress(member: &Value, objects: &[&Value]) -> Vec<String> {
    let rotation = |(bundle, ca, input): (&str, &str, &str)| {
        let mut all = names(member, bundle)?.get(1).and(certificates(member, bundle))?;
        all.sort_by_key(|info| info.not_before);
        let [old, .., new] = &all[..] else { return None };
        let issuers = Vec::from_iter(objects.iter().filter_map(|object| issuer(object)));
        // The previous peer CA may go on issuing the other certificates.
        let is_for_clients = bundle == BUNDLES[0].0;
        let is_reissued = issuers.contains(new) && !(is_for_clients && issuers.contains(old));
        let (done, for_clients, edit) = match is_reissued {
            false => (
                1,
                "the new CA bundle (API servers read it only at startup)",
                "move the new CA to the front of",
            ),
            true => (2, "new certificates", "remove the old CA from"),
        };
        let clients = is_for_clients.then(|| format!("give clients {for_clients}, "));
        Some(format!(
            "{ca} rotation: step {done} of 3 is done. Next, {}{edit} `{input}`, and run `quorate \
             apply`.",
            clients.unwrap_or_default()
        ))
    };
    BUNDLES.into_iter().filter_map(rotation).collect()
}
