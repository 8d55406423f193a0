//! Scales all fixed time limits, for slow hosts and networks. Plans show them unscaled.
//!
//! The factor is process-wide, and is applied where a limit is enforced. A module input would put
//! one operator's slow link into everyone's plan.

use std::sync::OnceLock;
use std::time::Duration;

/// The advice after a timeout.
pub const HELP: &str = "If the host is only slow, set QUORATE_TIMEOUT_SCALE, for example to 3.";

/// The factor. The CLI sets it at startup, and it is 1 otherwise.
pub static SCALE: OnceLock<u32> = OnceLock::new();

/// Returns the time to allow for a fixed limit.
pub fn scaled(limit: Duration) -> Duration {
    limit.saturating_mul(SCALE.get().copied().unwrap_or(1))
}
