//! Simulates apps: their controllers, the scheduler, and pods that take time to become ready.
//!
//! It records each moment at which a drain or a stop takes the last ready pod from an app.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::time::Instant;

/// The time between an eviction and the successor, in which the controller has noticed nothing.
const CONTROLLER_LAG: Duration = Duration::from_secs(5);
/// How long a pod stays on a node that does not report.
const TOLERATION: Duration = Duration::from_secs(60);

/// A StatefulSet in the namespace `default`.
#[derive(Clone, Debug)]
pub struct App {
    /// Its name.
    pub name: &'static str,
    /// The time that each new pod needs to become ready.
    pub start: Duration,
    /// The `minAvailable` of its disruption budget, if it has one.
    pub min_available: Option<usize>,
    /// Where its pods can run.
    pub placement: Placement,
}

/// What limits the nodes of an app's pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// Nothing.
    Anywhere,
    /// Each pod has a local volume on its first node.
    LocalVolume,
    /// No node has room for a pod but its first one, and no object says so.
    NoRoomElsewhere,
}

impl App {
    /// Returns an app without a budget, whose pods need 90 seconds.
    pub fn slow(name: &'static str) -> App {
        let start = Duration::from_secs(90);
        App { name, start, min_available: None, placement: Placement::Anywhere }
    }

    /// Returns the name under which a plan lists it.
    pub fn full_name(&self) -> String {
        format!("StatefulSet default/{}", self.name)
    }
}

/// All apps.
#[derive(Clone, Default)]
pub struct Apps {
    /// The full names of the apps that have lost their last ready pod to a step.
    pub outages: BTreeSet<String>,
    deployed: Vec<(App, Vec<Pod>)>,
}

/// One replica. Its successors have the same name.
#[derive(Clone)]
struct Pod {
    name: String,
    /// The number of its predecessors.
    generation: usize,
    first_node: String,
    phase: Phase,
}

#[derive(Clone)]
enum Phase {
    Deleted { at: Instant },
    Pending,
    Running { node: String, ready_at: Instant },
    OnSilentNode { node: String, since: Instant },
}

/// What the scheduler knows of a node.
pub(super) struct NodeState {
    pub name: String,
    pub is_ready: bool,
    pub takes_pods: bool,
}

impl Apps {
    /// Adds an app with a ready pod for each entry of `nodes`.
    pub fn add(&mut self, app: App, nodes: &[&str]) {
        let pod = |(number, node): (usize, &&str)| Pod {
            name: format!("{}-{number}", app.name),
            generation: 0,
            first_node: (*node).to_owned(),
            phase: Phase::Running { node: (*node).to_owned(), ready_at: Instant::now() },
        };
        let pods = nodes.iter().enumerate().map(pod).collect();
        self.deployed.push((app, pods));
    }

    /// Drops all but the first `replicas` pods of each app.
    pub fn scale_down(&mut self, replicas: usize) {
        for (_, pods) in &mut self.deployed {
            pods.truncate(replicas);
        }
    }

    /// Gives each pod whose first node is not among `nodes` a new volume on one of those.
    pub fn replace_lost_volumes(&mut self, nodes: &[&str]) {
        for (_, pods) in &mut self.deployed {
            for (pod, node) in pods.iter_mut().zip(nodes.iter().rev().cycle()) {
                if !nodes.contains(&pod.first_node.as_str()) {
                    (*node).clone_into(&mut pod.first_node);
                }
            }
        }
    }

    /// Returns the number of ready pods of each app, with its full name.
    pub fn ready(&self) -> Vec<(String, usize)> {
        self.deployed.iter().map(|(app, pods)| (app.full_name(), count_ready(pods))).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.deployed.is_empty()
    }

    /// Does what the controllers and the scheduler would have done by now.
    pub(super) fn reconcile(&mut self, nodes: &[NodeState]) {
        for (app, pods) in &mut self.deployed {
            for pod in pods {
                pod.reconcile(app, nodes);
            }
        }
    }

    /// Returns false if a budget refuses the eviction.
    pub(super) fn evict(&mut self, uid: &str) -> bool {
        for (app, pods) in &mut self.deployed {
            let ready = count_ready(pods);
            let Some(pod) = pods.iter_mut().find(|pod| pod.uid() == uid) else { continue };
            if pod.is_ready() && app.min_available.is_some_and(|needed| ready <= needed) {
                return false;
            }
            if pod.is_ready() && ready == 1 {
                self.outages.insert(app.full_name());
            }
            pod.delete();
        }
        true
    }

    /// Stops the pods of a node, which start again once it works.
    pub(super) fn stop_node(&mut self, name: &str) {
        for (app, pods) in &mut self.deployed {
            let was_up = count_ready(pods) > 0;
            for pod in pods.iter_mut().filter(|pod| pod.node() == Some(name)) {
                pod.phase = Phase::OnSilentNode { node: name.to_owned(), since: Instant::now() };
            }
            if was_up && count_ready(pods) == 0 {
                self.outages.insert(app.full_name());
            }
        }
    }

    pub(super) fn pod_objects(&self) -> Vec<Json> {
        let mut objects = Vec::new();
        for (app, pods) in &self.deployed {
            objects.extend(pods.iter().filter_map(|pod| pod.object(app)));
        }
        objects
    }

    pub(super) fn controller_object(&self, name: &str) -> Option<Json> {
        let (_, pods) = self.deployed.iter().find(|(app, _)| app.name == name)?;
        Some(json!({ "metadata": { "uid": name }, "status": { "replicas": pods.len() } }))
    }

    pub(super) fn budget_objects(&self) -> impl Iterator<Item = Json> {
        self.deployed.iter().filter_map(|(app, pods)| {
            let needed = app.min_available?;
            Some(json!({
                "metadata": { "namespace": "default", "name": app.name },
                "spec": { "selector": { "matchLabels": { "app": app.name } } },
                "status": {
                    "expectedPods": pods.len(),
                    "desiredHealthy": needed,
                    "disruptionsAllowed": count_ready(pods).saturating_sub(needed),
                },
            }))
        })
    }

    pub(super) fn volume_objects(&self) -> Vec<Json> {
        let apps = self.deployed.iter().filter(|(app, _)| app.placement == Placement::LocalVolume);
        apps.flat_map(|(_, pods)| pods).map(Pod::volume_object).collect()
    }
}

fn count_ready(pods: &[Pod]) -> usize {
    pods.iter().filter(|pod| pod.is_ready()).count()
}

impl Pod {
    fn uid(&self) -> String {
        format!("{}.{}", self.name, self.generation)
    }

    fn node(&self) -> Option<&str> {
        match &self.phase {
            Phase::Running { node, .. } | Phase::OnSilentNode { node, .. } => Some(node),
            Phase::Deleted { .. } | Phase::Pending => None,
        }
    }

    fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Running { ready_at, .. } if ready_at <= Instant::now())
    }

    fn delete(&mut self) {
        self.generation += 1;
        self.phase = Phase::Deleted { at: Instant::now() };
    }

    fn reconcile(&mut self, app: &App, nodes: &[NodeState]) {
        let now = Instant::now();
        let start_on = |node: &str| Phase::Running { node: node.into(), ready_at: now + app.start };
        let works = |name: &str| nodes.iter().any(|node| node.name == name && node.is_ready);
        match &self.phase {
            Phase::Deleted { at } if at.elapsed() < CONTROLLER_LAG => {}
            // The first node that fits is often the one that is drained next.
            Phase::Deleted { .. } | Phase::Pending => {
                let fits = |node: &&NodeState| {
                    app.placement == Placement::Anywhere || node.name == self.first_node
                };
                let node = nodes.iter().filter(fits).find(|node| node.is_ready && node.takes_pods);
                self.phase = node.map_or(Phase::Pending, |node| start_on(&node.name));
            }
            Phase::Running { node, .. } if !works(node) => {
                self.phase = Phase::OnSilentNode { node: node.clone(), since: now };
            }
            Phase::OnSilentNode { node, .. } if works(node) => self.phase = start_on(node),
            Phase::OnSilentNode { since, .. } if since.elapsed() >= TOLERATION => self.delete(),
            Phase::Running { .. } | Phase::OnSilentNode { .. } => {}
        }
    }

    fn object(&self, app: &App) -> Option<Json> {
        let status = match self.phase {
            Phase::Deleted { .. } => return None,
            Phase::Pending => json!({ "phase": "Pending", "conditions": [
                { "type": "PodScheduled", "status": "False", "message": "no node is available" },
            ] }),
            _ if self.is_ready() => {
                json!({ "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] })
            }
            _ => json!({ "phase": "Running", "containerStatuses": [{ "ready": false }] }),
        };
        let mut volumes = Vec::new();
        if app.placement == Placement::LocalVolume {
            volumes.push(json!({ "persistentVolumeClaim": { "claimName": self.name } }));
        }
        Some(json!({
            "metadata": {
                "namespace": "default",
                "name": self.name,
                "uid": self.uid(),
                "labels": { "app": app.name },
                "ownerReferences": [{
                    "apiVersion": "apps/v1",
                    "kind": "StatefulSet",
                    "name": app.name,
                    "uid": app.name,
                    "controller": true,
                }],
            },
            "spec": { "nodeName": self.node(), "volumes": volumes },
            "status": status,
        }))
    }

    fn volume_object(&self) -> Json {
        let on_node = json!({
            "key": "kubernetes.io/hostname",
            "operator": "In",
            "values": [self.first_node],
        });
        let selector = json!({ "nodeSelectorTerms": [{ "matchExpressions": [on_node] }] });
        json!({
            "metadata": { "name": format!("disk-of-{}", self.name) },
            "spec": {
                "claimRef": { "namespace": "default", "name": self.name },
                "nodeAffinity": { "required": selector },
            },
        })
    }
}
