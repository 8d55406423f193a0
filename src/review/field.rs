//! The lines of a summary under their labels.

use quorate_engine::advice::Help;

/// A label and its lines. Views omit a field without lines.
pub type Field = (&'static str, Vec<String>);

pub(super) fn plain_lines<S: serde::Serializer>(
    lines: &[Help],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(lines.iter().map(Help::plain))
}
