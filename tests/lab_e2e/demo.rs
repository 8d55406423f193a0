//! Runs `./demo` in a separate lab. `SNAPSHOTS=overwrite` records it for docs/demo.md.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::lab;

/// The line limit per recorded command. `apply` keeps its summary and its last line.
const MAX_LINES: usize = 24;

/// Runs the demo in the named lab, and returns its standard output and standard error.
fn run_demo(name: &str, mirror: &str) -> (String, String) {
    let mut demo = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("demo"));
    demo.env("QUORATE_BINARY", env!("CARGO_BIN_EXE_quorate")).env("ETCD_MIRROR", mirror);
    let output = demo.env("LAB", name).env("CLICOLOR_FORCE", "1").output().unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert!(output.status.success(), "{out}\n{err}");
    for (part, times) in [("3 of 3 voting members", 3), ("2 of 3 voting members", 2)] {
        assert_eq!(out.matches(part).count(), times, "{out}");
    }
    (out, err)
}

/// Writes the recording as text.
fn record(root: &Path, printed: &str) {
    let parts: Vec<String> = printed.split("\n\x1b[1m$ ").map(shortened).collect();
    let shown = parts.join("\n\x1b[1m$ ");
    let path = root.join("docs/demo.md");
    let page = fs::read_to_string(&path).unwrap();
    let (before, _) = page.split_once("```text\n").unwrap();
    let text = anstream::adapter::strip_str(&shown).to_string();
    fs::write(path, format!("{before}```text\n{}\n```\n", text.trim())).unwrap();
}

/// Truncates the output of one command.
fn shortened(part: &str) -> String {
    let lines: Vec<&str> = part.lines().collect();
    match lines.len() {
        ..=MAX_LINES => lines.join("\n"),
        _ if lines[0].starts_with("quorate apply") => {
            let summary = lines.iter().skip_while(|line| !line.contains("── Summary"));
            let summary = Vec::from_iter(summary.take_while(|line| !line.is_empty()).copied());
            [lines[0], &summary.join("\n"), lines[lines.len() - 1]].join("\n  ⋮\n")
        }
        _ => format!("{}\n  ⋮", lines[..MAX_LINES].join("\n")),
    }
}

mod slow {
    use super::*;

    /// `docs::everyday` replaces a failed member in CI.
    #[test]
    #[ignore = "needs the lab"]
    fn the_demo_replaces_a_machine() {
        let (printed, warnings) = run_demo("demo", &format!("file://{}", lab::mirror()));
        for part in
            ["uses the etcd 3.6.17 release", "systemd runs etcd 3.6.17", "scheduled snapshot"]
        {
            assert!(printed.contains(part), "{part}: {printed}");
        }
        for part in ["end-of-life", "No backups", "No compaction"] {
            assert!(!warnings.contains(part), "{warnings}");
        }
        if std::env::var("SNAPSHOTS").is_ok_and(|action| action == "overwrite") {
            record(Path::new(env!("CARGO_MANIFEST_DIR")), &printed);
        }
    }

    #[test]
    #[ignore = "needs the lab"]
    fn the_demo_uses_the_package_without_internet_access() {
        let (printed, _) = run_demo("offline", "http://127.0.0.1:1");
        assert!(printed.contains("uses Debian's older etcd package"), "{printed}");
    }
}
