//! The command `quorate snapshot diff`.

use clap::{Args as ClapArgs, ValueHint};
use quorate_operations::backup::source::SnapshotSource;
use quorate_operations::contents::compare;

use super::input::{Inputs, is_downloaded};
use crate::backend::audit;
use crate::hosts::with_hosts;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::view::difference;

const OPERATION: &str = "snapshot diff";

/// Arguments of `snapshot diff`.
#[derive(Clone, Debug, ClapArgs)]
pub struct DiffArgs {
    /// The earlier snapshot: a local file, HOST:PATH, s3://BUCKET/KEY, or "latest".
    #[arg(value_hint = ValueHint::FilePath)]
    from: SnapshotSource,
    /// The later snapshot (default: the running etcd).
    #[arg(value_hint = ValueHint::FilePath)]
    to: Option<SnapshotSource>,
}

/// Prints the keys that differ between two snapshots.
pub fn run(context: &mut Context, args: &DiffArgs) -> Result<Exit, Stop> {
    let (from, to, found) = with_hosts(None, async |hosts, _| {
        let mut inputs = Inputs::new(context, hosts, OPERATION);
        let from = inputs.open(Some(&args.from)).await?;
        let to = inputs.open(args.to.as_ref()).await?;
        let found = compare(&from, &to)?;
        Ok((from, to, found))
    })?;
    if is_downloaded(Some(&args.from)) || is_downloaded(args.to.as_ref()) {
        audit::record_read_or_warn(context, OPERATION);
    }
    // The list can be long, and only within `with_hosts` does a signal still end the process.
    with_hosts(None, async |_, _| {
        difference::write_keys(&mut context.ui.page(), &found)?;
        context.ui.summarize(&difference::summary(&from, &to, &found, &context.ui.invocation))?;
        Ok(Exit::Success)
    })
}
