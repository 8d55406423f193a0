//! Measures the disks on which a plan gives an existing member new data.
//!
//! A member that moves or is rebuilt leaves the cluster before it writes that data. If the disk
//! were too small, the cluster would be left with one member fewer.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::quorum::MemberChangeKind;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply};
use quorate_providers::etcd::plan::preflight::{MIN_FREE_BYTES, lack_of_space};
use quorate_providers::etcd::spec::{data_dir, member};
use quorate_providers::etcd::topology::exchange::{Ask, in_one_round_trip};
use quorate_providers::etcd::topology::probe;
use quorate_providers::etcd_api::{self, Call};
use quorate_providers::host::files;

/// Returns an error if a data or WAL directory that an existing member starts to fill is on a disk
/// without enough space. `host` is the member's host after the plan.
pub(super) async fn check(
    look: &dyn Look,
    host: &Host,
    member: &Proposed<'_>,
) -> Option<Diagnostic> {
    let before = member.before?;
    let changes_host = files::is_moved(before, member.after);
    let mut new_dirs = member::storage_dirs(member.after);
    if !changes_host && !is_rebuilt(member) {
        let current_dirs = member::storage_dirs(before);
        new_dirs.retain(|dir| !current_dirs.contains(dir));
    }
    // A member without steps, as in `keep_existing_config`, stays where it is.
    if new_dirs.is_empty() || member.steps.is_empty() {
        return None;
    }
    let data_dir = member::data_dir(member.after).ok()?;
    let measured = in_one_round_trip(look, host, |ask| {
        // The previous host may be lost, so it is not queried.
        let database = if changes_host { None } else { database_size(before, ask) };
        let mut errors = Vec::new();
        for path in &new_dirs {
            let Reply::Disk(disk) = ask(Query::Disk { path: path.clone() }) else { continue };
            // The leader sends a copy of the whole database, even if the old one is on this disk.
            let copy = if *path == data_dir { database.unwrap_or(0) } else { 0 };
            errors.extend(lack_of_space(host, path, &disk, MIN_FREE_BYTES.saturating_add(copy)));
        }
        errors
    });
    // An unreachable host is reported elsewhere.
    measured.await.ok()?.into_iter().next()
}

/// Returns true if an existing member joins again. Its previous data stays on the disk.
fn is_rebuilt(member: &Proposed<'_>) -> bool {
    member.changes.iter().any(|change| change.kind == MemberChangeKind::Join)
}

/// Returns the size of a member's database in bytes. A member that is down still has the file.
fn database_size(member: &Value, ask: &mut Ask<'_>) -> Option<u64> {
    let location = probe::location(member)?;
    let status = location.call(Call::Status, ask);
    let listing = ask(Query::Listing { path: format!("{}/member/snap", location.data_dir) });
    if let Ok(status) = etcd_api::status(Some(&status)) {
        return Some(status.db_size);
    }
    let Reply::Listing { files, .. } = listing else { return None };
    data_dir::used_size(&files.iter().find(|file| file.name == "db")?.head)
}
