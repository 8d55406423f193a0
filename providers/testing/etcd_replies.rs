//! Encodes etcd's responses, for the simulator and for unit tests. IDs are given in hex.

use prost::Message;
use quorate_engine::world::Reply;
use tonic::Code;

use super::etcdserverpb as pb;
use super::{Header, ListedMember, MemberList, Status, numeric_id};

fn reply(message: &impl Message) -> Reply {
    Reply::Message(message.encode_to_vec().into())
}

/// Returns an error status.
pub fn rejected(code: Code, message: &str) -> Reply {
    Reply::Rejected { code: code.into(), message: message.to_owned(), user: String::new() }
}

impl Header {
    /// Returns the header of a response, from hexadecimal IDs.
    pub fn new(cluster_id: &str, member_id: &str, revision: u64) -> Header {
        Header { cluster_id: cluster_id.into(), member_id: member_id.into(), revision }
    }

    /// Returns the response to a read.
    pub fn reply(&self) -> Reply {
        reply(&pb::RangeResponse { header: self.encode(), ..Default::default() })
    }

    fn encode(&self) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader {
            cluster_id: numeric_id(&self.cluster_id),
            member_id: numeric_id(&self.member_id),
            revision: self.revision.cast_signed(),
        })
    }
}

impl Status {
    /// Returns the status of a member with an empty database and no errors.
    pub fn new(header: Header, leader: Option<&str>, version: &str) -> Status {
        Status {
            header,
            leader: leader.map(Into::into),
            version: version.to_owned(),
            storage_version: String::new(),
            downgrade_info: pb::DowngradeInfo::default(),
            raft_index: 0,
            db_size: 0,
            db_size_in_use: 0,
            errors: Vec::new(),
        }
    }

    /// Returns the status as etcd sends it.
    pub fn reply(self) -> Reply {
        reply(&pb::StatusResponse {
            header: self.header.encode(),
            version: self.version,
            raft_index: self.raft_index,
            db_size: self.db_size.cast_signed(),
            leader: self.leader.as_deref().map_or(0, numeric_id),
            errors: self.errors,
            db_size_in_use: self.db_size_in_use.cast_signed(),
            storage_version: self.storage_version,
            downgrade_info: Some(self.downgrade_info),
        })
    }
}

impl MemberList {
    /// Returns the member list as etcd sends it.
    pub fn reply(self) -> Reply {
        let encode = |member: ListedMember| pb::MemberMessage {
            id: numeric_id(&member.id),
            name: member.name,
            peer_ur_ls: member.peer_urls,
            client_ur_ls: member.client_urls,
            is_learner: member.is_learner,
        };
        let members = self.members.into_iter().map(encode).collect();
        reply(&pb::MemberListResponse { header: self.header.encode(), members })
    }
}
