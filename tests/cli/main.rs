//! Tests the binary without real hosts. Each case is a directory with a configuration, a script of
//! commands, and the expected transcript.
//!
//! `SNAPSHOTS=overwrite cargo test --test cli` updates the transcripts. Review the diff.

// Test helpers may panic too.
#![allow(clippy::unwrap_used)]

mod advice;
mod backend_errors;
mod backups;
mod client_access;
mod client_certificates;
mod compatibility;
mod compatibility_remote;
mod completion;
mod departure;
mod deposed;
mod destruction;
mod examples;
mod existing_files;
mod file_forms;
mod hardening;
mod history;
mod identity;
mod import_certificate;
mod input_values;
mod kubeconfig;
mod kubernetes_releases;
mod limits;
mod lost_state;
mod offline;
mod releases;
mod saved;
mod sensitive;
mod sign_command;
mod signals;
mod snapshot_contents;
mod snapshots;
mod state_copies;
mod terraform_json;
mod unreachable_hosts;
mod untrusted_configuration;
mod versions;
mod without_aws;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Returns the directory that contains the cases.
fn cases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts")
}

/// A private working directory and home directory.
struct Workspace(tempfile::TempDir);

impl Workspace {
    fn of(case: &Path) -> Workspace {
        let dir = tempfile::tempdir().unwrap();
        let work = dir.path().join("work");
        copy(&case.join("work"), &work);
        fs::create_dir_all(dir.path().join("home")).unwrap();
        Workspace(dir)
    }

    /// Copies one file of the case over another: `later/main.hcl main.hcl`.
    fn put(&self, names: &str) {
        let work = self.0.path().join("work");
        let (from, to) = names.split_once(' ').unwrap();
        let to = work.join(to);
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(work.join(from), to).unwrap();
    }

    /// Runs one line of a script: `NAME=value quorate plan < input.txt`.
    fn run(&self, line: &str) -> Output {
        let (line, input) = line.split_once(" < ").map_or((line, None), |(l, i)| (l, Some(i)));
        let mut words = line.split_whitespace().peekable();
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.env_clear().env("HOSTNAME", "desk").env("HOME", self.0.path().join("home"));
        command.envs(without_aws::variables()).current_dir(self.0.path().join("work"));
        while let Some((name, value)) = words.peek().and_then(|word| word.split_once('=')) {
            command.env(name, value);
            words.next();
        }
        assert_eq!(words.next(), Some("quorate"), "{line}");
        if let Some(input) = input {
            command.stdin(fs::File::open(self.0.path().join("work").join(input)).unwrap());
        }
        command.args(words).output().unwrap()
    }

    /// Returns the output with nondeterministic values masked.
    fn clean(&self, bytes: &[u8]) -> String {
        let text = String::from_utf8(bytes.to_vec()).unwrap();
        let text = text.replace(self.0.path().to_str().unwrap(), "/tmp");
        let word = |part: &str| {
            let end = part.trim_end_matches(|c: char| !c.is_alphanumeric());
            let stand_in = match end {
                id if is_uuid(id) => "(uuid)",
                time if is_time(time) => "(time)",
                recipient if recipient.len() > 50 && recipient.starts_with("age1") => "age1...",
                _ => return part.to_owned(),
            };
            part.replace(end, stand_in)
        };
        let text: String = text.split_inclusive([' ', '"', '\n']).map(word).collect();
        without_time(&text)
    }
}

/// `2026-01-01T00:00:00Z`
fn is_time(word: &str) -> bool {
    word.len() == 20 && word.ends_with('Z') && word.as_bytes().get(10) == Some(&b'T')
}

/// Masks the durations of an apply and of each change, which vary between runs.
fn without_time(text: &str) -> String {
    let line = |line: &str| match (line.split_once(" Took "), line.split_once(" complete after ")) {
        (Some((before, took)), _) if took.ends_with("s.\n") => format!("{before}\n"),
        (_, Some((before, took))) => {
            format!(
                "{before} complete after 0{}",
                took.trim_start_matches(|c: char| c.is_ascii_digit())
            )
        }
        _ => line.to_owned(),
    };
    text.split_inclusive('\n').map(line).collect()
}

fn is_uuid(text: &str) -> bool {
    let lengths: Vec<usize> = text.split('-').map(str::len).collect();
    lengths == [8, 4, 4, 4, 12] && text.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).into_iter().flatten() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &target),
            false => drop(fs::copy(entry.path(), target).unwrap()),
        }
    }
}

/// Runs the script of a case and returns its output.
fn transcript(case: &Path) -> String {
    let workspace = Workspace::of(case);
    let script = fs::read_to_string(case.join("script.txt")).unwrap();
    let mut out = String::new();
    for line in script.lines().filter(|line| !line.is_empty()) {
        if let Some(names) = line.strip_prefix("cp ") {
            workspace.put(names);
            writeln!(out, "$ {line}\n").unwrap();
            continue;
        }
        let output = workspace.run(line);
        writeln!(out, "$ {line}").unwrap();
        out.push_str(&workspace.clean(&output.stdout));
        for line in workspace.clean(&output.stderr).lines() {
            writeln!(out, "{}", format!("2> {line}").trim_end()).unwrap();
        }
        let code = output.status.code().unwrap();
        writeln!(out, "[exit {code}]\n").unwrap();
    }
    out
}

/// Compares a case with its transcript, and returns what differs.
fn compared(case: &Path) -> Option<String> {
    let path = case.join("expected.txt");
    let found = transcript(case);
    let expected = snapbox::Data::read_from(&path, None).raw();
    let assert = snapbox::Assert::new().action_env(snapbox::assert::DEFAULT_ACTION_ENV);
    assert.try_eq(Some(&"actual"), found.into(), expected).err().map(|error| error.to_string())
}

#[test]
fn every_case_gives_its_transcript() {
    let cases: Vec<PathBuf> =
        fs::read_dir(cases()).unwrap().map(|entry| entry.unwrap().path()).collect();
    let compare = |part: &[PathBuf]| part.iter().filter_map(|case| compared(case)).collect();
    let (some, others) = cases.split_at(cases.len() / 2);
    let wrong: Vec<String> = std::thread::scope(|scope| {
        let aside = scope.spawn(|| compare(some));
        let here: Vec<String> = compare(others);
        here.into_iter().chain(aside.join().unwrap()).collect()
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_color_applies_to_help_and_argument_errors() {
    let workspace = Workspace::of(&cases().join("refresh"));
    for arguments in ["-help", "-unknown"] {
        let is_colored = |flag: &str| {
            let output =
                workspace.run(&format!("CLICOLOR_FORCE=1 quorate plan {flag} {arguments}"));
            [output.stdout, output.stderr].concat().contains(&0x1b)
        };
        assert_eq!(["", "-no-color"].map(is_colored), [true, false], "{arguments}");
    }
}
