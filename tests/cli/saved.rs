//! A saved plan is applied exactly as saved, or not at all.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Output;

use super::Workspace;

const CONFIGURATION: &str = include_str!("configs/saved.hcl");
const SECRET: &str = "swordfish-99";
const OTHER_SECRET: &str = "hunter-2000\n";

/// Returns a workspace with a directory host, input files and an identity.
fn workspace() -> Workspace {
    let workspace = Workspace(tempfile::tempdir().unwrap());
    fs::create_dir_all(path(&workspace, "hosts/a")).unwrap();
    fs::create_dir_all(workspace.0.path().join("home")).unwrap();
    fs::write(path(&workspace, "main.hcl"), CONFIGURATION).unwrap();
    fs::write(path(&workspace, "notes.txt"), "notes\n").unwrap();
    fs::write(path(&workspace, "sealed.txt"), OTHER_SECRET).unwrap();
    succeeds(&workspace, "quorate init");
    workspace
}

pub(crate) fn path(workspace: &Workspace, file: &str) -> PathBuf {
    workspace.0.path().join("work").join(file)
}

pub(crate) fn succeeds(workspace: &Workspace, line: &str) -> String {
    let output = workspace.run(line);
    assert!(output.status.success(), "{line}\n{}", text(&output));
    text(&output)
}

pub(crate) fn refused(workspace: &Workspace, line: &str, code: i32) -> String {
    let output = workspace.run(line);
    assert_eq!(output.status.code(), Some(code), "{line}\n{}", text(&output));
    // Undo the line wrapping of diagnostics.
    text(&output).replace("\n│ ", " ")
}

pub(crate) fn text(output: &Output) -> String {
    let both = [&output.stdout[..], &output.stderr[..]].concat();
    String::from_utf8(both).unwrap()
}

fn save(workspace: &Workspace) -> Vec<u8> {
    succeeds(workspace, &format!("QUORATE_VAR_token={SECRET} quorate plan -out=plan.bin"));
    fs::read(path(workspace, "plan.bin")).unwrap()
}

#[test]
fn a_plan_is_applied_without_its_configuration() {
    let workspace = workspace();
    save(&workspace);
    for file in ["main.hcl", "notes.txt", "sealed.txt"] {
        fs::remove_file(path(&workspace, file)).unwrap();
    }
    succeeds(&workspace, "quorate apply plan.bin");
    let motd = fs::read_to_string(path(&workspace, "hosts/a/etc/motd")).unwrap();
    assert_eq!(motd, "release one on a\nnotes\n");
    let token = fs::read_to_string(path(&workspace, "hosts/a/etc/token")).unwrap();
    assert_eq!(token, format!("{SECRET}\n{OTHER_SECRET}"));
}

#[test]
fn invalid_sensitive_value_is_not_printed() {
    let workspace = workspace();
    let rule = "sensitive = true\n  validation {\n    condition     = var.token == \"x\"\n    \
                error_message = \"It is another.\"\n  }\n}\n\ndata";
    let checked = CONFIGURATION.replace("sensitive = true\n}\n\ndata", rule);
    fs::write(path(&workspace, "main.hcl"), checked).unwrap();
    for options in ["", " -json"] {
        let line = format!("QUORATE_VAR_token={SECRET} quorate plan{options}");
        let printed = format!("{:?}", workspace.run(&line));
        assert!(printed.contains("It is another.") && !printed.contains(SECRET), "{printed}");
    }
}

#[test]
fn a_plan_holds_no_secret_and_is_for_its_owner_only() {
    let workspace = workspace();
    let written = String::from_utf8(save(&workspace)).unwrap();
    let literal = CONFIGURATION.replace(
        "sensitive = true\n}\n\ndata",
        "sensitive = true\n  default = \"swordfish-99\"\n}\n\ndata",
    );
    assert_ne!(literal, CONFIGURATION);
    fs::write(path(&workspace, "main.hcl"), literal).unwrap();
    let with_default = String::from_utf8(save(&workspace)).unwrap();
    for text in [written, with_default] {
        assert!(!text.contains(SECRET) && !text.contains(OTHER_SECRET.trim()), "{text}");
    }
    let mode = fs::metadata(path(&workspace, "plan.bin")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let shown = succeeds(&workspace, "quorate show plan.bin");
    assert!(shown.contains("(sensitive value)") && !shown.contains(SECRET), "{shown}");
}

#[test]
fn altered_or_truncated_plan_is_rejected() {
    let workspace = workspace();
    let whole = save(&workspace);
    let file = path(&workspace, "plan.bin");
    let step = whole.len() / 20;
    for at in (0..whole.len()).step_by(step) {
        let mut altered = whole.clone();
        altered[at] ^= 1;
        fs::write(&file, altered).unwrap();
        refused(&workspace, "quorate apply plan.bin", 1);
        fs::write(&file, &whole[..at]).unwrap();
        refused(&workspace, "quorate apply plan.bin", 1);
    }
    fs::write(&file, &whole[..whole.len() - 9]).unwrap();
    assert!(refused(&workspace, "quorate show plan.bin", 1).contains("it is truncated"));
    assert!(!path(&workspace, "quorate.state.json").exists());
    assert!(!path(&workspace, "hosts/a/etc").exists());
}

#[test]
fn stale_plan_is_rejected_and_names_the_changed_objects() {
    let workspace = workspace();
    let variable = format!("QUORATE_VAR_token={SECRET}");
    save(&workspace);
    succeeds(&workspace, "quorate apply plan.bin");
    save(&workspace);
    let apply = format!("{variable} quorate apply -auto-approve -var=release=two");
    succeeds(&workspace, &apply);
    let why = refused(&workspace, "quorate apply plan.bin", 1);
    assert!(why.contains("Saved plan is stale"), "{why}");
    assert!(why.contains("host_file.motd, terraform_data.release"), "{why}");
    assert!(!why.contains("host_file.token"), "{why}");
}

#[test]
fn step_fails_if_the_host_changed_after_planning() {
    let workspace = workspace();
    save(&workspace);
    let motd = path(&workspace, "hosts/a/etc/motd");
    fs::create_dir_all(motd.parent().unwrap()).unwrap();
    fs::write(&motd, "written by another user\n").unwrap();
    let why = refused(&workspace, "quorate apply plan.bin", 3);
    assert!(why.contains("/etc/motd"), "{why}");
    assert_eq!(fs::read_to_string(&motd).unwrap(), "written by another user\n");
}

#[test]
fn a_plan_with_errors_is_not_written() {
    let workspace = workspace();
    let broken = CONFIGURATION.replace("name = var.release", "name = var.nothing");
    fs::write(path(&workspace, "main.hcl"), broken).unwrap();
    refused(&workspace, "QUORATE_VAR_token=x quorate plan -out=plan.bin", 1);
    assert!(!path(&workspace, "plan.bin").exists());
}

/// A whole cluster: certificates, sealed keys, manifests, waits.
#[test]
fn a_cluster_is_shown_and_applied_as_it_was_planned() {
    let workspace = workspace();
    let cluster = include_str!("../../examples/local-directories/main.hcl");
    let cluster = &cluster.replace("etcd_version", "# etcd_version");
    fs::write(path(&workspace, "main.hcl"), cluster).unwrap();
    let planned = succeeds(&workspace, "quorate plan -out=plan.bin");
    let (planned, _) = planned.split_once("\nSaved the plan to").unwrap();
    let planned = &planned[planned.find("\n── Built-in modules").unwrap()..];
    let shown = succeeds(&workspace, "quorate show plan.bin");
    // `plan` prints the advisories of kubeadm's default image to standard error.
    let [warning, summary] = ["\nWarning: ", "\n── Summary"].map(|of| shown.find(of).unwrap());
    assert_eq!([&shown[..warning], &shown[summary..]].concat(), planned);
    fs::remove_file(path(&workspace, "main.hcl")).unwrap();
    let applied = succeeds(&workspace, "quorate apply plan.bin");
    assert!(applied.contains("Apply complete!"), "{applied}");
    fs::write(path(&workspace, "main.hcl"), cluster).unwrap();
    succeeds(&workspace, "quorate plan -detailed-exitcode");
}

/// Every line of the JSON stream stays machine-readable when a step fails.
#[test]
fn json_stream_reports_failures() {
    let workspace = workspace();
    save(&workspace);
    let motd = path(&workspace, "hosts/a/etc/motd");
    fs::create_dir_all(motd.parent().unwrap()).unwrap();
    fs::write(&motd, "written by another user\n").unwrap();
    let output = workspace.run("quorate apply -json plan.bin");
    assert_eq!(output.status.code(), Some(3));
    assert!(output.stderr.is_empty(), "{}", text(&output));
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!(!stdout.contains(SECRET), "{stdout}");
    let events: Vec<serde_json::Value> =
        stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let of = |kind: &str| events.iter().filter(|event| event["type"] == kind).count();
    assert_eq!((of("started"), of("finished"), of("failed")), (3, 2, 1));
    assert_eq!((of("diagnostic"), of("outcome")), (1, 1));
    let step = events.iter().find(|event| event["type"] == "step_started").unwrap();
    assert!(step["message"].as_str().unwrap().starts_with("a: write /etc/"), "{step}");
    let outcome = events.iter().find(|event| event["type"] == "outcome").unwrap();
    assert_eq!((&outcome["outcome"], &outcome["add"]), (&"incomplete".into(), &2.into()));
}
