//! The command `quorate snapshot show`.

use clap::{Args as ClapArgs, ValueHint};
use quorate_operations::backup::source::SnapshotSource;
use quorate_operations::contents::usage_of;

use super::input::{Inputs, is_downloaded};
use crate::backend::audit;
use crate::hosts::with_hosts;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::view::usage;

const OPERATION: &str = "snapshot show";

/// Arguments of `snapshot show`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ShowArgs {
    /// A local file, HOST:PATH, s3://BUCKET/KEY, or "latest" (default: the running etcd).
    #[arg(value_hint = ValueHint::FilePath)]
    snapshot: Option<SnapshotSource>,
    /// Print JSON, with every group.
    #[arg(long)]
    json: bool,
}

/// Prints what fills a database.
pub fn run(context: &mut Context, args: &ShowArgs) -> Result<Exit, Stop> {
    let source = args.snapshot.as_ref();
    let (snapshot, found) = with_hosts(None, async |hosts, _| {
        let snapshot = Inputs::new(context, hosts, OPERATION).open(source).await?;
        let found = usage_of(&snapshot)?;
        Ok((snapshot, found))
    })?;
    if is_downloaded(source) {
        audit::record_read_or_warn(context, OPERATION);
    }
    if args.json {
        context.ui.line(usage::json(&snapshot, &found))?;
        return Ok(Exit::Success);
    }
    usage::write_tables(&mut context.ui.page(), &found)?;
    context.ui.summarize(&usage::summary(&snapshot, &found, &context.ui.invocation))?;
    Ok(Exit::Success)
}
