//! Paces the logins through a jump host, which gets one connection for each host behind it.
//!
//! With its defaults, sshd drops connections once ten are logging in (`MaxStartups`). Since OpenSSH
//! 9.8, it also refuses an address for a while after a few failed logins (`PerSourcePenalties`).
//! Source: sshd_config(5). So one login goes first, and the others do not repeat its mistake.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_engine::world::timeout::scaled;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use super::connect_error::Refusal;

/// The number of concurrent logins. It is below `MaxStartups`, to leave room for other users.
const MAX_LOGINS: usize = 8;
/// How long the first login stays alone. Its host may be down, which must not delay the others.
const HEAD_START: Duration = Duration::from_secs(10);
/// `ConnectTimeout` includes the login to the jump host, which may wait for a hardware key. This
/// much is added for it, at most.
const MAX_EXTRA_TIME: Duration = Duration::from_secs(15);

/// What a run knows about one jump host.
pub struct JumpHost {
    logins: Semaphore,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// When the first login began to wait.
    began: Option<Instant>,
    /// True once logins run concurrently.
    is_open: bool,
    /// The duration of the slowest login that has succeeded.
    slowest: Option<Duration>,
    refusal: Option<Refusal>,
}

impl Default for JumpHost {
    fn default() -> JumpHost {
        JumpHost { logins: Semaphore::new(1), history: Mutex::default() }
    }
}

impl JumpHost {
    /// Waits until a login may begin.
    ///
    /// # Errors
    /// Returns the refusal that this login would only repeat.
    pub async fn admit(&self) -> Result<Option<SemaphorePermit<'_>>, Refusal> {
        let began = *self.history().began.get_or_insert_with(Instant::now);
        let mut acquire = std::pin::pin!(self.logins.acquire());
        let permit = match timeout_at(began + scaled(HEAD_START), &mut acquire).await {
            Ok(permit) => permit,
            Err(_) => {
                self.open();
                acquire.await
            }
        };
        match self.history().refusal.clone() {
            Some(refusal) => Err(refusal),
            // The semaphore is never closed.
            None => Ok(permit.ok()),
        }
    }

    /// Returns the time to add to the default `ConnectTimeout`. Behind a jump host that has proved
    /// to be fast, a dead host is noticed almost as soon as without one.
    pub fn extra_time(&self) -> Duration {
        let most = scaled(MAX_EXTRA_TIME);
        self.history().slowest.map_or(most, |slowest| most.min(4 * slowest))
    }

    /// Records a successful login.
    pub fn succeeded(&self, took: Duration) {
        let mut history = self.history();
        history.slowest = history.slowest.max(Some(took));
        history.refusal = None;
        drop(history);
        self.open();
    }

    /// Records a failed login.
    pub fn failed(&self, refusal: &Refusal) {
        let mut history = self.history();
        // A jump host that has worked in this run may only be rebooting.
        if refusal.is_of_jump_host && refusal.is_lasting && history.slowest.is_none() {
            history.refusal = Some(refusal.clone());
        }
        drop(history);
        self.open();
    }

    fn open(&self) {
        if !std::mem::replace(&mut self.history().is_open, true) {
            self.logins.add_permits(MAX_LOGINS - 1);
        }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn first_login_is_alone_until_its_head_start_ends() {
        let jump_host = JumpHost::default();
        let start = Instant::now();
        let mut logins = Vec::new();
        for waited in [0, 10, 10, 10, 10, 10, 10, 10] {
            logins.push(jump_host.admit().await.unwrap());
            assert_eq!(start.elapsed().as_secs(), waited);
        }
        assert!(tokio::time::timeout(HEAD_START, jump_host.admit()).await.is_err());
    }

    #[test]
    fn extra_time_follows_the_slowest_login() {
        let jump_host = JumpHost::default();
        assert_eq!(jump_host.extra_time(), MAX_EXTRA_TIME);
        for (took, extra) in [(250, 1_000), (100, 1_000), (6_000, 15_000)] {
            jump_host.succeeded(Duration::from_millis(took));
            assert_eq!(jump_host.extra_time().as_millis(), extra);
        }
    }
}
