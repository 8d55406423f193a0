//! Reads all values below a prefix, one page at a time.

use quorate_engine::world::{Reply, join_all};
use quorate_transport::services::LIMIT;
use tonic::Code;

use super::client::Session;
use super::connection::Connection;
use super::requests::read;
use super::{Rpc, etcdserverpb as pb};

/// The most values in one response. A page shrinks if it exceeds gRPC's limit of 4 MiB.
const MAX_PAGE: i64 = 256;

impl Session<'_> {
    /// Passes each current value below a `prefix` to `visit`, and keeps none of them.
    ///
    /// # Errors
    /// Returns the reason if not all values were read.
    pub(crate) async fn each_value(
        &self,
        endpoints: &[String],
        prefix: &str,
        visit: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<(), String> {
        let connection = self.open_any(endpoints, prefix).await?;
        // No key of Kubernetes has this byte, which is not valid in UTF-8.
        let range_end = [prefix.as_bytes(), &[0xff]].concat();
        let mut request = pb::RangeRequest { key: prefix.into(), range_end, limit: MAX_PAGE };
        loop {
            let reply = connection.call(&Rpc::Range(request.clone()), LIMIT).await;
            if is_too_large(&reply) && request.limit > 1 {
                request.limit /= 2;
                continue;
            }
            let page: pb::RangeResponse =
                read(Some(&reply)).map_err(|why| format!("etcd {why}"))?;
            page.kvs.iter().for_each(|entry| visit(&entry.value));
            if !page.more {
                return Ok(());
            }
            let last = page.kvs.last().filter(|last| last.key >= request.key);
            request.key = [&last.ok_or("etcd returned an invalid page")?.key[..], &[0]].concat();
            request.limit = MAX_PAGE.min(request.limit + 1);
        }
    }

    /// Connects to a member that has quorum, and permits reading `key`.
    async fn open_any(&self, endpoints: &[String], key: &str) -> Result<Connection, String> {
        let probe = Rpc::Range(pb::RangeRequest { key: key.into(), ..Default::default() });
        let attempts: Vec<_> =
            endpoints.iter().map(|endpoint| self.open(endpoint, &probe, LIMIT)).collect();
        let mut failure = "etcd is unreachable".to_owned();
        for attempt in join_all(attempts).await {
            let reply = match attempt.map_err(|error| error.detail)? {
                Ok((connection, Reply::Message(_))) => return Ok(connection),
                Ok((_, reply)) | Err(reply) => reply,
            };
            if let Err(why) = read::<pb::RangeResponse>(Some(&reply)) {
                failure = format!("etcd {why}");
            }
        }
        Err(failure)
    }
}

fn is_too_large(reply: &Reply) -> bool {
    matches!(reply, Reply::Rejected { code, .. } if Code::from(*code) == Code::OutOfRange)
}
