//! Golden transcripts, with nondeterministic values masked.

use std::path::Path;

use regex::Regex;

use crate::lab;
use crate::workspace::{Run, Workspace};

/// Patterns of nondeterministic text, with their replacements.
const STAND_INS: [(&str, &str); 14] = [
    // A busy machine makes the lab's disks slow.
    (r"2> ╷\n2> │ Warning: Slow disk\n(2> │.*\n)*2> ╵\n", ""),
    // Where this line wraps depends on the name of the lab.
    (r"(?s)Add correct host key in .*?message\.", "Add correct host key in (file)."),
    (r"(?m)^.*: Still .*\n", ""),
    (r"\d+ objects are skipped", "(number) objects are skipped"),
    (r"etcd [0-9a-f]+:", "etcd (id):"),
    (r"after (\d+m)?\d+s", "after (time)"),
    (r"(?m) Took .*s\.$", ""),
    (r"\b[0-9a-f]{64}\b", "(sha256)"),
    (r"sha256 [0-9a-f]{12}…", "sha256 (sha256)"),
    (r"\d{4}-\d\d-\d\d(T[\d:]+Z)?", "(date)"),
    (r#""[0-9a-f]{10,16}""#, "\"(number)\""),
    (r"SHA256:[A-Za-z0-9+/]{43}", "SHA256:(fingerprint)"),
    (r"known_hosts:\d+", "known_hosts:(line)"),
    (r"Connection timed out|No route to host", "(no answer)"),
];

/// The transcript of one command.
pub fn transcript(workspace: &Workspace, args: &[&str], run: &Run) -> String {
    let mut text = format!("$ quorate {}\n", args.join(" "));
    text.push_str(&sort_progress(&run.out));
    for line in sort_messages(&run.err).lines() {
        text.push_str(format!("2> {line}").trim_end());
        text.push('\n');
    }
    let code = run.code.map_or_else(|| "a signal".to_owned(), |code| code.to_string());
    clean(workspace, &format!("{text}[exit {code}]\n"))
}

fn clean(workspace: &Workspace, text: &str) -> String {
    let text = text.replace(workspace.path().to_str().unwrap(), "/tmp");
    let mut text = text.replace(&lab::env("LAB_DIR"), "/lab");
    for (pattern, stand_in) in STAND_INS {
        text = Regex::new(pattern).unwrap().replace_all(&text, stand_in).into_owned();
    }
    text
}

/// Sorts progress lines, whose order varies because changes run concurrently. Drops the reasons
/// that a wait prints while it lasts, which depend on the speed of the machine.
fn sort_progress(text: &str) -> String {
    let reason = Regex::new(r"^module\.\S+: infra\d ").unwrap();
    let mut lines: Vec<&str> = text.lines().filter(|line| !reason.is_match(line)).collect();
    for run in lines.chunk_by_mut(|a, b| is_progress(a) && is_progress(b)) {
        if is_progress(run[0]) {
            run.sort_unstable();
        }
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn is_progress(line: &str) -> bool {
    let step = line.starts_with("  infra") && line.contains(": ");
    let silent = ["  generate ", "  sign ", "  wait "].iter().any(|verb| line.starts_with(verb));
    let object = ["ing...", " complete after ", " elapsed]"].iter().any(|end| line.contains(end));
    step || silent || object
}

/// Sorts diagnostics, whose order depends on which host fails first.
fn sort_messages(text: &str) -> String {
    let mut messages: Vec<&str> = text.split_inclusive("╵\n").collect();
    messages.sort_unstable();
    messages.concat()
}

/// Returns the transcript after the plan, which has its own golden file.
pub fn after_plan(transcript: &str) -> &str {
    transcript.find("\nPlan: ").map_or(transcript, |at| &transcript[at + 1..])
}

/// Compares with the file of that name.
pub fn check(name: &str, found: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hosts/golden").join(name);
    snapbox::assert_data_eq!(found, snapbox::Data::read_from(&path, None).raw());
}
