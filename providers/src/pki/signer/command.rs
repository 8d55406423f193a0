//! Runs a `sign_command` on the operator's machine, with limits on its time and its output.

use std::io::{self, Read, Write as _};
use std::process::{Child, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use quorate_transport::child_process;
use thiserror::Error;

use super::process_group::ProcessGroup;

/// The variable that tells the command the requested lifetime, which a CSR cannot express.
const LIFETIME_VARIABLE: &str = "QUORATE_VALIDITY_SECONDS";

/// The most that a command may print. A chain of five RSA-4096 certificates takes 10 KiB.
const MAX_OUTPUT_BYTES: usize = 64 * 1024;

/// The most that an error quotes from the standard error of a command.
const MAX_MESSAGE_BYTES: usize = 2000;

/// How long to wait for the standard error of a command that has exited.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A shell command that reads a CSR on standard input, and prints a certificate chain.
#[derive(Clone, Copy, Debug)]
pub struct SignCommand<'a> {
    /// The argument of `sh -c`.
    pub script: &'a str,
    /// The time after which the command and its children are killed.
    pub time_limit: Duration,
}

/// The reason why a command gave no response. Each message completes "The command".
#[derive(Debug, Error)]
pub enum FailureCause {
    /// The process could not be started or watched.
    #[error("could not be run: {0}")]
    Io(#[from] io::Error),
    /// The process exited with an error, or was killed by a signal.
    #[error("failed ({0})")]
    Status(ExitStatus),
    /// The process was killed at its time limit.
    #[error("did not finish within {} seconds", .0.as_secs())]
    TimedOut(Duration),
    /// The process was killed because of the size of its output.
    #[error("printed more than {} KiB", MAX_OUTPUT_BYTES / 1024)]
    TooMuchOutput,
}

/// A failed command. Its standard output is never shown, because it may contain a private key.
#[derive(Debug)]
pub struct CommandFailure {
    /// What went wrong.
    pub cause: FailureCause,
    /// The first lines of its standard error, without control characters.
    pub messages: Vec<String>,
}

impl SignCommand<'_> {
    /// Runs the command for one CSR, and returns its standard output. No process of its group
    /// outlives this call, or Quorate.
    ///
    /// # Errors
    /// Fails unless the command exits with status 0 within its limits.
    pub fn run(&self, csr: &str, lifetime_seconds: i64) -> Result<Vec<u8>, CommandFailure> {
        // The command gets none of Quorate's own variables, such as the age identity.
        let mut command = child_process("/bin/sh");
        command.arg("-c").arg(self.script).env(LIFETIME_VARIABLE, lifetime_seconds.to_string());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // In a group of its own, the shell can be killed with its children. It cannot prompt.
        let not_started =
            |error: io::Error| CommandFailure { cause: error.into(), messages: Vec::new() };
        let group = ProcessGroup::new().map_err(not_started)?;
        let mut child = group.spawn(&mut command).map_err(not_started)?;
        if let Some(mut stdin) = child.stdin.take() {
            let csr = csr.to_owned();
            // A command that does not read its input fails in a way that says more.
            thread::spawn(move || stdin.write_all(csr.as_bytes()).unwrap_or_default());
        }
        let output = read_start(child.stdout.take(), MAX_OUTPUT_BYTES + 1);
        let messages = read_start(child.stderr.take(), MAX_MESSAGE_BYTES);
        let result = self.wait(&mut child, &output);
        drop(group);
        // Waiting for a process that survives, such as `sudo`, would defeat the time limit.
        if child.kill().is_ok() {
            let _ = child.wait();
        }
        result.map_err(|cause| {
            let messages = messages.recv_timeout(MESSAGE_TIMEOUT).unwrap_or_default();
            CommandFailure { cause, messages: printable_lines(&messages) }
        })
    }

    fn wait(&self, child: &mut Child, output: &Receiver<Vec<u8>>) -> Result<Vec<u8>, FailureCause> {
        let started = Instant::now();
        let Ok(output) = output.recv_timeout(self.time_limit) else {
            return Err(FailureCause::TimedOut(self.time_limit));
        };
        if output.len() > MAX_OUTPUT_BYTES {
            return Err(FailureCause::TooMuchOutput);
        }
        // A command can close its output and still hang.
        loop {
            match child.try_wait()? {
                Some(status) if status.success() => return Ok(output),
                Some(status) => return Err(FailureCause::Status(status)),
                None if started.elapsed() > self.time_limit => {
                    return Err(FailureCause::TimedOut(self.time_limit));
                }
                None => thread::sleep(POLL_INTERVAL),
            }
        }
    }
}

/// Reads a pipe on another thread, and sends its first `limit` bytes, or all if it closes earlier.
fn read_start(pipe: Option<impl Read + Send + 'static>, limit: usize) -> Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let Some(mut pipe) = pipe else { return };
        let mut start = Vec::new();
        // After a read error, the checks of the response reject what is missing.
        pipe.by_ref().take(limit as u64).read_to_end(&mut start).unwrap_or_default();
        sender.send(start).unwrap_or_default();
        // A command that logs a lot must neither block nor get SIGPIPE.
        io::copy(&mut pipe, &mut io::sink()).unwrap_or_default();
    });
    receiver
}

/// Returns the lines that are not blank. A remote signer may choose their text.
fn printable_lines(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines.map(|line| line.trim_end().replace(char::is_control, " ")).collect()
}
