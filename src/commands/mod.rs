//! The subcommands. Each module defines a command's arguments and its `run` function.

mod adopt;
mod apply;
mod cert;
pub mod completion;
#[cfg(feature = "console")]
mod console;
mod defrag;
mod etcdctl;
mod explain;
mod fmt;
mod force_unlock;
mod graph;
mod help;
mod history;
mod init;
mod kubernetes;
mod members;
mod output;
mod plan;
mod restart;
mod restore;
mod show;
mod snapshot;
mod state;
mod status;
#[cfg(test)]
mod tests;
mod validate;
mod version;

use std::io::Write as _;
use std::path::PathBuf;

use clap::{ArgMatches, CommandFactory as _, Parser, Subcommand};
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::state::Lease as _;

use crate::args::completion::Shell;
use crate::args::{VariableArgs, WorkArgs};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::review::Detail;
use crate::view::progress::Command as Done;
use crate::wording::invocation::{Invocation, ParsedCommand};
use crate::wording::store_errors::state_failed;

/// Display order that lists global options after a command's own options.
const LAST: usize = 900;

/// Create and operate Kubernetes clusters and their etcd, with plan and apply.
///
/// Run "init" once, then "plan" to preview changes and "apply" to make them.
/// Flags can be written with one dash or two.
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    infer_long_args = false,
    subcommand_required = true,
    arg_required_else_help = true,
    help_template = help::template(),
    after_help = "Example:\n  quorate -C clusters/prod plan"
)]
pub struct Args {
    /// Switch to DIR before running the command.
    #[arg(short = 'C', long = "chdir", value_name = "DIR", global = true, display_order = LAST)]
    pub chdir: Option<PathBuf>,
    /// Disable colored output.
    #[arg(long, global = true, display_order = LAST)]
    pub no_color: bool,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Prepare a working directory and create an age identity for encrypting secrets.
    #[command(
        after_help = "Example:\n  quorate init -node root@10.0.0.6 -node root@10.0.0.7 -node root@10.0.0.8\n  quorate init a=root@10.0.0.6 b=root@10.0.0.7 c=root@10.0.0.8\n  quorate init -migrate-state"
    )]
    Init(init::migrate::InitArgs),
    /// Generate a configuration for an existing kubeadm or etcd cluster.
    #[command(after_help = "Example:\n  quorate adopt root@10.0.0.6")]
    Adopt(adopt::AdoptArgs),
    /// Check whether the configuration is valid, without connecting to any host.
    #[command(after_help = "Example:\n  quorate validate -json")]
    Validate(validate::ValidateArgs),
    /// Reformat configuration files in the standard style.
    #[command(after_help = "Example:\n  quorate fmt -check -diff -recursive")]
    Fmt(fmt::FmtArgs),
    /// Show the changes required by the current configuration.
    #[command(after_help = "Example:\n  quorate plan -var-file=prod.vars.hcl -detailed-exitcode")]
    Plan(plan::PlanArgs),
    /// Create or update resources to match the configuration.
    #[command(after_help = "Example:\n  quorate apply -auto-approve")]
    Apply(apply::ApplyArgs),
    /// Destroy all resources in the state, including etcd's data.
    #[command(
        // These arguments are hidden but parsed, so that the error can explain why they are
        // invalid.
        after_help = "Example:\n  quorate destroy",
        mut_arg("file", |arg| arg.hide(true)), mut_arg("replace", |arg| arg.hide(true)),
        mut_arg("renew_only", |arg| arg.hide(true)))]
    Destroy(apply::ApplyArgs),
    /// Restore etcd and Kubernetes from a snapshot, or recover etcd from quorum loss.
    #[command(after_help = "Example:\n  quorate restore backups/etcd-20261220.db")]
    Restore(restore::RestoreArgs),
    /// Show the current state or a saved plan.
    #[command(after_help = "Example:\n  quorate show prod.plan")]
    Show(show::ShowArgs),
    /// Show output values from the state.
    #[command(after_help = "Example:\n  quorate output -json endpoints")]
    Output(output::OutputArgs),
    /// Show the health, versions and certificates of etcd members and Kubernetes nodes.
    #[command(after_help = "Example:\n  quorate status root@10.0.0.6")]
    Status(status::StatusArgs),
    /// Save, list, verify, inspect and export etcd snapshots.
    #[command(subcommand, after_help = "Example:\n  quorate snapshot save")]
    Snapshot(snapshot::SnapshotCommand),
    /// Defragment etcd; if the NOSPACE alarm is active, also compact and clear the alarm.
    #[command(after_help = "Example:\n  quorate defrag")]
    Defrag(defrag::DefragArgs),
    /// Restart the etcd members one at a time, or named members and control plane nodes.
    #[command(after_help = "Example:\n  quorate restart infra0 infra1")]
    Restart(restart::RestartArgs),
    /// Reboot etcd members and Kubernetes nodes one at a time, for example to patch them.
    #[command(
        after_help = "Example:\n  quorate reboot infra0\n  quorate reboot -before='apt-get -y upgrade'"
    )]
    Reboot(restart::RebootArgs),
    /// Run etcdctl with the right endpoints and credentials, on an etcd member's host.
    #[command(after_help = "Example:\n  quorate etcdctl endpoint status -w table")]
    Etcdctl(etcdctl::EtcdctlArgs),
    /// Issue certificates for etcd's clients, and list all certificates.
    #[command(subcommand, after_help = "Example:\n  quorate cert issue patroni")]
    Cert(cert::CertCommand),
    /// Get a kubeconfig or the keys of the Kubernetes control plane.
    #[command(subcommand, after_help = "Example:\n  quorate kubernetes kubeconfig ~/.kube/config")]
    Kubernetes(kubernetes::KubernetesCommand),
    /// Show who changed the cluster or its state, when, and with what result.
    #[command(after_help = "Example:\n  quorate history -json")]
    History(history::HistoryArgs),
    /// Inspect and modify the state.
    #[command(subcommand, after_help = "Example:\n  quorate state list")]
    State(state::StateCommand),
    /// Show the documentation of a resource type, data source or built-in module.
    #[command(after_help = "Example:\n  quorate explain etcd-systemd")]
    Explain(explain::ExplainArgs),
    /// Evaluate expressions interactively or from standard input.
    #[cfg(feature = "console")]
    #[command(after_help = "Example:\n  quorate console -var size=3")]
    Console(console::ConsoleArgs),
    /// Print the dependency graph in Graphviz DOT format.
    #[command(after_help = "Example:\n  quorate graph | dot -Tsvg > graph.svg")]
    Graph(graph::GraphArgs),
    /// Generate a shell completion script.
    #[command(after_help = "Example:\n  quorate completion bash > /etc/bash_completion.d/quorate")]
    Completion {
        /// The shell to generate the script for.
        shell: Shell,
    },
    /// Generate man pages.
    #[command(after_help = "Example:\n  quorate man /usr/local/share/man/man1")]
    Man {
        /// The output directory.
        dir: PathBuf,
    },
    /// Release a stuck state lock.
    #[command(after_help = "Example:\n  quorate force-unlock 6b1b7a6e-6c54-4d0c-8f2b-0f1f5a1c9a01")]
    ForceUnlock(force_unlock::ForceUnlockArgs),
    /// Show the Quorate version.
    #[command(after_help = "Example:\n  quorate version -json")]
    Version(version::VersionArgs),
}

impl Args {
    /// Returns what advised commands take from the command line that also gave `matches`.
    pub fn invocation(&self, matches: &ArgMatches) -> Invocation {
        let parsed = ParsedCommand {
            definition: Args::command,
            directory: self.chdir.as_ref().map(|path| path.display().to_string()),
            host: self.command.host_without_state().map(str::to_owned),
            variables: self.command.variables().given,
            plan: self.command.plan_options(),
            applies_saved_plan: self.command.applies_saved_plan(),
        };
        Invocation::of(parsed, matches)
    }
}

impl Command {
    /// Returns the planning options, if the command has any.
    fn work(&self) -> Option<WorkArgs> {
        match self {
            Command::Plan(args) => Some(args.work.clone()),
            Command::Apply(args) | Command::Destroy(args) => Some(args.work.clone()),
            Command::Restore(args) => Some(args.work()),
            _ => None,
        }
    }

    /// Returns the options of `plan`, `apply` or `destroy`, if they are valid.
    pub fn plan_options(&self) -> Option<PlanOptions> {
        let goal = match self {
            Command::Plan(args) if args.destroy => Goal::Destroy,
            Command::Destroy(_) => Goal::Destroy,
            Command::Plan(_) | Command::Apply(_) => Goal::Converge,
            _ => return None,
        };
        self.work()?.plan_options(goal).ok()
    }

    /// Returns the values of `-var` and `-var-file`.
    pub fn variables(&self) -> VariableArgs {
        match self {
            Command::Validate(args) => args.variables.clone(),
            Command::State(state::StateCommand::Recover(args)) => args.variables.clone(),
            Command::Graph(args) => args.variables.clone(),
            #[cfg(feature = "console")]
            Command::Console(args) => args.variables.clone(),
            _ => self.work().map(|work| work.variables).unwrap_or_default(),
        }
    }

    /// Returns the SSH destination that the command uses in place of a state.
    pub fn host_without_state(&self) -> Option<&str> {
        match self {
            Command::Status(args) => args.host.as_deref(),
            Command::Snapshot(snapshot::SnapshotCommand::Save { host, .. }) => host.as_deref(),
            _ => None,
        }
    }

    /// Returns true for `apply FILE`.
    pub fn applies_saved_plan(&self) -> bool {
        matches!(self, Command::Apply(args) if args.file.is_some())
    }

    /// Returns the level of detail for rendering plans.
    fn detail(&self) -> Detail {
        let is_verbose = match self {
            Command::Show(args) => args.verbose,
            Command::Restart(args) => args.verbose,
            Command::Reboot(args) => args.common.verbose,
            _ => self.work().is_some_and(|work| work.verbose),
        };
        if is_verbose { Detail::Full } else { Detail::Brief }
    }

    /// Returns true if the command may prompt for missing values.
    fn may_prompt(&self) -> bool {
        match self {
            Command::Init(args) => args.input,
            Command::State(state::StateCommand::Recover(args)) => args.input,
            _ => self.work().is_none_or(|work| work.input),
        }
    }
}

/// Runs a command and prints its diagnostics.
pub fn run(context: &mut Context, args: &Args) -> Exit {
    context.ui.view = context.ui.view.with(args.command.detail());
    context.environment.is_unattended = !args.command.may_prompt();
    let outcome = match &args.command {
        Command::Init(args) => init::run(context, args),
        Command::Adopt(args) => adopt::run(context, args),
        Command::ForceUnlock(args) => force_unlock::run(context, args),
        Command::Validate(args) => validate::run(context, args),
        Command::Fmt(args) => fmt::run(context, args),
        Command::Plan(args) => plan::run(context, args),
        Command::Apply(args) => apply::run(context, args, Done::Apply),
        Command::Destroy(args) => apply::run(context, args, Done::Destroy),
        Command::Restore(args) => restore::run(context, args),
        Command::Show(args) => show::run(context, args),
        Command::Output(args) => output::run(context, args),
        Command::Status(args) => status::run(context, args),
        Command::Snapshot(command) => snapshot::run(context, command),
        Command::Defrag(args) => defrag::run(context, args),
        Command::Restart(args) => restart::restart(context, args),
        Command::Reboot(args) => restart::reboot(context, args),
        Command::Etcdctl(args) => etcdctl::run(context, args),
        Command::Cert(command) => cert::run(context, command),
        Command::Kubernetes(command) => kubernetes::run(context, command),
        Command::History(args) => history::run(context, args),
        Command::State(command) => state::run(context, command),
        Command::Explain(args) => explain::run(context, args),
        #[cfg(feature = "console")]
        Command::Console(args) => console::run(context, args),
        Command::Graph(args) => graph::run(context, args),
        Command::Completion { shell } => completion::run(context, *shell),
        Command::Man { dir } => completion::man(Args::command(), dir),
        Command::Version(args) => version::run(context, *args),
    };
    finish(context, outcome)
}

/// Releases the locks, and prints the diagnostics and the last page.
fn finish(context: &mut Context, outcome: Result<Exit, Stop>) -> Exit {
    // A leftover lock would block the next run.
    while let Err(error) = context.locks.release() {
        context.diagnostics.error(state_failed(&error));
    }
    let written = context.ui.out.flush().map_err(Stop::Output);
    let has_output = written.is_ok();
    let exit = context.exit_status(outcome.and_then(|exit| written.map(|()| exit)));
    context.ui.report(&context.diagnostics, &context.sources);
    let last_page = context.ui.flush_last_page();
    // An earlier failure to write was already reported.
    if !has_output {
        return exit;
    }
    let Err(error) = last_page else { return exit };
    context.diagnostics.retain(|_| false);
    let failed = context.exit_status(Err(Stop::Output(error)));
    context.ui.report(&context.diagnostics, &context.sources);
    exit.max(failed)
}
