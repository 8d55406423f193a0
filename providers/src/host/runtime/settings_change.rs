//! The steps that bring the files of `registries` and `drop_ins` up to date on a host.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Step};

use super::layout::{HOSTS_DIR, INDEX_PATH, Texts, path_of};
use super::settings::{MODE, Settings, is_drop_in};
use super::{Runtime, registries};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::files::{self, WantedFile};
use crate::host::steps;

/// Where the files of the registries are tried, before they replace any.
const TRIAL_DIR: &str = "/run/quorate-registries";
const TRIAL_LIMIT: Duration = Duration::from_secs(300);

/// The difference between the declared files and those of a host.
pub(super) struct SettingsChange<'a> {
    host: &'a Host,
    wanted: Texts,
    /// The names of the declared registries.
    registries: Vec<String>,
    /// The paths to which Quorate has written before.
    owned: BTreeSet<String>,
    /// The paths of the `wanted` files that the host lacks in that form.
    stale: BTreeSet<String>,
}

impl<'a> SettingsChange<'a> {
    /// Returns the change for a host on which Quorate has yet to install containerd.
    pub fn from_nothing(host: &'a Host, settings: &Settings) -> SettingsChange<'a> {
        let wanted = settings.files();
        SettingsChange {
            host,
            stale: wanted.keys().cloned().collect(),
            wanted,
            registries: settings.registries.keys().cloned().collect(),
            owned: BTreeSet::new(),
        }
    }

    /// Returns the change from the refreshed object `seen` to the `proposed` one.
    pub fn between(host: &'a Host, seen: &Value, proposed: &Value) -> SettingsChange<'a> {
        let mut change = SettingsChange::from_nothing(host, &Settings::of(proposed));
        let previous = Settings::of(seen).files();
        let drifted = Runtime::of(seen).drifted_settings().unwrap_or_default();
        let is_current = |path: &String| match &change.wanted[path] {
            _ if drifted.contains(path) => false,
            text @ Some(_) => previous.get(path) == Some(text),
            // An offline plan lacks the secrets, and takes them to be those of the state.
            None if is_drop_in(path) => attrs::same(seen, proposed, &[Names::<Runtime>::drop_ins]),
            None => attrs::same(seen, proposed, &[Names::<Runtime>::registries]),
        };
        change.stale.retain(|path| !is_current(path));
        change.owned = previous.into_keys().chain(drifted).collect();
        change
    }

    fn obsolete(&self) -> impl Iterator<Item = &String> {
        self.owned.iter().filter(|path| !self.wanted.contains_key(*path))
    }

    /// Returns true if containerd must restart. It reads the other files for each pull.
    pub fn changes_drop_ins(&self) -> bool {
        self.stale.iter().chain(self.obsolete()).any(|path| is_drop_in(path))
    }

    /// Returns the steps that fail if the new files would keep the host from an image that it has
    /// and can pull now. Running pods would hide that until they move.
    pub fn trial(&self, environment_file: Option<&str>) -> Vec<Step> {
        if self.stale.iter().all(|path| is_drop_in(path)) {
            return Vec::new();
        }
        // A CA may be that of another registry's mirror.
        let has_new_ca = self.stale.iter().any(|path| path.ends_with(".crt"));
        let is_affected =
            |name: &&str| has_new_ca || self.stale.contains(&registries::hosts_path(name));
        let names: Vec<&str> =
            self.registries.iter().map(String::as_str).filter(is_affected).collect();

        let mut trial = Vec::new();
        for (path, text) in &self.wanted {
            if let Some(rest) = path.strip_prefix(HOSTS_DIR) {
                trial.push(self.write(&format!("{TRIAL_DIR}{rest}"), text.as_deref()));
            }
        }
        let ctr = path_of("ctr");
        let script = include_str!("try_registries.sh");
        let proxy = environment_file.unwrap_or("/dev/null");
        let words = [&[script, "try-registries", &ctr, HOSTS_DIR, TRIAL_DIR, proxy], &names[..]];
        let what = format!("try the new settings on images of {}", names.join(", "));
        trial.push(steps::script(self.host, what, &words.concat(), TRIAL_LIMIT));
        trial
    }

    /// Returns the step that removes what a failed trial may have left.
    pub fn end_trial(&self) -> Step {
        steps::run(self.host, &["rm", "-rf", TRIAL_DIR], TRIAL_LIMIT)
    }

    /// Returns the steps that set aside what the user has written to the paths of a new registry.
    pub fn hide_other_files(&self) -> Vec<Step> {
        let new = self.stale.difference(&self.owned).filter(|path| !is_drop_in(path));
        new.map(|path| Step::on(self.host, Op::HideFile { path: path.clone() })).collect()
    }

    /// Returns the steps that write and remove the files. The index has each file for as long as
    /// it may exist.
    pub fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        if !self.stale.is_empty() {
            steps.push(self.write_index(self.wanted.keys().chain(self.obsolete())));
        }
        steps.extend(self.stale.iter().map(|path| self.write(path, self.wanted[path].as_deref())));
        if self.obsolete().next().is_none() {
            return steps;
        }
        for path in self.obsolete() {
            steps.push(files::remove(self.host, path));
        }
        // containerd takes even an empty directory for the registry's, instead of `_default`.
        let directories = self.obsolete().filter_map(|path| path.strip_suffix("/hosts.toml"));
        for path in directories {
            steps.push(Step::on(self.host, Op::RemoveDir { path: path.to_owned() }));
        }
        steps.push(if self.wanted.is_empty() {
            files::remove(self.host, INDEX_PATH)
        } else {
            self.write_index(self.wanted.keys())
        });
        steps
    }

    fn write_index<'p>(&self, paths: impl Iterator<Item = &'p String>) -> Step {
        let text: String = paths.map(|path| format!("{path}\n")).collect();
        self.write(INDEX_PATH, Some(&text))
    }

    fn write(&self, path: &str, text: Option<&str>) -> Step {
        let content = text.map_or(Content::Unknown, |text| Content::Plain(text.as_bytes().into()));
        Step::on(self.host, files::write(&WantedFile::new(path, MODE, content), Expect::Anything))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;

    /// Pulls the images that the file `served` in the given directory of settings lists.
    const CTR: &str = r#"#!/bin/sh
        [ "$2" = images ] && exec printf '%s\n' r.example/app:1 r.example/app@sha256:1 rxexample/a:1
        grep -qxF "$5" "$4/served" || { echo "ctr: 401 Unauthorized" >&2; exit 1; }"#;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn trial_fails_only_for_an_image_that_can_be_pulled_now() {
        for (old, new, passes) in [
            ("r.example/app:1", "r.example/app:1", true),
            ("", "", true),
            ("rxexample/a:1", "", true),
            ("r.example/app:1", "", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            for (settings, served) in [("old", old), ("new", new)] {
                fs::create_dir(dir.path().join(settings)).unwrap();
                fs::write(dir.path().join(settings).join("served"), served).unwrap();
            }
            let ctr = dir.path().join("ctr");
            fs::write(&ctr, CTR).unwrap();
            fs::set_permissions(&ctr, fs::Permissions::from_mode(0o755)).unwrap();
            let output = Command::new("/bin/sh")
                .args(["-c", include_str!("try_registries.sh"), "try-registries", "./ctr"])
                .args(["old", "new", "/dev/null", "r.example"])
                .current_dir(&dir)
                .output()
                .unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            assert_eq!(output.status.success(), passes, "{old} {new}: {text}");
            assert_eq!(text.contains("401 Unauthorized"), !passes, "{text}");
            assert!(!dir.path().join("new").exists());
        }
    }
}
