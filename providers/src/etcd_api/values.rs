//! Reads or deletes the keys below a prefix, one page at a time.

use quorate_engine::world::{Reply, join_all};
use quorate_transport::services::LIMIT;
use tonic::Code;

use super::client::Session;
use super::connection::Connection;
use super::requests::{read, success_body};
use super::{Rpc, etcdserverpb as pb};

/// The most values in one response. A page shrinks if it exceeds gRPC's limit of 4 MiB.
const MAX_PAGE: i64 = 256;
/// Concurrent deletions share round trips and disk writes.
const DELETIONS_AT_ONCE: usize = 100;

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
        each_entry(&connection, below(prefix), &mut |entry| visit(&entry.value)).await
    }

    /// Deletes the keys below a `prefix` that have one of the `endings`.
    ///
    /// # Errors
    /// Returns the reason if some may be left.
    pub(super) async fn delete_keys(
        &self,
        endpoints: &[String],
        prefix: &str,
        endings: &[String],
    ) -> Result<(), String> {
        let connection = self.open_any(endpoints, prefix).await?;
        let mut keys = Vec::new();
        let mut collect = |entry: &pb::KeyValue| {
            if endings.iter().any(|ending| entry.key.ends_with(ending.as_bytes())) {
                keys.push(entry.key.clone());
            }
        };
        let request = pb::RangeRequest { keys_only: true, ..below(prefix) };
        each_entry(&connection, request, &mut collect).await?;
        for batch in keys.chunks(DELETIONS_AT_ONCE) {
            let delete = async |key: &Vec<u8>| {
                let request = pb::DeleteRangeRequest { key: key.clone() };
                connection.call(&Rpc::DeleteRange(request), LIMIT).await
            };
            for reply in join_all(batch.iter().map(delete)).await {
                success_body(&reply).map_err(|why| format!("etcd {why}"))?;
            }
        }
        Ok(())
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

fn below(prefix: &str) -> pb::RangeRequest {
    // No key of Kubernetes has this byte, which is not valid in UTF-8.
    let range_end = [prefix.as_bytes(), &[0xff]].concat();
    pb::RangeRequest { key: prefix.into(), range_end, limit: MAX_PAGE, keys_only: false }
}

async fn each_entry(
    connection: &Connection,
    mut request: pb::RangeRequest,
    visit: &mut (dyn FnMut(&pb::KeyValue) + Send),
) -> Result<(), String> {
    loop {
        let reply = connection.call(&Rpc::Range(request.clone()), LIMIT).await;
        if is_too_large(&reply) && request.limit > 1 {
            request.limit /= 2;
            continue;
        }
        let page: pb::RangeResponse = read(Some(&reply)).map_err(|why| format!("etcd {why}"))?;
        page.kvs.iter().for_each(&mut *visit);
        if !page.more {
            return Ok(());
        }
        let last = page.kvs.last().filter(|last| last.key >= request.key);
        request.key = [&last.ok_or("etcd returned an invalid page")?.key[..], &[0]].concat();
        request.limit = MAX_PAGE.min(request.limit + 1);
    }
}

fn is_too_large(reply: &Reply) -> bool {
    matches!(reply, Reply::Rejected { code, .. } if Code::from(*code) == Code::OutOfRange)
}
