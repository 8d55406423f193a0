//! Requests that are answered with the files and the ports of a node.
//!
//! The engine carries a request as JSON, in a query or a step. Each kind is declared beside the
//! code that answers it, and `requests.rs` finds that code by the kind's name.

use quorate_engine::world::{Ask, Host, Op, Query};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use crate::host::steps;

/// A kind of request.
pub(crate) trait NodeRequest: Serialize {
    /// Its key in the JSON. A saved plan contains it.
    const NAME: &str;
}

/// Returns the query that sends a request to a host.
pub(crate) fn ask<R: NodeRequest>(host: &Host, request: &R) -> Ask {
    steps::ask(host, query(request))
}

/// Like [`ask`], for any host.
pub(crate) fn query<R: NodeRequest>(request: &R) -> Query {
    Query::Api { request: envelope(json!({ R::NAME: request })) }
}

/// Returns the operation that runs a request. `what` describes it in a plan.
pub(crate) fn call<R: NodeRequest>(request: &R, what: String) -> Op {
    Op::Call { request: envelope(json!({ R::NAME: request })), what }
}

/// Tells a request from those for etcd.
pub(crate) fn envelope(request: Json) -> Json {
    json!({ "api_server": request })
}

/// Reads the request of a query or a step, if it is of this kind.
pub(crate) fn of_kind<R: NodeRequest + DeserializeOwned>(request: &Json) -> Option<R> {
    R::deserialize(request["api_server"].get(R::NAME)?).ok()
}
