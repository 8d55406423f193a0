//! Reports existing objects in the places of new ones that the state does not know. One message
//! explains the cause and the solution.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::diag::{Diagnostic, Diagnostics, NextStep, Obstacle};
use crate::world::{Ask, Query};

/// The most lines in a list. Further lines are only counted.
const MANY: usize = 20;

const WAY_BACK: &str = "\
This state does not know them: it may be another one than they were made with, or have been lost. Put \
that state back:
  - work in the same folder, with the same backend, as before; or
  - push a copy: quorate state push FILE. The state before the last change is kept beside it \
(quorate.state.json.backup; quorate.backup with a remote backend).
Where there is no copy, take over what is there. For a cluster of etcd, run quorate adopt HOST in an empty \
directory; for other objects, quorate import ADDRESS ID.";

/// The place of an object: type, host and path.
type Place = (String, String, String);

impl Planner<'_> {
    /// Replaces the messages about single obstacles by one message, if they have one cause.
    pub(super) fn explain_obstacles(&self, diagnostics: &mut Diagnostics) {
        let refused = diagnostics.iter().filter(|refused| refused.obstacle.is_some());
        let refused: Vec<Diagnostic> = refused.cloned().collect();
        let obstacles = refused.iter().filter_map(|refused| refused.obstacle.as_deref());
        let obstacles: Vec<&Obstacle> = obstacles.collect();
        let moves = self.unstated_moves(&refused);
        let in_use = obstacles.iter().find_map(|obstacle| obstacle.in_use);
        let message = match (moves.is_empty(), in_use, obstacles.len()) {
            (false, ..) => renamed(&moves),
            (true, Some(summary), _) => unknown(summary, &obstacles),
            (true, None, _) if obstacles.iter().any(|at| at.removed_by.is_some()) => {
                left_over(&obstacles)
            }
            (true, None, 0) => return,
            (true, None, 1) => refused[0].clone().next(imports(&refused)),
            (true, None, _) => unknown("Files are in the way", &obstacles).next(imports(&refused)),
        };
        diagnostics.retain(|refused| refused.obstacle.is_none());
        diagnostics.push(message);
    }

    /// Returns the objects of the state in the places of new ones, each with the new one.
    fn unstated_moves(&self, refused: &[Diagnostic]) -> BTreeSet<(String, String)> {
        let new = |d: &Diagnostic| Some((d.address.as_ref()?.parse().ok()?, *d.obstacle.clone()?));
        let refused: BTreeMap<InstanceAddr, Obstacle> = refused.iter().filter_map(new).collect();
        if refused.is_empty() {
            return BTreeSet::new();
        }
        let is_left = |addr: &&InstanceAddr| {
            !self.visited.contains(*addr) && !refused.contains_key(*addr) && addr.deposed.is_none()
        };
        let left = self.state.objects.keys().filter(is_left);
        let places: BTreeMap<Place, &InstanceAddr> = left
            .flat_map(|addr| self.places_of(addr).into_iter().map(move |at| (at, addr)))
            .collect();
        let from = |(to, obstacle): (&InstanceAddr, &Obstacle)| {
            let place = (to.block.kind.to_string(), obstacle.host.clone(), obstacle.path.clone());
            places.get(&place).map(|from| ends(from, to))
        };
        refused.iter().filter_map(from).collect()
    }

    fn places_of(&self, addr: &InstanceAddr) -> Vec<Place> {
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

/// Returns both ends of a move without their common end: `module.etcd`, `module.etcd_prod`.
fn ends(from: &InstanceAddr, to: &InstanceAddr) -> (String, String) {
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

fn renamed(moves: &BTreeSet<(String, String)>) -> Diagnostic {
    let row = |(from, to): &(String, String)| {
        format!("  - {to} is to be made where the state has {from}")
    };
    let detail = format!(
        "The state knows the same files on the same hosts under another address:\n{}\nNothing was \
         changed. Do not remove any of these files.",
        rows(moves.iter().map(row))
    );
    let block =
        |(from, to): &(String, String)| format!("moved {{\n  from = {from}\n  to   = {to}\n}}");
    let blocks: Vec<String> = moves.iter().take(MANY).map(block).collect();
    let help = format!(
        "Say in the configuration that it was renamed, and nothing happens on the hosts:\n{}",
        blocks.join("\n")
    );
    let next = NextStep::Move { moves: moves.clone() };
    Diagnostic::error("Renamed without a moved block", detail).help(help).next(next)
}

/// Returns the step that takes over the files that are in the way.
fn imports(refused: &[Diagnostic]) -> NextStep {
    let object = |of: &Diagnostic| Some((of.address.clone()?, of.obstacle.as_ref()?.path.clone()));
    NextStep::Import { objects: refused.iter().filter_map(object).collect() }
}

/// Reports the objects that another tool left, with the command that removes them.
fn left_over(obstacles: &[&Obstacle]) -> Diagnostic {
    let commands: BTreeMap<&str, &str> =
        obstacles.iter().filter_map(|at| Some((&*at.host, at.removed_by?))).collect();
    let run = commands.iter().map(|(host, command)| format!("  - {host}: {command}"));
    let others = obstacles.iter().any(|at| !commands.contains_key(&*at.host));
    let others = if others { format!("\nOn the other hosts: {WAY_BACK}") } else { String::new() };
    let detail = format!(
        "An earlier attempt with another tool left files where objects are to be made:\n{}\nNothing was \
         changed.",
        places(obstacles)
    );
    let help = format!(
        "Nothing that runs was found to use them. To remove them with all else that the tool left, run on \
         each host:\n{}{others}",
        rows(run.collect::<Vec<_>>().into_iter())
    );
    Diagnostic::error("Files are in the way", detail).help(help)
}

fn places(obstacles: &[&Obstacle]) -> String {
    let places: BTreeSet<String> =
        obstacles.iter().map(|at| format!("  - {}: {}", at.host, at.path)).collect();
    rows(places.into_iter())
}

fn unknown(summary: &'static str, obstacles: &[&Obstacle]) -> Diagnostic {
    let detail = format!(
        "These exist already where objects are to be made:\n{}\nNothing was changed. Move or remove \
         none of them: what runs there needs them.",
        places(obstacles)
    );
    Diagnostic::error(summary, detail).help(WAY_BACK).next(NextStep::PutStateBack)
}

fn rows(all: impl ExactSizeIterator<Item = String>) -> String {
    let more = all.len().saturating_sub(MANY);
    let more = (more > 0).then(|| format!("  - and {more} more"));
    all.take(MANY).chain(more).collect::<Vec<_>>().join("\n")
}
