//! Protects files used by members that are not in the state. Such members may belong to another
//! state or have been removed from this one, so only their hosts can report that they are running.
//!
//! This costs one round trip for each host that loses files without a member change. The member
//! list cannot be used instead, because it is unavailable when certificates have expired.

use std::collections::{BTreeMap, BTreeSet};

use crate::advice::{Quorate, help};
use crate::diag::{Diagnostic, Diagnostics, NextStep};
use crate::event::IgnoreEvents;
use crate::observe::query_host;
use crate::plan::{Change, Planning};
use crate::provider::Registry;
use crate::world::{Host, Look, Op, Query, Reply, join_all};

/// Reports an error for each host on which the plan deletes a file that a running member is
/// configured to read, and for each host where this query fails.
pub(crate) async fn check(
    planning: &Planning,
    registry: &Registry,
    look: &dyn Look,
    diagnostics: &mut Diagnostics,
) {
    let deleted = deleted_files(planning, registry);
    let checks = registry.executables().into_iter().flat_map(|executable| {
        deleted.iter().map(move |(host, paths)| check_host(host, executable, paths, look))
    });
    for refusal in join_all(checks).await.into_iter().flatten() {
        diagnostics.push(refusal);
    }
}

/// Returns the files of deleted objects by host. Skips hosts on which the plan changes a member,
/// because that member stops using its files before they are deleted.
fn deleted_files<'p>(
    planning: &'p Planning,
    registry: &Registry,
) -> BTreeMap<&'p Host, Vec<&'p str>> {
    let plan = &planning.plan;
    let mut hosts_with_member_change = BTreeSet::new();
    for member in plan.objects.iter().filter(|object| registry.has_member_type(&object.addr)) {
        let steps = member.change.steps();
        hosts_with_member_change.extend(steps.into_iter().filter_map(|step| step.host.clone()));
    }
    // A restore stops each member on its recorded host, with steps that are in no plan.
    for (addr, member) in &planning.assumed {
        if plan.options.is_in_restore(addr) {
            hosts_with_member_change.extend(member.recorded.as_ref().and_then(Host::of_object));
        }
    }
    let mut files: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for object in &plan.objects {
        let Change::Delete { steps, .. } = &object.change else { continue };
        for step in steps {
            let Some(host) = &step.host else { continue };
            let Op::RemoveFile { path, .. } = &step.op else { continue };
            if !hosts_with_member_change.contains(host) {
                files.entry(host).or_default().push(&**path);
            }
        }
    }
    files
}

/// Returns an error if a process of `executable` on the host reads any of `paths`.
async fn check_host(
    host: &Host,
    executable: &str,
    paths: &[&str],
    look: &dyn Look,
) -> Option<Diagnostic> {
    let query =
        |path: &&str| Query::Readers { executable: executable.into(), path: (*path).into() };
    let queries = paths.iter().map(query).collect();
    let (_, result) = query_host(host.clone(), queries, look, &IgnoreEvents).await;
    let replies = match result {
        Ok(replies) => replies,
        // A failed query does not show that the files are unused.
        Err(error) => return Some(error.diagnostic()),
    };
    let mut rows = String::new();
    for (path, reply) in paths.iter().zip(&replies) {
        if matches!(reply, Reply::Processes(readers) if !readers.is_empty()) {
            rows += &format!("\n  - {path}");
        }
    }
    if rows.is_empty() {
        return None;
    }
    Some(refusal(host, executable, &rows))
}

fn refusal(host: &Host, executable: &str, rows: &str) -> Diagnostic {
    let detail = format!(
        "This plan would delete files that {executable} on {host} was started with, and leave it \
         running:{rows}\nNothing was changed."
    );
    let help = help!(
        "If another state manages this member, restore that state. Otherwise add it back to the \
         configuration with an `import` block. To keep it running without Quorate, remove these \
         files' objects with `{}`.",
        Quorate::StateRm
    );
    Diagnostic::error("Cannot delete files that are in use", detail)
        .help(help)
        .next(NextStep::RestoreState)
}
