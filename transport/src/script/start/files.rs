//! What is wrong with a service's own files: its certificates, its data and its manifest.

use super::{Inspection, Unit};
use crate::path::parent;

/// The expression with which `find` prints a part of etcd's data that it cannot write.
const UNWRITABLE_DATA: &str = "-maxdepth 2 ( -name db -o -name snap -o -name wal -o -name *.wal ) \
    ! -writable -print -quit";

/// Returns the argument of `as_process` for the user of a unit. It is empty for root.
fn process_of(host: &Inspection, unit: Option<&str>) -> Option<String> {
    let Some(unit) = unit else { return Some(String::new()) };
    Some(Unit::of(host, unit)?.process().unwrap_or_default())
}

pub(super) fn unreadable_pem(host: &Inspection, unit: Option<&str>, path: &str) -> Option<String> {
    if host.lacks(path) {
        return Some(format!("{path} is missing"));
    }
    let process = process_of(host, unit)?;
    if host.denies(&["as_process", &process, "test", "-r", path]) {
        return Some(format!("the user of {} cannot read {path}", unit.unwrap_or("etcd")));
    }
    // The file may be a private key, so it stays on the host.
    let has_pem = ["as_process", &process, "grep", "-q", "-e", "-----BEGIN ", "--", path];
    host.denies(&has_pem).then(|| format!("{path} is not a PEM file"))
}

/// `option` is that of `test` for the type.
pub(super) fn not_of_type(
    host: &Inspection,
    path: &str,
    option: &str,
    kind: &str,
) -> Option<String> {
    if host.lacks(path) {
        return Some(format!("{path} is missing"));
    }
    host.denies(&["test", option, path]).then(|| format!("{path} is not {kind}"))
}

pub(super) fn unwritable_data(host: &Inspection, unit: Option<&str>, path: &str) -> Option<String> {
    let exists = host.confirms(&["test", "-e", path]);
    let process = process_of(host, unit)?;
    if !exists {
        return None;
    }
    if host.denies(&["as_process", &process, "test", "-w", path]) {
        return Some(format!("etcd cannot write to {path}"));
    }
    let mut find = vec!["as_process", &process, "find", path];
    find.extend(UNWRITABLE_DATA.split(' '));
    let (_, found) = host.run(&find)?;
    found.lines().next().map(|file| format!("etcd cannot write to {file}"))
}

/// Finds another file beside a manifest that defines its pod. The kubelet skips only dotfiles.
pub(super) fn second_manifest(host: &Inspection, manifest: &str, pod: &str) -> Option<String> {
    let defines_pod = |path: &&str| {
        let document = host.document(path).unwrap_or_default();
        let metadata = &document["metadata"];
        document["kind"] == "Pod"
            && metadata["name"] == pod
            && metadata["namespace"] == "kube-system"
    };
    let paths = host.output(&["list", parent(manifest)])?.lines();
    let copy = paths.filter(|path| *path != manifest).find(defines_pod)?;
    Some(format!("{copy} defines the same pod as {manifest}, and the kubelet may run either"))
}
