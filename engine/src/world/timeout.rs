//! Scales all fixed time limits, for slow hosts and networks. Plans show them unscaled.
//!
//! The factor is process-wide, and is applied where a limit is enforced. A module input would put
//! one operator's slow link into everyone's plan.

use std::sync::OnceLock;
use std::time::Duration;

use super::{Host, Look};

/// The advice after a timeout.
pub const HELP: &str = "If the host is only slow, set QUORATE_TIMEOUT_SCALE, for example to 3.";

/// The factor. The CLI sets it at startup, and it is 1 otherwise.
pub static SCALE: OnceLock<u32> = OnceLock::new();

/// Returns the time to allow for a fixed limit.
pub fn scaled(limit: Duration) -> Duration {
    limit.saturating_mul(SCALE.get().copied().unwrap_or(1))
}

/// Waits until a host has had this much time to respond. The time that its requests spend in a
/// queue on this computer does not count, or the last hosts of a large cluster would seem dead.
pub async fn give_host(look: &dyn Look, host: &Host, time: Duration) {
    let mut left = time;
    while !left.is_zero() {
        let queued_before = look.time_in_queue(host);
        tokio::time::sleep(left).await;
        left = look.time_in_queue(host).saturating_sub(queued_before);
    }
}
