//! What `quorate status` says about the backups on this computer.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::State;
use quorate_operations::health::diagnosis::age;
use quorate_operations::health::status::ClusterStatus;

use crate::process::context::Context;
use crate::review::cluster_name;
use crate::run::local_backup::RecordedCluster;

/// The age in seconds from which the newest backup is reported.
const WEEK: i64 = 7 * 24 * 60 * 60;

/// The newest copy of a cluster's data that would survive the loss of its machines.
pub struct LastBackup {
    /// The name of the cluster.
    pub name: String,
    cluster_id: String,
    /// The Unix time at which it was saved, or `None` if there is no backup.
    pub saved: Option<i64>,
}

impl LastBackup {
    /// Returns one for each cluster of a local state whose backups this computer keeps.
    pub fn all(context: &mut Context, state: &State) -> Vec<LastBackup> {
        let root = context.environment.backup_dir();
        let mut backups = Vec::new();
        for cluster in RecordedCluster::backed_up_here(state) {
            match cluster.last_saved(root.as_deref()) {
                Ok(saved) => {
                    let name = cluster_name(&cluster.addr.module);
                    backups.push(LastBackup { name, cluster_id: cluster.id, saved });
                }
                Err(error) => context.diagnostics.push(error.as_warning()),
            }
        }
        backups
    }

    /// Returns true if the backup is one of this cluster.
    pub fn is_of(&self, cluster: &ClusterStatus) -> bool {
        cluster.id.as_deref() == Some(&self.cluster_id)
    }

    /// Says how old the backup is. `whose` is empty, or names the cluster.
    pub fn line(&self, whose: &str, now: i64) -> String {
        match self.saved {
            Some(saved) => {
                format!("The latest backup{whose} on this computer is {} old.", age(now - saved))
            }
            None => format!("There is no backup{whose} on this computer."),
        }
    }

    /// Warns if the loss of the machines would cost more than a week of writes.
    pub fn warning(&self, now: i64) -> Option<Diagnostic> {
        let loss = match self.saved {
            Some(saved) if now - saved <= WEEK => return None,
            Some(saved) => format!("the writes of the last {}", age(now - saved)),
            None => "all of its data".to_owned(),
        };
        let detail =
            format!("If the machines of {} were lost, {loss} would be lost with them.", self.name);
        let help = help!(
            "Run `{}`, which saves a backup on this computer. To have the machines upload one every \
             day instead, set `snapshots.s3`.",
            Quorate::Apply
        );
        Some(Diagnostic::warning("No recent backup off the machines", detail).help(help))
    }
}

/// Warns of each cluster of a remote state that has no backup off its machines. With a local state,
/// this computer would keep one, so moving the state ends that protection.
pub fn only_on_machines(state: &State) -> Vec<Diagnostic> {
    let warning = |cluster: RecordedCluster| {
        let detail = format!(
            "With a remote state, Quorate saves no backups on this computer. If the machines of {} \
             were lost, all of its data would be lost with them.",
            cluster_name(&cluster.addr.module)
        );
        let help = "Set `snapshots.s3` or `snapshots.copy`: see \
                    docs/backup-and-restore.md#store-backups-in-s3.";
        Diagnostic::warning("No backup leaves the machines", detail).help(help)
    };
    RecordedCluster::backed_up_here(state).into_iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use quorate_engine::state::parse;

    use super::*;

    #[test]
    fn cluster_without_a_bucket_has_its_backups_only_on_its_machines() {
        let with_bucket = include_bytes!("../../state-examples/0.1.0/quorate.state.json");
        assert_eq!(only_on_machines(&parse(with_bucket, "").unwrap()), []);
        let recorded = include_bytes!("../../state-examples/0.1.0-remote/state.json");
        let warnings = only_on_machines(&parse(recorded, "").unwrap());
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].detail.contains("the machines of module.etcd"), "{warnings:?}");
    }

    #[test]
    fn missing_backup_or_one_over_a_week_old_is_reported() {
        let warning = |saved| {
            let backup = LastBackup { name: "module.etcd".into(), cluster_id: "ab".into(), saved };
            backup.warning(WEEK + 1).map(|warning| warning.detail)
        };
        assert_eq!(warning(Some(1)), None);
        assert!(warning(Some(0)).unwrap().contains("the writes of the last 7 days"));
        assert!(warning(None).unwrap().contains("all of its data"));
    }
}
