//! Says which apps the turns of a Kubernetes cluster take down, and why.

use std::collections::BTreeMap;

use quorate_engine::provider::machines::{AppOutage, Disruption, Drain, NoDrain, OutageCause};
use serde::Serialize;

use super::groups::grouped;
use crate::wording::text::some_of;

const NONE_DOWN: &str =
    "None for the apps that exist now: a drain waits until each can spare a pod";
const UNKNOWN: &str = "Unknown for apps, because this plan has not read their pods. An app with \
    one replica is down while a drain moves its pod";

/// What some turns do to apps.
#[derive(Default, Serialize)]
pub(super) struct AppDowntime {
    /// Each app that may go down, with the gravest of its causes.
    down: Vec<AppOutage>,
    /// False if pods stop that the plan has not read, as in an offline plan.
    is_known: bool,
    #[serde(skip)]
    has_drains: bool,
    /// True if a node stops without a drain. An earlier drain may have moved any app there.
    #[serde(skip)]
    skips_drains: bool,
}

impl AppDowntime {
    pub fn of(turns: &[Disruption]) -> AppDowntime {
        let mut causes: BTreeMap<&String, OutageCause> = BTreeMap::new();
        let forecasts = turns.iter().filter_map(|turn| turn.apps.as_ref());
        for AppOutage { app, cause } in forecasts.flat_map(|forecast| &forecast.down) {
            let gravest = causes.entry(app).or_insert(*cause);
            *gravest = (*gravest).min(*cause);
        }
        let mut down: Vec<AppOutage> =
            causes.into_iter().map(|(app, cause)| AppOutage { app: app.clone(), cause }).collect();
        down.sort_by_key(|outage| outage.cause);
        AppDowntime {
            down,
            is_known: turns.iter().filter(|turn| stops_pods(turn)).all(|turn| turn.apps.is_some()),
            has_drains: turns.iter().any(|turn| matches!(turn.drain, Drain::Planned { .. })),
            skips_drains: turns.iter().any(stops_pods_without_drain),
        }
    }

    /// Returns a sentence for each cause, with the first of its apps.
    pub fn outages(&self) -> Vec<String> {
        let by_cause = grouped(self.down.iter().map(|outage| (outage.cause, &outage.app)));
        let sentence = |(cause, apps)| format!("{}: {}", describe(cause), some_of(apps));
        by_cause.into_iter().map(sentence).collect()
    }

    /// Returns true if a drain moves pods that the plan has not read.
    pub fn is_unknown(&self) -> bool {
        self.has_drains && !self.is_known
    }

    /// Returns its lines in the field `Downtime`.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = self.outages();
        if self.is_unknown() {
            lines.push(UNKNOWN.to_owned());
        } else if self.has_drains && lines.is_empty() && !self.skips_drains {
            lines.push(NONE_DOWN.to_owned());
        }
        lines
    }
}

fn stops_pods(turn: &Disruption) -> bool {
    matches!(turn.drain, Drain::Planned { .. }) || stops_pods_without_drain(turn)
}

/// A node that is lost or not registered has no pods that still serve.
pub(super) fn stops_pods_without_drain(turn: &Disruption) -> bool {
    matches!(turn.drain, Drain::Skipped(NoDrain::OnlySchedulable | NoDrain::NoApiServer))
}

fn describe(cause: OutageCause) -> &'static str {
    match cause {
        OutageCause::Stranded => "Down for good, because it can only run on a node that leaves",
        OutageCause::NotDrained => "Down, because no other node is schedulable",
        OutageCause::GivenUp => "Down, because it has stopped a drain and is not waited for again",
        OutageCause::LocalVolume => "Down until its node is back, because of a local volume",
        OutageCause::NodeSelector => "Down until its node is back, because it selects that node",
        OutageCause::OneReplica => "Down while its one replica moves",
        OutageCause::ToleratesCordon => "May be down, because its pods tolerate the cordon",
        OutageCause::BudgetAllows => "May be down, because its disruption budget allows that",
        OutageCause::Uncounted => "May be down, because its pods could not be listed",
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::provider::machines::{AppForecast, MachineAction};

    use super::*;

    fn turn(down: Option<Vec<(String, OutageCause)>>) -> Disruption {
        let forecast = |down: Vec<(String, OutageCause)>| AppForecast {
            down: down.into_iter().map(|(app, cause)| AppOutage { app, cause }).collect(),
            least_margin: None,
        };
        Disruption {
            drain: Drain::Planned { pods: Some(1), blockers: Vec::new() },
            apps: down.map(forecast),
            ..Disruption::new("w0", MachineAction::Reboot)
        }
    }

    #[test]
    fn no_downtime_is_promised_only_if_all_pods_were_read() {
        let known = turn(Some(Vec::new()));
        assert_eq!(AppDowntime::of(std::slice::from_ref(&known)).lines(), [NONE_DOWN]);
        assert_eq!(AppDowntime::of(&[known, turn(None)]).lines(), [UNKNOWN]);
    }

    #[test]
    fn app_is_named_once_and_only_the_text_is_cut() {
        let many = (0..9).map(|number| (format!("a{number}"), OutageCause::OneReplica));
        let stranded = vec![("a0".to_owned(), OutageCause::Stranded)];
        let downtime = AppDowntime::of(&[turn(Some(many.collect())), turn(Some(stranded))]);
        let expected = [
            "Down for good, because it can only run on a node that leaves: a0",
            "Down while its one replica moves: a1, a2, a3, a4, a5, a6, a7 and 1 more",
        ];
        assert_eq!(downtime.lines(), expected);
        assert_eq!(serde_json::json!(downtime)["down"].as_array().map(Vec::len), Some(9));
    }
}
