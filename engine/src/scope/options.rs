//! Options of a plan: its goal, and the part of the configuration that it covers.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::LostState;
use crate::addr::{AddrError, BlockAddr, ConfigAddr, InstanceAddr, Key, ModuleInstance};
use crate::advice::{AdvisedCommand, Argument, Quorate, Scope, help};
use crate::diag::Diagnostic;
use crate::evaluation::InstanceAt;
use crate::value::Text;

/// The goal of a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Goal {
    /// Make the hosts match the configuration.
    #[default]
    Converge,
    /// Destroy everything in the state.
    Destroy,
    /// Renew expiring objects from their stored attributes, ignoring the configuration.
    RenewOnly,
}

/// The options of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanOptions {
    /// The goal of the plan.
    pub goal: Goal,
    /// The objects to replace even if they are unchanged (`-replace`).
    pub replace: BTreeSet<InstanceAddr>,
    /// The part of the configuration that the plan covers.
    pub extent: Extent,
    /// The modules or blocks of the cluster that `quorate restore` replaces. Each of its members is
    /// planned as a new object that starts alone, from data that the command puts in place.
    #[serde(skip)]
    pub restore: Vec<Target>,
    /// See [`crate::provider::PlanRequest::is_part_of_restore`].
    #[serde(skip)]
    pub is_part_of_restore: bool,
    /// Set if the plan records what the hosts have in place of a lost state.
    #[serde(skip)]
    pub lost_state: Option<LostState>,
}

/// The part of the configuration that a plan covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extent {
    /// The plan covers everything.
    #[default]
    All,
    /// The plan covers these targets and their dependencies.
    Only(Vec<Target>),
    /// The plan covers everything except these targets and their dependents.
    Except(Vec<Target>),
}

/// A module, a block or an instance, with everything in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    module: ModuleInstance,
    object: Option<(BlockAddr, Option<Key>)>,
}

impl From<Goal> for PlanOptions {
    fn from(goal: Goal) -> PlanOptions {
        PlanOptions { goal, ..PlanOptions::default() }
    }
}

impl PlanOptions {
    /// Returns true if an object belongs to the cluster that `quorate restore` replaces.
    pub(crate) fn is_in_restore(&self, addr: &InstanceAddr) -> bool {
        self.restore.iter().any(|target| target.contains(addr))
    }

    /// Returns true if the plan brings the state's recipients in line with the configuration. A
    /// renewal runs without review, and the other plans are about something else.
    pub fn changes_recipients(&self) -> bool {
        self.goal == Goal::Converge && self.extent == Extent::All
    }

    /// Returns an instance's import ID. Only a normal plan imports.
    pub(crate) fn import_id<'i>(&self, instance: &InstanceAt<'i>) -> Option<&'i Text> {
        if self.goal == Goal::Converge { instance.import_id } else { None }
    }

    /// Returns true if the options select an object directly, not just as a target's dependency.
    pub(crate) fn selects(&self, addr: &InstanceAddr) -> bool {
        match &self.extent {
            Extent::All => true,
            Extent::Only(targets) => targets.iter().any(|target| target.contains(addr)),
            Extent::Except(targets) => !targets.iter().any(|target| target.contains(addr)),
        }
    }

    /// Returns the addresses given to `-target` or `-exclude`.
    pub fn targets(&self) -> &[Target] {
        match &self.extent {
            Extent::All => &[],
            Extent::Only(targets) | Extent::Except(targets) => targets,
        }
    }

    /// Returns the addresses that a refusal advises to replace: those given to `-replace`, then the
    /// `needed` ones. A refused plan has replaced nothing, so without the former, two refusals
    /// could each advise the command that the other refuses.
    pub(crate) fn replace_and(&self, needed: impl IntoIterator<Item = String>) -> Vec<String> {
        self.replace.iter().map(ToString::to_string).chain(needed).collect()
    }

    /// Returns an apply that also replaces the `needed` objects, and covers as little
    /// else as it can. `are_planned` is true if the refused plan covers all of them.
    pub(crate) fn command_to_replace(
        &self,
        needed: &[String],
        are_planned: bool,
    ) -> AdvisedCommand {
        let replace = arguments(Argument::Replace, self.replace_and(needed.to_vec()));
        // `-replace` fails for an object that the plan does not cover.
        let extent = match &self.extent {
            Extent::All => Vec::new(),
            Extent::Only(targets) if are_planned => arguments(Argument::Target, targets),
            Extent::Only(targets) => {
                [arguments(Argument::Target, targets), arguments(Argument::Target, needed)].concat()
            }
            Extent::Except(targets) if are_planned => arguments(Argument::Exclude, targets),
            Extent::Except(_) => Vec::new(),
        };
        Quorate::Apply.with_all([replace, extent].concat()).scope(Scope::AsWritten)
    }

    /// Returns an apply that also excludes these objects. It has no `-target`, which
    /// cannot be combined with `-exclude`.
    pub(crate) fn command_to_exclude(&self, objects: &[&InstanceAddr]) -> AdvisedCommand {
        let replaced = self.replace.iter().filter(|addr| !objects.contains(addr));
        let excluded = match &self.extent {
            Extent::Except(targets) => &targets[..],
            Extent::All | Extent::Only(_) => &[],
        };
        let mut all = arguments(Argument::Replace, replaced);
        all.extend(arguments(Argument::Exclude, excluded));
        all.extend(arguments(Argument::Exclude, objects));
        Quorate::Apply.with_all(all)
    }

    /// Returns the warning shown when planning with `-target` or `-exclude`.
    pub fn warning(&self) -> Option<Diagnostic> {
        let option = self.option()?;
        let detail = format!(
            "You are creating a plan with the {option} option, which means that the result of this \
             plan may not represent all of the changes requested by the current configuration."
        );
        let help = format!(
            "The {option} option is not for routine use, and is provided only for exceptional \
             situations such as recovering from errors or mistakes."
        );
        Some(Diagnostic::warning("Resource targeting is in effect", detail).help(help))
    }

    /// Returns the warning shown after applying with `-target` or `-exclude`.
    pub fn post_apply_warning(&self) -> Option<Diagnostic> {
        let option = self.option()?;
        let detail = format!(
            "The plan was created with the {option} option in effect, so some changes requested in \
             the configuration may have been ignored and the output values may not be fully \
             updated."
        );
        let help = help!(
            "Run \"{}\" to verify that no other changes are pending.",
            Quorate::Plan.scope(Scope::AsWritten)
        );
        Some(Diagnostic::warning("Applied changes may be incomplete", detail).help(help))
    }

    /// Returns the option to warn about. `destroy -target` is the ordinary way to destroy one of
    /// several clusters, and ignores the configuration anyway.
    fn option(&self) -> Option<&'static str> {
        if self.goal == Goal::Destroy {
            return None;
        }
        match self.extent {
            Extent::All => None,
            Extent::Only(_) => Some("-target"),
            Extent::Except(_) => Some("-exclude"),
        }
    }
}

/// Returns an argument of one kind for each address.
fn arguments(
    kind: fn(String) -> Argument,
    addrs: impl IntoIterator<Item = impl fmt::Display>,
) -> Vec<Argument> {
    addrs.into_iter().map(|addr| kind(addr.to_string())).collect()
}

impl Target {
    /// Returns the module, if the target is all of it.
    pub fn as_module(&self) -> Option<&ModuleInstance> {
        self.object.is_none().then_some(&self.module)
    }

    /// True if an object is the target or belongs to it. A module without a key means all its
    /// instances.
    pub fn contains(&self, addr: &InstanceAddr) -> bool {
        let target_path = &self.module.0;
        let object_path = &addr.module.0;
        if object_path.len() < target_path.len() {
            return false;
        }
        for ((target_name, target_key), (name, key)) in target_path.iter().zip(object_path) {
            let key_matches = target_key.is_none() || target_key == key;
            if target_name != name || !key_matches {
                return false;
            }
        }
        // A module also contains the objects of the modules that it calls.
        let Some((block, key)) = &self.object else { return true };
        let key_matches = key.is_none() || addr.key == *key;
        object_path.len() == target_path.len() && addr.block == *block && key_matches
    }

    /// Like [`Target::contains`], but a module also includes what it has left on lost hosts. The
    /// address of a block or an instance does not: it now belongs to their successors.
    pub fn contains_with_lost(&self, addr: &InstanceAddr) -> bool {
        if self.contains(addr) {
            return true;
        }
        let Some((_, original)) = addr.split_lost_host() else { return false };
        self.object.is_none() && self.contains(&original)
    }

    /// Returns an object's new address when this target moves to `to`, or `None` if the targets are
    /// of different kinds.
    pub fn moved_address(&self, to: &Target, addr: &InstanceAddr) -> Option<InstanceAddr> {
        let rest = addr.module.0.get(self.module.0.len()..)?;
        match (&self.object, &to.object) {
            (None, None) => {
                let mut module = to.module.clone();
                let moves_all_instances =
                    self.module.0.last().is_some_and(|(_, key)| key.is_none());
                let (_, instance_key) = addr.module.0.get(self.module.0.len() - 1)?;
                // Without a key the move applies to all instances, and each keeps its key.
                if moves_all_instances && let Some((_, key @ None)) = module.0.last_mut() {
                    *key = instance_key.clone();
                }
                module.0.extend(rest.iter().cloned());
                Some(InstanceAddr { module, ..addr.clone() })
            }
            (Some((from, from_key)), Some((block, key))) if from.kind == block.kind => {
                let key = match (from_key, key) {
                    (None, None) => addr.key.clone(),
                    // Several instances cannot move to a single one.
                    (None, Some(_)) if addr.key.is_some() => return None,
                    (_, key) => key.clone(),
                };
                Some(InstanceAddr {
                    module: to.module.clone(),
                    block: block.clone(),
                    key,
                    deposed: addr.deposed,
                })
            }
            _ => None,
        }
    }

    /// True if the target can contain instances of a block.
    pub fn touches(&self, addr: &ConfigAddr) -> bool {
        let path = self.module.path();
        match &self.object {
            Some((block, _)) => addr.module == path && addr.block == *block,
            None => addr.module.0.starts_with(&path.0),
        }
    }
}

impl From<InstanceAddr> for Target {
    fn from(addr: InstanceAddr) -> Target {
        Target { module: addr.module, object: Some((addr.block, addr.key)) }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((block, key)) = &self.object else { return self.module.fmt(f) };
        let addr = InstanceAddr {
            module: self.module.clone(),
            block: block.clone(),
            key: key.clone(),
            deposed: None,
        };
        addr.fmt(f)
    }
}

impl FromStr for Target {
    type Err = AddrError;

    fn from_str(text: &str) -> Result<Target, AddrError> {
        let (module, object) = crate::addr::parse_partial(text)?;
        Ok(Target { module, object })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advised_command_keeps_the_extent_that_it_can() {
        let given = || vec!["module.given".parse().unwrap()];
        let needed = ["host_file.needed".to_owned()];
        let object = needed[0].parse().unwrap();
        for (extent, if_planned, if_not_planned, to_exclude) in [
            (Extent::All, "", "", ""),
            (
                Extent::Only(given()),
                " -target=module.given",
                " -target=module.given -target=host_file.needed",
                "",
            ),
            (Extent::Except(given()), " -exclude=module.given", "", " -exclude=module.given"),
        ] {
            let options = PlanOptions { extent, ..PlanOptions::default() };
            for (are_planned, extent) in [(true, if_planned), (false, if_not_planned)] {
                let line = options
                    .command_to_replace(&needed, are_planned)
                    .line(None, &[])
                    .replace('\'', "");
                assert_eq!(line, format!("quorate apply -replace=host_file.needed{extent}"));
            }
            let line = options.command_to_exclude(&[&object]).line(None, &[]).replace('\'', "");
            assert_eq!(line, format!("quorate apply{to_exclude} -exclude=host_file.needed"));
        }
    }
}
