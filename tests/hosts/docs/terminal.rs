//! An operator's shell in a terminal, on a machine that has only Quorate and an SSH key.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anstream::adapter::strip_str;
use indicatif::{InMemoryTerm, TermLike as _};

use crate::lab;

const PROMPT: &str = "Enter a value: ";

/// Runs before each script, so that the directory and exported variables carry over to the next.
const PROLOGUE: &str = r#"set -eo pipefail
. ~/.session
trap '{ export -p; printf "cd %q\n" "$PWD"; } > ~/.session; pwd > ~/.pwd' EXIT
"#;

/// A shell session. A new one has an empty home directory, and so an empty cache.
pub struct Terminal {
    /// A temporary directory, or the path of one that outlives the test.
    home: Box<dyn AsRef<Path> + Send + Sync>,
    /// True for a terminal of 100 columns that can move its cursor. Its output is the rows that
    /// remain on the screen.
    pub has_screen: bool,
}

impl Terminal {
    /// Opens a session whose `ssh` reaches the lab's hosts.
    pub fn new() -> Terminal {
        Terminal::at(tempfile::tempdir().unwrap())
    }

    /// Opens such a session in a home directory that may have been used before.
    pub fn at(home: impl AsRef<Path> + Send + Sync + 'static) -> Terminal {
        let terminal = Terminal { home: Box::new(home), has_screen: false };
        let home = terminal.home();
        let _ = fs::remove_dir_all(home.join("bin"));
        fs::create_dir(home.join("bin")).unwrap();
        fs::write(home.join(".session"), "").unwrap();
        fs::write(home.join(".pwd"), home.display().to_string()).unwrap();
        // OpenSSH finds ~/.ssh through the user database, not through HOME.
        let ssh =
            format!("#!/bin/sh\nexec /usr/bin/ssh -F {} \"$@\"\n", lab::env("LAB_SSH_CONFIG"));
        fs::write(home.join("bin/ssh"), ssh).unwrap();
        fs::set_permissions(home.join("bin/ssh"), fs::Permissions::from_mode(0o755)).unwrap();
        terminal.install(Path::new(env!("CARGO_BIN_EXE_quorate")));
        terminal
    }

    /// Puts a binary on the session's `PATH`.
    pub fn install(&self, binary: &Path) {
        symlink(binary, self.home().join("bin").join(binary.file_name().unwrap())).unwrap();
    }

    /// Returns the home directory.
    pub fn home(&self) -> &Path {
        (*self.home).as_ref()
    }

    /// Returns the working directory.
    pub fn dir(&self) -> PathBuf {
        fs::read_to_string(self.home().join(".pwd")).unwrap().trim().into()
    }

    /// Runs commands until one fails, and confirms every prompt. Returns the exit status and the
    /// output.
    pub fn run(&self, script: &str) -> (Option<i32>, String) {
        let home = self.home();
        let screen =
            if self.has_screen { "stty cols 100 rows 50; TERM=xterm\n" } else { "TERM=dumb\n" };
        fs::write(home.join(".script"), format!("{PROLOGUE}{screen}{script}")).unwrap();
        let mut command = lab::operator("script");
        command.args(["-qec", "timeout --foreground 1800 bash .script", "/dev/null"]);
        command.env_clear().env("PATH", format!("{}/bin:{}", home.display(), lab::env("PATH")));
        command
            .env("PAGER", "cat")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("HOME", home)
            .env("XDG_RUNTIME_DIR", home)
            .env("TERM", "dumb");
        command.current_dir(home).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let (mut keyboard, mut screen) =
            (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let (mut output, mut answered, mut chunk) = (Vec::new(), 0, [0; 4096]);
        // Shows the progress of a long command to `tail -f`.
        let mut log = fs::File::create(home.join(".output")).unwrap();
        while let count @ 1.. = screen.read(&mut chunk).unwrap() {
            log.write_all(&chunk[..count]).unwrap();
            output.extend(&chunk[..count]);
            let question = strip_str(&String::from_utf8_lossy(&output[answered..])).to_string();
            if question.ends_with(PROMPT) {
                writeln!(keyboard, "{}", answer(&question)).unwrap();
                answered = output.len();
            }
        }
        let output = String::from_utf8_lossy(&output);
        let output = if self.has_screen { remaining(&output) } else { output.replace('\r', "") };
        (child.wait().unwrap().code(), output)
    }
}

/// Returns the rows that a terminal emulator shows after this output.
fn remaining(output: &str) -> String {
    let emulator = InMemoryTerm::new(2000, 100);
    emulator.write_str(output).unwrap();
    emulator.contents().lines().map(|row| format!("{row}\n")).collect()
}

/// Returns the word that a question asks for.
fn answer(question: &str) -> &str {
    let word = question.rsplit_once("` to confirm.").and_then(|(start, _)| start.rsplit_once('`'));
    word.map_or("yes", |(_, word)| word)
}
