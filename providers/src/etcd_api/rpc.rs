//! The gRPC methods that Quorate calls, as defined in etcd's `api/etcdserverpb/rpc.proto`.
//!
//! The prost code is generated from an excerpt of that file and checked in, so that the build needs
//! no `protoc`.

use prost::Message as _;

use super::etcdserverpb as pb;

/// A gRPC method and its request.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the variants are the methods of rpc.proto")]
pub enum Rpc {
    Range(pb::RangeRequest),
    DeleteRange(pb::DeleteRangeRequest),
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
    /// without reading any data. The request needs no quorum and writes nothing, whereas `UserGet`
    /// and `AuthStatus` go through Raft.
    pub const PERMISSIONS: Rpc = Rpc::HashKv(pb::HashKvRequest { revision: i64::MAX });

    /// Returns the path of the method and the encoded request.
    pub fn encode(&self) -> (&'static str, Vec<u8>) {
        match self {
            Rpc::Range(request) => ("/etcdserverpb.KV/Range", request.encode_to_vec()),
            Rpc::DeleteRange(request) => ("/etcdserverpb.KV/DeleteRange", request.encode_to_vec()),
            Rpc::Compact(request) => ("/etcdserverpb.KV/Compact", request.encode_to_vec()),
            Rpc::MemberAdd(request) => ("/etcdserverpb.Cluster/MemberAdd", request.encode_to_vec()),
            Rpc::MemberRemove(request) => {
                ("/etcdserverpb.Cluster/MemberRemove", request.encode_to_vec())
            }
            Rpc::MemberUpdate(request) => {
                ("/etcdserverpb.Cluster/MemberUpdate", request.encode_to_vec())
            }
            Rpc::MemberList(request) => {
                ("/etcdserverpb.Cluster/MemberList", request.encode_to_vec())
            }
            Rpc::MemberPromote(request) => {
                ("/etcdserverpb.Cluster/MemberPromote", request.encode_to_vec())
            }
            Rpc::Alarm(request) => ("/etcdserverpb.Maintenance/Alarm", request.encode_to_vec()),
            Rpc::Status => ("/etcdserverpb.Maintenance/Status", Vec::new()),
            Rpc::Defragment => ("/etcdserverpb.Maintenance/Defragment", Vec::new()),
            Rpc::HashKv(request) => ("/etcdserverpb.Maintenance/HashKV", request.encode_to_vec()),
            Rpc::Snapshot => ("/etcdserverpb.Maintenance/Snapshot", Vec::new()),
            Rpc::MoveLeader(request) => {
                ("/etcdserverpb.Maintenance/MoveLeader", request.encode_to_vec())
            }
            Rpc::Downgrade(request) => {
                ("/etcdserverpb.Maintenance/Downgrade", request.encode_to_vec())
            }
        }
    }
}
