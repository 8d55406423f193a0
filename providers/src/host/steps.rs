//! Queries and steps shared by several resource types.

use std::time::Duration;

use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step};
use serde_json::Value as Json;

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

/// Returns a step that polls `asks` until the resource type accepts the replies.
pub(crate) fn wait(host: &Host, what: &str, asks: Vec<Ask>, limit: Duration) -> Step {
    Step::on(
        host,
        Op::Await {
            condition: Json::Null,
            what: what.to_owned(),
            asks,
            progress: Vec::new(),
            limit,
            retry: None,
        },
    )
}

/// Returns true if a step is from [`wait`], so that only the type of its object can evaluate it.
pub(crate) fn is_plain_wait(step: &Step) -> bool {
    matches!(&step.op, Op::Await { condition: Json::Null, .. })
}

/// Returns the final replies of the last step from [`wait`]. The waits of a turn may follow it.
pub(crate) fn awaited<'r>(steps: &[Step], replies: &'r [Vec<Reply>]) -> Option<&'r [Reply]> {
    replies.get(steps.iter().rposition(is_plain_wait)?).map(Vec::as_slice)
}
