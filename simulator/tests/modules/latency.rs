//! Adds latency to hosts during apply, so that a wait of minutes needs few queries and an apply can
//! be killed between any two round trips.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::world::{Act, Host, Look, Op, Query, Reply, StepResults, WorldError};
use quorate_transport::Hosts;
use tokio::time::sleep;

/// The simulated latency of hosts.
#[derive(Clone, Copy, Default)]
pub struct Latency {
    /// The delay before each query arrives.
    pub pause: Duration,
    /// If set, seeds a pseudorandom delay for each step and each response.
    pub seed: Option<u64>,
}

impl Latency {
    /// Sleeps for up to a second. The delay is a hash (FNV-1a), so task order does not affect it.
    async fn jitter(self, host: &Host, what: &str) {
        let Some(seed) = self.seed else { return };
        let bytes = host.name.bytes().chain(what.bytes());
        let hash =
            bytes.fold(seed, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
        sleep(Duration::from_millis(1 + hash % 997)).await;
    }
}

pub struct Slow(pub Arc<Hosts>, pub Latency);

#[async_trait::async_trait]
impl Look for Slow {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        sleep(self.1.pause).await;
        let replies = self.0.ask(host, queries).await;
        self.1.jitter(host, "answers").await;
        replies
    }
}

#[async_trait::async_trait]
impl Act for Slow {
    async fn act(&self, host: &Host, ops: Vec<Op>) -> StepResults {
        let what = match ops.first() {
            Some(Op::WriteFile { path, .. } | Op::RemoveFile { path, .. }) => path,
            _ => "steps",
        };
        self.1.jitter(host, what).await;
        let results = self.0.act(host, ops).await;
        self.1.jitter(host, "results").await;
        results
    }
}
