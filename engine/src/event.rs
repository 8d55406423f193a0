//! Defines the events that the engine reports while it reads and changes hosts.
//!
//! `plan -json` and `apply -json` print events as JSON, which never includes a step's content.

use std::time::Duration;

use serde::{Serialize, Serializer};

use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::plan::Action;
use crate::value::Text;
use crate::world::activity::Activity;
use crate::world::{Host, Step};

/// A progress event.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Event {
    /// A host is being read.
    Reading {
        /// The host.
        #[serde(serialize_with = "name")]
        host: Host,
        /// The number of queries in the batch.
        #[serde(skip)]
        queries: usize,
    },
    /// A host was read.
    Read {
        /// The host.
        #[serde(serialize_with = "name")]
        host: Host,
        /// The duration of the round trip.
        #[serde(skip)]
        took: Duration,
    },
    /// An existing object was imported into the state.
    Imported {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The import ID.
        id: Text,
    },
    /// The change of an object started, or its next part.
    Started {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The action on the object.
        action: Action,
    },
    /// A step started. Steps that a host runs in quick succession are reported together.
    StepStarted {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The step.
        #[serde(skip)]
        step: Step,
    },
    /// The transfer or the work of an [`Event::HostStep`] has advanced.
    HostWorking {
        /// The host.
        #[serde(serialize_with = "name")]
        host: Host,
        /// The latest measurement.
        #[serde(flatten)]
        activity: Activity,
    },
    /// A transfer, or the work that a step waits for, has advanced.
    Working {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The latest measurement.
        #[serde(flatten)]
        activity: Activity,
    },
    /// A step failed, and the change is being rolled back.
    RollingBack {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The failure.
        why: String,
    },
    /// A step that belongs to no object started.
    HostStep {
        /// The step.
        #[serde(skip)]
        step: Step,
    },
    /// A condition is still not met.
    Waiting {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// Why the condition is not met.
        why: String,
        /// The time since the wait started.
        #[serde(skip)]
        elapsed: Duration,
    },
    /// An error occurred that may prevent a condition from being met.
    Ailing {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The error.
        why: String,
    },
    /// A part of an object's change completed. The next part starts after other objects' turns.
    PartFinished {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// What has completed, such as `Staging`.
        what: &'static str,
        /// The duration of the part.
        #[serde(skip)]
        took: Duration,
    },
    /// The change of an object completed and was recorded.
    Finished {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The action on the object.
        action: Action,
        /// The duration of the change.
        #[serde(skip)]
        took: Duration,
    },
    /// The change of an object failed.
    Failed {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The action that failed.
        action: Action,
        /// The error.
        #[serde(skip)]
        diagnostic: Diagnostic,
    },
    /// The change of an object was skipped because of a failure or an interrupt.
    Skipped {
        /// The object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The dependency that failed, or `None` after an interrupt.
        because: Option<InstanceAddr>,
    },
}

/// Serializes a host as its name, omitting the connection settings.
fn name<S: Serializer>(host: &Host, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(host)
}

/// Receives events.
pub trait Events: Send + Sync {
    /// Receives an event. This must not block for long.
    fn emit(&self, event: Event);
}

/// A receiver that ignores all events.
#[derive(Clone, Copy, Debug, Default)]
pub struct IgnoreEvents;

impl Events for IgnoreEvents {
    fn emit(&self, _: Event) {}
}
