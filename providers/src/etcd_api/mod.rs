//! The etcd API: requests and responses, the client, membership and maintenance operations.

pub mod alarm;
pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod denial;
#[allow(clippy::all, reason = "generated from rpc.proto")]
pub(crate) mod etcdserverpb;
pub(crate) mod hashkv;
pub(crate) mod membership;
pub(crate) mod metrics;
mod rejection;
#[cfg(any(test, feature = "testing"))]
#[path = "../../testing/etcd_replies.rs"]
pub(crate) mod replies;
mod requests;
mod response;
mod rpc;
pub(crate) mod safeguard;
pub(crate) mod tool;
pub(crate) mod view;

pub(crate) use self::denial::Denial;
pub(crate) use self::rejection::Rejection;
pub(crate) use self::requests::*;
pub use self::requests::{Credentials, DataHash};
pub(crate) use self::response::{Poll, Response};
pub(crate) use self::rpc::Rpc;
