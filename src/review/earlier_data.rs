//! Describes what an earlier cluster has left on the hosts of a new one.

use std::path::Path;

use quorate_engine::advice::{Argument, Quorate, help};
use quorate_engine::provider::host_checks::EarlierData;
use quorate_operations::backup::snapshot_file::timestamp_in_name;

use crate::wording::invocation::Invocation;
use crate::wording::text::count;

/// Returns the lines of the summary: what each host has, and how to restore it.
pub fn lines(hosts: &[EarlierData], invocation: &Invocation) -> Vec<String> {
    if hosts.is_empty() {
        return Vec::new();
    }
    let mut lines = Vec::new();
    for EarlierData { host, set_aside, snapshots, .. } in hosts {
        if let Some(newest) = set_aside.last() {
            lines.push(format!("{host} has the data of an earlier cluster in {newest}"));
        }
        if let Some(newest) = snapshots.last() {
            let snapshots = count(snapshots.len(), "snapshot");
            lines.push(format!("{host} has {snapshots}, most recently {newest}"));
        }
    }
    lines.push(
        "The new cluster starts empty. To bring the earlier one back, do not apply this plan. \
         Check which snapshot is right, and restore it:"
            .to_owned(),
    );
    let snapshot = newest_snapshot(hosts).map_or("SNAPSHOT".into(), Argument::Address);
    lines.push(invocation.text(help!("  {}", Quorate::Restore.with(snapshot))));
    lines
}

/// Returns the newest snapshot of all hosts as `HOST:PATH`.
fn newest_snapshot(hosts: &[EarlierData]) -> Option<String> {
    let newest = hosts.iter().filter_map(|found| Some((&found.host, found.snapshots.last()?)));
    let (host, path) = newest.max_by_key(|(_, path)| timestamp_in_name(Path::new(path)))?;
    Some(format!("{host}:{path}"))
}
