//! Renders plans as one pull request comment: a table of all clusters, and then collapsed details,
//! as far as the Git host's size limit allows.

mod details;
mod diff;
mod space;
mod syntax;
#[cfg(test)]
mod tests;
mod top;

use quorate_engine::plan::Plan;

use super::notice::{Notice, Origin};
use crate::review::{Overview, Summary, grouped};
use space::Space;
use syntax::{escape, length};

/// The size of a comment in characters. GitHub allows 65,536, and a pipeline adds its own text.
pub const COMMENT_LIMIT: usize = 50_000;

/// A plan to render, with what its file records about it.
pub struct Source<'a> {
    /// The plan.
    pub plan: &'a Plan,
    /// Where it was made. The directory is the cluster's name in the comment.
    pub origin: Origin,
    /// Its warnings.
    pub notices: Vec<Notice>,
}

impl<'a> From<&'a Plan> for Source<'a> {
    fn from(plan: &'a Plan) -> Source<'a> {
        Source { plan, origin: Origin::default(), notices: Vec::new() }
    }
}

/// A summarized plan.
struct Cluster<'a> {
    name: &'a str,
    source: &'a Source<'a>,
    summary: Summary,
    overview: Overview,
}

impl<'a> Cluster<'a> {
    fn of(source: &'a Source<'a>) -> Cluster<'a> {
        let summary = Summary::of(source.plan, []);
        Cluster { name: &source.origin.directory, source, overview: summary.overview(), summary }
    }
}

/// Renders the plans as Markdown, and leaves out details to stay within `limit` characters.
///
/// The top table is complete even if it exceeds the limit. Otherwise an author could push a new
/// access, a downtime or a data loss out of the comment by adding harmless changes.
pub fn render(sources: &[Source<'_>], limit: usize) -> String {
    let clusters: Vec<Cluster<'_>> = sources.iter().map(Cluster::of).collect();
    let mut text = top::render(&clusters);
    let mut space = Space::new(limit.saturating_sub(length(&text)));
    let assumptions = space.take("the assumptions", details::assumptions(&clusters));
    text += &space.with_share(2, |space| details::warnings(&clusters, space));
    let detailed: Vec<&Cluster<'_>> =
        clusters.iter().filter(|cluster| details::has_details(cluster)).collect();
    for (index, cluster) in detailed.iter().enumerate() {
        // The last cluster is usually production, so the first must not use up the space.
        text += &space.with_share(detailed.len() - index, |space| details::of(cluster, space));
    }
    text + &assumptions + &space.truncation_note()
}

/// Escapes each distinct line of these clusters. A line that only some have begins with their
/// names.
fn merged_lines<'c, 'a: 'c>(
    clusters: impl IntoIterator<Item = &'c Cluster<'a>>,
    lines_of: impl Fn(&Cluster<'a>) -> Vec<String>,
) -> Vec<String> {
    let mut all_names = Vec::new();
    let mut named_lines = Vec::new();
    for cluster in clusters {
        all_names.push(cluster.name);
        named_lines.extend(lines_of(cluster).into_iter().map(|line| (line, cluster.name)));
    }
    let merged = grouped(named_lines).into_iter().map(|(line, names)| {
        if names == all_names {
            return escape(&line);
        }
        format!("<b>{}:</b> {}", escape(&names.join(", ")), escape(&line))
    });
    merged.collect()
}
