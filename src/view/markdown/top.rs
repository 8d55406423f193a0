//! The heading and the table that a reviewer reads first.

use quorate_engine::advice::Help;

use super::syntax::{cell, escape_wrappable, table};
use super::{Cluster, merged_lines};
use crate::review::{Access, Effect, grouped, no_changes_sentence, plan_counts};
use crate::wording::text::count;

/// The number of changes in a row. The cluster's details have all.
const LISTED_CHANGES: usize = 8;

/// The number of characters of a change in a row.
const CHANGE_LENGTH: usize = 300;

/// Renders the heading, and a row for each group of clusters with the same changes and access.
pub fn render(clusters: &[Cluster<'_>]) -> String {
    let loses_data = clusters.iter().any(|cluster| !cluster.overview.data_loss.is_empty());
    let mut columns = vec!["Cluster", "Change", "Downtime", "Access"];
    if loses_data {
        columns.push("Data loss");
    }
    let has_final_change = clusters.iter().any(is_final);
    if has_final_change {
        columns.push("Rollback");
    }
    let keyed = clusters.iter().map(|cluster| {
        let access = access_lines(cluster.summary.access());
        // Otherwise a cluster that stays available would share the downtime cell of others.
        let stays_available = cluster.overview.downtime.is_empty();
        let is_unknown = cluster.overview.has_unknown_downtime;
        ((changes(cluster), access, stays_available, is_unknown), cluster)
    });
    let mut rows = Vec::new();
    for ((changes, access, _, is_unknown), group) in grouped(keyed) {
        let names: Vec<&str> = group.iter().map(|cluster| cluster.name).collect();
        let mut downtime = merged_lines(group.clone(), |cluster| cluster.overview.downtime.clone());
        // A reviewer may read only this table, so it must not promise what the plan has not read.
        if is_unknown {
            downtime.push("Unknown for apps".to_owned());
        }
        let mut row = vec![
            cell(&names),
            changes_cell(&changes),
            cell_or("None", &downtime),
            cell_or("No change", &access),
        ];
        if loses_data {
            let losses = merged_lines(group.clone(), |cluster| cluster.overview.data_loss.clone());
            row.push(cell_or("None", &losses));
        }
        if has_final_change {
            row.push(merged_lines(group, rollback_lines).join("<br>"));
        }
        rows.push(row);
    }
    format!("### Quorate plan: {}\n{}", heading(clusters), table(&columns, &rows))
}

/// `changes to 3 clusters · new access · downtime`. It counts no resources, because a routine
/// upgrade destroys a dozen of them.
fn heading(clusters: &[Cluster<'_>]) -> String {
    let changed = clusters.iter().filter(|cluster| !cluster.source.plan.is_no_op()).count();
    let has_effect = |effect: Effect| {
        let mut all = clusters.iter().flat_map(|cluster| cluster.summary.access());
        all.any(|access| access.effect == effect)
    };
    let mut parts = Vec::new();
    if changed > 0 {
        parts.push(format!("changes to {}", count(changed, "cluster")));
    }
    if has_effect(Effect::Grant) {
        parts.push("new access".to_owned());
    } else if has_effect(Effect::Change) {
        parts.push("changed access".to_owned());
    }
    if clusters.iter().any(|cluster| !cluster.overview.downtime.is_empty()) {
        parts.push("downtime".to_owned());
    }
    if clusters.iter().any(|cluster| !cluster.overview.data_loss.is_empty()) {
        parts.push("data loss".to_owned());
    }
    if clusters.iter().any(is_final) {
        parts.push("cannot be undone".to_owned());
    }
    if parts.is_empty() { "no changes".to_owned() } else { parts.join(" · ") }
}

fn is_final(cluster: &Cluster<'_>) -> bool {
    cluster.summary.last_line().is_some()
}

fn rollback_lines(cluster: &Cluster<'_>) -> Vec<String> {
    cluster.summary.rollback().description.iter().map(Help::plain).collect()
}

/// Returns the changes of a cluster, or else a line that says why the summary has none.
fn changes(cluster: &Cluster<'_>) -> Vec<String> {
    let plan = cluster.source.plan;
    if !cluster.overview.changes.is_empty() {
        return cluster.overview.changes.clone();
    }
    let line = if plan.objects.iter().any(|object| !object.is_unchanged()) {
        format!("Resources: {}", plan_counts(plan))
    } else if !cluster.summary.access().is_empty() {
        "Only access".to_owned()
    } else if !plan.is_no_op() {
        "Only the state or its outputs".to_owned()
    } else if !plan.failures.is_empty() {
        no_changes_sentence(plan)
    } else {
        "No changes".to_owned()
    };
    vec![line]
}

fn changes_cell(changes: &[String]) -> String {
    let mut lines = Vec::new();
    for change in changes.iter().take(LISTED_CHANGES) {
        let start: String = change.chars().take(CHANGE_LENGTH).collect();
        lines.push(if start == *change { start } else { format!("{start}…") });
    }
    // Without bullets, a line that wraps looks like two changes.
    if lines.len() > 1 {
        lines.iter_mut().for_each(|line| line.insert_str(0, "• "));
    }
    if changes.len() > lines.len() {
        lines.push(format!("… and {} more, in the details", changes.len() - lines.len()));
    }
    lines.iter().map(|line| escape_wrappable(line)).collect::<Vec<_>>().join("<br>")
}

/// Lists the entries under a heading for each effect.
fn access_lines(entries: &[Access]) -> Vec<String> {
    let mut lines = Vec::new();
    for (effect, entries) in grouped(entries.iter().map(|entry| (entry.effect, entry))) {
        let heading = match effect {
            Effect::Grant => "**New access:**",
            Effect::Change => "**Changed access:**",
            Effect::Revoke => "**Less access:**",
        };
        lines.push(heading.to_owned());
        lines.extend(
            entries.iter().map(|entry| format!("• {}", escape_wrappable(&entry.description))),
        );
    }
    lines
}

fn cell_or(none: &str, escaped_lines: &[String]) -> String {
    if escaped_lines.is_empty() { none.to_owned() } else { escaped_lines.join("<br>") }
}
