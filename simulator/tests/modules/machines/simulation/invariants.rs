//! What must hold after every command, and once the plan is empty. All of it is read from the
//! simulated machines. Of a plan, only what it has announced to the operator counts.

use quorate_engine::diag::{Diagnostic, Diagnostics, Fault, Severity};
use quorate_engine::provider::machines::{Disruption, Drain, NoDrain};
use quorate_engine::world::{Expect, Op, Step, UnitVerb};
use quorate_simulator::{API_SERVER, RUNTIME_CONFIG};
use quorate_transport::fake::World;

use super::run::{Run, Trace};
use crate::machines::{CONTAINERD, shared};

const KUBELET: &str = "kubelet.service";
const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";

/// A refusal must be meant for the user, and say what to do.
pub(super) fn check_refusal(errors: &Diagnostics) -> Result<(), String> {
    let errors = || errors.iter().filter(|error| error.severity == Severity::Error);
    errors().try_for_each(check_failure)?;
    // An error about one expression has a caret instead.
    if errors().all(|error| error.help.is_none() && error.span.is_none()) {
        let summaries = Vec::from_iter(errors().map(|error| error.summary));
        return Err(format!("a refusal has no next step | {summaries:?}"));
    }
    Ok(())
}

pub(super) fn check_failure(error: &Diagnostic) -> Result<(), String> {
    if error.fault == Fault::Bug || error.detail.contains("nothing evaluates this wait") {
        return Err(format!("a bug: {} | {}", error.summary, error.detail));
    }
    Ok(())
}

fn is_running(world: &World, unit: &str) -> bool {
    let unit = world.units.get(unit).and_then(Option::as_ref);
    unit.is_some_and(|unit| unit.active == "active" && unit.enabled == "enabled")
}

impl Run {
    pub fn watch_nodes(&self) {
        for name in self.cluster.fakes.names() {
            let host = self.cluster.host(&name);
            host.world().done.clear();
            self.cluster.simulation.watch_node(&name, &host.world());
        }
        if let Some(pool) = &self.desired.pool {
            let workers =
                self.desired.workers.iter().filter(|it| self.desired.pool_of(it).is_some());
            let workers = workers.map(|name| (*name).to_owned()).collect();
            self.cluster.simulation.watch_pool(workers, pool.max_unavailable);
        }
    }

    /// Judges what a command has done since [`Run::watch_nodes`].
    pub fn check_command(&self, announced: &[Disruption]) -> Result<(), String> {
        let simulation = &self.cluster.simulation;
        let report = simulation.end_node_watch();
        if let Some(violation) = report.violations.first() {
            return Err(format!("a rule for nodes was broken | {violation}"));
        }
        let is_announced =
            |host: &&String| announced.iter().any(|turn| turn.name == **host && turn.is_api_down);
        if let Some(host) = report.api_outages.iter().find(|host| !is_announced(host)) {
            return Err(format!("the last API server stopped unannounced | {host}"));
        }
        if let Some(lockout) = simulation.keys(|keys| keys.lockouts.pop()) {
            return Err(format!("a step changed keys that were in use | {lockout}"));
        }
        if let Some(loss) = simulation.quorum_losses().first() {
            return Err(format!("etcd lost its quorum | {loss}"));
        }
        let stopped = simulation.workload(|pods| std::mem::take(&mut pods.stopped_undrained));
        let skips_drain = announced.iter().any(|turn| matches!(turn.drain, Drain::Skipped(_)));
        if !stopped.is_empty() && !skips_drain {
            return Err(format!("pods stopped without an eviction, unannounced | {stopped:?}"));
        }
        if !simulation.are_secrets_readable() {
            return Err("an API server cannot read all Secrets".to_owned());
        }
        Ok(())
    }

    /// Checks that a command has taken down only the apps that its plan has named, or that had no
    /// `ready` pod before it.
    pub fn check_apps(
        &self,
        announced: &[Disruption],
        ready: &[(String, usize)],
    ) -> Result<(), String> {
        let mut outages = self.cluster.simulation.workload(|workload| {
            // The owner of an app gives it new volumes for those that have left with a node.
            workload.apps.replace_lost_volumes(&self.desired.nodes());
            std::mem::take(&mut workload.apps.outages)
        });
        // The plan then says that any pod on that node stops.
        let is_undrained = |turn: &Disruption| {
            matches!(turn.drain, Drain::Skipped(NoDrain::NoApiServer | NoDrain::OnlySchedulable))
        };
        if announced.iter().any(is_undrained) {
            return Ok(());
        }
        for forecast in announced.iter().filter_map(|turn| turn.apps.as_ref()) {
            outages.retain(|app| forecast.down.iter().all(|named| named.app != *app));
        }
        outages.retain(|app| !ready.contains(&(app.clone(), 0)));
        match outages.first() {
            Some(app) => Err(format!("an app went down unannounced | {app}")),
            None => Ok(()),
        }
    }

    /// Checks that each of the `nodes` has its programs, that no other one is registered, and that
    /// none is cordoned.
    pub fn check_nodes_work(&self, nodes: &[&str]) -> Result<(), String> {
        let simulation = &self.cluster.simulation;
        let mut expected = nodes.to_vec();
        expected.sort_unstable();
        if simulation.node_names() != expected {
            return Err(format!("other nodes are registered | {:?}", simulation.node_names()));
        }
        if let Some(node) = self.cluster.cordoned().first() {
            return Err(format!("a node stays cordoned | {node}"));
        }
        for name in nodes {
            let host = self.cluster.host(name);
            if let Some(unit) =
                [KUBELET, CONTAINERD].iter().find(|unit| !is_running(&host.world(), unit))
            {
                return Err(format!("a node lacks a program | {unit} on {name}"));
            }
            if name.starts_with("cp") && simulation.api_servers().get(*name) != Some(&true) {
                return Err(format!("an API server does not serve | {name}"));
            }
        }
        Ok(())
    }

    /// Checks that the machines have what the configuration says.
    pub fn check_converged(&self) -> Result<(), String> {
        self.check_nodes_work(&self.desired.nodes())?;
        for name in self.desired.nodes() {
            let world = self.cluster.host(name).world().clone();
            for (path, part) in self.expected_files(name) {
                let text = world.text(path).unwrap_or_default();
                if !text.contains(&part) {
                    return Err(format!(
                        "a file differs: {path} | {name} lacks {part:?} in:\n{text}"
                    ));
                }
            }
            let labels = self.cluster.labels(name);
            if labels["tier"].as_str() != self.desired.pool_of(name).map(|pool| &*pool.tier) {
                return Err(format!("a label differs | {name} has {labels}"));
            }
            let pinned = self.desired.runtime_package.as_ref();
            if pinned.is_some_and(|pinned| world.packages.get("containerd") != Some(pinned)) {
                return Err(format!("a package differs | {name} has {:?}", world.packages));
            }
        }
        self.check_keys()?;
        let mut machines = self.desired.machines.clone();
        machines.sort_unstable();
        if self.cluster.simulation.voters() != machines {
            return Err(format!("other members vote | {:?}", self.cluster.simulation.voters()));
        }
        Ok(())
    }

    /// Returns the paths of files on a node, each with a text that it must contain.
    fn expected_files(&self, node: &str) -> Vec<(&'static str, String)> {
        let desired = &self.desired;
        let mut files = vec![("/usr/local/bin/kubelet", desired.kubelet_version(node).to_owned())];
        let max_pods = desired.pool_of(node).map(|pool| pool.max_pods).or(desired.max_pods);
        files.extend(max_pods.map(|count| (KUBELET_CONFIG, format!("maxPods: {count}\n"))));
        files.extend(desired.runtime.clone().map(|content| (RUNTIME_CONFIG, content)));
        if desired.machines.contains(&node) {
            files.push((API_SERVER, format!("kube-apiserver:v{}", desired.components_version())));
            files.extend(
                desired.emulating.map(|_| (API_SERVER, "--emulated-version=1.34".to_owned())),
            );
            files.extend(
                desired.verbosity.as_ref().map(|level| (API_SERVER, format!("--v={level}\n"))),
            );
            for member in &desired.machines {
                files.push((API_SERVER, format!("https://{}:2379", shared::address(member))));
            }
        }
        files
    }
}

/// No plan has these steps, so only this test shows that the simulated machines would report them.
#[tokio::test(start_paused = true)]
async fn steps_that_break_a_rule_are_noticed() {
    let restart = Op::Unit { name: CONTAINERD.to_owned(), verb: UnitVerb::Restart };
    let remove_manifest = Op::RemoveFile { path: API_SERVER.to_owned(), expect: Expect::Anything };
    for (op, off) in [(restart, None), (remove_manifest, Some("cp2"))] {
        let run = Run::new(false, Trace::default());
        if let Some(name) = off {
            run.cluster.power_off(name);
        }
        run.watch_nodes();
        for name in ["cp0", "cp1"] {
            run.cluster.host(name).execute(&[Step::local(op.clone())]);
        }
        let report = run.cluster.simulation.end_node_watch();
        assert_eq!(report.violations, [r#"{"cp0", "cp1"} were disrupted at once"#]);
        assert_eq!(report.api_outages, Vec::from_iter(off.map(|_| "cp1")));
    }
}
