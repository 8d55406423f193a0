//! Commands that modify only the state: `state mv` and `state rm`.

use clap::Args as ClapArgs;
use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Argument, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::scope::Target;
use quorate_engine::state::{Entry, LockedState, State, StoreError};
use quorate_engine::suggest::did_you_mean;

use crate::args::LockArgs;
use crate::backend::lock_state;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::review::SealedKeys;
use crate::state_copies;

/// Arguments of `state mv`.
#[derive(Clone, Debug, ClapArgs)]
pub struct MoveArgs {
    /// The module, resource or instance to move.
    pub source: Target,
    /// The new address.
    pub destination: Target,
    /// Show what would be moved, without changing the state.
    #[arg(long)]
    pub dry_run: bool,
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
}

/// Arguments of `state rm`.
#[derive(Clone, Debug, ClapArgs)]
pub struct RemoveArgs {
    /// The modules, resources or instances to remove.
    #[arg(required = true)]
    pub addresses: Vec<Target>,
    /// Show what would be removed, without changing the state.
    #[arg(long)]
    pub dry_run: bool,
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
}

/// Moves objects to new addresses.
pub fn mv(context: &mut Context, args: &MoveArgs) -> Result<Exit, Stop> {
    let mut locked = lock_state(context, "state mv", args.lock.lock_timeout)?;
    let moves = moves(locked.state(), args)?;
    let verb = if args.dry_run { "Would move" } else { "Move" };
    // Deposed objects move with their instance, so list each instance once.
    let mut instances: Vec<_> = moves.iter().map(|(f, t)| (f.instance(), t.instance())).collect();
    instances.dedup();
    let count = instances.len();
    for (from, to) in instances {
        context.ui.line(format_args!("{verb} \"{from}\" to \"{to}\""))?;
    }
    if args.dry_run {
        return Ok(Exit::Success);
    }
    let entries = moves.into_iter().map(|(from, to)| Entry::Moved { from, to });
    record(context, &mut locked, &entries.collect::<Vec<_>>())?;
    context.ui.line(format_args!("Successfully moved {count} object(s)."))?;
    Ok(Exit::Success)
}

fn moves(state: &State, args: &MoveArgs) -> Result<Vec<(InstanceAddr, InstanceAddr)>, Diagnostic> {
    let MoveArgs { source, destination, .. } = args;
    if source == destination {
        let detail = format!("The source and the destination are both {source}.");
        return Err(Diagnostic::error("Nothing to move", detail));
    }
    let found = matching(state, source, Target::contains)?;
    let mut moves = Vec::new();
    for from in found {
        let Some(to) = source.moved_address(destination, &from) else {
            let detail = format!(
                "Cannot move {source} to {destination}: both addresses must be modules, resources \
                 of the same type, or resource instances."
            );
            return Err(Diagnostic::error("Invalid target address", detail));
        };
        if from.is_on_lost_host() || to.is_on_lost_host() {
            let detail = format!(
                "Cannot move {source} to {destination}: the objects of a lost host cannot be moved."
            );
            let help = "To use the host again, add it to the configuration and apply.";
            return Err(Diagnostic::error("Invalid target address", detail).help(help));
        }
        if state.objects.contains_key(&to) {
            let detail = format!(
                "Cannot move {from} to {to}: there is already an object at that address in the \
                 state."
            );
            let help = help!(
                "To remove the existing object first, run: {}",
                Quorate::StateRm.with(Argument::Address(to.to_string()))
            );
            return Err(Diagnostic::error("Invalid target address", detail).help(help));
        }
        moves.push((from, to));
    }
    Ok(moves)
}

/// Removes objects from the state without changing the hosts.
pub fn rm(context: &mut Context, args: &RemoveArgs) -> Result<Exit, Stop> {
    let mut locked = lock_state(context, "state rm", args.lock.lock_timeout)?;
    let mut found = Vec::new();
    for target in &args.addresses {
        let state = locked.state();
        let nodes: Vec<_> =
            state.removed_nodes.keys().filter(|addr| target.contains(addr)).collect();
        match matching(state, target, Target::contains_with_lost) {
            Ok(objects) => found.extend(objects),
            Err(error) if nodes.is_empty() => return Err(error.into()),
            Err(_) => found.extend(nodes.into_iter().cloned()),
        }
    }
    found.sort();
    found.dedup();
    if let Some(warning) = dropped_keys(&locked, &found, args.dry_run) {
        context.diagnostics.push(warning);
        context.report_warnings()?;
    }
    let verb = if args.dry_run { "Would remove" } else { "Removed" };
    if !args.dry_run {
        let mut entries = abandoned_restores(locked.state(), &found);
        entries.extend(found.iter().map(|addr| Entry::Gone { addr: addr.clone() }));
        record(context, &mut locked, &entries)?;
    }
    // Deposed objects are removed with their instance, so list each instance once.
    found = found.iter().map(InstanceAddr::instance).collect();
    found.dedup();
    for addr in &found {
        context.ui.line(format_args!("{verb} {addr}"))?;
    }
    if !args.dry_run {
        let count = found.len();
        context.ui.line(format_args!("Successfully removed {count} resource instance(s)."))?;
    }
    Ok(Exit::Success)
}

/// Returns the entries that drop the unfinished restores of the clusters whose members are all
/// removed. The record of any other cluster leaves the state with its last member.
fn abandoned_restores(state: &State, removed: &[InstanceAddr]) -> Vec<Entry> {
    let mut entries = Vec::new();
    for record in &state.clusters {
        let Some(restore) = record.unfinished_restore() else { continue };
        let members = state.members_of(record, &registry());
        if !members.is_empty() && members.iter().all(|member| removed.contains(member)) {
            entries.push(Entry::ClusterGone { id: restore.cluster_id.clone() });
        }
    }
    entries
}

/// Warns about the keys that leave the state with these objects, and says how to export them.
fn dropped_keys(
    locked: &LockedState,
    removed: &[InstanceAddr],
    is_dry_run: bool,
) -> Option<Diagnostic> {
    let registry = registry();
    let keys_of = |addr: &InstanceAddr| {
        let stored = locked.state().objects.get(addr)?;
        SealedKeys::of(addr, &stored.value_or_text(addr, &registry))
    };
    let dropped: Vec<SealedKeys> = removed.iter().filter_map(keys_of).collect();
    if dropped.is_empty() {
        return None;
    }
    let mut detail = "The state may have the only copy of:".to_owned();
    let mut help = if is_dry_run {
        help!("To keep a copy, run this first:")
    } else {
        help!(
            "The previous state stays in {} only until the next change. To keep a copy of the \
             keys, put it back now with `{}`, and run:",
            locked.backup().display().to_string(),
            Quorate::StatePush.with_all(["-force", "FILE"])
        )
    };
    for keys in dropped {
        detail.push_str(&format!("\n  - {}", keys.description));
        help += help!("\n  {}", keys.export_command.clone());
    }
    Some(Diagnostic::warning("Keys leave the state", detail).help(help))
}

/// Returns the objects at or under an address. Fails if there are none.
fn matching(
    state: &State,
    target: &Target,
    contains: fn(&Target, &InstanceAddr) -> bool,
) -> Result<Vec<InstanceAddr>, Diagnostic> {
    let addrs = state.all_objects().map(|(addr, _)| addr);
    let found: Vec<_> = addrs.filter(|addr| contains(target, addr)).collect();
    if found.is_empty() {
        return Err(not_found(state, &target.to_string()));
    }
    Ok(found)
}

/// Returns the error for an address that is not in the state.
pub fn not_found(state: &State, address: &str) -> Diagnostic {
    let names: Vec<String> =
        state.all_objects().map(|(addr, _)| addr.instance().to_string()).collect();
    let detail = format!("The state has no object with the address {address}.");
    Diagnostic::error("Object not found", detail).maybe_help(did_you_mean(address, &names))
}

/// Writes the entries to the state. The previous state is kept as a backup.
pub fn record(
    context: &mut Context,
    locked: &mut LockedState,
    entries: &[Entry],
) -> Result<(), StoreError> {
    locked.set_exit_status(0)?;
    locked.record(entries)?;
    locked.fold()?;
    state_copies::keep(context, locked);
    Ok(())
}
