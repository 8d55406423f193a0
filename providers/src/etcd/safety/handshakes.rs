//! Every peer and client handshake that succeeds now also succeeds during and after the plan.
//!
//! etcd and the API server load their CAs once at startup, but read their certificates at every
//! handshake. A plan can stop anywhere, so old and new CA bundles each meet old and new
//! certificates. That is why a CA rotation takes three applies: trust both CAs, reissue the
//! certificates, then trust only the new CA.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Job, ScheduledObject};
use quorate_engine::value::Value;

use super::effect::Effect;
use super::model::{Affected, Model};
use super::process::Setup;
use super::{refusals, rotation};
use crate::etcd::runner;
use crate::tls::bundle;
use crate::{attrs, pki};

/// The name that the modules' `restrict_peers` puts in peer certificates. `.invalid` is reserved
/// (RFC 2606), so no other certificate has a reason to contain it.
pub(crate) const PEER_NAME: &str = "peer.etcd.invalid";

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
    pub is_replacement: bool,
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
    let all = Certificates::of(model);
    (all.expired_certificate())
        .or_else(|| all.untrusted_issuer())
        .or_else(|| all.lost_authority())
        .or_else(|| all.unloadable_authority())
        .or_else(|| all.untrusted_certificate())
}

impl<'m, 'p> Certificates<'m, 'p> {
    pub fn of(model: &'m Model<'p>) -> Self {
        let (mut in_use, mut issued) = (Vec::new(), Vec::new());
        for holder in model.processes.iter().filter(|_| model.remains()) {
            in_use.extend(presented(model, holder));
            issued.extend(holder.effects.iter().filter_map(|(job, effect)| {
                let Effect::WriteCertificate(object) = *effect else { return None };
                let is_used = |of: Option<&Value>| Some(holder.now.as_ref()?.uses(of?));
                let is_replacement = [object.before, object.after].map(is_used) == [Some(true); 2];
                let job = holder.job(Effect::Start).filter(|_| !is_replacement).unwrap_or(*job);
                let new = Issued { holder, object, job, is_replacement };
                // A new certificate of another client in the same directory may have any CA.
                let path = attrs::text(object.after?, "cert_path")?;
                let is_own = holder.next.as_ref().is_some_and(|next| next.files.contains(path));
                if is_replacement { is_reissued(object) } else { is_own }.then_some(new)
            }));
            issued.extend(first_presented(model, holder));
        }
        in_use.sort_by_key(|object| object.addr);
        in_use.dedup_by_key(|object| object.addr);
        issued.sort_by_key(|new| (!new.is_replacement, new.holder.now.is_none()));
        Certificates { model, in_use, issued }
    }

    /// Returns true if the CAs of all certificates in use have expired, so no handshake succeeds.
    pub fn have_expired(&self) -> bool {
        let has_expired = |of: &Object<'_>| is_expired(issuer(of.before), self.model.plan.now);
        !self.in_use.is_empty() && self.in_use.iter().all(has_expired)
    }

    /// Returns the certificates in use that a member may accept now.
    fn accepted(&self) -> impl Iterator<Item = Object<'p>> {
        let setups = self.model.members().filter_map(|member| member.now.as_ref());
        let bundles = setups.flat_map(|now| [now.loaded, current_bundle(self.model, now)]);
        let bundles: BTreeSet<&str> = bundles.flatten().collect();
        self.in_use.iter().copied().filter(move |object| {
            let is_trusted =
                |cas: &&str| bundle::trusts(cas, pem(object.before).unwrap_or_default());
            !is_expired(issuer(object.before), self.model.plan.now)
                && (bundles.is_empty() || bundles.iter().any(is_trusted))
        })
    }

    /// Checks each new certificate against the CAs that each process has loaded and will load.
    fn untrusted_issuer(&self) -> Option<Diagnostic> {
        let (model, have_expired) = (self.model, self.have_expired());
        let in_use: BTreeSet<_> = self.in_use.iter().map(|of| issuer_digest(of.before)).collect();
        // A process that rejects the CA of all current certificates is no worse off with another.
        let is_in_use = |new: &&Issued<'_, '_>| {
            let digest = issuer_digest(new.object.after);
            digest.is_some() && in_use == BTreeSet::from([digest])
        };
        self.issued.iter().filter(|new| !is_in_use(new)).find_map(|new| {
            let ca = issuer(new.object.after);
            let rejects_now = |process: &Affected<'_>| {
                let trust = process.now.as_ref().map(|now| trusts_now(model, process, now, ca));
                let fails =
                    trust == Some(Trust::No) || new.is_replacement && trust == Some(Trust::Unknown);
                fails && !have_expired && !model.precedes(process.job(Effect::Stop), new.job)
            };
            let mut peers =
                model.processes.iter().filter(|of| of.is_member() || new.holder.is_member());
            let process = peers.find(|of| rejects_now(of) || rejects_next(model, of, ca))?;
            Some(rotation::untrusted_issuer(model, self, new, process))
        })
    }

    /// Checks each CA bundle that a process will load against the certificates in use.
    fn untrusted_certificate(&self) -> Option<Diagnostic> {
        let changed = self.model.processes.iter().filter_map(|process| {
            let next = process.next.as_ref()?;
            // An earlier apply may have written the bundle of a member that joins now.
            let joins = self.model.observed.running().and(process.job(Effect::Start)).is_some();
            let is_changed = process.job(Effect::WriteBundle).is_some()
                || process.now.as_ref().map_or(joins, |now| now.ca_file != next.ca_file);
            Some((next, next_bundle(self.model, next).filter(|_| is_changed)?))
        });
        let changed: Vec<_> = changed.collect();
        let accepted: Vec<_> = changed.first().map(|_| self.accepted().collect())?;
        changed.into_iter().find_map(|(next, (cas, is_whole))| {
            let is_lost =
                |of: &Object<'_>| pem(of.before).is_some_and(|pem| !bundle::trusts(cas, pem));
            let lost: Vec<_> = accepted.iter().copied().filter(is_lost).collect();
            let is_late =
                lost.iter().all(|of| self.issued.iter().any(|new| new.object.addr == of.addr));
            (!lost.is_empty()).then(|| match is_late {
                true if !is_whole => rotation::new_ca_is_not_last(self.model),
                true => rotation::not_reissued(self.model, &lost),
                false => rotation::not_trusted(self.model, next),
            })
        })
    }

    /// Rejects a plan that replaces the `pki_ca` of certificates that stay in use, as with
    /// `-target`. The next plan would reissue them, and the key of their CA would be lost.
    fn lost_authority(&self) -> Option<Diagnostic> {
        self.model
            .authorities()
            .iter()
            .find(|ca| ca.before.is_none() || pem(ca.before) != pem(ca.after))?;
        let has_lost_ca = |object: &&Object<'_>| {
            let own = issuer_digest(object.before);
            let cas = self.model.authorities().iter();
            let mut cas =
                cas.filter(|ca| object.depends_on.contains(&&ca.addr.config())).peekable();
            object.after.is_some()
                && issuer_digest(object.after) == own
                && cas.peek().is_some()
                && cas.all(|ca| pem(ca.after).and_then(bundle::digest) != own)
        };
        let is_running = self.model.members().any(|member| member.now.is_some());
        let lost = self.in_use.iter().filter(has_lost_ca).count();
        (lost > 0 && is_running && !self.have_expired())
            .then(|| rotation::one_step(self.model, lost))
    }

    /// Rejects a new CA while a member keeps its existing configuration, and so cannot load it.
    fn unloadable_authority(&self) -> Option<Diagnostic> {
        let member =
            self.model.members().find(|of| of.keeps_existing_config() && of.next.is_some())?;
        let own = presented(self.model, member).next().filter(|_| !self.have_expired())?;
        let mut new =
            self.model.authorities().iter().filter(|ca| ca.before.is_none() && ca.apply.is_some());
        new.any(|ca| own.depends_on.contains(&&ca.addr.config()))
            .then(|| rotation::cannot_load_new_ca(&member.name))
    }

    /// Returns true if the state has the key of a certificate's CA, and that CA has not expired.
    fn can_renew(&self, certificate: Object<'_>) -> bool {
        let digest = issuer_digest(certificate.before);
        let mut cas = self.model.authorities().iter().filter_map(|ca| ca.before);
        !is_expired(issuer(certificate.before), self.model.plan.now)
            && cas.any(|ca| {
                attrs::text(ca, "sealed_key").is_some()
                    && pem(Some(ca)).and_then(bundle::digest) == digest
            })
    }

    /// Rejects a member change beside the renewal of an expired certificate, and the restart of its
    /// holder. Such a certificate keeps its connections, but cannot open new ones.
    fn expired_certificate(&self) -> Option<Diagnostic> {
        self.model.members().find(|of| of.object.steps().next().is_some())?;
        let changed =
            self.in_use.iter().copied().filter(|of| of.apply.is_some() || of.after.is_none());
        let stopped = self.model.members().filter(|of| of.job(Effect::Stop).is_some());
        let restarted =
            stopped.filter(|of| of.next.is_some()).flat_map(|of| presented(self.model, of));
        // This plan may replace a certificate that has lost its key, or that is not in the state.
        let expired = changed.chain(restarted).find(|of| {
            pem(of.before).and_then(bundle::expiry).is_some_and(|end| end < self.model.plan.now)
                && self.can_renew(of)
                && of.before.and_then(pki::key_problem).is_none()
                && !(of.is_imported && of.apply.is_some())
        })?;
        Some(rotation::renewal_required(expired.addr))
    }
}

/// Returns the existing certificates that a process presents during the plan.
fn presented<'p>(model: &Model<'p>, process: &Affected<'p>) -> impl Iterator<Item = Object<'p>> {
    let setups = process.now.iter().map(|now| (now, true));
    let setups = setups.chain(process.next.iter().map(|next| (next, false)));
    setups.flat_map(move |(setup, is_current)| {
        model.on(&setup.host).iter().copied().filter(move |object| {
            let Some(before) = object.before.filter(|before| setup.uses(before)) else {
                return false;
            };
            let stays = object.after.is_some_and(|after| setup.uses(after));
            // A removed certificate matters only while the process itself reads it.
            let is_read =
                attrs::text(before, "cert_path").is_some_and(|at| setup.files.contains(at));
            if is_current { stays || is_read } else { stays && object.apply.is_none() }
        })
    })
}

/// Returns the certificates that an earlier apply wrote, and that a member presents to a running
/// cluster for the first time.
fn first_presented<'m, 'p>(model: &Model<'p>, holder: &'m Affected<'p>) -> Vec<Issued<'m, 'p>> {
    let start = holder.job(Effect::Start).filter(|_| model.observed.running().is_some());
    let Some((job, next)) = start.zip(holder.next.as_ref()) else { return Vec::new() };
    let is_first = |object: &Object<'_>| {
        let path = object.after.and_then(|after| attrs::text(after, "cert_path"));
        let is_read = |setup: &Setup<'_>| path.is_some_and(|path| setup.files.contains(path));
        object.apply.is_none()
            && issuer(object.after).is_some()
            && is_read(next)
            && !holder.now.as_ref().is_some_and(is_read)
    };
    let first = presented(model, holder).filter(is_first);
    first.map(|object| Issued { holder, object, job, is_replacement: false }).collect()
}

/// Returns the object that manages a process's CA file, before or after the plan.
fn ca_file<'p>(
    model: &Model<'p>,
    setup: &Setup<'_>,
    version: fn(Object<'p>) -> Option<&'p Value>,
) -> Option<&'p Value> {
    model.on(&setup.host).iter().copied().filter_map(version).find(|file| {
        attrs::text(file, "path") == Some(&setup.ca_file)
            && attrs::host(file).is_ok_and(|host| host == setup.host)
    })
}

/// Returns the current content of a process's CA file, if it is known.
pub(super) fn current_bundle<'p>(model: &Model<'p>, setup: &Setup<'_>) -> Option<&'p str> {
    attrs::text(ca_file(model, setup, |file| file.before)?, "content")
}

/// Returns the known start of a CA file's planned content, and whether that is all of it. A CA that
/// is not created yet is appended after the known ones.
fn next_bundle<'p>(model: &Model<'p>, setup: &Setup<'_>) -> Option<(&'p str, bool)> {
    Some(match ca_file(model, setup, |file| file.after)?.attr("content")?.bare() {
        Value::String(text) => (text, true),
        Value::Unknown(unknown) => (&unknown.beginning, false),
        _ => ("", false),
    })
}

/// A process can restart at any time, so it needs the CA both in memory and in its file. `ca` is
/// `None` if the plan creates it.
fn trusts_now(
    model: &Model<'_>,
    process: &Affected<'_>,
    now: &Setup<'_>,
    ca: Option<&str>,
) -> Trust {
    let bundles = Vec::from_iter(now.loaded.into_iter().chain(current_bundle(model, now)));
    let [before, after] = process.ca_names().map(BTreeSet::from_iter);
    let is_pending = now.loaded.is_none() && !before.is_empty() && !after.is_subset(&before);
    if bundles.iter().any(|cas| is_expired(Some(cas), model.plan.now)) {
        // The process accepts no certificate now, so it has nothing to lose.
        Trust::Yes
    } else if !ca.is_some_and(|ca| bundles.iter().all(|cas| bundle::holds(cas, ca))) {
        Trust::No
    } else if bundles.is_empty() || is_pending {
        Trust::Unknown
    } else {
        Trust::Yes
    }
}

fn rejects_next(model: &Model<'_>, process: &Affected<'_>, ca: Option<&str>) -> bool {
    let is_loaded = process.job(Effect::Start).or(process.job(Effect::WriteBundle)).is_some();
    let next = process.next.as_ref().filter(|_| is_loaded).and_then(|of| next_bundle(model, of));
    next.is_some_and(|(cas, is_whole)| is_whole && !ca.is_some_and(|ca| bundle::holds(cas, ca)))
}

/// Rejects new CAs for a running API server whose resource is new. Nothing records the CAs that it
/// has loaded, so it would not be restarted.
fn unrecorded_api_server(model: &Model<'_>) -> Option<Diagnostic> {
    let new =
        model.api_servers().filter(|of| of.object.before.is_none() && of.object.apply.is_none());
    let mut changed = new.filter(|server| server.job(Effect::WriteBundle).is_some());
    let server = changed.find(|server| {
        server.next.as_ref().is_some_and(|next| {
            attrs::text_map(next.attrs, "etcd_servers").contains_key(&server.name)
                && ca_file(model, next, |file| file.before).is_some()
        })
    })?;
    Some(rotation::unrecorded_api_server(&server.name))
}

/// A member with `--peer-cert-allowed-hostname` exchanges no messages with a peer whose certificate
/// lacks that name. Old and new members run side by side, so all need it while any has the flag.
fn rejected_peer(model: &Model<'_>) -> Option<Diagnostic> {
    model.members().find(|member| member.now.is_some() && member.next.is_some())?;
    let setups = model.members().flat_map(|member| member.now.iter().chain(&member.next));
    let setups: Vec<_> = setups.map(|setup| (setup, runner::flags_of(setup.attrs))).collect();
    setups.iter().find(|(_, flags)| {
        flags.get("peer-cert-allowed-hostname").is_some_and(|of| of == PEER_NAME)
    })?;
    let rejected = setups.iter().filter_map(|(setup, flags)| {
        let path = flags.get("peer-cert-file")?;
        let mut objects = model.on(&setup.host).iter().filter_map(|of| of.after.or(of.before));
        let own = objects.find(|of| attrs::text(of, "cert_path") == Some(path))?;
        let has_name =
            attrs::texts(own, "sans").iter().any(|of| of.trim_start_matches("DNS:") == PEER_NAME);
        (!has_name && !attrs::any_unknown(own, &["sans"])).then_some((&setup.host, path))
    });
    let rejected: BTreeSet<_> = rejected.collect();
    (!rejected.is_empty()).then(|| refusals::rejected_peers(&rejected))
}

/// Returns the certificate of a `pki_certificate` or a `pki_ca`, if it is known.
pub(super) fn pem(object: Option<&Value>) -> Option<&str> {
    attrs::text(object?, "certificate_pem")
}

/// Returns the CA that issued or will issue a certificate, or `None` if it is not created yet.
pub(super) fn issuer(certificate: Option<&Value>) -> Option<&str> {
    pem(certificate?.attr("ca"))
}

fn issuer_digest(certificate: Option<&Value>) -> Option<String> {
    bundle::digest(issuer(certificate)?)
}

/// Returns true if a certificate may be reissued by a different CA. The issuer of an imported
/// certificate is not recorded, so any reissue of one counts.
fn is_reissued(object: Object<'_>) -> bool {
    let (before, after) = (issuer_digest(object.before), issuer_digest(object.after));
    before != after || before.is_none() && pem(object.before) != pem(object.after)
}

fn is_expired(certificates: Option<&str>, now: i64) -> bool {
    certificates.and_then(bundle::latest_expiry).is_some_and(|end| end < now)
}
