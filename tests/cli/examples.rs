//! What users copy must not install an etcd that Quorate itself warns about.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_providers::downloads::DEFAULT_VERSION;
use regex::Regex;

use super::Workspace;
use super::saved::{path, succeeds};

/// Returns the configuration files below a directory.
fn configurations(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(configurations(&path));
        } else if path.extension().is_some_and(|extension| extension == "hcl") {
            found.push(path);
        }
    }
    found
}

fn has_advisory(version: &str) -> bool {
    let workspace = Workspace::of("/nonexistent".as_ref());
    let example = include_str!("../../examples/local-directories/main.hcl");
    fs::write(path(&workspace, "main.hcl"), example.replace(DEFAULT_VERSION, version)).unwrap();
    succeeds(&workspace, "quorate init");
    let plan = workspace.run("quorate plan");
    assert!(plan.status.success(), "{plan:?}");
    String::from_utf8_lossy(&plan.stderr).contains("etcd version has known bugs")
}

#[test]
fn no_example_or_template_uses_a_version_with_an_advisory() {
    assert!(has_advisory("3.6.5"));
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = configurations(&root.join("modules"));
    files.retain(|file| file.ends_with("example.hcl"));
    files.extend(configurations(&root.join("examples")));
    files.extend(configurations(&root.join("src/reference/examples")));
    files.push(root.join("README.md"));

    let version = Regex::new(r#"[":v](3\.\d+\.\d+)["*-]"#).unwrap();
    let mut checked = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        if text.contains("= \"builtin:etcd-static-pod\"") {
            assert!(text.contains("etcd_version"), "{file:?} gets kubeadm's etcd, which lags");
        }
        // The sandbox image has versions that look like those of etcd.
        let lines = text.lines().filter(|line| !line.contains("/pause:"));
        for found in lines.flat_map(|line| version.captures_iter(line)) {
            let version = found[1].to_owned();
            if !checked.contains(&version) {
                assert!(!has_advisory(&version), "{file:?} uses etcd {version}");
                checked.push(version);
            }
        }
    }
    assert!(checked.iter().any(|version| version == DEFAULT_VERSION), "{checked:?}");
}
