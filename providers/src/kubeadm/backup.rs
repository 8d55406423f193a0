//! Keeps the files that a service last ran with, until it has proven that it works with new ones.
//!
//! A backup is a directory, which is empty if the file did not exist. The host decides from that,
//! because the run that rolls back may not be the one that wrote the file. It is not beside the
//! file, because CRI-O reads everything in its configuration directory.

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{Host, Step};

use crate::host::steps;
use crate::kubeadm::node::{CHANGE_DIR, LIMIT, command};

const BACK_UP: &str = "[ -d \"$2\" ] || { rm -rf \"$2.new\" && mkdir -m 700 \"$2.new\" && \
    { [ ! -e \"$1\" ] || cp -a \"$1\" \"$2.new/file\"; } && mv -T \"$2.new\" \"$2\"; }";
const RESTORE: &str = "if [ -e \"$2/file\" ] || [ -L \"$2/file\" ]; \
    then cp -aT --remove-destination \"$2/file\" \"$1\"; \
    elif [ -d \"$2\" ]; then rm -f \"$1\"; fi";

/// A directory that contains backups.
pub(super) struct Backups(&'static str);

impl Backups {
    pub const OF_SERVICES: Backups = Backups("/var/lib");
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
    pub fn discard(&self, host: &Host, path: &str) -> Step {
        command(host, &["rm", "-rf", &self.directory(path)])
    }

    fn directory(&self, path: &str) -> String {
        format!("{}/quorate-previous-{}", self.0, &sha256_hex(path.as_bytes())[..12])
    }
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
