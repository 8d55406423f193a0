//! Locks a host, so that two runs with different states do not change it at the same time.
//!
//! A shell on the host holds a `flock` as long as its stdin is open and receives heartbeats. The
//! lock is therefore released when the run exits or is killed, and never needs manual removal.
//!
//! A host without `flock`, or whose sshd allows only one session, is not locked, so that it can
//! still be repaired. A lock in etcd is no alternative, because it is not available before
//! bootstrap.

use std::time::Duration;

use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader, Lines,
};
use tokio::sync::oneshot;

use super::machine::LockHolder;
use super::script::{HEAD, Request};
use super::sh;

/// The heartbeat interval. The host releases the lock after six missed heartbeats.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// The timeout for acquiring the lock.
const LIMIT: Duration = Duration::from_secs(20);

/// The script that takes the lock, if the host has the required tools, or prints the holder. The
/// lock file is in `/run`, which is cleared on boot. Every script that changes the host locks a
/// second file, so that this script can wait for scripts that a killed run left running.
const SCRIPT: &str = include_str!("script/lock.sh");

/// The request for the lock.
pub fn request(holder: &LockHolder) -> Request {
    let id = sh::quote(&holder.id);
    let description = sh::quote(&holder.description);
    Request::new(&format!("{HEAD}run={id}\nholder={description}\n{SCRIPT}"), &[], LIMIT)
}

/// The result of a lock request.
pub enum Answer {
    /// This run holds the lock.
    Locked,
    /// The host does not support locking, or did not respond.
    Unlocked,
    /// Another run holds the lock; this is its description.
    LockedBy(String),
}

/// Requests the lock, reports to `result_tx`, and holds the lock until `end` fires or it is lost.
pub async fn keep(
    request: &Request,
    stdin: Option<impl AsyncWrite + Unpin>,
    stdout: Option<impl AsyncRead + Unpin>,
    result_tx: oneshot::Sender<Answer>,
    mut end: oneshot::Receiver<()>,
) {
    let Some(mut stdin) = stdin else { return };
    let Some(stdout) = stdout else { return };
    let mut lines = BufReader::new(stdout).lines();
    let ask = async {
        stdin.write_all(&request.input).await.ok()?;
        answer(&mut lines).await
    };
    let answer = tokio::select! {
        answer = tokio::time::timeout(request.limit, ask) => answer.ok().flatten(),
        _ = &mut end => return,
    };
    let _ = result_tx.send(answer.unwrap_or(Answer::Unlocked));
    loop {
        tokio::select! {
            _ = &mut end => return,
            // The script prints nothing more, so the shell exited or the connection closed.
            _ = lines.next_line() => return,
            () = tokio::time::sleep(HEARTBEAT) => {
                if stdin.write_all(b".").await.is_err() {
                    return;
                }
            }
        }
    }
}

/// Reads the result, skipping any output of the login shell.
async fn answer(lines: &mut Lines<BufReader<impl AsyncRead + Unpin>>) -> Option<Answer> {
    while let Ok(Some(line)) = lines.next_line().await {
        if let Some(answer) = line.strip_prefix("@quorate ") {
            return Some(match answer {
                "locked" => Answer::Locked,
                "unlocked" => Answer::Unlocked,
                other => Answer::LockedBy(other.strip_prefix("locked by ")?.to_owned()),
            });
        }
    }
    None
}
