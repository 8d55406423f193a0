//! Applies moves in order, to find the final address of each object.

use std::collections::{BTreeMap, BTreeSet};

use super::statement::Statement;
use crate::addr::{DeposedKey, InstanceAddr, Key};
use crate::config::{Config, MoveEndpoint, Repetition};
use crate::diag::Diagnostic;
use crate::graph::Graph;
use crate::state::State;

/// Sorts moves so that chained moves apply in sequence.
pub(super) fn ordered(
    statements: Vec<Statement>,
    config: &Config,
) -> Result<Vec<Statement>, Box<Diagnostic>> {
    let mut graph = Graph::default();
    for _ in &statements {
        graph.add(());
    }
    for (index, later) in statements.iter().enumerate() {
        for (other, earlier) in statements.iter().enumerate() {
            // The moves that a module declares apply wherever the module itself is moved.
            let own = earlier.within.0.len() > later.within.0.len() && earlier.follows(later);
            if index != other && later.follows(earlier) && !own {
                graph.add_dependency(index, other);
            }
        }
    }
    match graph.order() {
        Ok(order) => Ok(order.into_iter().map(|index| statements[index].clone()).collect()),
        Err(cycle) => {
            let cycle: Vec<&Statement> = cycle.0.iter().map(|index| &statements[*index]).collect();
            Err(Box::new(cycle_error(&cycle, config)))
        }
    }
}

fn cycle_error(cycle: &[&Statement], config: &Config) -> Diagnostic {
    let row = |statement: &&Statement| {
        let place = statement.span.map(|span| config.sources.location(span)).unwrap_or_default();
        format!("  - {place}: {} -> {}", statement.from, statement.to)
    };
    let mut rows: Vec<String> = cycle.iter().map(row).collect();
    rows.sort();
    let detail = format!(
        "The following chained move statements form a cycle, and so there is no final location to \
         move objects to:\n{}",
        rows.join("\n")
    );
    let help = "A chain of moves must end with an address that no other statement moves away.";
    let error = Diagnostic::error("Cyclic dependency in move statements", detail).help(help);
    let span = cycle.iter().filter_map(|statement| statement.span).min();
    span.into_iter().fold(error, Diagnostic::at)
}

/// Returns the moves implied by adding or removing `count` on a block: the single instance becomes
/// index 0, or the reverse.
pub(super) fn implied(config: &Config, state: &State, declared: &[Statement]) -> Vec<Statement> {
    let blocks = config.modules.values().flat_map(|module| module.blocks.values());
    let any_counted =
        blocks.into_iter().any(|block| matches!(block.repetition, Repetition::Count(_)));
    let one = |addr: &InstanceAddr| {
        if !(any_counted || addr.key == Some(Key::Index(0))) {
            return None;
        }
        let path = addr.module.path();
        let block = config.modules.get(&path)?.blocks.get(&addr.block)?;
        let to = match (&block.repetition, &addr.key) {
            (Repetition::Count(_), None) => Some(Key::Index(0)),
            (Repetition::Single, Some(Key::Index(0))) => None,
            _ => return None,
        };
        let destination = InstanceAddr { key: to.clone(), ..addr.clone() };
        let is_moved = declared.iter().any(|statement| statement.destination_of(addr).is_some());
        let free = || {
            !state.objects.contains_key(&destination)
                && !is_destination(&destination, state, declared)
        };
        (!is_moved && free()).then(|| rekey(addr, to))
    };
    state.objects.keys().filter_map(one).collect()
}

/// Returns true if a declared move targets this address.
fn is_destination(destination: &InstanceAddr, state: &State, declared: &[Statement]) -> bool {
    let brings = |addr| {
        declared
            .iter()
            .any(|statement| statement.destination_of(addr).as_ref() == Some(destination))
    };
    !declared.is_empty() && state.objects.keys().any(brings)
}

/// Returns the move of one object to another key of its block.
fn rekey(addr: &InstanceAddr, to: Option<Key>) -> Statement {
    let end = |key: Option<Key>| MoveEndpoint {
        module: addr.module.clone(),
        object: Some((addr.block.clone(), key)),
    };
    Statement { within: Default::default(), from: end(addr.key.clone()), to: end(to), span: None }
}

/// Returns the original address of each moved object, keyed by new address, and the blocked moves.
pub(super) fn follow(
    state: &State,
    statements: &[Statement],
) -> (BTreeMap<InstanceAddr, InstanceAddr>, Vec<(InstanceAddr, InstanceAddr)>) {
    let (mut origins, mut blocked) = (BTreeMap::new(), Vec::new());
    if statements.is_empty() {
        return (origins, blocked);
    }
    let mut taken: BTreeSet<InstanceAddr> = state.objects.keys().cloned().collect();
    for statement in statements {
        let moves: Vec<_> = taken
            .iter()
            .filter_map(|addr| Some((addr.clone(), statement.destination_of(addr)?)))
            .filter(|(from, to)| from != to)
            .collect();
        for (from, to) in moves {
            if taken.contains(&to) {
                blocked.push((from, to));
                continue;
            }
            taken.remove(&from);
            let origin = origins.remove(&from).unwrap_or(from);
            taken.insert(to.clone());
            origins.insert(to, origin);
        }
    }
    origins.retain(|to, from| to != from);
    (origins, blocked)
}

/// Sorts moves so that none of them overwrites an object that has not moved yet. A deposed object
/// that moves to its own instance changes places with the object there.
pub fn in_order(moves: Vec<(InstanceAddr, InstanceAddr)>) -> Vec<(InstanceAddr, InstanceAddr)> {
    let mut left: BTreeMap<InstanceAddr, InstanceAddr> = moves.into_iter().collect();
    let mut done = Vec::with_capacity(left.len());
    while let Some(first) = left.keys().next().cloned() {
        // A chain ends at an address that is not the source of another move.
        let mut chain = vec![first];
        while let Some(to) = chain.last().and_then(|from| left.get(from)) {
            if !left.contains_key(to) || chain.contains(to) {
                break;
            }
            chain.push(to.clone());
        }
        for from in chain.into_iter().rev() {
            let Some(to) = left.remove(&from) else { continue };
            let key = from.deposed.filter(|_| from.instance() == to);
            let spare = key.map(|key| to.with_deposed(DeposedKey(!key.0)));
            done.extend(spare.clone().map(|spare| (to.clone(), spare)));
            done.push((from.clone(), to));
            done.extend(spare.map(|spare| (spare, from)));
        }
    }
    done
}
