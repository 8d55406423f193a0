//! Identifies and probes an etcd member by its URLs, its data directory and its responses.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::{MemberIdentity, MemberIds, MemberKey, MemberView, ProbeResult};
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Ask, Host, Query, Reply, WantContent};

use super::exchange;
use super::member_state::{Location, MemberState};
use crate::advice::{Advice, rebuild_command};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::runner;
use crate::etcd::runner::stacked::is_stacked;
use crate::etcd::runner::systemd::Certificates;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::spec::network::url;
use crate::etcd_api::view::{cluster_version, metric};
use crate::etcd_api::{Credentials, failure_kind};
use crate::host::files;
use crate::kube_formats::release::CERTIFICATES_DIR;
use crate::tls::bundle;

/// Returns the key that identifies a member, or `None` if its attributes are unknown.
pub(crate) fn member_key(object: &Value) -> Option<MemberKey> {
    let name = Inputs::of(object).name()?;
    let (address, network) = member::network(object).ok()?;
    let port = member::ports(object).ok()?.peer;
    let peer_url = |host: &str| Text::from(url(host, port));
    // Some addresses may not be known yet.
    let peers = attrs::text_map(object, Names::<Inputs>::cluster).into_iter();
    let peers = peers.map(|(name, host)| (name.into(), peer_url(&host))).collect();
    Some(MemberKey { name: name.into(), peer_url: peer_url(&network.peer_host(address)), peers })
}

/// Returns the identity of a member object in the state, without its recorded IDs.
pub(crate) fn identity(object: &Value) -> MemberIdentity {
    let Some(key) = member_key(object) else { return MemberIdentity::default() };
    MemberIdentity { name: key.name, existing_url: Some(key.peer_url), ..MemberIdentity::default() }
}

/// Returns where a member runs, or `None` if that is unknown.
pub fn location(object: &Value) -> Option<Location> {
    let endpoint = if files::is_on_directory_host(object) { None } else { client_url(object) };
    Some(Location {
        host: attrs::host(object).ok()?,
        endpoints: endpoint.into_iter().collect(),
        credentials: credentials(object),
        data_dir: member::data_dir(object).ok()?,
        wal_dir: runner::wal_path(object).ok(),
    })
}

/// Queries a member's metrics from its own host.
pub(crate) fn ask_for_metrics(object: &Value) -> Option<Ask> {
    let health = Lifecycle::of(object).health_url()?;
    let url = format!("{}/metrics", health.strip_suffix("/health")?);
    Some(Ask { host: attrs::host(object).ok()?, query: Query::Http { url } })
}

/// Reads a member's condition. `initial_size` is the number of initial members that it was
/// bootstrapped with, including itself, if known.
pub(crate) fn read(
    object: &Value,
    location: &Location,
    initial_size: Option<usize>,
    ask: &mut exchange::Ask<'_>,
) -> (ProbeResult, MemberState) {
    let evidence = Evidence::read(object, location, ask);
    let result = evidence.conclude(initial_size);
    (result, evidence.state)
}

/// Everything that a host reports in a probe of its member.
struct Evidence {
    state: MemberState,
    /// True if the data directory only has what etcd creates when it starts without its data.
    has_empty_data: bool,
    /// The member's CA bundle.
    ca_file: Option<Reply>,
    /// The reply of the metrics listener, unless the member is stopped.
    metrics: Option<Reply>,
    /// The IDs in the write-ahead log.
    ids_of_data: Option<MemberIds>,
}

impl Evidence {
    fn read(object: &Value, location: &Location, ask: &mut exchange::Ask<'_>) -> Evidence {
        let state = MemberState::read(location, ask);
        let has_empty_data = location.has_empty_data(ask);
        let mut ca_file = None;
        let mut metrics = None;
        if !location.endpoints.is_empty() {
            let path = location.credentials.ca_file.clone();
            ca_file = Some(ask(Query::File { path, content: WantContent::Always }));
            metrics = ask_for_metrics(object).map(|request| ask(request.query));
        }
        // Metrics are served without authentication on loopback, as kubeadm's probes need. Any
        // local user can listen there while the member is stopped, so they are ignored if the host
        // reports that no process locks its database.
        if state.is_stopped {
            metrics = None;
        }
        let ids_of_data = location.id_of_data(ask);
        Evidence { state, has_empty_data, ca_file, metrics, ids_of_data }
    }

    /// Decides the member's condition. Each case relies on the earlier ones not applying.
    fn conclude(&self, initial_size: Option<usize>) -> ProbeResult {
        let metrics = self.metrics.as_ref();
        let why = match self.state.api.view() {
            Ok(view) => {
                let cluster_version = cluster_version(metrics).unwrap_or_default();
                return ProbeResult::Responding(MemberView { cluster_version, ..view });
            }
            Err(why) => why,
        };
        // A bare mount point looks like lost data, although the disk still has it.
        if let Some(path) = &self.state.missing_mount {
            return ProbeResult::Unmounted(path.as_str().into());
        }
        if !self.state.has_data {
            return ProbeResult::NoData;
        }
        // A start without data leaves a `member` directory behind, which holds nothing.
        if self.has_empty_data && self.is_silent() {
            return ProbeResult::NoData;
        }
        // Whatever answers on the ports of a stopped member is not that member.
        if self.state.is_stopped {
            return ProbeResult::Down(self.ids_of_data.clone());
        }
        if initial_size.is_some_and(|size| never_had_a_quorum(size, metrics)) {
            return ProbeResult::WaitingForPeers;
        }
        self.conclude_from_failed_query(&why)
    }

    /// Decides whether a member that has data, but returned no status, is running. One that is
    /// wrongly taken to be down would be restarted although quorum may depend on it.
    fn conclude_from_failed_query(&self, why: &str) -> ProbeResult {
        let running = |has_leader| {
            let ca_file = if self.metrics.is_some() { self.ca_file.as_ref() } else { None };
            let trusted_until = trusted_until(ca_file);
            let kind = failure_kind(&self.state.api.status_reply);
            ProbeResult::QueryFailed { kind, why: why.into(), trusted_until, has_leader }
        };
        let has_leader = self.has_leader();
        // It still votes even if it rejects queries, as it does with an expired certificate.
        if has_leader == Some(true) {
            return running(true);
        }
        if is_from_server(&self.state.api.status_reply) {
            // Without metrics the member's state is unknown, so assume that it votes.
            return running(has_leader.unwrap_or(true));
        }
        // A stopped member refuses connections, whereas a slow member still votes.
        let is_slow = matches!(self.metrics, Some(Reply::Failed(_)));
        if is_slow {
            return running(false);
        }
        ProbeResult::Down(self.ids_of_data.clone())
    }

    /// Returns whether the member has a leader according to its metrics, or `None` without them.
    fn has_leader(&self) -> Option<bool> {
        metric(self.metrics.as_ref(), "etcd_server_has_leader").map(|gauge| gauge == 1.0)
    }

    /// Returns true if the client port is closed, and the metrics show no leader either.
    fn is_silent(&self) -> bool {
        self.state.api.status_reply == Reply::Absent && self.has_leader() != Some(true)
    }
}

/// Returns true if a reply shows that a member runs: a response, a gRPC error, a TLS alert or an
/// expired certificate. A member that is waiting for quorum after startup sends none of these.
pub fn is_from_server(reply: &Reply) -> bool {
    match reply {
        Reply::Failed(failure) => failure.kind.is_certificate_error(),
        other => matches!(other, Reply::Message(_) | Reply::Rejected { .. }),
    }
}

/// Returns true if the metrics show that a member has never seen a leader: it has applied only the
/// entries that add the initial members, and holds no keys. A new leader appends an entry first,
/// and a restarted member reapplies everything it knows to be committed. Returns false when in
/// doubt.
fn never_had_a_quorum(initial_size: usize, metrics: Option<&Reply>) -> bool {
    let value = |name: &str| metric(metrics, name);
    value("etcd_server_has_leader") == Some(0.0)
        && value("etcd_server_leader_changes_seen_total") == Some(0.0)
        && value("etcd_server_proposals_applied_total") == Some(initial_size as f64)
        && value("etcd_debugging_mvcc_keys_total") == Some(0.0)
}

/// Returns the latest expiry of the CAs in a file. An unreadable file counts as valid, since
/// members may be running with it.
fn trusted_until(ca_file: Option<&Reply>) -> i64 {
    let Some(Reply::File(file)) = ca_file else { return i64::MAX };
    let text = String::from_utf8_lossy(file.content.as_deref().unwrap_or_default());
    bundle::latest_expiry(&text).unwrap_or(i64::MAX)
}

/// Returns the TLS files used to query etcd from the member's host. Without a health check
/// certificate, this is the peer or the server certificate, as `query_with_peer_cert` selects.
pub fn credentials(object: &Value) -> Credentials {
    let certificates = Certificates::of(object);
    // An adopted server certificate often lacks `clientAuth`, so the peer certificate is preferred
    // if both have the same CA.
    let prefers_peer_cert = certificates.query_with_peer_cert() == Some(true);
    let (cert_file, key_file) = match (certificates.peer_cert_file(), certificates.peer_key_file())
    {
        (Some(cert_file), Some(key_file)) if prefers_peer_cert => (Some(cert_file), Some(key_file)),
        _ => (certificates.cert_file(), certificates.key_file()),
    };
    if !is_stacked(object)
        && let Some(ca_file) = certificates.ca_file()
        && let Some(cert_file) = cert_file
        && let Some(key_file) = key_file
    {
        return Credentials { ca_file, cert_file, key_file, has_untrusted_ca: false };
    }
    let dir = Inputs::of(object).certificates_dir();
    Credentials::healthcheck(dir.as_deref().unwrap_or(CERTIFICATES_DIR))
}

/// Returns the TLS files that a member uses with its peers, if its flags are known.
pub(crate) fn peer_credentials(object: &Value) -> Option<Credentials> {
    peer_credentials_in(runner::flags_of(object))
}

/// Returns the TLS files that a member with these flags uses with its peers.
pub fn peer_credentials_in(mut flags: runner::Flags) -> Option<Credentials> {
    Some(Credentials {
        ca_file: flags.remove("peer-trusted-ca-file")?,
        cert_file: flags.remove("peer-cert-file")?,
        key_file: flags.remove("peer-key-file")?,
        has_untrusted_ca: false,
    })
}

/// Returns a member's client URL, even before the member is created.
pub(crate) fn client_url(object: &Value) -> Option<String> {
    Lifecycle::of(object).client_url().or_else(|| {
        let (address, network) = member::network(object).ok()?;
        Some(url(&network.client_host(address), member::ports(object).ok()?.client))
    })
}

/// Returns the error for a change of a member whose file system is not mounted at `path`.
pub fn missing_data_mount(name: &str, path: &str, host: &Host) -> Diagnostic {
    let detail = format!(
        "The data of {name} belongs on the file system at {path}, which is not mounted on {host}. \
         Nothing was changed."
    );
    let help = format!(
        "Run `mount {path}` on {host}, and plan again. If the disk is permanently lost, mount a new \
         one there, or remove the entry from /etc/fstab and replace the member."
    );
    Diagnostic::error("Data mount is missing", detail).help(help)
}

/// Returns the finding for a member that has exited, with its last log message.
pub(crate) fn exited(
    name: &str,
    addr: Option<&InstanceAddr>,
    last_message: &str,
    advice: Option<&Advice>,
) -> Diagnostic {
    let detail = format!("{name} is no longer running. {last_message}.");
    let finding = Diagnostic::finding("etcd member has exited", detail);
    finding.maybe_help(advice.map(|advice| match advice {
        Advice::DamagedData => advice.help() + rebuild_command(addr),
        _ => advice.help(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_count_only_while_the_database_is_locked() {
        let probe = |holders: &[u32], has_leader: u8| {
            let text = format!(
                "etcd_server_has_leader {has_leader}\netcd_server_leader_changes_seen_total 0\n\
                 etcd_server_proposals_applied_total 3\netcd_debugging_mvcc_keys_total 0\n"
            );
            let object = Value::object([
                ("host", crate::testing::host_value("a")),
                ("data_dir", "/data".into()),
                ("client_url", "https://a:2379".into()),
                ("health_url", "http://a:2381/health".into()),
            ]);
            let mut ask = |query| match query {
                Query::RaftLog { .. } | Query::Directory { .. } => Reply::Done,
                Query::Http { .. } => Reply::Http { status: 200, body: text.as_bytes().into() },
                Query::Locked { .. } => Reply::Processes(holders.to_vec()),
                _ => Reply::Absent,
            };
            read(&object, &location(&object).unwrap(), Some(3), &mut ask).0
        };
        assert_eq!(probe(&[7], 0), ProbeResult::WaitingForPeers);
        assert!(probe(&[7], 1).has_leader());
        assert_eq!(
            [probe(&[], 0), probe(&[], 1)],
            [ProbeResult::Down(None), ProbeResult::Down(None)]
        );
    }

    #[test]
    fn never_had_quorum_requires_no_leader_ever() {
        let metrics = |leader: u8, seen: u8, applied: &str, keys: u8| {
            let text = format!(
                "# TYPE etcd_server_has_leader gauge\netcd_server_has_leader {leader}\n\
                 etcd_server_leader_changes_seen_total {seen}\n\
                 etcd_server_proposals_applied_total {applied}\netcd_debugging_mvcc_keys_total {keys}\n"
            );
            Reply::Http { status: 200, body: text.into_bytes().into() }
        };
        for (reply, expected) in [
            (metrics(0, 0, "3", 0), true),
            (metrics(1, 1, "9", 0), false),
            // The member lost its leader, or has restarted since it had one.
            (metrics(0, 1, "9", 0), false),
            (metrics(0, 0, "9", 0), false),
            (metrics(0, 0, "1.2e+06", 0), false),
            (metrics(0, 0, "0", 0), false),
            (metrics(0, 0, "3", 1), false),
            (Reply::Http { status: 200, body: b"".as_slice().into() }, false),
            (Reply::Absent, false),
        ] {
            assert_eq!(never_had_a_quorum(3, Some(&reply)), expected, "{reply:?}");
        }
    }
}
