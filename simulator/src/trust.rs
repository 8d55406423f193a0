//! Simulates peer and client TLS handshakes: which certificates are trusted, and when.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::rc::Rc;

use quorate_engine::world::{Connection, FailureKind, Reply, RequestFailure};
use quorate_providers::tls::{Certificate, CertificateInfo, bundle};
use quorate_transport::fake::World;

use super::access::may_read;
use super::revocation::Revocations;
use super::{Call, Inner, Process, TIMED_OUT};

/// The validity period of a certificate, in Unix time. `None` if it is never accepted.
type Period = Option<Range<i64>>;

thread_local! {
    /// A cache of periods by CA bundle and certificate, because verifying a signature is slow.
    static PERIODS: RefCell<HashMap<(String, String), Period>> = RefCell::default();
    /// A cache of parsed certificates.
    static INFOS: RefCell<HashMap<String, Option<Rc<CertificateInfo>>>> = RefCell::default();
}

/// Parses a certificate in PEM. Returns `None` if it is invalid.
pub(super) fn info_of(cert: &str) -> Option<Rc<CertificateInfo>> {
    INFOS.with_borrow_mut(|infos| {
        let parse = || Some(Rc::new(Certificate::from_pem(cert).ok()?.info().ok()?));
        infos.entry(cert.to_owned()).or_insert_with(parse).clone()
    })
}

/// One side of a handshake.
#[derive(Clone, Copy)]
pub(super) struct Side<'a> {
    trusted_cas: &'a str,
    cert: &'a str,
    /// A name that a client's certificate must have, unless it is empty.
    allowed_hostname: &'a str,
    /// The client certificates that this side rejects as a server.
    revocations: &'a Revocations,
    /// The Unix time on this side's clock.
    now: i64,
}

impl Inner {
    /// Opens a new connection to a client URL and sends a request.
    pub(super) fn connect_as_client(&self, own: Side<'_>, call: Call, url: &str) -> Reply {
        let server = self.at(url).map(|(p, _)| p.tls.for_clients(self.clocks.on(&p.host)));
        let refused = server.and_then(|server| own.connect(server).err());
        refused.map_or_else(|| self.ask(call, url), Reply::Failed)
    }

    fn at_peer_url(&self, url: &str) -> Option<&Process> {
        self.processes.values().find(|process| process.flag("initial-advertise-peer-urls") == url)
    }

    /// Opens a TCP connection from a host to a peer URL.
    pub(super) fn connect_to_port(&self, host: &str, url: &str) -> Connection {
        let Some(server) = self.at_peer_url(url) else { return Connection::Refused };
        if server.host != host && [host, &server.host].iter().any(|end| self.blocked.contains(*end))
        {
            return Connection::Failed(TIMED_OUT.to_owned());
        }
        let member = self.processes.values().find(|process| process.host == host);
        if let Some(member) = member
            && server.host != host
            && !self.firewalls.admits(&server.host, member.source_address(), self.clocks.now)
        {
            return Connection::Failed(TIMED_OUT.to_owned());
        }
        Connection::Open
    }

    /// Opens a new connection from a host to a peer URL. etcd serves it even without quorum.
    pub(super) fn connect_as_peer(&self, host: &str, own: Side<'_>, url: &str) -> Reply {
        let Some(server) = self.at_peer_url(url) else { return Reply::Absent };
        if let Connection::Failed(why) = self.connect_to_port(host, url) {
            return Reply::failed(why);
        }
        match own.connect(server.tls.for_peers(self.clocks.on(&server.host))) {
            Ok(()) => Reply::Http { status: 200, body: b"{}".as_slice().into() },
            Err(failure) => Reply::Failed(failure),
        }
    }
}

impl<'a> Side<'a> {
    pub fn client(trusted_cas: &'a str, cert: &'a str, now: i64) -> Side<'a> {
        Side { trusted_cas, cert, allowed_hostname: "", revocations: &Revocations::Unchecked, now }
    }

    /// Performs a handshake with `server`. Returns the error that the client would see.
    pub fn connect(self, server: Side<'_>) -> Result<(), RequestFailure> {
        match (self.accepts(server.cert), server.accepts(self.cert) && server.allows(self.cert)) {
            (false, _) if server.cert.is_empty() => {
                Err(FailureKind::HandshakeFailed
                    .with_message("received fatal alert: InternalError"))
            }
            (false, _) => {
                Err(FailureKind::HandshakeFailed.with_message("invalid peer certificate"))
            }
            (_, false) => {
                Err(FailureKind::ClientRejected
                    .with_message("received fatal alert: BadCertificate"))
            }
            _ => Ok(()),
        }
    }

    /// Applies the revocation list, and `--peer-cert-allowed-hostname` or
    /// `--client-cert-allowed-hostname`.
    fn allows(self, client_cert: &str) -> bool {
        if self.revocations.reject(client_cert) {
            return false;
        }
        let name = format!("DNS:{}", self.allowed_hostname);
        self.allowed_hostname.is_empty()
            || info_of(client_cert).is_some_and(|info| info.alt_names.contains(&name))
    }

    /// Accepts anything in tests that set no time or use no real certificates. A missing
    /// certificate fails the handshake.
    fn accepts(self, peer_cert: &str) -> bool {
        if self.now == 0
            || !self.trusted_cas.contains("BEGIN CERTIFICATE")
            || !peer_cert.is_empty() && !peer_cert.contains("BEGIN")
        {
            return true;
        }
        PERIODS.with_borrow_mut(|periods| {
            let known = periods.entry((self.trusted_cas.to_owned(), peer_cert.to_owned()));
            let known = known.or_insert_with(|| period(self.trusted_cas, peer_cert));
            known.as_ref().is_some_and(|period| period.contains(&self.now))
        })
    }
}

/// Returns the period in which both a certificate and its issuing CA are valid.
fn period(cas: &str, leaf: &str) -> Period {
    let ca = bundle::issuer(cas, leaf)?.info().ok()?;
    let begin = ca.not_before.max(Certificate::from_pem(leaf).ok()?.info().ok()?.not_before);
    Some(begin.unix_timestamp()..ca.not_after.unix_timestamp().min(bundle::expiry(leaf)?))
}

/// The TLS files of a member, for client and peer connections.
#[derive(Clone, Default)]
pub(super) struct TlsFiles {
    /// The trusted CAs, which etcd reads only at startup.
    trusted_cas: [String; 2],
    /// The certificates, which etcd reads at every handshake.
    cert: [String; 2],
    /// The names that the certificates of clients and peers must have, or empty strings.
    allowed_hostnames: [String; 2],
    /// The revocation lists, which etcd reads at every handshake.
    revocations: [Revocations; 2],
    /// The user that reads the files.
    user: String,
    /// Whether the user is denied access to a private key.
    is_locked_out: bool,
}

impl TlsFiles {
    pub fn read(flags: &BTreeMap<String, String>, user: String, world: &World) -> TlsFiles {
        let trusted_cas = ["trusted-ca-file", "peer-trusted-ca-file"];
        let trusted_cas = trusted_cas.map(|flag| text(flags, flag, world).to_owned());
        let allowed_hostnames = ["client-cert-allowed-hostname", "peer-cert-allowed-hostname"]
            .map(|flag| flags.get(flag).cloned().unwrap_or_default());
        let mut files = TlsFiles { trusted_cas, allowed_hostnames, user, ..TlsFiles::default() };
        files.reload(flags, world);
        files
    }

    /// Reloads the certificates and the revocation lists. Returns true if they changed.
    pub fn reload(&mut self, flags: &BTreeMap<String, String>, world: &World) -> bool {
        let mut keys = ["key-file", "peer-key-file"].into_iter().filter_map(|flag| flags.get(flag));
        self.is_locked_out = !keys.all(|path| may_read(&self.user, path, world));
        let cert = ["cert-file", "peer-cert-file"].map(|flag| text(flags, flag, world));
        let cert = if self.is_locked_out { [""; 2] } else { cert };
        let revocations = ["client-crl-file", "peer-crl-file"]
            .map(|flag| Revocations::read(flags.get(flag), world));
        let is_new = cert != self.cert || revocations != self.revocations;
        if is_new {
            self.revocations = revocations;
            self.cert = cert.map(str::to_owned);
        }
        is_new
    }

    /// Returns true if the member can read its private keys.
    pub fn has_keys(&self) -> bool {
        !self.is_locked_out
    }

    pub fn revocations(&self) -> &[Revocations] {
        &self.revocations
    }

    /// Returns true if a revocation list of this member rejects a certificate of `other`.
    pub fn has_revoked_any_of(&self, other: &TlsFiles) -> bool {
        self.revocations.iter().any(|list| other.cert.iter().any(|cert| list.reject(cert)))
    }

    pub fn for_clients(&self, now: i64) -> Side<'_> {
        self.side(0, now)
    }

    pub fn for_peers(&self, now: i64) -> Side<'_> {
        self.side(1, now)
    }

    fn side(&self, port: usize, now: i64) -> Side<'_> {
        let side = Side::client(&self.trusted_cas[port], &self.cert[port], now);
        Side {
            allowed_hostname: &self.allowed_hostnames[port],
            revocations: &self.revocations[port],
            ..side
        }
    }
}

fn text<'w>(flags: &BTreeMap<String, String>, flag: &str, world: &'w World) -> &'w str {
    flags.get(flag).and_then(|path| world.text(path)).unwrap_or_default()
}

/// The true time, and the clock skew of each machine.
#[derive(Clone, Default)]
pub(super) struct Clocks {
    /// The Unix time, or 0 in tests that set no time.
    pub now: i64,
    /// How many seconds each machine's clock is ahead, by machine name.
    pub ahead: BTreeMap<String, i64>,
}

impl Clocks {
    pub fn on(&self, machine: &str) -> i64 {
        self.now + self.ahead.get(machine).unwrap_or(&0)
    }
}
