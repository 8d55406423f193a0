//! Chooses the pods of a node that may be evicted now. Each poll of a drain counts anew.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Mutex, PoisonError};

use quorate_engine::world::join_all;

use super::allowance::{Count, Draining, Hold};
use super::app::{Apps, Controller, Replica};
use super::census;
use super::cordon::Obstacle;
use super::pods::{EvictedPod, Pods};
use super::server::ApiServer;

/// The UIDs of the pods that the drains of this run have decided to evict.
///
/// Two drains can list the pods of one app at the same moment, even through different API servers,
/// and both would find it whole. So each decides under this lock, and takes the pods that the
/// others have claimed for gone.
pub type Claims = Mutex<HashSet<String>>;

/// The pods that must still leave a node, with their apps.
pub(super) struct Evictions<'a> {
    draining: &'a Draining,
    /// The pods that wait for no count: they have a budget or no app, or the app was given up.
    uncounted: Vec<&'a EvictedPod>,
    /// The others, by their UIDs.
    counted: BTreeMap<&'a str, &'a EvictedPod>,
    /// The apps of those.
    apps: Apps,
}

/// What to read in one namespace.
#[derive(Default)]
struct Wanted {
    apps: BTreeSet<String>,
    controllers: BTreeSet<Controller>,
}

impl<'a> Evictions<'a> {
    pub async fn read(
        api: &impl ApiServer,
        draining: &'a Draining,
        pods: &'a Pods,
    ) -> Evictions<'a> {
        let mut uncounted = Vec::new();
        let mut counted = BTreeMap::new();
        let mut namespaces: BTreeMap<&str, Wanted> = BTreeMap::new();
        for pod in pods.to_evict.iter().filter(|pod| !pod.is_terminating) {
            match &pod.app {
                Some(app) if pod.budget.is_none() && !draining.given_up.contains(app) => {
                    let wanted = namespaces.entry(&pod.namespace).or_default();
                    wanted.apps.insert(app.clone());
                    wanted.controllers.extend(pod.controller.clone());
                    counted.insert(pod.uid.as_str(), pod);
                }
                _ => uncounted.push(pod),
            }
        }
        let mut reads = Vec::new();
        for (namespace, wanted) in &namespaces {
            reads.push(census::apps(api, namespace, &wanted.apps, &wanted.controllers, &[]));
        }
        let apps = join_all(reads).await.into_iter().flatten().collect();
        Evictions { draining, uncounted, counted, apps }
    }

    /// Returns the pods to evict now, and tells the other drains about them.
    pub fn claim(&self, claims: &Claims) -> Vec<&'a EvictedPod> {
        let mut claimed = claims.lock().unwrap_or_else(PoisonError::into_inner);
        // If one of these is claimed, its eviction has failed, and needs a new count.
        for uid in self.counted.keys() {
            claimed.remove(*uid);
        }
        let mut chosen = self.uncounted.clone();
        for app in self.apps.values() {
            let count = Count::of(app, self.draining, &claimed);
            for pod in count.evictable(|pod| self.must_leave(pod)) {
                claimed.insert(pod.uid.clone());
                chosen.extend(self.counted.get(pod.uid.as_str()));
            }
        }
        chosen
    }

    /// Returns the apps that allow no eviction now, by their names.
    pub fn holds(&self) -> BTreeMap<String, Hold> {
        let mut holds = BTreeMap::new();
        for (name, app) in &self.apps {
            let hold = match &app.failure {
                None => Count::of(app, self.draining, &HashSet::new())
                    .hold(name, |pod| self.must_leave(pod)),
                Some(why) => Some(Hold {
                    obstacle: Obstacle::Uncounted,
                    why: format!("{name} cannot be counted: {why}"),
                }),
            };
            holds.extend(hold.map(|hold| (name.clone(), hold)));
        }
        holds
    }

    fn must_leave(&self, pod: &Replica) -> bool {
        self.counted.contains_key(pod.uid.as_str())
    }
}

/// Withdraws the claims on the pods that a drain has left running.
pub(super) fn release(claims: &Claims, pods: &Pods) {
    let mut claimed = claims.lock().unwrap_or_else(PoisonError::into_inner);
    for pod in pods.to_evict.iter().filter(|pod| !pod.is_terminating) {
        claimed.remove(&pod.uid);
    }
}
