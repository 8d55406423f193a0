//! Keeps the files that a node last ran with, until it has proven that it works with new ones.
//!
//! All backups are below one directory, which exists only while a change is unfinished:
//!
//! ```text
//! /etc/kubernetes/quorate-backup/
//!   change/      a change of settings, certificates or binaries
//!   upgrade/     an upgrade, with a record of the old version for each stage that has begun
//!   file-HASH/   a file of the container runtime, or of a standalone kubelet
//! ```
//!
//! The host decides what to restore, because the run that rolls back may not be the one that made
//! the change. A backup is not beside its file, because CRI-O reads everything in its configuration
//! directory. It is in `/etc/kubernetes`, so that it goes when somebody wipes the node.

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{Host, Op, Step};

use super::node::{LIMIT, command};
use crate::host::steps;

const BACKUP_DIR: &str = "/etc/kubernetes/quorate-backup";
/// The backups and temporary files of a node's change. It exists until the change has ended.
pub(crate) const CHANGE_DIR: &str = "/etc/kubernetes/quorate-backup/change";
/// The backups and the progress of a node's upgrade.
pub(crate) const UPGRADE_DIR: &str = "/etc/kubernetes/quorate-backup/upgrade";

/// The release that may have run without emulation, on any node. Each control plane node has this
/// record from before the end of a soak period until its own upgrade is complete.
pub(crate) const COMMITMENT: &str = "/etc/kubernetes/quorate-backup/upgrade/unemulated";

const BACK_UP: &str = "[ -d \"$2\" ] || { rm -rf \"$2.new\" && mkdir -p -m 700 \"$2.new\" && \
    { [ ! -e \"$1\" ] || cp -a \"$1\" \"$2.new/file\"; } && mv -T \"$2.new\" \"$2\"; }";
const RESTORE: &str = "if [ -e \"$2/file\" ] || [ -L \"$2/file\" ]; \
    then cp -aT --remove-destination \"$2/file\" \"$1\"; \
    elif [ -d \"$2\" ]; then rm -f \"$1\"; fi";

/// A directory that contains backups of single files. Each is a directory, which is empty if the
/// file did not exist.
pub(crate) struct Backups(&'static str);

impl Backups {
    pub const OF_SERVICES: Backups = Backups(BACKUP_DIR);
    /// These are deleted when the change ends, with its other files.
    pub const OF_NODE_CHANGE: Backups = Backups(CHANGE_DIR);

    /// Backs up a file. An existing backup stays, because an interrupted run may have changed it.
    pub fn keep(&self, host: &Host, path: &str) -> Step {
        let directory = self.directory(path);
        let what = format!("keep {path} in {directory} for a rollback");
        steps::script(host, what, &[BACK_UP, "back-up", path, &directory], LIMIT)
    }

    /// Restores a file, if it has a backup.
    pub fn restore(&self, host: &Host, path: &str) -> Step {
        let directory = self.directory(path);
        let what = format!("restore {path} from {directory}");
        steps::script(host, what, &[RESTORE, "restore", path, &directory], LIMIT)
    }

    /// Deletes the backup of a file.
    pub fn discard(&self, host: &Host, path: &str) -> [Step; 2] {
        remove(host, &self.directory(path))
    }

    fn directory(&self, path: &str) -> String {
        format!("{}/file-{}", self.0, &sha256_hex(path.as_bytes())[..12])
    }
}

/// Returns where a change of settings backs up a file. The path has the version of the node's API
/// server, so that a rollback never undoes a `kubeadm upgrade` that ran after an interruption.
pub(crate) fn backup_of(path: &str, version: Option<&str>) -> String {
    let version = version.unwrap_or("worker");
    let version = version.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    format!("{CHANGE_DIR}/previous-{version}{path}")
}

/// The two parts of a node's upgrade.
///
/// A new manifest or binary does not show that the later steps have run. So a record on the host
/// has the old version from before the first step of a stage until after its last. The state could
/// not say this: another operator or a CI job may resume without it.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum UpgradeStage {
    Components,
    Kubelet,
}

impl UpgradeStage {
    /// Returns the path of the file with the old version.
    pub fn record(self) -> String {
        match self {
            UpgradeStage::Components => format!("{UPGRADE_DIR}/components"),
            UpgradeStage::Kubelet => format!("{UPGRADE_DIR}/kubelet"),
        }
    }

    /// Returns where the stage backs up a file.
    pub fn backup_of(self, path: &str) -> String {
        format!("{}-backup{path}", self.record())
    }
}

/// Deletes the backups of one change, and then their parent unless another change needs it. A plan
/// would list an [`Op::RemoveTree`] as a loss of data.
pub(crate) fn remove(host: &Host, directory: &str) -> [Step; 2] {
    let remove_parent = Op::RemoveDir { path: BACKUP_DIR.to_owned() };
    [command(host, &["rm", "-rf", directory]), Step::on(host, remove_parent)]
}

/// Deletes all backups, from a host that is no longer a node.
pub(crate) fn remove_all(host: &Host) -> Step {
    command(host, &["rm", "-rf", BACKUP_DIR])
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn restore_returns_to_the_file_from_before_the_first_attempt() {
        for original in [Some("good"), None] {
            let dir = tempfile::tempdir().unwrap();
            let file = dir.path().join("config.toml");
            let run = |script| {
                let mut sh = Command::new("sh");
                sh.args(["-c", script, "test"]).arg(&file).arg(dir.path().join("backup"));
                assert!(sh.status().unwrap().success());
            };
            if let Some(text) = original {
                fs::write(&file, text).unwrap();
            }
            run(RESTORE);
            for attempt in ["bad", "worse"] {
                run(BACK_UP);
                fs::write(&file, attempt).unwrap();
            }
            run(RESTORE);
            assert_eq!(fs::read_to_string(&file).ok().as_deref(), original);
        }
    }
}
