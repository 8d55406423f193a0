//! Each test applies a cluster, makes a change, and compares the plan with a golden file.
//! `SNAPSHOTS=overwrite cargo test --test plans` updates the golden files. Review the diff.

// Test helpers may panic too.
#![allow(clippy::unwrap_used)]

mod access;
mod cases;
#[path = "../../simulator/tests/modules/cluster.rs"]
mod cluster;
mod inputs;
mod kubernetes;
mod module;
mod readme_cluster;
#[path = "../../simulator/tests/modules/releases.rs"]
#[expect(dead_code, reason = "these tests need only the data source")]
mod releases;
mod reverts;
mod running;
mod silence;
mod stories;
mod summary;
#[path = "../cli/without_aws.rs"]
mod without_aws;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;

/// A directory with a configuration, its state and its directory hosts.
pub struct Directory(tempfile::TempDir);

impl Directory {
    /// Creates a workspace and applies the configuration.
    pub fn applied(hcl: &str) -> Directory {
        let dir = Directory(tempfile::tempdir().unwrap());
        dir.write("main.hcl", hcl);
        dir.quorate(&["init"]);
        let done = dir.quorate(&["apply", "-auto-approve"]);
        assert!(done.contains("Apply complete!"), "{done}");
        dir
    }

    /// Creates a workspace without applying the configuration.
    pub fn new(hcl: &str) -> Directory {
        let dir = Directory(tempfile::tempdir().unwrap());
        dir.write("main.hcl", hcl);
        dir.quorate(&["init"]);
        dir
    }

    /// Returns the path of a file in the workspace.
    pub fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    /// Writes a file.
    pub fn write(&self, path: &str, text: &str) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Changes a file by hand.
    pub fn edit(&self, path: &str, from: &str, to: &str) {
        let text = fs::read_to_string(self.path(path)).unwrap();
        assert!(text.contains(from), "{path} has no {from:?}:\n{text}");
        fs::write(self.path(path), text.replacen(from, to, 1)).unwrap();
    }

    /// Runs a command and returns its output with nondeterministic values masked.
    pub fn quorate(&self, args: &[&str]) -> String {
        let done = Command::new(env!("CARGO_BIN_EXE_quorate"))
            .args(args)
            .env_clear()
            .envs(without_aws::variables())
            .env("HOME", self.0.path())
            .current_dir(self.0.path())
            .output()
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        clean(&format!("{}{}", text(done.stdout), text(done.stderr)))
    }
}

/// Masks dates, digests and serials, and drops the "Reading..." progress lines.
fn clean(text: &str) -> String {
    let mut text = text.to_owned();
    for (pattern, stand_in) in [
        (r"(?m)^\S+: Reading\.\.\.\n", ""),
        (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "(uuid)"),
        (r"\d{4}-\d\d-\d\d(T[\d:]+Z)?", "(date)"),
        (r"[0-9a-f]{12,64}", "(digest)"),
        (r" Took \d+s\.\n", "\n"),
    ] {
        text = Regex::new(pattern).unwrap().replace_all(&text, stand_in).into_owned();
    }
    text.trim_start_matches('\n').to_owned()
}

/// Compares a text with its golden file.
#[track_caller]
pub fn golden(name: &str, text: &str) {
    let name = format!("tests/plans/golden/{name}.txt");
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    snapbox::assert_data_eq!(text, snapbox::Data::read_from(&path, None).raw());
}
