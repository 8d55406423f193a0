//! Finds what a plan must show about the signing keys, and what a removed recipient keeps.
//!
//! Nothing proves who created a signing key, because encrypting one takes only public keys. So each
//! key that gains trust is shown to the reviewer, who knows the author of the commit.

use std::collections::BTreeSet;

use quorate_engine::config::Settings;
use quorate_engine::plan::{Plan, StateAccess};
use quorate_engine::state::{Record, State, sealed_attributes};

use super::signing::KeyFile;
use crate::registry::registry;

/// Returns [`Plan::state_access`]. `key_file` starts at the state's key, if that is signed.
pub fn of(
    plan: &Plan,
    state: &State,
    settings: &Settings,
    key_file: Option<&KeyFile>,
) -> StateAccess {
    let mut access = StateAccess::default();
    if state.is_unused() {
        access.first_recipients = settings.recipients();
        access.new_signing_key = key_file.map(|file| file.current.public_key().to_owned());
    }
    if plan.removes_recipient() {
        let next = key_file.and_then(|file| file.next_for(&settings.recipients()));
        access.new_signing_key = next.map(|key| key.public_key().to_owned());
        access.exposed_keys =
            sealed_attributes(state, &registry()).map(|(addr, _)| addr.clone()).collect();
        access.exposed_values = blocks_with_sensitive_values(state);
    } else if plan.options.changes_recipients() {
        // The file is the same before its old key is dropped, and after a revert of that commit.
        // A record in the state could not tell these apart, unless an apply ran in between.
        access.second_signing_key = key_file.and_then(KeyFile::second_key).map(str::to_owned);
    }
    access
}

fn blocks_with_sensitive_values(state: &State) -> BTreeSet<String> {
    let is_sensitive = |record: &Record| record.sealed().next().is_some();
    let mut blocks = BTreeSet::new();
    for (addr, stored) in &state.objects {
        if is_sensitive(&stored.record) {
            blocks.insert(format!("{}.{}", addr.block.kind, addr.block.name));
        }
    }
    for (name, output) in &state.outputs {
        if is_sensitive(&output.record) {
            blocks.insert(format!("output.{name}"));
        }
    }
    blocks
}
