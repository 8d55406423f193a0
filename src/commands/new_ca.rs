//! Reminds the user to back up the state after a CA is created: it holds the only copy of the key.

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::state::{LockedState, State, Stored};

use crate::context::{Context, Stop};
use crate::session::Session;

/// The resource type of a CA.
const CA: &str = "pki_ca";

/// Returns the CAs whose private keys are in the state.
pub fn cas(state: &State) -> BTreeSet<InstanceAddr> {
    let has_key = |stored: &Stored| !stored.record.attributes()["sealed_key"].is_null();
    let cas =
        state.objects.iter().filter(|(addr, stored)| &*addr.block.kind == CA && has_key(stored));
    cas.map(|(addr, _)| addr.clone()).collect()
}

/// Prints a backup reminder and the next steps if the state has a CA that is not in `before`.
pub fn print_next_steps(
    context: &mut Context,
    session: &Session,
    locked: &LockedState,
    before: &BTreeSet<InstanceAddr>,
) -> Result<(), Stop> {
    if cas(locked.state()).is_subset(before) {
        return Ok(());
    }
    let mut page = context.ui.last_page();
    page.gap()?;
    page.prose(
        "The state now contains a CA key. Back up the state and your age identity separately. You \
         need both to recover the CA key:",
    )?;
    page.line(format!("  {}", locked.location()))?;
    page.line(format!("  {}", session.identity.location.describe()))?;
    page.prose("To renew the certificates, run \"quorate apply\" at least every three months.")?;
    Ok(())
}
