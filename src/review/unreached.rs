//! Lists unreachable hosts and the objects that the plan skips on them.

use quorate_engine::plan::{Plan, UnreachableHost};

use super::row::{Mark, Row};

/// The maximum number of objects to list per host. The rest are counted.
const MAX_LISTED: usize = 20;

/// Returns the rows for each unreachable host and its objects.
pub fn unreached(plan: &Plan) -> Vec<Row> {
    plan.unreached.iter().flat_map(rows).collect()
}

fn rows(unreached: &UnreachableHost) -> Vec<Row> {
    let UnreachableHost { host, error, objects } = unreached;
    let mut rows = vec![Row::new(0, Mark::Same, format!("{host}: {}", error.summary))];
    for object in objects.iter().take(MAX_LISTED) {
        rows.push(Row::new(1, Mark::Same, object.to_string()));
    }
    if objects.len() > MAX_LISTED {
        rows.push(Row::new(1, Mark::Same, format!("and {} more", objects.len() - MAX_LISTED)));
    }
    rows
}
