//! How many members or API servers are up during a step, and what that leaves.

use std::collections::BTreeMap;

use quorate_engine::quorum::{Cluster, majority};
use serde::Serialize;

use crate::wording::text::count;

/// The replicas of one service during a step.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Availability {
    /// The number that are up.
    pub up: usize,
    /// The number of voting members, or of control plane nodes.
    pub total: usize,
    /// The number of further failures that the service survives, or `None` if it is unavailable.
    pub tolerance: Option<usize>,
    /// The names of those that are down.
    pub down: Vec<String>,
    /// True if the machine that joins or leaves in this step is not among those that are counted.
    #[serde(skip)]
    pub counts_only_others: bool,
}

impl Availability {
    /// Counts the voters of an etcd cluster, of which the one named `stopped` is down too.
    pub(super) fn of_etcd(cluster: &Cluster, stopped: Option<&str>) -> Availability {
        let voters = cluster.members.iter().filter(|member| member.is_voter);
        let down = voters.filter(|member| !member.has_leader || Some(&*member.name) == stopped);
        let down = down.map(|member| member.name.to_string()).collect();
        Availability::new(cluster.voters(), cluster.quorum(), down)
    }

    /// Describes an etcd cluster whose voters are all up.
    pub fn of_healthy_etcd(voters: usize) -> Availability {
        Availability::new(voters, majority(voters), Vec::new())
    }

    /// Counts the API servers, given whether each one serves.
    pub(super) fn of_api_servers(serving: &BTreeMap<String, bool>) -> Availability {
        let down = serving.iter().filter(|(_, serves)| !**serves).map(|(name, _)| name.clone());
        Availability::new(serving.len(), 1, down.collect())
    }

    fn new(total: usize, needed: usize, down: Vec<String>) -> Availability {
        let up = total.saturating_sub(down.len());
        let tolerance = up.checked_sub(needed);
        Availability { up, total, tolerance, down, counts_only_others: false }
    }

    /// Says that the machine which joins or leaves is not counted. Without that, "3 of 3" beside a
    /// fourth machine reads like a mistake.
    pub(super) fn of_others(self) -> Availability {
        Availability { counts_only_others: true, ..self }
    }

    /// `2 of 3 members up`
    fn fraction(&self, noun: &str) -> String {
        let other = if self.counts_only_others { "other " } else { "" };
        format!("{} of {} up", self.up, count(self.total, &format!("{other}{noun}")))
    }

    /// `2 of 3 members up: another failure would stop etcd`
    pub fn describe_etcd(&self) -> String {
        let consequence = match self.tolerance {
            Some(spare @ 1..) if self.down.is_empty() => {
                format!("etcd survives {}", count(spare, "failure"))
            }
            Some(spare @ 1..) => format!("etcd survives {}", count(spare, "more failure")),
            _ => self.describe_risk("etcd"),
        };
        format!("{}: {consequence}", self.fraction("member"))
    }

    /// `2 of 3 API servers up`. It promises no number of failures, because a machine that fails may
    /// take an etcd member with it.
    pub fn describe_api_servers(&self) -> String {
        let up = self.fraction("API server");
        match self.tolerance {
            Some(1..) => up,
            _ => format!("{up}: {}", self.describe_risk("the API")),
        }
    }

    fn describe_risk(&self, service: &str) -> String {
        match self.tolerance {
            None => format!("{service} is unavailable"),
            Some(_) if self.down.is_empty() => format!("one failure would stop {service}"),
            Some(_) => format!("another failure would stop {service}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentence_says_what_the_next_failure_does() {
        for (total, down, expected) in [
            (3, 0, "3 of 3 members up: etcd survives 1 failure"),
            (3, 1, "2 of 3 members up: another failure would stop etcd"),
            (5, 1, "4 of 5 members up: etcd survives 1 more failure"),
            (2, 0, "2 of 2 members up: one failure would stop etcd"),
            (1, 1, "0 of 1 member up: etcd is unavailable"),
        ] {
            let etcd = Availability::new(total, total / 2 + 1, vec![String::new(); down]);
            assert_eq!(etcd.describe_etcd(), expected);
        }
    }
}
