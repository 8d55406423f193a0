//! Why a request to a service has failed.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A request that got no usable response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestFailure {
    /// What code decides from.
    pub kind: FailureKind,
    /// The description for the operator. It can contain names and paths, so never search it.
    pub message: String,
}

/// The failures of a request that Quorate treats differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The server sent a TLS alert that says that it does not trust the client's certificate.
    ClientRejected,
    /// The server's certificate is invalid, or the server sent any other TLS alert.
    HandshakeFailed,
    /// The server closed the connection after the handshake, without an alert. etcd does that if
    /// it rejects the client's address, but so does a server that exits.
    ClosedAfterHandshake,
    /// The server has authentication enabled, and does not permit the request.
    AccessDenied,
    /// A timeout, or anything else that proves nothing about the server.
    Other,
}

impl FailureKind {
    /// Returns a failure of this kind.
    pub fn with_message(self, message: impl Into<String>) -> RequestFailure {
        RequestFailure { kind: self, message: message.into() }
    }

    /// Returns true if either side has definitely refused the TLS handshake.
    pub fn is_certificate_error(self) -> bool {
        matches!(self, FailureKind::ClientRejected | FailureKind::HandshakeFailed)
    }

    /// Returns true if the server has turned the client away, with a TLS alert or without one.
    pub fn is_client_rejected(self) -> bool {
        matches!(self, FailureKind::ClientRejected | FailureKind::ClosedAfterHandshake)
    }
}

impl fmt::Display for RequestFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
