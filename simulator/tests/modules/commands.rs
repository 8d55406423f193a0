//! The stages of `quorate plan` and `quorate apply`, in the order in which the CLI calls them. They
//! are separate so that a test can change the hosts between plan and apply.

use std::sync::Arc;

use quorate_engine::apply::{Outcome, Run, Stop, apply, revalidate};
use quorate_engine::config::{Builtins, FileSnapshot, load};
use quorate_engine::config_graph::{ConfigGraph, build};
use quorate_engine::diag::{Diagnostic, Diagnostics, Severity};
use quorate_engine::evaluation::Inputs;
use quorate_engine::event::IgnoreEvents;
use quorate_engine::observe::{ObserveContext, refresh_remarks, settled_remarks};
use quorate_engine::observed::Observed;
use quorate_engine::plan::saved::{self, Contents};
use quorate_engine::plan::{Planning, Schedule, make, schedule};
use quorate_engine::prepare::prepare;
use quorate_engine::provider::Env as _;
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::source::Sources;
use quorate_engine::state::LockedState;

use crate::{Bench, Planned, registry_with_builtins, text};

/// A plan that waits for approval. The state stays locked until it is applied or dropped.
pub(crate) struct PendingPlan {
    inputs: Inputs,
    graph: ConfigGraph,
    planning: Planning,
    observed: Observed,
    state: LockedState,
    pub planned: Planned,
}

impl PendingPlan {
    pub fn schedule(&self) -> Schedule {
        schedule(&self.planning, &self.graph, &self.inputs.config, self.state.state())
            .unwrap_or_else(|error| panic!("{error:?} {:#?}", self.planned.steps))
    }
}

impl Bench {
    pub(crate) fn context(&self) -> ObserveContext<'_> {
        ObserveContext { look: &*self.hosts, env: &*self.env, events: &IgnoreEvents }
    }

    /// Makes a plan, or returns the errors that refuse it.
    pub async fn make_plan(
        &self,
        hcl: &str,
        options: &PlanOptions,
    ) -> Result<PendingPlan, Diagnostics> {
        let inputs = for_goal(self.inputs(hcl), options.goal);
        let (state, mut diagnostics) = (self.lock(), Diagnostics::default());
        let Ok(graph) = build(&inputs.config, &mut diagnostics) else { return Err(diagnostics) };
        let prepared =
            prepare(&inputs, &graph, state.state(), options, self.context(), &mut diagnostics);
        let Ok((planning, observed)) = prepared.await else {
            diagnostics.retain(|d| d.severity == Severity::Error || d.next.is_some());
            return Err(diagnostics);
        };
        let mut planned = Planned { warnings: text(&diagnostics), ..Planned::of(&planning) };
        planned.diagnostics.extend(diagnostics);
        Ok(PendingPlan { inputs, graph, planning, observed, state, planned })
    }

    /// Returns the file that `plan -out` writes, and unlocks the state.
    pub fn save_plan(&self, pending: PendingPlan) -> Vec<u8> {
        let contents = Contents {
            inputs: &pending.inputs,
            files: &FileSnapshot::default(),
            state: pending.state.state(),
            observed: &pending.observed,
            plan: &pending.planning.plan,
            review: serde_json::Value::Null,
        };
        saved::write(&contents, &|secret| self.env.seal(secret)).unwrap()
    }

    /// Recomputes a saved plan, as `apply FILE` does. Fails if the state has changed.
    pub fn load_plan(&self, file: &[u8]) -> Result<PendingPlan, Diagnostics> {
        let (saved, state) = (saved::read(file).unwrap(), self.lock());
        let mut diagnostics = Diagnostics::default();
        if let Some(change) = saved.state_change(state.state()) {
            diagnostics.push(Diagnostic::error("Saved plan is stale", format!("{change:?}")));
            return Err(diagnostics);
        }
        let secrets = saved.sealed.as_deref().map(|sealed| self.env.unseal(sealed).unwrap());
        let given = saved.saved_inputs(secrets.as_ref().map(|text| &***text)).unwrap();
        let config =
            load(".", &given.config, &Builtins::new(), &mut Sources::default(), &mut diagnostics);
        let inputs = Inputs {
            config: Arc::new(config.unwrap()),
            variables: given.variables.clone(),
            registry: registry_with_builtins(),
            files: Arc::new(given.files.clone()),
            now: given.now,
        };
        let inputs = for_goal(inputs, given.options.goal);
        let graph = build(&inputs.config, &mut diagnostics).unwrap();
        let planning =
            make(&inputs, &graph, state.state(), &given.observed, &given.options, &mut diagnostics)
                .unwrap_or_else(|_| panic!("a saved plan is refused: {}", text(&diagnostics)));
        assert_eq!(saved.verify(&planning.plan, &given), Ok(()), "a saved plan differs");
        let (planned, observed) = (Planned::of(&planning), given.observed);
        Ok(PendingPlan { inputs, graph, planning, observed, state, planned })
    }

    /// Applies a plan, or returns the errors that refuse it before the first step.
    pub async fn apply_plan(
        &self,
        pending: PendingPlan,
    ) -> Result<(Planned, Outcome), Diagnostics> {
        *self.shown.lock().unwrap() = pending.planned.diagnostics.clone();
        if let Some(event) = self.before_apply.lock().unwrap().take() {
            event();
        }
        let schedule = pending.schedule();
        let PendingPlan { inputs, graph, planning, observed, mut state, mut planned } = pending;
        let run = Run {
            inputs: &inputs,
            config_graph: &graph,
            world: self.world(),
            env: self.env.clone(),
            events: Arc::new(IgnoreEvents),
            parallelism: self.parallelism,
            stop: tokio::sync::watch::channel(Stop::Run).1,
        };
        let ready = revalidate(&run, (planning, schedule), &observed, &state).await;
        let ready = ready.map_err(|rejection| {
            let mut errors = Diagnostics::default();
            rejection.report(&mut errors);
            errors
        })?;
        let outcome = apply(run, ready, &mut state).await;
        if !observed.remarks.is_empty() {
            let restarts_nodes = planned.disruptions.iter().any(|turn| turn.cluster.is_some());
            planned.remaining = if restarts_nodes && outcome.is_complete() {
                Box::pin(settled_remarks(&inputs, state.state(), &observed, &*self.hosts)).await
            } else {
                refresh_remarks(&inputs, state.state(), &observed, &*self.hosts).await
            };
        }
        Ok((planned, outcome))
    }
}

/// For `-renew-only`, drops everything but the settings from the configuration.
fn for_goal(mut inputs: Inputs, goal: Goal) -> Inputs {
    if goal == Goal::RenewOnly {
        inputs.config = Arc::new(inputs.config.settings_only());
    }
    inputs
}
