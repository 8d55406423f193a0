//! A file means the same however it was saved.

use std::fs;
use std::process::Command;

use super::Workspace;
use super::compatibility::fixture;
use super::saved::{path, refused, succeeds, text};
use super::unreachable_hosts::applied;

/// A way to save a text.
type Form = fn(&str) -> Vec<u8>;

const FORMS: [(&str, Form); 4] = [
    ("CRLF", |text| crlf(text).into_bytes()),
    ("UTF-8 with a byte order mark", |text| format!("\u{feff}{text}").into_bytes()),
    ("UTF-16LE with CRLF", |text| utf16(&crlf(text)).flat_map(u16::to_le_bytes).collect()),
    ("UTF-16BE", |text| utf16(text).flat_map(u16::to_be_bytes).collect()),
];

fn crlf(text: &str) -> String {
    text.replace('\n', "\r\n")
}

fn utf16(text: &str) -> std::vec::IntoIter<u16> {
    Vec::from_iter(format!("\u{feff}{text}").encode_utf16()).into_iter()
}

fn save_as(form: Form, workspace: &Workspace, file: &str) {
    let file = path(workspace, file);
    fs::write(&file, form(&fs::read_to_string(&file).unwrap())).unwrap();
}

const RECORDED_FILES: [&str; 6] =
    ["main.hcl", "hardening.hcl", "cni.hcl", "quorate.lock", "quorate.state.json", "identity.txt"];

/// Returns a copy of the recorded Kubernetes cluster, with `edits` of its `main.hcl`.
pub fn recorded_cluster(edits: &[(&str, &str)]) -> Workspace {
    let workspace = Workspace::of("/nonexistent".as_ref());
    for file in RECORDED_FILES {
        fs::copy(fixture(file), path(&workspace, file)).unwrap();
    }
    let mut main = fs::read_to_string(fixture("main.hcl")).unwrap();
    for (old, new) in edits {
        assert!(main.contains(old), "{old}");
        main = main.replace(old, new);
    }
    fs::write(path(&workspace, "main.hcl"), main).unwrap();
    workspace
}

/// Returns the detailed exit status and the output of an offline plan, at a date on which none of
/// the recorded certificates is due.
pub fn offline_plan(workspace: &Workspace) -> (i32, String) {
    let output = Command::new("faketime")
        .args(["2027-03-01", env!("CARGO_BIN_EXE_quorate")])
        .args(["plan", "-offline", "-detailed-exitcode"])
        .current_dir(path(workspace, ""))
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .output()
        .unwrap();
    (output.status.code().unwrap(), text(&output))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn recorded_cluster_has_the_same_plan_in_every_form() {
    let machines = r#"{ cp0 = "10.77.0.11", cp1 = "10.77.0.12", cp2 = "10.77.0.13" }"#;
    let inputs = [
        ("hosts.json", "{\n\"cp0\": \"10.77.0.11\"\n}\n"),
        ("hosts.yml", "cp1: 10.77.0.12\n"),
        ("quorate.vars.hcl.json", "{\n\"cp2\": \"10.77.0.13\"\n}\n"),
        ("variables.hcl", "variable \"cp2\" {}\nvariable \"subnet\" {}\n"),
        ("a.auto.vars.hcl", "subnet = <<EOT\n10.244.0.0/16\nEOT\n"),
    ];
    let from_files = r#"merge(jsondecode(file("hosts.json")), yamldecode(file("hosts.yml")), { cp2 = var.cp2 })"#;
    let subnet = (r#""10.244.0.0/16""#, r#"trimsuffix(var.subnet, "\n")"#);
    let unedited = offline_plan(&recorded_cluster(&[]));
    assert_ne!(unedited.0, 1, "{}", unedited.1);
    for (name, form) in FORMS {
        let workspace = recorded_cluster(&[(machines, from_files), subnet]);
        for (file, content) in inputs {
            fs::write(path(&workspace, file), form(content)).unwrap();
        }
        for file in RECORDED_FILES {
            save_as(form, &workspace, file);
        }
        assert_eq!(offline_plan(&workspace), unedited, "{name}");
        succeeds(&workspace, "QUORATE_IDENTITY=identity.txt quorate kubernetes export-keys keys");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn manifest_in_a_file_has_the_same_plan_in_every_form() {
    let state = fs::read(fixture("quorate.state.json")).unwrap();
    let state = quorate_engine::state::parse(&state, "state.json").unwrap();
    let (addr, stored) =
        state.objects.iter().find(|(addr, _)| &*addr.block.kind == "kubernetes_manifest").unwrap();
    let object = stored.value(addr, &quorate_operations::registry()).unwrap();
    let flannel = object.attr("manifest").unwrap().as_str().unwrap();
    let unedited = offline_plan(&recorded_cluster(&[]));
    assert_ne!(unedited.0, 1, "{}", unedited.1);
    for (name, form) in FORMS {
        let workspace = recorded_cluster(&[("local.flannel", r#"file("cni.yaml")"#)]);
        fs::write(path(&workspace, "cni.yaml"), form(flannel)).unwrap();
        assert_eq!(offline_plan(&workspace), unedited, "{name}");
    }
}

#[test]
fn files_that_are_copied_or_hashed_keep_their_bytes() {
    let workspace = applied("");
    let bytes = b"\xff\xfea\0\r\0\n\0";
    fs::write(path(&workspace, "a.txt"), bytes).unwrap();
    let hcl = r#"
        output "text" { value = file("a.txt") }
        output "base64" { value = filebase64("a.txt") }
        output "sha256" { value = filesha256("a.txt") }
    "#;
    fs::write(path(&workspace, "main.hcl"), hcl).unwrap();
    succeeds(&workspace, "quorate apply -auto-approve");
    let outputs: serde_json::Value =
        serde_json::from_str(&succeeds(&workspace, "quorate output -json")).unwrap();
    assert_eq!(outputs["text"]["value"], "a\r\n");
    assert_eq!(outputs["base64"]["value"], "//5hAA0ACgA=");
    assert_eq!(outputs["sha256"]["value"], quorate_engine::digest::sha256_hex(bytes));
}

#[test]
fn no_function_reads_an_identity_in_any_form() {
    let workspace = applied("");
    let identity = fs::read_to_string(fixture("identity.txt")).unwrap();
    let key = identity.lines().find(|line| line.starts_with("AGE-SECRET-KEY-")).unwrap();
    let malformed = [b"# f\xfcr\n", key.as_bytes()].concat();
    let indented = format!("# a\n  {key}\n").into_bytes();
    for bytes in FORMS.map(|(_, form)| form(key)).into_iter().chain([malformed, indented]) {
        fs::write(path(&workspace, "copy.txt"), bytes).unwrap();
        for function in ["file", "filebase64"] {
            let hcl = format!("output \"a\" {{ value = {function}(\"copy.txt\") }}");
            fs::write(path(&workspace, "main.hcl"), hcl).unwrap();
            let printed = refused(&workspace, "quorate plan", 1);
            assert!(printed.contains("it contains an age identity"), "{printed}");
        }
    }
}

#[test]
fn malformed_file_is_refused_with_its_line() {
    let workspace = applied("");
    fs::write(path(&workspace, "a.txt"), b"a\nf\xfcr\n").unwrap();
    fs::write(path(&workspace, "main.hcl"), r#"output "a" { value = file("a.txt") }"#).unwrap();
    let printed = refused(&workspace, "quorate plan", 1);
    assert!(printed.contains("line 2 is not valid UTF-8"), "{printed}");
}
