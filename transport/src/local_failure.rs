//! Failures of the computer that runs Quorate, such as a missing `ssh` or too many open files.
//!
//! Every other failed request is evidence about a host: its member counts as down, a change is
//! rolled back, and a restore may be advised. A local failure is no such evidence, so it is not
//! returned like one. It ends the whole run instead, which is safe at any moment.

use std::error::Error;
use std::io;

use quorate_engine::world::WorldError;
use tokio::sync::watch;

use crate::error::world;

const SUMMARY: &str = "Failure on this computer";

/// The first local failure of a run.
#[derive(Default)]
pub struct LocalFailure(watch::Sender<Option<WorldError>>);

impl LocalFailure {
    /// Waits for a failure. The caller must then cancel the run, whose requests no longer return.
    pub async fn occurred(&self) -> WorldError {
        let mut changes = self.0.subscribe();
        loop {
            if let Some(failure) = self.get() {
                return failure;
            }
            // Cannot fail: `self` holds the sender.
            let _ = changes.changed().await;
        }
    }

    /// Returns the failure, if there has been one.
    pub fn get(&self) -> Option<WorldError> {
        self.0.borrow().clone()
    }

    /// Keeps the result of a request from its caller, if there has been a failure.
    pub(crate) async fn withhold_result(&self) -> Result<(), WorldError> {
        let Some(failure) = self.get() else { return Ok(()) };
        if self.0.receiver_count() > 0 {
            std::future::pending::<()>().await;
        }
        Err(failure)
    }

    /// Records a failure, and returns it.
    pub(crate) fn record(&self, detail: String, help: &str) -> WorldError {
        let failure = world(SUMMARY, detail, help);
        self.0.send_modify(|first| {
            first.get_or_insert_with(|| failure.clone());
        });
        failure
    }

    /// Records that `action`, such as `start ssh`, has failed. `help` is for the causes other than
    /// a lack of resources.
    pub(crate) fn record_io(&self, action: &str, error: &io::Error, help: &str) -> WorldError {
        let help = match error.kind() {
            // This is how `fork` fails.
            io::ErrorKind::WouldBlock => "Raise the limit of processes, which `ulimit -u` shows.",
            _ => help_for_exhaustion(error).unwrap_or(help),
        };
        self.record(format!("Quorate cannot {action}: {error}."), help)
    }

    /// Records an error of a connection, if its cause is that this computer lacks resources.
    pub(crate) fn record_if_exhausted(&self, error: &(dyn Error + 'static)) {
        let causes = std::iter::successors(Some(error), |error| (*error).source());
        for cause in causes.filter_map(|cause| cause.downcast_ref::<io::Error>()) {
            if help_for_exhaustion(cause).is_some() {
                self.record_io("use an SSH connection", cause, "");
            }
        }
    }
}

fn help_for_exhaustion(error: &io::Error) -> Option<&'static str> {
    Some(match error.raw_os_error()? {
        libc::EMFILE => "Raise the hard limit of open files, which `ulimit -Hn` shows.",
        libc::ENFILE => "The whole system has run out of open files. Close other programs.",
        libc::ENOMEM | libc::ENOBUFS => "Free up memory on this computer.",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_resources_makes_the_error_of_a_connection_local() {
        for (code, help) in [
            (libc::EMFILE, Some("ulimit -Hn")),
            (libc::ENFILE, Some("Close other programs")),
            (libc::ENOMEM, Some("memory")),
            (libc::ECONNREFUSED, None),
            (libc::ENOENT, None),
        ] {
            let failure = LocalFailure::default();
            let error = openssh::Error::ChildIo(io::Error::from_raw_os_error(code));
            failure.record_if_exhausted(&error);
            let found = failure.get().and_then(|failure| failure.help).map(|help| help.plain());
            assert_eq!(found.is_some(), help.is_some(), "{code}");
            assert!(found.unwrap_or_default().contains(help.unwrap_or_default()), "{code}");
        }
    }
}
