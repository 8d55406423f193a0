//! Decrypting the CA key requires an age identity. Without one, apply changes nothing.

use std::fs;

use super::Workspace;
use super::saved::{path, refused, succeeds};

const CONFIG: &str = r#"
data "host" "a" {
  name      = "a"
  transport = "directory"
  root      = "hosts/a"
}

resource "pki_ca" "etcd" {
  algorithm = "ECDSA-P256"
}

resource "pki_certificate" "server" {
  host      = data.host.a
  ca        = pki_ca.etcd
  profile   = "server"
  name      = "infra0"
  address   = "10.0.0.6"
  algorithm = "ECDSA-P256"
}

resource "host_file" "motd" {
  host    = data.host.a
  path    = "/etc/motd"
  content = "hello\n"
}
"#;

const MINE: &str = "QUORATE_IDENTITY=keys/mine.txt";

#[test]
fn a_run_that_signs_needs_its_identity_before_the_first_step() {
    let workspace = Workspace(tempfile::tempdir().unwrap());
    fs::create_dir_all(path(&workspace, "hosts/a")).unwrap();
    fs::create_dir_all(workspace.0.path().join("home")).unwrap();
    fs::write(path(&workspace, "main.hcl"), CONFIG).unwrap();
    let warned = succeeds(&workspace, "quorate plan");
    assert!(warned.contains("Warning: Identity not found"), "{warned}");
    let printed = refused(&workspace, "quorate apply -auto-approve", 1);
    assert!(printed.contains("Error: Identity not found"), "{printed}");
    assert!(printed.contains("Nothing was changed."), "{printed}");
    assert!(!path(&workspace, "hosts/a/etc").exists());

    let made = succeeds(&workspace, &format!("{MINE} quorate init"));
    assert!(made.contains("keys/mine.txt"), "{made}");
    succeeds(&workspace, &format!("{MINE} quorate apply -auto-approve"));

    // Use an identity that the CA key was not encrypted for.
    succeeds(&workspace, "quorate init");
    let changed = CONFIG.replace("10.0.0.6", "10.0.0.7").replace("hello", "goodbye");
    fs::write(path(&workspace, "main.hcl"), changed).unwrap();
    let warned = succeeds(&workspace, "quorate plan -out=plan.bin");
    assert!(warned.contains("Warning: Cannot decrypt secret"), "{warned}");
    for line in ["quorate apply -auto-approve", "quorate apply plan.bin"] {
        let printed = refused(&workspace, line, 1);
        assert!(printed.contains("Error: Cannot decrypt secret"), "{printed}");
    }
    let motd = || fs::read_to_string(path(&workspace, "hosts/a/etc/motd")).unwrap();
    assert_eq!(motd(), "hello\n");
    succeeds(&workspace, &format!("{MINE} quorate apply -auto-approve"));
    assert_eq!(motd(), "goodbye\n");
}

#[test]
fn renamed_ca_is_kept_by_the_advice_in_the_summary() {
    use super::saved::{path, succeeds};

    let ca = |name| format!("resource \"pki_ca\" \"{name}\" {{ algorithm = \"ECDSA-P256\" }}\n");
    let workspace = super::unreachable_hosts::applied(&ca("old"));
    std::fs::write(path(&workspace, "main.hcl"), ca("new")).unwrap();
    let plan = Vec::from_iter(succeeds(&workspace, "quorate plan").split_whitespace()).join(" ");
    assert!(plan.contains("key of pki_ca.old (to rename it instead"), "{plan}");
    succeeds(&workspace, "quorate state mv pki_ca.old pki_ca.new");
    succeeds(&workspace, "quorate plan -detailed-exitcode");
}
