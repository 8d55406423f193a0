//! Refuses to delete a file that an object still manages under another path, through a symbolic
//! link or a bind mount. The planner compares only the text of paths, so the hosts are asked.
//!
//! This costs a round trip for each host that loses some of its files and keeps others.

use std::collections::{BTreeMap, BTreeSet};

use crate::addr::InstanceAddr;
use crate::advice::{Quorate, help};
use crate::diag::Diagnostic;
use crate::event::IgnoreEvents;
use crate::observe::query_host;
use crate::observed::Observed;
use crate::plan::{Change, Plan};
use crate::provider::Registry;
use crate::provider::footprint::files_of;
use crate::state::{State, reconnected};
use crate::value::Value;
use crate::world::{Host, Look, Op, Query, Reply, WorldError, join_all};

/// Each path costs its host a few processes, and a round trip has a timeout.
const PATHS_PER_ROUND_TRIP: usize = 400;

/// The result of [`check`].
#[derive(Default)]
pub(crate) struct Verdict {
    /// The error if the plan deletes a file that stays managed.
    pub refusal: Option<Diagnostic>,
    /// The errors of the hosts that could not tell. Their files may be shared too.
    pub failures: Vec<WorldError>,
}

/// The paths of a host on which a plan deletes some, each with its object.
struct HostFiles<'a> {
    host: &'a Host,
    /// Files, and directories that are deleted with their contents.
    deleted: BTreeMap<String, &'a InstanceAddr>,
    /// The files that are managed after the apply.
    kept: BTreeMap<String, &'a InstanceAddr>,
}

/// Asks the hosts whether a plan deletes a file that stays managed. `observed` is what the plan was
/// made from.
pub(crate) async fn check(
    plan: &Plan,
    state: &State,
    observed: &Observed,
    registry: &Registry,
    look: &dyn Look,
) -> Verdict {
    let mut hosts = hosts_with_deletions(plan, registry);
    if hosts.is_empty() {
        return Verdict::default();
    }
    let (state, _) = reconnected(state, &observed.machines(registry));
    for object in objects_after(plan, &state, registry) {
        // The planner has compared the paths of its own objects, and orders a member's removal
        // before its successor. Such a path is written again after its deletion.
        let is_rewritten = object.is_planned || registry.has_member_type(object.addr);
        for (host, path) in files_of(object.addr, &object.attrs, registry) {
            let Some(files) = hosts.get_mut(&host) else { continue };
            if is_rewritten {
                files.deleted.remove(&path);
            }
            files.kept.insert(path, object.addr);
        }
    }
    let mut failures = Vec::new();
    let mut shared = Vec::new();
    for result in join_all(hosts.values().map(|files| files.describe_shared(look))).await {
        match result {
            Ok(rows) => shared.extend(rows),
            Err(error) => failures.push(error),
        }
    }
    Verdict { refusal: refusal(&shared), failures }
}

/// Returns the hosts on which the plan deletes a managed path.
fn hosts_with_deletions<'a>(
    plan: &'a Plan,
    registry: &Registry,
) -> BTreeMap<&'a Host, HostFiles<'a>> {
    let mut hosts = BTreeMap::new();
    for object in &plan.objects {
        let is_owned_by = |attrs: &Value, path: &String| {
            files_of(&object.addr, attrs, registry).iter().any(|(_, owned)| owned == path)
        };
        for step in object.change.steps() {
            let Some(host) = &step.host else { continue };
            let (Op::RemoveFile { path, .. } | Op::HideFile { path } | Op::RemoveTree { path, .. }) =
                &step.op
            else {
                continue;
            };
            let is_temporary = match &object.change {
                Change::Create { .. } => true,
                Change::Update { before, .. } => !is_owned_by(before, path),
                _ => false,
            };
            if is_temporary {
                continue;
            }
            let empty = HostFiles { host, deleted: BTreeMap::new(), kept: BTreeMap::new() };
            hosts.entry(host).or_insert(empty).deleted.insert(path.clone(), &object.addr);
        }
    }
    hosts
}

/// An object that is current after the apply.
struct KeptObject<'a> {
    addr: &'a InstanceAddr,
    attrs: Value,
    /// False if the plan skips the object, as with `-target`.
    is_planned: bool,
}

fn objects_after<'a>(plan: &'a Plan, state: &'a State, registry: &Registry) -> Vec<KeptObject<'a>> {
    let mut objects = Vec::new();
    let mut planned = BTreeSet::new();
    for object in &plan.objects {
        planned.insert(&object.addr);
        planned.extend(&object.moved_from);
        if let Some(attrs) = object.change.after() {
            objects.push(KeptObject { addr: &object.addr, attrs: attrs.clone(), is_planned: true });
        }
    }
    for (addr, stored) in state.objects.iter().filter(|(addr, _)| !planned.contains(addr)) {
        if let Some(attrs) = stored.value(addr, registry) {
            objects.push(KeptObject { addr, attrs, is_planned: false });
        }
    }
    objects.retain(|object| object.addr.deposed.is_none() && !object.addr.is_on_lost_host());
    objects
}

impl HostFiles<'_> {
    /// Returns a line for each kept file that a deletion would take with it.
    async fn describe_shared(&self, look: &dyn Look) -> Result<Vec<String>, WorldError> {
        if self.deleted.is_empty() || self.kept.is_empty() {
            return Ok(Vec::new());
        }
        let walks = self.walk_paths(look).await?;
        let mut deleted_entries = BTreeMap::new();
        for (path, addr) in &self.deleted {
            // Deleting a link keeps its target, so only the path's own entry goes.
            if let Some(entry) = walks.get(path).and_then(|entries| entries.first()) {
                deleted_entries.insert(entry, (path, addr));
            }
        }
        let host = self.host;
        let mut rows = Vec::new();
        for (kept, owner) in &self.kept {
            let Some(entries) = walks.get(kept) else { continue };
            let mut deletions = entries.iter().filter_map(|entry| deleted_entries.get(entry));
            // The plan shows that a directory goes with everything below it.
            let unseen = deletions.find(|(deleted, _)| !kept.starts_with(&format!("{deleted}/")));
            if let Some((deleted, addr)) = unseen {
                rows.push(format!(
                    "  - {host}: {kept} of {owner} is lost if {addr} deletes {deleted}"
                ));
            }
        }
        Ok(rows)
    }

    /// Returns the reply to [`Query::PathWalk`] for each path.
    async fn walk_paths(
        &self,
        look: &dyn Look,
    ) -> Result<BTreeMap<&String, Vec<String>>, WorldError> {
        let paths: Vec<&String> = self.deleted.keys().chain(self.kept.keys()).collect();
        let mut walks = BTreeMap::new();
        for batch in paths.chunks(PATHS_PER_ROUND_TRIP) {
            let mut queries = Vec::new();
            for &path in batch {
                queries.push(Query::PathWalk { path: path.clone() });
            }
            let (_, replies) = query_host(self.host.clone(), queries, look, &IgnoreEvents).await;
            for (&path, reply) in batch.iter().zip(replies?) {
                if let Reply::Names(entries) = reply {
                    walks.insert(path, entries);
                }
            }
        }
        Ok(walks)
    }
}

fn refusal(rows: &[String]) -> Option<Diagnostic> {
    if rows.is_empty() {
        return None;
    }
    let detail = format!(
        "These files stay managed, but depend on a path that this plan deletes, for example \
         through a link or a bind mount:\n{}\nNothing was changed.",
        rows.join("\n")
    );
    let help = help!(
        "Leave the files as they are. If an object moves, keep its old path or apply a third path \
         first. If it is no longer wanted, remove it from the configuration, and from the state \
         with `{}`.",
        Quorate::StateRm
    );
    Some(Diagnostic::error("Cannot delete files that are still managed", detail).help(help))
}
