//! A configuration beyond the limits is refused before it fills the memory.

use std::fs;
use std::process::Command;

use super::saved::text;

/// Plans these files with at most 1 GiB of memory, and asserts that the error has this text.
#[track_caller]
fn assert_refused(files: &[(&str, &str)], arguments: &[&str], expected: &str) {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("inner")).unwrap();
    for (name, content) in files {
        fs::write(directory.path().join(name), content).unwrap();
    }
    let output = Command::new("prlimit")
        .args(["--data=1073741824", "--core=0", env!("CARGO_BIN_EXE_quorate")])
        .args(arguments)
        .current_dir(directory.path())
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .output()
        .unwrap();
    // Undo the line wrapping of diagnostics.
    let shown = text(&output).replace("\n│ ", " ");
    assert_eq!(output.status.code(), Some(1), "{arguments:?}\n{shown}");
    assert!(shown.contains(expected), "{arguments:?}\n{shown}");
}

const OFFLINE_PLAN: &[&str] = &["plan", "-offline"];

fn output(expression: &str) -> String {
    format!("output \"o\" {{ value = {expression} }}")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn counts_that_multiply_are_refused() {
    let main = r#"
        module "outer" {
          source = "./inner"
          count  = 10000
        }
        resource "terraform_data" "other" {}"#;
    let inner = r#"resource "terraform_data" "many" { count = 10000 }"#;
    let files = [("main.hcl", main), ("inner/main.hcl", inner)];
    let targeted = &["plan", "-offline", "-target=terraform_data.other"];
    for arguments in [&["validate"], OFFLINE_PLAN, targeted] {
        assert_refused(&files, arguments, "the configuration has more than 1000000 instances");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn huge_json_is_refused_before_it_is_decoded() {
    let expected = "more than 2000000 keys and values";
    let list = format!("[{}1]", "1,".repeat(30_000_000));
    let main = output(r#"length(jsondecode(file("list.json")))"#);
    assert_refused(&[("main.hcl", &main), ("list.json", &list)], OFFLINE_PLAN, expected);

    let variables = format!(r#"{{"list": {list}}}"#);
    let files = [("main.hcl", r#"variable "list" {}"#), ("quorate.vars.hcl.json", &variables)];
    assert_refused(&files, OFFLINE_PLAN, expected);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn nested_loops_are_refused() {
    for (innermost, expected) in [
        ("[for c in range(1000) : c]", "more than 4194304 loop iterations"),
        ("range(1000)", "take more than 256 MiB of memory"),
        ("length(range(1000))", "more than 100000000 elements"),
    ] {
        let loops = format!("[for a in range(1000) : [for b in range(1000) : {innermost}]]");
        assert_refused(&[("main.hcl", &output(&loops))], OFFLINE_PLAN, expected);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn work_of_all_instances_adds_up() {
    // A function is charged for the length of a string, even if it reads only the start.
    let main = r#"
        locals {
          text = join("", [for i in range(1000) : format("%1000s", "")])
        }
        resource "terraform_data" "many" {
          count = 10000
          input = [for i in range(100) : startswith(local.text, "a")]
        }"#;
    assert_refused(&[("main.hcl", main)], OFFLINE_PLAN, "more than 400000000 elements");
}
