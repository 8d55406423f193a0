//! The collapsed sections below the top table.

use super::space::Space;
use super::syntax::{cell, collapsed, escape, table};
use super::{Cluster, diff, merged_lines};
use crate::review::{Field, grouped};
use crate::view::notice::Notice;
use crate::wording::invocation::Invocation;
use crate::wording::text::count;

/// The fields that all offline plans share in one section.
const OFFLINE_FIELDS: [&str; 3] = ["Offline", "Assumed", "Not checked"];

/// The fields that are complete in the top table. `Access` is repeated, because a long value cannot
/// be copied from there.
const TABULATED_FIELDS: [&str; 2] = ["Downtime", "Data loss"];

/// Renders what the offline plans assume, once for all of them.
pub fn assumptions(clusters: &[Cluster<'_>]) -> String {
    if clusters.iter().all(|cluster| cluster.source.plan.offline.is_none()) {
        return String::new();
    }
    let rows = OFFLINE_FIELDS.map(|label| {
        let lines = merged_lines(clusters, |cluster| {
            let matching =
                cluster.summary.assumptions().into_iter().filter(|(name, _)| *name == label);
            matching.flat_map(|(_, lines)| lines).collect()
        });
        vec![format!("**{label}**"), lines.join("<br>")]
    });
    collapsed("Planned offline, assuming healthy hosts", &table(&["Assumptions", ""], &rows))
}

/// Renders one section for each title of a warning, and counts the warnings that do not fit.
pub fn warnings(clusters: &[Cluster<'_>], space: &mut Space) -> String {
    let notices = clusters.iter().flat_map(|cluster| &cluster.source.notices);
    let mut text = String::new();
    let mut omitted = 0;
    for (title, _) in grouped(notices.map(|notice| (&notice.title, ()))) {
        let sentences = merged_lines(clusters, |cluster| {
            let matching = cluster.source.notices.iter().filter(|notice| notice.title == *title);
            matching.map(Notice::sentence).collect()
        });
        let title = format!("Warning: {title}");
        if !space.reserve(&collapsed(&title, "")) {
            omitted += sentences.len();
            continue;
        }
        let mut body = String::new();
        for sentence in sentences {
            let paragraph = format!("\n> {sentence}\n");
            if space.reserve(&paragraph) {
                body += &paragraph;
            } else {
                omitted += 1;
            }
        }
        text += &collapsed(&title, &body);
    }
    if omitted > 0 {
        space.omit(count(omitted, "warning"));
    }
    text
}

/// Returns false if the top table says all that there is to say about a cluster.
pub fn has_details(cluster: &Cluster<'_>) -> bool {
    let plan = cluster.source.plan;
    let has_drift = plan.objects.iter().any(|object| object.drift.is_some());
    !plan.keeps_objects_and_outputs() || has_drift || !summary_rows(cluster).is_empty()
}

/// Renders a cluster's summary, the order of its changes, and its resources, as far as they fit.
pub fn of(cluster: &Cluster<'_>, space: &mut Space) -> String {
    let name = cluster.name;
    let title = format!("Details of {name}");
    let mut body = format!("\n{}\n", escape(&cluster.source.origin.to_string()));
    if !space.reserve(&collapsed(&title, &body)) {
        space.omit(name.to_owned());
        return String::new();
    }
    let summary = table(&["Summary", ""], &summary_rows(cluster));
    body += &space.take(&format!("the summary of {name}"), summary);
    let order = cluster.summary.order().table().into_iter();
    let rows: Vec<Vec<String>> =
        order.map(|row| row.iter().map(|it| escape(it)).collect()).collect();
    body += &space.take(&format!("the order of {name}"), table(&["Order", "Meanwhile"], &rows));
    body += &diff::render(cluster.source.plan, space);
    collapsed(&title, &body)
}

fn summary_rows(cluster: &Cluster<'_>) -> Vec<Vec<String>> {
    let mut fields = fields(cluster);
    fields.retain(|(label, _)| !OFFLINE_FIELDS.contains(label));
    fields.retain(|(label, _)| !TABULATED_FIELDS.contains(label));
    if !cluster.summary.order().steps.is_empty() {
        fields.retain(|(label, _)| *label != "Order");
    }
    fields.iter().map(|(label, lines)| vec![format!("**{label}**"), cell(lines)]).collect()
}

fn fields(cluster: &Cluster<'_>) -> Vec<Field> {
    cluster.summary.fields(&Invocation::default())
}
