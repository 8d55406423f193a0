//! Human-readable descriptions of engine events.

use quorate_engine::event::Event;
use quorate_engine::plan::Action;

use crate::review::step_line;
use crate::wording::text::{clean, seconds};

/// Describes an event, such as `pki_ca.etcd: Creating...`.
pub fn sentence(event: &Event) -> String {
    let text = match event {
        Event::Reading { host, .. } => format!("{host}: Reading..."),
        Event::Read { host, took } => format!("{host}: Read complete after {}", seconds(*took)),
        Event::Imported { addr, id } => format!("{addr}: Import complete [id={id}]"),
        Event::Started { addr, action } => format!("{addr}: {}...", participle(*action)),
        Event::StepStarted { step, .. } | Event::HostStep { step } => return step_line(step),
        Event::Waiting { addr, why, .. } | Event::Ailing { addr, why } => format!("{addr}: {why}"),
        Event::Working { addr, activity } => format!("{addr}: {}", activity.what),
        Event::HostWorking { host, activity } => format!("{host}: {}", activity.what),
        Event::RollingBack { addr, why } => format!("{addr}: Rolling back. {why}"),
        Event::PartFinished { addr, what, took } => {
            format!("{addr}: {what} complete after {}", seconds(*took))
        }
        Event::Finished { addr, action, took } => {
            format!("{addr}: {} complete after {}", noun(*action), seconds(*took))
        }
        Event::Failed { addr, action, .. } => format!("{addr}: {} failed", noun(*action)),
        Event::Skipped { addr, because: None } => format!("{addr}: Not started"),
        Event::Skipped { addr, because: Some(failed) } => {
            format!("{addr}: Not started, because {failed} failed")
        }
    };
    clean(&text).into_owned()
}

/// Returns the word for a running action.
pub fn participle(action: Action) -> &'static str {
    match action {
        Action::NoOp => "Keeping",
        Action::Read => "Reading",
        Action::Create => "Creating",
        Action::Update => "Modifying",
        Action::Replace => "Replacing",
        Action::Delete => "Destroying",
        Action::Forget => "Forgetting",
    }
}

/// Returns the word for a finished action.
fn noun(action: Action) -> &'static str {
    match action {
        Action::NoOp => "Check",
        Action::Read => "Read",
        Action::Create => "Creation",
        Action::Update => "Modifications",
        Action::Replace => "Replacement",
        Action::Delete => "Destruction",
        Action::Forget => "Forgetting",
    }
}
