//! `kubernetes_version` against a real HTTP server with the layout of dl.k8s.io.

use std::fs;

use quorate_engine::digest::sha256_hex;

use super::Workspace;
use super::releases::{Mirror, assert_refused, edit, forget_downloads, read};
use super::saved::{path, succeeds};

const APPLY: &str = "quorate apply -auto-approve";
const BINARIES: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];
const KUBELET: &str = "/v1.34.3/bin/linux/amd64/kubelet";

/// A member, a control plane node and an arm64 worker, on directory hosts.
const CONFIGURATION: &str = r#"
data "host" "all" {
  for_each = toset(["a", "b", "etcd"])
  root     = "hosts/${each.key}"
}

module "etcd" {
  source        = "builtin:etcd-systemd"
  hosts         = { etcd = data.host.all["etcd"] }
  members       = { etcd = "10.0.0.6" }
  key_algorithm = "ECDSA-P256"
}

module "kubernetes" {
  source                 = "builtin:control-plane"
  etcd                   = module.etcd
  hosts                  = { a = data.host.all["a"], b = merge(data.host.all["b"], { arch = "arm64" }) }
  nodes                  = { a = "10.0.0.7" }
  workers                = { b = "10.0.0.8" }
  control_plane_endpoint = "10.0.0.100:6443"
  kubernetes_version     = "1.34.3"
  kubernetes_mirror      = "MIRROR"
}
"#;

/// Returns a mirror in which each binary contains its own path, and a workspace without a lock.
fn published_for(arches: &[&str]) -> (Mirror, Workspace) {
    let mirror = Mirror::start();
    for arch in arches {
        for name in BINARIES {
            let file = format!("/v1.34.3/bin/linux/{arch}/{name}");
            mirror.put(&file, file.as_bytes());
            mirror.put(&format!("{file}.sha256"), sha256_hex(file.as_bytes()).as_bytes());
        }
    }
    let workspace = Workspace::of("/nonexistent".as_ref());
    fs::write(path(&workspace, "main.hcl"), CONFIGURATION.replace("MIRROR", &mirror.url)).unwrap();
    succeeds(&workspace, "quorate init -input=false");
    (mirror, workspace)
}

#[test]
fn release_is_locked_downloaded_once_and_staged_for_each_architecture() {
    let (mirror, workspace) = published_for(&["amd64", "arm64"]);
    for command in ["quorate validate", "quorate plan -input=false"] {
        assert_refused(&workspace, command, 1, "Kubernetes release is not locked");
    }
    assert_refused(&workspace, "QUORATE_CONFINE=. quorate init", 3, "kubernetes_mirror=");
    succeeds(&workspace, "quorate init");
    succeeds(&workspace, "quorate validate");
    assert_eq!(mirror.requests(), 6, "only the checksums");

    succeeds(&workspace, "quorate plan -input=false -out=plan");
    succeeds(&workspace, "quorate apply plan");
    assert_eq!(mirror.requests(), 6, "the apply uses the cache");
    for (host, arch) in [("a", "amd64"), ("b", "arm64")] {
        for name in BINARIES {
            let staged = read(&workspace, &format!("hosts/{host}/opt/kubernetes-v1.34.3/{name}"));
            assert_eq!(staged, format!("/v1.34.3/bin/linux/{arch}/{name}"));
        }
    }

    forget_downloads(&workspace);
    succeeds(&workspace, "quorate plan -detailed-exitcode");
    succeeds(&workspace, "quorate plan -offline -detailed-exitcode");
    assert_eq!(mirror.requests(), 0);
}

#[test]
fn wrong_checksum_is_an_error_before_any_host_changes() {
    let (mirror, workspace) = published_for(&["amd64", "arm64"]);
    let checksum = format!("{KUBELET}.sha256");
    mirror.put(KUBELET, b"backdoor");
    assert_refused(&workspace, APPLY, 3, "Checksum mismatch");

    // The lock file outweighs what the mirror publishes later.
    succeeds(&workspace, "quorate init");
    mirror.put(&checksum, sha256_hex(b"backdoor").as_bytes());
    assert_refused(&workspace, APPLY, 3, "Checksum mismatch");

    fs::remove_file(path(&workspace, "quorate.lock")).unwrap();
    mirror.put(&checksum, b"<html>Log in</html>");
    assert_refused(&workspace, APPLY, 3, "it is not a SHA-256 checksum");
}

#[test]
fn unknown_architecture_or_version_is_an_error_before_any_host_changes() {
    let (_mirror, workspace) = published_for(&["amd64"]);
    succeeds(&workspace, "quorate init");
    assert_refused(&workspace, APPLY, 3, "Kubernetes 1.34.3 for arm64 was not found");

    edit(&workspace, "main.hcl", "arm64", "amd64");
    edit(&workspace, "main.hcl", "1.34.3", "1.34.99");
    for command in ["quorate init", APPLY] {
        assert_refused(&workspace, command, 3, "Kubernetes 1.34.99 for amd64 was not found");
    }
    edit(&workspace, "main.hcl", "1.34.99", "1.34");
    assert_refused(&workspace, APPLY, 1, "must be an exact release");
}
