//! Sends one HTTP request over an open stream.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::Method;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{FailureKind, Reply, RequestFailure};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::error::chain;
use super::machine::Stream;

/// The maximum size of a response body.
const BODY_LIMIT: usize = 1 << 20;
/// The same for Prometheus metrics, which have no pages, and for the Kubernetes API. An idle API
/// server's metrics exceed a megabyte. An object takes up to 1.5 MiB in etcd, and six times as much
/// in JSON if its owner fills it with characters that are escaped, such as `<`.
const LARGE_BODY_LIMIT: usize = 32 << 20;

/// The address of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// True if the service uses TLS.
    pub tls: bool,
    /// A name or address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The rest of the URL: a path that begins with a slash.
    pub path: String,
    /// The bearer token that each request presents.
    pub token: Option<String>,
}

impl Endpoint {
    /// Parses a URL such as `http://127.0.0.1:2381/health` or `https://[::1]:2379`.
    pub fn parse(url: &str) -> Option<Endpoint> {
        let uri: hyper::Uri = url.parse().ok()?;
        let tls = match uri.scheme_str()? {
            "http" => false,
            "https" => true,
            _ => return None,
        };
        let host = uri.host()?.trim_start_matches('[').trim_end_matches(']').to_owned();
        let port = uri.port_u16().unwrap_or(if tls { 443 } else { 80 });
        let path = uri.path_and_query().map_or("/", |path| path.as_str()).to_owned();
        Some(Endpoint { tls, host, port, path, token: None })
    }

    fn body_limit(&self) -> usize {
        let is_large =
            ["/metrics", "/api/", "/apis/"].iter().any(|start| self.path.starts_with(start));
        if is_large { LARGE_BODY_LIMIT } else { BODY_LIMIT }
    }

    pub(super) fn authority(&self) -> String {
        let brackets = self.host.contains(':');
        let host = if brackets { format!("[{}]", self.host) } else { self.host.clone() };
        format!("{host}:{}", self.port)
    }
}

/// The reason why a request got no response.
#[derive(Debug)]
pub enum HttpError {
    /// Nothing listens, or the service is not ready.
    Absent,
    /// The service listens, but the connection fails, for example on a TLS or protocol error.
    Failed(RequestFailure),
}

impl HttpError {
    /// Returns a failure that proves nothing about the service.
    pub(super) fn other(message: String) -> HttpError {
        HttpError::Failed(FailureKind::Other.with_message(message))
    }

    /// Reinterprets an error that follows a TLS handshake, which has shown that a service listens.
    pub(super) fn after_handshake(self) -> HttpError {
        let closed =
            "the server closed the connection, possibly because it rejected the client certificate";
        match self {
            HttpError::Absent => {
                HttpError::Failed(FailureKind::ClosedAfterHandshake.with_message(closed))
            }
            failure => failure,
        }
    }
}

impl From<HttpError> for Reply {
    fn from(error: HttpError) -> Reply {
        match error {
            HttpError::Absent => Reply::Absent,
            HttpError::Failed(failure) => Reply::Failed(failure),
        }
    }
}

/// A connection to a service. It is closed on drop, including when the caller is canceled.
pub struct Connection {
    endpoint: Endpoint,
    sender: http1::SendRequest<Full<Bytes>>,
    task: JoinHandle<hyper::Result<()>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Connection {
    /// Starts HTTP over a stream, with TLS if `client` is given.
    pub async fn open(
        mut stream: Box<dyn Stream>,
        endpoint: &Endpoint,
        client: Option<Arc<ClientConfig>>,
    ) -> Result<Connection, HttpError> {
        if let Some(client) = client {
            stream = Box::new(secure(stream, endpoint, client).await?);
        }
        let handshake = http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = handshake.map_err(|error| from_hyper_error(&error))?;
        Ok(Connection { endpoint: endpoint.clone(), sender, task: tokio::spawn(connection) })
    }

    /// Sends a method and a body, and returns the complete response as a [`Reply::Http`].
    pub async fn request(&mut self, (method, body): (Method, String)) -> Result<Reply, HttpError> {
        // The only patch that Quorate sends is Kubernetes' server-side apply. JSON is valid YAML.
        let content_type = if method == Method::PATCH {
            "application/apply-patch+yaml"
        } else {
            "application/json"
        };
        let mut request = hyper::Request::builder();
        if let Some(token) = &self.endpoint.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let request = request
            .method(method)
            .uri(&self.endpoint.path)
            .header("host", self.endpoint.authority())
            .header("content-type", content_type)
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| HttpError::other(error.to_string()))?;
        let response = self.sender.send_request(request).await;
        let response = response.map_err(|error| from_hyper_error(&error))?;
        let status = response.status().as_u16();
        let mut body = Vec::new();
        let limit = self.endpoint.body_limit();
        let mut rest = Limited::new(response.into_body(), limit);
        // A body that the limit or the server truncates is returned as far as it was received.
        while let Some(Ok(frame)) = rest.frame().await {
            body.extend_from_slice(frame.data_ref().map_or(&[], |bytes| &bytes[..]));
        }
        Ok(Reply::Http { status, body: body.into() })
    }
}

/// Performs the TLS handshake.
pub(super) async fn secure(
    stream: Box<dyn Stream>,
    Endpoint { host, .. }: &Endpoint,
    client: Arc<ClientConfig>,
) -> Result<TlsStream<Box<dyn Stream>>, HttpError> {
    let name = ServerName::try_from(host.clone());
    let name =
        name.map_err(|_| HttpError::other(format!("`{host}` is not a valid server name")))?;
    TlsConnector::from(client).connect(name, stream).await.map_err(|error| from_io_error(&error))
}

/// Returns the error for a request that timed out.
pub fn timed_out(limit: Duration) -> HttpError {
    let seconds = scaled(limit).as_secs();
    HttpError::other(format!("no answer within {seconds} seconds (see QUORATE_TIMEOUT_SCALE)"))
}

/// Classifies a hyper error. In TLS 1.3, a certificate alert arrives only with the first response.
pub(super) fn from_hyper_error(error: &hyper::Error) -> HttpError {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    match cause {
        Some(cause) => from_io_error(cause),
        None if error.is_incomplete_message() || error.is_canceled() || error.is_closed() => {
            HttpError::Absent
        }
        None => HttpError::other(chain(error)),
    }
}

/// Classifies a stream error. ssh closes a forwarded stream if nothing listens on the port.
pub(super) fn from_io_error(error: &io::Error) -> HttpError {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls) => HttpError::Failed(tls_failure(rustls)),
        None => match error.kind() {
            io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe
            | io::ErrorKind::NotConnected
            | io::ErrorKind::UnexpectedEof => HttpError::Absent,
            _ => HttpError::other(error.to_string()),
        },
    }
}

/// Classifies a TLS error, and describes it in terms of certificates.
fn tls_failure(error: &rustls::Error) -> RequestFailure {
    use FailureKind::{ClientRejected, HandshakeFailed, Other};
    use rustls::{AlertDescription, CertificateError, Error};
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            HandshakeFailed.with_message("the server's certificate is not signed by the given CA")
        }
        Error::InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        ) => HandshakeFailed.with_message("the server's certificate has expired"),
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => HandshakeFailed
            .with_message("the server's certificate is not valid for this name or address"),
        Error::AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::UnknownCA
            | AlertDescription::CertificateUnknown
            | AlertDescription::CertificateRequired
            | AlertDescription::DecryptError
            | AlertDescription::AccessDenied,
        ) => ClientRejected
            .with_message(format!("the server rejected the client certificate ({error})")),
        // Go sends this alert for both ends of the validity period.
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            HandshakeFailed.with_message(format!(
                "by its host's clock, the client certificate is expired or not yet valid ({error})"
            ))
        }
        Error::InvalidMessage(_) => Other.with_message("the server does not use TLS"),
        Error::InvalidCertificate(_) | Error::AlertReceived(_) => {
            HandshakeFailed.with_message(error.to_string())
        }
        _ => Other.with_message(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_certificates_are_told_from_other_failures() {
        use rustls::CertificateError::{BadSignature, Expired, NotValidForName, UnknownIssuer};
        let invalid = [BadSignature, Expired, NotValidForName, UnknownIssuer].map(Into::into);
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::CertificateExpired);
        assert!(tls_failure(&alert).message.contains("clock"));
        for error in invalid.into_iter().chain([alert]) {
            assert!(tls_failure(&error).kind.is_certificate_error(), "{error}");
        }
        let rejected = rustls::Error::AlertReceived(rustls::AlertDescription::UnknownCA);
        assert_eq!(tls_failure(&rejected).kind, FailureKind::ClientRejected);
        assert_eq!(tls_failure(&rustls::Error::General("alert".into())).kind, FailureKind::Other);
    }

    #[test]
    fn endpoints_are_read() {
        let endpoint = Endpoint::parse("http://127.0.0.1:2381/health?x=1").unwrap();
        assert_eq!((&*endpoint.host, endpoint.port, endpoint.tls), ("127.0.0.1", 2381, false));
        assert_eq!(endpoint.path, "/health?x=1");
        let endpoint = Endpoint::parse("https://[::1]:2379").unwrap();
        assert_eq!((&*endpoint.host, &*endpoint.path, endpoint.tls), ("::1", "/", true));
        assert_eq!(endpoint.authority(), "[::1]:2379");
        for bad in ["", "127.0.0.1:2381", "ftp://x", "http://"] {
            assert_eq!(Endpoint::parse(bad), None, "{bad}");
        }
    }
}
