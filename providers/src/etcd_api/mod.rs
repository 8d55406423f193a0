//! The etcd API: requests and responses, the client, membership and maintenance operations.

pub mod alarm;
pub mod client;
pub mod connection;
pub mod denial;
#[allow(clippy::all, missing_docs, reason = "generated from rpc.proto")]
pub mod etcdserverpb;
pub mod hashkv;
pub mod membership;
pub mod metrics;
mod rejection;
#[cfg(any(test, feature = "testing"))]
#[path = "../../testing/etcd_replies.rs"]
pub mod replies;
mod requests;
mod response;
mod rpc;
pub(crate) mod safeguard;
pub mod tool;
mod values;
pub mod view;

pub use self::denial::Denial;
pub use self::rejection::Rejection;
pub use self::requests::*;
pub use self::requests::{Credentials, DataHash};
pub(crate) use self::response::Poll;
pub use self::response::Response;
pub use self::rpc::Rpc;
