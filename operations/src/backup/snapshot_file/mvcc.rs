//! Decodes the history of all keys, which etcd stores in the bucket `key`. Each entry maps a
//! revision to an `mvccpb.KeyValue`. (etcd: `server/storage/mvcc/revision.go`,
//! `api/mvccpb/kv.proto`)
//!
//! The fuzz target includes this file by its path, so it imports only `bolt` from this crate.

use std::io::{self, ErrorKind};

use prost::encoding::{WireType, decode_key, decode_varint};

use super::bolt::{Database, ReadAt};

/// The length of a revision: the main revision, `_` and the sub revision.
const REVISION_LEN: usize = 17;
/// Follows the revision at which a key was deleted.
const TOMBSTONE: &[u8] = b"t";

const KEY_FIELD: u32 = 1;
const VALUE_FIELD: u32 = 5;
const LEASE_FIELD: u32 = 6;

/// The position of a write in the history. It sorts like the writes.
pub(super) type Id = [u8; REVISION_LEN];

/// One write to a key, or its deletion. It has no `Debug`, because the value may be secret.
#[derive(Clone, Copy)]
pub struct Revision<'r> {
    /// The revision of the cluster, which all writes of one transaction share.
    pub number: u64,
    /// The key.
    pub key: &'r [u8],
    /// The value, or `None` if the key was deleted.
    pub value: Option<&'r [u8]>,
    /// True if the key is attached to a lease, and so expires unless a client keeps it alive.
    pub has_lease: bool,
}

/// Calls `visit` with each revision, oldest first, so the last one of a key is its current state.
/// Returns the size in bytes of the pages that hold them.
pub(super) fn scan(
    database: &Database<impl ReadAt>,
    mut visit: impl FnMut(Revision<'_>),
) -> io::Result<u64> {
    let bucket = database.bucket("key")?.ok_or_else(|| invalid("it has no `key` bucket"))?;
    let mut previous = [0; REVISION_LEN];
    database.scan(bucket, |id, record| {
        let (id, revision) = parse(id, record)?;
        // In another order, an old value would pass for the current one.
        if id < previous {
            return Err(invalid("its revisions are out of order"));
        }
        previous = id;
        if let Some(revision) = revision {
            visit(revision);
        }
        Ok(())
    })
}

/// Parses an entry of the bucket `key`. Returns its position, and the write unless it has none.
pub(super) fn parse<'r>(id: &[u8], record: &'r [u8]) -> io::Result<(Id, Option<Revision<'r>>)> {
    let (id, mark) = id.split_first_chunk().ok_or_else(|| invalid("it has an invalid revision"))?;
    // A restore raises the revision with an empty record, which stays until a later compaction.
    // (etcd: `unsafeBumpBucketsRevision` in `etcdutl/snapshot/v3_snapshot.go`)
    if record.is_empty() {
        return Ok((*id, None));
    }
    let mut revision =
        decode(number_in(id), record).ok_or_else(|| invalid("it has an invalid record"))?;
    if mark == TOMBSTONE {
        revision.value = None;
    }
    Ok((*id, Some(revision)))
}

/// Tells the key of an entry in the bucket `key` from those in other buckets.
pub(super) fn is_revision(id: &Id) -> bool {
    id[8] == b'_'
}

/// Returns the main revision with which an entry's key begins.
pub(super) fn number_in(id: &[u8]) -> u64 {
    id.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Decodes a `KeyValue` without copying it, which prost's generated code would do.
fn decode(main: u64, mut record: &[u8]) -> Option<Revision<'_>> {
    // Protobuf omits an empty value.
    let mut revision = Revision { number: main, key: &[], value: Some(&[]), has_lease: false };
    while !record.is_empty() {
        let (field, wire_type) = decode_key(&mut record).ok()?;
        let number = decode_varint(&mut record).ok()?;
        match wire_type {
            WireType::Varint if field == LEASE_FIELD => revision.has_lease = number != 0,
            WireType::Varint => {}
            WireType::LengthDelimited => {
                let (bytes, rest) = record.split_at_checked(number.try_into().ok()?)?;
                record = rest;
                match field {
                    KEY_FIELD => revision.key = bytes,
                    VALUE_FIELD => revision.value = Some(bytes),
                    _ => {}
                }
            }
            _ => return None,
        }
    }
    // etcd accepts no empty key.
    if revision.key.is_empty() { None } else { Some(revision) }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}
