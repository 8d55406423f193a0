//! Lets one function state its queries and read their replies, so that none is picked by position.
//!
//! Such a function runs once to collect its queries, and again with their replies. Its queries must
//! not depend on its replies.

use quorate_engine::world::{self, Host, Look, Query, Reply, WorldError};

/// Returns the reply to a query.
pub(crate) type Ask<'a> = dyn FnMut(Query) -> Reply + 'a;

fn queries<T>(read: impl Fn(&mut Ask<'_>) -> T) -> Vec<Query> {
    let mut queries = Vec::new();
    read(&mut |query| {
        queries.push(query);
        Reply::Absent
    });
    queries
}

/// Returns the queries of `read`, for the engine to send.
pub(crate) fn asks<T>(host: &Host, read: impl Fn(&mut Ask<'_>) -> T) -> Vec<world::Ask> {
    queries(read).into_iter().map(|query| world::Ask { host: host.clone(), query }).collect()
}

/// Runs `read` with the replies to its queries.
pub(crate) fn answer<T>(replies: &[Reply], read: impl Fn(&mut Ask<'_>) -> T) -> T {
    let mut replies = replies.iter().cloned();
    read(&mut |_| replies.next().unwrap_or_else(|| Reply::Failed("no reply".to_owned())))
}

/// Sends the queries of `read` to a host, and runs it with the replies.
pub(crate) async fn in_one_round_trip<T>(
    look: &dyn Look,
    host: &Host,
    read: impl Fn(&mut Ask<'_>) -> T,
) -> Result<T, WorldError> {
    Ok(answer(&look.ask(host, queries(&read)).await?, read))
}

/// Sends one query to a host.
pub(crate) async fn ask_one(look: &dyn Look, host: &Host, of: Query) -> Result<Reply, WorldError> {
    in_one_round_trip(look, host, |ask| ask(of.clone())).await
}
