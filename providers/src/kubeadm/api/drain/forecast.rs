//! Predicts what the turn of a node does to apps, from the rules that its drain will follow.
//!
//! Each prediction is a lower bound that holds wherever the successors are scheduled. So it depends
//! neither on the order of the turns, nor on how many of them run at once.

use std::collections::{BTreeSet, HashSet};

use quorate_engine::provider::machines::{AppForecast, AppMargin, AppOutage, OutageCause};

use super::allowance::{Afterward, Count, Draining, max_unavailable};
use super::app::{App, Apps, PinnedBy, Replica};

/// The turn of one node, among the others of its run.
pub(crate) struct Outlook<'a> {
    pub apps: &'a Apps,
    pub draining: &'a Draining,
    /// The nodes that may get a turn in this run.
    pub disrupted: BTreeSet<&'a str>,
    /// The nodes that the run removes.
    pub leaving: &'a BTreeSet<String>,
}

/// The fewest pods that a turn leaves a healthy app, and why that may be none.
struct Floor {
    pods: usize,
    cause: OutageCause,
}

impl Outlook<'_> {
    /// Returns the forecast for a node that is drained.
    pub fn with_drain(&self) -> AppForecast {
        self.forecast(|name, app| self.floor(name, app))
    }

    /// Returns the forecast for a node whose pods just stop. Nothing counts the other pods of their
    /// apps first, and an earlier drain may have moved those to this node.
    pub fn without_drain(&self) -> AppForecast {
        self.forecast(|_, app| {
            let is_stranded = pods(app).all(|pod| self.is_stranded(pod));
            let cause = if is_stranded { OutageCause::Stranded } else { OutageCause::NotDrained };
            Floor { pods: 0, cause }
        })
    }

    fn forecast(&self, floor_of: impl Fn(&str, &App) -> Floor) -> AppForecast {
        let mut forecast = AppForecast::default();
        let mut margins = Vec::new();
        for (name, app) in self.affected() {
            let floor = floor_of(name, app);
            if floor.pods == 0 {
                forecast.down.push(AppOutage { app: name.clone(), cause: floor.cause });
            }
            // An app that is down already would hide those that the turn endangers.
            let ready = pods(app).filter(|pod| pod.is_ready()).count();
            if ready > 0 {
                let total = pods(app).count();
                margins.push(AppMargin { up: floor.pods.min(ready), total, app: name.clone() });
            }
        }
        for (name, _) in self.apps.iter().filter(|(_, app)| app.failure.is_some()) {
            forecast.down.push(AppOutage { app: name.clone(), cause: OutageCause::Uncounted });
        }
        forecast.least_margin = margins.into_iter().min();
        forecast
    }

    /// Returns the apps that have a pod on the node, or one that waits for it.
    fn affected(&self) -> impl Iterator<Item = (&String, &App)> {
        let node = &self.draining.node;
        let is_here = move |pod: &Replica| pod.is_on(node) || pod.is_pinned_to(node);
        self.apps.iter().filter(move |(_, app)| pods(app).any(is_here))
    }

    fn floor(&self, name: &str, app: &App) -> Floor {
        let node = &self.draining.node;
        let total = pods(app).count();
        let lasting = total - pods(app).filter(|pod| self.is_stranded(pod)).count();
        if lasting == 0 {
            return Floor { pods: 0, cause: OutageCause::Stranded };
        }
        // Their successors may come right back, and then stop with the node.
        if total > 1 && pods(app).all(|pod| pod.is_on(node) && pod.tolerates_cordon) {
            return Floor { pods: 0, cause: OutageCause::ToleratesCordon };
        }
        let pinned: Vec<&Replica> = pods(app).filter(|pod| pod.is_pinned_to(node)).collect();
        let mut cause = match pinned.first().and_then(|pod| pod.pin.as_ref()) {
            Some(pin) if pin.by == PinnedBy::LocalVolume => OutageCause::LocalVolume,
            Some(_) => OutageCause::NodeSelector,
            None => OutageCause::OneReplica,
        };
        let left = if let Some(budget) = &app.budget {
            if total > pinned.len().max(1) {
                cause = OutageCause::BudgetAllows;
            }
            total.saturating_sub(budget.max_unavailable)
        } else if self.draining.given_up.contains(name) {
            cause = OutageCause::GivenUp;
            0
        } else if self.draining.afterward == Afterward::Removal {
            lasting - max_unavailable(lasting)
        } else {
            total - max_unavailable(total).max(pinned.len())
        };
        Floor { pods: left.max(self.untouched(app)), cause }
    }

    /// Returns true if a pod can only run on a node that is gone after the run.
    fn is_stranded(&self, pod: &Replica) -> bool {
        if self.draining.afterward != Afterward::Removal {
            return false;
        }
        let loses_its_node = pod.pin.as_ref().is_some_and(|pin| self.leaving.contains(&pin.node));
        loses_its_node || pod.awaits_its_node()
    }

    /// Returns the number of ready pods on nodes that get no turn.
    fn untouched(&self, app: &App) -> usize {
        let nodes = pods(app).filter(|pod| pod.is_ready()).filter_map(|pod| pod.node.as_deref());
        nodes.filter(|node| !self.disrupted.contains(node)).count()
    }

    /// Describes each app without a budget that would keep the drain waiting now.
    pub fn holds(&self) -> Vec<String> {
        let mut holds = Vec::new();
        for (name, app) in self.affected() {
            if app.budget.is_some() || self.draining.given_up.contains(name) {
                continue;
            }
            let count = Count::of(app, self.draining, &HashSet::new());
            let hold = count.hold(name, |pod| pod.is_on(&self.draining.node));
            holds.extend(hold.map(|hold| hold.why));
        }
        holds
    }

    /// Names the budgets and the apps that let the drain finish only if another node takes pods.
    pub fn needing_room(&self) -> Vec<String> {
        let mut names = Vec::new();
        for (name, app) in self.affected() {
            let here = || pods(app).filter(|pod| pod.is_ready() && pod.is_on(&self.draining.node));
            match &app.budget {
                Some(budget) if here().count() > budget.allowed_now => {
                    names.push(format!("the disruption budget {}/{}", app.namespace, budget.name));
                }
                Some(_) => {}
                None if self.draining.given_up.contains(name) => {}
                None if here().all(|pod| pod.pin.is_some()) => {}
                None if here().count() > max_unavailable(pods(app).count()) => {
                    names.push(name.clone());
                }
                None => {}
            }
        }
        names
    }

    /// Returns the apps to wait for after the uncordon. A pod that is broken already is not waited
    /// for, or it would stop every run.
    pub fn with_pinned_pods(&self) -> impl Iterator<Item = (&String, &App)> {
        self.affected().filter(|(_, app)| {
            let mut pinned = pods(app).filter(|pod| pod.is_pinned_to(&self.draining.node));
            pinned.next().is_some_and(Replica::is_ready) && pinned.all(Replica::is_ready)
        })
    }
}

impl App {
    /// Returns true if some of its pods are not ready.
    pub(crate) fn is_degraded(&self) -> bool {
        self.pods.iter().any(|pod| !pod.is_ready())
    }
}

fn pods(app: &App) -> impl Iterator<Item = &Replica> {
    app.pods.iter().filter(|pod| !pod.is_terminating())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::allowance::tests::{app, draining};
    use super::super::budget::Budget;
    use super::*;

    /// Returns the forecast for `w0`, in a run that also has `w1`.
    fn forecast(app: App, afterward: Afterward) -> AppForecast {
        let outlook = Outlook {
            apps: &[("web".to_owned(), app)].into(),
            draining: &draining(afterward),
            disrupted: ["w0", "w1"].into(),
            leaving: &["w0".to_owned()].into(),
        };
        outlook.with_drain()
    }

    fn cause(forecast: &AppForecast) -> Option<OutageCause> {
        forecast.down.first().map(|outage| outage.cause)
    }

    #[test]
    fn app_is_named_if_the_rules_can_leave_it_no_pod() {
        use Afterward::{Removal, Uncordon};
        for (pods, afterward, expected, up) in [
            ("w0", Uncordon, Some(OutageCause::OneReplica), Some(0)),
            ("w1", Uncordon, None, None),
            ("w0 w0", Uncordon, None, Some(1)),
            ("w0 w1 w1 w1 w2 w2 w2 w2", Uncordon, None, Some(6)),
            ("w0:starting w1:starting", Uncordon, None, None),
            ("w0:pinned=w0 w0:pinned=w0", Uncordon, Some(OutageCause::LocalVolume), Some(0)),
            ("w0:pinned=w0 w1:pinned=w1", Uncordon, None, Some(1)),
            ("w0:tolerant w0:tolerant", Uncordon, Some(OutageCause::ToleratesCordon), Some(0)),
            ("w0:pinned=w0", Removal, Some(OutageCause::Stranded), Some(0)),
            ("w0:pinned=w0 -:pinned=w9", Removal, Some(OutageCause::Stranded), Some(0)),
            ("w0:pinned=w0 w2:pinned=w2", Removal, None, Some(1)),
        ] {
            let forecast = forecast(app(pods), afterward);
            assert_eq!(cause(&forecast), expected, "{pods}");
            assert_eq!(forecast.least_margin.map(|margin| margin.up), up, "{pods}");
        }
    }

    #[test]
    fn budget_that_keeps_no_pod_is_named_unless_a_pod_is_out_of_reach() {
        for (pods, desired, expected) in
            [("w0 w1", 0, Some(OutageCause::BudgetAllows)), ("w0 w2", 0, None), ("w0 w1", 1, None)]
        {
            let status = json!({ "expectedPods": 2, "desiredHealthy": desired });
            let budget = Some(Budget::of(&json!({ "status": status })));
            let forecast = forecast(App { budget, ..app(pods) }, Afterward::Uncordon);
            assert_eq!(cause(&forecast), expected, "{pods} {desired}");
        }
    }
}
