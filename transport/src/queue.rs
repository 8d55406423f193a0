//! Makes a host wait while too many others are busy, and measures that wait. It is not the host's
//! fault, so no timeout may count it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The right to send requests to a host. All of its concurrent requests share one.
pub type Turn = Option<Arc<OwnedSemaphorePermit>>;

/// One host's place among those that wait.
pub struct Queue {
    busy_hosts: Arc<Semaphore>,
    turn: tokio::sync::Mutex<Weak<OwnedSemaphorePermit>>,
    waits: Mutex<Waits>,
}

#[derive(Default)]
struct Waits {
    /// The duration of the waits that have ended.
    ended: Duration,
    /// The start of the current wait, which lasts as long as any request waits.
    since: Option<Instant>,
    requests: usize,
}

impl Queue {
    /// Creates the place of a host that competes for these permits.
    pub fn new(busy_hosts: Arc<Semaphore>) -> Queue {
        Queue { busy_hosts, turn: Default::default(), waits: Mutex::default() }
    }

    /// Waits for the host's turn, which lasts until all its requests have dropped it.
    pub async fn turn(&self) -> Turn {
        let mut current = self.turn.lock().await;
        if let Some(turn) = current.upgrade() {
            return Some(turn);
        }
        // The semaphore is never closed.
        let turn = Arc::new(self.wait(self.busy_hosts.clone().acquire_owned()).await.ok()?);
        *current = Arc::downgrade(&turn);
        Some(turn)
    }

    /// Awaits something that other hosts delay.
    pub async fn wait<T>(&self, delayed: impl Future<Output = T>) -> T {
        let _waiting = Waiting::begin(self);
        delayed.await
    }

    /// Returns how long the host has waited in all.
    pub fn time_waited(&self) -> Duration {
        let waits = self.waits();
        waits.ended + waits.since.map(|since| since.elapsed()).unwrap_or_default()
    }

    fn waits(&self) -> MutexGuard<'_, Waits> {
        self.waits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Ends a wait when it is dropped, and so also if the request is canceled.
struct Waiting<'q>(&'q Queue);

impl<'q> Waiting<'q> {
    fn begin(queue: &'q Queue) -> Waiting<'q> {
        let mut waits = queue.waits();
        waits.requests += 1;
        waits.since.get_or_insert_with(Instant::now);
        Waiting(queue)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut waits = self.0.waits();
        waits.requests -= 1;
        if waits.requests == 0
            && let Some(since) = waits.since.take()
        {
            waits.ended += since.elapsed();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_share_a_turn_and_other_hosts_wait_for_the_last_of_them() {
        let busy_hosts = Arc::new(Semaphore::new(1));
        let [first, second] = [(); 2].map(|()| Queue::new(busy_hosts.clone()));
        let (one_request, another_request) = (first.turn().await, first.turn().await);
        drop(one_request);
        assert!(timeout(Duration::from_secs(7), second.turn()).await.is_err());
        sleep(Duration::from_secs(100)).await;
        drop(another_request);
        assert!(second.turn().await.is_some());
        assert_eq!([first, second].map(|queue| queue.time_waited().as_secs()), [0, 7]);
    }
}
