//! `quorate completion`, `quorate man`, and the hidden command that completion scripts call.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::Path;

use quorate_engine::diag::Diagnostic;

use crate::args::completion::{Shell, candidates};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;

/// Prints the completion script for a shell.
pub fn run(context: &mut Context, shell: Shell) -> Result<Exit, Stop> {
    write!(context.ui.out, "{}", shell.script())?;
    Ok(Exit::Success)
}

/// Writes one man page for `quorate` and one for each subcommand.
pub fn man(command: clap::Command, dir: &Path) -> Result<Exit, Stop> {
    let written =
        std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(command, dir));
    written.map(|()| Exit::Success).map_err(|error| {
        let detail = format!("Writing the man pages to {} failed: {error}.", dir.display());
        Diagnostic::error("Cannot write man pages", detail).into()
    })
}

/// Returns completion candidates. `request` is a word index followed by the command line.
pub fn complete(
    command: clap::Command,
    mut request: impl Iterator<Item = OsString>,
) -> Vec<String> {
    let index = request.next().and_then(|index| index.to_str()?.parse().ok()).unwrap_or_default();
    candidates(command, request.collect(), index)
}
