//! The soak period of an upgrade, on one node: which components emulate a release, and when that
//! is refused.
//!
//! Entering it and rolling back are changes of the manifests like any other, with the same turn and
//! the same rollback. Completing the upgrade is an ordinary upgrade.

use std::collections::BTreeMap;

use quorate_engine::provider::Refusal;
use quorate_engine::world::{NodeEffect, ReleaseSwitch, Step};

use super::versions::NodeVersions;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::emulation::Emulation;
use crate::kubeadm::spec::emulation_rules::refusal;
use crate::kubeadm::spec::version::{has_later_minor, is_behind};

/// What the components of a node emulate, before and after a change.
#[derive(Default)]
pub(super) struct Emulations {
    current: BTreeMap<Component, Emulation>,
    next: BTreeMap<Component, Emulation>,
}

impl Emulations {
    /// Keeps what a node has.
    pub fn kept(versions: &NodeVersions) -> Emulations {
        let mut emulations = Emulations::default();
        let Some(emulated) = &versions.components else { return emulations };
        let of =
            |release: &String| Emulation { release: release.clone(), emulated: emulated.clone() };
        for component in Component::ALL {
            let release = versions.emulating.get(component.name());
            emulations.current.extend(release.map(|release| (component, of(release))));
            // Once the soak period has ended, the old release may be unable to read the data.
            let release = release.or(versions.committed_to.as_ref());
            emulations.next.extend(release.map(|release| (component, of(release))));
        }
        emulations
    }

    /// Gives a node what the configuration asks for: the `declared` emulation, or else the `wanted`
    /// version without any.
    pub fn wanted(
        versions: &NodeVersions,
        declared: Option<Emulation>,
        wanted: Option<&str>,
    ) -> Emulations {
        let mut emulations = Emulations::kept(versions);
        if let Some(declared) = declared {
            emulations.next = Component::ALL.map(|component| (component, declared.clone())).into();
        } else if wanted.is_some() && wanted == versions.components.as_deref() {
            emulations.next.clear();
        }
        emulations
    }

    /// Returns what a component emulates after the change.
    pub fn next(&self, component: Component) -> Option<Emulation> {
        self.next.get(&component).cloned()
    }

    /// Returns `None` if a component keeps its release.
    pub fn switch(&self, component: Component) -> Option<ReleaseSwitch> {
        match (self.current.get(&component).cloned(), self.next(component)) {
            (current, next) if current == next => None,
            (current, Some(Emulation { release, emulated })) => Some(ReleaseSwitch {
                from: current.map_or_else(|| emulated.clone(), |current| current.release),
                to: release,
                emulated: Some(emulated),
            }),
            (current, None) => current.map(|current| ReleaseSwitch {
                from: current.release,
                to: current.emulated,
                emulated: None,
            }),
        }
    }
}

/// Returns the switch that a step makes.
pub(crate) fn release_switch(step: &Step) -> Option<&ReleaseSwitch> {
    step.effects.iter().find_map(|effect| match effect {
        NodeEffect::SwitchRelease(switch) => Some(switch),
        _ => None,
    })
}

/// Returns true if a step gives a component a release that emulates another.
pub(crate) fn starts_emulation(step: &Step) -> bool {
    release_switch(step).is_some_and(|switch| switch.emulated.is_some())
}

/// Refuses an emulation or a rollback that the control plane node `name` cannot get. `wanted` is
/// the version that it should behave like.
pub(super) fn check_node(
    name: &str,
    versions: &NodeVersions,
    declared: Option<&Emulation>,
    wanted: &str,
) -> Result<(), Refusal> {
    let Some(running) = &versions.components else { return Ok(()) };
    if declared.is_none() && !versions.is_soaking() {
        return Ok(());
    }
    if let Some(emulation) = declared
        && has_later_minor(running, wanted)
    {
        return Err(too_late(
            name,
            &format!("it runs {running} without emulation"),
            Some(emulation),
        ));
    }
    if let Some(evidence) = &versions.unemulated
        && !has_later_minor(wanted, running)
    {
        return Err(too_late(name, evidence, declared));
    }
    let Some(Emulation { emulated, .. }) = declared else { return Ok(()) };
    if running != emulated {
        let detail = format!(
            "`emulated_version` is {emulated}, but a rollback would return {name} to {running}. \
             Nothing was changed."
        );
        let help = format!("Set `emulated_version = \"{running}\"`.");
        return Err(refusal("Invalid emulated version", detail, &help));
    }
    // Its kubeadm would have to finish that upgrade beside API servers of a later release.
    if versions.is_unfinished || is_behind(versions.addons.as_deref(), emulated) {
        let detail = format!("An earlier upgrade of {name} is unfinished. Nothing was changed.");
        let help = format!(
            "First apply with `kubernetes_version = \"{running}\"` and no `emulated_version`."
        );
        return Err(refusal("Cannot start the soak period", detail, &help));
    }
    Ok(())
}

/// The old release may be unable to read what the new one has stored without emulation.
fn too_late(name: &str, evidence: &str, declared: Option<&Emulation>) -> Refusal {
    let detail = format!(
        "The soak period is over on {name}: {evidence}. The old release may be unable to read \
         what the new one has stored since. Nothing was changed."
    );
    let forward = match declared {
        Some(_) => "Remove `emulated_version`",
        None => "Set `kubernetes_version` to the new release again",
    };
    let help = format!(
        "{forward}, and apply to complete the upgrade. The only way back is a rebuild from the \
         snapshot: see docs/upgrade-kubernetes.md, \"Roll back an upgrade\"."
    );
    refusal("Kubernetes can no longer be rolled back", detail, &help)
}
