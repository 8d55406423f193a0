//! Builds TLS client configurations from files on a host.

use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme};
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

/// Builds a client that has no credentials and accepts any server, as the kubelet's probes do. The
/// servers that it probes sign their own certificates. Never send anything secret with it.
pub fn anonymous() -> Result<Arc<ClientConfig>, String> {
    Ok(Arc::new(accepting_any_server()?.with_no_client_auth()))
}

/// Like [`anonymous`], but presents a certificate, to find out whether a server rejects it.
pub fn presenting(certificate: &str, key: &str) -> Result<Arc<ClientConfig>, String> {
    let chain = certificates(certificate.as_bytes(), "the test's PEM text")?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|error| error.to_string())?;
    let config = accepting_any_server()?.with_client_auth_cert(chain, key);
    config.map(Arc::new).map_err(|error| error.to_string())
}

fn accepting_any_server() -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let schemes = provider.signature_verification_algorithms.supported_schemes();
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyServer { schemes })))
}

#[derive(Debug)]
struct AnyServer {
    schemes: Vec<SignatureScheme>,
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes.clone()
    }
}
