//! `plan -offline` shows what a real plan would, and its result can never be applied.

use std::fs;

use serde_json::Value as Json;

use super::Workspace;
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

const CLUSTER: &str = r#"module "etcd" {
  source             = "builtin:etcd-static-pod"
  kubernetes_version = "1.33"
  transport          = "directory"
  key_algorithm      = "ECDSA-P256"
  members            = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }
  # INPUTS
}
"#;

fn configure(workspace: &Workspace, hcl: &str) {
    fs::write(path(workspace, "main.hcl"), hcl).unwrap();
}

/// Removes what the job of a pull request does not have.
fn remove_hosts_and_identity(workspace: &Workspace) {
    for dir in ["hosts", "../home", ".quorate"] {
        fs::remove_dir_all(path(workspace, dir)).unwrap();
    }
}

fn shown(workspace: &Workspace, file: &str) -> Json {
    serde_json::from_str(&succeeds(workspace, &format!("quorate show -json {file}"))).unwrap()
}

#[test]
fn offline_plan_has_the_json_of_the_real_plan_and_cannot_be_applied() {
    let workspace = applied(CLUSTER);
    let unchanged = succeeds(&workspace, "quorate plan -offline -detailed-exitcode");
    assert!(unchanged.contains("The state matches the configuration."), "{unchanged}");
    let flag = "extra_args = { log-level = \"debug\" }";
    configure(&workspace, &CLUSTER.replace("# INPUTS", flag));
    succeeds(&workspace, "quorate plan -out=real");
    let state = fs::read(path(&workspace, "quorate.state.json")).unwrap();
    remove_hosts_and_identity(&workspace);

    let printed = refused(&workspace, "quorate plan -offline -detailed-exitcode -out=offline", 2);
    assert!(printed.contains("cannot be applied") && printed.contains("minutes old"), "{printed}");
    assert!(!printed.contains("quorate apply"), "{printed}");
    let real = shown(&workspace, "real");
    let mut offline = shown(&workspace, "offline");
    let assumptions = offline["summary"].as_object_mut().unwrap().remove("offline").unwrap();
    assert!(assumptions["state_age_seconds"].is_i64(), "{assumptions}");
    offline["timestamp"] = real["timestamp"].clone();
    assert_eq!(offline, real);
    for format in ["", "-markdown", "-html"] {
        let shown = succeeds(&workspace, &format!("quorate show {format} offline"));
        assert!(shown.contains("cannot be applied") && shown.contains("log-level"), "{shown}");
    }

    assert!(refused(&workspace, "quorate apply offline", 1).contains("Cannot apply an offline"));
    // The digest does not cover the first word, but the file has no inputs to recompute it from.
    let file = fs::read_to_string(path(&workspace, "offline")).unwrap();
    let forged = file.replacen("quorate-offline-plan", "quorate-plan", 1);
    fs::write(path(&workspace, "forged"), forged).unwrap();
    assert!(refused(&workspace, "quorate apply forged", 1).contains("Invalid plan file"));
    refused(&workspace, "quorate apply -offline -auto-approve", 1);
    assert_eq!(fs::read(path(&workspace, "quorate.state.json")).unwrap(), state);
    assert!(!path(&workspace, "hosts").exists() && !path(&workspace, ".quorate").exists());
}

#[test]
fn exit_status_tells_a_refusal_from_a_plan_that_is_not_possible() {
    let workspace = applied(CLUSTER);
    remove_hosts_and_identity(&workspace);
    configure(&workspace, "");
    refused(&workspace, "quorate plan -offline", 1);

    let import = r#"
        data "host" "a" { root = "hosts/a" }
        resource "host_directory" "a" {
          host = data.host.a
          path = "/srv"
        }
        import {
          to = host_directory.a
          id = "/srv"
        }"#;
    configure(&workspace, &format!("{CLUSTER}{import}"));
    assert!(refused(&workspace, "quorate plan -offline", 3).contains("Cannot plan offline"));

    configure(&workspace, CLUSTER);
    fs::write(path(&workspace, "quorate.state.json"), "{").unwrap();
    assert!(refused(&workspace, "quorate plan -offline", 3).contains("Invalid state"));
}

#[test]
fn only_a_sensitive_variable_may_lack_its_value() {
    let hcl = r#"
        variable "mode" {}
        variable "keys" {
          type      = object({ secret_key = string })
          sensitive = true
        }
        data "host" "a" { root = "hosts/a" }
        resource "host_file" "keys" {
          host    = data.host.a
          path    = "/keys"
          mode    = var.mode
          content = "key = ${var.keys == null ? "" : var.keys.secret_key}"
        }
        resource "terraform_data" "keys" { input = var.keys }"#;
    let workspace = applied("");
    configure(&workspace, hcl);
    let keys = r#"-var=keys={secret_key="hunter2"}"#;
    succeeds(&workspace, &format!("quorate apply -auto-approve -var=mode=0600 {keys}"));
    remove_hosts_and_identity(&workspace);

    assert!(refused(&workspace, "quorate plan -offline", 1).contains("\"mode\" is not set"));
    let plan = "quorate plan -offline -detailed-exitcode -out=offline";
    assert!(succeeds(&workspace, &format!("{plan} -var=mode=0600")).contains("var.keys"));
    refused(&workspace, &format!("{plan} -var=mode=0640"), 2);
    refused(&workspace, &format!("{plan} -var=mode=0600 {}", keys.replace('2', "3")), 2);
    assert!(!fs::read_to_string(path(&workspace, "offline")).unwrap().contains("hunter"));
}

#[test]
fn fractional_certificate_hours_are_refused_before_a_certificate_is_due() {
    let workspace = applied(CLUSTER);
    for input in ["certificate_validity_hours = 9000.5", "renew_before_hours = 8759.5"] {
        configure(&workspace, &CLUSTER.replace("# INPUTS", input));
        let why = refused(&workspace, "quorate plan -offline", 1);
        assert!(why.contains("a whole number of hours"), "{why}");
    }
}
