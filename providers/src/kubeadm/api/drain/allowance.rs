//! The budget that Quorate assumes for an app without one: at most a quarter of its pods, and at
//! least one, may be unavailable.

use std::collections::{BTreeSet, HashSet};

use serde::{Deserialize, Serialize};

use super::app::{App, PodState, Replica};
use super::cordon::Obstacle;

/// The drain of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Draining {
    /// The name of its Node object.
    pub node: String,
    /// What becomes of the node.
    pub afterward: Afterward,
    /// The apps that have stopped an earlier drain. The plan has said that they go down.
    pub given_up: BTreeSet<String>,
}

/// What follows a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Afterward {
    /// The node takes pods again.
    Uncordon,
    /// The node leaves the cluster.
    Removal,
}

/// Why the next eviction of an app has to wait.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Hold {
    pub obstacle: Obstacle,
    /// A clause that begins with the name of the app.
    pub why: String,
}

/// Returns how many pods of an app of this size may be unavailable.
pub(super) fn max_unavailable(total: usize) -> usize {
    (total / 4).max(1)
}

/// The pods of an app at one moment, as a drain sees them.
pub(super) struct Count<'a> {
    draining: &'a Draining,
    /// The pods that are not on their way out.
    pods: Vec<&'a Replica>,
    /// The number of pods that have been evicted, and have no successor yet.
    missing: usize,
    /// True if another drain has decided on an eviction that the list of pods does not show yet.
    is_outdated: bool,
}

impl<'a> Count<'a> {
    /// `claimed` has the UIDs of the pods that other drains evict.
    pub fn of(app: &'a App, draining: &'a Draining, claimed: &HashSet<String>) -> Count<'a> {
        let (leaving, mut pods): (Vec<&Replica>, Vec<&Replica>) =
            app.pods.iter().partition(|pod| pod.is_terminating() || claimed.contains(&pod.uid));
        let just_claimed = leaving.iter().filter(|pod| !pod.is_terminating()).count();

        // An evicted pod can be gone before its successor exists, as while the controller manager
        // restarts. Its controller then still believes to have it. One that has noticed, and
        // recreates nothing, believes in no more pods than there are.
        let mut missing = 0;
        for (controller, believed) in &app.believed {
            let existing = pods.iter().filter(|pod| pod.controller == *controller).count();
            missing += believed.saturating_sub(existing);
        }
        // Of any other controller, it is not known whether it has replaced a pod that leaves.
        missing += leaving.iter().filter(|pod| !app.believed.contains_key(&pod.controller)).count();

        // The node of such a pod may be one that has just been removed.
        if draining.afterward == Afterward::Removal {
            pods.retain(|pod| !pod.awaits_its_node());
        }
        Count { draining, pods, missing: missing.max(just_claimed), is_outdated: just_claimed > 0 }
    }

    pub fn total(&self) -> usize {
        self.pods.len() + self.missing
    }

    pub fn ready(&self) -> usize {
        self.pods.iter().filter(|pod| pod.is_ready()).count()
    }

    /// Returns the pods that may be evicted now, among those that `must_leave`.
    pub fn evictable(&self, must_leave: impl Fn(&Replica) -> bool) -> Vec<&'a Replica> {
        let candidates = self.pods.iter().copied().filter(|pod| must_leave(pod));
        let (ready, unready): (Vec<&Replica>, Vec<&Replica>) =
            candidates.partition(|pod| pod.is_ready());
        let (pinned, movable): (Vec<&Replica>, Vec<&Replica>) =
            ready.into_iter().partition(|pod| pod.pin.is_some());

        // A pod that does not serve costs nothing, so an app that is down holds up no drain. But
        // if the list is outdated, it may be ready by now, and the other drain may rely on it.
        let mut evictable = if self.is_outdated { Vec::new() } else { unready };

        let unavailable = self.total() - self.ready();
        let room = max_unavailable(self.total()).saturating_sub(unavailable);
        evictable.extend(movable.iter().take(room));

        // Pinned pods go last and together, because none of them comes back before the uncordon.
        let all_fit = movable.len() + pinned.len() <= room;
        let node = &self.draining.node;
        let also_pinned = self.pods.iter().filter(|pod| !pod.is_ready() && pod.is_pinned_to(node));
        let is_wait_futile = movable.is_empty() && unavailable == also_pinned.count();
        if all_fit || is_wait_futile {
            evictable.extend(pinned);
        }
        evictable
    }

    /// Says what the app `name` waits for, if none of its pods that `must_leave` may be evicted.
    pub fn hold(&self, name: &str, must_leave: impl Fn(&Replica) -> bool) -> Option<Hold> {
        if !self.pods.iter().any(|pod| must_leave(pod)) || !self.evictable(must_leave).is_empty() {
            return None;
        }
        let mut pods = self.pods.iter();
        let (obstacle, problem) =
            match pods.find(|pod| matches!(pod.state, PodState::Unschedulable(_))) {
                Some(pod) => (Obstacle::Unschedulable, pod.problem()),
                None => (Obstacle::NotReady, self.pods.iter().find_map(|pod| pod.problem())),
            };
        let problem = problem.unwrap_or_else(|| "an evicted pod has no successor yet".to_owned());
        let (ready, total) = (self.ready(), self.total());
        let why = format!("{name} has only {ready} of {total} pods ready, because {problem}");
        Some(Hold { obstacle, why })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::app::{Pin, PinnedBy};
    use super::*;

    /// Returns an app with a pod for each word, such as `w0`, `w1:starting` or `-:pinned=w0`. The
    /// UID of a pod is its position.
    pub fn app(pods: &str) -> App {
        let pod = |(position, word): (usize, &str)| {
            let node = word.split(':').next().filter(|node| *node != "-");
            let state = match node {
                None => PodState::Unschedulable("no node".to_owned()),
                Some(_) if word.contains(":starting") => PodState::NotReady("starts".to_owned()),
                Some(_) if word.contains(":terminating") => PodState::Terminating,
                Some(_) => PodState::Ready,
            };
            let pin = |node: &str| Pin { node: node.to_owned(), by: PinnedBy::LocalVolume };
            Replica {
                name: format!("web-{position}"),
                uid: position.to_string(),
                controller: "web".to_owned(),
                node: node.map(str::to_owned),
                state,
                pin: word.split_once(":pinned=").map(|(_, node)| pin(node)),
                tolerates_cordon: word.contains(":tolerant"),
            }
        };
        App { pods: pods.split(' ').enumerate().map(pod).collect(), ..App::default() }
    }

    pub fn draining(afterward: Afterward) -> Draining {
        Draining { node: "w0".to_owned(), afterward, given_up: BTreeSet::new() }
    }

    fn evicted(app: &App, afterward: Afterward, claimed: &[&str]) -> String {
        let draining = draining(afterward);
        let claimed = claimed.iter().map(ToString::to_string).collect();
        let pods = Count::of(app, &draining, &claimed).evictable(|pod| pod.is_on("w0"));
        pods.iter().map(|pod| pod.uid.as_str()).collect()
    }

    #[test]
    fn quarter_of_the_pods_and_at_least_one_may_be_unavailable() {
        for (pods, expected) in [
            ("w0", "0"),
            ("w0 w0", "0"),
            ("w0 w1:starting", ""),
            ("w0 w1:terminating", ""),
            ("w0 -", ""),
            ("w0 w0 w0 w0 w1 w1 w1", "0"),
            ("w0 w0 w0 w0 w1 w1 w1 w1", "01"),
            ("w0 w0 w0 w0 w1 w1 w1 w1:starting", "0"),
            ("w0:starting w0:starting", "01"),
            ("w0 w0:starting", "1"),
            ("w0:pinned=w0 w0:pinned=w0", "01"),
            ("w0:pinned=w0 w0", "1"),
            ("w0:pinned=w0 w1:starting", ""),
            ("w0:pinned=w0 -:pinned=w0", "0"),
            ("w0:pinned=w0 -:pinned=w1", ""),
        ] {
            assert_eq!(evicted(&app(pods), Afterward::Uncordon, &[]), expected, "{pods}");
        }
    }

    #[test]
    fn removal_does_not_wait_for_a_pod_without_its_node() {
        assert_eq!(evicted(&app("w0:pinned=w0 -:pinned=w1"), Afterward::Removal, &[]), "0");
    }

    #[test]
    fn pod_counts_as_missing_only_while_its_controller_believes_to_have_it() {
        for (pods, believed, expected) in
            [("w0", 2, ""), ("w0", 1, "0"), ("w0 w1 w1:terminating", 2, "0")]
        {
            let app = App { believed: [("web".to_owned(), believed)].into(), ..app(pods) };
            assert_eq!(evicted(&app, Afterward::Uncordon, &[]), expected, "{pods} {believed}");
        }
    }

    #[test]
    fn pod_that_another_drain_has_claimed_is_unavailable() {
        assert_eq!(evicted(&app("w0 w1"), Afterward::Uncordon, &["1"]), "");
        assert_eq!(evicted(&app("w0:starting w1"), Afterward::Uncordon, &["1"]), "");
    }
}
