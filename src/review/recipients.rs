//! Describes a change of the people and jobs that can decrypt the state.

use quorate_engine::state::RecipientChange;

/// Returns the lines of the summary's field `Recipients`.
pub fn lines(change: &RecipientChange) -> Vec<String> {
    let mut lines = Vec::new();
    for (title, recipients) in [("Add:", &change.added), ("Remove:", &change.removed)] {
        if !recipients.is_empty() {
            lines.push(title.to_owned());
        }
        // A key fills a line of the summary in a terminal of 80 columns.
        lines.extend(recipients.iter().map(|recipient| format!("  {recipient}")));
    }
    if !change.removed.is_empty() {
        lines.push("A removed recipient keeps the CA key until you rotate the CA".to_owned());
    }
    lines
}
