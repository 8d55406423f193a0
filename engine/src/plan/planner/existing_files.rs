//! Reports unmanaged objects at the locations of new objects, in a single diagnostic that gives the
//! cause and the fix.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::diag::{Diagnostic, Diagnostics, NextStep, Obstacle};
use crate::world::{Ask, Query};

/// The maximum number of entries to list. The rest are only counted.
const MAX_LISTED: usize = 20;

const RECOVER_STATE_HELP: &str = "\
These files are not in the current state. They may belong to a different state, or the state may \
have been lost. To recover it:
  - run Quorate in the same directory and with the same backend as before; or
  - push a backup: quorate state push FILE. The previous state is kept next to the current one \
(quorate.state.json.backup, or quorate.backup with a remote backend).
If there is no backup, import what exists: for an etcd cluster, run quorate adopt HOST in an empty \
directory.";

/// The location of an object: type, host and path.
type Location = (String, String, String);

impl Planner<'_> {
    /// Merges the diagnostics for individual conflicts into one if they share a cause.
    pub(super) fn explain_obstacles(&self, diagnostics: &mut Diagnostics) {
        let refused = diagnostics.iter().filter(|refused| refused.obstacle.is_some());
        let refused: Vec<Diagnostic> = refused.cloned().collect();
        let obstacles = refused.iter().filter_map(|refused| refused.obstacle.as_deref());
        let obstacles: Vec<&Obstacle> = obstacles.collect();
        let moves = self.undeclared_moves(&refused);
        let in_use = obstacles.iter().find_map(|obstacle| obstacle.in_use);
        let message = match (moves.is_empty(), in_use, obstacles.len()) {
            (false, ..) => missing_moved_block_error(&moves),
            (true, Some(summary), _) => unmanaged_files_error(summary, &obstacles),
            (true, None, _) if obstacles.iter().any(|at| at.removed_by.is_some()) => {
                leftover_files_error(&obstacles)
            }
            (true, None, 0) => return,
            (true, None, 1) => with_imports(refused[0].clone(), &refused),
            (true, None, _) => {
                with_imports(unmanaged_files_error("Files already exist", &obstacles), &refused)
            }
        };
        diagnostics.retain(|refused| refused.obstacle.is_none());
        diagnostics.push(message);
    }

    /// Returns the address pairs of stored objects and the new objects at the same locations.
    fn undeclared_moves(&self, refused: &[Diagnostic]) -> BTreeSet<(String, String)> {
        let new = |d: &Diagnostic| Some((d.address.as_ref()?.parse().ok()?, *d.obstacle.clone()?));
        let refused: BTreeMap<InstanceAddr, Obstacle> = refused.iter().filter_map(new).collect();
        if refused.is_empty() {
            return BTreeSet::new();
        }
        let is_orphan = |addr: &&InstanceAddr| {
            !self.visited.contains(*addr) && !refused.contains_key(*addr) && addr.deposed.is_none()
        };
        let orphans = self.state.objects.keys().filter(is_orphan);
        let places: BTreeMap<Location, &InstanceAddr> = orphans
            .flat_map(|addr| self.places_of(addr).into_iter().map(move |at| (at, addr)))
            .collect();
        let from = |(to, obstacle): (&InstanceAddr, &Obstacle)| {
            let place = (to.block.kind.to_string(), obstacle.host.clone(), obstacle.path.clone());
            places.get(&place).map(|from| move_endpoints(from, to))
        };
        refused.iter().filter_map(from).collect()
    }

    fn places_of(&self, addr: &InstanceAddr) -> Vec<Location> {
        let registry = &self.inputs.registry;
        let stored = self.state.objects.get(addr).and_then(|stored| stored.value(addr, registry));
        let asks = stored.map(|attrs| registry.look(addr, &attrs));
        let place = |ask: Ask| match ask.query {
            Query::File { path, .. } | Query::Directory { path } => {
                Some((addr.block.kind.to_string(), ask.host.to_string(), path))
            }
            _ => None,
        };
        asks.into_iter().flatten().filter_map(place).collect()
    }
}

/// Returns both addresses of a move without their common suffix: `module.etcd`, `module.etcd_prod`.
fn move_endpoints(from: &InstanceAddr, to: &InstanceAddr) -> (String, String) {
    let (mut a, mut b) = (&from.module.0[..], &to.module.0[..]);
    if (&from.block, &from.key) != (&to.block, &to.key) || a.is_empty() || b.is_empty() {
        let key = |addr: &InstanceAddr| addr.key.clone().filter(|_| from.key != to.key);
        let end = |addr: &InstanceAddr| InstanceAddr { key: key(addr), ..addr.clone() }.to_string();
        return (end(from), end(to));
    }
    while let ([outer_a @ .., last_a], [outer_b @ .., last_b]) = (a, b)
        && !outer_a.is_empty()
        && !outer_b.is_empty()
        && last_a == last_b
    {
        (a, b) = (outer_a, outer_b);
    }
    (ModuleInstance(a.to_vec()).to_string(), ModuleInstance(b.to_vec()).to_string())
}

fn missing_moved_block_error(moves: &BTreeSet<(String, String)>) -> Diagnostic {
    let row = |(from, to): &(String, String)| {
        format!("  - {to} would be created at the location of {from}")
    };
    let detail = format!(
        "The state already tracks these files under a different address:\n{}\nNothing was \
         changed. Do not remove any of these files.",
        rows(moves.iter().map(row))
    );
    let block =
        |(from, to): &(String, String)| format!("moved {{\n  from = {from}\n  to   = {to}\n}}");
    let blocks: Vec<String> = moves.iter().take(MAX_LISTED).map(block).collect();
    let help = format!(
        "Declare the rename in the configuration to leave the hosts unchanged:\n{}",
        blocks.join("\n")
    );
    let next = NextStep::Move { moves: moves.clone() };
    Diagnostic::error("Renamed without a moved block", detail).help(help).next(next)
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
