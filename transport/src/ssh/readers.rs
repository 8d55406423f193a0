//! Shells that stay open on a host, and run one read-only script after another.
//!
//! A plan reads a Kubernetes node in dozens of round trips, because one file names the next. A
//! session for each would start a login shell, and perhaps sudo, every time.
//!
//! Only reads use these shells, because a read can be repeated. So whatever goes wrong with a
//! reader, the script runs again in a session of its own, which also explains a failure.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_engine::world::timeout::scaled;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zeroize::Zeroizing;

use super::{Child, EXIT_TIMEOUT};
use crate::local::{MAX_STDERR, MAX_STDOUT, timed_out};
use crate::script::{Answer, READER_IS_IDLE, Request};

/// The readers of one connection.
pub(super) struct Readers {
    pool: Mutex<Pool>,
    /// A permit for each idle reader, of any host. Without one, a reader ends after its script.
    permits: Arc<Semaphore>,
}

#[derive(Default)]
enum Pool {
    /// No script has run yet. A login that never starts the shell may wait for the end of its
    /// input, which a reader does not send.
    #[default]
    Unproven,
    Open {
        idle: Vec<(Child, OwnedSemaphorePermit)>,
    },
    /// sshd has refused a session, so none is kept that another command may need.
    Closed,
}

impl Readers {
    pub fn new(permits: Arc<Semaphore>) -> Readers {
        Readers { pool: Mutex::default(), permits }
    }

    fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if reads should use a reader.
    pub fn are_open(&self) -> bool {
        matches!(*self.pool(), Pool::Open { .. })
    }

    /// Records that the login runs scripts.
    pub fn open(&self) {
        let mut pool = self.pool();
        if let Pool::Unproven = *pool {
            *pool = Pool::Open { idle: Vec::new() };
        }
    }

    /// Takes a reader that waits for a script.
    pub fn take(&self) -> Option<Child> {
        match &mut *self.pool() {
            Pool::Open { idle } => idle.pop().map(|(reader, _permit)| reader),
            Pool::Unproven | Pool::Closed => None,
        }
    }

    /// Runs a script, and keeps the reader for the next. Returns `None` if the reader has failed.
    pub async fn run(&self, mut reader: Child, request: &Request) -> Option<Answer> {
        let mut stdin = reader.stdin().take()?;
        let mut stdout = reader.stdout().take()?;
        let mut stderr = reader.stderr().take()?;
        let answer = exchange(request, &mut stdin, &mut stdout, &mut stderr).await?;
        if answer.broken.is_none()
            && let Pool::Open { idle } = &mut *self.pool()
            && let Ok(permit) = self.permits.clone().try_acquire_owned()
        {
            *reader.stdin() = Some(stdin);
            *reader.stdout() = Some(stdout);
            *reader.stderr() = Some(stderr);
            idle.push((reader, permit));
        }
        Some(answer)
    }

    /// Ends the idle readers, and waits until sshd has their sessions back.
    pub async fn end_idle(&self) {
        while let Some(reader) = self.take() {
            end(reader).await;
        }
    }

    /// Like [`Readers::end_idle`], and keeps no reader from now on.
    pub async fn close(&self) {
        let previous = std::mem::replace(&mut *self.pool(), Pool::Closed);
        let Pool::Open { idle } = previous else { return };
        for (reader, _permit) in idle {
            end(reader).await;
        }
    }
}

async fn end(mut reader: Child) {
    drop(reader.stdin().take());
    let _ = tokio::time::timeout(scaled(EXIT_TIMEOUT), reader.wait()).await;
}

/// Sends a script, and reads until the shell waits for the next. Returns `None` if the shell has
/// ended, or has printed too much.
async fn exchange(
    request: &Request,
    stdin: &mut (impl AsyncWrite + Unpin),
    stdout: &mut (impl AsyncRead + Unpin),
    stderr: &mut (impl AsyncRead + Unpin),
) -> Option<Answer> {
    let mut output = Zeroizing::new(Vec::with_capacity(1 << 16));
    let mut errors = Vec::new();
    let converse = async {
        stdin.write_all(&request.input).await.ok()?;
        while !output.ends_with(READER_IS_IDLE.as_bytes()) {
            let room = MAX_STDOUT.saturating_sub(output.len()) as u64;
            let 1.. = (&mut *stdout).take(room).read_buf(&mut *output).await.ok()? else {
                return None;
            };
        }
        Some(())
    };
    // A full pipe would stop the script.
    let drain_errors = async {
        let _ = (&mut *stderr).take(MAX_STDERR as u64).read_to_end(&mut errors).await;
        let _ = tokio::io::copy(stderr, &mut tokio::io::sink()).await;
        std::future::pending().await
    };
    let both = async {
        tokio::select! {
            outcome = converse => outcome,
            never = drain_errors => never,
        }
    };
    let broken = match tokio::time::timeout(request.limit, both).await {
        Ok(outcome) => outcome.map(|()| None)?,
        Err(_) => Some(timed_out(request)),
    };
    Some(Answer { output, stderr: String::from_utf8_lossy(&errors).into_owned(), broken })
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;
    use std::time::Duration;

    use super::*;
    use crate::script::reader_arguments;

    #[tokio::test]
    async fn scripts_share_a_shell_but_no_variables_or_input() {
        let mut sh = tokio::process::Command::new("sh");
        sh.args(reader_arguments(false)).kill_on_drop(true);
        sh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut sh = sh.spawn().unwrap();
        let pid = sh.id().unwrap();
        let mut stdin = sh.stdin.take().unwrap();
        let mut stdout = sh.stdout.take().unwrap();
        let mut stderr = sh.stderr.take().unwrap();
        let mut run = async |script: &str| {
            let request = Request::new(script, &[], Duration::from_secs(60));
            let answer = exchange(&request, &mut stdin, &mut stdout, &mut stderr).await?;
            let output = String::from_utf8(answer.output.to_vec()).unwrap();
            Some(output.strip_suffix(READER_IS_IDLE).unwrap().to_owned())
        };
        let first = "left=behind; cat; head -c 200000 /dev/zero >&2; printf $$; exit 3";
        assert_eq!(run(first).await, Some(pid.to_string()));
        assert_eq!(run("printf $$$left").await, Some(pid.to_string()));
        assert_eq!(run("kill $$").await, None);
    }
}
