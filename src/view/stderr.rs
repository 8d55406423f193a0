//! Prints the notices that appear on standard error while a command works.

use std::fmt::Display;
use std::io::Write as _;

/// Prints a line. Unlike `eprintln!`, this does not panic if the terminal or the pipe is closed,
/// which would end an apply in the middle of a step.
pub fn print_line(text: impl Display) {
    let _ = writeln!(anstream::stderr(), "{text}");
}
