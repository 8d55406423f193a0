//! A property of the summary: configurations that give the hosts different bytes never read the
//! same, and none that gives them new bytes reads like no change.
//!
//! The configurations are the cases of [`crate::inputs`], which cover every input of every built-in
//! module, and their mutants. A mutant has null or an empty value in place of one part of a case.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use crate::inputs::{Case, foreign_ca};
use crate::summary::{
    Applied, CONTROL_PLANE, ETCD, ONE_MEMBER, PREPARATION, SNAPSHOT_JOB, arguments,
};

const EMPTY_VALUES: [&str; 4] = ["null", r#""""#, "[]", "{}"];

/// Returns a case, and its mutants.
fn mutants(case: &str) -> BTreeSet<String> {
    let mut mutants = BTreeSet::from([case.to_owned()]);
    let Some((_, whole)) = arguments(case).next() else { return mutants };
    for empty in EMPTY_VALUES {
        mutants.insert(case.replacen(&format!(" = {whole}"), &format!(" = {empty}"), 1));
    }
    // A string, a number or a bool that is a value, or a collection without another in it.
    let scalar = Regex::new(r#"(?:= |\[|, )("[^"]*"|\d+|true|false)(?:$|[,;\]]| \})"#).unwrap();
    let innermost = Regex::new(r"= (\[[^\[\]{}]+\]|\{[^\[\]{}]+\})").unwrap();
    for (pattern, replacements) in [(scalar, &EMPTY_VALUES[..2]), (innermost, &EMPTY_VALUES[..])] {
        for part in pattern.captures_iter(case).map(|captures| captures.get(1).unwrap()) {
            let mutant = |empty| [&case[..part.start()], empty, &case[part.end()..]].concat();
            mutants.extend(replacements.iter().copied().map(mutant));
        }
    }
    mutants
}

async fn check(module: &'static str, inputs: &str, blocks: &str, file: &str) {
    let applied = Applied::new(module, inputs, blocks).await;
    let cases = Case::read(&format!("inputs/{file}"));
    let all: BTreeSet<String> = cases.iter().flat_map(|case| mutants(&case.inputs)).collect();
    let mut by_summary: BTreeMap<String, (&String, String)> = BTreeMap::new();
    let mut failures = Vec::new();
    for mutant in &all {
        let Ok(review) = applied.review(mutant).await else { continue };
        if review.writes.is_empty() {
            continue;
        }
        if !review.names_a_change() {
            failures.push(format!("{mutant}\nchanges a host, but reads:\n{}\n", review.text));
        }
        // Two secrets must read the same.
        if review.text.contains("sensitive") {
            continue;
        }
        let (first, writes) =
            by_summary.entry(review.text.clone()).or_insert((mutant, review.writes.clone()));
        // kubeadm reads a missing string as an empty one, and `Access` shows both as empty.
        let spelled = |text: &str| text.replace("null", r#""""#).replace(r#"[""]"#, r#""""#);
        let is_same_empty_value = !review.access.is_empty() && spelled(first) == spelled(mutant);
        if *writes != review.writes && !is_same_empty_value {
            failures.push(format!(
                "{first}\n{mutant}\ndiffer on a host, but both read:\n{}\n",
                review.text
            ));
        }
    }
    assert!(by_summary.len() >= cases.len() / 3, "most mutants were refused");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn mutants_have_null_and_empty_values_at_every_depth() {
    let all = mutants(r#"a = { flags = [{ name = "b", value = "c" }] }; d = 1"#);
    for mutant in [
        "a = null; d = 1",
        r#"a = { flags = [{ name = "b", value = null }] }; d = 1"#,
        r#"a = { flags = [{ name = "b", value = "" }] }; d = 1"#,
    ] {
        assert!(all.contains(mutant), "{mutant} is not in {all:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn common_inputs_of_static_pods() {
    check("etcd-static-pod", ETCD, &foreign_ca(), "etcd-common").await;
}

#[tokio::test(start_paused = true)]
async fn common_inputs_of_services() {
    check("etcd-systemd", ETCD, &foreign_ca(), "etcd-common").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_static_pods() {
    check("etcd-static-pod", ETCD, "", "etcd-static-pod").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_services() {
    let inputs = format!("{ETCD}peer_ca_file = \"/etc/etcd/peer-ca.crt\"");
    check("etcd-systemd", &inputs, &foreign_ca(), "etcd-systemd").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_the_snapshot_job() {
    check("etcd-snapshots", SNAPSHOT_JOB, "", "etcd-snapshots").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_the_control_plane() {
    check("control-plane", CONTROL_PLANE, ONE_MEMBER, "control-plane").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_the_host_preparation() {
    check("host-preparation", PREPARATION, "", "host-preparation").await;
}
