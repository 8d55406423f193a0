//! Builds TLS client configurations from files on a host.

use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use zeroize::Zeroize as _;

use super::services::Files;

/// Builds a client from the contents of a CA, a certificate and a key, then zeroizes them.
pub fn of(contents: &mut [Option<Arc<[u8]>>], files: &Files) -> Result<Arc<ClientConfig>, String> {
    let outcome = config(contents, files).map(Arc::new);
    for bytes in contents.iter_mut().flatten().filter_map(Arc::get_mut) {
        bytes.zeroize();
    }
    outcome
}

fn config(contents: &[Option<Arc<[u8]>>], files: &Files) -> Result<ClientConfig, String> {
    let pem = |index: usize| match contents.get(index) {
        Some(Some(bytes)) => Ok(&**bytes),
        _ => Err(format!("{} does not exist", files[index])),
    };
    let [ca_file, cert_file, key_file] = files;
    let mut roots = RootCertStore::empty();
    for root in certificates(pem(0)?, ca_file)? {
        roots.add(root).map_err(|error| format!("{ca_file}: {error}"))?;
    }
    let chain = pem(1)?;
    let key = pem(2)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);
    let chain = certificates(chain, cert_file)?;
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|_| format!("{key_file} contains no private key"))?;
    builder.with_client_auth_cert(chain, key).map_err(|error| format!("{cert_file}: {error}"))
}

fn certificates(pem: &[u8], path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match parsed {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(format!("{path} contains no certificate")),
    }
}
