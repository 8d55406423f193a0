//! Starts the async runtime and handles termination signals. Before any change is made, a signal
//! exits immediately. After that, the first signal lets running operations finish, and the second
//! aborts them. Closing the terminal counts as a first signal, and never as a second.

use std::future::poll_fn;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;

use quorate_engine::apply::Stop;
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::Lease;
use quorate_transport::Hosts;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use super::exit::Exit;
use super::runtime::Runtime;
use crate::view::stderr;
use crate::wording::invocation::Invocation;
use crate::wording::store_errors::state_failed;

/// A state lock that a signal must release.
pub struct HeldLock {
    /// Releases the lock.
    pub lease: Arc<dyn Lease>,
    /// Completes the advice if that fails.
    pub invocation: Invocation,
}

/// Handles signals while a command works with hosts.
pub struct Interrupts {
    /// True once changes may be made. The signal handler holds the lock during an early exit.
    acting: Arc<Mutex<bool>>,
    /// Tells a running apply when to stop.
    pub stop: watch::Receiver<Stop>,
}

/// Starts the runtime and installs the signal handlers. Until changes begin, a signal closes all
/// connections, releases `lock` and exits.
pub fn runtime(
    lock: Option<HeldLock>,
    hosts: Arc<Hosts>,
) -> Result<(Runtime, Interrupts), Diagnostic> {
    listen(lock, hosts).map_err(|error| {
        let detail = format!("Starting the I/O threads failed: {error}.");
        Diagnostic::external("Cannot start threads", detail)
    })
}

fn listen(lock: Option<HeldLock>, hosts: Arc<Hosts>) -> std::io::Result<(Runtime, Interrupts)> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let (sender, stop) = watch::channel(Stop::Run);
    let acting = Arc::<Mutex<bool>>::default();
    let phase = acting.clone();
    let entered = runtime.enter();
    let mut signals = Signals::new()?;
    drop(entered);
    let runtime = Runtime::new(runtime, hosts.clone(), acting.clone());
    runtime.spawn(async move {
        for stop in [Stop::Finish, Stop::Abort] {
            tokio::select! {
                () = signals.next() => {}
                () = sender.closed() => return,
            }
            signals.ignore_hangups();
            let is_acting = phase.lock().unwrap_or_else(PoisonError::into_inner);
            if !*is_acting {
                tokio::spawn(exit_on_next_signal(signals));
                tokio::task::block_in_place(|| release_and_exit(lock.as_ref(), &hosts));
                return;
            }
            print_notice(match stop {
                Stop::Abort => {
                    "Interrupted again. Stopping immediately. The state records unfinished changes."
                }
                _ => {
                    "Interrupted. Waiting for running operations to finish. Interrupt again to \
                     stop immediately."
                }
            });
            sender.send_replace(stop);
        }
    });
    Ok((runtime, Interrupts { acting, stop }))
}

impl Interrupts {
    /// Waits until the user interrupts.
    pub async fn stopped(&self) {
        if self.stop.clone().wait_for(|stop| *stop != Stop::Run).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits until the user interrupts a second time.
    pub async fn aborted(&self) {
        if self.stop.clone().wait_for(|stop| *stop == Stop::Abort).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Marks the start of changes. From now on, the first signal stops gracefully.
    pub fn begin_changes(&self) {
        *self.acting.lock().unwrap_or_else(PoisonError::into_inner) = true;
    }

    /// Marks all changes as undone, so that a signal exits immediately again.
    pub fn end_changes(&self) {
        *self.acting.lock().unwrap_or_else(PoisonError::into_inner) = false;
    }
}

/// Listeners for SIGINT, SIGTERM, SIGQUIT and SIGHUP.
struct Signals {
    deliberate: Vec<Signal>,
    hangup: Option<Signal>,
}

impl Signals {
    fn new() -> std::io::Result<Signals> {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::quit()];
        let deliberate = kinds.into_iter().map(signal).collect::<std::io::Result<_>>()?;
        let hangup = if ignores_hangup() { None } else { Some(signal(SignalKind::hangup())?) };
        Ok(Signals { deliberate, hangup })
    }

    /// A closed terminal sends SIGHUP twice: from the shell, and from the kernel when that shell
    /// exits. Neither asks to abort. The handler stays installed, so SIGHUP then has no effect.
    fn ignore_hangups(&mut self) {
        self.hangup = None;
    }

    async fn next(&mut self) {
        poll_fn(|context| {
            let is_here = |signal: &mut Signal| signal.poll_recv(context).is_ready();
            let mut signals = self.deliberate.iter_mut().chain(&mut self.hangup);
            if signals.any(is_here) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// Returns true if SIGHUP is ignored, as under `nohup`. Installing a handler would undo that.
fn ignores_hangup() -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        // macOS has no /proc. A child inherits an ignored signal, and so survives it.
        let probe = Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).env_clear().status();
        return probe.is_ok_and(|status| status.success());
    };
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|signals| u64::from_str_radix(signals.trim(), 16).ok());
    // The lowest bit is signal 1, SIGHUP.
    ignored.is_some_and(|signals| signals & 1 == 1)
}

/// Exits on the next signal, in case the backend is slow to release the lock.
async fn exit_on_next_signal(mut signals: Signals) {
    signals.next().await;
    std::process::exit(i32::from(Exit::Interrupted.code()));
}

fn release_and_exit(lock: Option<&HeldLock>, hosts: &Hosts) {
    hosts.abandon();
    crate::files::downloads::remove_own();
    // Unlike a file lock, a remote lock would outlive the process.
    if let Some(HeldLock { lease, invocation }) = lock
        && let Err(error) = lease.release()
    {
        let Diagnostic { detail, help, .. } = state_failed(&error);
        print_notice(&format!("{detail}\n{}", invocation.text(help.unwrap_or_default())));
    }
    print_notice("Interrupted. Nothing was changed.");
    std::process::exit(i32::from(Exit::Interrupted.code()));
}

fn print_notice(text: &str) {
    stderr::print_line(format_args!("\n{text}"));
}
