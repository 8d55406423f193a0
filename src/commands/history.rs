//! The command `quorate history`.

use clap::Args as ClapArgs;
use quorate_engine::state::RunRecord;
use serde_json::json;

use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::run::session::peek;
use crate::wording::text::clean;

/// Arguments of `history`.
#[derive(Clone, Debug, ClapArgs)]
pub struct HistoryArgs {
    /// Print one JSON object per line, with the whole digests and the ID of each run.
    #[arg(long)]
    json: bool,
}

/// Prints the commands that changed the state or read a secret, oldest first.
pub fn run(context: &mut Context, args: &HistoryArgs) -> Result<Exit, Stop> {
    let history = peek(context)?.history;
    if args.json {
        history.iter().try_for_each(|run| context.ui.line(json!(run)))?;
        return Ok(Exit::Success);
    }
    let width = history.iter().map(|run| run.who.len()).fold(3, usize::max);
    let mut row = |[time, who, commit, plan, result, command]: [&str; 6]| {
        let line =
            format!("{time:20}  {who:width$}  {commit:14}  {plan:8.8}  {result:11}  {command}");
        context.ui.line(clean(&line))
    };
    row(["TIME", "WHO", "COMMIT", "PLAN", "RESULT", "COMMAND"])?;
    for RunRecord { time, who, commit, plan, exit_status, command, .. } in &history {
        let commit = commit.as_deref().unwrap_or("-");
        let plan = plan.as_deref().unwrap_or("-");
        let dirty = if commit.ends_with("-dirty") { "-dirty" } else { "" };
        let result = match *exit_status {
            None => "unfinished",
            Some(0) => "succeeded",
            Some(status) if status == Exit::Interrupted.code() => "interrupted",
            Some(_) => "failed",
        };
        row([time, who, &format!("{commit:.8}{dirty}"), plan, result, command])?;
    }
    Ok(Exit::Success)
}
