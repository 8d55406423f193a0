//! Keeps copies of the state on the etcd hosts and on this computer, for `state recover`.
//!
//! A copy that cannot be made is a warning and never fails a command. The state itself is safe by
//! then, and the next command tries again.

pub mod reseal;

use std::collections::BTreeSet;
use std::path::PathBuf;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Plan, UnreachableHost};
use quorate_engine::scope::Goal;
use quorate_engine::state::{LockedState, Recipients, State, sealed_attributes};
use quorate_engine::world::{Act as _, Host};
use quorate_operations::state_copies::put::{Kept, NewCopy};
use quorate_operations::state_copies::{CopyName, StateCopy, Storage, member_hosts, upload};
use quorate_transport::Hosts;

use crate::backend::last_state;
use crate::hosts::with_hosts;
use crate::keys::identity::{LocalIdentity, now};
use crate::keys::local_key;
use crate::process::context::{Context, Stop};
use crate::process::environment::Environment;
use crate::registry::registry;
use crate::wording::text::some_of;

/// Returns the hosts of the members in a state.
pub fn hosts_of(state: &State) -> BTreeSet<Host> {
    let registry = registry();
    let objects = state.cluster_objects(&registry).into_iter();
    member_hosts(objects.map(|object| (object.addr, object.attrs)), &registry)
}

/// Returns the directory for the copies of local states, unless the user has no home directory.
pub fn local_storage(environment: &Environment) -> Option<Storage<'static>> {
    Some(Storage::Directory(environment.backup_dir()?.join("states")))
}

/// Copies a state that this run has changed, over connections of its own.
pub fn keep(context: &mut Context, locked: &LockedState) {
    if !locked.is_changed() {
        return;
    }
    let hosts = hosts_of(locked.state());
    connected(context, async |context, world| {
        Copying { world, locked, hosts: &hosts, skipped: &[] }.put(context).await;
    });
}

/// Like [`keep`], after a restore. `is_complete` has the bucket brought up to date too.
pub fn keep_restored(
    context: &mut Context,
    locked: &LockedState,
    skipped: &[Host],
    is_complete: bool,
) {
    if !locked.is_changed() {
        return;
    }
    let hosts = hosts_of(locked.state());
    connected(context, async |context, world| {
        Copying { world, locked, hosts: &hosts, skipped }.after_changes(context, is_complete).await;
    });
}

/// Makes sure that the state has a copy before a plan changes it. Before a `destroy`, also keeps it
/// under a dated name, which is returned.
pub async fn before_changes(
    context: &mut Context,
    world: &Hosts,
    plan: &Plan,
    locked: &LockedState,
) -> Result<Option<PathBuf>, Stop> {
    if plan.is_no_op() {
        return Ok(None);
    }
    let hosts = hosts_of(locked.state());
    let skipped = skipped_hosts(&plan.unreached);
    let copying = Copying { world, locked, hosts: &hosts, skipped: &skipped };
    if plan.options.goal == Goal::Destroy {
        let path = last_state::keep(locked)?;
        copying.put(context).await;
        return Ok(path);
    }
    // The run ends with another attempt, which reports any failure that lasts.
    let earlier = context.diagnostics.len();
    copying.put(context).await;
    context.diagnostics.split_off(earlier);
    Ok(None)
}

/// Returns the hosts that a plan has left out.
pub fn skipped_hosts(unreached: &[UnreachableHost]) -> Vec<Host> {
    unreached.iter().map(|unreached| unreached.host.clone()).collect()
}

/// Runs `work` until it ends or the user interrupts it. The command has already done what it was
/// asked for, so an interrupt must not report that nothing was changed.
fn connected(context: &mut Context, work: impl AsyncFnOnce(&mut Context, &Hosts)) {
    let result = with_hosts(None, async |world, interrupts| {
        interrupts.begin_changes();
        tokio::select! {
            () = work(context, world) => {}
            () = interrupts.stopped() => world.abandon(),
        }
        Ok(())
    });
    if let Err(Stop::Failed(error)) = result {
        context.diagnostics.push(not_copied("", &error));
    }
}

/// A state, and the hosts that are to keep it.
pub struct Copying<'a> {
    /// The connections.
    pub world: &'a Hosts,
    /// The state.
    pub locked: &'a LockedState,
    /// The hosts of its members.
    pub hosts: &'a BTreeSet<Host>,
    /// Those that this run has found unreachable, or was told to leave alone.
    pub skipped: &'a [Host],
}

impl Copying<'_> {
    /// Stores the copy wherever it is missing. Returns the hosts on which it was written.
    pub async fn put(&self, context: &mut Context) -> Vec<Host> {
        let Copying { world, locked, hosts, skipped } = *self;
        let state = locked.state();
        // No state has been written yet.
        if state.history.is_empty() && state.objects.is_empty() {
            return Vec::new();
        }
        let settings = context.settings_of_dir();
        let identity = LocalIdentity::of(&context.environment, &settings).ok();
        let recipients = recipients(state, identity.as_ref());
        if recipients.is_empty() {
            context.diagnostics.extend_with(no_recipient(state));
            return Vec::new();
        }
        let signing = match locked.is_remote() {
            true => locked.signing().clone(),
            false => local_key::signer(context, identity.as_ref(), state),
        };
        let name = CopyName::of(state, &registry(), &recipients, signing.public_key().as_deref());
        let copy = NewCopy::new(name.clone(), locked.is_changed(), || {
            let addresses = hosts.iter().map(Host::address).collect();
            StateCopy::seal(state, name, recipients, addresses, &signing, now())
        });

        if !locked.is_remote()
            && let Some(directory) = local_storage(&context.environment)
            && let Err(error) = copy.put(&directory).await
        {
            context.diagnostics.push(not_copied(" to this computer's backups", &error));
        }
        let hosts: Vec<&Host> = hosts.iter().filter(|host| !skipped.contains(host)).collect();
        let places: Vec<_> = hosts.iter().map(|&host| Storage::Host(world, host.clone())).collect();
        let results = copy.put_on_all(&places).await;
        report(context, state, hosts.into_iter().zip(results))
    }

    /// Stores the copy at the end of an apply or a restore, and says so. A local state first gets
    /// its signing key, unless the run is unattended: nobody would commit it.
    pub async fn after_changes(&self, context: &mut Context, is_complete: bool) {
        if !self.locked.is_remote() && !context.environment.is_unattended {
            let settings = context.settings_of_dir();
            if let Err(Stop::Failed(error)) = local_key::create(context, &settings) {
                context.diagnostics.push(error.as_warning());
            }
        }
        let written = self.put(context).await;
        if written.is_empty() {
            return;
        }
        say(context, &format!("Copied the state to {}.", some_of(&written)));
        // The snapshot of a cluster that a failed run has left behind must not become `latest`.
        if is_complete {
            self.upload(context, &written).await;
        }
    }

    /// Has one of the `written` hosts upload its copy, if the snapshots have a bucket.
    async fn upload(&self, context: &mut Context, written: &[Host]) {
        let written: Vec<&Host> = written.iter().collect();
        for step in upload::steps(self.locked.state(), &registry(), &written) {
            let Some(host) = step.host else { continue };
            say(
                context,
                &format!("Uploading the state and a snapshot to the bucket, from {host}."),
            );
            if let Some(error) = self.world.act(&host, vec![step.op]).await.failed {
                context.diagnostics.push(not_copied(" to the bucket", &error.diagnostic()));
            }
        }
    }
}

/// Returns those for whom the secrets of the state were last encrypted. The `seal` block may have
/// others, who are not recipients before an apply has shown that to a reviewer.
fn recipients(state: &State, identity: Option<&LocalIdentity>) -> Recipients {
    match state.used_recipients().last() {
        Some(recorded) if !recorded.is_empty() => recorded.clone(),
        _ => identity.map(LocalIdentity::own_public_keys).unwrap_or_default(),
    }
}

/// Adds the warnings about the hosts, and returns those on which the copy was written.
fn report<'a>(
    context: &mut Context,
    state: &State,
    results: impl Iterator<Item = (&'a Host, Option<Result<Kept, Diagnostic>>)>,
) -> Vec<Host> {
    let mut written = Vec::new();
    let mut ahead = Vec::new();
    let mut failed = Vec::new();
    for (host, result) in results {
        match result {
            Some(Ok(kept)) => {
                if kept.is_written {
                    written.push(host.clone());
                }
                ahead.extend(kept.later_serial.map(|serial| format!("{host} (serial {serial})")));
            }
            Some(Err(error)) => failed.push((host, error)),
            None => {}
        }
    }
    if let Some((_, first)) = failed.first() {
        let hosts = some_of(failed.iter().map(|(host, _)| host));
        context.diagnostics.push(not_copied(&format!(" to {hosts}"), first));
    }
    if !ahead.is_empty() && !written.is_empty() {
        let detail = format!(
            "This state has serial {}, but there is a later copy on {}.",
            state.serial,
            some_of(ahead)
        );
        let help = help!(
            "If you have put back an earlier state on purpose, there is nothing to do. Otherwise, \
             the cluster was changed from another directory. Move this state aside, and run: {}",
            Quorate::StateRecover
        );
        context.diagnostics.push(Diagnostic::warning("A newer state exists", detail).help(help));
    }
    written
}

/// Prints a line at once, unless the output is JSON. A failure to write must not stop the copying.
fn say(context: &mut Context, line: &str) {
    if context.ui.stream.is_none() {
        let _ = context.ui.line(line);
        let _ = context.ui.out.flush();
    }
}

fn not_copied(to: &str, cause: &Diagnostic) -> Diagnostic {
    let detail = format!("The state is saved, but was not copied{to}. {}", cause.detail);
    let help = help!(
        "Earlier copies are kept. To try again, run: {}",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    Diagnostic::warning("State not copied", detail).help(help)
}

/// Returns the warning for a run without an identity, if the state has anything to lose.
fn no_recipient(state: &State) -> Option<Diagnostic> {
    if hosts_of(state).is_empty() && sealed_attributes(state, &registry()).next().is_none() {
        return None;
    }
    let cause = "A copy is encrypted, and this run has neither an age identity nor recipients.";
    Some(not_copied("", &Diagnostic::error("Identity not found", cause)))
}
