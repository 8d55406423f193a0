//! Arguments shared by several commands, and argument parsing.

pub mod completion;
mod from_environment;
mod mistyped;
mod normalize;
mod variables;

use std::ffi::OsString;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Args as ClapArgs, ColorChoice, Parser};
use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::scope::{Extent, Goal, PlanOptions, Target};

use normalize::Flags;

pub use variables::VariableArgs;

/// The default of `-parallelism`, as in Terraform.
pub const PARALLELISM: u16 = 10;

/// Options shared by the commands that create a plan.
#[derive(Clone, Debug, ClapArgs)]
#[allow(clippy::duplicated_attributes, reason = "several arguments are switches")]
#[command(mut_arg("lock", switch), mut_arg("input", switch))]
pub struct WorkArgs {
    /// Values of input variables.
    #[command(flatten)]
    pub variables: VariableArgs,
    /// Options that customize the plan.
    #[command(flatten)]
    pub options: PlanOptionArgs,
    /// Show every attribute and step, also of built-in modules.
    #[arg(long)]
    pub verbose: bool,
    /// Limit the number of concurrent operations [default: 10, or a pool's larger max_unavailable].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(overrides_with = "parallelism")]
    pub parallelism: Option<u16>,
    /// Hold the state lock during the operation; "false" is dangerous if other runs can start.
    #[arg(long, default_value_t = true)]
    pub lock: bool,
    /// State locking options.
    #[command(flatten)]
    pub locking: LockArgs,
    /// Prompt for missing values; with "false", a missing value is an error.
    #[arg(long, default_value_t = true)]
    pub input: bool,
}

/// Options that limit a plan or force changes that the configuration does not require.
#[derive(Clone, Debug, Default, PartialEq, ClapArgs)]
pub struct PlanOptionArgs {
    /// Limit the plan to this module, resource or instance and its dependencies (repeatable).
    #[arg(long, value_name = "ADDR", conflicts_with = "exclude")]
    pub target: Vec<Target>,
    /// Exclude this module, resource or instance and its dependents (repeatable).
    #[arg(long, value_name = "ADDR")]
    pub exclude: Vec<Target>,
    /// Force the replacement of this resource instance (repeatable).
    #[arg(long, value_name = "ADDR")]
    pub replace: Vec<InstanceAddr>,
    /// Only renew expiring certificates, using the settings recorded in the state.
    #[arg(long, conflicts_with = "replace")]
    pub renew_only: bool,
}

impl WorkArgs {
    /// Returns how long to wait for the state lock, or `None` for `-lock=false`.
    pub fn lock_timeout(&self) -> Option<Duration> {
        self.lock.then_some(self.locking.lock_timeout)
    }

    /// Returns the plan options. `-renew-only` overrides `goal`.
    ///
    /// # Errors
    /// Fails if the options are incompatible.
    pub fn plan_options(&self, goal: Goal) -> Result<PlanOptions, Diagnostic> {
        let PlanOptionArgs { target, exclude, replace, renew_only } = &self.options;
        if goal == Goal::Destroy && !replace.is_empty() {
            let detail = "Forcing resource instance replacement (with -replace=...) is allowed \
                          only in normal planning mode, not when destroying.";
            return Err(Diagnostic::error("Unsupported plan mode", detail));
        }
        let extent = match (target.is_empty(), exclude.is_empty()) {
            (true, true) => Extent::All,
            (false, _) => Extent::Only(target.clone()),
            (true, false) => Extent::Except(exclude.clone()),
        };
        Ok(PlanOptions {
            goal: if *renew_only { Goal::RenewOnly } else { goal },
            replace: replace.iter().cloned().collect(),
            extent,
            ..PlanOptions::default()
        })
    }
}

/// State locking options.
#[derive(Clone, Copy, Debug, ClapArgs)]
pub struct LockArgs {
    /// How long to wait for the state lock, such as 30s or 5m.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration)]
    // An advised command repeats the option, which `QUORATE_CLI_ARGS` may add as well.
    #[arg(overrides_with = "lock_timeout")]
    pub lock_timeout: Duration,
}

/// Makes a flag accept an optional boolean: `-lock` is the same as `-lock=true`.
pub fn switch(flag: Arg) -> Arg {
    let flag = flag.action(ArgAction::Set).value_name("BOOL").hide_possible_values(true);
    flag.num_args(0..=1).require_equals(true).default_missing_value("true")
}

/// Parses the command line and `QUORATE_CLI_ARGS`. Long flags may have one dash or two.
pub fn parse<P: Parser>(
    typed: impl IntoIterator<Item = OsString>,
    variable: &dyn Fn(&str) -> Option<OsString>,
) -> Result<(P, ArgMatches), clap::Error> {
    let command = P::command();
    let flags = Flags::of(&command);
    let typed: Vec<OsString> = typed.into_iter().collect();
    let completed = from_environment::insert_args(&typed, &command, &flags, variable)
        .map_err(|text| command.clone().error(clap::error::ErrorKind::InvalidValue, text))?;
    let line = normalize::normalize(completed, &flags);
    let is_plain = line.iter().any(|arg| arg == "--no-color");
    let command = command.color(if is_plain { ColorChoice::Never } else { ColorChoice::Auto });
    let matches = command.clone().try_get_matches_from(&line);
    let parsed = matches.and_then(|matches| Ok((P::from_arg_matches(&matches)?, matches)));
    parsed.map_err(|error| mistyped::suggest(error, &command, &line))
}

/// Parses a duration in Terraform's syntax: `30s`, `5m`, `1h`, `1m30s`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let invalid = |_| format!("{text:?} is not a valid duration; examples: 30s, 5m, 1m30s");
    humantime::parse_duration(text).map_err(invalid)
}
