//! The command `quorate import`.

use std::collections::BTreeMap;

use clap::Args as ClapArgs;
use quorate_engine::addr::{InstanceAddr, Mode, shell_quoted};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Extent, PlanOptions, Planning, Target};
use quorate_engine::state::LockedState;

use super::reporter::{progress, report_unreached};
use super::state_edit::record;
use crate::args::{LockArgs, VariableArgs};
use crate::context::{Context, Stop};
use crate::exit::Exit;
use crate::interrupt::runtime;
use crate::session::{Access, Session};
use crate::text::clean;

/// Arguments of `import`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ImportArgs {
    /// The resource address to import to; it must exist in the configuration.
    pub address: InstanceAddr,
    /// The ID of the existing object, such as the path of a file.
    pub id: String,
    /// Values of input variables.
    #[command(flatten)]
    pub variables: VariableArgs,
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
}

/// Imports an existing object into the state.
pub fn run(context: &mut Context, args: &ImportArgs) -> Result<Exit, Stop> {
    let addr = &args.address;
    if addr.block.mode == Mode::Data {
        let detail = "A managed resource address is required. Importing into a data resource is \
                      not allowed.";
        return Err(Diagnostic::error("Invalid address", detail).into());
    }
    let session = Session::open(context, &args.variables)?;
    refuse_undeclared(&session, addr)?;
    let mut locked =
        session.open_state(context, "import", Access::Write, Some(args.lock.lock_timeout))?;
    refuse_managed(&locked, addr)?;
    let id = clean(&args.id);
    context.ui.line(format_args!("{addr}: Importing from ID \"{id}\"..."))?;
    let planning = plan(context, &session, &locked, args)?;
    let entry = session.import_entry(&planning, addr)?;
    record(&mut locked, &[entry])?;
    let mut page = context.ui.page();
    page.line(format!("{addr}: Import complete [id={id}]"))?;
    page.line_after_gap("Import successful!")?;
    page.line_after_gap(
        "The object is now in the state. Run \"quorate plan\" to compare it with the \
         configuration.",
    )?;
    Ok(Exit::Success)
}

/// Creates a plan that targets only the imported object.
fn plan(
    context: &mut Context,
    session: &Session,
    locked: &LockedState,
    args: &ImportArgs,
) -> Result<Planning, Stop> {
    let target = Target::from(args.address.clone());
    let options = PlanOptions {
        extent: Extent::Only(vec![target]),
        import: BTreeMap::from([(args.address.clone(), args.id.as_str().into())]),
        ..PlanOptions::default()
    };
    let events = progress(context)?;
    let (runtime, _interrupts) = runtime(locked.lease(), session.hosts.clone())?;
    let made = runtime.block_on(async {
        let made = session.plan(locked.state(), &options, &*events, &mut context.diagnostics).await;
        events.end();
        session.hosts.close().await;
        made
    })?;
    report_unreached(context, &made.planning.plan);
    context.diagnostics.reported()?;
    Ok(made.planning)
}

fn refuse_undeclared(session: &Session, addr: &InstanceAddr) -> Result<(), Diagnostic> {
    let module = session.inputs.config.modules.get(&addr.module.path());
    if module.is_some_and(|module| module.blocks.contains_key(&addr.block)) {
        return Ok(());
    }
    let place = match addr.module.0.is_empty() {
        true => "the root module".to_owned(),
        false => addr.module.path().to_string(),
    };
    let detail = format!("The resource address {addr} does not exist in the configuration.");
    let help = format!(
        "Before importing this resource, please create its configuration in {place}. For \
         example:\n\nresource {:?} {:?} {{\n  # (resource arguments)\n}}",
        addr.block.kind, addr.block.name
    );
    let summary = "Configuration for import target does not exist";
    Err(Diagnostic::error(summary, detail).help(help))
}

fn refuse_managed(locked: &LockedState, addr: &InstanceAddr) -> Result<(), Diagnostic> {
    if !locked.state().objects.contains_key(addr) {
        return Ok(());
    }
    let detail = format!(
        "Quorate is already managing an object for {addr}. To import to this address you must \
         first remove the existing object from the state."
    );
    let help = format!("Run: quorate state rm {}", shell_quoted(addr));
    let summary = "Resource already managed by Quorate";
    Err(Diagnostic::error(summary, detail).help(help))
}
