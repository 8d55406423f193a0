//! Decides when this computer saves a backup of an etcd cluster, and saves it.
//!
//! A cluster with a local state, and with neither a bucket nor a `copy` command, would otherwise
//! have all of its data on machines that can be lost together. A remote state means a team or a
//! pipeline, where the computer of one run is no place that anybody would look in.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::apply::Outcome;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Plan, UnreachableHost};
use quorate_engine::state::{LockedState, State};
use quorate_engine::value::{Text, Value};
use quorate_engine::world::Host;
use quorate_operations::backup::local::{BackupDir, NewBackup};
use quorate_operations::backup::save::{self, Source};
use quorate_operations::health::hashkv::pick_snapshot_source;
use quorate_operations::health::status::{MemberHost, clusters};
use quorate_providers::etcd::resource::cluster::{
    ClusterAttrs, has_member, keeps_backups_on_hosts,
};

use super::session::Session;
use crate::keys::identity::now;
use crate::process::context::Context;
use crate::process::interrupt::Interrupts;
use crate::registry::registry;
use crate::view::meter::ticker;

/// The age in seconds from which an apply saves a backup although it changes nothing.
const MAX_AGE: i64 = 24 * 60 * 60;

/// An etcd cluster in the state that has formed.
pub struct RecordedCluster {
    /// The address of its `etcd_cluster`.
    pub addr: InstanceAddr,
    /// Its current ID.
    pub id: String,
    object: Value,
}

impl RecordedCluster {
    fn all(state: &State) -> Vec<RecordedCluster> {
        let mut clusters = Vec::new();
        for (addr, object) in state.objects_of(&["etcd_cluster"], &registry()) {
            let Some(shown_id) = ClusterAttrs::of(&object).cluster_id() else { continue };
            let record = state.cluster(&shown_id.as_str().into());
            let current_id = record.and_then(|record| record.current());
            let id = current_id.map_or(shown_id, ToString::to_string);
            clusters.push(RecordedCluster { addr, id, object });
        }
        clusters
    }

    /// Returns the clusters of a local state whose backups this computer keeps.
    pub fn backed_up_here(state: &State) -> Vec<RecordedCluster> {
        let mut clusters = RecordedCluster::all(state);
        clusters.retain(|cluster| keeps_backups_on_hosts(&cluster.object));
        clusters
    }

    /// Returns the Unix time of the cluster's newest backup below `root`, if it has one.
    pub fn last_saved(&self, root: Option<&Path>) -> Result<Option<i64>, Diagnostic> {
        let dir = root.and_then(|root| BackupDir::of(root, &self.id));
        dir.map_or(Ok(None), |dir| dir.last_saved(now()))
    }
}

/// Returns what marks backups as those of the `etcd_cluster` at `addr` in this state.
pub fn owner(state: &State, addr: &InstanceAddr) -> String {
    format!("{} {addr}", state.lineage)
}

/// Saves backups over the connections of a run.
pub struct LocalBackups<'a> {
    session: &'a Session,
    interrupts: &'a Interrupts,
    /// The hosts that the run covers, by name, with the connections that it uses for them.
    hosts: BTreeMap<Text, Host>,
}

impl<'a> LocalBackups<'a> {
    /// Uses the hosts of the members that a plan covers.
    pub fn of(session: &'a Session, interrupts: &'a Interrupts, plan: &Plan) -> LocalBackups<'a> {
        let mut hosts = BTreeSet::new();
        for object in &plan.objects {
            if session.inputs.registry.membership(&object.addr).is_none() {
                continue;
            }
            hosts.extend(object.host().and_then(Host::from_value));
        }
        LocalBackups::on_hosts(session, interrupts, &hosts)
    }

    /// Uses these hosts.
    pub fn on_hosts(
        session: &'a Session,
        interrupts: &'a Interrupts,
        hosts: &BTreeSet<Host>,
    ) -> LocalBackups<'a> {
        let hosts = hosts.iter().map(|host| (host.name.clone(), host.clone())).collect();
        LocalBackups { session, interrupts, hosts }
    }

    /// Saves the backups that a plan promises before its changes, and returns a line about each.
    ///
    /// # Errors
    /// Returns the outcome of an apply that must not begin.
    pub async fn save_before(
        &self,
        context: &mut Context,
        plan: &Plan,
        state: &State,
    ) -> Result<Vec<Help>, Box<Outcome>> {
        let clusters = RecordedCluster::all(state);
        let mut lines = Vec::new();
        for planned in &plan.safeguards.local_backups {
            let cluster = clusters.iter().find(|cluster| cluster.id == planned.cluster_id);
            let saved = match cluster {
                Some(cluster) => {
                    let members = self.members(state, cluster, &plan.unreached);
                    self.save(context, state, cluster, members, planned.precedes_upgrade).await
                }
                None => Err(not_in_state().into()),
            };
            match saved {
                Ok(path) => lines.extend(path.map(|path| {
                    help!("The backup from before these changes is {}", path.display().to_string())
                })),
                Err(cause) => {
                    return Err(Box::new(Outcome {
                        unhealthy: vec![blocks_changes(&planned.cluster_id, *cause)],
                        is_blocked: true,
                        unreached: plan.unreached.clone(),
                        ..Outcome::default()
                    }));
                }
            }
        }
        Ok(lines)
    }

    /// Saves the backups that are due after a run, and returns a line that says so. A failure is
    /// only a warning, because the run itself has done what it was asked to.
    pub async fn save_after(
        &self,
        context: &mut Context,
        locked: &LockedState,
        outcome: &Outcome,
        has_changes: bool,
    ) -> Option<Help> {
        if locked.is_remote() {
            return None;
        }
        let state = locked.state();
        let root = context.environment.backup_dir();
        let mut has_saved = false;
        for cluster in RecordedCluster::backed_up_here(state) {
            // If the directory is unreadable, the attempt to save reports that.
            let last_saved = cluster.last_saved(root.as_deref()).unwrap_or_default();
            if !is_due(outcome, has_changes, last_saved.map(|saved| now() - saved)) {
                continue;
            }
            let members = self.members(state, &cluster, &outcome.unreached);
            // The run was not about this cluster, or has already reported all of its hosts.
            if members.is_empty() {
                continue;
            }
            match self.save(context, state, &cluster, members, false).await {
                Ok(path) => has_saved |= path.is_some(),
                Err(cause) => context.diagnostics.push(not_saved(&cluster, *cause)),
            }
        }
        has_saved.then(|| help!("Saved an encrypted backup of etcd on this computer."))
    }

    /// Returns the members whose hosts the run may contact. Waiting again for a host that is off,
    /// or that `-exclude` names, would delay every apply.
    fn members(
        &self,
        state: &State,
        cluster: &RecordedCluster,
        unreached: &[UnreachableHost],
    ) -> Vec<MemberHost> {
        let mut members = Vec::new();
        for mut member in MemberHost::all(state, &registry()) {
            if !has_member(&cluster.object, &member) {
                continue;
            }
            let Some(host) = self.hosts.get(&member.host.name) else { continue };
            // The state has the old user or port until the apply that changes them has ended.
            member.host = host.clone();
            if unreached.iter().any(|skipped| skipped.host.name == member.host.name) {
                continue;
            }
            members.push(member);
        }
        members
    }

    /// Returns the path of the backup, or `None` if the user has interrupted the run.
    async fn save(
        &self,
        context: &mut Context,
        state: &State,
        cluster: &RecordedCluster,
        members: Vec<MemberHost>,
        precedes_upgrade: bool,
    ) -> Result<Option<PathBuf>, Box<Diagnostic>> {
        let save = async {
            let root = context.environment.backup_dir().ok_or_else(no_directory)?;
            let dir = BackupDir::of(&root, &cluster.id).ok_or_else(|| invalid_id(cluster))?;
            let write_failed = |error| write_failed(dir.path(), &error);
            let sealer = self.session.identity.sealer()?;
            dir.create().map_err(write_failed)?;
            let source = self.source(context, cluster, members).await?;
            // The plaintext is in a file without a name, so it is gone even after a kill.
            let snapshot = &save::open(&self.session.hosts, &source, dir.path(), ticker()).await?;
            let owner = &owner(state, &cluster.addr);
            let backup =
                NewBackup { snapshot, hash: source.hash, now: now(), precedes_upgrade, owner };
            Ok(Some(dir.add(&backup, sealer).await.map_err(write_failed)?))
        };
        tokio::select! {
            biased;
            () = self.interrupts.stopped() => Ok(None),
            saved = save => saved,
        }
    }

    async fn source(
        &self,
        context: &mut Context,
        cluster: &RecordedCluster,
        members: Vec<MemberHost>,
    ) -> Result<Source, Diagnostic> {
        let hosts = &*self.session.hosts;
        let (found, _) = clusters(hosts, members.clone()).await;
        // The data of another cluster at these addresses must not push out the backups of this one.
        let status = found.iter().find(|status| status.id.as_deref() == Some(&cluster.id));
        let status = status.ok_or_else(no_healthy_member)?;
        let picked = pick_snapshot_source(hosts, &members, status).await;
        let (source, warnings) = picked.ok_or_else(no_healthy_member)?;
        warnings.into_iter().for_each(|warning| context.diagnostics.push(warning.as_warning()));
        Ok(source)
    }
}

/// Returns true if a run ends with a backup. `age` is that of the newest one, in seconds.
fn is_due(outcome: &Outcome, has_changes: bool, age: Option<i64>) -> bool {
    // The user wants the run to end, or a safeguard has just reported why it cannot be done.
    if outcome.interrupted || outcome.is_blocked {
        return false;
    }
    // Repeated attempts at a change that fails must not push out the backup from before it.
    if has_changes && outcome.is_complete() {
        return true;
    }
    age.is_none_or(|age| age > MAX_AGE)
}

fn blocks_changes(cluster_id: &str, cause: Diagnostic) -> Diagnostic {
    let detail = format!(
        "These changes need a backup of etcd cluster {cluster_id} on this computer. {}\n\
         Nothing was changed.",
        cause.detail
    );
    let way_out = help!(
        "To do without, save your own with `{}`, and set `snapshot_before_changes = false`. Before \
         a destroy, apply that setting.",
        Quorate::SnapshotSave
    );
    let help = Help::join(cause.help.into_iter().chain([way_out]), " ");
    Diagnostic::external("Cannot save a backup", detail).help(help)
}

fn not_saved(cluster: &RecordedCluster, cause: Diagnostic) -> Diagnostic {
    let detail =
        format!("This computer has no new backup of etcd cluster {}. {}", cluster.id, cause.detail);
    Diagnostic::warning("No backup was saved", detail).maybe_help(cause.help)
}

fn no_directory() -> Diagnostic {
    let detail = "There is no directory for it, because neither XDG_DATA_HOME nor HOME is set.";
    Diagnostic::error("No data directory", detail).help("Set one of them to an absolute path.")
}

fn not_in_state() -> Diagnostic {
    Diagnostic::error("Cluster not found", "No `etcd_cluster` in the state has that ID.")
}

fn invalid_id(cluster: &RecordedCluster) -> Diagnostic {
    let detail = format!("The state has an invalid cluster ID for {}.", cluster.addr);
    Diagnostic::error("Invalid cluster ID", detail)
}

fn write_failed(directory: &Path, error: &std::io::Error) -> Diagnostic {
    let detail = format!("Writing to {} failed: {error}.", directory.display());
    let help = "Make room there for twice the size of the database, or set XDG_DATA_HOME to another \
                directory.";
    Diagnostic::external("Cannot write the backup", detail).help(help)
}

fn no_healthy_member() -> Diagnostic {
    Diagnostic::external("Cannot save a snapshot", "None of its members is known to be healthy.")
        .help(help!("Run `{}` for details.", Quorate::Status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_follows_a_finished_change_or_a_day_without_one() {
        let complete = Outcome::default;
        let failed = || Outcome { unhealthy: vec![no_healthy_member()], ..complete() };
        let (recent, old) = (Some(MAX_AGE), Some(MAX_AGE + 1));
        for (case, outcome, has_changes, age, expected) in [
            ("changed", complete(), true, recent, true),
            ("empty", complete(), false, recent, false),
            ("empty, a day later", complete(), false, old, true),
            ("empty, on a new computer", complete(), false, None, true),
            ("failed", failed(), true, recent, false),
            ("failed, a day later", failed(), true, old, true),
            ("blocked", Outcome { is_blocked: true, ..failed() }, true, old, false),
            ("interrupted", Outcome { interrupted: true, ..complete() }, true, old, false),
        ] {
            assert_eq!(is_due(&outcome, has_changes, age), expected, "{case}");
        }
    }
}
