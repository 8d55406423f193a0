//! The attributes of `pki_certificate`, and the certificate profile that they select.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use crate::attrs;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{attributes, record};
use crate::kube_formats::release::CERTIFICATES_DIR;
use crate::rules::{no_account, no_path};
use crate::tls::{AltName, ExtendedUse, MemberNames, Profile, Subject, Template};

record! {
    /// The part of a `pki_ca` that a certificate stores.
    pub(super) struct Signer {
        certificate_pem: Option<String>,
    }
}

record! {
    /// The parts of a subject that etcd and Kubernetes use for authorization.
    pub(super) struct ImportedSubject {
        common_name: Option<String>,
        organizations: Vec<String>,
    }
}

attributes! {
    /// The host of a certificate, and the issuing CA.
    pub(super) struct Signed {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The issuing CA, a `pki_ca`.
        required ca: Option<Signer>,
    }
}

attributes! {
    /// The attributes that decide the content of a certificate.
    pub(super) struct Identity {
        /// The certificate profile: one of kubeadm's (`server`, `peer`, `healthcheck-client`,
        /// `apiserver-etcd-client`), or `custom`.
        required profile: String,
        /// The member name, for the `server` and `peer` profiles.
        optional name: Option<String> = None,
        /// The member's IP address, for the `server` and `peer` profiles.
        optional address: Option<String> = None,
        /// Additional subject alternative names: DNS names and IP addresses.
        optional sans: Vec<String> = [],
        /// The common name, for the `custom` profile.
        optional common_name: Option<String> = None,
        /// The organizations, for the `custom` profile.
        optional organizations: Vec<String> = [],
        /// The extended key usages, for the `custom` profile: `server`, `client` or both.
        optional uses: Vec<String> = ["server".to_owned(), "client".to_owned()],
        /// The key algorithm: `RSA-2048`, `RSA-3072`, `RSA-4096`, `ECDSA-P256`, `ECDSA-P384` or
        /// `Ed25519`.
        optional algorithm: String = "RSA-2048",
    }
}

attributes! {
    /// The paths of certificate and key, and their owner.
    pub(super) struct Place {
        /// The user that owns the certificate and the key. Defaults to `root`.
        optional owner: Option<String> [validated_by(no_account)] = None,
        /// The group that owns the certificate and the key. Defaults to `root`.
        optional group: Option<String> [validated_by(no_account)] = None,
        /// kubeadm's certificates directory.
        optional certificates_dir: String [validated_by(no_path)] = CERTIFICATES_DIR,
        /// The path of the certificate. Defaults to kubeadm's path for the profile.
        defaulted cert_path: Option<String> [validated_by(no_path).replaces()],
        /// The path of the key. Defaults to kubeadm's path for the profile.
        defaulted key_path: Option<String> [validated_by(no_path).replaces()],
    }
}

attributes! {
    /// The attributes that are computed when the certificate is issued.
    pub(super) struct Made {
        /// The certificate in PEM, followed by the chain of an intermediate CA.
        computed certificate_pem: Option<String>,
        /// The member's previous address, which stays in the certificate during an address change.
        computed previous_address: Option<String> [bookkeeping()],
        /// The subject of an imported certificate, if it differs from the profile's. Reissued
        /// certificates keep it until the configured subject changes.
        computed imported_subject: Option<ImportedSubject> [bookkeeping()],
        /// SHA-256 of the key file.
        computed key_sha256: Option<String> [bookkeeping()],
        /// SHA-256 of the public key.
        computed public_key_fingerprint: Option<String> [bookkeeping()],
    }
}

/// The profile names, and their paths relative to kubeadm's certificates directory.
const PLACES: [(&str, &str); 4] = [
    ("server", "etcd/server"),
    ("peer", "etcd/peer"),
    ("healthcheck-client", "etcd/healthcheck-client"),
    ("apiserver-etcd-client", "apiserver-etcd-client"),
];

/// Returns the profile to sign: the configured one, with the imported subject if there is one.
pub(super) fn profile(object: &Value) -> Result<Profile, Refusal> {
    let configured = configured_profile(object)?;
    let Some(imported) = Made::of(object).imported_subject() else { return Ok(configured) };
    let subject = Subject::new(imported.organizations, imported.common_name)
        .map_err(|error| attrs::unusable("imported_subject", &error))?;
    Ok(Profile::Custom(Template { subject, ..configured.template() }))
}

fn configured_profile(object: &Value) -> Result<Profile, Refusal> {
    let mut wanted = Identity::read(object)?;
    // A member is reached at its old address until it has restarted with the new one.
    wanted.sans.extend(Made::of(object).previous_address());
    match &*wanted.profile {
        "server" => Ok(Profile::Server(wanted.member()?)),
        "peer" => Ok(Profile::Peer(wanted.member()?)),
        "healthcheck-client" => Ok(Profile::HealthcheckClient),
        "apiserver-etcd-client" => Ok(Profile::ApiserverEtcdClient),
        "custom" => Ok(Profile::Custom(wanted.template()?)),
        other => {
            let detail = format!("There is no profile `{other}`.");
            let names = PLACES.map(|(name, _)| name).join(", ");
            let diagnostic = Diagnostic::error("Unknown certificate profile", detail);
            Err(Refusal::of("profile", diagnostic.help(format!("Use {names} or custom."))))
        }
    }
}

/// Returns the paths of an object's certificate and key.
pub(super) fn paths(config: &Value, object: &Value) -> Result<[String; 2], Refusal> {
    let given = Place::of(config);
    let dir = Place::of(object).certificates_dir();
    let dir = dir.unwrap_or_else(|| CERTIFICATES_DIR.to_owned());
    let profile = Identity::of(object).profile();
    let place = PLACES.iter().find(|(name, _)| Some(*name) == profile.as_deref());
    let path = |attr, given: Option<String>, suffix| {
        let usual = || place.map(|(_, place)| format!("{dir}/{place}.{suffix}"));
        given.or_else(usual).ok_or_else(|| required(attr, "a custom"))
    };
    Ok([path("cert_path", given.cert_path(), "crt")?, path("key_path", given.key_path(), "key")?])
}

/// Returns the owner of a certificate's files: `root:root`.
pub(super) fn owner(object: &Value) -> String {
    let place = Place::of(object);
    let root = || "root".to_owned();
    format!("{}:{}", place.owner().unwrap_or_else(root), place.group().unwrap_or_else(root))
}

/// Describes the certificate, such as `server certificate of infra0`.
pub(super) fn describe(object: &Value) -> String {
    let known = Identity::of(object);
    let profile = known.profile().unwrap_or_default();
    let name = match (&*profile, known.name(), known.common_name()) {
        ("server" | "peer", Some(name), _) => format!("{profile} certificate of {name}"),
        ("custom", _, Some(name)) => format!("certificate of {name}"),
        _ => format!("{profile} certificate"),
    };
    // This subject is not in the configuration, so the plan shows it for approval.
    let imported = Made::of(object).imported_subject();
    match imported.and_then(|subject| Subject::new(subject.organizations, subject.common_name).ok())
    {
        Some(subject) => format!("{name} with the subject {subject} from the state"),
        None => name,
    }
}

/// Returns the set of subject alternative names of the object's certificate.
pub(super) fn alt_names(object: &Value) -> Option<BTreeSet<AltName>> {
    let template = profile(object).ok()?.template();
    Some(template.alt_names.into_iter().collect())
}

impl Identity {
    fn member(&self) -> Result<MemberNames, Refusal> {
        let address = self.address.as_ref().ok_or_else(|| required("address", "a member"))?;
        let address: IpAddr = address
            .parse()
            .map_err(|_| attrs::invalid("address", format!("`{address}` is not an IP address.")))?;
        let name = self.name.as_ref().ok_or_else(|| required("name", "a member"))?;
        MemberNames::new(name, address, self.additional_names()?)
            .map_err(|error| attrs::unusable("name", &error))
    }

    fn template(&self) -> Result<Template, Refusal> {
        let mut organizations = self.organizations.clone();
        let mut seen = BTreeSet::new();
        organizations.retain(|name| seen.insert(name.clone()));
        let named = if organizations.is_empty() { "common_name" } else { "organizations" };
        let subject = Subject::new(organizations, self.common_name.clone())
            .map_err(|error| attrs::unusable(named, &error))?;
        let uses = self.uses.iter().map(|name| extended_use(name)).collect::<Result<_, _>>()?;
        Ok(Template { subject, alt_names: self.additional_names()?, uses })
    }

    fn additional_names(&self) -> Result<Vec<AltName>, Refusal> {
        let names = self.sans.iter();
        names.map(|name| name.parse().map_err(|error| attrs::unusable("sans", &error))).collect()
    }
}

fn extended_use(name: &str) -> Result<ExtendedUse, Refusal> {
    match name {
        "server" => Ok(ExtendedUse::ServerAuth),
        "client" => Ok(ExtendedUse::ClientAuth),
        other => {
            Err(attrs::invalid("uses", format!("`{other}` is neither `server` nor `client`.")))
        }
    }
}

fn required(attr: &'static str, what: &str) -> Refusal {
    let detail = format!("`{attr}` is required for {what} certificate.");
    Refusal::of(attr, Diagnostic::error("Missing required attribute", detail))
}
