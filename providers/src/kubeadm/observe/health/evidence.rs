//! What the runs of the kubelet or a component say about it. They are read as for a member.

use std::time::Duration;

use quorate_engine::world::{EndedRun, Ending, ProcessOf, Query, Runs};

use super::{PartReadiness, PartVerdict, UNTIL_REPORTS_ARE_CURRENT};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::KUBELET;
use crate::kubelet::failure_log::quotes;

/// A process that is older has got past the error that ended the last run. The slowest of these
/// errors is that of an API server without etcd, after about 30 seconds.
const UNTIL_ERROR_RECURS: Duration = Duration::from_secs(60);
/// The same for a kill, which may take a load that has yet to build up.
const UNTIL_KILL_RECURS: Duration = Duration::from_secs(300);
/// The seconds by which a process's start, as derived from its age, can be off.
const START_TOLERANCE: i64 = 3;

pub(crate) fn query_of_kubelet() -> Query {
    let process = ProcessOf::Executable("kubelet".to_owned());
    Query::Runs { unit: KUBELET.to_owned(), pod: None, process }
}

pub(crate) fn query_of(component: Component, node: &str) -> Query {
    let name = component.name();
    let process = ProcessOf::Executable(name.to_owned());
    Query::Runs { unit: KUBELET.to_owned(), pod: Some(format!("{name}-{node}")), process }
}

/// Adds what `runs` show to the verdict on a program that is not known to work.
pub(crate) fn explain(verdict: &mut PartVerdict, runs: &Runs) {
    if verdict.readiness == PartReadiness::Ready || verdict.cause.is_some() {
        return;
    }
    // The query has only timed out, which by itself proves nothing.
    if let Some(stall) = runs.process.and_then(|process| process.stall) {
        verdict.readiness =
            PartReadiness::NotReady(format!("its process {}", quotes::of_stall(stall)));
    }
    verdict.evidence = facts(runs);
}

/// Returns the evidence, most telling first.
pub(crate) fn facts(runs: &Runs) -> Vec<String> {
    let mut facts = Vec::new();
    // A unit in a crash loop alternates between the other states.
    if matches!(&*runs.unit_state, "inactive" | "failed") {
        facts.push(format!("{KUBELET} is {}", runs.unit_state));
    }
    if let Some(last) = unresolved_failure(runs) {
        let ending = format!("Its last run {}", quotes::of_ending(&last.ending));
        facts.push(match (&last.ending, quotes::of_kubernetes(&last.log)) {
            (Ending::Status(_), Some(error)) => format!("{ending}: {error}"),
            _ => ending,
        });
    }
    facts.extend(runs.kubelet_line.as_deref().map(quotes::of_kubelet));
    facts.extend(quotes::of_kubernetes(&runs.log).map(|error| format!("It logged: {error}")));
    facts
}

/// Returns the last run if it has failed, and the running process may yet fail in the same way. An
/// error that the operator has repaired would distract from a new fault.
fn unresolved_failure(runs: &Runs) -> Option<&EndedRun> {
    let last = runs.last.as_ref()?;
    let until_it_recurs = match last.ending {
        Ending::Clean => return None,
        Ending::Status(_) => UNTIL_ERROR_RECURS,
        _ => UNTIL_KILL_RECURS,
    };
    match runs.process {
        Some(process) if process.stall.is_some() => None,
        Some(process) if process.age > until_it_recurs => None,
        _ => Some(last),
    }
}

/// Returns true if a process has just started, and the API has no report from after that. The
/// report on its predecessor would let a change pass that has broken the node.
pub(crate) fn awaits_report(runs: &Runs, reported: Option<i64>, now: i64) -> bool {
    let Some(process) = runs.process else { return false };
    if process.age >= UNTIL_REPORTS_ARE_CURRENT {
        return false;
    }
    reported.is_none_or(|time| time + START_TOLERANCE < before(now, process.age))
}

/// Returns the Unix time that was `ago` before `now`.
pub(crate) fn before(now: i64, ago: Duration) -> i64 {
    now.saturating_sub_unsigned(ago.as_secs())
}

#[cfg(test)]
mod tests {
    use quorate_engine::world::{RunningProcess, Stall};

    use super::*;

    #[test]
    fn repaired_error_is_not_quoted_beside_a_new_fault() {
        let process = |age, stall| Some(RunningProcess { age: Duration::from_secs(age), stall });
        for (ending, process, is_quoted) in [
            (Ending::Status(1), None, true),
            (Ending::Status(1), process(20, None), true),
            (Ending::Status(1), process(90, None), false),
            (Ending::Status(1), process(20, Some(Stall::Suspended)), false),
            (Ending::OutOfMemory, process(90, None), true),
            (Ending::OutOfMemory, process(400, None), false),
            (Ending::Clean, None, false),
        ] {
            let last = Some(EndedRun { ending, ago: Duration::ZERO, log: Vec::new() });
            let runs = Runs { process, last, ..Runs::default() };
            assert_eq!(!facts(&runs).is_empty(), is_quoted, "{runs:?}");
        }
    }

    #[test]
    fn report_on_the_previous_process_does_not_count() {
        for (age, reported, awaits) in [
            (20, Some(900), true),
            (20, None, true),
            (20, Some(985), false),
            (70, Some(900), false),
        ] {
            let process = RunningProcess { age: Duration::from_secs(age), stall: None };
            let runs = Runs { process: Some(process), ..Runs::default() };
            assert_eq!(awaits_report(&runs, reported, 1000), awaits, "{age} {reported:?}");
        }
    }
}
