//! Certificate resources: a CA whose key is sealed in the state or kept by a signer, and leaf
//! certificates whose keys exist only on their hosts.

mod ca;
pub mod ca_expiry;
mod certificate;
mod crl;
mod import;
mod preview;
mod profile;
pub mod record;
mod removed_ca;
mod renewal;
mod renewal_window;
mod signer;
mod validity;

pub use ca::PkiCa;
pub use ca::{can_sign, has_issued};
pub use certificate::PkiCertificate;
pub(crate) use certificate::authority;
pub use certificate::sign_client;
pub(crate) use crl::list_update;
pub use crl::{PkiCrl, dropped_serials, unknown_serials};
pub use crl::{dropped_removals, removed_serials, revoked, revokes_on_removal};
pub(crate) use import::is_own;
pub use preview::{CertificatePreview, preview};
pub use record::record;
pub use removed_ca::is_trusted_again;
pub(crate) use renewal::key_problem;
pub use renewal_window::RenewalWindow;
pub use signer::{CommandFailure, FailureCause, SignCommand, Signers};
pub use validity::shortened_lifetime;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::{Type, Value};
use quorate_transport::error::chain;
use time::OffsetDateTime;

use self::profile::Identity;
use crate::attrs;
use crate::attrs::typed::attributes;
use crate::tls::{self, AuthorityError, Certificate, CertificateInfo, KeyAlgorithm, constraints};

pub use self::ca::Ca;

/// The mode of a certificate file, as in kubeadm.
const CERT_MODE: u32 = 0o644;
/// Mode of a key file.
const KEY_MODE: u32 = 0o600;

attributes! {
    /// The metadata of an issued certificate.
    struct Description {
        /// The SHA-256 digest of the certificate, in lower-case hex.
        computed fingerprint: Option<String>,
        /// The serial number, in lower-case hex.
        computed serial: Option<String>,
        /// The start of the validity period, in RFC 3339 format.
        computed not_before: Option<String>,
        /// The expiry time, in RFC 3339 format.
        computed not_after: Option<String>,
    }
}

impl Description {
    /// The attributes for a certificate.
    fn attrs(info: &CertificateInfo) -> [(&'static str, Value); 4] {
        [
            Description::fingerprint(info.fingerprint.clone()),
            Description::serial(info.serial.clone()),
            Description::not_before(validity::rfc3339(info.not_before)),
            Description::not_after(validity::rfc3339(info.not_after)),
        ]
    }
}

/// Returns these attributes as strings that are unknown until apply.
fn later<const N: usize>(names: [&'static str; N]) -> [(&'static str, Value); N] {
    names.map(|name| (name, Value::unknown(Type::String)))
}

/// Returns the configured key algorithm.
fn algorithm(object: &Value) -> Result<KeyAlgorithm, Refusal> {
    match Identity::of(object).algorithm() {
        Some(name) => name.parse().map_err(|error| attrs::unusable("algorithm", &error)),
        None => Ok(KeyAlgorithm::default()),
    }
}

/// Fails at plan time if the CA certificate is known and cannot sign a certificate for `leaf`.
///
/// Apply plans again, so a CA that is not yet in use may be newer than `now`. Its `not_before` is
/// checked when it signs.
fn check_issuer(ca: &Value, leaf: &Value, now: i64, is_in_use: bool) -> Result<(), Refusal> {
    let Some(Ok(mut roots)) = Ca::of(ca).certificate_pem().as_deref().map(Certificate::bundle)
    else {
        return Ok(());
    };
    let chain = Certificate::bundle(&ca::chain(ca)).unwrap_or_default();
    let is_signer =
        |root: &Certificate| Description::of(ca).fingerprint() == Some(root.fingerprint());
    if chain.is_empty() && roots.iter().any(is_signer) {
        roots.retain(is_signer);
    }
    let template = if attrs::any_unknown(leaf, &Identity::NAMES) {
        None
    } else {
        Some(profile::profile(leaf)?.template())
    };
    let checks = roots.iter().filter_map(|root| constraints::path(&chain, root)).map(|path| {
        let mut checked_at = moment(now);
        if !is_in_use {
            let begins = path.iter().filter_map(|issuer| Some(issuer.info().ok()?.not_before));
            checked_at = begins.fold(checked_at, Ord::max);
        }
        if Ca::of(ca).sign_command().is_some() {
            // The limits of Quorate's own signing code do not apply.
            constraints::check_path(&path, checked_at)?;
        } else {
            tls::check_issuer(&path, checked_at)?;
        }
        template.iter().try_for_each(|template| constraints::check_leaf(&path, template))
    });
    checks.reduce(Result::or).unwrap_or(Ok(())).map_err(|error| cannot_sign(&error))
}

fn cannot_sign(error: &AuthorityError) -> Refusal {
    let help = match error {
        AuthorityError::NotYetValid(..) => {
            Some("Compare the clock of this machine with those of the hosts.")
        }
        AuthorityError::NameConstraints(..) => Some(
            "Remove these names, or use another CA. In the modules, default_sans = false omits the \
             member name, localhost and the loopback addresses, and restrict_peers = false omits \
             peer.etcd.invalid.",
        ),
        AuthorityError::ExtendedUsage(..) => {
            Some("Use a CA that allows both serverAuth and clientAuth, which each member needs.")
        }
        _ => None,
    };
    let diagnostic = Diagnostic::error("The CA cannot sign", format!("{}.", chain(error)));
    Refusal::of("ca", diagnostic.maybe_help(help.map(str::to_owned)))
}

fn moment(seconds: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn failed(error: &dyn std::error::Error) -> Refusal {
    let detail = format!("{}.", chain(error));
    Diagnostic::error("Cannot create certificate", detail).into()
}
