//! The gRPC methods that Quorate calls, as defined in etcd's `api/etcdserverpb/rpc.proto`.

use prost::Message as _;

use super::etcdserverpb as pb;

/// A gRPC method and its request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Rpc {
    Range(pb::RangeRequest),
    Compact(pb::CompactionRequest),
    MemberAdd(pb::MemberAddRequest),
    MemberRemove(pb::MemberRemoveRequest),
    MemberUpdate(pb::MemberUpdateRequest),
    MemberList(pb::MemberListRequest),
    MemberPromote(pb::MemberPromoteRequest),
    Alarm(pb::AlarmRequest),
    Status,
    Defragment,
    HashKv(pb::HashKvRequest),
    Snapshot,
    MoveLeader(pb::MoveLeaderRequest),
    Downgrade(pb::DowngradeRequest),
}

impl Rpc {
    /// Tests for the role `root`. etcd checks it first, and then rejects the future revision
    /// without reading any data. The request needs no quorum.
    pub const PERMISSIONS: Rpc = Rpc::HashKv(pb::HashKvRequest { revision: i64::MAX });

    /// Returns the path of the method and the encoded request.
    pub fn encode(&self) -> (&'static str, Vec<u8>) {
        match self {
            Rpc::Range(it) => ("/etcdserverpb.KV/Range", it.encode_to_vec()),
            Rpc::Compact(it) => ("/etcdserverpb.KV/Compact", it.encode_to_vec()),
            Rpc::MemberAdd(it) => ("/etcdserverpb.Cluster/MemberAdd", it.encode_to_vec()),
            Rpc::MemberRemove(it) => ("/etcdserverpb.Cluster/MemberRemove", it.encode_to_vec()),
            Rpc::MemberUpdate(it) => ("/etcdserverpb.Cluster/MemberUpdate", it.encode_to_vec()),
            Rpc::MemberList(it) => ("/etcdserverpb.Cluster/MemberList", it.encode_to_vec()),
            Rpc::MemberPromote(it) => ("/etcdserverpb.Cluster/MemberPromote", it.encode_to_vec()),
            Rpc::Alarm(it) => ("/etcdserverpb.Maintenance/Alarm", it.encode_to_vec()),
            Rpc::Status => ("/etcdserverpb.Maintenance/Status", Vec::new()),
            Rpc::Defragment => ("/etcdserverpb.Maintenance/Defragment", Vec::new()),
            Rpc::HashKv(it) => ("/etcdserverpb.Maintenance/HashKV", it.encode_to_vec()),
            Rpc::Snapshot => ("/etcdserverpb.Maintenance/Snapshot", Vec::new()),
            Rpc::MoveLeader(it) => ("/etcdserverpb.Maintenance/MoveLeader", it.encode_to_vec()),
            Rpc::Downgrade(it) => ("/etcdserverpb.Maintenance/Downgrade", it.encode_to_vec()),
        }
    }
}
