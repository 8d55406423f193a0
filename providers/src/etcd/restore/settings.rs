//! A restore changes no setting, because it has none of the checks of a rolling change.
//!
//! A value is pending until a member in the state has it. So after an interrupted rollout, both the
//! previous and the new value are accepted.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::evaluation::Inputs;
use quorate_engine::source::Span;
use quorate_engine::state::State;
use quorate_engine::value::Value;

use super::{ClusterToRestore, KnownMember};
use crate::attrs;
use crate::etcd::plan::{quota, upgrade};
use crate::etcd::runner::{self, systemd};
use crate::tls::bundle;

/// The inputs that say where a member is and how it is installed, rather than how it behaves.
const MAY_DIFFER: [&str; 13] = [
    "name",
    "address",
    "peer_address",
    "dns_name",
    "peer_dns_name",
    "learner",
    "cluster",
    "listen_on_loopback",
    "metrics_urls",
    "wait_timeout",
    "binary",
    "unit_settings",
    "kubernetes_version",
];
const FLAGS: &str = "extra_args";
const CA_NAMES: &str = "trusted_cas";
const CAS: &str = "ca_certificate_pem";
const PEER_CAS: &str = "peer_ca_certificate_pem";
const REVOKED: &str = "revoked_serials";
const SUMMARY: &str = "A restore cannot change settings";

/// Returns an error for each setting of the `planned` members that differs from the state.
/// `version` is the etcd version that wrote the data to restore, if it is known.
pub(super) fn pending(
    inputs: &Inputs,
    pki: &Pki,
    cluster: &ClusterToRestore,
    planned: &[KnownMember],
    version: Option<&str>,
) -> Vec<Diagnostic> {
    let recorded = Vec::from_iter(cluster.members.iter().filter(|_| cluster.is_recorded));
    let in_state = |member: &KnownMember| recorded.iter().find(|of| of.addr == member.addr);
    // A new member may have settings of its own. If all are new, only certificate paths may differ.
    let fallback = recorded.first().filter(|_| planned.iter().all(|of| in_state(of).is_none()));
    let mut errors = BTreeMap::new();
    for member in planned {
        let Some(before) = in_state(member).or(fallback) else { continue };
        let runner = runner::of(&member.object);
        let all =
            runner.inputs().into_iter().chain([runner.version_attr(), CAS, PEER_CAS, REVOKED]);
        let schema = runner.schema();
        let is_own_path = |name: &str| {
            in_state(member).is_none()
                && (name.ends_with("cert_file") || name.ends_with("key_file"))
                && attrs::is_empty(&before.object, name) == attrs::is_empty(&member.object, name)
        };
        for name in all.filter(|name| !MAY_DIFFER.contains(name) && !is_own_path(name)) {
            let same = schema.attrs.iter().find(|attr| attr.name == name).map(|attr| attr.same);
            let has_it = |of: &&KnownMember| {
                let both = of.object.attr(name).zip(member.object.attr(name));
                both.zip(same).is_none_or(|((old, new), same)| same(old, new))
                    || is_allowed(name, of, member, version, pki)
            };
            if !recorded.iter().any(has_it) {
                errors.entry(module_inputs(name)).or_insert(revert(inputs, name, before, member));
            }
        }
        if let Some(error) = pki.pending_issuer(inputs, member) {
            errors.entry(module_inputs(CA_NAMES)).or_insert(error);
        }
    }
    errors.into_values().collect()
}

/// Returns true if a member may have an attribute's planned value in place of its recorded one.
fn is_allowed(
    name: &str,
    recorded: &KnownMember,
    planned: &KnownMember,
    version: Option<&str>,
    pki: &Pki,
) -> bool {
    let (old, new) = (&recorded.object, &planned.object);
    match name {
        // A member that keeps its existing configuration still records a CA that an apply has
        // deleted, and no revert brings that CA back.
        CA_NAMES | CAS if pki.lacks_ca_of(old) && issuer_name(old) == issuer_name(new) => true,
        // Only a new CA can give certificates to the members if the current ones cannot.
        CA_NAMES => !pki.can_issue(attrs::text(old, CAS)),
        CAS | PEER_CAS => attrs::text(old, name).is_none_or(|cas| !pki.can_issue(Some(cas))),
        _ if attrs::any_unknown(new, &[name]) || attrs::same(old, new, &[name]) => true,
        FLAGS => flags(old) == flags(new),
        _ if name == runner::of(new).version_attr() => {
            let Some((before, after)) = recorded.release.zip(planned.release) else {
                return attrs::is_empty(old, name) || attrs::is_empty(new, name);
            };
            let wrote_data = version.and_then(upgrade::minor_of) == Some(upgrade::minor(after));
            // A new host gets the patch release that its distribution has now.
            let is_packaged = systemd::binary(new).as_deref() == Some(systemd::PACKAGED_BINARY);
            match upgrade::minor(before) == upgrade::minor(after) {
                true => before == after || is_packaged || wrote_data && after.patch < before.patch,
                false => wrote_data,
            }
        }
        _ => false,
    }
}

fn issuer_name(member: &Value) -> Option<String> {
    attrs::texts(member, CA_NAMES).into_iter().next()
}

/// Returns a member's additional flags, without the quota, its addresses and its managed CRL.
fn flags(member: &Value) -> BTreeMap<String, String> {
    let mut flags = attrs::text_map(member, FLAGS);
    flags.retain(|name, _| name != quota::FLAG && !name.ends_with("-urls"));
    flags.retain(|name, _| !name.ends_with("-crl-file") || attrs::is_empty(member, REVOKED));
    flags
}

/// The CAs and the certificates in the state.
pub(super) struct Pki {
    /// The common name and the certificate of each CA that has its key and has not expired.
    usable: Vec<(String, String)>,
    /// The digests of the CAs that have issued a certificate.
    issuers: BTreeSet<String>,
    /// The common names of all CAs.
    names: BTreeSet<String>,
}

impl Pki {
    /// While the cluster `is_serving`, a CA without its key counts too: it can be rotated, and new
    /// certificates would cut a member off before the switch.
    pub fn of(inputs: &Inputs, state: &State, is_serving: bool) -> Pki {
        let all = |kind| state.values_of(kind, &inputs.registry).into_iter();
        let usable = all("pki_ca").filter_map(|ca| {
            let has_key = attrs::text(&ca, "sealed_key").is_some();
            let pem = attrs::text(&ca, "certificate_pem").filter(|_| has_key || is_serving)?;
            let name = attrs::text(&ca, "common_name").unwrap_or_default();
            (bundle::latest_expiry(pem)? > inputs.now).then(|| (name.to_owned(), pem.to_owned()))
        });
        let issuer = |of: Value| bundle::digest(attrs::text(of.attr("ca")?, "certificate_pem")?);
        Pki {
            usable: usable.collect(),
            names: all("pki_ca")
                .filter_map(|ca| Some(attrs::text(&ca, "common_name")?.to_owned()))
                .collect(),
            issuers: all("pki_certificate").filter_map(issuer).collect(),
        }
    }

    /// Returns true if a member trusts a CA besides its issuer that is no longer in the state.
    fn lacks_ca_of(&self, member: &Value) -> bool {
        attrs::texts(member, CA_NAMES).iter().skip(1).any(|name| !self.names.contains(name))
    }

    /// Returns true if a CA of this bundle, or any CA if the bundle is unknown, is usable.
    fn can_issue(&self, cas: Option<&str>) -> bool {
        self.usable.iter().any(|(_, pem)| cas.is_none_or(|cas| bundle::holds(cas, pem)))
    }

    /// Refuses the step of a CA rotation that moves the new CA first, so that it is the issuer.
    fn pending_issuer(&self, inputs: &Inputs, member: &KnownMember) -> Option<Diagnostic> {
        let (mut value, cas) =
            (attrs::texts(&member.object, CA_NAMES), attrs::text(&member.object, CAS)?);
        let has_issued = |name: &String| {
            let mut own =
                self.usable.iter().filter(|(of, pem)| of == name && bundle::holds(cas, pem));
            own.any(|(_, pem)| bundle::digest(pem).is_some_and(|of| self.issuers.contains(&of)))
        };
        let issuer = value.iter().position(has_issued).filter(|at| *at > 0)?;
        value[..=issuer].rotate_right(1);
        let (argument, span) = written_at(inputs, CA_NAMES, member);
        let error = refusal(argument, &format!("  {argument} = {value:?}")).at(span);
        Some(error.next(NextStep::ApplyFirst { argument, value }))
    }
}

/// Returns the inputs of the built-in modules that can set a member's attribute.
fn module_inputs(attribute: &'static str) -> Vec<&'static str> {
    match attribute {
        "version" => vec!["etcd_version", "binary_version", "package_versions"],
        "image" => vec!["etcd_version", "image", "kubernetes_version"],
        CA_NAMES | CAS => vec!["certificate_authorities", CAS],
        PEER_CAS => vec!["peer_certificate_authorities", PEER_CAS],
        FLAGS => vec![FLAGS, "member_extra_args", "restrict_peers"],
        same => vec![same],
    }
}

/// Returns the argument that sets a member's attribute, and its place in the user's files.
fn written_at(
    inputs: &Inputs,
    name: &'static str,
    of: &KnownMember,
) -> (&'static str, Option<Span>) {
    let (modules, path) = (&inputs.config.modules, of.addr.module.path());
    let mut calls = modules.iter().flat_map(|(at, module)| {
        module.calls.values().filter(|call| at.child(call.name.clone()) == path)
    });
    let Some(call) = calls.find(|call| call.is_builtin()) else {
        let block = modules.get(&path).and_then(|module| module.blocks.get(&of.addr.block));
        return (name, block.map(|block| block.span));
    };
    let names = module_inputs(name);
    let set = names.iter().find_map(|name| Some((*name, Some(call.arguments.get(*name)?.0))));
    set.unwrap_or((names.first().unwrap_or(&name), Some(call.span)))
}

fn revert(
    inputs: &Inputs,
    name: &'static str,
    before: &KnownMember,
    after: &KnownMember,
) -> Diagnostic {
    let (argument, span) = written_at(inputs, name, after);
    let is_public = |value: &&Value| !value.has_sensitive() && !name.ends_with("_pem");
    let recorded = before.object.attr(name).filter(is_public).and_then(Value::to_json);
    let lines = match (argument, before.release, recorded) {
        (_, _, None) => format!("  {argument}, as it was at the last apply"),
        ("etcd_version", Some(release), _) => format!("  {argument} = \"{release}\""),
        ("package_versions" | "kubernetes_version", _, Some(value)) => {
            format!("  {argument}, so that the members keep the {name} {value}")
        }
        _ if name == FLAGS => {
            let (old, new) = (flags(&before.object), flags(&after.object));
            let changed = old.iter().filter(|(flag, value)| new.get(*flag) != Some(value));
            let added = new.keys().filter(|flag| !old.contains_key(*flag));
            let lines = changed.map(|(flag, value)| format!("  {flag} = {value:?}"));
            Vec::from_iter(lines.chain(added.map(|flag| format!("  remove {flag}")))).join("\n")
        }
        (_, _, Some(value)) => format!("  {argument} = {value}"),
    };
    let step = NextStep::Revert { attribute: name, member: before.name.to_string() };
    refusal(argument, &lines).at(span).next(step)
}

fn refusal(argument: &str, lines: &str) -> Diagnostic {
    let detail = format!("`{argument}` has a change that was not applied. No member was changed.");
    let help = format!("Revert it for the restore, and apply it afterward:\n{lines}");
    Diagnostic::error(SUMMARY, detail).help(help)
}
