//! Applies `moved` blocks to the objects of the state.
//!
//! Planning starts from a state whose addresses match the current configuration.

mod moves;
mod renamed;
mod statement;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use moves::in_order;
pub(crate) use renamed::{reinstated, renamed};
pub use statement::{Statement, statements};

use crate::addr::{ConfigAddr, InstanceAddr};
use crate::config::Config;
use crate::diag::{Diagnostic, Reported};
use crate::resource::Registry;
use crate::state::State;
use crate::value::Value;

/// The state with every object at its address in the current configuration.
#[derive(Debug)]
pub struct Prior<'s> {
    /// The objects at their new addresses.
    pub state: Cow<'s, State>,
    /// Maps the new address of each moved object to its old address.
    pub moved_from: BTreeMap<InstanceAddr, InstanceAddr>,
    /// The source and destination of each move whose destination is occupied.
    pub blocked: Vec<(InstanceAddr, InstanceAddr)>,
}

impl<'s> Prior<'s> {
    /// Applies the moves of a configuration to a state.
    ///
    /// # Errors
    /// Fails if the moves form a cycle.
    pub fn of(config: &Config, state: &'s State) -> Result<Prior<'s>, Box<Diagnostic>> {
        let mut statements = moves::ordered(statements(config), config)?;
        statements.extend(moves::implied(config, state, &statements));
        let (moved_from, blocked) = moves::follow(state, &statements);
        let state = match moved_from.is_empty() {
            true => Cow::Borrowed(state),
            false => Cow::Owned(relocated(state, &moved_from)),
        };
        Ok(Prior { state, moved_from, blocked })
    }

    /// Like [`Prior::of`], but also follows the `configured` objects that were renamed without a
    /// `moved` block.
    ///
    /// # Errors
    /// Fails if the moves form a cycle.
    pub fn with_renames(
        config: &Config,
        state: &'s State,
        configured: &BTreeMap<InstanceAddr, Value>,
        registry: &Registry,
    ) -> Result<Prior<'s>, Box<Diagnostic>> {
        let prior = Prior::of(config, state)?;
        let renamed = renamed(&prior.state, configured, registry);
        Ok(prior.readdressed(&renamed))
    }

    /// Applies additional moves, keyed by new address.
    pub(crate) fn readdressed(
        mut self,
        earlier: &BTreeMap<InstanceAddr, InstanceAddr>,
    ) -> Prior<'s> {
        if earlier.is_empty() {
            return self;
        }
        self.state = Cow::Owned(relocated(&self.state, earlier));
        for (to, from) in earlier {
            let origin = self.moved_from.remove(from).unwrap_or_else(|| from.clone());
            self.moved_from.insert(to.clone(), origin);
        }
        self
    }

    /// Like [`Prior::of`], but adds the error to `diagnostics`.
    ///
    /// # Errors
    /// Fails if the moves form a cycle.
    pub fn recorded(
        config: &Config,
        state: &'s State,
        diagnostics: &mut crate::diag::Diagnostics,
    ) -> Result<Prior<'s>, Reported> {
        Prior::of(config, state).map_err(|diagnostic| diagnostics.error(*diagnostic))
    }

    /// Returns the warning about blocked moves.
    pub fn warning(&self) -> Option<Diagnostic> {
        if self.blocked.is_empty() {
            return None;
        }
        let rows: Vec<String> = self
            .blocked
            .iter()
            .map(|(from, to)| format!("  - {from} could not move to {to}"))
            .collect();
        let detail = format!(
            "Quorate tried to update addresses in the state according to the \"moved\" blocks, \
             but some moves failed because an object already exists at the destination:\n{}",
            rows.join("\n")
        );
        let help = "Objects left at the old addresses are planned like any other object that is \
                    not in the configuration. If that is not what you want, first resolve the \
                    conflict with \"quorate state mv\" or \"quorate state rm\".";
        let summary = "Unresolved resource instance address changes";
        Some(Diagnostic::warning(summary, detail).help(help))
    }
}

/// Returns the state with objects at their new addresses, and updates their dependents.
fn relocated(state: &State, moved_from: &BTreeMap<InstanceAddr, InstanceAddr>) -> State {
    let moved_to: BTreeMap<&InstanceAddr, &InstanceAddr> =
        moved_from.iter().map(|(to, from)| (from, to)).collect();
    let mut blocks: BTreeMap<ConfigAddr, Vec<ConfigAddr>> = BTreeMap::new();
    for (to, from) in moved_from.iter().filter(|(to, from)| to.config() != from.config()) {
        blocks.entry(from.config()).or_default().push(to.config());
    }
    let mut next = State { objects: BTreeMap::new(), ..state.clone() };
    for (addr, stored) in &state.objects {
        let swapped = moved_from.get(addr).filter(|from| from.instance() == *addr);
        let addr = moved_to.get(addr).copied().or(swapped).unwrap_or(addr);
        let mut stored = stored.clone();
        let on = stored.depends_on.iter().filter_map(|on| blocks.get(on)).flatten();
        let on: Vec<ConfigAddr> = on.cloned().collect();
        if !on.is_empty() {
            Arc::make_mut(&mut stored.depends_on).extend(on);
        }
        next.objects.insert(addr.clone(), stored);
    }
    next
}
