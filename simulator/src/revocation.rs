//! Simulates `--client-crl-file` and `--peer-crl-file`. A listener reads its list at every
//! handshake, and compares only serial numbers (`checkCRL` in
//! client/pkg/transport/listener_tls.go).

use std::collections::BTreeSet;

use quorate_providers::tls::crl::Serial;
use quorate_transport::fake::World;

use super::Simulation;
use super::trust::info_of;

/// The revocation list of one listener.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum Revocations {
    /// The flag is not set.
    #[default]
    Unchecked,
    /// The file is missing or invalid, which fails every handshake.
    Unreadable,
    Listed(BTreeSet<Serial>),
}

impl Revocations {
    /// Reads the file that a flag names.
    pub fn read(path: Option<&String>, world: &World) -> Revocations {
        let Some(path) = path else { return Revocations::Unchecked };
        let Some(file) = world.files.get(path) else { return Revocations::Unreadable };
        let Ok((_, list)) = x509_parser::parse_x509_crl(&file.content) else {
            return Revocations::Unreadable;
        };
        let serials = list.iter_revoked_certificates().map(|entry| entry.raw_serial_as_string());
        Revocations::Listed(serials.filter_map(|serial| Serial::parse(&serial)).collect())
    }

    /// Returns true if the listener rejects a client with this certificate.
    pub fn reject(&self, cert: &str) -> bool {
        match self {
            Revocations::Unchecked => false,
            Revocations::Unreadable => true,
            Revocations::Listed(serials) => {
                let serial = info_of(cert).and_then(|info| Serial::parse(&info.serial));
                serial.is_some_and(|serial| serials.contains(&serial))
            }
        }
    }
}

impl Simulation {
    /// Returns the hosts whose member or API server has a certificate that a member rejects because
    /// of its revocation list.
    pub fn locked_out_by_revocation(&self) -> BTreeSet<String> {
        let inner = self.inner();
        let mut hosts = BTreeSet::new();
        for listener in inner.processes.values() {
            for peer in inner.processes_of(&listener.cluster) {
                if listener.tls.has_revoked_any_of(&peer.tls) {
                    hosts.insert(peer.host.clone());
                }
            }
            for (host, server) in &inner.api_servers {
                if listener.tls.revocations().iter().any(|list| list.reject(server.cert())) {
                    hosts.insert(host.clone());
                }
            }
        }
        hosts
    }

    /// Returns the serial numbers that the running members reject, if all of their listeners have
    /// the same list.
    pub fn revoked_everywhere(&self) -> Option<BTreeSet<String>> {
        let inner = self.inner();
        let mut lists = inner.processes.values().flat_map(|process| process.tls.revocations());
        let first = lists.next()?;
        let Revocations::Listed(serials) = first else { return None };
        lists.all(|list| list == first).then(|| serials.iter().map(Serial::to_string).collect())
    }

    /// Returns true if both listeners of every running member reject exactly these serial numbers.
    pub fn revokes_exactly(&self, serials: &BTreeSet<String>) -> bool {
        let expected = match serials.is_empty() {
            true => Revocations::Unchecked,
            false => {
                Revocations::Listed(serials.iter().filter_map(|hex| Serial::parse(hex)).collect())
            }
        };
        let inner = self.inner();
        let mut lists = inner.processes.values().flat_map(|process| process.tls.revocations());
        lists.all(|list| *list == expected)
    }
}
