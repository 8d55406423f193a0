//! The steps that begin, resume and end a stage of a node's upgrade.

use quorate_engine::world::{Content, Host, Op, Step};

use super::waits;
use crate::host::files;
use crate::host::steps::script;
use crate::kubeadm::commands::backup::{self, COMMITMENT, UPGRADE_DIR, UpgradeStage};
use crate::kubeadm::commands::{binaries, node};
use crate::kubeadm::spec::certificates;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::{KUBELET_CONF, KUBELET_CONFIG};

/// kubeadm moves settings from the first of these files to the second, and never back.
const KUBELET_FLAGS: [&str; 2] =
    ["/var/lib/kubelet/kubeadm-flags.env", "/var/lib/kubelet/instance-config.yaml"];
/// Restores files from below `$1`, if one of them is empty or has gone.
const REPAIR: &str = "backup=$1; shift; damaged=; \
    for file; do if [ -e \"$file\" ] || [ -e \"$backup$file\" ]; \
    then [ -s \"$file\" ] || damaged=1; fi; done; \
    [ -z \"$damaged\" ] || for file; do if [ -e \"$backup$file\" ]; \
    then cp -p \"$backup$file\" \"$file\"; else rm -f \"$file\"; fi || exit; done";

impl UpgradeStage {
    /// Restores a file from its backup. A file that has none did not exist, and is removed.
    pub fn put_back(self, host: &Host, path: &str) -> [Step; 2] {
        let restore = Op::KeepCopy { path: self.backup_of(path), copy: path.to_owned() };
        [files::remove(host, path), Step::on(host, restore)]
    }

    fn remove_backups(self, host: &Host) -> Step {
        node::command(host, &["rm", "-rf", &self.backup_of("")])
    }

    /// Returns the files that kubeadm rewrites, in groups whose files must match each other.
    fn rewritten(self) -> Vec<Vec<String>> {
        let of_kubelet = [KUBELET_CONF, KUBELET_CONFIG].into_iter().chain(KUBELET_FLAGS);
        let mut groups: Vec<Vec<String>> = vec![of_kubelet.map(str::to_owned).collect()];
        if self == UpgradeStage::Components {
            groups.push(certificates::renewed_paths().into_iter().collect());
            groups.extend(Component::ALL.map(|component| vec![component.manifest()]));
        }
        groups
    }

    /// Backs up what may change, and then records the version that the node has.
    pub fn begin(self, host: &Host, from: &str) -> Vec<Step> {
        // The backups include private keys.
        let mut steps = vec![self.remove_backups(host), files::private_dir(host, UPGRADE_DIR)];
        let mut paths = self.rewritten().concat();
        if self == UpgradeStage::Kubelet {
            paths.extend(binaries::kubelet_files());
        }
        for path in paths {
            steps.push(Step::on(host, Op::KeepCopy { copy: self.backup_of(&path), path }));
        }
        steps.push(node::write(host, &self.record(), Content::Plain(from.as_bytes().into())));
        steps
    }

    /// Clears up after an interrupted kubeadm. It outlives the run that started it. It also syncs
    /// nothing, and moves a manifest away before it places the next, so a power cut can leave files
    /// empty or missing that it needs itself.
    pub fn resume(self, host: &Host) -> Vec<Step> {
        let mut steps = vec![waits::until_kubeadm_has_exited(host)];
        let backups = self.backup_of("");
        for group in self.rewritten() {
            let files = group.join(", ");
            let what = format!("restore {files} if kubeadm has left a file empty or missing");
            let mut words = vec![REPAIR, "repair", &backups];
            words.extend(group.iter().map(String::as_str));
            steps.push(script(host, what, &words, node::LIMIT));
        }
        steps
    }

    /// Records that the node is not half upgraded. The record goes first, because it vouches for
    /// the backups.
    pub fn end(self, host: &Host) -> Vec<Step> {
        let mut steps = vec![files::remove(host, &self.record())];
        match self {
            UpgradeStage::Components => steps.push(self.remove_backups(host)),
            UpgradeStage::Kubelet => steps.extend(backup::remove(host, UPGRADE_DIR)),
        }
        steps
    }
}

/// Records on a control plane node that the soak period ends, and that `release` may run without
/// emulation from now on.
pub(crate) fn commit(host: &Host, release: &str) -> [Step; 2] {
    let record = node::write(host, COMMITMENT, Content::Plain(release.as_bytes().into()));
    [files::private_dir(host, UPGRADE_DIR), record]
}

/// Returns the steps after which the old kubeadm can regenerate a half-upgraded node.
pub(crate) fn abandon(host: &Host) -> Vec<Step> {
    let mut steps = UpgradeStage::Components.resume(host);
    steps.extend(
        KUBELET_FLAGS.into_iter().flat_map(|path| UpgradeStage::Components.put_back(host, path)),
    );
    steps
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn one_damaged_file_restores_its_whole_group() {
        for (key, expected) in [(Some("new"), "new"), (Some(""), "old"), (None, "old")] {
            let dir = tempfile::tempdir().unwrap();
            let path = |name| dir.path().join(name);
            for (name, text) in [("old-crt", "old"), ("old-key", "old"), ("crt", "new")] {
                fs::write(path(name), text).unwrap();
            }
            if let Some(text) = key {
                fs::write(path("key"), text).unwrap();
            }
            let arguments = ["-c", REPAIR, "repair", "old-", "crt", "key", "never-there"];
            let status = Command::new("sh").args(arguments).current_dir(&dir).status();
            assert!(status.unwrap().success());
            let texts = ["crt", "key"].map(|name| fs::read_to_string(path(name)).unwrap());
            assert_eq!(texts, [expected; 2]);
        }
    }
}
