//! Says what an offline plan assumes, what it leaves unchecked, and how old its state is.

use std::time::UNIX_EPOCH;

use quorate_engine::plan::Assumptions;
use serde::Serialize;

use super::field::Field;
use crate::wording::text::{count, some_of};

/// The checks of a real plan that need a host or a download.
const NOT_CHECKED: [&str; 4] = [
    "Drift, the health of the members, and the leader, which changes last",
    "The hosts' software, ports, firewalls, disks and clocks",
    "Files, processes and earlier data on the hosts that the state does not have",
    "The size of the database, and whether releases and packages can be downloaded",
];

/// The part of a summary that only an offline plan has.
#[derive(Serialize)]
pub struct Offline {
    state_time: Option<String>,
    state_age_seconds: Option<i64>,
    assumed: Vec<String>,
    not_checked: Vec<String>,
    /// The assumptions in one line.
    #[serde(skip)]
    brief: String,
}

impl Offline {
    pub fn of(assumptions: &Assumptions) -> Offline {
        let Assumptions { now, recorded_at, new_hosts, withheld_variables } = assumptions;
        let mut assumed =
            vec!["The hosts are as the state records them, and the members are healthy".to_owned()];
        let mut brief = "It assumes healthy hosts without drift".to_owned();
        if !new_hosts.is_empty() {
            let names = some_of(new_hosts);
            assumed
                .push(format!("These are fresh machines with the same OS as the others: {names}"));
            brief += &format!(", and a fresh OS on {names}");
        }
        if !withheld_variables.is_empty() {
            let names = some_of(withheld_variables.iter().map(|name| format!("var.{name}")));
            assumed.push(format!("Unchanged, with every value that is made from it: {names}"));
            brief += &format!(", and no change of {names}");
        }
        let recorded = recorded_at.as_deref().and_then(unix_time);
        Offline {
            state_time: recorded_at.clone(),
            state_age_seconds: recorded.map(|recorded| now.saturating_sub(recorded).max(0)),
            assumed,
            not_checked: NOT_CHECKED.map(str::to_owned).into(),
            brief,
        }
    }

    /// Returns the two lines that precede a summary.
    pub fn field(&self) -> Field {
        let mut offline = "This preview has read no host, and cannot be applied".to_owned();
        if let Some(age) = self.state_age_seconds {
            offline += &format!(". The state is {} old", duration(age));
        }
        ("Offline", vec![offline, self.brief.clone()])
    }

    /// Returns all that there is to say, for a view that can collapse it.
    pub fn details(&self) -> [Field; 3] {
        let state = match (&self.state_time, self.state_age_seconds) {
            (Some(time), Some(age)) => format!("The state is {} old ({time})", duration(age)),
            _ => "The state is empty, or records no run".to_owned(),
        };
        let offline = "No host was contacted, so this plan cannot be applied".to_owned();
        [
            ("Offline", vec![offline, state]),
            ("Assumed", self.assumed.clone()),
            ("Not checked", self.not_checked.clone()),
        ]
    }
}

fn unix_time(rfc3339: &str) -> Option<i64> {
    let since = humantime::parse_rfc3339(rfc3339).ok()?.duration_since(UNIX_EPOCH).ok()?;
    i64::try_from(since.as_secs()).ok()
}

/// `5 minutes`, `30 hours`, `12 days`
fn duration(seconds: i64) -> String {
    let minutes = usize::try_from(seconds / 60).unwrap_or_default();
    match minutes {
        ..120 => count(minutes, "minute"),
        120..2880 => count(minutes / 60, "hour"),
        _ => count(minutes / 1440, "day"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_of_the_state_is_shown_in_a_suitable_unit() {
        const NEW_YEAR: i64 = 1_767_225_600;
        for (seconds, expected) in
            [(-5, "0 minutes"), (60, "1 minute"), (3 * 3600, "3 hours"), (40 * 86_400, "40 days")]
        {
            let recorded_at = Some("2026-01-01T00:00:00Z".to_owned());
            let now = NEW_YEAR + seconds;
            let offline = Offline::of(&Assumptions { now, recorded_at, ..Assumptions::default() });
            let [(_, lines), ..] = offline.details();
            assert_eq!(lines[1], format!("The state is {expected} old (2026-01-01T00:00:00Z)"));
        }
    }
}
