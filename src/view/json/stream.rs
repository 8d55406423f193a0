//! The JSON lines output of `plan -json` and `apply -json`, documented in
//! `docs/reference/formats.md`.

use std::io::Write;
use std::sync::{Mutex, PoisonError};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::apply::Outcome;
use quorate_engine::diag::Diagnostic;
use quorate_engine::event::{Event, Events};
use quorate_engine::plan::{Action, Plan, Summary};
use quorate_engine::source::Sources;
use serde::Serialize;
use serde_json::Value as Json;

use crate::review::{drift_title, plan_counts, title};
use crate::view::diagnostic::{diagnostic_json, severity_word};
use crate::view::event::sentence;
use crate::view::progress::{Command, headline, is_finished};

/// A JSON lines writer.
pub struct Stream(Mutex<Box<dyn Write + Send>>);

#[derive(Serialize)]
struct Line<'a, T> {
    #[serde(flatten)]
    fact: T,
    message: &'a str,
}

/// The line types other than engine events.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Fact<'a> {
    Drift {
        address: &'a InstanceAddr,
    },
    Change {
        address: &'a InstanceAddr,
        action: Action,
    },
    Plan {
        #[serde(flatten)]
        counts: Summary,
        summary: &'a crate::review::Summary,
    },
    Outcome {
        outcome: &'static str,
        #[serde(flatten)]
        done: Summary,
    },
    Diagnostic {
        diagnostic: Json,
    },
}

impl Stream {
    /// Creates a stream that writes to `out`.
    pub fn new(out: Box<dyn Write + Send>) -> Stream {
        Stream(Mutex::new(out))
    }

    /// Reports the drift, each planned change and the change counts.
    pub fn plan(&self, plan: &Plan, summary: &crate::review::Summary) {
        for object in &plan.objects {
            if let Some(drift) = &object.drift {
                self.write_line(Fact::Drift { address: &object.addr }, &drift_title(object, drift));
            }
        }
        for object in plan.objects.iter().filter(|object| !object.is_unchanged()) {
            let change = Fact::Change { address: &object.addr, action: object.change.action() };
            self.write_line(change, &title(object));
        }
        self.write_line(
            Fact::Plan { counts: plan.summary(), summary },
            &format!("Plan: {}.", plan_counts(plan)),
        );
    }

    /// Reports the outcome of an apply.
    pub fn outcome(&self, command: Command, result: &Outcome) {
        let outcome = match (result.interrupted, is_finished(result)) {
            (true, _) => "interrupted",
            (false, true) => "complete",
            (false, false) => "incomplete",
        };
        self.write_line(Fact::Outcome { outcome, done: result.done }, &headline(command, result));
    }

    /// Reports a diagnostic.
    pub fn diagnostic(&self, diagnostic: &Diagnostic, sources: &Sources) {
        let message = format!("{}: {}", severity_word(diagnostic.severity), diagnostic.summary);
        self.write_line(
            Fact::Diagnostic { diagnostic: diagnostic_json(diagnostic, sources) },
            &message,
        );
    }

    /// Writes one line. Write errors are ignored so that they cannot abort the run.
    fn write_line(&self, fact: impl Serialize, message: &str) {
        let line = serde_json::to_string(&Line { fact, message }).unwrap_or_default();
        let mut out = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let _ = writeln!(out, "{line}").and_then(|()| out.flush());
    }
}

impl Events for Stream {
    fn emit(&self, event: Event) {
        self.write_line(&event, &sentence(&event));
    }
}
