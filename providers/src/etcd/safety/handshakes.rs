//! Every peer and client handshake that succeeds now also succeeds during and after the plan.
//!
//! etcd and the API server load their CAs once at startup, but read their certificates at every
//! handshake. A plan can stop anywhere, so old and new CA bundles each meet old and new
//! certificates. That is why a CA rotation takes three applies: trust both CAs, reissue the
//! certificates, then trust only the new CA.
//!
//! During a rotation each object looks valid in isolation, and `-target` can omit any of them, so
//! the rules look at the whole cluster. That includes its API servers: the new CA signs nothing
//! until they have restarted and trust it.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Job, ScheduledObject};
use quorate_engine::value::Value;

use super::effect::Effect;
use super::model::{Affected, Model};
use super::process::{CaNames, Setup, is_on};
use super::{refusals, rotation};
use crate::etcd::runner;
use crate::tls::bundle;
use crate::{attrs, pki};

/// The name that the modules' `restrict_peers` puts in peer certificates. `.invalid` is reserved
/// (RFC 2606), so no other certificate has a reason to contain it. A list of member names instead
/// would restart every member on each membership change, and application certificates often
/// contain `localhost`.
pub const PEER_NAME: &str = "peer.etcd.invalid";

type Object<'p> = &'p ScheduledObject<'p>;

/// Whether a process accepts the certificates of a CA.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trust {
    Yes,
    No,
    /// The process's CA file is not in the state, and neither is what the process has loaded.
    Unknown,
}

/// A certificate that comes into use, from a CA that did not issue the one that it replaces.
pub(super) struct Issued<'m, 'p> {
    pub holder: &'m Affected<'p>,
    pub object: Object<'p>,
    /// The job from which the holder presents it.
    job: Job,
    /// True if the holder presents the previous certificate now.
    replaces_one_in_use: bool,
}

/// The planned content of a CA file.
struct PlannedBundle<'p> {
    /// The CAs that are known at plan time.
    known_cas: &'p str,
    /// False if more follows. A CA that is not created yet is appended after the known ones.
    is_complete: bool,
}

/// The certificates of a cluster.
pub(super) struct Certificates<'m, 'p> {
    model: &'m Model<'p>,
    /// The existing certificates that a process presents during the plan.
    pub in_use: Vec<Object<'p>>,
    pub issued: Vec<Issued<'m, 'p>>,
}

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    check_certificates(model)
        .or_else(|| check_certificates(&model.for_peers()?).map(rotation::of_peer_ca))
        .or_else(|| unrecorded_api_server(model))
        .or_else(|| rejected_peer(model))
}

fn check_certificates(model: &Model<'_>) -> Option<Diagnostic> {
    let certificates = Certificates::of(model);
    certificates
        .expired_certificate()
        .or_else(|| certificates.untrusted_issuer())
        .or_else(|| certificates.lost_authority())
        .or_else(|| certificates.unloadable_authority())
        .or_else(|| certificates.untrusted_certificate())
}

impl<'m, 'p> Certificates<'m, 'p> {
    /// Collects the certificates that the rules check. Those `in_use` must stay trusted by every
    /// new CA bundle, and those `issued` must be trusted by the time their holder presents them.
    pub fn of(model: &'m Model<'p>) -> Self {
        let mut in_use = Vec::new();
        let mut issued = Vec::new();
        // A cluster that is destroyed has no handshakes to protect.
        if !model.remains() {
            return Certificates { model, in_use, issued };
        }
        for holder in &model.processes {
            in_use.extend(presented(model, holder));
            for &(job, effect) in &holder.effects {
                if let Effect::WriteCertificate(certificate) = effect {
                    issued.extend(newly_written(holder, certificate, job));
                }
            }
            issued.extend(first_presented(model, holder));
        }
        in_use.sort_by_key(|certificate| certificate.addr);
        in_use.dedup_by_key(|certificate| certificate.addr);
        // The first rejected certificate selects the error: replacements come first, and the
        // certificates of new processes last.
        issued.sort_by_key(|new| (!new.replaces_one_in_use, new.holder.current.is_none()));
        Certificates { model, in_use, issued }
    }

    /// Returns true if the CAs of all certificates in use have expired, so no handshake succeeds.
    pub fn all_authorities_expired(&self) -> bool {
        !self.in_use.is_empty()
            && self.in_use.iter().all(|certificate| self.has_expired_issuer(certificate))
    }

    fn has_expired_issuer(&self, certificate: Object<'_>) -> bool {
        issuer(certificate.before).is_some_and(|ca| is_expired(ca, self.model.plan.now))
    }

    /// Returns the certificates in use that a member may accept now.
    fn accepted(&self) -> Vec<Object<'p>> {
        let setups = self.model.members().filter_map(|member| member.current.as_ref());
        let bundles: BTreeSet<&str> =
            setups.flat_map(|current| known_bundles(self.model, current)).collect();
        let may_be_accepted = |certificate: &Object<'_>| {
            if self.has_expired_issuer(certificate) {
                return false;
            }
            // Nothing shows what the members trust, so any certificate may work now.
            if bundles.is_empty() {
                return true;
            }
            let leaf = pem(certificate.before).unwrap_or_default();
            bundles.iter().any(|cas| bundle::trusts(cas, leaf))
        };
        self.in_use.iter().copied().filter(may_be_accepted).collect()
    }

    /// Checks each new certificate against the CAs that each process has loaded and will load.
    ///
    /// A process loads its CAs only at startup, but a new certificate is presented at once, so one
    /// from a CA that is not loaded yet cuts its holder off from that process.
    fn untrusted_issuer(&self) -> Option<Diagnostic> {
        let model = self.model;
        let all_expired = self.all_authorities_expired();
        let sole_issuer = self.sole_issuer_digest();
        for issued in &self.issued {
            // A process that rejects the CA of all current certificates is no worse off with
            // another certificate from it.
            if sole_issuer.is_some() && issuer_digest(issued.object.after) == sole_issuer {
                continue;
            }
            for process in &model.processes {
                // API servers do not connect to each other.
                if !process.is_member() && !issued.holder.is_member() {
                    continue;
                }
                // If all CAs have expired, no handshake succeeds now, so none can break.
                let breaks_handshake =
                    !all_expired && rejects_before_restart(model, process, issued);
                if breaks_handshake || rejects_after_restart(model, process, issued) {
                    return Some(rotation::untrusted_issuer(model, self, issued, process));
                }
            }
        }
        None
    }

    /// Returns the digest of the CA that issued all certificates in use, if there is such a CA.
    fn sole_issuer_digest(&self) -> Option<String> {
        let mut digests = self.in_use.iter().map(|certificate| issuer_digest(certificate.before));
        let first = digests.next()?;
        if digests.all(|digest| digest == first) { first } else { None }
    }

    /// Rejects a new CA bundle that lacks the CA of a working certificate. Once a process loads it,
    /// that certificate's holder is locked out. Reissuing the certificate in the same plan only
    /// selects another error.
    fn untrusted_certificate(&self) -> Option<Diagnostic> {
        let model = self.model;
        let new_bundles: Vec<_> =
            model.processes.iter().filter_map(|process| new_bundle(model, process)).collect();
        // Most plans end here, without verifying any signature.
        if new_bundles.is_empty() {
            return None;
        }
        // A certificate that no member accepts now loses nothing.
        let accepted = self.accepted();
        for (setup, planned) in new_bundles {
            let is_rejected = |certificate: &Object<'_>| {
                pem(certificate.before).is_some_and(|leaf| !bundle::trusts(planned.known_cas, leaf))
            };
            let rejected: Vec<_> = accepted.iter().copied().filter(is_rejected).collect();
            if rejected.is_empty() {
                continue;
            }
            if !rejected.iter().all(|certificate| self.is_issued_again(certificate)) {
                return Some(rotation::not_trusted(model, setup));
            }
            // The plan replaces them all, but it can stop after the bundle and before them.
            if planned.is_complete {
                return Some(rotation::not_reissued(model, &rejected));
            }
            return Some(rotation::new_ca_is_not_last(model));
        }
        None
    }

    fn is_issued_again(&self, certificate: Object<'_>) -> bool {
        self.issued.iter().any(|issued| issued.object.addr == certificate.addr)
    }

    /// Rejects a plan that replaces the `pki_ca` of certificates that stay in use, as with
    /// `-target`. The next plan would reissue them, and the key of their CA would be lost.
    fn lost_authority(&self) -> Option<Diagnostic> {
        let model = self.model;
        let is_changed = |ca: &Object<'_>| ca.before.is_none() || pem(ca.before) != pem(ca.after);
        if !model.authorities().iter().any(is_changed) {
            return None;
        }
        // In both cases no handshake depends on the old CA, so it can be replaced in one step.
        if model.members().all(|member| member.current.is_none()) {
            return None;
        }
        if self.all_authorities_expired() {
            return None;
        }
        let orphans = self.in_use.iter().filter(|certificate| self.outlives_its_ca(certificate));
        match orphans.count() {
            0 => None,
            count => Some(rotation::one_step(model, count)),
        }
    }

    /// Returns true if a certificate keeps its issuer, but none of the `pki_ca` objects that it
    /// depends on is that issuer after the plan.
    fn outlives_its_ca(&self, certificate: Object<'_>) -> bool {
        if certificate.after.is_none() {
            return false;
        }
        let current_issuer = issuer_digest(certificate.before);
        if issuer_digest(certificate.after) != current_issuer {
            return false;
        }
        let authorities = self.model.authorities().iter();
        let authorities: Vec<_> = authorities.filter(|ca| depends_on(certificate, ca)).collect();
        !authorities.is_empty()
            && authorities.iter().all(|ca| pem(ca.after).and_then(bundle::digest) != current_issuer)
    }

    /// Rejects a new CA while a member keeps its existing configuration, and so cannot load it.
    fn unloadable_authority(&self) -> Option<Diagnostic> {
        let member = member_with_fixed_cas(self.model)?;
        // No handshake succeeds anyway, so a new CA cannot make things worse.
        if self.all_authorities_expired() {
            return None;
        }
        // The dependencies of a certificate tell this cluster's CAs from those of others.
        let certificate = *presented(self.model, member).first()?;
        let is_created = |ca: &&Object<'_>| ca.before.is_none() && ca.apply.is_some();
        let mut created = self.model.authorities().iter().filter(is_created);
        let creates_ca = created.any(|ca| depends_on(certificate, ca));
        creates_ca.then(|| rotation::cannot_load_new_ca(&member.name))
    }

    /// Requires `-renew-only` first if members change while a certificate in use has expired. Open
    /// connections hide the expiry, but a member that restarts or joins needs new ones.
    ///
    /// A certificate counts if the plan rewrites or removes it, or restarts its holder.
    fn expired_certificate(&self) -> Option<Diagnostic> {
        let model = self.model;
        let changes_members = model.members().any(|member| member.object.steps().next().is_some());
        if !changes_members {
            return None;
        }
        let rewritten_or_removed = self
            .in_use
            .iter()
            .copied()
            .filter(|certificate| certificate.apply.is_some() || certificate.after.is_none());
        let of_restarted_members = model
            .members()
            .filter(|member| member.has(Effect::Stop) && member.planned.is_some())
            .flat_map(|member| presented(model, member));
        // Where `-renew-only` cannot help, a refusal would have no way out.
        let expired = rewritten_or_removed
            .chain(of_restarted_members)
            .find(|certificate| self.has_expired(certificate) && self.can_renew(certificate))?;
        Some(rotation::renewal_required(expired.addr))
    }

    fn has_expired(&self, certificate: Object<'_>) -> bool {
        let expiry = pem(certificate.before).and_then(bundle::expiry);
        expiry.is_some_and(|expiry| expiry < self.model.plan.now)
    }

    /// Returns true if `-renew-only` can renew a certificate. It plans from the state alone,
    /// because after a partial apply no configuration may match the hosts.
    fn can_renew(&self, certificate: Object<'_>) -> bool {
        if self.has_expired_issuer(certificate) {
            return false;
        }
        // This plan may replace a certificate that has lost its key, or that is not in the state.
        if certificate.before.and_then(pki::key_problem).is_some() {
            return false;
        }
        if certificate.is_imported && certificate.apply.is_some() {
            return false;
        }
        let current_issuer = issuer_digest(certificate.before);
        let recorded_cas = self.model.authorities().iter().filter_map(|ca| ca.before);
        let mut signing_cas = recorded_cas.filter(|ca| pki::can_sign(ca));
        signing_cas.any(|ca| pem(Some(ca)).and_then(bundle::digest) == current_issuer)
    }
}

/// Returns a member that stays with `keep_existing_config`, and so never loads a new CA.
pub(super) fn member_with_fixed_cas<'m, 'p>(model: &'m Model<'p>) -> Option<&'m Affected<'p>> {
    model.members().find(|member| member.keeps_existing_config() && member.planned.is_some())
}

fn depends_on(certificate: Object<'_>, ca: Object<'_>) -> bool {
    certificate.depends_on.contains(&&ca.addr.config())
}

/// Returns the existing certificates that a process presents during the plan.
///
/// The plan must not revoke these or stop trusting their CA, or the process would be locked out.
fn presented<'p>(model: &Model<'p>, process: &Affected<'p>) -> Vec<Object<'p>> {
    let is_used = |setup: &Setup<'_>, version: Option<&Value>| {
        version.is_some_and(|certificate| setup.uses(certificate))
    };
    let mut certificates = Vec::new();
    if let Some(current) = &process.current {
        for &object in model.on(&current.host) {
            let Some(before) = object.before else { continue };
            // A removed certificate matters only while the process itself reads it.
            if current.uses(before) && (is_used(current, object.after) || current.reads(before)) {
                certificates.push(object);
            }
        }
    }
    if let Some(planned) = &process.planned {
        for &object in model.on(&planned.host) {
            // If the plan writes the certificate, the planned setup gets the new one.
            let is_unchanged = object.apply.is_none();
            if is_unchanged && is_used(planned, object.before) && is_used(planned, object.after) {
                certificates.push(object);
            }
        }
    }
    certificates
}

/// Returns a certificate that `write_job` writes, if its CA needs to be checked.
fn newly_written<'m, 'p>(
    holder: &'m Affected<'p>,
    object: Object<'p>,
    write_job: Job,
) -> Option<Issued<'m, 'p>> {
    let after = object.after?;
    let replaces_one_in_use = match (&holder.current, object.before) {
        (Some(current), Some(before)) => current.uses(before) && current.uses(after),
        _ => false,
    };
    let job = if replaces_one_in_use {
        // Whoever accepts the previous certificate accepts another from the same CA.
        if !may_change_issuer(object) {
            return None;
        }
        // The holder reads the file at every handshake, so it presents this one at once.
        write_job
    } else {
        // A new certificate of another client in the same directory may have any CA.
        if !holder.planned.as_ref()?.reads(after) {
            return None;
        }
        holder.job(Effect::Start).unwrap_or(write_job)
    };
    Some(Issued { holder, object, job, replaces_one_in_use })
}

/// Returns the certificates that an earlier apply wrote, and that a member presents to a running
/// cluster for the first time.
///
/// No step of this plan writes them, so they would escape the check of their CA. After an
/// interrupted or targeted apply, the running members may not trust it.
fn first_presented<'m, 'p>(model: &Model<'p>, holder: &'m Affected<'p>) -> Vec<Issued<'m, 'p>> {
    if model.observed.running().is_none() {
        return Vec::new();
    }
    let Some(job) = holder.job(Effect::Start) else { return Vec::new() };
    let Some(planned) = &holder.planned else { return Vec::new() };
    let mut issued = Vec::new();
    for object in presented(model, holder) {
        let Some(certificate) = object.after else { continue };
        // `newly_written` covers the certificates that this plan writes.
        if object.apply.is_some() {
            continue;
        }
        // The issuer of an imported certificate is not recorded, so there is nothing to check.
        if issuer(object.after).is_none() {
            continue;
        }
        let is_read_now = holder.current.as_ref().is_some_and(|current| current.reads(certificate));
        if planned.reads(certificate) && !is_read_now {
            issued.push(Issued { holder, object, job, replaces_one_in_use: false });
        }
    }
    issued
}

/// Returns the object that manages a process's CA file, before or after the plan.
fn ca_file<'p>(
    model: &Model<'p>,
    setup: &Setup<'_>,
    version: fn(Object<'p>) -> Option<&'p Value>,
) -> Option<&'p Value> {
    let mut objects = model.on(&setup.host).iter().copied().filter_map(version);
    objects.find(|&file| {
        attrs::text(file, "path") == Some(&setup.ca_file) && is_on(Some(file), &setup.host)
    })
}

/// Returns the current content of a process's CA file, if it is known.
pub(super) fn current_bundle<'p>(model: &Model<'p>, setup: &Setup<'_>) -> Option<&'p str> {
    attrs::text(ca_file(model, setup, |file| file.before)?, "content")
}

/// Returns the bundle that a process has loaded and the one in its file, as far as they are known.
fn known_bundles<'p>(model: &Model<'p>, current: &Setup<'p>) -> Vec<&'p str> {
    current.loaded_bundle.into_iter().chain(current_bundle(model, current)).collect()
}

/// Returns `None` if no object manages the CA file after the plan.
fn planned_bundle<'p>(model: &Model<'p>, setup: &Setup<'_>) -> Option<PlannedBundle<'p>> {
    let content = ca_file(model, setup, |file| file.after)?.attr("content")?;
    Some(match content.bare() {
        Value::String(text) => PlannedBundle { known_cas: text, is_complete: true },
        Value::Unknown(unknown) => {
            PlannedBundle { known_cas: &unknown.beginning, is_complete: false }
        }
        _ => PlannedBundle { known_cas: "", is_complete: false },
    })
}

/// Returns the planned setup of a process and its CA bundle, if that bundle is new to the process.
fn new_bundle<'m, 'p>(
    model: &Model<'p>,
    process: &'m Affected<'p>,
) -> Option<(&'m Setup<'p>, PlannedBundle<'p>)> {
    let planned = process.planned.as_ref()?;
    let loads_another_file = match &process.current {
        Some(current) => current.ca_file != planned.ca_file,
        // An earlier apply may have written the bundle of a member that joins now.
        None => model.observed.running().is_some() && process.has(Effect::Start),
    };
    if !loads_another_file && !process.has(Effect::WriteBundle) {
        return None;
    }
    Some((planned, planned_bundle(model, planned)?))
}

/// Returns true if a process, as it runs now, would reject a new certificate.
fn rejects_before_restart(
    model: &Model<'_>,
    process: &Affected<'_>,
    issued: &Issued<'_, '_>,
) -> bool {
    // A process that does not run loads its CAs when it starts. That is checked separately.
    let Some(current) = &process.current else { return false };
    let would_reject = match current_trust(model, process, current, issuer(issued.object.after)) {
        Trust::Yes => false,
        Trust::No => true,
        // Replacing a certificate that works needs proof. A first certificate breaks nothing.
        Trust::Unknown => issued.replaces_one_in_use,
    };
    // A process that stops before the certificate is presented never sees it.
    would_reject && !model.precedes(process.job(Effect::Stop), issued.job)
}

/// Returns whether a process trusts `ca` now. `ca` is `None` if the plan creates it.
///
/// etcd and the API server load their CAs only at startup, so a CA that is only in the file does
/// not keep a running process from rejecting its certificates.
fn current_trust(
    model: &Model<'_>,
    process: &Affected<'_>,
    current: &Setup<'_>,
    ca: Option<&str>,
) -> Trust {
    let bundles = known_bundles(model, current);
    // The process accepts no certificate now, so it has nothing to lose.
    if bundles.iter().any(|cas| is_expired(cas, model.plan.now)) {
        return Trust::Yes;
    }
    let Some(ca) = ca else { return Trust::No };
    // A process can restart at any time, so it needs the CA both in memory and in its file.
    if !bundles.iter().all(|cas| bundle::holds(cas, ca)) {
        return Trust::No;
    }
    if bundles.is_empty() {
        return Trust::Unknown;
    }
    // Only the file is known to have the CA, and the process has yet to restart for a new one.
    if current.loaded_bundle.is_none() && adds_ca_name(process) {
        return Trust::Unknown;
    }
    Trust::Yes
}

/// Returns true if the state has the names of a member's CAs, and the plan adds another.
fn adds_ca_name(process: &Affected<'_>) -> bool {
    let CaNames { before, after } = process.ca_names();
    !before.is_empty() && after.iter().any(|name| !before.contains(name))
}

/// Returns true if a process would reject a new certificate with the CAs that the plan gives it.
///
/// The process would lock the certificate's holder out from its next start, which may come long
/// after the apply has succeeded.
fn rejects_after_restart(
    model: &Model<'_>,
    process: &Affected<'_>,
    issued: &Issued<'_, '_>,
) -> bool {
    // A process can restart at any time, so a written file counts too. `rejects_before_restart`
    // covers the CAs that it has now.
    let gets_bundle = process.has(Effect::Start) || process.has(Effect::WriteBundle);
    if !gets_bundle {
        return false;
    }
    let Some(setup) = &process.planned else { return false };
    let Some(planned) = planned_bundle(model, setup) else { return false };
    // The part that is not known yet may have the CA.
    if !planned.is_complete {
        return false;
    }
    match issuer(issued.object.after) {
        Some(ca) => !bundle::holds(planned.known_cas, ca),
        // A bundle that is known now cannot have a CA that is not created yet.
        None => true,
    }
}

/// Rejects new CAs for a running API server whose resource is new. Nothing records the CAs that it
/// has loaded, so it would not be restarted.
fn unrecorded_api_server(model: &Model<'_>) -> Option<Diagnostic> {
    for server in model.api_servers() {
        let is_only_recorded = server.object.before.is_none() && server.object.apply.is_none();
        if !is_only_recorded || !server.has(Effect::WriteBundle) {
            continue;
        }
        let Some(planned) = &server.planned else { continue };
        let is_running = attrs::text_map(planned.attrs, "etcd_servers").contains_key(&server.name);
        let replaces_ca_file = ca_file(model, planned, |file| file.before).is_some();
        if is_running && replaces_ca_file {
            return Some(rotation::unrecorded_api_server(&server.name));
        }
    }
    None
}

/// A member with `--peer-cert-allowed-hostname` exchanges no messages with a peer whose certificate
/// lacks that name. Old and new members run side by side, so all need it while any has the flag.
fn rejected_peer(model: &Model<'_>) -> Option<Diagnostic> {
    // A cluster that is only created or destroyed has no peer connections to break.
    if !model.members().any(|member| member.continues()) {
        return None;
    }
    let setups = model.members().flat_map(|member| member.setups());
    let setups: Vec<_> = setups.map(|setup| (setup, runner::flags_of(setup.attrs))).collect();
    let restricts_peers = setups.iter().any(|(_, flags)| {
        flags.get("peer-cert-allowed-hostname").is_some_and(|name| name == PEER_NAME)
    });
    if !restricts_peers {
        return None;
    }
    let mut rejected = BTreeSet::new();
    for (setup, flags) in &setups {
        let Some(path) = flags.get("peer-cert-file") else { continue };
        if lacks_peer_name(model, setup, path) {
            rejected.insert((&setup.host, path));
        }
    }
    (!rejected.is_empty()).then(|| refusals::rejected_peers(&rejected))
}

/// Returns true if the certificate at `path` is known not to have [`PEER_NAME`] after the plan.
fn lacks_peer_name(model: &Model<'_>, setup: &Setup<'_>, path: &str) -> bool {
    let objects = model.on(&setup.host);
    let planned = objects.iter().filter_map(|object| object.after);
    // A certificate that moves or is removed stays as it is until its member has stopped.
    let current = objects.iter().filter_map(|object| object.before);
    let certificate = planned.chain(current).find(|&object| {
        attrs::text(object, "cert_path") == Some(path) && is_on(Some(object), &setup.host)
    });
    let Some(certificate) = certificate else { return false };
    if attrs::any_unknown(certificate, &["sans"]) {
        return false;
    }
    let names = attrs::texts(certificate, "sans");
    !names.iter().any(|name| name.trim_start_matches("DNS:") == PEER_NAME)
}

/// Returns the certificate of a `pki_certificate` or a `pki_ca`, if it is known.
pub(super) fn pem(object: Option<&Value>) -> Option<&str> {
    attrs::text(object?, "certificate_pem")
}

/// Returns the CA that issued or will issue a certificate, or `None` if it is not created yet.
pub(super) fn issuer(certificate: Option<&Value>) -> Option<&str> {
    pem(certificate?.attr("ca"))
}

/// CAs are compared by digest, because a CA can be replaced under its own name.
fn issuer_digest(certificate: Option<&Value>) -> Option<String> {
    bundle::digest(issuer(certificate)?)
}

/// Returns true if a certificate may be reissued by a different CA.
fn may_change_issuer(certificate: Object<'_>) -> bool {
    let current_issuer = issuer_digest(certificate.before);
    if current_issuer != issuer_digest(certificate.after) {
        return true;
    }
    // The issuer of an imported certificate is not recorded, so any reissue of one counts.
    current_issuer.is_none() && pem(certificate.before) != pem(certificate.after)
}

/// Returns true if every certificate of a bundle has expired.
fn is_expired(certificates: &str, now: i64) -> bool {
    bundle::latest_expiry(certificates).is_some_and(|expiry| expiry < now)
}
