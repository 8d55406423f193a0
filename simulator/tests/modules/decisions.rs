//! Shows tests which rows of the decision tables a plan has used.

use std::fmt::Debug;
use std::sync::LazyLock;
use std::sync::mpsc::{self, Receiver};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Metadata, Subscriber};

/// Returns how the decision of each row of the member table begins, such as `member row 05`. A unit
/// test keeps the documented table equal to the real one.
pub(crate) fn member_rows() -> Vec<String> {
    rows("member", "docs/reference/members.md", "| The cluster |")
}

/// Like [`member_rows`], for the node table.
pub(crate) fn node_rows() -> Vec<String> {
    rows("node", "docs/reference/nodes.md", "| The node is |")
}

fn rows(subject: &str, page: &str, header: &str) -> Vec<String> {
    let page = crate::file(page);
    let lines = page.lines().skip_while(|line| !line.starts_with(header)).skip(2);
    let count = lines.take_while(|line| line.starts_with('|')).count();
    assert_ne!(count, 0);
    (1..=count).map(|row| format!("{subject} row {row:02}")).collect()
}

/// Passes each decision that a table logs to a function.
pub(crate) struct Decisions<F>(pub F);

/// Returns the decisions that this thread makes until the guard is dropped.
pub(crate) fn listen() -> (DefaultGuard, Receiver<String>) {
    // With only one subscriber, tracing asks the current thread whether an event is wanted, and
    // keeps the answer. The thread of another test would turn the events off.
    static SECOND: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(Decisions(drop::<String>)));
    LazyLock::force(&SECOND);
    let (sender, decisions) = mpsc::channel();
    let subscriber = Decisions(move |decision| sender.send(decision).unwrap());
    (tracing::subscriber::set_default(subscriber), decisions)
}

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
