//! Golden plans for changes to an applied configuration.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::{Directory, golden};

const CLUSTER: &str = r#"module "etcd" {
  source             = "builtin:etcd-static-pod"
  kubernetes_version = "1.33"
  transport          = "directory"
  root_dir           = "hosts"

  members = {
    infra0 = "10.0.0.6"
    infra1 = "10.0.0.7"
    infra2 = "10.0.0.8"
  }
}
"#;

const FILES: &str = r#"variable "motd" {
  default = "welcome\n"
}

data "host" "a" {
  name      = "a"
  transport = "directory"
  root      = "hosts/a"
}

data "host" "b" {
  name      = "b"
  transport = "directory"
  root      = "hosts/b"
}

resource "host_file" "motd" {
  for_each = { a = data.host.a, b = data.host.b }
  host     = each.value
  path     = "/etc/motd"
  content  = var.motd
}

resource "host_file" "config" {
  host    = data.host.a
  path    = "/etc/app.yaml"
  content = yamlencode({ name = "app", ports = [1, 2], tier = { level = 1 } })
}

resource "terraform_data" "release" {
  input            = var.motd
  triggers_replace = host_file.config.sha256
}
"#;

const PKI: &str = r#"data "host" "a" {
  name      = "a"
  transport = "directory"
  root      = "hosts/a"
}

resource "pki_ca" "etcd" {
  common_name = "etcd-ca"
  algorithm   = "ECDSA-P256"
}

resource "pki_certificate" "server" {
  host               = data.host.a
  ca                 = pki_ca.etcd
  profile            = "server"
  name               = "a"
  address            = "10.0.0.6"
  algorithm          = "ECDSA-P256"
  sans               = ["etcd.example"]
}
"#;

const MANIFEST: &str = "hosts/infra1/etc/kubernetes/manifests/etcd.yaml";

/// Reordering or retyping equivalent values produces no diff.
#[test]
fn equivalent_values_cause_no_diff() {
    let hcl = |more: &str| CLUSTER.replacen("  members", &format!("{more}\n\n  members"), 1);
    let dir = Directory::applied(&hcl("  key_algorithm = \"ECDSA-P256\"
  sans          = [\"vip.example\", \"10.1.1.1\"]
  metrics_urls  = [\"http://127.0.0.1:2381\", \"http://127.0.0.1:2382\"]
  extra_args    = { snapshot-count = 5000 }"));
    dir.write(
        "main.hcl",
        &hcl("  key_algorithm = \"ECDSA-P256\"
  sans          = [\"10.1.1.1\", \"vip.example\", \"10.1.1.1\"]
  metrics_urls  = [\"http://127.0.0.1:2382\", \"http://127.0.0.1:2381\"]
  extra_args    = { snapshot-count = \"5000\" }"),
    );
    let shown = dir.quorate(&["plan"]);
    assert!(shown.contains("No changes."), "{shown}");
}

#[test]
fn a_mistake_in_an_input_is_shown_where_it_is_written() {
    let dir = Directory::new(
        r#"module "etcd" {
  source       = "builtin:etcd-systemd"
  transport    = "directory"
  root_dir     = "hosts"
  members      = { infra0 = "10.0.0.6" }
  etcd_version = "3.5.21"
  etcd_mirror  = "ftp://mirror.example.org"
}
"#,
    );
    golden("invalid-mirror", &dir.quorate(&["validate"]));
}

#[test]
fn a_cluster_changes() {
    let dir = Directory::new(CLUSTER);
    golden("first-plan", &dir.quorate(&["plan"]));
    assert!(!dir.path("hosts").exists(), "plan must not create directories");
    let dir = Directory::applied(CLUSTER);
    golden("nothing", &dir.quorate(&["plan"]));
    golden("destroy", &dir.quorate(&["plan", "-destroy"]));

    let case = |name: &str, from: &str, to: &str| {
        dir.edit("main.hcl", from, to);
        golden(name, &dir.quorate(&["plan"]));
        dir.write("main.hcl", CLUSTER);
    };
    let more = |text: &str| format!("root_dir           = \"hosts\"\n{text}\n");
    let root = "root_dir           = \"hosts\"\n";
    case("extra-flag", root, &more("  extra_args = { quota-backend-bytes = \"8589934592\" }"));
    case("image", root, &more("  image = \"registry.example/etcd:3.5.16\""));
    case("version", "\"1.33\"", "\"1.34\"");
    case("key-algorithm", root, &more("  key_algorithm = \"ECDSA-P256\""));
    case("member-removed", "    infra2 = \"10.0.0.8\"\n", "");
    case("member-added", "    infra2", "    infra3 = \"10.0.0.9\"\n    infra2");
    case("member-moved", "10.0.0.8", "10.0.0.18");
    // Each mistake produces one diagnostic, at the user's own source line.
    case("wrong-version", "\"1.33\"", "\"1.33x\"");
    case("wrong-address", "10.0.0.8", "10.0.0.888");

    let manifest = fs::read_to_string(dir.path(MANIFEST)).unwrap();
    dir.edit(MANIFEST, "--snapshot-count=10000", "--snapshot-count=500");
    golden("drift-flag", &dir.quorate(&["plan"]));
    dir.write(MANIFEST, &manifest);
    fs::remove_file(dir.path("hosts/infra2/etc/kubernetes/pki/etcd/peer.crt")).unwrap();
    golden("drift-lost-certificate", &dir.quorate(&["plan"]));
}

#[test]
fn summary_makes_no_claim_about_a_cluster_that_does_not_run() {
    let dir = Directory::applied(CLUSTER);
    let assert_no_claim = || {
        let plan = dir.quorate(&["plan"]);
        let (_, summary) = plan.split_once("── Summary").unwrap();
        assert!(summary.contains("where no etcd runs") && summary.contains("Changes"), "{plan}");
        for claim in ["Downtime", "Data loss", "Set aside", "Order", "quorum", "healthy"] {
            assert!(!summary.contains(claim), "{claim}: {plan}");
        }
    };
    dir.edit("main.hcl", "    infra1 = \"10.0.0.7\"\n    infra2 = \"10.0.0.8\"\n", "");
    assert_no_claim();

    dir.write("main.hcl", CLUSTER);
    for host in ["hosts/infra1", "hosts/infra2"] {
        fs::remove_dir_all(dir.path(host)).unwrap();
    }
    assert_no_claim();
}

#[test]
fn files_change() {
    let dir = Directory::applied(FILES);
    let case = |name: &str, from: &str, to: &str, args: &[&str]| {
        dir.edit("main.hcl", from, to);
        golden(name, &dir.quorate(args));
        dir.write("main.hcl", FILES);
    };
    case("variable", "", "", &["plan", "-var=motd=hello\n"]);
    case("content", "level = 1", "level = 2", &["plan"]);
    case("content-verbose", "level = 1", "level = 2", &["plan", "-verbose"]);
    case(
        "order-of-keys",
        "yamlencode({ name = \"app\", ports = [1, 2], tier = { level = 1 } })",
        "\"tier:\\n  level: 1\\nname: app\\nports: [1, 2]\\n\"",
        &["plan"],
    );
    case("path", "/etc/app.yaml", "/etc/other.yaml", &["plan"]);
    case("orphan", &FILES[FILES.find("resource \"terraform_data\"").unwrap()..], "", &["plan"]);
    case("instance-gone", "a = data.host.a, b", "b", &["plan"]);
    case("renamed", "\"host_file\" \"motd\"", "\"host_file\" \"greeting\"", &["plan"]);
    case("sensitive", "= var.motd\n}", "= sensitive(\"new\")\n}", &["plan"]);

    let mode =
        |mode| fs::set_permissions(dir.path("hosts/a/etc/motd"), fs::Permissions::from_mode(mode));
    mode(0o600).unwrap();
    golden("drift-mode", &dir.quorate(&["plan"]));
    mode(0o644).unwrap();
    dir.edit("hosts/a/etc/motd", "welcome", "go away");
    golden("drift-content", &dir.quorate(&["plan"]));
    dir.write("main.hcl", &FILES.replace("welcome", "hello"));
    golden("drift-and-change", &dir.quorate(&["plan"]));
}

#[test]
fn planning_options_and_lifecycle_blocks() {
    let dir = Directory::applied(FILES);
    let plan = |name: &str, args: &[&str]| {
        golden(name, &dir.quorate(&[&["plan"], args].concat()));
    };
    plan("replace-asked-for", &["-replace=host_file.config"]);
    plan("target", &["-var=motd=hello\n", "-target=host_file.motd[\"b\"]"]);

    let with = |name: &str, from: &str, to: &str, block: &str| {
        dir.write("main.hcl", &(FILES.replacen(from, to, 1) + block));
        plan(name, &[]);
    };
    let from = "\"host_file\" \"motd\"";
    with("moved", from, "\"host_file\" \"greeting\"", "");
    with(
        "create-before-destroy",
        "triggers_replace = host_file.config.sha256",
        "triggers_replace = \"other\"\n  lifecycle {\n    create_before_destroy = true\n  }",
        "",
    );
    with(
        "prevent-destroy",
        "triggers_replace = host_file.config.sha256",
        "triggers_replace = \"other\"\n  lifecycle {\n    prevent_destroy = true\n  }",
        "",
    );
}

#[test]
fn certificates_change() {
    let dir = Directory::applied(PKI);
    let case = |name: &str, from: &str, to: &str| {
        dir.edit("main.hcl", from, to);
        golden(name, &dir.quorate(&["plan"]));
        dir.write("main.hcl", PKI);
    };
    let longer = "validity_hours = 9000\n  renew_before_hours = 8770\n  sans  ";
    case("certificate-near-expiry", "sans  ", longer);
    case("certificate-san", "[\"etcd.example\"]", "[\"etcd.example\", \"etcd.internal\"]");
    case("ca-name", "etcd-ca", "other-ca");
}

#[test]
fn partial_failure_reports_progress() {
    // The first file occupies the path that the second needs as a directory.
    let failing = r#"
        data "host" "h" {
          name      = "h"
          transport = "directory"
          root      = "hosts/h"
        }
        resource "host_file" "first" {
          host    = data.host.h
          path    = "/etc/first"
          content = "one"
        }
        resource "host_file" "second" {
          host    = data.host.h
          path    = "/etc/first/second"
          content = host_file.first.sha256
        }
        resource "terraform_data" "third" { input = host_file.second.sha256 }
    "#;
    let dir = Directory::new(failing);
    golden("failure", &dir.quorate(&["apply", "-auto-approve", "-parallelism=1"]));
    golden("after-failure", &dir.quorate(&["plan"]));
}
