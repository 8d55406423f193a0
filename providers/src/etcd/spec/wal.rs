//! Reads a member's IDs from its write-ahead log, so that a stopped member can be identified.

use prost::Message;
use quorate_engine::quorum::MemberIds;

/// `walpb.Record`, whose data is a message if its type is `MetadataType`.
#[derive(Message)]
struct Record {
    #[prost(message, optional, tag = "3")]
    data: Option<Metadata>,
}

/// `etcdserverpb.Metadata`.
#[derive(Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    node_id: u64,
    #[prost(uint64, tag = "2")]
    cluster_id: u64,
}

/// Returns the IDs in the first 64 bytes of a WAL file. Every file begins with a checksum record of
/// 16 bytes, the length of the next record in 8, and the metadata (etcd: `wal.Create`, `WAL.cut`).
pub(crate) fn member_id(head: &[u8]) -> Option<MemberIds> {
    let record = head.get(24..24 + usize::from(*head.get(16)?))?;
    let Metadata { node_id, cluster_id } = Record::decode(record).ok()?.data?;
    Some(MemberIds {
        cluster_id: format!("{cluster_id:x}").into(),
        member_id: format!("{node_id:x}").into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// etcd 3.4.23 and 3.7.4 both write this when they start without any flags.
    const HEAD: &[u8] = b"\x04\0\0\0\0\0\0\x84\x08\x04\x10\0\0\0\0\0\x20\0\0\0\0\0\0\0\
        \x08\x01\x10\xbb\x81\xc7\xfc\x05\x1a\x16\x08\xcd\xd2\x91\x8b\xd2\xb8\x81\xcf\x8e\x01\
        \x10\xb2\x98\xea\xf1\x94\x83\x86\xfc\xcd\x01";

    #[test]
    fn ids_are_read_only_from_a_complete_record() {
        let id = member_id(HEAD).unwrap();
        assert_eq!([&*id.member_id, &*id.cluster_id], ["8e9e05c52164694d", "cdf818194e3a8c32"]);
        assert!((0..HEAD.len()).all(|length| member_id(&HEAD[..length]).is_none()));
        assert_eq!(member_id(&[0; 64]), None);
    }
}
