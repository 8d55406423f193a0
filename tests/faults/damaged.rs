//! A corrupt state or journal is reported with recovery steps, and is left unmodified.

use std::fs;

use crate::kills::{hcl, journal_of_a_killed_run};
use crate::workspace::{Workspace, unwrapped};

/// A function that corrupts file contents.
type Damage = fn(&[u8]) -> Vec<u8>;

fn lines(text: &[u8]) -> Vec<&[u8]> {
    text.split_inclusive(|byte| *byte == b'\n').collect()
}

const JOURNALS: [(&str, Damage); 12] = [
    ("emptied", |_| Vec::new()),
    ("cut in its header", |text| text[..20].to_vec()),
    ("without its header", |text| lines(text)[1..].concat()),
    ("zeros", |text| vec![0; text.len()]),
    ("foreign text", |_| b"nonsense\n0000 1 {}\n".to_vec()),
    ("no UTF-8", |text| [b"\xff\xfe\n", text].concat()),
    ("a byte changed in its header", |text| changed(text, 30)),
    ("a byte changed in its second line", |text| changed(text, lines(text)[0].len() + 40)),
    ("lines swapped", |text| {
        let mut lines = lines(text);
        lines.swap(1, 2);
        lines.concat()
    }),
    ("a line twice", |text| [text, lines(text)[1]].concat()),
    ("a line removed", |text| [lines(text)[0], &lines(text)[2..].concat()].concat()),
    ("a conflict of git in it", |text| {
        [lines(text)[0], b"<<<<<<< HEAD\n", &lines(text)[1..].concat()].concat()
    }),
];

fn changed(text: &[u8], at: usize) -> Vec<u8> {
    let mut text = text.to_vec();
    text[at] ^= 1;
    text
}

/// Extracts the commands that a message suggests, one per line.
fn commands(printed: &str, first_word: &str) -> Vec<String> {
    let lines = printed.lines().map(|line| line.trim_start_matches('│').trim().to_owned());
    lines.filter(|line| line.starts_with(first_word)).collect()
}

fn shell(workspace: &Workspace, script: &str) {
    let mut shell = std::process::Command::new("sh");
    let status = shell.args(["-ec", script]).current_dir(workspace.work()).status();
    assert!(status.unwrap().success(), "{script}");
}

#[test]
fn corrupt_journal_is_reported_and_preserved() {
    let workspace = Workspace::new(&hcl(1));
    let intact = journal_of_a_killed_run(&workspace);
    let journal = workspace.state_file(".journal");
    for (about, damage) in JOURNALS {
        let damaged = damage(&intact);
        fs::write(&journal, &damaged).unwrap();
        for command in [&["plan"][..], &["apply", "-auto-approve"], &["show"]] {
            let printed = workspace.expect_exit(command, 3);
            assert!(printed.contains("Journal damaged"), "{about} {command:?}\n{printed}");
            assert!(printed.contains("quorate.state.json.journal.damaged"), "{about}\n{printed}");
            assert_eq!(fs::read(&journal).unwrap(), damaged, "{about} {command:?}");
        }
    }
    // Following the suggested recovery steps converges. A key that a late kill left would have to
    // be imported, because only the discarded lines record it.
    shell(&workspace, "find . -name 'server.*' -delete");
    let header_and_one = lines(&intact)[..2].concat().len();
    let damaged = changed(&intact, header_and_one + 40);
    fs::write(&journal, &damaged).unwrap();
    let printed = workspace.expect_exit(&["apply", "-auto-approve"], 3);
    assert!(printed.contains("first 2 lines"), "{printed}");
    shell(&workspace, &commands(&printed, "mv ")[0]);
    workspace.expect_exit(&["apply", "-auto-approve"], 0);
    workspace.expect_exit(&["plan", "-detailed-exitcode"], 0);
    assert_eq!(fs::read(workspace.state_file(".journal.damaged")).unwrap(), damaged);
}

const STATES: [(&str, Damage); 9] = [
    ("emptied", |_| Vec::new()),
    ("white space", |_| b" \n\n".to_vec()),
    ("half", |text| text[..text.len() / 2].to_vec()),
    ("without its last line", |text| {
        let lines = lines(text);
        lines[..lines.len() - 1].concat()
    }),
    ("zeros", |text| vec![0; text.len()]),
    ("no UTF-8", |text| [b"\xff\xfe", text].concat()),
    ("an empty object", |_| b"{}\n".to_vec()),
    ("another form", |_| br#"{"version": 2, "resources": []}"#.to_vec()),
    ("deep", |_| vec![b'['; 100_000]),
];

#[test]
fn corrupt_state_is_never_treated_as_empty() {
    let workspace = Workspace::new(&hcl(1));
    workspace.expect_exit(&["apply", "-auto-approve"], 0);
    workspace.write(&hcl(2));
    workspace.expect_exit(&["apply", "-auto-approve"], 0);
    let (state, backup) = (workspace.state_file(""), workspace.state_file(".backup"));
    let (intact, before) = (fs::read(&state).unwrap(), fs::read(&backup).unwrap());
    let mut asides = Vec::new();
    for (about, damage) in STATES {
        let damaged = damage(&intact);
        fs::write(&state, &damaged).unwrap();
        for command in [&["plan"][..], &["apply", "-auto-approve"], &["show"], &["state", "list"]] {
            let printed = workspace.expect_exit(command, 3);
            assert!(printed.contains("Invalid state"), "{about} {command:?}\n{printed}");
            let recovery = "quorate state push -force quorate.state.json.backup";
            assert!(printed.contains(recovery), "{about} {command:?}\n{printed}");
        }
        assert_eq!(fs::read(&state).unwrap(), damaged, "{about}");
        workspace.expect_exit(&["state", "push", "quorate.state.json.backup"], 3);
        let printed =
            workspace.expect_exit(&["state", "push", "-force", "quorate.state.json.backup"], 0);
        assert!(printed.contains("saved as quorate.state.json.damaged"), "{about}\n{printed}");
        asides.push(damaged);
        assert_eq!(fs::read(&backup).unwrap(), before, "{about}: the only good copy stays");
    }
    // The backup predates the last change. A refresh recovers the rest from the hosts.
    workspace.expect_exit(&["apply", "-auto-approve"], 0);
    workspace.expect_exit(&["plan", "-detailed-exitcode"], 0);
    for (n, damaged) in asides.iter().enumerate() {
        let number = if n == 0 { String::new() } else { format!(".{}", n + 1) };
        let kept = workspace.state_file(&format!(".damaged{number}"));
        assert_eq!(&fs::read(kept).unwrap(), damaged);
    }
}

#[test]
fn corrupt_state_without_backup_suggests_next_steps() {
    let workspace = Workspace::new(&hcl(1));
    fs::write(workspace.state_file(""), "").unwrap();
    let printed = workspace.expect_exit(&["plan"], 3);
    let words = Vec::from_iter(printed.replace('│', " ").split_whitespace()).join(" ");
    for part in ["There is no backup", "quorate state recover", "state push -force"] {
        assert!(words.contains(part), "{printed}");
    }
}

#[test]
fn journal_of_another_state_is_rejected() {
    let workspace = Workspace::new(&hcl(1));
    let own = journal_of_a_killed_run(&workspace);
    let (state, journal) = (workspace.state_file(""), workspace.state_file(".journal"));
    let intact = fs::read(&state).unwrap();
    let other = Workspace::new(&hcl(1));
    let foreign = journal_of_a_killed_run(&other);
    fs::write(&journal, &foreign).unwrap();
    for command in [&["plan"][..], &["apply", "-auto-approve"]] {
        let printed = unwrapped(&workspace.expect_exit(command, 3));
        assert!(printed.contains("Journal belongs to another state"), "{printed}");
        assert!(printed.contains("the journal is for lineage "), "{printed}");
        assert!(printed.contains("but the state has lineage "), "{printed}");
        assert!(printed.contains("The journal mentions "), "{printed}");
    }
    assert_eq!(fs::read(&journal).unwrap(), foreign);
    // A journal without its state file: restoring the state loses nothing.
    fs::write(&journal, &own).unwrap();
    fs::rename(&state, workspace.work().join("copy.json")).unwrap();
    let printed = workspace.expect_exit(&["apply", "-auto-approve"], 3);
    assert!(
        printed.contains("State missing") && printed.contains("state push -force"),
        "{printed}"
    );
    assert_eq!(fs::read(&journal).unwrap(), own);
    workspace.expect_exit(&["state", "push", "copy.json"], 3);
    workspace.expect_exit(&["state", "push", "-force", "copy.json"], 0);
    let intact: serde_json::Value = serde_json::from_slice(&intact).unwrap();
    assert_eq!(workspace.state()["objects"], intact["objects"]);
    assert_eq!(fs::read(&journal).unwrap(), own);
    workspace.expect_exit(&["apply", "-auto-approve"], 0);
    workspace.expect_exit(&["plan", "-detailed-exitcode"], 0);
}
