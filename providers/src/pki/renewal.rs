//! Decides whether a certificate must be reissued, and why.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_engine::value::Value;

use super::ca::{self, Ca};
use super::profile::{Identity, Made, Place, Signed, alt_names, owner};
use super::{Description, KEY_MODE};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::files;
use crate::tls::Certificate;

/// Keeps the prior spelling of attributes that would yield the same certificate.
///
/// Reordered or duplicate names and usages, and equivalent IP notations, are not changes.
pub(super) fn with_prior_spelling(prior: &Value, wanted: &Value) -> Value {
    let Ok(before) = Identity::read(prior) else { return wanted.clone() };
    let Ok(after) = Identity::read(wanted) else { return wanted.clone() };
    if attrs::any_unknown(wanted, &Identity::NAMES) {
        return wanted.clone();
    }
    let lower = |name: &Option<String>| Some(name.as_ref()?.trim().to_lowercase());
    let address = |text: &Option<String>| text.as_ref()?.parse::<IpAddr>().ok();
    let set = |names: &[String]| names.iter().cloned().collect::<BTreeSet<_>>();
    let is_same_address =
        address(&before.address).is_some_and(|old| Some(old) == address(&after.address));
    let is_same = [
        (Names::<Identity>::name, lower(&before.name) == lower(&after.name)),
        (Names::<Identity>::address, is_same_address),
        (Names::<Identity>::organizations, set(&before.organizations) == set(&after.organizations)),
        (Names::<Identity>::uses, set(&before.uses) == set(&after.uses)),
    ];
    let as_before = |name| Some((name, prior.attr(name)?.clone()));
    let same = is_same.into_iter().filter(|(_, is_same)| *is_same);
    let wanted = attrs::with(wanted, same.filter_map(|(name, _)| as_before(name)));
    let spelled = attrs::with(&wanted, as_before(Names::<Identity>::sans));
    let names = alt_names(&spelled);
    if names.is_some() && names == alt_names(&wanted) { spelled } else { wanted }
}

/// Records the previous address when the address changes. The next reissue drops it.
pub(super) fn with_previous_address(prior: &Value, wanted: &Value) -> Value {
    let before = Identity::of(prior).address();
    let after = Identity::of(wanted).address();
    attrs::with(
        wanted,
        [Made::previous_address(before.filter(|before| Some(before) != after.as_ref()))],
    )
}

/// Returns the reason to reissue the certificate before it is due, if any.
pub(super) fn reason(prior: &Value, wanted: &Value, now: i64) -> Option<String> {
    unusable_replacement(prior, now)
        .or_else(|| key_problem(prior))
        .or_else(|| certificate_problem(prior))
        .or_else(|| changed(prior, wanted))
}

/// Explains why peers reject a certificate that was put on the host outside of Quorate.
fn unusable_replacement(prior: &Value, now: i64) -> Option<String> {
    certificate_problem(prior)?;
    let found = Certificate::from_pem(&Made::of(prior).certificate_pem()?).ok()?.info().ok()?;
    let problem = if found.not_after.unix_timestamp() < now {
        format!("expired on {}", found.not_after.date())
    } else {
        let address: IpAddr = Identity::of(prior).address()?.parse().ok()?;
        let ips = found.alt_names.iter().filter_map(|name| name.strip_prefix("IP:")?.parse().ok());
        let ips: Vec<IpAddr> =
            ips.filter(|ip: &IpAddr| *ip == address || !ip.is_loopback()).collect();
        if ips.contains(&address) {
            return None;
        }
        let other = ips.first()?;
        format!("is for {other}, not for {address}")
    };
    Some(format!("reissued: the certificate on the host was replaced by one that {problem}"))
}

/// Returns why a certificate's key must be replaced, if it must.
pub(crate) fn key_problem(prior: &Value) -> Option<String> {
    let path = Place::of(prior).key_path()?;
    let problem = match files::known_sha256(prior, &path) {
        None => "is missing",
        found if found != Made::of(prior).key_sha256() => "was modified",
        _ if !files::has_mode_and_owner(prior, &path, KEY_MODE, &owner(prior)) => {
            "had the wrong mode or owner"
        }
        _ => return None,
    };
    Some(format!("new key: {path} {problem}"))
}

fn certificate_problem(prior: &Value) -> Option<String> {
    let Some(pem) = Made::of(prior).certificate_pem() else {
        return Some("reissued: the certificate is missing".to_owned());
    };
    let found = Certificate::from_pem(&pem).ok().map(|found| found.fingerprint());
    if found == Description::of(prior).fingerprint() {
        return None;
    }
    Some("reissued: the certificate was modified".to_owned())
}

fn changed(prior: &Value, wanted: &Value) -> Option<String> {
    if !is_same_ca(prior, wanted) {
        return Some("reissued: the CA changes".to_owned());
    }
    // A key is never copied, so a new owner gets a new key.
    if owner(prior) != owner(wanted) {
        return Some("reissued: the owner changes".to_owned());
    }
    let name = Identity::NAMES.iter().find(|name| !attrs::same(prior, wanted, &[name]))?;
    Some(format!("reissued: {name} changes"))
}

/// Returns a reason if the certificate would not verify with the current chain of `ca`.
pub(super) fn other_chain(prior: &Value, ca: &Value) -> Option<String> {
    let pem = Made::of(prior).certificate_pem()?;
    let has_same_chain = pem == Certificate::from_pem(&pem).ok()?.to_pem() + &ca::chain(ca);
    if has_same_chain || ca::has_issued(ca, &pem) {
        return None;
    }
    Some("reissued: the intermediate CA changes".to_owned())
}

/// True if `prior` and `wanted` have the same CA certificate.
pub(super) fn is_same_ca(prior: &Value, wanted: &Value) -> bool {
    let fingerprint = |object: &Value| {
        let pem = Ca::of(object.attr(Names::<Signed>::ca)?).certificate_pem()?;
        Some(Certificate::from_pem(&pem).ok()?.fingerprint())
    };
    let before = fingerprint(prior);
    let after = fingerprint(wanted);
    before.is_some() && before == after
}

/// Returns a note on how reissuing affects the process, if that is known. etcd reloads its server
/// and peer certificates on every handshake, inbound and outbound.
pub(super) fn consequence(wanted: &Value) -> Option<String> {
    let profile = Identity::of(wanted).profile()?;
    ["server", "peer"].contains(&&*profile).then(|| {
        "no restart needed: etcd reloads the certificate for each new connection".to_owned()
    })
}
