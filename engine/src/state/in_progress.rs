//! Records the progress of a change, so that the next run can recover from a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::value::Text;
use crate::world::{Host, Step};

/// How long an unfinished maintenance command is reported and can be resumed, in seconds.
///
/// Without a limit, the next month's run would skip the hosts that the failed one had patched.
pub const RESUMABLE_FOR: i64 = 7 * 86_400;

/// The steps of a change and how far they got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepProgress {
    /// The start time, in RFC 3339.
    pub since: String,
    /// All steps in order.
    pub steps: Vec<StepRecord>,
    /// The number of steps that started. Steps sent to a host in one round trip start together.
    pub begun: usize,
    /// The number of steps that succeeded.
    pub done: usize,
    /// What the earlier steps of a rolling restart or reboot have achieved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<Checkpoint>,
}

/// A step as it is shown to the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// The host name, or `None` for a local step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The description, such as `write /etc/hosts (0644 root:root)`.
    pub what: String,
}

/// The progress of an unfinished rolling restart or reboot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The start time, in Unix seconds.
    pub since: i64,
    /// A digest of the command's arguments. Only a command with the same ones resumes.
    pub arguments: String,
    /// For each machine whose restart has begun, the boot ID or process ID that it had before.
    pub previous: BTreeMap<Text, Text>,
    /// The machines whose turn has ended with all its checks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub finished: BTreeSet<Text>,
}

impl StepProgress {
    /// Records that the first `begun` steps are about to start. `now` is a Unix timestamp.
    pub fn begin<'s>(steps: impl IntoIterator<Item = &'s Step>, begun: usize, now: i64) -> Self {
        let record = |step: &Step| StepRecord {
            host: step.host.as_ref().map(|host| host.name.to_string()),
            what: step.op.to_string(),
        };
        let steps = steps.into_iter().map(record).collect();
        StepProgress { since: rfc3339(now), steps, begun, done: 0, checkpoint: None }
    }

    /// Returns true if the work is recent at the Unix time `now`, and the step at which it stopped
    /// is on one of these hosts.
    pub fn still_applies(&self, hosts: &[Host], now: i64) -> bool {
        let mut names = self.in_flight().iter().filter_map(|step| step.host.as_deref());
        self.since > rfc3339(now - RESUMABLE_FOR)
            && names.all(|name| hosts.iter().any(|host| *host.name == *name))
    }

    /// Returns the steps that started and whose outcome is unknown.
    pub fn in_flight(&self) -> &[StepRecord] {
        let end = self.begun.min(self.steps.len());
        self.steps.get(self.done..end).unwrap_or_default()
    }
}

/// `since 2026-01-01T00:00:00Z; step 2 of 3 was in progress on infra0: write /x (0644 root:root)`
impl fmt::Display for StepProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let total = self.steps.len();
        let first = self.done + 1;
        let last = self.begun;
        write!(f, "since {}; ", self.since)?;
        match self.in_flight() {
            [] if self.done == total => f.write_str("no step was in progress"),
            [] => write!(f, "{} of {total} steps were done, the next had not started", self.done),
            [step] => write!(f, "step {first} of {total} was in progress {step}"),
            [step, ..] => {
                write!(f, "steps {first} to {last} of {total} were in progress {step}, ...")
            }
        }
    }
}

impl fmt::Display for StepRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Some(host) => write!(f, "on {host}: {}", self.what),
            None => write!(f, "locally: {}", self.what),
        }
    }
}

/// Formats a Unix timestamp as the state records it.
pub fn rfc3339(now: i64) -> String {
    let format = &time::format_description::well_known::Rfc3339;
    let time = time::OffsetDateTime::from_unix_timestamp(now);
    time.ok().and_then(|time| time.format(format).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn work(begun: usize, done: usize) -> String {
        let step = |host: Option<&str>, what: &str| StepRecord {
            host: host.map(str::to_owned),
            what: what.to_owned(),
        };
        let steps =
            vec![step(None, "make a key"), step(Some("h"), "write /x"), step(Some("h"), "wait")];
        StepProgress { since: rfc3339(0), steps, begun, done, checkpoint: None }.to_string()
    }

    #[test]
    fn work_no_longer_applies_after_a_week_or_without_its_host() {
        let hosts = [Host { name: "h".into(), connection: "{}".into() }];
        let work =
            StepProgress::begin([&Step::on(&hosts[0], crate::world::Op::DaemonReload)], 1, 0);
        assert!(work.still_applies(&hosts, RESUMABLE_FOR - 1));
        assert!(!work.still_applies(&hosts, RESUMABLE_FOR));
        assert!(!work.still_applies(&[], 0));
    }

    #[test]
    fn display_names_steps_in_flight() {
        let since = "since 1970-01-01T00:00:00Z; ";
        assert_eq!(work(1, 0), format!("{since}step 1 of 3 was in progress locally: make a key"));
        assert_eq!(
            work(3, 1),
            format!("{since}steps 2 to 3 of 3 were in progress on h: write /x, ...")
        );
        assert_eq!(work(2, 2), format!("{since}2 of 3 steps were done, the next had not started"));
    }
}
