//! Advised commands have the options of the run, which requires that no message spells one out.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

use super::client_certificates::SYSTEMD;
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

const VARIABLES: &str = r#"
variable "site" { default = "" }
variable "token" {
  default   = ""
  sensitive = true
}
"#;

/// The texts that name a command without advising it to the operator of this run.
const MENTIONS: [&str; 6] = [
    "Only `quorate destroy` destroys a cluster",
    "which `quorate cert forget` has ruled out",
    "as `quorate cert list` shows them",
    // The documentation of a check, a comment in a file on the hosts, and a signed prefix.
    "`quorate apply` adds the guard",
    "# empty cluster. Check that the data disk is mounted.",
    "quorate state {place:?}",
];

#[test]
fn refusal_has_the_directory_and_the_variables_but_no_secret() {
    let workspace = applied(SYSTEMD);
    fs::write(path(&workspace, "main.hcl"), VARIABLES).unwrap();
    let run = "quorate -C ../work plan -var=site=b -var=token=hunter2";
    let destroy = "quorate -C ../work destroy -var='site=b' -var='token=...' -target='module.etcd'";
    for format in ["", "-json"] {
        let why = refused(&workspace, &format!("{run} {format}"), 1);
        assert!(why.contains(destroy), "{why}");
        assert!(why.contains("`quorate -C ../work state mv OLD NEW`"), "{why}");
        assert!(!why.contains("hunter2"), "{why}");
    }
}

#[test]
fn failed_saved_plan_is_made_again_with_its_own_options() {
    let workspace = applied(SYSTEMD);
    let file = path(&workspace, "hosts/infra0/etc/etcd/ca.crt");
    fs::remove_file(&file).unwrap();
    let saved = succeeds(&workspace, "quorate -C . plan -target=module.etcd -out=p");
    assert!(saved.contains("quorate -C . apply \"p\""), "{saved}");
    fs::write(&file, "written after the plan").unwrap();
    let why = refused(&workspace, "quorate -C . apply p", 3);
    assert!(why.contains("quorate -C . plan -target=module.etcd -out=FILE"), "{why}");
}

#[test]
fn target_is_kept_only_if_it_is_a_whole_cluster() {
    let workspace = applied(SYSTEMD);
    let rotating = SYSTEMD.replace("# more", r#"certificate_authorities = ["etcd-ca", "next"]"#);
    fs::write(path(&workspace, "main.hcl"), rotating).unwrap();
    succeeds(&workspace, "quorate apply -auto-approve");
    for (target, expected) in [
        ("module.etcd", "`quorate apply -target=module.etcd`"),
        ("module.etcd.etcd_service.member", "`quorate apply`"),
    ] {
        fs::remove_file(path(&workspace, "hosts/infra0/etc/etcd/ca.crt")).unwrap();
        let output = succeeds(&workspace, &format!("quorate apply -auto-approve -target={target}"));
        assert!(output.replace('\n', " ").contains(expected), "{output}");
    }
}

/// Returns the Rust files of the library crates, without their tests.
fn library_files(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().unwrap().to_str().unwrap();
    if ["tests", "tests.rs", "testing"].contains(&name) || name.starts_with('.') {
        return Vec::new();
    }
    if !path.is_dir() {
        return if name.ends_with(".rs") { vec![path.to_owned()] } else { Vec::new() };
    }
    fs::read_dir(path).unwrap().flat_map(|entry| library_files(&entry.unwrap().path())).collect()
}

#[test]
fn no_library_spells_out_a_command() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manifest = fs::read_to_string(root.join("Cargo.toml")).unwrap();
    let members = manifest.split_once("\nmembers = [").unwrap().1.split_once(']').unwrap().0;
    let crates = members.split('"').skip(1).step_by(2);
    let command = Regex::new(r"(^|[^@])quorate [a-z]").unwrap();
    let continuation = Regex::new(r"\\\n\s*").unwrap();
    let mut found = Vec::new();
    for file in crates.flat_map(|name| library_files(&root.join(name).join("src"))) {
        let text = fs::read_to_string(&file).unwrap();
        let code = continuation.replace_all(text.split("\nmod tests {").next().unwrap(), "");
        let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//"));
        for line in lines.filter(|line| line.contains("quorate ") && command.is_match(line)) {
            found.push(format!("{}: {line}", file.display()));
        }
    }
    for mention in MENTIONS {
        let index = found.iter().position(|line| line.contains(mention));
        found.remove(index.unwrap_or_else(|| panic!("no text has {mention:?} any more")));
    }
    assert!(found.is_empty(), "write these with `help!` and `Quorate`: {found:#?}");
}

#[test]
fn maintenance_of_directory_hosts_advises_no_repair() {
    let workspace = applied(SYSTEMD);
    for command in ["restart", "reboot", "defrag"] {
        let why = refused(&workspace, &format!("quorate {command} -auto-approve"), 1);
        assert!(why.contains("These hosts are local directories"), "{why}");
    }
}
