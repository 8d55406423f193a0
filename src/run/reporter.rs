//! Reports the progress of `plan`, `apply` and `destroy` as text or JSON.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::apply::Outcome;
use quorate_engine::event::Events;
use quorate_engine::plan::Plan;

use crate::process::context::{Context, Stop};
use crate::review::Summary;
use crate::view::json::stream::Stream;
use crate::view::plan::render;
use crate::view::progress::{Command, Progress, write_summary};
use crate::view::state::write_outputs;
use crate::view::summary::write_last_line;

/// How often to redraw the live rows and to check for long-running operations.
const TICK: Duration = Duration::from_millis(200);

/// The output format of a command's progress.
#[derive(Clone)]
pub enum Reporter {
    /// Human-readable output.
    Text(Arc<Progress>),
    /// One JSON object per line.
    Json(Arc<Stream>),
}

impl Reporter {
    /// Starts reporting. With `json`, diagnostics also go to the JSON stream from now on.
    pub fn begin(context: &mut Context, json: bool) -> Result<Reporter, Stop> {
        if !json {
            return Ok(Reporter::Text(progress(context)?));
        }
        context.ui.out.flush()?;
        let stream = Arc::new(Stream::new(context.ui.live()));
        context.ui.stream = Some(stream.clone());
        Ok(Reporter::Json(stream))
    }

    /// Returns the receiver of the engine's events.
    pub fn events(&self) -> Arc<dyn Events> {
        match self {
            Reporter::Text(progress) => progress.clone(),
            Reporter::Json(stream) => stream.clone(),
        }
    }

    /// Awaits `work`, which covers `objects` objects, and reports long-running operations.
    pub async fn during<T>(&self, objects: usize, work: impl Future<Output = T>) -> T {
        let Reporter::Text(progress) = self else { return work.await };
        progress.expect(objects, Instant::now());
        let mut work = std::pin::pin!(work);
        let done = loop {
            tokio::select! {
                done = &mut work => break done,
                () = tokio::time::sleep(TICK) => progress.tick(Instant::now()),
            }
        };
        progress.end();
        done
    }

    /// Prints a newly created plan, except for [its last line](Reporter::end_plan).
    pub fn report_plan(&self, context: &mut Context, plan: &Plan) -> Result<Summary, Stop> {
        if let Reporter::Text(_) = self {
            render(plan, context.ui.view, &mut context.ui.out)?;
        }
        let summary = self.report_reviewed(context, plan);
        if let Reporter::Text(_) = self {
            context.ui.summarize(&summary.fields(&context.ui.invocation))?;
        }
        Ok(summary)
    }

    /// Says so if a plan cannot be undone. That follows all advice, so that it is read last.
    pub fn end_plan(&self, context: &mut Context, summary: &Summary) -> Result<(), Stop> {
        if let Reporter::Text(_) = self {
            write_last_line(&mut context.ui.last_page(), summary)?;
        }
        Ok(())
    }

    /// Reports a plan that has already been reviewed, without rendering it as text.
    pub fn report_reviewed(&self, context: &mut Context, plan: &Plan) -> Summary {
        plan.unreached
            .iter()
            .for_each(|host| context.diagnostics.push(host.diagnostic(&plan.options)));
        plan.warnings.iter().for_each(|warning| context.diagnostics.push(warning.clone()));
        let summary = Summary::of(plan, context.diagnostics.iter().map(|found| found.summary));
        match self {
            Reporter::Json(stream) => stream.plan(plan, &summary),
            Reporter::Text(progress) => progress.follow(plan),
        }
        summary
    }

    /// Reports the outcome of an apply.
    pub fn report_outcome(
        &self,
        context: &mut Context,
        command: Command,
        outcome: &Outcome,
    ) -> Result<(), Stop> {
        match self {
            Reporter::Json(stream) => stream.outcome(command, outcome),
            Reporter::Text(progress) => {
                let mut page = context.ui.last_page();
                write_summary(
                    &mut page,
                    command,
                    outcome,
                    progress.took(Instant::now()),
                    &|addr| progress.is_internal(addr),
                )?;
                if command == Command::Apply && !outcome.outputs.is_empty() {
                    let outputs = outcome.outputs.iter();
                    write_outputs(&mut page, outputs.map(|(name, value)| (name.as_str(), value)))?;
                }
            }
        }
        Ok(())
    }
}

/// Flushes standard output and returns an event receiver that prints progress to it.
pub fn progress(context: &mut Context) -> Result<Arc<Progress>, Stop> {
    context.ui.out.flush()?;
    let view = context.ui.view;
    let progress = if context.ui.is_live {
        Progress::live(view)
    } else {
        Progress::new(context.ui.live(), view)
    };
    Ok(Arc::new(progress))
}
