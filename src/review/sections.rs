//! Groups a plan's objects into sections: local objects first, then each host, then objects that
//! span several hosts, and finally state-only updates.

use std::collections::BTreeSet;

use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::world::{Op, Step};

use super::action;
use super::detail::Detail;
use super::folded::is_folded;
use super::groups::grouped;
use super::objects::{host_label, host_of, is_state_only};
use crate::wording::text::{clean, natural_sort_key};

/// Where a change takes effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// No host: the state and the machine that runs Quorate.
    Local,
    /// One host, identified by its name and connection, because names need not be unique.
    Host(String),
    /// Several hosts at once.
    Several,
    /// A state-only update of an object that also exists outside the state.
    State,
}

impl Place {
    /// Returns the section heading.
    pub fn label(&self) -> &str {
        match self {
            Place::Local => "Local (no host)",
            Place::Several => "Across hosts",
            Place::State => "State only",
            Place::Host(label) => label,
        }
    }
}

/// The objects that change in one place, in plan order.
pub struct Section<'p> {
    /// The host or other place that the section covers.
    pub place: Place,
    /// The objects to show.
    pub objects: Vec<&'p PlannedObject>,
}

/// Returns the sections of a plan, with hosts sorted by name, and without folded objects.
pub fn sections(plan: &Plan, detail: Detail) -> Vec<Section<'_>> {
    let changed = plan.objects.iter().filter(|object| !object.is_unchanged());
    let shown = changed.filter(|object| detail == Detail::Full || !is_folded(plan, object));
    let places = grouped(shown.map(|object| (place(object), object))).into_iter();
    let mut sections: Vec<_> = places.map(|(place, objects)| Section { place, objects }).collect();
    sections.sort_by_cached_key(|section| match &section.place {
        Place::Local => (0, Vec::new()),
        Place::Host(label) => (1, natural_sort_key(label)),
        Place::Several => (2, Vec::new()),
        Place::State => (3, Vec::new()),
    });
    sections
}

/// Returns where an object's change takes effect.
pub fn place(object: &PlannedObject) -> Place {
    if is_state_only(object) {
        return Place::State;
    }
    let steps = object.change.steps().into_iter();
    let stepped = steps.filter(|step| !is_shown_elsewhere(object, step)).flat_map(hosts_of);
    let mut hosts = host_of(object).into_iter().chain(stepped).collect::<BTreeSet<_>>().into_iter();
    match (hosts.next(), hosts.next()) {
        (None, _) => Place::Local,
        (Some(name), None) => Place::Host(clean(&host_label(object).unwrap_or(name.into())).into()),
        (Some(_), Some(_)) => Place::Several,
    }
}

/// Returns true if the step is also listed under another host's object. All hosts pull a new image
/// before the first member restarts.
pub fn is_shown_elsewhere(object: &PlannedObject, step: &Step) -> bool {
    let host = step.host.as_ref().map(|host| &*host.name);
    matches!(step.op, Op::PullImage { .. }) && host != host_of(object)
}

/// Returns the hosts that a step changes or queries.
fn hosts_of(step: &Step) -> impl Iterator<Item = &str> {
    let asked = match &step.op {
        Op::Await { asks, .. } => asks.as_slice(),
        _ => &[],
    };
    let changed = step.host.as_ref().map(|host| &*host.name);
    changed.into_iter().chain(asked.iter().map(|ask| &*ask.host.name))
}

impl Section<'_> {
    /// Returns the heading with the change counts: `infra0 (ssh 10.0.0.6) · 2 to update`.
    pub fn title(&self) -> String {
        let verbs = grouped(self.objects.iter().map(|object| (action::verb(object), ())));
        let counts: Vec<String> =
            verbs.iter().map(|(verb, objects)| format!("{} to {verb}", objects.len())).collect();
        format!("{} · {}", self.place.label(), counts.join(", "))
    }
}
