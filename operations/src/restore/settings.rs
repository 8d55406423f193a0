//! A restore changes no setting, because it has none of the checks of a rolling change. The
//! verifier therefore need not model it.
//!
//! A value is pending until a member in the state has it. So after an interrupted rollout, which
//! may have caused the outage, both the previous and the new value are accepted.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::evaluation::Inputs;
use quorate_engine::source::Span;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_providers::attrs;
use quorate_providers::etcd::plan::{quota, upgrade};
use quorate_providers::etcd::runner::{self, systemd};
use quorate_providers::host::files;
use quorate_providers::tls::bundle;

use super::{ClusterToRestore, KnownMember};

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

/// Returns an error for each setting of the `planned` members that no member in the state has. A
/// restore would apply it without the checks and the rollback of a rolling change. `version` is the
/// etcd version that wrote the data to restore, if it is known.
pub(super) fn pending(
    inputs: &Inputs,
    pki: &Pki,
    cluster: &ClusterToRestore,
    planned: &[KnownMember],
    version: Option<&str>,
) -> Vec<Diagnostic> {
    // Without a state, there is nothing to compare with.
    if !cluster.is_recorded {
        return Vec::new();
    }
    let recorded = &cluster.members;
    let in_state = |member: &KnownMember| recorded.iter().find(|old| old.addr == member.addr);
    let are_all_new = planned.iter().all(|member| in_state(member).is_none());
    // One error for each input of the module, however many members and attributes it affects.
    let mut errors = BTreeMap::new();
    for member in planned {
        let is_on_new_host =
            in_state(member).is_none_or(|old| files::is_moved(&old.object, &member.object));
        // A new member may have settings of its own. If all are new, only certificate paths may
        // differ.
        let before = if are_all_new { recorded.first() } else { in_state(member) };
        let Some(before) = before else { continue };
        let runner = runner::of(&member.object);
        let settings =
            runner.inputs().into_iter().chain([runner.version_attr(), CAS, PEER_CAS, REVOKED]);
        for name in settings {
            if MAY_DIFFER.contains(&name) {
                continue;
            }
            // Some tools, such as Kubespray, name the files after their host.
            if is_on_new_host && is_only_certificate_path(name, before, member) {
                continue;
            }
            // Any member's value counts, so that either end of an interrupted rollout is accepted.
            let is_applied = recorded.iter().any(|old| {
                is_unchanged(name, old, member) || is_allowed(name, old, member, version, pki)
            });
            if !is_applied {
                errors.entry(module_inputs(name)).or_insert(revert(inputs, name, before, member));
            }
        }
        if let Some(error) = pki.pending_issuer(inputs, member) {
            errors.entry(module_inputs(CA_NAMES)).or_insert(error);
        }
    }
    errors.into_values().collect()
}

/// Returns true for the path of a certificate or key that both members have, or both lack. Whether
/// a member has the file at all, such as a peer certificate, is a setting.
fn is_only_certificate_path(name: &str, recorded: &KnownMember, planned: &KnownMember) -> bool {
    let is_path = name.ends_with("cert_file") || name.ends_with("key_file");
    is_path && attrs::is_empty(&recorded.object, name) == attrs::is_empty(&planned.object, name)
}

/// Compares an attribute as the schema does. One that a member or the schema lacks is unchanged.
fn is_unchanged(name: &str, recorded: &KnownMember, planned: &KnownMember) -> bool {
    let schema = runner::of(&planned.object).schema();
    let Some(attribute) = schema.attrs.iter().find(|attr| attr.name == name) else { return true };
    let Some(old) = recorded.object.attr(name) else { return true };
    let Some(new) = planned.object.attr(name) else { return true };
    (attribute.same)(old, new)
}

/// Returns true if a member may have an attribute's planned value in place of a recorded one that
/// differs. A restore has none of the checks of a rolling change, so it permits only the
/// differences that the operator cannot revert, and those that change nothing.
fn is_allowed(
    name: &str,
    recorded: &KnownMember,
    planned: &KnownMember,
    version: Option<&str>,
    pki: &Pki,
) -> bool {
    let old = &recorded.object;
    let new = &planned.object;
    match name {
        // A member that keeps its existing configuration still records a CA that an apply has
        // deleted, and no revert brings that CA back.
        CA_NAMES | CAS if pki.lacks_ca_of(old) && issuer_name(old) == issuer_name(new) => true,
        // Only a new CA can give certificates to the members if the current ones cannot.
        CA_NAMES => !pki.can_issue(attrs::text(old, CAS)),
        CAS | PEER_CAS => attrs::text(old, name).is_none_or(|cas| !pki.can_issue(Some(cas))),
        _ if attrs::any_unknown(new, &[name]) || attrs::same(old, new, &[name]) => true,
        // The quota may have to rise for the snapshot to fit, and URLs follow the member's address.
        FLAGS => flags(old, new) == flags(new, old),
        _ if name == runner::of(new).version_attr() => {
            is_version_allowed(name, recorded, planned, version)
        }
        _ => false,
    }
}

/// Returns true if a member's release, which the attribute `name` selects, may change. A restore
/// can return to the version that wrote its data, which is how an upgrade is rolled back.
fn is_version_allowed(
    name: &str,
    recorded: &KnownMember,
    planned: &KnownMember,
    data_version: Option<&str>,
) -> bool {
    // Without two releases to compare, only an attribute that was or becomes unset may differ.
    let is_unset =
        attrs::is_empty(&recorded.object, name) || attrs::is_empty(&planned.object, name);
    let Some(before) = recorded.release else { return is_unset };
    let Some(after) = planned.release else { return is_unset };
    let wrote_data = data_version.and_then(upgrade::minor_of) == Some(upgrade::minor(after));
    if upgrade::minor(before) != upgrade::minor(after) {
        return wrote_data;
    }
    // A new host gets the patch release that its distribution has now.
    let is_packaged = systemd::binary(&planned.object).as_deref() == Some(systemd::PACKAGED_BINARY);
    let is_patch_rollback = wrote_data && after.patch < before.patch;
    before == after || is_packaged || is_patch_rollback
}

fn issuer_name(member: &Value) -> Option<String> {
    attrs::texts(member, CA_NAMES).into_iter().next()
}

/// Returns a member's additional flags, without the quota and its addresses. The flags for the
/// revocation list are left out if `revoked_serials` sets them in this or the `other` version,
/// because that input is compared itself.
fn flags(member: &Value, other: &Value) -> BTreeMap<String, String> {
    let mut flags = attrs::text_map(member, FLAGS);
    flags.retain(|name, _| name != quota::FLAG && !name.ends_with("-urls"));
    if !attrs::is_empty(member, REVOKED) || !attrs::is_empty(other, REVOKED) {
        flags.retain(|name, _| !name.ends_with("-crl-file"));
    }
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
    ///
    /// A CA with a sign command is one without its key, because the signer may have been lost with
    /// the cluster. The restore must then be able to go on with a new CA.
    pub fn of(inputs: &Inputs, state: &State, is_serving: bool) -> Pki {
        let mut usable = Vec::new();
        let mut names = BTreeSet::new();
        for ca in state.values_of("pki_ca", &inputs.registry) {
            let name = attrs::text(&ca, "common_name");
            names.extend(name.map(str::to_owned));
            let Some(pem) = attrs::text(&ca, "certificate_pem") else { continue };
            let has_key = attrs::text(&ca, "sealed_key").is_some();
            let is_valid = bundle::latest_expiry(pem).is_some_and(|expiry| expiry > inputs.now);
            if is_valid && (has_key || is_serving) {
                usable.push((name.unwrap_or_default().to_owned(), pem.to_owned()));
            }
        }
        let issuer_digest = |certificate: Value| {
            bundle::digest(attrs::text(certificate.attr("ca")?, "certificate_pem")?)
        };
        let certificates = state.values_of("pki_certificate", &inputs.registry);
        let issuers = certificates.into_iter().filter_map(issuer_digest).collect();
        Pki { usable, issuers, names }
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
        let cas = attrs::text(&member.object, CAS)?;
        let mut ca_names = attrs::texts(&member.object, CA_NAMES);
        let issuer = ca_names.iter().position(|name| self.has_issued(name, cas))?;
        if issuer == 0 {
            return None;
        }
        // The advice moves the CA that has issued the current certificates back to the front.
        ca_names[..=issuer].rotate_right(1);
        let (argument, span) = written_at(inputs, CA_NAMES, member);
        let error = refusal(argument, &format!("  {argument} = {ca_names:?}")).at(span);
        Some(error.next(NextStep::ApplyFirst { argument, value: ca_names }))
    }

    /// Returns true if a usable CA with this name is in `cas`, and has issued a certificate.
    fn has_issued(&self, name: &str, cas: &str) -> bool {
        self.usable
            .iter()
            .filter(|(common_name, pem)| common_name == name && bundle::holds(cas, pem))
            .filter_map(|(_, pem)| bundle::digest(pem))
            .any(|digest| self.issuers.contains(&digest))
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
    member: &KnownMember,
) -> (&'static str, Option<Span>) {
    let modules = &inputs.config.modules;
    let path = member.addr.module.path();
    let mut calls = modules.iter().flat_map(|(parent, module)| {
        module.calls.values().filter(|call| parent.child(call.name.clone()) == path)
    });
    let Some(call) = calls.find(|call| call.is_builtin()) else {
        // The user has written the member's block, so the argument has the attribute's name.
        let block = modules.get(&path).and_then(|module| module.blocks.get(&member.addr.block));
        return (name, block.map(|block| block.span));
    };
    let arguments = module_inputs(name);
    for &argument in &arguments {
        if let Some((span, _)) = call.arguments.get(argument) {
            return (argument, Some(*span));
        }
    }
    (arguments.first().copied().unwrap_or(name), Some(call.span))
}

/// Returns the error for a pending change, with the value to revert to unless that is a secret or
/// a certificate.
///
/// A restore refuses such a change, because it would apply it without the checks and the rollback
/// of a rolling change.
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
            let (old, new) = (&before.object, &after.object);
            flags_to_revert(&flags(old, new), &flags(new, old))
        }
        (_, _, Some(value)) => format!("  {argument} = {value}"),
    };
    let step = NextStep::Revert { attribute: name, member: before.name.to_string() };
    refusal(argument, &lines).at(span).next(step)
}

/// Returns one line for each edit that turns the `new` flags back into the `old` ones.
fn flags_to_revert(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> String {
    let mut lines = Vec::new();
    for (flag, value) in old {
        if new.get(flag) != Some(value) {
            lines.push(format!("  {flag} = {value:?}"));
        }
    }
    for flag in new.keys().filter(|flag| !old.contains_key(*flag)) {
        lines.push(format!("  remove {flag}"));
    }
    if lines.iter().any(|line| line.contains("-crl-file")) {
        lines.push("  (revoke_on_removal sets the flags for the revocation list)".to_owned());
    }
    lines.join("\n")
}

fn refusal(argument: &str, lines: &str) -> Diagnostic {
    let detail = format!("`{argument}` has a change that was not applied. No member was changed.");
    let help = format!("Revert it for the restore, and apply it afterward:\n{lines}");
    Diagnostic::error(SUMMARY, detail).help(help)
}
