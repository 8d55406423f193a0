//! The etcd API: requests and responses, the client, membership and maintenance operations.

pub mod alarm;
pub(super) mod client;
pub(super) mod connection;
pub(super) mod denial;
#[allow(clippy::all, reason = "generated from rpc.proto")]
pub(super) mod etcdserverpb;
pub(super) mod hashkv;
pub(super) mod membership;
pub(super) mod metrics;
mod rejection;
#[cfg(any(test, feature = "testing"))]
#[path = "../../../testing/etcd_replies.rs"]
pub(super) mod replies;
mod requests;
mod response;
mod rpc;
pub(super) mod safeguard;
pub(super) mod tool;
pub(super) mod view;

pub(crate) use self::denial::Denial;
pub(crate) use self::rejection::Rejection;
pub(crate) use self::requests::*;
pub use self::requests::{Credentials, DataHash};
pub(crate) use self::response::{Poll, Response};
pub(crate) use self::rpc::Rpc;
