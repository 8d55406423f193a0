//! Compares `snapshot show`, `diff` and `export -prefix` with etcdctl. etcd runs on the operator's
//! side of the lab, so no host is involved.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_operations::contents::key::escaped;
use serde_json::Value as Json;

use crate::kubernetes::until;
use crate::lab;

/// Leaves 250 old revisions: 50 earlier values, and the values and deletions of 100 keys.
const BEFORE: &str = r#"
    for value in 1 2 3; do etcdctl put /app/compacted $value; done
    etcdctl put /app/forgotten 1; etcdctl del /app/forgotten
    etcdctl put /registry/namespaces/kube-system ''
    etcdctl compact --physical 7
    for namespace in shop blog gone; do fill /registry/secrets/$namespace/ 100 1; done
    fill /registry/secrets/shop/ 50 22
    etcdctl del --prefix /registry/secrets/gone/
    head -c 300000 /dev/urandom | etcdctl put /app/large
    printf '"\\\n\0' | etcdctl put "$(printf '/app/a (b")\n\377')"
    etcdctl put /app/empty ''
    etcdctl snapshot save before.db"#;

/// Also writes values again without changing them, and creates a key that does not last.
const AFTER: &str = r#"
    fill /registry/secrets/shop/ 70 22
    etcdctl del --prefix /registry/secrets/blog/1
    fill /registry/secrets/gone/ 5 1
    etcdctl put /app/brief 1; etcdctl del --prefix /app/; etcdctl put /app/compacted newer
    etcdctl snapshot save after.db"#;

/// fill PREFIX COUNT VALUE writes keys in one transaction.
const FUNCTIONS: &str = r#"
    fill() { printf '\n%s\n\n\n' "$(seq -f "put $1%g $3" $2)" | etcdctl txn; }
    quorate() { if [ "$1" = etcdctl ]; then "$@"; else "$QUORATE" "$@"; fi; }"#;

struct Etcd {
    process: Child,
    dir: tempfile::TempDir,
    binaries: String,
}

impl Etcd {
    fn start(version: &str) -> Etcd {
        let dir = tempfile::tempdir().unwrap();
        let binaries = format!("{}/{version}", lab::env("LAB_ETCD"));
        let mut command = lab::operator(format!("{binaries}/etcd"));
        let process = command.current_dir(&dir).stderr(Stdio::null()).spawn().unwrap();
        let etcd = Etcd { process, dir, binaries };
        until("etcd is healthy", || etcd.run("etcdctl endpoint health || echo down") != "down\n");
        etcd
    }

    fn run(&self, script: &str) -> String {
        let mut command = lab::operator("sh");
        command.arg("-ec").arg(format!("{FUNCTIONS}\n{script}")).current_dir(&self.dir);
        command.env("PATH", format!("{}:{}", self.binaries, lab::env("PATH")));
        let output = command.env("QUORATE", env!("CARGO_BIN_EXE_quorate")).output().unwrap();
        assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn values(&self, prefix: &str) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let response = self.run(&format!("etcdctl get --prefix {prefix} -w json"));
        let response: Json = serde_json::from_str(&response).unwrap();
        let bytes = |field: &Json| BASE64_STANDARD.decode(field.as_str().unwrap_or("")).unwrap();
        let entries = response["kvs"].as_array().into_iter().flatten();
        entries.map(|entry| (bytes(&entry["key"]), bytes(&entry["value"]))).collect()
    }

    /// Checks the figures of `show -json` for all keys, or for one group.
    fn assert_counts(&self, totals: &Json, prefix: &str) {
        let values = self.values(prefix);
        let bytes: usize = values.iter().map(|(key, value)| key.len() + value.len()).sum();
        assert_eq!(totals["keys"], values.len(), "{prefix}");
        assert_eq!(totals["live_bytes"], bytes, "{prefix}");
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the documented loop that writes exported keys back.
fn documented_loop() -> String {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/backup-and-restore.md");
    let page = fs::read_to_string(page).unwrap();
    page.split("```")
        .find_map(|block| block.strip_prefix("sh\nwhile"))
        .map(|rest| format!("while{rest}"))
        .unwrap()
}

fn compare_with_etcdctl(version: &str) {
    let etcd = Etcd::start(version);
    etcd.run(BEFORE);
    let before = etcd.values("/");
    let mut application = etcd.values("/app/");
    let shown: Json =
        serde_json::from_str(&etcd.run("quorate snapshot show before.db -json")).unwrap();
    etcd.assert_counts(&shown, "/");
    assert_eq!(shown["old_revisions"], 250);
    assert_eq!(shown["largest_keys"][0]["key"], "/app/large");
    let groups = shown["groups"].as_array().unwrap();
    assert_eq!(groups.len(), 5);
    for group in groups {
        let parts = [&group["resource"], &group["namespace"]].into_iter().filter_map(Json::as_str);
        let directory: String = parts.map(|part| format!("/{part}")).collect();
        let registry = format!("/registry{directory}/");
        etcd.assert_counts(group, group["prefix"].as_str().unwrap_or(&registry));
    }

    etcd.run(AFTER);
    let after = etcd.values("/");
    let mut expected = BTreeSet::new();
    for key in before.keys().chain(after.keys()) {
        let symbol = match (before.get(key), after.get(key)) {
            (old, new) if old == new => continue,
            (None, _) => '+',
            (_, None) => '-',
            _ => '~',
        };
        expected.insert(format!("  {symbol} {}", escaped(key)));
    }
    let printed = etcd.run("quorate snapshot diff before.db after.db");
    let listed = printed.lines().filter(|line| line.starts_with("  ")).map(str::to_owned);
    assert_eq!(listed.collect::<BTreeSet<_>>(), expected);
    assert!(printed.contains("5 added, 21 changed, 15 deleted"), "{printed}");

    etcd.run("quorate snapshot export before.db -prefix=/app/");
    etcd.run(&documented_loop());
    application.insert(b"/app/compacted".to_vec(), b"newer".to_vec());
    assert!(etcd.values("/app/") == application);
}

#[test]
#[ignore = "needs the lab"]
fn show_diff_and_export_agree_with_etcdctl() {
    for version in ["3.4.23", "3.5.1", "3.5.36", "3.6.17", "3.7.4"] {
        println!("etcd {version}");
        compare_with_etcdctl(version);
    }
}
