//! The command `quorate snapshot diff`.

use clap::{Args as ClapArgs, ValueHint};
use quorate_providers::etcd::backup::source::SnapshotSource;
use quorate_providers::etcd::contents::compare;

use super::input::Inputs;
use crate::context::{Context, Stop};
use crate::exit::Exit;
use crate::session::with_hosts;
use crate::view::difference;

/// Arguments of `snapshot diff`.
#[derive(Clone, Debug, ClapArgs)]
pub struct DiffArgs {
    /// The earlier snapshot: a local file, HOST:PATH, s3://BUCKET/KEY, or "latest".
    #[arg(value_hint = ValueHint::FilePath)]
    from: SnapshotSource,
    /// The later snapshot (default: the running cluster).
    #[arg(value_hint = ValueHint::FilePath)]
    to: Option<SnapshotSource>,
}

/// Prints the keys that differ between two snapshots.
pub fn run(context: &mut Context, args: &DiffArgs) -> Result<Exit, Stop> {
    with_hosts(None, async |hosts, _| {
        let mut inputs = Inputs::new(context, hosts);
        let from = inputs.open(Some(&args.from)).await?;
        let to = inputs.open(args.to.as_ref()).await?;
        let found = compare(&from, &to)?;
        difference::write_keys(&mut context.ui.page(), &found)?;
        context.ui.summarize(&difference::summary(&from, &to, &found))?;
        Ok(Exit::Success)
    })
}
