//! Compares our plan and state JSON with that of Terraform 1.11.4 for the same configuration, as
//! recorded by `terraform_json/record`. `terraform_json/documents.txt` lists all differences, and
//! `docs/reference/formats.md` explains them.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use super::{Workspace, is_time, is_uuid};

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli/terraform_json")
}

/// A working directory with a recorded configuration.
fn workspace(from: &str) -> Workspace {
    let workspace = Workspace(tempfile::tempdir().unwrap());
    fs::create_dir_all(workspace.0.path().join("home")).unwrap();
    fs::create_dir_all(workspace.0.path().join("work/m")).unwrap();
    put(&workspace, &format!("{from}main.tf"), "main.hcl");
    put(&workspace, &format!("{from}m/main.tf"), "m/main.hcl");
    run(&workspace, "quorate init");
    workspace
}

fn put(workspace: &Workspace, from: &str, to: &str) {
    fs::copy(directory().join(from), workspace.0.path().join("work").join(to)).unwrap();
}

fn run(workspace: &Workspace, line: &str) -> String {
    String::from_utf8(workspace.run(line).stdout).unwrap()
}

fn recorded(name: &str) -> String {
    fs::read_to_string(directory().join(name)).unwrap()
}

/// Writes one line for each place where two documents differ.
fn differences(path: &str, theirs: &Json, ours: &Json, out: &mut String) {
    match (theirs, ours) {
        (Json::Object(a), Json::Object(b)) => {
            for name in a.keys().chain(b.keys().filter(|name| !a.contains_key(*name))) {
                let path = format!("{path}.{name}");
                match (a.get(name), b.get(name)) {
                    (Some(a), Some(b)) => differences(&path, a, b, out),
                    (Some(a), None) => line(out, &path, "only Terraform", a),
                    (_, b) => line(out, &path, "only Quorate", b.unwrap_or(&Json::Null)),
                }
            }
        }
        (Json::Array(a), Json::Array(b)) if a.len() == b.len() => {
            for (index, (a, b)) in a.iter().zip(b).enumerate() {
                differences(&format!("{path}[{index}]"), a, b, out);
            }
        }
        (a, b) if masked(a) == masked(b) => {}
        (a, b) => {
            line(out, path, "Terraform", a);
            line(out, path, "Quorate", b);
        }
    }
}

fn line(out: &mut String, path: &str, who: &str, value: &Json) {
    writeln!(out, "{path} | {who}: {}", masked(value)).unwrap();
}

/// Renders a value with its nondeterministic parts masked.
fn masked(value: &Json) -> String {
    mask(value).to_string()
}

fn mask(value: &Json) -> Json {
    match value {
        Json::String(text) => Json::String(mask_text(text)),
        Json::Array(items) => items.iter().map(mask).collect(),
        Json::Object(all) => all.iter().map(|(name, part)| (name.clone(), mask(part))).collect(),
        other => other.clone(),
    }
}

fn mask_text(text: &str) -> String {
    let apart = |c: char| !(c.is_ascii_alphanumeric() || c == '-');
    let mut out = String::new();
    for word in text.split_inclusive(apart) {
        let end = word.trim_end_matches(apart);
        let uuid = end.get(..36).filter(|start| is_uuid(start));
        out.push_str(&uuid.map_or_else(|| word.to_owned(), |id| word.replace(id, "(uuid)")));
    }
    if is_time(&out) { "(time)".to_owned() } else { out }
}

fn compare(title: &str, theirs: &Json, ours: &Json, out: &mut String) {
    writeln!(out, "== {title}").unwrap();
    differences("", theirs, ours, out);
}

fn parse(text: &str) -> Json {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[test]
fn json_output_matches_terraform() {
    let workspace = workspace("");
    let mut out = String::new();
    let mut document = |name: &str, line: &str| {
        let theirs = parse(&recorded(&format!("{name}.json")));
        compare(&format!("{name}.json"), &theirs, &parse(&run(&workspace, line)), &mut out);
    };
    run(&workspace, "quorate plan -out=create");
    document("create", "quorate show -json create");
    run(&workspace, "quorate apply create");
    document("state", "quorate show -json");
    run(&workspace, "quorate plan -var=name=two -out=update");
    document("update", "quorate show -json update");
    run(&workspace, "quorate apply -auto-approve -var=name=two");
    run(&workspace, "quorate plan -var=name=two -out=quiet");
    document("quiet", "quorate show -json quiet");
    put(&workspace, "less.tf", "main.hcl");
    run(&workspace, "quorate plan -var=name=two -out=delete");
    document("delete", "quorate show -json delete");
    golden("documents.txt", &out);
}

fn golden(name: &str, found: &str) {
    let path = directory().join(name);
    snapbox::assert_data_eq!(found, snapbox::Data::read_from(&path, None).raw());
}
