//! Reports unmanaged objects at the locations of new objects, in a single diagnostic that gives the
//! cause and the fix.

use std::collections::{BTreeMap, BTreeSet};

use crate::diag::{Diagnostic, Diagnostics, NextStep, Obstacle};

/// The maximum number of entries to list. The rest are only counted.
const MAX_LISTED: usize = 20;

const RECOVER_STATE_HELP: &str = "\
These files are not in the current state. They may belong to a different state, or the state may \
have been lost. To recover it:
  - run Quorate in the same directory and with the same backend as before; or
  - push a backup: quorate state push FILE. The previous state is kept next to the current one \
(quorate.state.json.backup, or quorate.backup with a remote backend).
If there is no backup, import what exists: for an etcd cluster, run quorate adopt HOST in an empty \
directory.
If you renamed a module, run: quorate state mv module.OLD module.NEW";

/// Merges the diagnostics for individual conflicts into one if they share a cause.
pub(super) fn explain_obstacles(diagnostics: &mut Diagnostics) {
    let refused = diagnostics.iter().filter(|refused| refused.obstacle.is_some());
    let refused: Vec<Diagnostic> = refused.cloned().collect();
    let obstacles = refused.iter().filter_map(|refused| refused.obstacle.as_deref());
    let obstacles: Vec<&Obstacle> = obstacles.collect();
    let in_use = obstacles.iter().find_map(|obstacle| obstacle.in_use);
    let message = match (in_use, obstacles.len()) {
        (Some(summary), _) => unmanaged_files_error(summary, &obstacles),
        (None, _) if obstacles.iter().any(|at| at.removed_by.is_some()) => {
            leftover_files_error(&obstacles)
        }
        (None, 0) => return,
        (None, 1) => with_imports(refused[0].clone(), &refused),
        (None, _) => {
            with_imports(unmanaged_files_error("Files already exist", &obstacles), &refused)
        }
    };
    diagnostics.retain(|refused| refused.obstacle.is_none());
    diagnostics.push(message);
}

/// Adds the blocks that import the conflicting files.
fn with_imports(error: Diagnostic, refused: &[Diagnostic]) -> Diagnostic {
    let object = |of: &Diagnostic| Some((of.address.clone()?, of.obstacle.as_ref()?.path.clone()));
    let objects: BTreeSet<(String, String)> = refused.iter().filter_map(object).collect();
    let block =
        |(to, id): &(String, String)| format!("\nimport {{\n  to = {to}\n  id = {id:?}\n}}");
    let (help, blocks) =
        (error.help.clone().unwrap_or_default(), String::from_iter(objects.iter().map(block)));
    error
        .help(format!("{help}\nTo import, add this to the configuration:{blocks}"))
        .next(NextStep::Import { objects })
}

/// Reports files left behind by another tool, with the command that removes them.
fn leftover_files_error(obstacles: &[&Obstacle]) -> Diagnostic {
    let commands: BTreeMap<&str, &str> =
        obstacles.iter().filter_map(|at| Some((&*at.host, at.removed_by?))).collect();
    let run = commands.iter().map(|(host, command)| format!("  - {host}: {command}"));
    let others = obstacles.iter().any(|at| !commands.contains_key(&*at.host));
    let others =
        if others { format!("\nOn the other hosts: {RECOVER_STATE_HELP}") } else { String::new() };
    let detail = format!(
        "Another tool left files behind at paths that this plan would create:\n{}\nNothing was \
         changed.",
        places(obstacles)
    );
    let help = format!(
        "No running process was found to use them. To remove them and the tool's other leftovers, \
         run on each host:\n{}{others}",
        rows(run.collect::<Vec<_>>().into_iter())
    );
    Diagnostic::error("Files already exist", detail).help(help)
}

fn places(obstacles: &[&Obstacle]) -> String {
    let places: BTreeSet<String> =
        obstacles.iter().map(|at| format!("  - {}: {}", at.host, at.path)).collect();
    rows(places.into_iter())
}

fn unmanaged_files_error(summary: &'static str, obstacles: &[&Obstacle]) -> Diagnostic {
    let detail = format!(
        "This plan would create paths that already exist:\n{}\nNothing was changed. Do not move or \
         remove them: running processes depend on them.",
        places(obstacles)
    );
    Diagnostic::error(summary, detail).help(RECOVER_STATE_HELP).next(NextStep::RestoreState)
}

fn rows(all: impl ExactSizeIterator<Item = String>) -> String {
    let more = all.len().saturating_sub(MAX_LISTED);
    let more = (more > 0).then(|| format!("  - and {more} more"));
    all.take(MAX_LISTED).chain(more).collect::<Vec<_>>().join("\n")
}
