//! Divides this process's limit of open files, so that any number of hosts fits into it.
//!
//! An SSH connection itself takes no file here, because a separate `ssh` process holds it. Each
//! session and each forwarded connection does.

use std::sync::Arc;

use tokio::sync::Semaphore;

/// The limit to ask for. It is enough to lock thousands of hosts.
const WANTED: u64 = 65_536;
/// The lowest limit that leaves room for a few hosts at once.
pub(crate) const MINIMUM: u64 = 256;
/// The files for everything else, such as the state, downloads and the async runtime.
const RESERVED: u64 = 64;
/// A session has three pipes and a socket.
const PER_SESSION: u64 = 4;
/// A host can have four sessions at once, beside its connections to etcd and Kubernetes.
const PER_BUSY_HOST: u64 = 24;
/// Logins compete for this computer's CPU, and with too many at once they would time out.
const MAX_BUSY_HOSTS: u64 = 64;

/// Raises the soft limit, which is only 1,024 on Linux and 256 on macOS, toward the hard limit.
pub fn raise_limit() {
    // If this fails, Quorate works within the current limit.
    let _ = rlimit::increase_nofile_limit(WANTED);
}

/// The shares of the limit. Each has its own semaphore, so that none can starve another.
pub(crate) struct OpenFiles {
    /// The soft limit.
    pub limit: u64,
    /// A permit for each host that has requests in progress.
    pub busy_hosts: Arc<Semaphore>,
    /// A permit for each shell that waits for the next read.
    pub idle_readers: Arc<Semaphore>,
    /// A permit for each host lock that is held until the run ends.
    pub locks: Semaphore,
}

impl Default for OpenFiles {
    fn default() -> OpenFiles {
        let limit = rlimit::Resource::NOFILE.get_soft().unwrap_or(MINIMUM);
        let available = limit.min(WANTED).saturating_sub(RESERVED);
        let busy_hosts = (available / 2 / PER_BUSY_HOST).min(MAX_BUSY_HOSTS) as usize;
        let sessions = (available / 4 / PER_SESSION) as usize;
        OpenFiles {
            limit,
            busy_hosts: Arc::new(Semaphore::new(busy_hosts)),
            idle_readers: Arc::new(Semaphore::new(sessions)),
            locks: Semaphore::new(sessions),
        }
    }
}
