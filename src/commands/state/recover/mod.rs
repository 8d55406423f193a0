//! `quorate state recover`

mod import;

use clap::Args as ClapArgs;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;

use crate::args::{LockArgs, VariableArgs, switch};
use crate::backend::audit;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::run::session::{Access, Session};

/// Arguments of `state recover`.
#[derive(Clone, Debug, ClapArgs)]
#[command(mut_arg("input", switch))]
pub struct RecoverArgs {
    /// Skip the prompt by giving the name of the etcd cluster, such as module.etcd.
    #[arg(long, value_name = "NAME")]
    pub confirm: Option<String>,
    /// Values of input variables.
    #[command(flatten)]
    pub variables: VariableArgs,
    /// State locking options.
    #[command(flatten)]
    pub locking: LockArgs,
    /// Prompt for missing values; with "false", a missing value is an error.
    #[arg(long, default_value_t = true)]
    pub input: bool,
}

/// Gets a lost state back.
pub fn run(context: &mut Context, args: &RecoverArgs) -> Result<Exit, Stop> {
    let session = Session::open(context, &args.variables)?;
    let timeout = Some(args.locking.lock_timeout);
    let mut locked = session.open_state(context, "state recover", Access::Write, timeout)?;
    if !locked.state().objects.is_empty() {
        let detail = format!("{} has a state. Nothing was changed.", locked.location());
        let help = help!("To compare it with the hosts, run `{}`.", Quorate::Plan);
        return Err(Diagnostic::error("The state is not lost", detail).help(help).into());
    }
    audit::begin(&mut locked, Some(&session.inputs.config.settings));
    let exit = import::run(context, session, &mut locked, args.input, args.confirm.as_deref());
    audit::finish(context, &mut locked, exit)
}
