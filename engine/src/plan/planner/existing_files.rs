//! Reports unmanaged objects at the locations of new objects, in a single diagnostic that gives the
//! cause and the fix.

use std::collections::{BTreeMap, BTreeSet};

use crate::advice::{Help, Quorate, help};
use crate::diag::{Diagnostic, Diagnostics, NextStep, Obstacle};

/// The maximum number of entries to list. The rest are only counted.
const MAX_LISTED: usize = 20;

fn recover_state_help() -> Help {
    help!(
        "These files are not in the current state. They may belong to a different state, or the \
         state may have been lost. A Git clone has no local state, because .gitignore keeps it out \
         of the repository.\nTo get the state back from its copies, run: {}\nIf Quorate has never \
         managed this etcd cluster, run {} in an empty directory.\nIf you renamed a module, run: {}",
        Quorate::StateRecover,
        Quorate::Adopt.with("HOST"),
        Quorate::StateMv.with_all(["module.OLD", "module.NEW"])
    )
}

/// The advice if nothing shows who owns the files, or whether they are in use.
fn unknown_owner_help() -> Help {
    help!(
        "Quorate does not overwrite files that it does not manage. Inspect them on the hosts.\nIf \
         nothing uses them, move them aside and plan again.\nIf another state manages them, use \
         that state, or recover it: {}\nIf you renamed a module, run: {}\nOtherwise, import them. \
         For an etcd cluster, run {} in an empty directory.",
        Quorate::StateRecover,
        Quorate::StateMv.with_all(["module.OLD", "module.NEW"]),
        Quorate::Adopt.with("HOST")
    )
}

/// Replaces the errors about paths that already exist with a single one. Its advice is the most
/// cautious that applies: recover the state if any file is in use, remove what another tool has
/// left, or else import the files.
pub(super) fn explain_obstacles(diagnostics: &mut Diagnostics) {
    let refusals: Vec<Diagnostic> =
        diagnostics.iter().filter(|error| error.obstacle.is_some()).cloned().collect();
    if refusals.is_empty() {
        return;
    }
    let obstacles: Vec<&Obstacle> =
        refusals.iter().filter_map(|refusal| refusal.obstacle.as_deref()).collect();
    // If any file is in use, the advice must not be to remove files.
    let merged = if let Some(summary) = obstacles.iter().find_map(|obstacle| obstacle.in_use) {
        files_in_use_error(summary, &obstacles)
    } else if obstacles.iter().any(|obstacle| obstacle.leftovers.is_some()) {
        diagnostics.retain(|error| error.obstacle.is_none());
        leftovers_errors(&obstacles).into_iter().for_each(|error| diagnostics.push(error));
        return;
    } else if obstacles.iter().any(|obstacle| obstacle.blocks_move) {
        blocked_move_error(&obstacles)
    } else if let [only] = &refusals[..] {
        with_imports(only.clone(), &refusals)
    } else {
        with_imports(unmanaged_files_error(&obstacles), &refusals)
    };
    diagnostics.retain(|error| error.obstacle.is_none());
    diagnostics.push(merged);
}

/// Adds the blocks that import the conflicting files.
fn with_imports(error: Diagnostic, refusals: &[Diagnostic]) -> Diagnostic {
    let mut objects: BTreeSet<(String, String)> = BTreeSet::new();
    for refusal in refusals {
        let Some(address) = &refusal.address else { continue };
        let Some(obstacle) = &refusal.obstacle else { continue };
        objects.insert((address.clone(), obstacle.path.clone()));
    }
    let mut help = error.help.clone().unwrap_or_default();
    help += "\nTo import, add this to the configuration:";
    for (to, id) in &objects {
        help += &format!("\nimport {{\n  to = {to}\n  id = {id:?}\n}}");
    }
    error.help(help).next(NextStep::Import { objects })
}

/// Reports the other installation on each host that has one, and then the files on the other hosts.
fn leftovers_errors(obstacles: &[&Obstacle]) -> Vec<Diagnostic> {
    let by_host: BTreeMap<&str, &Diagnostic> = obstacles
        .iter()
        .filter_map(|obstacle| Some((&*obstacle.host, obstacle.leftovers.as_deref()?)))
        .collect();
    let mut others = obstacles.to_vec();
    others.retain(|obstacle| !by_host.contains_key(&*obstacle.host));
    let mut errors: Vec<Diagnostic> = by_host.into_values().cloned().collect();
    if !others.is_empty() {
        errors.push(unmanaged_files_error(&others));
    }
    errors
}

/// Reports files at the paths that objects move to. An `import` block cannot take them over.
fn blocked_move_error(obstacles: &[&Obstacle]) -> Diagnostic {
    let mut files = BTreeSet::new();
    for obstacle in obstacles.iter().filter(|obstacle| obstacle.blocks_move) {
        for path in [&obstacle.path].into_iter().chain(&obstacle.other_paths) {
            files.insert((obstacle.host.clone(), path.clone()));
        }
    }
    let detail = format!(
        "This plan moves objects to paths that have other files:\n{}\nNothing was changed.",
        rows(files.iter().map(|(host, path)| format!("  - {host}: {path}")))
    );
    let help = "If nothing on that host uses them, as after an adopted member has left it, move them \
                aside and plan again. If a member of this cluster already runs there, leave them, \
                and use the newest state. Otherwise, choose another host or path.";
    Diagnostic::error("Files already exist", detail).help(help).next(NextStep::MoveAside { files })
}

fn places(obstacles: &[&Obstacle]) -> String {
    let places: BTreeSet<String> = obstacles
        .iter()
        .map(|obstacle| format!("  - {}: {}", obstacle.host, obstacle.path))
        .collect();
    rows(places.into_iter())
}

/// Reports files that are not known to be in use.
fn unmanaged_files_error(obstacles: &[&Obstacle]) -> Diagnostic {
    let detail = format!(
        "This plan would create paths that already exist:\n{}\nNothing was changed.",
        places(obstacles)
    );
    Diagnostic::error("Files already exist", detail).help(unknown_owner_help())
}

/// Reports the files of a running service, which suggest a lost state.
fn files_in_use_error(summary: &'static str, obstacles: &[&Obstacle]) -> Diagnostic {
    let detail = format!(
        "This plan would create paths that already exist:\n{}\nNothing was changed. Do not move or \
         remove them: running processes depend on them.",
        places(obstacles)
    );
    Diagnostic::error(summary, detail).help(recover_state_help()).next(NextStep::RestoreState)
}

fn rows(lines: impl Iterator<Item = String>) -> String {
    let mut lines: Vec<String> = lines.collect();
    if lines.len() > MAX_LISTED {
        let more = lines.len() - MAX_LISTED;
        lines.truncate(MAX_LISTED);
        lines.push(format!("  - and {more} more"));
    }
    lines.join("\n")
}
