//! Counts how often the simulator reaches each row of the decision tables and each refusal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::path::Path;
use std::sync::Mutex;

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// The number of rows in `docs/reference/members.md`.
const MEMBER_ROWS: usize = 21;

static COUNTS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

/// The code whose errors are about a running cluster, relative to this crate.
const SOURCES: [&str; 5] = [
    "src/etcd/plan",
    "src/etcd/restore",
    "src/etcd/safety",
    "../engine/src/apply/revalidate.rs",
    "../engine/src/plan/planner/members.rs",
];

pub(super) fn count(what: String) {
    *COUNTS.lock().unwrap().entry(what).or_default() += 1;
}

/// Counts the events that the decision tables log.
struct Decisions;

impl Subscriber for Decisions {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "decision_table"
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |_: &Field, message: &dyn Debug| count(format!("{message:?}")));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

pub(super) fn count_decisions() {
    tracing::subscriber::set_global_default(Decisions).unwrap();
}

/// Returns the summaries of the errors that a source file or directory creates.
fn summaries(path: &Path) -> Vec<String> {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flat_map(|entry| summaries(&entry.unwrap().path())).collect();
    }
    let text = std::fs::read_to_string(path).unwrap();
    let calls = ["::error(", "::external(", "::bug(", "refusal(", "refused("].into_iter();
    let arguments = calls.flat_map(|call| text.split(call).skip(1));
    let literals =
        arguments.filter_map(|rest| rest.trim_start().strip_prefix('"')?.split_once('"'));
    literals.map(|(summary, _)| summary.to_owned()).filter(|text| text.len() < 70).collect()
}

/// Returns the counts, including the member rows and the errors that were never reached.
pub(super) fn report() -> String {
    let (mut counts, root) =
        (COUNTS.lock().unwrap().clone(), Path::new(env!("CARGO_MANIFEST_DIR")));
    let errors: BTreeSet<_> = SOURCES.iter().flat_map(|path| summaries(&root.join(path))).collect();
    let errors = errors.into_iter().map(|summary| format!("error: {summary}"));
    for what in errors.chain((1..=MEMBER_ROWS).map(|row| format!("member row {row:02}"))) {
        if !counts.keys().any(|counted| counted.starts_with(&what)) {
            counts.insert(what, 0);
        }
    }
    counts.iter().map(|(what, count)| format!("{count:8} {what}\n")).collect()
}
