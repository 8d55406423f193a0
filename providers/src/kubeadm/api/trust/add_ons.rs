//! Restarts kube-proxy, CoreDNS and the pod network, so that they read the current CAs.
//!
//! Each add-on loses one pod at a time. `kubectl rollout restart` would not do: it changes the
//! objects that kubeadm and the manifests own, and it waits for ever for a node that is off.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, Op, Reply, Retry, Step, WorldError};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};

use super::pods::{CaHistory, Pod};
use super::{TrustQuery, with_key_files};
use crate::kubeadm::api::add_ons::{DaemonSet, SYSTEM_NAMESPACE};
use crate::kubeadm::api::drain;
use crate::kubeadm::api::request::{self, NodeRequest};

/// The time for one pod to end, and for its successor to become ready.
const LIMIT: Duration = Duration::from_secs(300);

/// The condition of [`AddOnRestart::step`].
#[derive(Serialize, Deserialize)]
pub(crate) struct AddOnsRestarted;

/// The request that evicts the pods whose turn has come.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AddOnRestart {
    /// The DaemonSets of the pod network.
    pub pod_network: Vec<DaemonSet>,
    /// The nodes whose pods are left alone, because their hosts are unreachable or excluded.
    pub skipped_nodes: BTreeSet<String>,
}

impl NodeRequest for AddOnRestart {
    const NAME: &str = "RestartAddOns";
}

/// How far a restart has come.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The number of pods that are yet to be evicted.
    outdated: usize,
    /// What keeps an add-on from losing its next pod, or from being done.
    obstacle: Option<String>,
    /// The namespace, the name and the UID of each pod whose turn has come.
    next: Vec<[String; 3]>,
}

impl AddOnRestart {
    pub fn step(&self, via: &Host) -> Step {
        let what = "restart the pods of kube-proxy, CoreDNS and the pod network one at a time";
        let call = request::call(self, what.to_owned());
        let wait = Op::Await {
            condition: AddOnsRestarted.into(),
            what: "all have the current CAs".to_owned(),
            asks: vec![request::ask(via, &TrustQuery::AddOns(self.clone()))],
            progress: Vec::new(),
            limit: LIMIT,
            retry: Some(Box::new(Retry { call, at_limit: None, undo: None })),
        };
        Step::on(via, wait)
    }

    /// Returns the namespace and the owner of the pods of each add-on.
    fn add_ons(&self) -> Vec<(String, String)> {
        let daemon_sets = self.pod_network.iter().cloned().chain([DaemonSet::kube_proxy()]);
        let daemon_sets = daemon_sets.map(|it| (it.namespace, format!("daemonset/{}", it.name)));
        daemon_sets.chain([(SYSTEM_NAMESPACE.into(), "deployment/coredns".into())]).collect()
    }

    pub(super) async fn progress(&self, caller: &Caller) -> Result<Progress, String> {
        let history = CaHistory::read(caller).await?;
        let mut pods = Vec::new();
        for namespace in BTreeSet::from_iter(self.add_ons().into_iter().map(|(it, _)| it)) {
            pods.extend(Pod::list(caller, &format!("/api/v1/namespaces/{namespace}/pods")).await?);
        }
        Ok(self.judge(&history, &pods))
    }

    fn judge(&self, history: &CaHistory, pods: &[Pod]) -> Progress {
        let is_skipped =
            |pod: &Pod| pod.node.as_ref().is_some_and(|node| self.skipped_nodes.contains(node));
        let mut progress = Progress::default();
        for (namespace, owner) in self.add_ons() {
            let own = pods.iter().filter(|pod| {
                let is_own = pod.namespace == namespace && pod.owner.as_ref() == Some(&owner);
                is_own && history.is_on(pod) && !is_skipped(pod)
            });
            progress.add(history, &own.collect::<Vec<_>>());
        }
        progress
    }

    pub async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        self.evict_next(caller).await.map(|()| Reply::Done).map_err(|why| {
            let detail = format!("Some add-ons may not have the current CAs: {why}.");
            let help = help!("To go on, run: {}", Quorate::Apply.scope(Scope::SameRun));
            error::world("Cannot restart the add-ons", detail, help)
        })
    }

    async fn evict_next(&self, caller: &Caller) -> Result<(), String> {
        let caller = &with_key_files(caller).await?;
        for [namespace, name, uid] in self.progress(caller).await?.next {
            drain::evict(caller, &namespace, &name, &uid).await?;
        }
        Ok(())
    }
}

impl Progress {
    /// Adds the pods of one add-on.
    fn add(&mut self, history: &CaHistory, pods: &[&Pod]) {
        let Some(Pod { namespace, .. }) = pods.first() else { return };
        let outdated = pods.iter().filter(|pod| !pod.is_terminating && history.is_outdated(pod));
        // One that is not ready goes first, because that takes nothing away.
        let next = outdated.clone().min_by_key(|pod| pod.is_ready);
        self.outdated += outdated.count();
        // A pod that starts now would get the earlier CAs again.
        let Some(&changed) = history.current_since.get(namespace) else {
            self.obstacle = Some(format!("kube-root-ca.crt in {namespace} lacks the CAs"));
            return;
        };
        // A pod that was down before the CAs changed says nothing about them.
        let is_busy = |pod: &&&Pod| pod.is_terminating || (!pod.is_ready && pod.created > changed);
        if let Some(Pod { name, is_terminating, .. }) = pods.iter().find(is_busy) {
            let state = if *is_terminating { "has not terminated" } else { "is not ready" };
            self.obstacle = Some(format!("the pod {namespace}/{name} {state}"));
            return;
        }
        self.next.extend(next.map(|pod| [&pod.namespace, &pod.name, &pod.uid].map(String::clone)));
    }
}

/// Evaluates [`AddOnRestart::step`].
pub(crate) fn status(replies: &[Reply]) -> WaitStatus {
    let Progress { outdated, obstacle, next } = match drain::decode(replies.first()) {
        Ok(progress) => progress,
        Err(why) => return WaitStatus::Failing(format!("the pods cannot be listed: {why}")),
    };
    let not_evicted = |[namespace, name, _]: &[String; 3]| {
        format!("the pod {namespace}/{name} has not been evicted")
    };
    let Some(why) = obstacle.or_else(|| next.first().map(not_evicted)) else {
        return WaitStatus::Met;
    };
    let advice = help!(
        "Check the pod with `kubectl describe pod`, and `kubectl get pdb --all-namespaces`. If its \
         worker is broken, -exclude leaves that out. To go on, run: {}",
        Quorate::Apply.scope(Scope::SameRun)
    );
    let why = format!("{why} ({outdated} more to restart)");
    let status = WaitStatus::Advised(Box::new(WaitStatus::Pending(why)), advice);
    WaitStatus::Remaining(outdated, Box::new(status))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGED: i64 = 1000;

    /// Makes a pod of kube-proxy from words such as `a old ready`. The first is its node.
    fn pod(words: &str) -> Pod {
        let node = words.split(' ').next().unwrap();
        let created = if words.contains("old") { CHANGED - 100 } else { CHANGED + 1 };
        Pod {
            namespace: SYSTEM_NAMESPACE.into(),
            name: node.into(),
            uid: String::new(),
            node: Some(node.into()),
            owner: Some("daemonset/kube-proxy".into()),
            created,
            running_since: (!words.contains("crashing")).then_some(created),
            is_ready: words.contains("ready"),
            is_terminating: words.contains("terminating"),
        }
    }

    #[test]
    fn add_on_loses_one_pod_at_a_time_and_waits_for_no_node_that_is_off() {
        let history = CaHistory {
            current_since: [(SYSTEM_NAMESPACE.into(), CHANGED)].into(),
            nodes_that_are_on: ["a", "b", "excluded"].map(String::from).into(),
        };
        let restart =
            AddOnRestart { pod_network: Vec::new(), skipped_nodes: ["excluded".into()].into() };
        for (pods, next, waits) in [
            (["a old ready", "b old ready"], Some("a"), false),
            (["a old ready", "b old"], Some("b"), false),
            (["a old terminating", "b old ready"], None, true),
            (["a new", "b old ready"], None, true),
            (["a new ready", "b old ready"], Some("b"), false),
            (["a new ready", "b new"], None, true),
            (["a new ready", "b old crashing"], None, false),
            (["a new ready", "off old terminating"], None, false),
            (["a new ready", "excluded old ready"], None, false),
        ] {
            let progress = restart.judge(&history, &pods.map(pod));
            let evicted: Vec<&str> = progress.next.iter().map(|[_, name, _]| &**name).collect();
            assert_eq!(evicted, Vec::from_iter(next), "{pods:?}");
            assert_eq!(progress.obstacle.is_some(), waits, "{pods:?}");
        }
    }

    #[test]
    fn no_pod_is_evicted_before_its_namespace_has_the_cas() {
        let history = CaHistory { nodes_that_are_on: ["a".into()].into(), ..CaHistory::default() };
        let restart = AddOnRestart { pod_network: Vec::new(), skipped_nodes: BTreeSet::new() };
        let progress = restart.judge(&history, &[pod("a old ready")]);
        assert!(progress.next.is_empty() && progress.obstacle.is_some(), "{progress:?}");
    }
}
