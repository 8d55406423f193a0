//! Generates the scripts that run on hosts: one POSIX shell script per round trip.
//!
//! A host needs sh and coreutils. The script and file contents are sent over stdin, so they never
//! appear in the process list. The output is line-based, with everything but plain paths in base64.
//! An end marker is needed, because neither the exit status nor EOF distinguishes a lost connection
//! from a finished script.

pub mod act;
pub mod ask;
mod evidence;
pub mod facts;
mod fields;
mod formats;
mod inventory;
mod mounts;
mod process_settings;
mod readers;
pub(super) mod start;
mod unit_reload;

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Content, LocalFile, Tracker};
use zeroize::Zeroizing;

use super::binary_cache::BinaryCache;
use super::compression::{CompressedFiles, Compressor};
use super::known_files::KnownFiles;
use super::sh;

pub use self::formats::environment::parse_environment_file;
pub use self::start::is_set_by_kubelet_flag;

/// The preamble of every script, which sets the locale and `PATH`.
pub const HEAD: &str = include_str!("head.sh");
/// The functions that keep root from trusting paths that other users control.
pub const PATHS: &str = include_str!("paths.sh");
/// The functions that cache the digests of binaries on a host.
const DIGESTS: &str = include_str!("digests.sh");
/// The shell command that reads a script's length and then the script from stdin, and runs it.
const BOOT: &str = r#"read -r n && s=$(head -c "$n") && eval "$s""#;

/// What follows the output of each script in a shell of [`reader_arguments`].
pub(crate) const READER_IS_IDLE: &str = "\n@quorate idle\n";

/// Returns the arguments that make `sh` read a script from stdin.
///
/// With `sudo`, the script runs through sudo unless the user is already root.
pub fn arguments(sudo: bool) -> [String; 2] {
    shell_arguments(BOOT, sudo)
}

/// Like [`arguments`], for a shell that runs one script after another, each without input. After
/// each, it prints [`READER_IS_IDLE`].
pub(crate) fn reader_arguments(sudo: bool) -> [String; 2] {
    let run = r#"(eval "$s") </dev/null; echo; echo @quorate idle"#;
    shell_arguments(&format!(r#"while read -r n && s=$(head -c "$n"); do {run}; done"#), sudo)
}

/// Returns the arguments that make `sh` run `script` and leave stdin to it. The script appears in
/// the process list, so it must not contain keys. It is encoded, because some login shells reject
/// quoted line breaks.
pub fn inline_arguments(script: &str, sudo: bool) -> [String; 2] {
    use base64::Engine as _;
    let encoded = base64::prelude::BASE64_STANDARD.encode(script);
    shell_arguments(&format!(r#"s=$(echo {encoded} | base64 -d) && eval "$s""#), sudo)
}

fn shell_arguments(command: &str, sudo: bool) -> [String; 2] {
    let nested = sh::join(["sh", "-c", command]);
    // `-O /` detects root without a subprocess, because root owns `/`.
    let root = format!("if [ -O / ]; then {command}; else exec sudo -n {nested}; fi");
    ["-c".to_owned(), if sudo { root } else { command.to_owned() }]
}

/// The scripts for one host.
pub struct Scripts {
    /// The host's name, for messages.
    pub name: String,
    /// The prefix of every path; empty on a real host.
    pub root: String,
    /// The cached versions of binaries.
    pub binaries: Arc<BinaryCache>,
    /// The contents that have been read.
    pub files: KnownFiles,
    /// The executables that have been compressed for any host.
    pub(crate) compressor: Arc<Compressor>,
}

impl Scripts {
    /// Returns the functions that all scripts with queries or steps share.
    fn preamble(&self) -> String {
        let file = sh::quote(&format!("{}/run/quorate.digests", self.root));
        format!("{HEAD}{PATHS}DIGESTS={file}\n{DIGESTS}")
    }
}

/// A script to run on a host, with its input.
#[derive(Clone)]
pub struct Request {
    /// The standard input: the script and the bytes of files. It may be secret.
    pub input: Zeroizing<Vec<u8>>,
    /// Local files to stream into the input, each at its byte offset.
    pub files: Vec<(usize, LocalFile)>,
    /// What is sent in place of some of those files.
    pub(crate) compressed: CompressedFiles,
    /// The time limit.
    pub limit: Duration,
    /// The tracker of each object whose steps the script runs.
    pub trackers: Vec<Tracker>,
}

/// The output, as far as it was received.
#[derive(Default)]
pub struct Answer {
    /// Standard output. May be secret.
    pub output: Zeroizing<Vec<u8>>,
    /// Standard error: messages from sudo or a shell that failed to start the script.
    pub stderr: String,
    /// The reason why the connection closed early, if it did.
    pub broken: Option<String>,
}

impl Answer {
    /// Returns true if a read-only script has run to its end.
    pub(crate) fn is_complete(&self) -> bool {
        body(self, "ask").is_some_and(|(_, is_complete)| is_complete)
    }

    /// Returns true if a read-only script has started and ended early, on a connection that works.
    pub(crate) fn was_cut_short(&self) -> bool {
        self.broken.is_none() && body(self, "ask").is_some_and(|(_, is_complete)| !is_complete)
    }

    /// Returns what the host printed on both streams before, or instead of, running the script.
    pub(super) fn startup_output(&self) -> String {
        let output = String::from_utf8_lossy(&self.output);
        let before = output.split("\n@quorate ").next().unwrap_or_default();
        let tails = [before, &self.stderr].map(last_lines);
        tails.iter().filter(|tails| !tails.is_empty()).cloned().collect::<Vec<_>>().join("\n")
    }
}

impl Request {
    pub(super) fn new(script: &str, payload: &[&Content], limit: Duration) -> Request {
        let script = format!("SCALE={}\n{script}", scaled(Duration::from_secs(1)).as_secs());
        let size =
            script.len() + payload.iter().map(|part| in_memory(part).len() + 2).sum::<usize>();
        // Preallocate, because a growing vector leaves copies of secrets behind.
        let mut input = Zeroizing::new(Vec::with_capacity(size + 24));
        input.extend_from_slice(format!("{}\n{script}", script.len()).as_bytes());
        let mut files = Vec::new();
        for part in payload {
            if let Content::File(file) = part {
                files.push((input.len(), file.clone()));
            }
            input.extend_from_slice(in_memory(part));
            input.extend_from_slice(b".\n");
        }
        let (compressed, trackers) = Default::default();
        Request { input, files, compressed, limit: scaled(limit), trackers }
    }
}

fn in_memory(content: &Content) -> &[u8] {
    content.bytes().unwrap_or_default()
}

/// Returns the lines that a script printed, and whether it ran to completion.
///
/// Skips the output of the login before and after it, and lines that are not UTF-8.
fn body<'a>(answer: &'a Answer, kind: &str) -> Option<(Vec<&'a str>, bool)> {
    let mut lines = answer.output.split(|byte| *byte == b'\n');
    // The text after the last line break is a line that was cut off, or empty.
    lines.next_back();
    let begin = format!("@quorate {kind}");
    lines.find(|line| *line == begin.as_bytes())?;
    let mut lines: Vec<_> = lines.filter_map(|line| std::str::from_utf8(line).ok()).collect();
    let end = lines.iter().position(|line| *line == "@end").inspect(|end| lines.truncate(*end));
    Some((lines, end.is_some()))
}

/// Decodes base64 from the host.
fn decode(text: &str) -> Option<Vec<u8>> {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.decode(text).ok()
}

/// Returns the last non-empty lines of a command's output.
pub fn last_lines(output: &str) -> String {
    let lines: Vec<_> = output.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(8)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_script_that_was_killed_is_worth_repeating() {
        for (output, broken, is_cut_short) in [
            ("\n@quorate ask\nv 0 =\n", None, true),
            ("\n@quorate ask\nv 0 =\n@end\n", None, false),
            ("\n@quorate ask\n", Some("the script timed out"), false),
            ("sudo: a password is required\n", None, false),
        ] {
            let output = Zeroizing::new(output.as_bytes().to_vec());
            let answer = Answer { output, broken: broken.map(str::to_owned), ..Answer::default() };
            assert_eq!(answer.was_cut_short(), is_cut_short);
        }
    }
}
