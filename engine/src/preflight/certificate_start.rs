//! Finds out how long a new certificate needs to become valid on every host.

use std::time::Duration;

use crate::observed::clock_skew::{TOLERATED, clock_in, minutes_ahead};
use crate::plan::Plan;
use crate::plan::clocks::relevant_hosts;
use crate::provider::Registry;
use crate::world::{Host, Look, Query, join_all};

/// A host on which a new certificate is not valid yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaggingHost {
    /// The host.
    pub host: Host,
    /// The time until its clock reaches the start of the certificate.
    pub wait: Duration,
}

/// Returns the host that will be the last to accept a certificate of `plan` that is valid from the
/// Unix time `start`, or `None` if all accept it now. `now` is the local Unix time.
///
/// A host that is unreachable, or whose clock is off by more than is tolerated, does not count:
/// revalidation deals with it. So no host can make the wait much longer than the tolerated skew.
pub async fn last_to_accept(
    plan: &Plan,
    registry: &Registry,
    look: &dyn Look,
    start: i64,
    now: i64,
) -> Option<LaggingHost> {
    let is_backdated = start <= now.saturating_add(TOLERATED.start() * 60);
    if is_backdated {
        return None;
    }
    let hosts = relevant_hosts(plan, registry, |_| false);
    let read_clock = async |host: Host| {
        let replies = look.ask(&host, vec![Query::Facts]).await.ok()?;
        Some((clock_in(replies.first()?)?, host))
    };
    let clocks = join_all(hosts.into_iter().map(read_clock)).await.into_iter().flatten();
    let now_ms = now.saturating_mul(1000);
    let is_tolerated = |clock: i64| TOLERATED.contains(&minutes_ahead(clock, &(now_ms..=now_ms)));
    let (clock, host) = clocks.filter(|(clock, _)| is_tolerated(*clock)).min()?;
    let wait_ms = start.saturating_mul(1000).saturating_sub(clock);
    if wait_ms <= 0 {
        return None;
    }
    Some(LaggingHost { host, wait: Duration::from_millis(wait_ms.unsigned_abs()) })
}
