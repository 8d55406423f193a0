//! Saves, lists, downloads and verifies etcd snapshots.

pub mod bucket;
pub mod dating;
pub mod download;
pub mod latest;
pub mod list;
#[cfg(feature = "remote-state")]
mod listing_filter;
pub mod manifest;
pub mod save;
pub mod snapshot_file;
pub mod source;
pub mod verify;
