//! Finds the public keys that the state is encrypted for, so that backups are encrypted for them.

use std::sync::Arc;

use quorate_engine::config::Settings;
use quorate_engine::evaluation::Inputs;
use quorate_engine::provider::Env;
use quorate_engine::state::{LockedState, Recipients, State, sealed_texts};
use quorate_providers::state_recipients::StateRecipients;

use super::identity::LocalIdentity;
use crate::registry::registry;

/// Returns the recipients in the `seal` block, or else the keys of the identity that the state is
/// encrypted for. The result is empty if these are unknown. An offline plan has no `identity`.
pub fn of(settings: &Settings, state: &State, identity: Option<&LocalIdentity>) -> Recipients {
    let listed = settings.recipients();
    if !listed.is_empty() {
        return listed;
    }
    let recorded = state.default_recipients().cloned().unwrap_or_default();
    let Some(identity) = identity else { return recorded };
    let own = identity.own_public_keys();
    // Without an identity, or with further keys in its file, the plan must be the same.
    if own.is_empty() || !own.is_disjoint(&recorded) {
        return recorded;
    }
    // A new cluster is encrypted for whoever creates it, even where another one was destroyed.
    if state.objects.is_empty() {
        return own;
    }
    // On a new computer, `init` has made an identity that has nothing to do with this state.
    let is_own_state = match sealed_texts(state, &registry()).next() {
        Some(secret) => identity.unseal(secret).is_ok(),
        None => recorded.is_empty(),
    };
    if is_own_state { own } else { recorded }
}

/// Returns the inputs of a plan, in which `data.state_recipients` has the recipients of `state`.
pub fn for_plan(inputs: &Inputs, state: &State, identity: Option<&LocalIdentity>) -> Inputs {
    let recipients = of(&inputs.config.settings, state, identity);
    let mut inputs = inputs.clone();
    inputs.registry.data_source(Arc::new(StateRecipients(recipients)));
    inputs
}

/// Makes this run record the keys of the state's identity, unless the state has them already. A
/// ciphertext does not name them, and a later plan may have no identity.
pub fn record(locked: &mut LockedState, settings: &Settings, identity: &LocalIdentity) {
    if !settings.recipients().is_empty() {
        return;
    }
    let recipients = of(settings, locked.state(), Some(identity));
    if locked.state().default_recipients() == Some(&recipients) {
        return;
    }
    if let Some(run) = &mut locked.run {
        run.default_recipients = recipients;
    }
}
