//! The certificates and kubeconfigs of Kubernetes nodes on fake hosts.

#![allow(clippy::unwrap_used, reason = "a test fixture fails by panicking")]

use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::world::Reply;
use time::OffsetDateTime;

use super::{FakeFile, World};

const EMBEDDED: &str = "client-certificate-data:";
/// A validity that no test leaves, in Unix times.
pub const ANY_TIME: Range<i64> = 0..50_000_000_000;

impl World {
    /// Writes a self-signed certificate that is valid between two Unix times, in the format that
    /// kubeadm or the kubelet use for `path`: a `.conf` is a kubeconfig, and a `.pem` has the key.
    pub fn put_certificate(&mut self, path: &str, validity: Range<i64>) {
        self.issue_certificate(path, validity, Vec::new(), ["", ""]);
    }

    /// Like [`World::put_certificate`], with alternative names, and from the first of the `cas`.
    /// It is self-signed if those are placeholders.
    pub fn issue_certificate(
        &mut self,
        path: &str,
        validity: Range<i64>,
        names: Vec<String>,
        [cas, ca_key]: [&str; 2],
    ) {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::new(names).unwrap();
        params.not_before = OffsetDateTime::from_unix_timestamp(validity.start).unwrap();
        params.not_after = OffsetDateTime::from_unix_timestamp(validity.end).unwrap();
        let issuer = rcgen::KeyPair::from_pem(ca_key)
            .and_then(|ca_key| rcgen::Issuer::from_ca_cert_pem(cas, ca_key));
        let certificate = match &issuer {
            Ok(issuer) => params.signed_by(&key, issuer).unwrap().pem(),
            Err(_) => params.self_signed(&key).unwrap().pem(),
        };
        let ca = pem::parse(cas).map_or_else(|_| certificate.clone(), |ca| pem::encode(&ca));
        let text = match path.rsplit('.').next() {
            Some("conf") => kubeconfig(&ca, &certificate, &key.serialize_pem()),
            Some("pem") => certificate + &key.serialize_pem(),
            _ => certificate,
        };
        let root = || "root".to_owned();
        self.put(
            path,
            FakeFile { mode: 0o600, owner: root(), group: root(), content: text.into() },
        );
    }

    /// Writes the keys of a new cluster, unless the host has them. The CAs are valid at any time.
    pub fn put_kubernetes_ca(&mut self) {
        for name in ["ca", "front-proxy-ca"] {
            let key = rcgen::KeyPair::generate().unwrap();
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            params.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign];
            self.put_missing_key(&format!("{name}.crt"), &params.self_signed(&key).unwrap().pem());
            self.put_missing_key(&format!("{name}.key"), &key.serialize_pem());
        }
        let key = rcgen::KeyPair::generate().unwrap();
        self.put_missing_key("sa.pub", &key.public_key_pem());
        self.put_missing_key("sa.key", &key.serialize_pem());
    }

    fn put_missing_key(&mut self, name: &str, text: &str) {
        let path = format!("/etc/kubernetes/pki/{name}");
        let root = || "root".to_owned();
        let content = self.text(&path).unwrap_or(text).into();
        self.put(&path, FakeFile { mode: 0o600, owner: root(), group: root(), content });
    }

    /// Answers `Query::Certificates`.
    pub fn certificates(&self, path: &str) -> Reply {
        let Some(text) = self.text(path) else { return Reply::Absent };
        let pem = match text.lines().find_map(|line| line.trim().strip_prefix(EMBEDDED)) {
            Some(encoded) => BASE64_STANDARD.decode(encoded.trim()).unwrap_or_default(),
            None => text.into(),
        };
        let mut blocks = pem::parse_many(pem).unwrap_or_default();
        blocks.retain(|block| block.tag() == "CERTIFICATE");
        let style = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        let bundle: String = blocks.iter().map(|block| pem::encode_config(block, style)).collect();
        Reply::Value(bundle.into())
    }
}

fn kubeconfig(ca: &str, certificate: &str, key: &str) -> String {
    let ca = BASE64_STANDARD.encode(ca);
    let certificate = BASE64_STANDARD.encode(certificate);
    let key = BASE64_STANDARD.encode(key);
    format!(
        "clusters:
- cluster:
    certificate-authority-data: {ca}
    server: https://10.0.0.100:6443
  name: kubernetes
users:
- user:
    {EMBEDDED} {certificate}
    client-key-data: {key}
"
    )
}
