//! Checks without hosts that no code block of the documentation goes untested.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::configuration;
use super::page::{self, Action, Block};

/// The pages whose blocks a procedure must execute, unless they are marked `no_run`.
const COVERED: [&str; 20] = [
    "access.md",
    "adopt-kubernetes.md",
    "adopt.md",
    "backup-and-restore.md",
    "certificates.md",
    "compromised-worker.md",
    "connect-clients.md",
    "destroy.md",
    "disaster-recovery.md",
    "etcd.md",
    "kubernetes.md",
    "machines.md",
    "monitoring.md",
    "reconfigure-kubernetes.md",
    "reference/hosts.md",
    "restart-and-reboot.md",
    "rotate-keys.md",
    "self-managed-kubernetes.md",
    "software.md",
    "upgrade-kubernetes.md",
];

const CLUSTER: &str = r#"module "etcd" {
  source  = "builtin:MODULE"
  members = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }
}
"#;

const PREPARATION: &str = r#"
module "preparation" {
  source              = "builtin:host-preparation"
  hosts               = module.kubernetes.hosts
  containerd_version  = "2.3.8"
  runc_version        = "1.6.1"
  cni_plugins_version = "1.10.0"
}
"#;

const CONTROL_PLANE: &str = r#"module "kubernetes" {
  source                 = "builtin:control-plane"
  etcd                   = module.etcd
  nodes                  = { cp0 = "10.0.0.11" }
  control_plane_endpoint = "10.0.0.100:6443"
}
"#;

/// Returns the names of the files in a directory of the repository.
fn files_in(directory: &str) -> Vec<String> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(directory)).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// A `Reader` then fails unless the procedure executes every block of the section.
#[test]
fn a_procedure_follows_every_section_with_code() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hosts/docs");
    let read = |name: &String| fs::read_to_string(directory.join(name)).unwrap();
    let procedures: String = files_in("tests/hosts/docs").iter().map(read).collect();
    let blocks = COVERED.into_iter().flat_map(page::blocks).filter(|block| block.is_run);
    let missed = blocks.filter(|block| !procedures.contains(&format!("\"{}\"", block.section)));
    let missed: Vec<String> = missed.map(|block| block.place).collect();
    assert!(missed.is_empty(), "Add these blocks to a procedure, or mark them no_run: {missed:#?}");
}

/// The fragments of one second-level section build on each other. CI does not execute all
/// Kubernetes procedures, so their fragments are validated here too.
#[test]
fn hcl_that_no_procedure_applies_is_valid() {
    let guides = files_in("docs").into_iter().filter(|name| name.ends_with(".md"));
    let reference = ["certificates", "hosts", "kubeadm", "members"];
    let reference = reference.map(|name| format!("reference/{name}.md"));
    let readmes = ["etcd-systemd", "etcd-static-pod"];
    let readmes = readmes.map(|module| format!("../modules/{module}/README.md"));
    let mut errors = String::new();
    for page in guides.chain(reference).chain(readmes) {
        let has_pods = page.contains("kubernetes") || page.contains("static-pod");
        let mut blocks = page::blocks(&page);
        if !has_pods && COVERED.contains(&&*page) {
            blocks.retain(|block| !block.is_run || edits_kubernetes(block));
        }
        for chapter in blocks.chunk_by(|one, next| one.chapter == next.chapter) {
            errors += &validate(if has_pods { "etcd-static-pod" } else { "etcd-systemd" }, chapter);
        }
    }
    assert!(errors.is_empty(), "{errors}");
}

fn edits_kubernetes(block: &Block) -> bool {
    matches!(&block.action, Action::Edit { module } if module != "etcd")
}

/// Applies the fragments in turn, and returns the errors of the first that is invalid.
fn validate(module: &str, blocks: &[Block]) -> String {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("main.hcl"), CLUSTER.replace("MODULE", module)).unwrap();
    let ca = rcgen::generate_simple_self_signed([]).unwrap().cert.pem();
    for name in ["ca.crt", "root.crt", "intermediate.crt"] {
        fs::write(dir.path().join(name), &ca).unwrap();
    }
    // The reader's first plan with a version adds it to the lock file.
    let archive = |version| format!("{}  etcd-v{version}-linux-amd64.tar.gz\n", "0".repeat(64));
    let mut lock = ["3.5.36", "3.6.17", "3.7.4"].map(archive).concat();
    for version in ["1.33.4", "1.34.3", "1.36.8", "1.37.3"] {
        for binary in ["kubeadm", "kubectl", "kubelet"] {
            lock += &format!("{}  kubernetes-v{version}-linux-amd64/{binary}\n", "0".repeat(64));
        }
    }
    for name in [
        "containerd-v2.3.8-linux-amd64.tar.gz",
        "containerd-v2.4.3-linux-amd64.tar.gz",
        "runc-v1.6.1-linux-amd64/runc",
        "cni-plugins-v1.10.0-linux-amd64.tar.gz",
    ] {
        lock += &format!("{}  {name}\n", "0".repeat(64));
    }
    fs::write(dir.path().join("quorate.lock"), lock).unwrap();
    for block in blocks {
        if let Action::Write { file } = &block.action {
            fs::write(dir.path().join(file), &block.text).unwrap();
        }
        let Action::Edit { module } = &block.action else { continue };
        if module == "kubernetes" {
            configuration::edit(dir.path(), module, CONTROL_PLANE);
        } else if module == "preparation" {
            configuration::edit(dir.path(), module, &[CONTROL_PLANE, PREPARATION].concat());
        }
        configuration::edit(dir.path(), module, &block.text);
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        let output = command.arg("validate").current_dir(&dir).env_clear().output().unwrap();
        if !output.status.success() {
            return format!("{}:\n{}", block.place, String::from_utf8_lossy(&output.stderr));
        }
    }
    String::new()
}
