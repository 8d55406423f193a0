//! Requests and responses of the etcd API: status, member list and health.
//!
//! IDs are converted to hex, to match `etcdctl` and etcd's logs.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use prost::Message;
use quorate_engine::quorum::{ClusterId, MemberId, MemberIds};
use quorate_engine::world::{Ask, FailureKind, Host, Query, Reply};
use quorate_transport::services::LIMIT;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Denial, Rejection, Rpc, etcdserverpb as pb};

/// Each API server keeps a key below this one, named after its advertised address.
/// (kubernetes, pkg/controlplane/reconcilers/lease.go)
const API_SERVER_LEASES: &str = "/registry/masterleases";
/// The timeout for hashing a database, which etcd recommends keeping below 8 GB.
const HASH_TIMEOUT: Duration = Duration::from_secs(300);
/// Completes a sentence about a member that knows of no leader.
pub const NO_LEADER: &str = "has no leader";
const NOT_ETCD: &str = "cannot be queried: the response is not from etcd";

/// Paths of the TLS files on a host that are used to connect to etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// The CA bundle that verifies the members' certificates.
    pub ca_file: String,
    /// The client certificate.
    pub cert_file: String,
    /// The client's private key.
    pub key_file: String,
    /// True if `ca_file` may vouch for a server that is not a member, as when any local user could
    /// have chosen it. The server then gets no password.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_untrusted_ca: bool,
}

/// The client URLs of a cluster, and the host from which requests are sent.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// The host from which requests are sent.
    pub host: Host,
    /// The client's TLS files on the host.
    pub credentials: Credentials,
    /// The client URLs of the members that may be asked.
    pub urls: BTreeSet<String>,
}

/// A read-only request to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// The status of the member.
    Status,
    /// A linearizable read, which requires quorum.
    Health,
    /// A read of the ConfigMap that `kubeadm init` creates.
    KubeadmConfig,
    /// The keys under which the API servers of Kubernetes announce their addresses.
    ApiServers,
    /// The number of keys that a client can read.
    KeyCount,
    /// The linearizable member list, which requires quorum.
    Members,
    /// The member's local copy of the member list, which may be stale.
    LocalMembers,
    /// A request that is denied unless the client has the role `root` or authentication is off.
    Permissions,
    /// The probe that members send to each other's peer URLs.
    PeerProbe,
    /// Prometheus metrics.
    Metrics,
    /// The hash of all keys up to a revision. The member reads its whole database to compute it.
    HashKv {
        /// The last revision to include, or 0 for the current one.
        revision: u64,
    },
}

/// A [`Call`] to the member at an endpoint, in [`Query::Api`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    /// What is asked.
    pub call: Call,
    /// The client URL of the member that is asked.
    pub endpoint: String,
    /// The client's TLS files on the host.
    pub credentials: Credentials,
}

/// The header of every response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The ID of the member's cluster.
    pub cluster_id: ClusterId,
    /// The ID of the member that responded.
    pub member_id: MemberId,
    /// The current revision of the key-value store.
    pub revision: u64,
}

/// The response to [`Call::Status`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The member that responded, and its revision.
    pub header: Header,
    /// The ID of the leader, or `None` if the member has no leader.
    pub leader: Option<MemberId>,
    /// The index of the last log entry that the member knows to be committed.
    pub raft_index: u64,
    /// The version of its binary, such as `3.6.17`.
    pub version: String,
    /// The storage version, such as `3.6.0`. Empty before etcd 3.6.
    pub storage_version: String,
    /// The target version of the downgrade in progress, which is empty if there is none.
    pub downgrade_info: pb::DowngradeInfo,
    /// The size of the database on disk, in bytes.
    pub db_size: u64,
    /// The size of the database that is in use, in bytes.
    pub db_size_in_use: u64,
    /// Errors, including alarms such as `memberID:1 alarm:NOSPACE `.
    pub errors: Vec<String>,
}

/// The response to [`Call::Members`] and [`Call::LocalMembers`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberList {
    /// The member that responded, and its revision.
    pub header: Header,
    /// The members, sorted by ID.
    pub members: Vec<ListedMember>,
}

/// The response to a `HashKV` request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataHash {
    /// The CRC-32C of all keys and values.
    pub hash: u32,
    /// The last revision that is included.
    pub revision: u64,
    /// The last compacted revision. Hashes are comparable only if this is equal.
    pub compact_revision: i64,
}

/// An entry in the member list.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedMember {
    /// The member's ID.
    pub id: MemberId,
    /// The member's name. Empty until its first start.
    pub name: String,
    /// The peer URLs. Only manually configured members have more than one.
    pub peer_urls: Vec<String>,
    /// The client URLs. Empty until the member's first start.
    pub client_urls: Vec<String>,
    /// True if the member is a non-voting learner.
    pub is_learner: bool,
}

impl Header {
    /// Returns the IDs of the member that responded.
    pub fn ids(&self) -> MemberIds {
        MemberIds { cluster_id: self.cluster_id.clone(), member_id: self.member_id.clone() }
    }
}

impl Status {
    /// Returns the target version of downgrade mode, such as `3.6.0`, if that mode is enabled.
    pub fn downgrade(&self) -> Option<&str> {
        Some(&*self.downgrade_info.target_version).filter(|target| !target.is_empty())
    }
}

impl ListedMember {
    /// Returns the first peer URL.
    pub fn peer_url(&self) -> &str {
        self.peer_urls.first().map_or("", String::as_str)
    }

    /// Returns the first client URL, or an empty string if the member has never started.
    pub fn client_url(&self) -> &str {
        self.client_urls.first().map_or("", String::as_str)
    }
}

impl Credentials {
    /// Returns the paths of kubeadm's `healthcheck-client` certificate and key.
    pub fn healthcheck(certificates_dir: &str) -> Self {
        let file = |name: &str| format!("{certificates_dir}/etcd/{name}");
        Self {
            ca_file: file("ca.crt"),
            cert_file: file("healthcheck-client.crt"),
            key_file: file("healthcheck-client.key"),
            has_untrusted_ca: false,
        }
    }

    /// Returns the credentials for requests to a former member, which never gets the password. It
    /// may have been removed because it was compromised, and the CA still vouches for it: a
    /// revocation does not apply to server certificates, and its host has the old CA file.
    pub fn for_former_member(self) -> Self {
        Self { has_untrusted_ca: true, ..self }
    }

    /// Builds a request from `host` to the member at `endpoint`.
    pub fn ask(&self, host: &Host, call: Call, endpoint: &str) -> Ask {
        let request =
            json!(Request { call, endpoint: endpoint.to_owned(), credentials: self.clone() });
        Ask { host: host.clone(), query: Query::Api { request } }
    }
}

impl Call {
    /// Returns the gRPC request, or as the error the path of a call that uses plain HTTP.
    pub fn rpc(self) -> Result<Rpc, &'static str> {
        Ok(match self {
            Call::Status => Rpc::Status,
            // The key that `etcdctl endpoint health` reads.
            Call::Health => {
                Rpc::Range(pb::RangeRequest { key: b"health".into(), ..Default::default() })
            }
            Call::KubeadmConfig => Rpc::Range(pb::RangeRequest {
                key: b"/registry/configmaps/kube-system/kubeadm-config".into(),
                ..Default::default()
            }),
            Call::ApiServers => Rpc::Range(pb::RangeRequest {
                key: format!("{API_SERVER_LEASES}/").into(),
                range_end: format!("{API_SERVER_LEASES}0").into(),
                ..Default::default()
            }),
            // This range is all keys. The count in the response ignores the limit.
            Call::KeyCount => Rpc::Range(pb::RangeRequest {
                key: vec![0],
                range_end: vec![0],
                limit: 1,
                keys_only: true,
            }),
            Call::Members => Rpc::MemberList(pb::MemberListRequest { linearizable: true }),
            Call::LocalMembers => Rpc::MemberList(pb::MemberListRequest { linearizable: false }),
            Call::HashKv { revision } => {
                Rpc::HashKv(pb::HashKvRequest { revision: revision.cast_signed() })
            }
            Call::Permissions => Rpc::PERMISSIONS,
            Call::PeerProbe => return Err("/raft/probing"),
            Call::Metrics => return Err("/metrics"),
        })
    }

    /// Returns the response timeout.
    pub(crate) fn timeout(self) -> Duration {
        match self {
            Call::HashKv { .. } => HASH_TIMEOUT,
            _ => LIMIT,
        }
    }
}

/// Parses the response to [`Call::Status`].
///
/// # Errors
/// The request failed. In all these parsers, the error is worded to follow the member's name.
pub fn status(reply: Option<&Reply>) -> Result<Status, String> {
    let status: pb::StatusResponse = read(reply)?;
    Ok(Status {
        header: Header::of(status.header)?,
        leader: (status.leader != 0).then(|| hex(status.leader).into()),
        raft_index: status.raft_index,
        version: status.version,
        storage_version: status.storage_version,
        downgrade_info: status.downgrade_info.unwrap_or_default(),
        db_size: unsigned(status.db_size),
        db_size_in_use: unsigned(status.db_size_in_use),
        errors: status.errors,
    })
}

/// Parses the response to [`Call::KubeadmConfig`].
///
/// # Errors
/// The request failed.
pub fn has_key(reply: Option<&Reply>) -> Result<bool, String> {
    read(reply).map(|range: pb::RangeResponse| range.count > 0)
}

/// Parses the response to [`Call::KeyCount`].
///
/// # Errors
/// The request failed.
pub fn key_count(reply: Option<&Reply>) -> Result<u64, String> {
    read(reply).map(|range: pb::RangeResponse| unsigned(range.count))
}

/// Parses the response to [`Call::ApiServers`].
///
/// # Errors
/// The request failed.
pub fn api_servers(reply: Option<&Reply>) -> Result<Vec<IpAddr>, String> {
    let range: pb::RangeResponse = read(reply)?;
    let address = |key: &[u8]| str::from_utf8(key).ok()?.rsplit('/').next()?.parse().ok();
    Ok(range.kvs.iter().filter_map(|entry| address(&entry.key)).collect())
}

/// Parses the response to [`Call::HashKv`] for this revision.
///
/// # Errors
/// The request failed.
pub fn data_hash(reply: Option<&Reply>, revision: u64) -> Result<DataHash, String> {
    let pb::HashKvResponse { header, hash, compact_revision } = read(reply)?;
    let current = Header::of(header)?.revision;
    Ok(DataHash {
        hash,
        revision: if revision == 0 { current } else { revision },
        compact_revision,
    })
}

/// Parses the response to [`Call::Members`] or [`Call::LocalMembers`].
///
/// # Errors
/// The request failed.
pub fn members(reply: Option<&Reply>) -> Result<MemberList, String> {
    let list: pb::MemberListResponse = read(reply)?;
    let listed = |member: pb::MemberMessage| ListedMember {
        id: hex(member.id).into(),
        name: member.name,
        peer_urls: member.peer_ur_ls,
        client_urls: member.client_ur_ls,
        is_learner: member.is_learner,
    };
    let mut members: Vec<ListedMember> = list.members.into_iter().map(listed).collect();
    members.sort();
    Ok(MemberList { header: Header::of(list.header)?, members })
}

/// Parses the response to [`Call::Health`]. etcd checks the permission to read only after it has
/// confirmed quorum, so a denial counts as healthy. So does a learner, which serves no such read:
/// the caller must check that it has a leader.
///
/// # Errors
/// The read failed.
pub fn health(reply: Option<&Reply>) -> Result<(), String> {
    match reply.and_then(Rejection::of) {
        Some(Rejection::Denied(_) | Rejection::Learner) => Ok(()),
        _ => Header::of(read::<AnyResponse>(reply)?.header).map(|_| ()),
    }
}

/// A response of any type, without its other fields.
#[derive(Message)]
struct AnyResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<pb::ResponseHeader>,
}

/// Returns the header of a successful response, which is the first field of every response.
pub(crate) fn header(reply: Option<&Reply>) -> Option<Header> {
    Header::of(read::<AnyResponse>(reply).ok()?.header).ok()
}

/// Classifies a reply that a parser in this module has not accepted.
pub(crate) fn failure_kind(reply: &Reply) -> FailureKind {
    match reply {
        Reply::Failed(failure) => failure.kind,
        _ if Denial::of(reply).is_some() => FailureKind::AccessDenied,
        _ => FailureKind::Other,
    }
}

/// Returns the body of a successful response.
///
/// # Errors
/// The request failed. The error is etcd's own message, if there is one.
pub fn success_body(reply: &Reply) -> Result<&[u8], String> {
    match reply {
        Reply::Message(body) | Reply::Http { status: 200, body } => Ok(body),
        Reply::Http { status, .. } => Err(format!("unexpected HTTP status {status}")),
        Reply::Rejected { message, .. } => Err(message.clone()),
        Reply::Failed(failure) => Err(failure.message.clone()),
        _ => Err("no response".to_owned()),
    }
}

pub(super) fn read<T: Message + Default>(reply: Option<&Reply>) -> Result<T, String> {
    let Some(reply) = reply.filter(|reply| **reply != Reply::Absent) else {
        return Err("is unreachable".to_owned());
    };
    if let Some(denial) = Denial::of(reply) {
        return Err(format!("denies access: {denial}"));
    }
    if Rejection::of(reply) == Some(Rejection::Learner) {
        return Err("is a learner, so the query needs a voting member".to_owned());
    }
    let body = success_body(reply).map_err(|why| format!("cannot be queried: {why}"))?;
    T::decode(body).map_err(|_| NOT_ETCD.to_owned())
}

impl Header {
    fn of(header: Option<pb::ResponseHeader>) -> Result<Header, String> {
        let pb::ResponseHeader { cluster_id, member_id, revision } = header.ok_or(NOT_ETCD)?;
        Ok(Header {
            cluster_id: hex(cluster_id).into(),
            member_id: hex(member_id).into(),
            revision: unsigned(revision),
        })
    }
}

/// Converts a hex ID to the number that etcd's API expects.
pub fn numeric_id(id: &str) -> u64 {
    u64::from_str_radix(id, 16).unwrap_or_default()
}

fn hex(id: u64) -> String {
    format!("{id:x}")
}

fn unsigned(number: i64) -> u64 {
    number.try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::super::replies::rejected;
    use super::*;

    #[test]
    fn a_member_without_a_leader_reports_leader_0() {
        let alone = Status::new(Header::new("c", "a", 1), None, "3.4.23");
        assert_eq!(status(Some(&alone.clone().reply())), Ok(alone));
    }

    #[test]
    fn health_reports_errors() {
        let health = |reply: Reply| health(Some(&reply));
        let late = rejected(Code::Unavailable, "etcdserver: request timed out");
        assert!(health(late).unwrap_err().ends_with("etcdserver: request timed out"));
        assert!(health(rejected(Code::PermissionDenied, "etcdserver: permission denied")).is_ok());
        for body in [&b"<html>"[..], b""] {
            assert_eq!(health(Reply::Message(body.into())).unwrap_err(), NOT_ETCD);
        }
        // This error comes from the transport, not from etcd.
        assert!(health(Reply::failed("permission denied")).is_err());
    }
}
