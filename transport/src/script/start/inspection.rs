//! What has been read from a host, and what the rules still want to read.
//!
//! A unit names an environment file, which names a configuration file, and so on. So the rules run
//! several times. Whatever they ask for is unknown at first, and the next script fetches it all.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value as Json;
use zeroize::Zeroizing;

use crate::script::{HEAD, PATHS, Request, decode};
use crate::sh;

/// The exit statuses of a command that has timed out, and of one that root did not dare to run.
const INCONCLUSIVE: [u8; 2] = [124, 77];

/// The results of read-only commands on a host. They may be secret, so this has no `Debug`.
#[derive(Default)]
pub(crate) struct Inspection {
    /// By command line. `None` if the host has given no conclusive answer.
    results: BTreeMap<String, Option<(u8, Zeroizing<String>)>>,
    wanted: RefCell<BTreeSet<String>>,
}

impl Inspection {
    /// Returns the script for the commands that the rules have missed, if there are any.
    pub fn next_request(&self) -> Option<Request> {
        let wanted = self.wanted.borrow();
        if wanted.is_empty() {
            return None;
        }
        let mut script = format!("{HEAD}{PATHS}{}printf '\\n@quorate ask\\n'\n", super::LIBRARY);
        script.push_str("{\n");
        for (index, command) in wanted.iter().enumerate() {
            script.push_str(&format!("report {index} {command}\n"));
        }
        script.push_str("} | base64 -w 0\nprintf '\\n@end\\n'\n");
        Some(Request::new(&script, &[], Duration::from_secs(60)))
    }

    /// Records the lines that this script has printed.
    pub fn record(&mut self, lines: &[&str]) {
        let bytes = Zeroizing::new(lines.first().and_then(|line| decode(line)).unwrap_or_default());
        let records = bytes.split_inclusive(|byte| *byte == 0);
        let mut reports: BTreeMap<_, _> = records.filter_map(report).collect();
        self.answer(|index, _| reports.remove(&index));
    }

    /// Records the exit status and the output of each wanted command, given its index and its text.
    pub(super) fn answer(&mut self, mut run: impl FnMut(usize, &str) -> Option<(u8, String)>) {
        for (index, command) in self.wanted.take().into_iter().enumerate() {
            let result = run(index, &command).filter(|(status, _)| !INCONCLUSIVE.contains(status));
            self.results.insert(command, result.map(|(status, output)| (status, output.into())));
        }
    }

    /// Returns the exit status and the output of a command or a function of `start.sh`.
    pub(super) fn run(&self, words: &[&str]) -> Option<(u8, &str)> {
        let command = sh::join(words);
        let Some(result) = self.results.get(&command) else {
            self.wanted.borrow_mut().insert(command);
            return None;
        };
        result.as_ref().map(|(status, output)| (*status, output.as_str()))
    }

    /// Returns the output of a command that has succeeded.
    pub(super) fn output(&self, words: &[&str]) -> Option<&str> {
        let (status, output) = self.run(words)?;
        (status == 0).then_some(output)
    }

    /// Returns true if a command such as `test` has definitely answered yes.
    pub(super) fn confirms(&self, words: &[&str]) -> bool {
        self.output(words).is_some()
    }

    /// Returns true if a command such as `test` has definitely answered no.
    pub(super) fn denies(&self, words: &[&str]) -> bool {
        matches!(self.run(words), Some((1, _)))
    }

    /// Returns true if a command is definitely installed.
    pub fn has_command(&self, name: &str) -> bool {
        self.confirms(&["command", "-v", name])
    }

    /// Returns true if a path definitely does not exist.
    pub(super) fn lacks(&self, path: &str) -> bool {
        self.denies(&["test", "-e", path])
    }

    pub(super) fn file(&self, path: &str) -> Option<&str> {
        self.output(&["read_file", path])
    }

    /// Parses a file of YAML or JSON.
    pub(super) fn document(&self, path: &str) -> Option<Json> {
        quorate_engine::yaml::read(self.file(path)?).ok()
    }
}

/// Parses a complete record of the shell function `report`.
fn report(record: &[u8]) -> Option<(usize, (u8, String))> {
    let text = String::from_utf8_lossy(record.strip_suffix(b"\0")?);
    let (index, rest) = text.split_once(' ')?;
    let (status, output) = rest.split_once(' ')?;
    Some((index.parse().ok()?, (status.parse().ok()?, output.to_owned())))
}
