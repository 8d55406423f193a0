//! Shows tests which rows of the decision tables a plan has used.

use std::fmt::Debug;

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// Returns how the decision of each row of the member table begins, such as `member row 05`. A unit
/// test keeps the documented table equal to the real one.
pub(crate) fn member_rows() -> Vec<String> {
    let page = crate::file("docs/reference/members.md");
    let lines = page.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
    let count = lines.take_while(|line| line.starts_with('|')).count();
    assert_ne!(count, 0);
    (1..=count).map(|row| format!("member row {row:02}")).collect()
}

/// Passes each decision that a table logs to a function.
pub(crate) struct Decisions<F>(pub F);

impl<F: Fn(String) + 'static> Subscriber for Decisions<F> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "decision_table"
    }

    fn event(&self, event: &Event<'_>) {
        let Decisions(receive) = self;
        event.record(&mut |_: &Field, message: &dyn Debug| receive(format!("{message:?}")));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
