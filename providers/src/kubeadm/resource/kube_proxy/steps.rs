//! The steps that give kube-proxy new settings one node at a time, and those that roll them back.
//!
//! A rolling update of the DaemonSet would not stop at a failure: kube-proxy has no readiness
//! probe, so its pod is ready as soon as the process starts. By then, that process has deleted the
//! rules of the previous mode, and no Service would work on any node.

use std::time::Duration;

use quorate_engine::provider::{Planned, Rollback, WaitStatus};
use quorate_engine::world::{Host, Reply, Step};
use serde::{Deserialize, Serialize};

use crate::host::steps;
use crate::kube_formats::kube_proxy::ProxySettings;
use crate::kubeadm::api::drain::decode;
use crate::kubeadm::api::kube_proxy::{
    Configure, ProxyChange, ProxyConfig, ProxyQuery, Restart, Start, WrittenRules,
};
use crate::kubeadm::api::request;
use crate::kubeadm::turn::restart;

/// With many Services, writing all rules takes a minute.
const START_LIMIT: Duration = Duration::from_secs(120);
const ADVICE: &str = "Repair the cause on the node of that kube-proxy, or change \
    `kube_proxy_configuration` back. The mode nftables needs Linux 5.13 and Kubernetes 1.31, and \
    ipvs needs its kernel modules. The metrics need a free port.";

/// A node whose kube-proxy must be seen to work with the new settings.
pub(super) struct NodeTurn {
    pub name: String,
    pub host: Host,
    /// False if it has them already.
    pub needs_restart: bool,
    pub changes_mode: bool,
    /// The run and the settings of its process before the plan, if both are known.
    pub process: Option<(String, ProxySettings)>,
}

/// A change of the ConfigMap, of some nodes, or of both.
pub(super) struct ProxyRollout {
    /// The host whose API server makes the changes.
    pub via: Host,
    pub current: ProxyConfig,
    pub wanted: ProxySettings,
    pub turns: Vec<NodeTurn>,
}

impl ProxyRollout {
    /// Sets the steps of a plan and their rollback, unless nothing is left to do.
    pub fn add_to(&self, planned: &mut Planned) {
        let finished = ProxyConfig { settings: self.wanted, previous: None };
        if self.current == finished && self.turns.is_empty() {
            return;
        }
        // After an interrupted change, the ConfigMap has settings that may never have worked.
        let previous = self.current.previous.unwrap_or(self.current.settings);
        let steps = &mut planned.steps;
        steps.push(restart::until_ready(&self.via));
        if self.current.settings != self.wanted {
            let begun = ProxyConfig { previous: Some(previous), ..finished };
            steps.push(self.configure(self.current.settings, begun));
        }
        let first_restart = steps.len();
        for turn in &self.turns {
            if turn.needs_restart {
                steps.push(self.restart(
                    turn,
                    None,
                    format!("restart kube-proxy on {}", turn.name),
                ));
            }
            steps.push(self.until_working(turn, self.wanted));
        }
        let covers = first_restart..steps.len();
        if self.current != finished {
            let change = ProxyChange::Configure(Configure { from: self.wanted, to: finished });
            let what = "mark the change as finished in the ConfigMap kube-proxy".to_owned();
            steps.push(Step::on(&self.via, request::call(&change, what)));
        }
        if previous != self.wanted && !covers.is_empty() {
            planned.rollback = Some(Rollback { covers, steps: self.rollback(previous) });
        }
    }

    /// Covers the nodes whose turn has not come too, because any kube-proxy that has started since
    /// the edit has the new settings.
    fn rollback(&self, previous: ProxySettings) -> Vec<Step> {
        let restored = ProxyConfig { settings: previous, previous: None };
        let mut steps = vec![self.configure(self.wanted, restored)];
        for turn in &self.turns {
            let untouched = turn.process.as_ref().filter(|(_, settings)| *settings == previous);
            let what = format!("restart kube-proxy on {} if it may have changed", turn.name);
            steps.push(self.restart(turn, untouched.map(|(run, _)| run.clone()), what));
            steps.push(self.until_working(turn, previous));
        }
        steps
    }

    fn configure(&self, from: ProxySettings, to: ProxyConfig) -> Step {
        let what = format!("set {} in the ConfigMap kube-proxy", to.settings);
        Step::on(&self.via, request::call(&ProxyChange::Configure(Configure { from, to }), what))
    }

    fn restart(&self, turn: &NodeTurn, spared_run: Option<String>, what: String) -> Step {
        let restart =
            Restart { node: turn.name.clone(), interrupts_services: turn.changes_mode, spared_run };
        Step::on(&self.via, request::call(&ProxyChange::Restart(restart), what))
    }

    fn until_working(&self, turn: &NodeTurn, settings: ProxySettings) -> Step {
        let asks = vec![
            ProxyQuery::Start(turn.name.clone()).ask(&self.via),
            ProxyQuery::Settings(settings.metrics).ask(&turn.host),
            ProxyQuery::Rules(settings.metrics).ask(&turn.host),
        ];
        let what = format!("kube-proxy on {} has written its {} rules", turn.name, settings.mode);
        steps::wait(&self.via, ProxyWorks(settings), &what, asks, START_LIMIT)
    }
}

/// The condition that a node's kube-proxy has these settings, and has written its rules.
#[derive(Serialize, Deserialize)]
pub(crate) struct ProxyWorks(ProxySettings);

impl ProxyWorks {
    pub fn status(&self, replies: &[Reply]) -> WaitStatus {
        match self.check(replies) {
            Ok(()) => WaitStatus::Met,
            Err(status) => WaitStatus::Advised(Box::new(status), ADVICE.into()),
        }
    }

    fn check(&self, replies: &[Reply]) -> Result<(), WaitStatus> {
        use WaitStatus::{Failed, Failing, Pending};
        let [start, settings, rules] = replies else { return Err(WaitStatus::unevaluated()) };
        let start: Start = decode(Some(start))
            .map_err(|why| Pending(format!("the API does not answer: {why}")))?;
        let node_address = match start {
            Start::NoNode => return Ok(()),
            Start::Running(address) => address,
            Start::NotRunning(None) => return Err(Pending("its pod has not started".to_owned())),
            Start::NotRunning(Some(why)) => {
                return Err(Failing(format!("its pod cannot start: {why}")));
            }
            // The node may have no rules, so the rollback must not wait for the timeout.
            Start::KeepsExiting(log) if log.is_empty() => {
                return Err(Failed("it keeps exiting".to_owned()));
            }
            Start::KeepsExiting(log) => {
                return Err(Failed(format!("it keeps exiting (\"{log}\")")));
            }
        };
        let address = self.0.metrics;
        match decode::<Option<ProxySettings>>(Some(settings)) {
            Ok(Some(running)) if running == self.0 => {}
            Ok(Some(running)) => return Err(Pending(format!("it runs with {running}"))),
            Ok(None) => return Err(Pending(format!("it does not listen on {address}"))),
            Err(why) => return Err(Pending(format!("it does not answer on {address}: {why}"))),
        }
        if !decode::<WrittenRules>(Some(rules)).is_ok_and(|rules| rules.serve(node_address)) {
            return Err(Pending("it runs, but has not written them".to_owned()));
        }
        Ok(())
    }
}
