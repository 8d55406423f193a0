//! Human-readable descriptions of engine events.

use quorate_engine::event::Event;
use quorate_engine::plan::Action;

use crate::review::step_line;
use crate::text::{clean, seconds};

/// Describes an event, such as `pki_ca.etcd: Creating...`.
pub fn sentence(event: &Event) -> String {
    let text = match event {
        Event::Reading { host, .. } => format!("{host}: Reading..."),
        Event::Read { host, took } => format!("{host}: Read complete after {}", seconds(*took)),
        Event::Imported { addr, id } => format!("{addr}: Import complete [id={id}]"),
        Event::Started { addr, action } => format!("{addr}: {}...", words(*action).0),
        Event::StepStarted { step, .. } | Event::HostStep { step } => return step_line(step),
        Event::Waiting { addr, why, .. } | Event::Ailing { addr, why } => format!("{addr}: {why}"),
        Event::Working { addr, activity } => format!("{addr}: {}", activity.what),
        Event::HostWorking { host, activity } => format!("{host}: {}", activity.what),
        Event::RollingBack { addr, why } => format!("{addr}: Rolling back. {why}"),
        Event::Finished { addr, action, took } => {
            format!("{addr}: {} complete after {}", words(*action).1, seconds(*took))
        }
        Event::Failed { addr, action, .. } => format!("{addr}: {} failed", words(*action).1),
        Event::Skipped { addr, because: None } => format!("{addr}: Not started"),
        Event::Skipped { addr, because: Some(failed) } => {
            format!("{addr}: Not started, because {failed} failed")
        }
    };
    clean(&text).into_owned()
}

/// Returns the words for a running action and for a finished one.
pub fn words(action: Action) -> (&'static str, &'static str) {
    match action {
        Action::NoOp => ("Keeping", "Check"),
        Action::Read => ("Reading", "Read"),
        Action::Create => ("Creating", "Creation"),
        Action::Update => ("Modifying", "Modifications"),
        Action::Replace => ("Replacing", "Replacement"),
        Action::Delete => ("Destroying", "Destruction"),
        Action::Forget => ("Forgetting", "Forgetting"),
    }
}
