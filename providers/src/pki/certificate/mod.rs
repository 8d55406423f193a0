//! `pki_certificate`: a key and its certificate on one host. The key is generated for that host and
//! stored nowhere else.
//!
//! ```hcl
//! resource "pki_certificate" "server" {
//!   host    = data.host.infra0
//!   ca      = pki_ca.etcd
//!   profile = "server"
//!   name    = "infra0"
//!   address = "10.0.0.6"
//! }
//! ```
//!
//! The certificate and key are always written together. Both are reissued if the key is missing,
//! modified or readable by others, or if the certificate is about to expire. etcd reloads both on
//! every handshake, so nothing is restarted.

use std::sync::{Arc, LazyLock};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, IssuedCertificate, PlanRequest, Planned, RealizeRequest, Realized,
    Refusal, Resource, Seen,
};
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{Ask, Content, FileReply, Host, Op, Reply, Step};
use zeroize::Zeroizing;

use super::ca::{self, Ca};
use super::profile::{self, Identity, Made, Place, Signed};
use super::signer::{Order, Signers};
use super::validity::{self, Lifetime, check_clock, check_window, lifetime};
use super::{
    CERT_MODE, Description, KEY_MODE, algorithm, cannot_sign, check_issuer, failed, import, later,
    moment, renewal,
};
use crate::attrs::typed::Names;
use crate::host::files::{self, WantedFile, plan_files};
use crate::host::keep_existing::{self, KeepExistingConfig};
use crate::tls::{
    Authority, Certificate, CertificateInfo, ExtendedUse, KeyAlgorithm, LeafRequest, PrivateKey,
    Profile, Subject, Template, bundle, random_serial,
};
use crate::{attrs, import_id};

/// The resource type `pki_certificate`.
#[derive(Default)]
pub struct PkiCertificate {
    /// The commands of the CAs that have one. By default, there are none.
    pub signers: Arc<Signers>,
}

/// A restore has a sign command renew only the certificates that could expire before it ends.
const RESTORE_WINDOW_HOURS: Option<i64> = Some(1);

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let inputs =
        [Signed::schema(), Identity::schema(), Lifetime::schema(), Place::schema()].concat();
    let made = [Made::schema(), files::file_attrs(), Description::schema()];
    let attrs = [inputs, KeepExistingConfig::schema(), made.concat()].concat();
    Schema::new(
        "pki_certificate",
        1,
        "A certificate and its key on a host. The certificate is renewed before it expires.",
        attrs,
    )
});

impl Resource for PkiCertificate {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        if attrs::any_unknown(config, &Identity::NAMES) {
            return Vec::new();
        }
        let paths = profile::paths(config, config);
        let has_unknown = attrs::any_unknown(config, &Place::NAMES);
        let checks = [
            profile::profile(config).err(),
            if has_unknown { None } else { paths.err() },
            algorithm(config).err(),
            check_window(config).err(),
        ];
        checks.into_iter().flatten().collect()
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let [cert_path, key_path] = profile::paths(config, config)?;
        // Accept the key path too, because a plan reports the key as the conflicting file.
        if import_id::confirm(id, config, "key_path", &key_path).is_err() {
            import_id::confirm(id, config, "cert_path", &cert_path)?;
        }
        let paths = [Place::cert_path(cert_path.clone()), Place::key_path(key_path)];
        Ok(files::unread(&attrs::with(config, paths), [cert_path.as_str()]))
    }

    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        let [cert_path, _key_path] = profile::paths(config, config)?;
        self.import(&cert_path, config).map(Some)
    }

    fn complete_import(&self, seen: Value) -> Result<Value, Refusal> {
        import::described(&seen)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Some((host, [cert_path, key_path])) = place(attrs) else { return Vec::new() };
        let key = import::ask_for_key(&host, attrs, [&cert_path, &key_path]);
        vec![files::ask(&host, attrs, &cert_path), key]
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let Some((_, paths)) = place(attrs) else { return Seen::Absent };
        let paths = paths.iter().map(String::as_str);
        let Some(seen) = files::seen(attrs, paths, replies) else { return Seen::Absent };
        let name = Names::<Made>::certificate_pem;
        let mut pem = files::seen_text(attrs, name, replies.first());
        if let Some(Reply::File(FileReply { content: Some(content), .. })) = replies.first() {
            // The path may be a link to a secret, so nothing but certificates is kept.
            pem = bundle::canonical(&String::from_utf8_lossy(content)).into();
        }
        let key = import::seen_key(replies.get(1));
        Seen::Present(attrs::with(&seen, [(name, pem)].into_iter().chain(key)))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        // An interrupted run must still verify the certificate that it wrote.
        if !request.in_flight
            && let Some(prior) = request.prior
            && let Some(renewed) = import::renewed_elsewhere(prior)
        {
            let prior = attrs::with(prior, renewed.clone());
            let proposed = attrs::with(request.proposed, renewed);
            return self.plan(&PlanRequest {
                prior: Some(&prior),
                proposed: &proposed,
                ..*request
            });
        }
        let host = attrs::host(request.proposed)?;
        let [cert_path, key_path] = profile::paths(request.config, request.proposed)?;
        let previous = request.prior.and_then(|prior| Made::of(prior).previous_address());
        let settled = [
            Place::cert_path(cert_path),
            Place::key_path(key_path),
            Made::previous_address(previous),
            Made::imported_subject(None),
        ];
        let wanted = attrs::with(request.proposed, settled);
        check_window(&wanted)?;
        let Some(prior) = request.prior else { return issue(request, &host, &wanted) };
        let wanted = renewal::with_prior_spelling(prior, &wanted);
        let subject = Made::imported_subject(import::kept_subject(prior, &wanted));
        let wanted = attrs::with(&wanted, [subject]);
        if let Some(reason) = files::moved(request.prior, &wanted) {
            let first = PlanRequest { prior: None, ..*request };
            let planned = issue(&first, &host, &wanted)?;
            return Ok(Planned { replace: Some(reason), ..planned });
        }
        let is_due = outdated(request, &as_seen(prior), &wanted).is_some();
        if !is_due
            && !request.renew
            && let Some(kept) = keep_existing::keep(request, &[])
        {
            return Ok(kept);
        }
        reissue_or_keep(request, &host, prior, wanted)
    }

    fn renews_in_place(&self) -> bool {
        true
    }

    /// Adds the CA's sealed key, which the certificate does not store. If the CA is no longer in
    /// the state, the key is null.
    fn recorded_config(
        &self,
        object: &Value,
        seen: &Value,
        used: &[Value],
    ) -> Result<Option<Value>, Diagnostic> {
        let subject = |object: &Value| {
            let pem = Made::of(object).certificate_pem()?;
            Some(Certificate::from_pem(&pem).ok()?.info().ok()?.subject)
        };
        // The state can be outdated, so the subject and the issuer are checked on the host. The
        // host's address may now belong to another member, which needs its own names.
        if subject(object) != subject(seen) {
            return Err(not_renewed(object, "does not match the certificate in the state")
                .next(NextStep::RestoreState));
        }
        let pem = |ca: &Value| Ca::of(ca).certificate_pem();
        let Some(issuer) = object.attr(Names::<Signed>::ca).filter(|ca| pem(ca).is_some()) else {
            return Err(not_renewed(object, "was issued by a CA that is not in the state"));
        };
        let has_same_issuer = match (pem(issuer), Made::of(seen).certificate_pem()) {
            (Some(cas), Some(leaf)) => bundle::trusts(&cas, &leaf),
            _ => false,
        };
        if !has_same_issuer {
            return Err(not_renewed(object, "has another issuer than the state records")
                .next(NextStep::RestoreState));
        }
        // Several intermediate CAs can have the same root.
        let same_root = used.iter().filter(|ca| pem(ca) == pem(issuer));
        let signer = same_root.min_by_key(|ca| renewal::other_chain(seen, ca).is_some()).cloned();
        let ca =
            signer.unwrap_or_else(|| attrs::with(issuer, [(Names::<Ca>::sealed_key, Value::NULL)]));
        Ok(Some(attrs::with(object, [(Names::<Signed>::ca, ca)])))
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let Some((host, paths)) = place(request.prior) else { return Vec::new() };
        files::remove_all(request.prior, &host, paths.iter().map(String::as_str))
    }

    fn certificates(&self, addr: &InstanceAddr, object: &Value) -> Vec<IssuedCertificate> {
        super::record::of_object(addr, object).into_iter().collect()
    }

    fn finish(&self, after: Value, _steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        files::finish(after, replies)
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        let is_pending =
            |step: &Step| matches!(step.op, Op::WriteFile { content: Content::Unknown, .. });
        if !steps.iter().any(is_pending) {
            return Ok(Realized { after, steps });
        }
        let (certificate, key) = sign(&request.config, &after, &self.signers, env)?;
        let key = Content::Secret(Arc::new(Zeroizing::new(key.to_pem().as_bytes().to_vec())));
        let pem = certificate.to_pem() + &ca::chain(ca_of(&request.config));
        let files = key_and_certificate(&after, key, Content::Plain(pem.as_bytes().into()));
        for step in &mut steps {
            if let Op::WriteFile { path, content: content @ Content::Unknown, .. } = &mut step.op
                && let Some(file) = files.iter().find(|file| file.path == *path)
            {
                *content = file.content.clone();
            }
        }
        Ok(Realized { after: described(&after, &certificate, pem, &files)?, steps })
    }
}

/// Plans an existing certificate that stays at its path.
fn reissue_or_keep(
    request: &PlanRequest<'_>,
    host: &Host,
    prior: &Value,
    wanted: Value,
) -> Result<Planned, Refusal> {
    let asked = || request.renew.then(|| "renewed: on request".to_owned());
    let other_chain = || renewal::other_chain(prior, ca_of(request.config));
    let due = || outdated(request, prior, &wanted);
    let reason = renewal::reason(prior, &wanted, request.now).or_else(due);
    match reason.or_else(other_chain).or_else(asked) {
        // Keep the certificate: members still trust it, and renewal needs the CA key.
        Some(reason)
            if has_no_key(request.config)
                && renewal::is_same_ca(prior, &wanted)
                && !request.renew =>
        {
            let warnings = not_issued(request, &wanted, &reason);
            Ok(Planned { warnings, ..keep_existing::unchanged(request, prior, &[]) })
        }
        Some(reason) => {
            let wanted = renewal::with_previous_address(prior, &wanted);
            let warnings = import::unproven_names(prior, &wanted).into_iter().collect();
            let wanted = import::with_own_names(prior, &wanted).unwrap_or(wanted);
            let planned = issue(request, host, &wanted)?;
            let notes = [reason].into_iter().chain(renewal::consequence(&wanted)).collect();
            Ok(Planned { notes, warnings, ..planned })
        }
        None => {
            let notes = validity::lifetime_note(prior, &wanted, ca_of(request.config))
                .into_iter()
                .collect();
            Ok(Planned { notes, ..keep(request, host, wanted)? })
        }
    }
}

/// Returns the reason to reissue `prior` because of its validity period, if any.
fn outdated(request: &PlanRequest<'_>, prior: &Value, wanted: &Value) -> Option<String> {
    let ca = ca_of(request.config);
    let has_command = Ca::of(ca).sign_command().is_some();
    if !request.is_part_of_restore || !has_command {
        return validity::outdated(prior, wanted, ca, request.now);
    }
    // Every plan of a restore has the time at which it started, so a certificate that it has signed
    // since can seem not to be valid yet. Replacing that would need the signer after the switch.
    let now = request.now.max(validity::begin(prior).unwrap_or(request.now));
    // The signer may be down during an incident, and a certificate that still works can wait for
    // the next apply.
    let wanted = attrs::with(wanted, [Lifetime::renew_before_hours(RESTORE_WINDOW_HOURS)]);
    validity::outdated(prior, &wanted, ca, now)
}

/// Returns the object with the dates of the certificate on the host, which kubeadm may renew.
fn as_seen(prior: &Value) -> Value {
    let pem = Made::of(prior).certificate_pem();
    let info = pem.and_then(|pem| Certificate::from_pem(&pem).ok()?.info().ok());
    attrs::with(prior, info.iter().flat_map(Description::attrs))
}

/// Returns the whole `pki_ca`. Only the configuration has its key and its chain.
fn ca_of(config: &Value) -> &Value {
    config.attr(Names::<Signed>::ca).unwrap_or(&Value::NULL)
}

/// True if the CA is known to have been adopted without its key, and without a sign command.
fn has_no_key(config: &Value) -> bool {
    let ca = ca_of(config);
    ca.attr(Names::<Ca>::sealed_key).is_some_and(Value::is_null) && !ca::can_sign(ca)
}

/// The remediation for a CA without a key, if the key still exists.
const SUPPLY_KEY: &str = "Set the module's ca_certificate_pem and ca_private_key_pem to the CA and \
                          its key, or ca_sign_command if a signer has the key.";

/// Returns the remediation for a `pki_ca` without a key.
fn supply_key_or_rotate(ca: &Value) -> Help {
    let name = Ca::of(ca).common_name().unwrap_or_default();
    help!(
        "{SUPPLY_KEY} If the key is lost, rotate the CA before any other change: remove all names \
         from keep_existing_config, if any, and apply. Then append a new name to \
         certificate_authorities and apply. The plan shows the next step. For example:\n  \
         certificate_authorities = [\"{name}\", \"{name}-2\"]"
    )
}

/// Returns the remediation for a certificate that must be issued by a CA without a key.
///
/// A rotation starts with an apply, which a missing certificate of an adopted member blocks. A
/// client certificate names no host, so another one can stand in until then.
fn help_without_key(request: &PlanRequest<'_>, wanted: &Value) -> Help {
    let is_client = matches!(
        profile::profile(wanted),
        Ok(Profile::HealthcheckClient | Profile::ApiserverEtcdClient)
    );
    let is_adopted = KeepExistingConfig::of(wanted).keep_existing_config() == Some(true);
    let is_missing = request.prior.is_none();
    if is_client && is_adopted && is_missing {
        return help!(
            "Set the module's ca_private_key_pem to the CA key, or ca_sign_command if a signer has \
             it. If the key is lost, copy another client certificate of this CA to {}, and its key \
             to {}. Unless the cluster is in the state already, then run `{}` again in an empty \
             directory.",
            located(wanted),
            Place::of(wanted).key_path().unwrap_or_default(),
            Quorate::Adopt
        );
    }
    // A rotation needs running members. Those of a restore all start anew, so it needs no steps.
    if request.is_part_of_restore {
        return help!(
            "{SUPPLY_KEY} If the key is lost, replace its name in certificate_authorities with a \
             new one, and restore again. Clients that Quorate does not manage then need new \
             certificates."
        );
    }
    supply_key_or_rotate(ca_of(request.config))
}

/// Returns `PATH on HOST` for a certificate.
pub(super) fn located(object: &Value) -> String {
    let host = attrs::host(object).map_or_else(|_| String::new(), |host| format!(" on {host}"));
    Place::of(object).cert_path().unwrap_or_default() + &host
}

fn not_renewed(object: &Value, reason: &str) -> Diagnostic {
    let detail = format!("{} {reason}, so -renew-only skips it.", located(object));
    Diagnostic::warning("Certificate not renewed", detail)
}

/// Warns that the CA key is missing, and if the CA could not sign even with it.
fn not_issued(request: &PlanRequest<'_>, object: &Value, reason: &str) -> Vec<Diagnostic> {
    let detail = format!(
        "The CA key is not available, so {} is kept instead of being replaced ({reason}).",
        located(object)
    );
    let help = supply_key_or_rotate(ca_of(request.config));
    let warning = Diagnostic::warning("Cannot issue certificate", detail).help(help);
    let refusal = check_issuer(ca_of(request.config), object, request.now, true).err();
    [warning].into_iter().chain(refusal.map(|refusal| refusal.diagnostic.as_warning())).collect()
}

fn issue(request: &PlanRequest<'_>, host: &Host, wanted: &Value) -> Result<Planned, Refusal> {
    if has_no_key(request.config) {
        let detail = format!("Signing the {} requires the CA key.", profile::describe(wanted));
        let help = help_without_key(request, wanted);
        let diagnostic = Diagnostic::error("The CA has no key", detail).help(help);
        return Err(Refusal::of(Names::<Signed>::ca, diagnostic));
    }
    let algorithm = algorithm(wanted)?;
    check_clock(request.config, host, lifetime(wanted)?)?;
    let ca = ca_of(request.config);
    let is_in_use = request.prior.is_some_and(|prior| renewal::is_same_ca(prior, wanted));
    check_issuer(ca, wanted, request.now, is_in_use)?;
    if !attrs::any_unknown(wanted, &Identity::NAMES) {
        profile::profile(wanted)?;
    }
    let made = [
        Names::<Made>::certificate_pem,
        Names::<Made>::key_sha256,
        Names::<Made>::public_key_fingerprint,
    ];
    let after = attrs::with(wanted, later(made).into_iter().chain(later(Description::NAMES)));
    let mut sign = format!("sign {}", profile::describe(wanted));
    let mut signed_by = None;
    if let Some(command) = Ca::of(ca).sign_command() {
        sign.push_str(&format!(" with the sign command {command:?}"));
        signed_by = Some(ca.clone());
    }
    let steps = [format!("generate {algorithm} key"), sign];
    let mut steps = steps.map(|what| Step::local(Op::Compute { what })).to_vec();
    let written = plan_files(
        request,
        host,
        &key_and_certificate(wanted, Content::Unknown, Content::Unknown),
    )?;
    let after = written.described(&after);
    steps.extend(written.steps);
    let unseals = if ca.is_unknown() {
        Some(Value::unknown(Type::String))
    } else {
        ca.attr(Names::<Ca>::sealed_key).cloned()
    };
    Ok(Planned { unseals, signed_by, ..Planned::new(after, steps) })
}

/// Keeps the certificate, and rewrites its file if necessary.
fn keep(request: &PlanRequest<'_>, host: &Host, wanted: Value) -> Result<Planned, Refusal> {
    let pem = Made::of(&wanted).certificate_pem();
    let Some(Ok(certificate)) = pem.as_deref().map(Certificate::from_pem) else {
        return issue(request, host, &wanted);
    };
    let pem = certificate.to_pem() + &ca::chain(ca_of(request.config));
    let [_, file] =
        key_and_certificate(&wanted, Content::Unknown, Content::Plain(pem.as_bytes().into()));
    let written = plan_files(request, host, &[file])?;
    let after = attrs::with(&written.added(&wanted), [Made::certificate_pem(pem)]);
    Ok(Planned::new(after, written.steps))
}

/// Returns both files, key first: etcd uses a certificate as soon as it is written.
fn key_and_certificate(object: &Value, key: Content, cert: Content) -> [WantedFile; 2] {
    let file = |path: Option<String>, mode, content| WantedFile {
        owner: profile::owner(object),
        ..WantedFile::new(path.unwrap_or_default(), mode, content)
    };
    let place = Place::of(object);
    [file(place.key_path(), KEY_MODE, key), file(place.cert_path(), CERT_MODE, cert)]
}

fn place(object: &Value) -> Option<(Host, [String; 2])> {
    Some((attrs::host(object).ok()?, profile::paths(object, object).ok()?))
}

/// Generates a key and issues its certificate. Only `config`, not `object`, has the CA's key.
fn sign(
    config: &Value,
    object: &Value,
    signers: &Signers,
    env: &dyn Env,
) -> Result<(Certificate, PrivateKey), Refusal> {
    if let Some(order) = Order::of_object(ca_of(config), object)? {
        return signers.take_or_sign(object, &order, env);
    }
    let profile = profile::profile(object)?;
    sign_with_key(ca_of(config), profile, lifetime(object)?, algorithm(object)?, env)
}

/// Generates a key, and signs its certificate with the sealed key of a `pki_ca`.
fn sign_with_key(
    ca: &Value,
    profile: Profile,
    lifetime: time::Duration,
    algorithm: KeyAlgorithm,
    env: &dyn Env,
) -> Result<(Certificate, PrivateKey), Refusal> {
    let now = moment(env.now());
    let authority = authority(ca, env)?;
    let key = PrivateKey::generate(algorithm).map_err(|error| failed(&error))?;
    let serial = random_serial().map_err(|error| failed(&error))?;
    let request = LeafRequest { profile, serial, now, lifetime };
    let certificate = authority.issue(&request, &key).map_err(|error| failed(&error))?;
    Ok((certificate, key))
}

/// Generates a key and a client-only certificate without SANs, signed by a `pki_ca`. Returns the
/// certificate, the key and the certificate's fields.
pub fn sign_client(
    ca: &Value,
    subject: Subject,
    lifetime: std::time::Duration,
    signers: &Signers,
    env: &dyn Env,
) -> Result<(String, Zeroizing<String>, CertificateInfo), Refusal> {
    if !ca::can_sign(ca) {
        let detail = "Signing a client certificate requires the CA key.";
        return Err(Diagnostic::error("The CA has no key", detail)
            .help(supply_key_or_rotate(ca))
            .into());
    }
    let template = Template { subject, alt_names: Vec::new(), uses: vec![ExtendedUse::ClientAuth] };
    let lifetime = lifetime.try_into().map_err(|error| failed(&error))?;
    let algorithm = algorithm(ca)?;
    let (certificate, key) = match Order::new(ca, template.clone(), lifetime, algorithm)? {
        Some(order) => signers.sign(&order, env)?,
        None => sign_with_key(ca, Profile::Custom(template), lifetime, algorithm, env)?,
    };
    let pem = certificate.to_pem() + &ca::chain(ca);
    Ok((pem, key.to_pem(), certificate.info().map_err(|error| failed(&error))?))
}

/// Unseals the key of a `pki_ca`.
pub(crate) fn authority(ca: &Value, env: &dyn Env) -> Result<Authority, Refusal> {
    let ca = Ca::of(ca);
    let incomplete = || {
        let detail = "`ca` must have `certificate_pem` and `sealed_key`, like a `pki_ca`.";
        Refusal::of("ca", Diagnostic::error("The CA cannot sign", detail))
    };
    let pem = ca.certificate_pem().ok_or_else(incomplete)?;
    let sealed = ca.sealed_key().ok_or_else(incomplete)?;
    let key = env.unseal(&sealed).map_err(|error| Refusal::of("ca", *error))?;
    let key = std::str::from_utf8(&key).unwrap_or_default();
    Authority::adopt_with_chain(&pem, ca.chain_pem().as_deref(), key, moment(env.now()))
        .map_err(|error| cannot_sign(&error))
}

fn described(
    after: &Value,
    certificate: &Certificate,
    pem: String,
    files: &[WantedFile; 2],
) -> Result<Value, Refusal> {
    let info = certificate.info().map_err(|error| failed(&error))?;
    let made = [
        Made::certificate_pem(pem),
        Made::key_sha256(files[0].content.bytes().map(sha256_hex)),
        Made::public_key_fingerprint(info.key_fingerprint.clone()),
    ];
    let after = attrs::with(after, Description::attrs(&info).into_iter().chain(made));
    Ok(files::written(&after, files))
}

#[cfg(test)]
mod tests;
