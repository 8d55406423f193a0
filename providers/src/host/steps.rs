//! Queries and steps shared by several resource types.

use std::time::Duration;

use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step, WaitCondition};

/// Returns a query for a host.
pub fn ask(host: &Host, query: Query) -> Ask {
    Ask { host: host.clone(), query }
}

/// Returns a step that runs a command.
pub fn run(host: &Host, words: &[impl AsRef<str>], limit: Duration) -> Step {
    let argv = words.iter().map(|word| word.as_ref().to_owned()).collect();
    Step::on(host, Op::Run { argv, limit, what: None })
}

/// Returns a step that runs a shell script, which plans and errors describe as `what`. The first of
/// the `words` is the script, and the others are its `$0`, `$1` and so on.
pub fn script(host: &Host, what: impl Into<String>, words: &[&str], limit: Duration) -> Step {
    let argv = ["sh", "-c"].iter().chain(words).map(|word| (*word).to_owned()).collect();
    Step::on(host, Op::Run { argv, limit, what: Some(what.into()) })
}

/// Returns a step that runs a command as `user` and its group.
pub fn run_as(host: &Host, user: &str, words: &[impl AsRef<str>], limit: Duration) -> Step {
    let uid = format!("--reuid={user}");
    let gid = format!("--regid={user}");
    let mut argv = Vec::new();
    if user != "root" {
        argv.extend(["setpriv", &uid, &gid, "--clear-groups"]);
    }
    argv.extend(words.iter().map(AsRef::as_ref));
    run(host, &argv, limit)
}

/// Returns a step that polls `asks` until the replies meet the condition.
pub(crate) fn wait(
    host: &Host,
    condition: impl Into<WaitCondition>,
    what: &str,
    asks: Vec<Ask>,
    limit: Duration,
) -> Step {
    Step::on(
        host,
        Op::Await {
            condition: condition.into(),
            what: what.to_owned(),
            asks,
            progress: Vec::new(),
            limit,
            retry: None,
        },
    )
}

/// Returns the final replies of the last wait for a condition. The waits of a turn may follow it.
pub(crate) fn awaited<'r>(
    wanted: impl Into<WaitCondition>,
    steps: &[Step],
    replies: &'r [Vec<Reply>],
) -> Option<&'r [Reply]> {
    let wanted: WaitCondition = wanted.into();
    let is_wanted =
        |step: &Step| matches!(&step.op, Op::Await { condition, .. } if *condition == wanted);
    replies.get(steps.iter().rposition(is_wanted)?).map(Vec::as_slice)
}
