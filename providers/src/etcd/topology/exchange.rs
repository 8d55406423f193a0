//! Lets one function state its queries and read their replies, so that none is picked by position.
//!
//! Such a function runs once to collect its queries, and again with their replies. Each reply goes
//! to the query that it answers, so a reply may make the function skip a query. It cannot make the
//! function ask a new one, since that was never sent.

use quorate_engine::world::{self, Host, Look, Query, Reply, WorldError};

/// Returns the reply to a query.
pub type Ask<'a> = dyn FnMut(Query) -> Reply + 'a;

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

/// Runs `read` with the replies to its queries, which are in the order of [`asks`].
pub(crate) fn answer<T>(replies: &[Reply], read: impl Fn(&mut Ask<'_>) -> T) -> T {
    let sent = queries(&read);
    let mut is_read = vec![false; sent.len()];
    read(&mut |query| {
        let Some(index) = (0..sent.len()).find(|&index| !is_read[index] && sent[index] == query)
        else {
            return never_sent(&query);
        };
        is_read[index] = true;
        replies.get(index).cloned().unwrap_or_else(|| Reply::failed("no reply"))
    })
}

/// Handles a query that depends on a reply, which is a bug. It fails the tests. For an operator,
/// it is a failed query, whose subject counts as unknown.
fn never_sent(query: &Query) -> Reply {
    if cfg!(any(test, feature = "testing")) {
        unreachable!("{query:?} depends on a reply, so it was never sent");
    }
    Reply::failed("the query was never sent, which is a bug in Quorate")
}

/// Sends the queries of `read` to a host, and runs it with the replies.
pub async fn in_one_round_trip<T>(
    look: &dyn Look,
    host: &Host,
    read: impl Fn(&mut Ask<'_>) -> T,
) -> Result<T, WorldError> {
    Ok(answer(&look.ask(host, queries(&read)).await?, read))
}

/// Sends one query to a host.
pub async fn ask_one(look: &dyn Look, host: &Host, query: Query) -> Result<Reply, WorldError> {
    in_one_round_trip(look, host, |ask| ask(query.clone())).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> Query {
        Query::User { name: name.to_owned() }
    }

    fn reply(text: &str) -> Reply {
        Reply::Value(text.into())
    }

    #[test]
    fn skipped_query_does_not_shift_later_replies() {
        let last = answer(&["a", "b", "c"].map(reply), |ask| {
            if ask(user("a")) == Reply::Absent {
                ask(user("b"));
            }
            ask(user("c"))
        });
        assert_eq!(last, reply("c"));
    }

    #[test]
    fn repeated_query_gets_each_of_its_replies() {
        let replies = ["first", "second"].map(reply);
        assert_eq!(answer(&replies, |ask| [ask(user("a")), ask(user("a"))]), replies);
    }

    #[test]
    #[should_panic(expected = "depends on a reply")]
    fn query_that_depends_on_a_reply_is_detected() {
        answer(&["a", "b"].map(reply), |ask| match ask(user("a")) {
            Reply::Absent => ask(user("b")),
            _ => ask(user("c")),
        });
    }
}
