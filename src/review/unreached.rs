//! Lists what a plan skips because of unreachable hosts or `-exclude`.

use quorate_engine::addr::Mode;
use quorate_engine::diag::ErrorKind;
use quorate_engine::plan::{Exclusion, Plan, UnreachableHost};
use quorate_providers::builtin_block::inputs_with_host;

use super::row::{Mark, Row};
use crate::wording::text::count;

/// The maximum number of objects to list per host. The rest are counted.
const MAX_LISTED: usize = 20;

/// Returns the rows for each unreachable host and its objects. A worker in repair has none: the
/// operator expects all of it to be skipped, and the summary names it.
pub fn unreached(plan: &Plan) -> Vec<Row> {
    plan.unreached.iter().filter(|host| !host.is_in_repair).flat_map(rows).collect()
}

/// Says what waits for each unreachable host, and which edit releases it.
pub fn held_back(hosts: &[UnreachableHost]) -> Vec<String> {
    let mut lines = Vec::new();
    for UnreachableHost { host, objects, held_back, error, is_in_repair } in hosts {
        let address = host.with_address();
        if *is_in_repair {
            lines.push(format!("{address} is in repair: its changes wait until it is back."));
            lines.extend(held_back.iter().cloned());
            continue;
        }
        if error.kind == Some(ErrorKind::WorkerLeftOut) {
            lines.push(format!("{address} is left out, because its report would stop the plan."));
            lines.extend(held_back.iter().cloned());
            lines.push(format!(
                "Repair {host}. If you cannot explain its report, see docs/compromised-worker.md."
            ));
            continue;
        }
        lines.push(match objects.iter().filter(|addr| addr.block.mode == Mode::Managed).count() {
            0 => format!("{address} is unreachable."),
            skipped => format!("{address} is unreachable: {} skipped.", count(skipped, "resource")),
        });
        lines.extend(held_back.iter().cloned());
        let inputs = inputs_with_host(&host.name, objects).into_iter();
        let places: Vec<String> =
            inputs.map(|(module, input)| format!("`{input}` in {module}")).collect();
        let place =
            if places.is_empty() { "the configuration".to_owned() } else { places.join(" and ") };
        lines.push(format!(
            "Bring {host} back or, if it is permanently lost, remove it from {place}."
        ));
    }
    lines
}

/// Says what `-exclude` skips, and which changes on other hosts wait for an excluded one.
pub fn excluded(Exclusion { resources, held_back }: &Exclusion) -> Vec<String> {
    let mut lines = vec![format!("-exclude skips {}.", count(resources.len(), "resource"))];
    if !held_back.is_empty() {
        lines.extend(held_back.iter().cloned());
        lines.push(
            "Apply without -exclude once the excluded hosts respond. If one is permanently lost, \
             remove it from the configuration."
                .to_owned(),
        );
    }
    lines
}

fn rows(unreached: &UnreachableHost) -> Vec<Row> {
    let UnreachableHost { host, error, objects, .. } = unreached;
    let mut rows = vec![Row::new(0, Mark::Same, format!("{host}: {}", error.summary))];
    for object in objects.iter().take(MAX_LISTED) {
        rows.push(Row::new(1, Mark::Same, object.to_string()));
    }
    if objects.len() > MAX_LISTED {
        rows.push(Row::new(1, Mark::Same, format!("and {} more", objects.len() - MAX_LISTED)));
    }
    rows
}
