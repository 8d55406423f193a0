//! The certificates of a temporary etcd. Their CA signs one certificate, and is then dropped.
//!
//! With the member's files, the temporary etcd would accept every client of the cluster, even a
//! revoked one, and whatever runs in its place would have the member's key. It would also depend on
//! certificates that may have expired, or that cannot name 127.0.0.1.

use std::net::Ipv4Addr;
use std::sync::Arc;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Content, Expect, Host, Op, Step};
use time::{Duration, OffsetDateTime};
use zeroize::Zeroizing;

use crate::etcd_api::Credentials;
use crate::host::files::{self, WantedFile};
use crate::tls::{
    AltName, Authority, CaRequest, ExtendedUse, KeyAlgorithm, LeafRequest, PrivateKey, Profile,
    Subject, Template,
};

/// The certificates are valid at any time, so that no wrong clock can block a recovery. Only one
/// process ever trusts them, and its lifetime is limited.
const VALID_FROM: OffsetDateTime = time::macros::datetime!(2000-01-01 0:00 UTC);
const LIFETIME: Duration = Duration::days(200 * 365);

/// The etcd user that exists, and may do everything, whenever authentication is enabled (etcd:
/// `AuthEnable` in `server/auth/store.go`). This grants nothing new: the temporary etcd has only a
/// copy of the data, which root on its host can read anyway.
const ETCD_USER: &str = "root";

/// The TLS files of one temporary etcd on 127.0.0.1, and of its only client.
#[derive(Debug)]
pub struct ThrowawayCa {
    /// Belongs to root, and has the files that Quorate reads.
    directory: String,
    ca_certificate: Content,
    /// One certificate and its key, which both ends present.
    key_pair: Content,
}

impl ThrowawayCa {
    /// Generates the certificates for the etcd in a systemd unit.
    ///
    /// # Errors
    /// Fails if the system's random number generator does.
    pub fn generate(unit: &str) -> Result<ThrowawayCa, Diagnostic> {
        Self::sign(format!("/run/{unit}.tls")).map_err(|error| {
            let detail = format!("Generating the certificates of {unit} failed: {error}.");
            Diagnostic::bug("Cannot start a temporary etcd", detail)
        })
    }

    fn sign(directory: String) -> Result<ThrowawayCa, Box<dyn std::error::Error>> {
        let request = CaRequest {
            common_name: "quorate-temporary-ca".to_owned(),
            serial: 1,
            now: VALID_FROM,
            lifetime: LIFETIME,
        };
        let authority =
            Authority::create(&request, PrivateKey::generate(KeyAlgorithm::EcdsaP256)?)?;
        let profile = Profile::Custom(Template {
            subject: Subject::common_name(ETCD_USER)?,
            alt_names: vec![AltName::Ip(Ipv4Addr::LOCALHOST.into())],
            uses: vec![ExtendedUse::ServerAuth, ExtendedUse::ClientAuth],
        });
        let request = LeafRequest { profile, serial: 2, now: VALID_FROM, lifetime: LIFETIME };
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256)?;
        let certificate = authority.issue(&request, &key)?.to_pem();
        let key_pair = Zeroizing::new([certificate.as_bytes(), key.to_pem().as_bytes()].concat());
        Ok(ThrowawayCa {
            directory,
            ca_certificate: Content::Plain(authority.certificate().to_pem().as_bytes().into()),
            key_pair: Content::Secret(Arc::new(key_pair)),
        })
    }

    /// Returns a path beside the other files, which [`ThrowawayCa::remove`] also removes.
    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }

    /// Returns the files with which Quorate queries the temporary etcd.
    pub fn credentials(&self) -> Credentials {
        Credentials {
            ca_file: self.path("ca.crt"),
            cert_file: self.path("client.pem"),
            key_file: self.path("client.pem"),
            // A hostile snapshot that takes over its etcd could otherwise ask for the password.
            has_untrusted_ca: true,
        }
    }

    /// Returns the flags with which etcd presents `server_file`, and accepts only Quorate.
    pub fn flags(&self, server_file: &str) -> [String; 4] {
        [
            "--client-cert-auth".to_owned(),
            format!("--trusted-ca-file={}", self.credentials().ca_file),
            format!("--cert-file={server_file}"),
            format!("--key-file={server_file}"),
        ]
    }

    /// Returns the steps that write the files. etcd gets a copy of the key pair in `server_file`,
    /// so that root reads no file that the `user` of etcd can change.
    pub fn install(&self, host: &Host, server_file: &str, user: &str) -> [Step; 3] {
        let Credentials { ca_file, key_file, .. } = self.credentials();
        let server = WantedFile::new(server_file, 0o600, self.key_pair.clone());
        let wanted = [
            WantedFile::new(ca_file, 0o644, self.ca_certificate.clone()),
            WantedFile::new(key_file, 0o600, self.key_pair.clone()),
            WantedFile { owner: format!("{user}:root"), ..server },
        ];
        wanted.map(|file| Step::on(host, files::write(&file, Expect::Anything)))
    }

    /// Returns the step that removes the directory.
    pub fn remove(&self, host: &Host) -> Step {
        let what = "the certificates of a temporary etcd".to_owned();
        Step::on(host, Op::RemoveTree { path: self.directory.clone(), what })
    }
}
