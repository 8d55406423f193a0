//! Saves, lists, downloads and verifies etcd snapshots.

pub mod archive;
pub mod bucket;
pub mod dating;
pub mod download;
pub mod latest;
pub mod list;
#[cfg(feature = "remote-state")]
mod listing_filter;
pub mod local;
pub mod manifest;
pub mod save;
pub mod snapshot_file;
pub mod source;
pub mod verify;

/// What a restore adds to the highest known revision, to cover writes that clients saw but no
/// reachable member reports. See `op-guide/recovery` in the etcd docs.
pub(crate) const REVISION_MARGIN: u64 = 1_000_000_000;
