//! Issues certificates from a CA whose key stays outside Quorate, through its `sign_command`.
//!
//! A CA has only the name of its command. The text comes from the `quorate` block of the working
//! directory, so neither the state nor a saved plan can supply one.
//!
//! All certificates of a plan are signed before its first step, and kept in memory until their
//! turn. A signer that is down, or that refuses one name, then changes nothing, and a signer that
//! itself depends on this etcd may fail once the members stop. A trial certificate was rejected:
//! it proves neither, and the signer's log would show certificates that `cert list` does not.

mod command;
mod process_group;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Plan;
use quorate_engine::provider::{Env, Refusal};
use quorate_engine::scope::Goal;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_engine::world::timeout::scaled;
use quorate_transport::error::chain;

use super::ca::{self, Ca};
use super::profile::{self, Identity, Place};
use super::validity::{Lifetime, check_signed_window, lifetime};
use super::{algorithm, failed, moment};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::tls::{
    Certificate, CertificateInfo, IssueError, KeyAlgorithm, PrivateKey, ResponseError,
    SigningRequest, Template,
};

pub use command::{CommandFailure, FailureCause, SignCommand};

/// The time that a command has for one certificate.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// The sign commands that a run may use, and the certificates that it has signed ahead.
#[derive(Default)]
pub struct Signers {
    /// The script of each declared command, or the reason why this run may not use it.
    commands: BTreeMap<String, Result<String, Diagnostic>>,
    /// Several hosts can order the same certificate, but each must get a key of its own.
    signed_ahead: Mutex<BTreeMap<Location, SignedAhead>>,
}

/// Everything that decides the content of a certificate from a sign command.
#[derive(PartialEq)]
pub(super) struct Order {
    /// The name of the command.
    command: String,
    request: SigningRequest,
    algorithm: KeyAlgorithm,
}

/// Where a certificate will be installed.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Location {
    host: Host,
    path: Option<String>,
}

impl Location {
    fn of(object: &Value) -> Result<Location, Refusal> {
        Ok(Location { host: attrs::host(object)?, path: Place::of(object).cert_path() })
    }
}

struct SignedAhead {
    order: Order,
    certificate: Certificate,
    key: PrivateKey,
}

impl Order {
    /// Returns the order for a `pki_ca`, or `None` if that CA has no sign command.
    pub fn new(
        ca: &Value,
        template: Template,
        lifetime: time::Duration,
        algorithm: KeyAlgorithm,
    ) -> Result<Option<Order>, Refusal> {
        let Some(command) = Ca::of(ca).sign_command() else { return Ok(None) };
        if !lifetime.is_positive() {
            return Err(failed(&IssueError::Lifetime));
        }
        let roots = Certificate::bundle(&Ca::of(ca).certificate_pem().unwrap_or_default())
            .map_err(|error| attrs::unusable("ca", &error))?;
        let chain = Certificate::bundle(&ca::chain(ca)).unwrap_or_default();
        let request = SigningRequest { template, lifetime, roots, chain };
        Ok(Some(Order { command, request, algorithm }))
    }

    /// Like [`Order::new`], for a planned `pki_certificate`.
    pub fn of_object(ca: &Value, object: &Value) -> Result<Option<Order>, Refusal> {
        let template = profile::profile(object)?.template();
        Order::new(ca, template, lifetime(object)?, algorithm(object)?)
    }
}

impl SignedAhead {
    /// True if the certificate is the ordered one, and has not come close to its expiry since.
    fn fulfills(&self, order: &Order, env: &dyn Env) -> bool {
        let Ok(info) = self.certificate.info() else { return false };
        self.order == *order && order.request.check_validity(&info, moment(env.now())).is_ok()
    }
}

impl Signers {
    /// Takes the script of each command by name. An error is reported if that command is needed.
    pub fn new(commands: BTreeMap<String, Result<String, Diagnostic>>) -> Signers {
        Signers { commands, signed_ahead: Mutex::default() }
    }

    /// Checks that the commands of a plan are declared and allowed. Runs none of them.
    ///
    /// That includes the command of a new CA, so that a wrong name is found in the first step of a
    /// rotation, before the members restart for it.
    ///
    /// # Errors
    /// Names the first command that cannot be used.
    pub fn check(&self, plan: &Plan) -> Result<(), Diagnostic> {
        for object in &plan.objects {
            let Some(planned) = object.change.planned() else { continue };
            let is_ca = &*object.addr.block.kind == "pki_ca";
            let ca = if is_ca { Some(&planned.after) } else { planned.signed_by.as_ref() };
            if let Some(name) = ca.and_then(|ca| Ca::of(ca).sign_command()) {
                self.script(&name)?;
            }
        }
        Ok(())
    }

    /// Signs every certificate of a plan whose CA has a command. Repeating it signs none twice.
    /// Returns the Unix time from which all of them are valid, or `None` if there are none.
    ///
    /// # Errors
    /// Fails if a command does, or if it returns another certificate than the requested one, or one
    /// that is already due for renewal.
    pub fn sign_ahead(&self, plan: &Plan, env: &dyn Env) -> Result<Option<i64>, Diagnostic> {
        let mut latest_start = None;
        for object in &plan.objects {
            let Some(planned) = object.change.planned() else { continue };
            let Some(ca) = &planned.signed_by else { continue };
            let about = |refusal: Refusal| refusal.diagnostic.about(object.addr.to_string());
            let signed = self.sign_object_ahead(ca, &planned.after, env).map_err(about)?;
            let Some(info) = signed else { continue };
            // A recovery or an unattended renewal needs the certificate even if it is due at once.
            let is_attended =
                plan.options.goal == Goal::Converge && !plan.options.is_part_of_restore;
            if is_attended && !super::ca_expiry::is_capped_by(ca, info.not_after.unix_timestamp()) {
                let left = info.not_after - moment(env.now());
                check_signed_window(&planned.after, left).map_err(about)?;
            }
            latest_start = latest_start.max(Some(info.not_before.unix_timestamp()));
        }
        Ok(latest_start)
    }

    fn sign_object_ahead(
        &self,
        ca: &Value,
        object: &Value,
        env: &dyn Env,
    ) -> Result<Option<CertificateInfo>, Refusal> {
        let is_unknown = attrs::any_unknown(object, &Identity::NAMES)
            || attrs::any_unknown(object, &[Names::<Lifetime>::validity_hours])
            || attrs::any_unknown(ca, &[Names::<Ca>::certificate_pem]);
        if is_unknown {
            let detail = "A sign command runs before the first change, but the names, the lifetime \
                          or the CA of this certificate are known only after another change.";
            let help = "Apply the objects that they come from first, with -target.";
            return Err(Diagnostic::error("Value not known at plan time", detail)
                .help(help)
                .into());
        }
        let Some(order) = Order::of_object(ca, object)? else { return Ok(None) };
        let (certificate, key) = self.take_or_sign(object, &order, env)?;
        let info = certificate.info().map_err(|error| failed(&error))?;
        self.signed_ahead().insert(Location::of(object)?, SignedAhead { order, certificate, key });
        Ok(Some(info))
    }

    /// Returns the certificate and key of a planned `pki_certificate`. One that was signed ahead
    /// is signed again if it has come close to its expiry.
    pub(super) fn take_or_sign(
        &self,
        object: &Value,
        order: &Order,
        env: &dyn Env,
    ) -> Result<(Certificate, PrivateKey), Refusal> {
        let signed = self.signed_ahead().remove(&Location::of(object)?);
        match signed {
            Some(signed) if signed.fulfills(order, env) => Ok((signed.certificate, signed.key)),
            _ => self.sign(order, env),
        }
    }

    /// Generates a key, and has the command sign it. Only the public key leaves this process.
    pub(super) fn sign(
        &self,
        order: &Order,
        env: &dyn Env,
    ) -> Result<(Certificate, PrivateKey), Refusal> {
        let Order { command: name, request, algorithm } = order;
        let command = SignCommand { script: self.script(name)?, time_limit: scaled(TIME_LIMIT) };
        let key = PrivateKey::generate(*algorithm).map_err(|error| failed(&error))?;
        let csr = request.to_pem(&key).map_err(|error| failed(&error))?;
        let response = command
            .run(&csr, request.lifetime.whole_seconds())
            .map_err(|failure| command_failed(order, &failure))?;
        let certificate = request
            .accept(&response, &key, moment(env.now()))
            .map_err(|error| rejected(order, &error))?;
        Ok((certificate, key))
    }

    fn script(&self, name: &str) -> Result<&str, Diagnostic> {
        match self.commands.get(name) {
            Some(Ok(script)) => Ok(script),
            Some(Err(refusal)) => Err(refusal.clone()),
            None => Err(undeclared(name)),
        }
    }

    fn signed_ahead(&self) -> MutexGuard<'_, BTreeMap<Location, SignedAhead>> {
        self.signed_ahead.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn undeclared(name: &str) -> Diagnostic {
    let detail = format!(
        "A CA names the sign command {name:?}, which the working directory does not declare."
    );
    let help = format!(
        "Add a sign_command {name:?} block to the \"quorate\" block. A command is never taken from \
         the state or from a saved plan."
    );
    Diagnostic::error("Sign command not declared", detail).help(help)
}

fn command_failed(
    order: &Order,
    CommandFailure { cause, messages }: &CommandFailure,
) -> Diagnostic {
    let mut detail = format!(
        "The sign command {:?} {cause}, so there is no certificate for {}.",
        order.command, order.request.template.subject
    );
    for line in messages {
        detail.push_str(&format!("\n  {line}"));
    }
    let advice = match cause {
        FailureCause::TimedOut(_) => {
            "Check that the signer is reachable, and that the command does not prompt. If it is \
             only slow, set QUORATE_TIMEOUT_SCALE."
        }
        _ => "Check that the signer is reachable, and that you are logged in to it.",
    };
    let help =
        format!("{advice} To go on without it, see docs/certificates.md#if-the-signer-is-down.");
    Diagnostic::external("Sign command failed", detail).help(help)
}

fn rejected(order: &Order, error: &ResponseError) -> Diagnostic {
    let detail = format!(
        "The certificate that the sign command {:?} returned for {} {}.",
        order.command,
        order.request.template.subject,
        chain(error)
    );
    let help = match error {
        ResponseError::Unreadable(_) | ResponseError::Key => {
            "The command must sign the CSR on its standard input, and print that certificate \
             first, in PEM."
        }
        ResponseError::Issuer(_) | ResponseError::Authority(_) => {
            "Check ca_certificate_pem. If an intermediate CA signs, put its current certificate in \
             ca_chain_pem, and apply without -renew-only."
        }
        ResponseError::Identity { .. } => {
            "The signer must copy these from the CSR. If it does not allow a default name, \
             default_sans = false omits the member name, localhost and the loopback addresses, and \
             restrict_peers = false omits peer.etcd.invalid."
        }
        ResponseError::IsCa | ResponseError::KeyUsage | ResponseError::Serial => {
            "Configure the signer to issue ordinary TLS certificates."
        }
        ResponseError::NotYetValid(_) | ResponseError::TooShort(_) | ResponseError::TooLong(_) => {
            "Pass $QUORATE_VALIDITY_SECONDS to the signer as the lifetime. Check the signer's \
             limit, and compare its clock with that of this machine."
        }
    };
    Diagnostic::external("Signed certificate rejected", detail).help(help)
}
