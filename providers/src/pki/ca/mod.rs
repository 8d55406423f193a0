//! `pki_ca`: a generated or adopted CA. Its key is sealed in the state. It is written to a host
//! only to replace the copy that kubeadm keeps on a control plane node with stacked etcd. The key
//! of a CA with a `sign_command` is neither in the state nor on a host.
//!
//! ```hcl
//! resource "pki_ca" "etcd" {
//!   common_name        = "etcd-ca"
//!   kubernetes_version = "1.34"
//! }
//!
//! resource "pki_ca" "ours" {
//!   certificate_pem = file("ca.crt")
//!   private_key_pem = var.ca_key
//! }
//! ```
//!
//! A change of format or lifetime applies only to the next CA, because running members load a new
//! CA certificate only on restart. For the same reason, changing the name, key algorithm or
//! certificate is an error: it would replace the cluster's whole trust root at once.
//!
//! An intermediate CA is the `chain_pem` of its root. Trust, restarts and rotation depend only on
//! the root, so a new intermediate is a plain reissue. One PEM text for both could not say whether
//! the members should trust the intermediate itself.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, RemovedCa,
    Resource, Seen,
};
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{Ask, Op, Reply, Step};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::validity::{Lifetime, lifetime};
use super::{Description, algorithm, ca_expiry, failed, later, moment, removed_ca};
use crate::attrs::typed::{Attribute as _, Given, Names, attributes};
use crate::rules::no_private_key;
use crate::tls::{
    Authority, CA_LIFETIME, CaRequest, Certificate, PrivateKey, Subject, bundle, random_serial,
};
use crate::{attrs, import_id};

attributes! {
    /// The attributes of a CA.
    pub struct Ca {
        /// The common name of the CA.
        optional common_name: String = "etcd-ca",
        /// The key algorithm: `RSA-2048`, `RSA-3072`, `RSA-4096`, `ECDSA-P256`, `ECDSA-P384` or
        /// `Ed25519`.
        optional algorithm: String = "RSA-2048",
        /// The lifetime of a new CA in hours.
        optional validity_hours: i64 = CA_LIFETIME.whole_hours(),
        /// Metadata that is stored only in the state. With `ignore_changes`, it records the
        /// defaults that applied when the CA was created.
        optional labels: Option<BTreeMap<String, String>> [bookkeeping()] = None,
        /// The PEM certificate. To use an existing CA, set this together with `private_key_pem` or
        /// `sign_command`.
        defaulted certificate_pem: Given<Option<String>> [validated_by(no_private_key)],
        /// For an intermediate CA, the certificates below `certificate_pem`, starting with the one
        /// that the key belongs to. They are appended to each certificate that the CA issues.
        defaulted chain_pem: Option<String> [validated_by(no_private_key)],
        /// The private key of an existing CA. It is stored sealed in the state.
        optional private_key_pem: Given<Option<String>> [write_only().may_be_sensitive()] = None,
        /// The name of a `sign_command` block in the `quorate` block, which signs the certificates
        /// of an existing CA in place of its key.
        defaulted sign_command: Option<String>,
        /// The key, sealed with age.
        computed sealed_key: Given<Option<String>> [sealed()],
    }
}

/// The resource type `pki_ca`.
#[derive(Debug)]
pub struct PkiCa;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let attrs = [Ca::schema(), Description::schema()].concat();
    let doc = "A certificate authority whose key is sealed in the state, or kept by a signer.";
    Schema::new("pki_ca", 1, doc, attrs)
});

impl Resource for PkiCa {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let is_unknown = attrs::any_unknown(config, &[Names::<Lifetime>::validity_hours]);
        let results = [
            name(config).err(),
            algorithm(config).err(),
            if is_unknown { None } else { lifetime(config).err() },
            check_chain(config).err(),
            check_sign_command(config).err(),
        ];
        results.into_iter().flatten().chain(key_without_certificate(config)).collect()
    }

    /// Takes the certificate from the configuration. The key may be supplied later.
    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let Some(pem) = Ca::of(config).certificate_pem() else {
            return Err(import_id::refused(
                "Importing a CA requires its certificate.",
                "Set it in the configuration: certificate_pem = file(\"ca.crt\").",
            ));
        };
        let name = name(config)?;
        if id != name {
            let detail = format!("The ID {id:?} does not match the configured `common_name`.");
            return Err(import_id::refused(detail, format!("Use the ID {name:?}.")));
        }
        let described = described(&pem)?;
        let chain = Ca::chain_pem(Ca::of(config).chain_pem());
        let command = Ca::sign_command(Ca::of(config).sign_command());
        let parts = [chain, command, Ca::private_key_pem(None), Ca::sealed_key(None)];
        Ok(attrs::with(config, parts.into_iter().chain(described)))
    }

    /// A CA whose certificate is neither configured nor found on a host is created again.
    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        if !is_adopted(config) {
            return Ok(None);
        }
        self.import(&name(config)?, config).map(Some)
    }

    fn look(&self, _attrs: &Value) -> Vec<Ask> {
        Vec::new()
    }

    fn seen(&self, attrs: &Value, _replies: &[Reply]) -> Seen {
        match Description::of(attrs).fingerprint() {
            Some(_) => Seen::Present(attrs.clone()),
            None => Seen::Absent,
        }
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        for name in [Names::<Ca>::chain_pem, Names::<Ca>::sign_command] {
            if attrs::any_unknown(request.config, &[name]) {
                return Err(String::refusal(name));
            }
        }
        check_sign_command(request.config)?;
        // Like the certificate, the chain and the command stay when the configuration no longer
        // supplies the CA. A module supplies only one, and the other may still issue.
        let source = match request.prior {
            Some(prior) if !is_adopted(request.config) => prior,
            _ => request.config,
        };
        let chain = Ca::chain_pem(Ca::of(source).chain_pem());
        let command = Ca::sign_command(Ca::of(source).sign_command());
        let proposed = attrs::with(request.proposed, [Ca::private_key_pem(None), chain, command]);
        let mut planned = match request.prior {
            Some(prior) => keep(prior, &proposed, request)?,
            None if is_adopted(request.config) => adopt(request, &proposed)?,
            None => match removed_ca::trust_again(request, &proposed) {
                Some(planned) => planned,
                None => create(&proposed)?,
            },
        };
        planned.warnings.extend(dedication_warning(request.prior, &planned.after));
        removed_ca::review(request, planned)
    }

    fn removed_ca(&self, addr: &InstanceAddr, object: &Value) -> Option<RemovedCa> {
        removed_ca::of(addr, object)
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn check_replace(&self, prior: &Value) -> Result<Vec<Diagnostic>, Refusal> {
        // Without a key in the state, none is lost.
        if Ca::of(prior).sign_command().is_some() {
            return Ok(Vec::new());
        }
        let name = Ca::of(prior).common_name().unwrap_or_default();
        let detail = format!(
            "The CA {name} will be recreated. Its old key exists only in the state and will be \
             lost. The new CA reissues all certificates, which running members reject until all \
             members have restarted."
        );
        let help = "If this is not intended, omit -replace. The previous state is kept in the \
                    state backup.";
        Ok(vec![Diagnostic::warning("CA key will be lost", detail).help(help)])
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, steps, .. } = request.planned;
        if steps.is_empty() {
            return Ok(Realized { after, steps });
        }
        let now = moment(env.now());
        if let Some(pem) = without_key(&request.config) {
            let parts = [Ca::certificate_pem(Some(pem.clone())), Ca::sealed_key(None)];
            let after = attrs::with(&after, described(&pem)?.into_iter().chain(parts));
            return Ok(Realized { after, steps });
        }
        let authority = if is_adopted(&request.config) {
            adopted(&request.config, now)?
        } else {
            generated(&after, now)?
        };
        let sealed = env.seal(authority.key().to_pem().as_bytes()).map_err(|error| *error)?;
        let info = authority.certificate().info().map_err(|error| failed(&error))?;
        let given = Ca::of(&after).certificate_pem();
        let pem = given.unwrap_or_else(|| authority.certificate().to_pem());
        let parts = [Ca::certificate_pem(Some(pem)), Ca::sealed_key(Some(sealed))];
        let known = Description::attrs(&info).into_iter().chain(parts);
        Ok(Realized { after: attrs::with(&after, known), steps })
    }
}

fn create(proposed: &Value) -> Result<Planned, Refusal> {
    let algorithm = algorithm(proposed)?;
    let name = name(proposed)?;
    lifetime(proposed)?;
    let unknown = [Ca::certificate_pem(Given::later()), Ca::sealed_key(Given::later())];
    let after = attrs::with(proposed, unknown.into_iter().chain(later(Description::NAMES)));
    let steps = [format!("generate {algorithm} key"), format!("sign CA certificate of {name}")];
    let steps = steps.map(|what| Step::local(Op::Compute { what }));
    Ok(Planned::new(after, steps.into()))
}

fn adopt(request: &PlanRequest<'_>, proposed: &Value) -> Result<Planned, Refusal> {
    if let Some(refusal) = key_without_certificate(request.config) {
        return Err(refusal);
    }
    let given = [Names::<Ca>::certificate_pem, Names::<Ca>::private_key_pem];
    let is_unknown = attrs::any_unknown(request.config, &given);
    let without_key = without_key(request.config);
    let (what, key) = match without_key {
        Some(_) => ("adopt the given CA certificate, without a key", None.into()),
        None => ("adopt the given CA certificate and key", Given::later()),
    };
    let description = match without_key {
        _ if is_unknown => later(Description::NAMES),
        Some(pem) => described(&pem)?,
        None => {
            let authority = adopted(request.config, moment(request.now))?;
            described(&authority.certificate().to_pem())?
        }
    };
    let after = attrs::with(proposed, [Ca::sealed_key(key)].into_iter().chain(description));
    let warnings = ca_expiry::warnings(&after, request.now);
    let steps = vec![Step::local(Op::Compute { what: what.to_owned() })];
    Ok(Planned { warnings, ..Planned::new(after, steps) })
}

/// Plans an existing CA. The stored PEM text is kept, so that reformatting the certificate changes
/// no file on any host. An unknown certificate is checked once it is known.
///
/// A CA that was imported without its key adopts the key as soon as it is configured. The chain may
/// change together with the key, because the members trust only the certificate above it.
fn keep(prior: &Value, proposed: &Value, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
    check_same_ca(prior, proposed)?;
    let pem = Names::<Ca>::certificate_pem;
    let key = Names::<Ca>::sealed_key;
    if Ca::of(proposed).sign_command().is_some() && !attrs::is_empty(prior, key) {
        return Err(command_with_sealed_key());
    }
    let needs_key = attrs::is_empty(prior, key) || chain(prior) != chain(proposed);
    let gets_key = needs_key && has_key(request.config);
    if gets_key && !attrs::any_unknown(request.config, &[pem, Names::<Ca>::private_key_pem]) {
        adopted(request.config, moment(request.now))?;
    }
    let sealed_key = match prior.attr(key).filter(|key| !key.is_null()) {
        _ if gets_key => Value::unknown(Type::String),
        Some(_) if needs_key => return Err(chain_without_key()),
        Some(sealed_key) => sealed_key.clone(),
        None => Value::Null(Type::String),
    };
    let pem = prior.attr(pem).map(|known| (pem, known.clone()));
    let after = attrs::with(proposed, pem.into_iter().chain([(key, sealed_key)]));
    let step = || Step::local(Op::Compute { what: "adopt the given key of the CA".to_owned() });
    let steps = gets_key.then(step).into_iter().collect();
    let warnings = ca_expiry::warnings(&after, request.now);
    let notes = lifetime_note(prior, &after).into_iter().collect();
    Ok(Planned { warnings, notes, ..Planned::new(after, steps) })
}

fn chain_without_key() -> Refusal {
    let detail = "The chain of intermediate certificates changes, but no key is set for it. \
                  Nothing was changed.";
    let help = "For this apply, set the CA's private key to that of the chain's first certificate.";
    let diagnostic = Diagnostic::error("Missing key of the intermediate CA", detail);
    Refusal::of(Names::<Ca>::chain_pem, diagnostic.help(help))
}

/// Keeping the key would defeat the purpose of the command, and deleting it could lose the only
/// copy. Earlier copies of the state would have it in either case.
fn command_with_sealed_key() -> Refusal {
    let detail = "The key of this CA is in the state, so a sign command cannot take its place. \
                  Nothing was changed.";
    let help = "Rotate to a new CA whose key only the signer has: see \
                docs/certificates.md#move-a-cluster-to-the-signer.";
    let diagnostic = Diagnostic::error("Cannot change a CA in place", detail);
    Refusal::of(Names::<Ca>::sign_command, diagnostic.help(help))
}

fn check_sign_command(config: &Value) -> Result<(), Refusal> {
    if Ca::of(config).sign_command().is_none() {
        return Ok(());
    }
    let name = Names::<Ca>::sign_command;
    if !is_adopted(config) {
        return Err(attrs::invalid(name, format!("`{name}` is set without `certificate_pem`.")));
    }
    if Ca::of(config).private_key_pem().is_some() {
        return Err(attrs::invalid(name, format!("Set `{name}` or `private_key_pem`, not both.")));
    }
    Ok(())
}

/// Warns when a CA gets a sign command. A signer often serves other systems too.
fn dedication_warning(prior: Option<&Value>, after: &Value) -> Option<Diagnostic> {
    let command = Ca::of(after).sign_command()?;
    if prior.is_some_and(|prior| Ca::of(prior).sign_command().is_some()) {
        return None;
    }
    let detail = format!(
        "etcd accepts every certificate below the CA certificate of {}, including those that the \
         signer behind {command:?} issues to others.",
        Ca::of(after).common_name().unwrap_or_default()
    );
    let help = "Dedicate this CA to this cluster. If its root also serves other systems, pass only \
                the dedicated intermediate CA, as the CA certificate.";
    Some(Diagnostic::warning("Every certificate of this CA can use etcd", detail).help(help))
}

/// True if a stored `pki_ca` can issue certificates, with its key or with a sign command.
pub fn can_sign(ca: &Value) -> bool {
    Ca::of(ca).sealed_key().is_some() || Ca::of(ca).sign_command().is_some()
}

fn check_chain(config: &Value) -> Result<(), Refusal> {
    let Some(pem) = Ca::of(config).chain_pem() else { return Ok(()) };
    let name = Names::<Ca>::chain_pem;
    if !is_adopted(config) {
        return Err(attrs::invalid(name, format!("`{name}` is set without `certificate_pem`.")));
    }
    Certificate::bundle(&pem).map(drop).map_err(|error| attrs::unusable(name, &error))
}

/// Returns the intermediate certificates of a `pki_ca` in PEM, or an empty string.
pub(super) fn chain(ca: &Value) -> String {
    bundle::canonical(&Ca::of(ca).chain_pem().unwrap_or_default())
}

/// True if the first certificate in `pem` verifies with the chain and certificate of a `pki_ca`.
pub fn has_issued(ca: &Value, pem: &str) -> bool {
    let Some(roots) = Ca::of(ca).certificate_pem() else { return false };
    let Ok(leaf) = Certificate::from_pem(pem) else { return false };
    bundle::trusts(&roots, &(leaf.to_pem() + &chain(ca)))
}

/// True if `private_key_pem` is set, even to an unknown value.
fn has_key(config: &Value) -> bool {
    let name = Names::<Ca>::private_key_pem;
    attrs::any_unknown(config, &[name]) || Ca::of(config).private_key_pem().is_some()
}

/// Returns the certificate of a CA that is configured without a key.
fn without_key(config: &Value) -> Option<String> {
    if has_key(config) { None } else { Ca::of(config).certificate_pem() }
}

fn described(pem: &str) -> Result<[(&'static str, Value); 4], Refusal> {
    let certificate = Certificate::from_pem(pem);
    let certificate = certificate.map_err(|error| attrs::unusable("certificate_pem", &error))?;
    Ok(Description::attrs(&certificate.info().map_err(|error| failed(&error))?))
}

/// Returns a note that a changed lifetime applies only to the next CA.
fn lifetime_note(prior: &Value, after: &Value) -> Option<String> {
    let end = Description::of(prior).not_after()?;
    if attrs::same(prior, after, &[Names::<Lifetime>::validity_hours]) {
        return None;
    }
    Some(format!(
        "this CA still expires on {end}: the new lifetime applies to the next CA in \
         certificate_authorities"
    ))
}

/// Rejects an in-place change of the CA. It would replace every certificate and `ca.crt` of a
/// running cluster at once, and no restart order would keep the members trusting each other.
fn check_same_ca(prior: &Value, proposed: &Value) -> Result<(), Refusal> {
    let settings = [Names::<Ca>::common_name, Names::<Ca>::algorithm];
    let changed = settings.into_iter().find(|name| {
        !attrs::any_unknown(proposed, &[name]) && !attrs::same(prior, proposed, &[name])
    });
    let other = is_other_certificate(prior, proposed).then_some(Names::<Ca>::certificate_pem);
    let Some(attr) = changed.or(other) else { return Ok(()) };
    let detail = format!("`{attr}` of an existing CA cannot be changed. Nothing was changed.");
    let help = "Revert the change, and rotate to a second `pki_ca` instead. The modules rotate the \
                CA in three steps when you add a name to `certificate_authorities`.";
    let diagnostic = Diagnostic::error("Cannot change a CA in place", detail);
    Err(Refusal::of(attr, diagnostic.help(help)))
}

/// Returns the CA's common name, after validating it.
fn name(object: &Value) -> Result<String, Refusal> {
    let name = Ca::of(object).common_name().unwrap_or_else(|| "the CA".to_owned());
    match Subject::common_name(&name) {
        Ok(_) => Ok(name),
        Err(error) => Err(attrs::unusable("common_name", &error)),
    }
}

fn is_adopted(config: &Value) -> bool {
    !attrs::is_empty(config, Names::<Ca>::certificate_pem)
}

/// True if the configured certificate is known and differs from the stored one.
fn is_other_certificate(prior: &Value, proposed: &Value) -> bool {
    let name = Names::<Ca>::certificate_pem;
    if attrs::any_unknown(proposed, &[name]) || attrs::same(prior, proposed, &[name]) {
        return false;
    }
    let wanted = Ca::of(proposed).certificate_pem();
    let wanted = wanted.and_then(|pem| Some(Certificate::from_pem(&pem).ok()?.fingerprint()));
    wanted.is_none() || wanted != Description::of(prior).fingerprint()
}

/// Rejects a private key without a certificate.
fn key_without_certificate(config: &Value) -> Option<Refusal> {
    let certificate = Names::<Ca>::certificate_pem;
    let key = Names::<Ca>::private_key_pem;
    if !has_key(config) || !attrs::is_empty(config, certificate) {
        return None;
    }
    let detail = format!("`{key}` is set without `{certificate}`.");
    let diagnostic = Diagnostic::error("Missing CA certificate", detail);
    Some(Refusal::of(key, diagnostic.help("Set both to adopt a CA, or neither to generate one.")))
}

fn adopted(config: &Value, now: OffsetDateTime) -> Result<Authority, Refusal> {
    let certificate = Ca::of(config).certificate_pem();
    let key = Zeroizing::new(Ca::of(config).private_key_pem().unwrap_or_default());
    let chain = Ca::of(config).chain_pem();
    Authority::adopt_with_chain(&certificate.unwrap_or_default(), chain.as_deref(), &key, now)
        .map_err(|error| attrs::unusable("certificate_pem", &error))
}

fn generated(object: &Value, now: OffsetDateTime) -> Result<Authority, Refusal> {
    let request = CaRequest {
        common_name: name(object)?,
        serial: random_serial().map_err(|error| failed(&error))?,
        now,
        lifetime: lifetime(object)?,
    };
    let key = PrivateKey::generate(algorithm(object)?).map_err(|error| failed(&error))?;
    Authority::create(&request, key).map_err(|error| failed(&error))
}

#[cfg(test)]
mod tests;
