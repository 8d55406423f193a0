//! The command `quorate force-unlock`.

use clap::Args as ClapArgs;

use crate::backend::of_dir;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::ui::UNLOCK;

/// Arguments of `force-unlock`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ForceUnlockArgs {
    /// The lock ID, as shown in the lock error.
    pub id: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub force: bool,
}

/// Releases the lock of a run that has crashed.
pub fn run(context: &mut Context, args: &ForceUnlockArgs) -> Result<Exit, Stop> {
    let backend = of_dir(context)?;
    if !args.force && !context.ui.approve(&UNLOCK, true)? {
        context.ui.line("Cancelled.")?;
        return Ok(Exit::User);
    }
    backend.force_unlock(&args.id)?;
    context.ui.line("The state has been unlocked.")?;
    Ok(Exit::Success)
}
