//! Protects files used by members that are not in the state. Such members may belong to another
//! state or have been removed from this one, so only their hosts can report that they are running.

use std::collections::{BTreeMap, BTreeSet};

use crate::diag::{Diagnostic, Diagnostics, NextStep};
use crate::event::IgnoreEvents;
use crate::observe::{join_all, query_host};
use crate::plan::{Change, Plan, PlannedObject};
use crate::resource::Registry;
use crate::world::{Host, Look, Op, Query, Reply};

/// Reports an error for each host on which the plan deletes a file that a running member is
/// configured to read, and for each host where this query fails.
pub(crate) async fn check(
    plan: &Plan,
    registry: &Registry,
    look: &dyn Look,
    diagnostics: &mut Diagnostics,
) {
    let deleted = deleted_files(plan, registry);
    let checks = registry.executables().into_iter().flat_map(|executable| {
        deleted.iter().map(move |(host, paths)| check_host(host, executable, paths, look))
    });
    join_all(checks).await.into_iter().flatten().for_each(|refusal| diagnostics.push(refusal));
}

/// Returns the files of deleted objects by host. Skips hosts on which the plan changes a member,
/// because that member stops using its files before they are deleted.
fn deleted_files<'p>(plan: &'p Plan, registry: &Registry) -> BTreeMap<&'p Host, Vec<&'p str>> {
    let steps = |object: &'p PlannedObject| object.change.steps();
    let members = plan.objects.iter().filter(|object| registry.has_member_type(&object.addr));
    let changed = BTreeSet::from_iter(members.flat_map(steps).filter_map(|of| of.host.as_ref()));
    let deleted =
        plan.objects.iter().filter(|object| matches!(object.change, Change::Delete { .. }));
    let mut files: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for step in deleted.flat_map(steps) {
        let host = step.host.as_ref().filter(|host| !changed.contains(host));
        if let (Some(host), Op::RemoveFile { path, .. }) = (host, &step.op) {
            files.entry(host).or_default().push(&**path);
        }
    }
    files
}

async fn check_host(
    host: &Host,
    executable: &str,
    paths: &[&str],
    look: &dyn Look,
) -> Option<Diagnostic> {
    let query =
        |path: &&str| Query::Readers { executable: executable.into(), path: (*path).into() };
    let replies = match query_host(
        host.clone(),
        paths.iter().map(query).collect(),
        look,
        &IgnoreEvents,
    )
    .await
    {
        (_, Ok(replies)) => replies,
        (_, Err(error)) => return Some(error.diagnostic()),
    };
    let is_read = |reply: &Reply| matches!(reply, Reply::Processes(readers) if !readers.is_empty());
    let read = paths.iter().zip(&replies).filter(|(_, reply)| is_read(reply));
    let rows: String = read.map(|(path, _)| format!("\n  - {path}")).collect();
    (!rows.is_empty()).then(|| refusal(host, executable, &rows))
}

fn refusal(host: &Host, executable: &str, rows: &str) -> Diagnostic {
    let detail = format!(
        "This plan would delete files that {executable} on {host} was started with, and leave it \
         running:{rows}\nNothing was changed."
    );
    let help = "If another state manages this member, restore that state. Otherwise add it back to \
                the configuration with an `import` block. To keep it running without Quorate, \
                remove these files' objects with `quorate state rm`.";
    Diagnostic::error("Cannot delete files that are in use", detail)
        .help(help)
        .next(NextStep::RestoreState)
}
