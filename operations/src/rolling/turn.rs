//! The steps that reboot one machine, or restart its member and its control plane components.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::Refusal;
use quorate_engine::provider::machines::Disruption;
use quorate_engine::quorum::MemberChange;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{
    Host, Look, NodeEffect, Op, Query, Step, UnitVerb, WantContent, WorldError,
};
use quorate_providers::etcd::runner::systemd;
use quorate_providers::etcd::spec::{data_dir, member};
use quorate_providers::host::incarnation::{IncarnationEnded, incarnation};
use quorate_providers::host::{steps, unit};

use super::Reboot;

/// The file with the ID that Linux generates at every boot. (random(4))
pub const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// The unit that is active from the end of a boot to the start of a shutdown. It is ordered after
/// the services, so systemd stops it before them. (systemd.target(5), bootup(7))
pub const BOOT_TARGET: &str = "multi-user.target";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of `-before`.
const BEFORE_TIMEOUT: Duration = Duration::from_secs(3600);
/// The timeout for a new process. The kubelet delays repeated restarts by up to five minutes.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(330);

/// One machine's part of a rolling restart or reboot. Its steps run in the order of the fields.
#[derive(Clone, Debug)]
pub struct RestartTurn {
    /// The name of the machine's member, or else of its node.
    pub name: Text,
    /// The machine.
    pub host: Host,
    /// The position of its round. The turns of one round run at the same time.
    pub round: usize,
    /// What the turn does to the machine's node, if anything.
    pub disruption: Option<Disruption>,
    /// The members that stop. In a reboot, they include those of other clusters.
    pub(super) restarts: BTreeMap<InstanceAddr, MemberChange>,
    /// The objects of those members.
    pub(super) objects: Vec<Value>,
    /// True if the node is cordoned until the end of `release`.
    pub(super) is_cordoned: bool,
    pub(super) prepare: Vec<Step>,
    pub(super) drain: Option<Step>,
    pub(super) last_steps: Vec<Step>,
    /// `None` if an earlier run has done this, or if only components restart.
    pub(super) method: Option<Method>,
    /// What the `method` does to the machine's node.
    pub(super) effects_of_stop: Vec<NodeEffect>,
    pub(super) verify_members: Vec<Step>,
    pub(super) restart_components: Vec<Step>,
    /// The steps that wait until the node works, and uncordon it. They also run if the turn fails
    /// between the drain and the stop.
    pub(super) release: Vec<Step>,
    /// The wait for the pods that can only run on the node.
    pub(super) await_pinned: Option<Step>,
}

impl RestartTurn {
    /// Returns a turn without steps.
    pub(super) fn new(name: Text, host: Host) -> RestartTurn {
        RestartTurn {
            name,
            host,
            round: 0,
            disruption: None,
            restarts: BTreeMap::new(),
            objects: Vec::new(),
            is_cordoned: false,
            prepare: Vec::new(),
            drain: None,
            last_steps: Vec::new(),
            method: None,
            effects_of_stop: Vec::new(),
            verify_members: Vec::new(),
            restart_components: Vec::new(),
            release: Vec::new(),
            await_pinned: None,
        }
    }

    /// Returns true if an interrupted run has restarted the machine, so that it is only verified.
    pub fn is_done(&self) -> bool {
        self.method.is_none() && self.restart_components.is_empty()
    }

    /// Returns true if the turn stops a member.
    pub fn stops_member(&self) -> bool {
        !self.restarts.is_empty()
    }

    /// Returns the steps for approval. `PID` stands for the process ID at the time of the turn.
    pub fn steps(&self) -> Vec<Step> {
        let mut steps = [&self.prepare[..], self.drain.as_slice(), &self.last_steps].concat();
        if let Some(method) = &self.method {
            let [mut stop, wait] = method.steps(&self.host, "PID");
            stop.effects.extend(self.effects_of_stop.iter().cloned());
            steps.extend([stop, wait]);
        }
        steps.extend(self.after_restart());
        steps.extend(self.await_pinned.clone());
        steps
    }

    pub(super) fn after_restart(&self) -> Vec<Step> {
        [&self.verify_members[..], &self.restart_components, &self.release].concat()
    }
}

/// Reads the boot ID of a host. Returns `None` if it is unreachable.
pub(super) async fn boot_id(look: &dyn Look, host: &Host) -> Option<Text> {
    Method::Reboot(Duration::ZERO).incarnation(look, host).await.ok()?
}

/// How a member is restarted.
#[derive(Clone, Debug)]
pub(super) enum Method {
    /// Its host reboots within this time.
    Reboot(Duration),
    /// systemd restarts this unit. Without a unit, the process is terminated and the kubelet starts
    /// it again: unlike moving the manifest, this leaves nothing to undo after an interruption.
    /// An annotation would restart it too, but the next plan would see that as drift.
    Process { unit: Option<String>, data_dir: String },
}

impl Method {
    pub fn of(object: &Value, reboot: Option<&Reboot>) -> Result<Method, Refusal> {
        let unit = systemd::unit_of(object);
        let data_dir = member::data_dir(object)?;
        let process = Method::Process { unit: unit.map(str::to_owned), data_dir };
        Ok(reboot.map_or(process, |reboot| Method::Reboot(reboot.timeout)))
    }

    fn query(&self) -> Query {
        match self {
            Method::Reboot(_) => Query::File { path: BOOT_ID.into(), content: WantContent::Always },
            Method::Process { data_dir, .. } => data_dir::lock(data_dir),
        }
    }

    /// Reads the boot ID or the process ID. Returns `None` if there is none.
    pub async fn incarnation(
        &self,
        look: &dyn Look,
        host: &Host,
    ) -> Result<Option<Text>, WorldError> {
        Ok(incarnation(&look.ask(host, vec![self.query()]).await?))
    }

    /// Returns the step that ends the `previous` incarnation, and the wait for the next one.
    pub fn steps(&self, host: &Host, previous: &str) -> [Step; 2] {
        let run = |words: &[&str]| steps::run(host, words, COMMAND_TIMEOUT);
        let restart = match self {
            Method::Reboot(_) => run(&["systemctl", "reboot"]),
            Method::Process { unit: Some(name), .. } => unit::unit(host, name, UnitVerb::Restart),
            Method::Process { .. } => run(&["sh", "-c", &format!("kill {previous}")]),
        };
        let (what, limit) = match self {
            Method::Reboot(limit) => (format!("{host} is back with a new boot ID"), *limit),
            Method::Process { .. } => ("a new etcd process runs".to_owned(), PROCESS_TIMEOUT),
        };
        let condition = IncarnationEnded { previous: previous.to_owned() }.into();
        let asks = vec![steps::ask(host, self.query())];
        [
            restart,
            Step::on(
                host,
                Op::Await { condition, what, asks, progress: Vec::new(), limit, retry: None },
            ),
        ]
    }
}

/// Makes the wait for a reboot fail as soon as the host is found running as before.
pub(super) fn require_shutdown(host: &Host, wait: &mut Step) {
    if let Op::Await { asks, .. } = &mut wait.op {
        asks.push(unit::ask(host, BOOT_TARGET));
    }
}

/// Returns the step that runs the command of `-before`.
pub(super) fn before_command(host: &Host, command: &str) -> Step {
    let words = ["env", "DEBIAN_FRONTEND=noninteractive", "sh", "-c", command];
    steps::run(host, &words, BEFORE_TIMEOUT)
}
