//! The operator who runs `quorate restart` and `quorate reboot`. The sequence is the command's own.

use std::time::Duration;

use quorate_engine::apply::{Progress, StepRunner, Stop};
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_operations::rolling::{self, Plan, Reboot, Request};
use quorate_providers::etcd::find_cluster;
use quorate_providers::waits;
use tokio::sync::watch;
use tokio::time::timeout;

use super::Rng;
use super::events::time_limit;
use super::run::{ApplyResult, ApplyStatus, FOREVER, HOSTS, Run};
use super::script::Act;
use crate::latency::Slow;
use crate::registry_with_builtins;
use crate::restore_command::Failure;

/// Returns the request of `quorate reboot`.
pub(super) fn reboot(before: Option<&str>) -> Request {
    let (before, timeout) = (before.map(str::to_owned), Duration::from_secs(900));
    Request { reboot: Some(Reboot { before, timeout, local_boot_id: None }), ..Request::default() }
}

impl Run {
    /// Sometimes restarts or reboots members, with faults, and then may run the command again.
    pub async fn maybe_restart(&mut self, rng: &mut Rng) -> Result<(), String> {
        let mut request = match rng.below(15) {
            0 => Request::default(),
            1 => reboot(None),
            2 => reboot(Some("apt-get -y upgrade")),
            _ => return Ok(()),
        };
        if rng.below(4) == 0 {
            request.names.insert(self.desired.pick(rng).into());
        }
        let (faults, (bound, killed)) = (self.maybe_inject_fault(rng), time_limit(rng));
        self.log(format!("{} {:?}{faults}{killed}", request.command(), request.names));
        if rng.below(3) == 0 {
            let host = rng.below(HOSTS);
            self.log(format!("  h{host} will not boot"));
            self.hosts[host].world().fails_to_boot = true;
        }
        let plan = self.plan_restart(request.clone()).await;
        if rng.below(4) == 0 {
            self.external_event(rng).await;
        }
        let status = self.run_restart(plan, bound).await?.status;
        if status == ApplyStatus::Partial && rng.below(4) > 0 {
            self.recover_all();
            self.log("run it again");
            self.restart(request, FOREVER).await?;
        }
        Ok(())
    }

    /// Runs the command, kills it after `time_limit`, and checks the invariants.
    pub async fn restart(
        &mut self,
        request: Request,
        time_limit: Duration,
    ) -> Result<ApplyResult, String> {
        let plan = self.plan_restart(request).await;
        self.run_restart(plan, time_limit).await
    }

    pub async fn plan_restart(&mut self, request: Request) -> Result<(Plan, Request), Diagnostic> {
        self.wait();
        let (state, registry) = (self.bench.lock(), registry_with_builtins());
        let cluster = find_cluster(state.state(), &registry, &[])?;
        let (look, state, now) = (&*self.bench.hosts, state.state(), self.bench.env.now);
        let plan = rolling::plan(look, (state, &registry), &cluster, request.clone(), now).await;
        Ok((plan.map_err(|refusal| refusal.diagnostic)?, request))
    }

    pub async fn run_restart(
        &mut self,
        plan: Result<(Plan, Request), Diagnostic>,
        time_limit: Duration,
    ) -> Result<ApplyResult, String> {
        self.simulation.write();
        self.wait();
        let (before, running) = (self.before(), self.simulation.running());
        // A resumed turn may have only the API server of its machine left to restart.
        let turns = plan.iter().flat_map(|(plan, _)| &plan.turns);
        let of_members = turns.filter(|turn| turn.stops_member());
        let planned: Vec<String> = of_members.map(|turn| turn.host.to_string()).collect();
        let words = plan.as_ref().map(|(_, request)| cli_args(request)).ok();
        let ended = timeout(time_limit, async { self.execute(plan?.0).await }).await;
        self.finish_sent_steps().await;
        let mut diagnostics = Diagnostics::default();
        let status = match ended {
            Ok(Ok(())) => ApplyStatus::Complete,
            Ok(Err(Failure(error))) => {
                diagnostics.extend_with(error);
                if self.steps() == before.steps {
                    ApplyStatus::Refused
                } else {
                    ApplyStatus::Partial
                }
            }
            Err(_) => ApplyStatus::Partial,
        };
        if status == ApplyStatus::Complete && self.simulation.is_shutting_down() {
            return Err("a reboot succeeded before its host went down".to_owned());
        }
        if let Some(words) = words.filter(|_| status == ApplyStatus::Complete) {
            self.act(Act::Run { hcl: self.hcl(), words, end: format!("{status:?}") });
        }
        let result = ApplyResult { status, diagnostics };
        self.log_steps(&before);
        self.log_result(&result);
        self.finish_reboots();
        let now = self.simulation.running();
        for (host, was) in &running {
            let (is_planned, is_same) = (planned.contains(host), now.get(host) == Some(was));
            if !is_planned && !is_same || is_planned && is_same && status == ApplyStatus::Complete {
                return Err(format!("other members restarted than planned | {host} {planned:?}"));
            }
        }
        self.check_invariants(&before, &<_>::default(), status).map(|()| result)
    }

    async fn execute(&self, mut plan: Plan) -> Result<(), Failure> {
        let (world, state) =
            (&Slow(self.bench.hosts.clone(), self.bench.latency), &mut self.bench.lock());
        let (now, stop) = (self.bench.env.now, watch::channel(Stop::Run).1);
        let runner = StepRunner {
            operation: "restart".into(),
            world,
            state,
            now,
            stop,
            conditions: waits::CONDITIONS,
        };
        let mut approved: Vec<String> = (plan.test_pods.iter().cloned())
            .chain(plan.turns.iter().flat_map(rolling::RestartTurn::steps))
            .chain(plan.health_check.clone())
            .map(|step| step.op.to_string())
            .collect();
        let report = |progress: Progress<'_>| {
            let Progress::Started(step) = progress else { return };
            let (step, approved) = (step.op.to_string(), approved.remove(0));
            assert!(step == approved || approved.contains("kill PID"), "{step} is not {approved}");
        };
        Box::pin(plan.run(runner, &registry_with_builtins(), report)).await
    }

    /// Lets the reboots of a killed run take effect, and clears the scheduled faults.
    fn finish_reboots(&self) {
        while self.simulation.is_shutting_down() {
            self.wait();
        }
        self.hosts.iter().for_each(|host| host.world().fails_to_boot = false);
        self.clear_faults();
        self.wait();
    }
}

/// Returns the arguments for the lab, whose hosts cannot download upgrades.
fn cli_args(request: &Request) -> Vec<String> {
    let words = [request.command(), "-auto-approve"].into_iter();
    words.chain(request.names.iter().map(|name| &**name)).map(str::to_owned).collect()
}
