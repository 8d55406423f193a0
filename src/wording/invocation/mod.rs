//! How Quorate was called, and the commands that it advises as a result.
//!
//! [`Invocation::command_line`] writes every advised command. It never repeats a consent, such as
//! `-auto-approve`, `-confirm` or `-lock=false`, because the next command does something else.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt::Display;

use clap::ArgMatches;
use clap::parser::ValueSource;
use quorate_engine::addr::ModulePath;
use quorate_engine::advice::{AdvisedCommand, Argument, Help, Quorate, Scope, help};
use quorate_engine::config::{Config, VarSource};
use quorate_engine::diag::Diagnostics;
use quorate_engine::scope::{Extent, Goal, PlanOptions, Target};

use super::text::{clean, shell_word};
use crate::registry::registry;

/// The options that pass to every command that accepts them.
const ALWAYS_KEPT: [&str; 4] = ["lock-timeout", "parallelism", "powered-off", "etcdutl"];
/// Gives up the data of a member. Advice to recover in another way may need that data.
const KEPT_TO_RESUME: &str = "exclude-survivor";

const WIDER: &str = "\nA command without your -target or -exclude can change more. Read its plan.";

/// What the CLI has made of its command line.
pub(crate) struct ParsedCommand {
    /// Builds the definition of the CLI, which says what options each command accepts.
    pub definition: fn() -> clap::Command,
    /// The directory of `-C`.
    pub directory: Option<String>,
    /// The SSH destination of a command that works without a state.
    pub host: Option<String>,
    /// The `-var` and `-var-file` options.
    pub variables: Vec<VarSource>,
    /// The options of `plan`, `apply` or `destroy`.
    pub plan: Option<PlanOptions>,
    /// True for `apply FILE`.
    pub applies_saved_plan: bool,
}

/// The options of this run that an advised command may need. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Invocation {
    /// Builds the definition of the CLI. Only a run that has options to pass on needs it.
    definition: Option<fn() -> clap::Command>,
    /// The directory of `-C`.
    directory: Option<String>,
    /// The SSH destination of a command that works without a state.
    host: Option<String>,
    variables: Vec<VarSource>,
    /// The variables that the configuration declares as not sensitive.
    public_variables: BTreeSet<String>,
    /// The goal and the extent of the run, and what it has yet to replace.
    plan: PlanOptions,
    /// True if each `-target` is known to be a whole cluster.
    targets_clusters: bool,
    applies_saved_plan: bool,
    restores_only_etcd: bool,
    /// The names and values of the options that are repeated as they were given.
    verbatim: Vec<(&'static str, String)>,
}

impl Invocation {
    /// Reads the command line, from which both `parsed` and `matches` come.
    pub(crate) fn of(parsed: ParsedCommand, mut matches: &ArgMatches) -> Invocation {
        while let Some((_, of_subcommand)) = matches.subcommand() {
            matches = of_subcommand;
        }
        // For a command that makes no plan of its own choosing, `-target` selects the cluster.
        let targets_clusters = parsed.plan.is_none();
        let cluster = given(matches, "target").and_then(|target| target.parse().ok());
        let extent = cluster.map_or(Extent::All, |cluster| Extent::Only(vec![cluster]));
        let names = ALWAYS_KEPT.into_iter().chain([KEPT_TO_RESUME]);
        Invocation {
            definition: Some(parsed.definition),
            directory: parsed.directory,
            host: parsed.host,
            variables: parsed.variables,
            public_variables: BTreeSet::new(),
            plan: parsed.plan.unwrap_or(PlanOptions { extent, ..PlanOptions::default() }),
            targets_clusters,
            applies_saved_plan: parsed.applies_saved_plan,
            restores_only_etcd: given(matches, "etcd-only").is_some(),
            verbatim: names.filter_map(|name| Some((name, given(matches, name)?))).collect(),
        }
    }

    /// Learns which variables may be shown, and whether the targets are clusters.
    pub(crate) fn learn_from(&mut self, config: &Config) {
        if let Some(root) = config.modules.get(&ModulePath::default()) {
            let public = root.variables.iter().filter(|(_, variable)| !variable.sensitive);
            self.public_variables = public.map(|(name, _)| name.to_string()).collect();
        }
        if let Extent::Only(targets) = &self.plan.extent {
            self.targets_clusters |= targets.iter().all(|target| is_cluster(target, config));
        }
    }

    /// Returns the `-var` and `-var-file` options.
    pub(crate) fn variables(&self) -> &[VarSource] {
        &self.variables
    }

    /// Sets the options that repeat or resume the run, in place of those on the command line.
    pub(crate) fn resume_with(&mut self, plan: PlanOptions) {
        self.plan = plan;
    }

    /// Returns advice as text.
    pub fn text(&self, advice: impl Into<Help>) -> String {
        advice.into().render(|command| self.command_line(command))
    }

    /// Returns the advice of a diagnostic as text, with a caution about any command that cannot
    /// have the options of this run.
    pub(crate) fn help(&self, help: &Help) -> String {
        let mut text = self.text(help.clone());
        if help.commands().any(|command| self.changes_more(command)) {
            text += WIDER;
        }
        if let Some(host) = &self.host
            && help.commands().any(|command| self.adapted(command).needs_state())
        {
            text += &self.text(help!(
                "\nThat needs the cluster's state. If you have none, first run: {}",
                Quorate::Adopt.with(host.as_str())
            ));
        }
        text
    }

    /// Returns the diagnostics as they are printed, with their commands written out.
    pub(crate) fn complete(&self, diagnostics: &Diagnostics) -> Diagnostics {
        let mut diagnostics = diagnostics.clone();
        for help in diagnostics.iter_mut().filter_map(|diagnostic| diagnostic.help.as_mut()) {
            *help = self.help(help).into();
        }
        diagnostics
    }

    /// Returns an advised command as the operator has to type it.
    pub fn command_line(&self, advised: &AdvisedCommand) -> String {
        if advised.scope == Scope::Elsewhere {
            return clean(&advised.line(None, &[])).into_owned();
        }
        let command = self.adapted(advised);
        let mut options = Vec::new();
        // A saved plan has its own variables and extent, and rejects any others.
        if !command.arguments.iter().any(|argument| matches!(argument, Argument::SavedPlan(_))) {
            options.extend(self.variable_options(&command));
            options.extend(self.plan_options(&command));
        }
        options.extend(self.other_options(&command));
        let directory = self.directory.as_deref().map(shell_word);
        clean(&command.line(directory.as_deref(), &options)).into_owned()
    }

    /// Returns the command that does what `advised` means in this run.
    fn adapted(&self, advised: &AdvisedCommand) -> AdvisedCommand {
        let mut command = advised.clone();
        if let Some(host) = &self.host
            && matches!(command.subcommand, Quorate::Status | Quorate::SnapshotSave)
            && command.needs_state()
        {
            return command.with(Argument::Host(host.clone()));
        }
        if command.scope != Scope::SameRun {
            return command;
        }
        // The state has changed, so the saved plan is stale.
        if self.applies_saved_plan && command.subcommand == Quorate::Apply {
            command = Quorate::Plan.with("-out=FILE").scope(Scope::SameRun);
        }
        // An apply would create again what the run has destroyed.
        match (self.plan.goal, command.subcommand) {
            (Goal::Destroy, Quorate::Apply) => Quorate::Destroy.scope(Scope::SameRun),
            (Goal::Destroy, Quorate::Plan) => command.with("-destroy"),
            _ => command,
        }
    }

    fn variable_options(&self, command: &AdvisedCommand) -> Vec<String> {
        if self.variables.is_empty() || !self.accepts(command, "var") {
            return Vec::new();
        }
        let variable_option = |source: &VarSource| match source {
            VarSource::File(path) => Some(option("var-file", path)),
            VarSource::Assignment(assignment) => {
                let (name, _) = assignment.split_once('=')?;
                if self.public_variables.contains(name) {
                    return Some(option("var", assignment));
                }
                // The value may be a secret, so it is not repeated.
                Some(option("var", format_args!("{name}=...")))
            }
        };
        self.variables.iter().filter_map(variable_option).collect()
    }

    fn plan_options(&self, command: &AdvisedCommand) -> Vec<String> {
        let mut options = Vec::new();
        if self.keeps_extent(command) {
            let is_exclusion = matches!(self.plan.extent, Extent::Except(_));
            let name = if is_exclusion { "exclude" } else { "target" };
            options.extend(self.plan.targets().iter().map(|target| option(name, target)));
        }
        if command.scope == Scope::SameRun && makes_plan(command) {
            options.extend(self.plan.replace.iter().map(|addr| option("replace", addr)));
            if self.plan.goal == Goal::RenewOnly {
                options.push("-renew-only".to_owned());
            }
        }
        options
    }

    fn other_options(&self, command: &AdvisedCommand) -> Vec<String> {
        let mut options = Vec::new();
        for (name, value) in &self.verbatim {
            let is_kept = *name != KEPT_TO_RESUME || command.scope == Scope::SameRun;
            if is_kept && self.accepts(command, name) {
                options.push(option(name, value));
            }
        }
        if self.restores_only_etcd && command.subcommand == Quorate::Restore {
            options.push("-etcd-only".to_owned());
        }
        options
    }

    /// Returns true if the CLI defines an option for a command.
    fn accepts(&self, command: &AdvisedCommand, name: &str) -> bool {
        let Some(root) = self.definition.map(|build| build()) else { return false };
        let mut path = command.subcommand.name().split(' ');
        let definition = path.try_fold(&root, |parent, word| parent.find_subcommand(word));
        definition
            .is_some_and(|found| found.get_arguments().any(|arg| arg.get_long() == Some(name)))
    }

    /// Returns true if a command inherits the `-target` or `-exclude` of this run.
    fn keeps_extent(&self, command: &AdvisedCommand) -> bool {
        match (&self.plan.extent, command.scope) {
            (Extent::All, _) | (_, Scope::AsWritten | Scope::Elsewhere) => false,
            (Extent::Except(_), _) => makes_plan(command),
            (Extent::Only(_), Scope::SameRun) if makes_plan(command) => true,
            // A repair may need other objects of the cluster than the targeted ones.
            (Extent::Only(_), _) if !self.targets_clusters => false,
            (Extent::Only(_), _) if makes_plan(command) => true,
            // These take one etcd cluster. The `-target` of `kubernetes` is a control plane.
            (Extent::Only(clusters), _) => {
                let takes_cluster = [Quorate::Restore, Quorate::Etcdctl, Quorate::CertIssue];
                clusters.len() == 1 && takes_cluster.contains(&command.subcommand)
            }
        }
    }

    /// Returns true if a command may change what the operator has kept out of this run.
    fn changes_more(&self, command: &AdvisedCommand) -> bool {
        if !matches!(command.subcommand, Quorate::Apply | Quorate::Destroy) {
            return false;
        }
        if self.keeps_extent(command) {
            return false;
        }
        let as_argument = match self.plan.extent {
            Extent::All => return false,
            Extent::Only(_) => Argument::Target,
            Extent::Except(_) => Argument::Exclude,
        };
        let mut limits = self.plan.targets().iter().map(|target| as_argument(target.to_string()));
        !limits.all(|limit| command.arguments.contains(&limit))
    }
}

/// Returns the values of an option, separated by commas, unless it has its default.
fn given(matches: &ArgMatches, name: &str) -> Option<String> {
    let id = name.replace('-', "_");
    let values = matches.try_get_raw(&id).ok()??;
    if matches.value_source(&id) != Some(ValueSource::CommandLine) {
        return None;
    }
    Some(values.map(|value| value.to_string_lossy()).collect::<Vec<_>>().join(","))
}

fn makes_plan(command: &AdvisedCommand) -> bool {
    matches!(command.subcommand, Quorate::Plan | Quorate::Apply | Quorate::Destroy)
}

/// Returns true for a whole module that declares members.
fn is_cluster(target: &Target, config: &Config) -> bool {
    let Some(instance) = target.as_module() else { return false };
    let Some(module) = config.modules.get(&instance.path()) else { return false };
    let registry = registry();
    let mut resources = module.blocks.keys().filter_map(|addr| registry.find_resource(&addr.kind));
    resources.any(|resource| resource.membership().is_some())
}

fn option(name: &str, value: impl Display) -> String {
    format!("-{name}={}", shell_word(&value.to_string()))
}
