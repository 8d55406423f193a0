//! The parts of a summary that a view can draw as tables.

use super::changes::Change;

/// What a plan does to all its clusters and control planes. An empty list means "none".
#[derive(Default)]
pub struct Overview {
    /// The changes, and those that are held back.
    pub changes: Vec<String>,
    /// What becomes unavailable.
    pub downtime: Vec<String>,
    /// True if apps may also go down that the plan cannot name.
    pub has_unknown_downtime: bool,
    /// What is deleted, or no longer served.
    pub data_loss: Vec<String>,
}

impl Overview {
    /// Adds the lines of one cluster, after its `subject` if they would be ambiguous without.
    pub(super) fn add(
        &mut self,
        subject: Option<&str>,
        changes: &[Change],
        downtime: Option<&str>,
    ) {
        let line = |text: &str| match subject {
            Some(subject) => format!("{subject}: {text}"),
            None => text.to_owned(),
        };
        self.changes.extend(changes.iter().map(|change| line(&change.description)));
        self.downtime.extend(downtime.map(line));
    }
}
