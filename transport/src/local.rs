//! Runs scripts on this machine.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use quorate_engine::digest::sha256_of;
use quorate_engine::world::{LocalFile, Op, Query, StepResults, Tracker, WorldError};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;
use zeroize::Zeroizing;

use super::compression::CompressedFile;
use super::error;
use super::machine::{Answers, Machine, Stream};
use super::script::{Answer, Request, Scripts, act, arguments, inline_arguments};
use super::shell::Shell;

/// The connect timeout. A firewall may drop packets silently.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);

/// The shell of this machine.
pub struct LocalShell {
    /// The scripts for this machine.
    pub scripts: Scripts,
    /// True if scripts run as root.
    pub sudo: bool,
}

#[async_trait::async_trait]
impl Shell for LocalShell {
    async fn run(&self, request: Request) -> Result<Answer, WorldError> {
        // Scripts run some commands as other users, who must get neither the operator's environment
        // nor the terminal. sudo isolates both itself, and keeps its credentials per terminal.
        let is_detached = !self.sudo && cfg!(target_os = "linux");
        let mut command = Command::new(if is_detached { "setsid" } else { "sh" });
        command
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "HOME"));
        command.args(is_detached.then_some("sh")).args(arguments(self.sudo)).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|e| {
            let detail = format!("{}: cannot start /bin/sh: {e}.", self.scripts.name);
            error::world("Host cannot run scripts", detail, "")
        })?;
        let answer =
            communicate(&request, child.stdin.take(), child.stdout.take(), child.stderr.take())
                .await;
        // Kill the script if it is still running.
        if answer.broken.is_some() {
            let _ = child.start_kill();
        }
        let _ = child.wait().await;
        Ok(answer)
    }
}

#[async_trait::async_trait]
impl Machine for LocalShell {
    async fn ask(&self, queries: &[Query]) -> Result<Answers, WorldError> {
        self.scripts.ask(self, queries).await
    }

    async fn act(&self, objects: &[Vec<Op>], trackers: &[Tracker]) -> Vec<StepResults> {
        self.scripts.act(self, objects, trackers).await
    }

    async fn command(&self, script: &str) -> Result<std::process::Command, WorldError> {
        let mut command = super::child_process("sh");
        command.args(inline_arguments(script, self.sudo));
        Ok(command)
    }

    async fn dial(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(tokio::time::timeout(CONNECT_LIMIT, TcpStream::connect((host, port))).await??))
    }
}

/// The maximum size of stdout, which is ample even with the contents of changed files.
pub(crate) const MAX_STDOUT: usize = 64 << 20;
/// The maximum size of stderr that is kept for error messages.
pub(crate) const MAX_STDERR: usize = 64 << 10;
/// The size of one read from a local file. Each read is a task on another thread.
const UPLOAD_CHUNK: usize = 256 << 10;

/// Reads the size and SHA-256 of a file to upload.
///
/// # Errors
/// Fails if the file is unreadable, or is not a regular file and so cannot be read again.
pub fn local_file(path: &Path) -> io::Result<LocalFile> {
    let metadata = path.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let sha256 = sha256_of(std::fs::File::open(path)?)?;
    Ok(LocalFile { path: path.to_owned(), size: metadata.len(), sha256 })
}

/// Sends a script and reads its output, within the request's timeout.
pub async fn communicate(
    request: &Request,
    stdin: Option<impl AsyncWrite + Unpin>,
    stdout: Option<impl AsyncRead + Unpin>,
    stderr: Option<impl AsyncRead + Unpin>,
) -> Answer {
    let mut answer =
        Answer { output: Zeroizing::new(Vec::with_capacity(1 << 16)), ..Answer::default() };
    let mut stderr_bytes = Vec::new();
    let send = async {
        if let Some(mut stdin) = stdin {
            // Writing fails if the script exited early. Its output gives the reason.
            let _ = send(request, &mut stdin).await;
            let _ = stdin.shutdown().await;
        }
        Ok(())
    };
    let exchange = async {
        let read = drain(stdout, &mut answer.output, MAX_STDOUT, &request.trackers);
        tokio::try_join!(send, read, drain(stderr, &mut stderr_bytes, MAX_STDERR, &[]))
    };
    let result = tokio::time::timeout(request.limit, exchange).await;
    answer.stderr = String::from_utf8_lossy(&stderr_bytes).into_owned();
    answer.broken = match result {
        Ok(Ok(_)) => None,
        Ok(Err(OutputTooLarge)) => Some(format!("the output exceeded {} MB", MAX_STDOUT >> 20)),
        Err(_) => Some(timed_out(request)),
    };
    answer
}

/// Returns the [`Answer::broken`] of a script that has used up its time.
pub(crate) fn timed_out(request: &Request) -> String {
    let seconds = request.limit.as_secs();
    format!("the script timed out after {seconds} seconds (see QUORATE_TIMEOUT_SCALE)")
}

/// Writes the input, streaming local files into it at their offsets.
async fn send(request: &Request, stdin: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    let mut sent = 0;
    for (offset, file) in &request.files {
        stdin.write_all(&request.input[sent..*offset]).await?;
        let report = |done: u64| {
            for tracker in &request.trackers {
                tracker.send_modify(|progress| progress.upload = Some((file.clone(), done)));
            }
        };
        match request.compressed.get(&file.sha256) {
            Some(compressed) => send_compressed(file, compressed, stdin, report).await?,
            None => send_file(file, stdin, report).await?,
        }
        sent = *offset;
    }
    stdin.write_all(&request.input[sent..]).await
}

async fn send_file(
    file: &LocalFile,
    stdin: &mut (impl AsyncWrite + Unpin),
    report: impl Fn(u64),
) -> io::Result<()> {
    let mut bytes = tokio::fs::File::open(&file.path).await?.take(file.size);
    let mut done = 0;
    let mut chunk = Zeroizing::new(vec![0; UPLOAD_CHUNK]);
    while done < file.size {
        // If the file has shrunk, the host would read the following input as part of it.
        let length @ 1.. = bytes.read(&mut chunk).await? else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        stdin.write_all(&chunk[..length]).await?;
        done += length as u64;
        report(done);
    }
    Ok(())
}

/// Reports the progress in bytes of the `original`.
async fn send_compressed(
    original: &LocalFile,
    compressed: &CompressedFile,
    stdin: &mut (impl AsyncWrite + Unpin),
    report: impl Fn(u64),
) -> io::Result<()> {
    let mut done = 0;
    let mut chunk = vec![0; UPLOAD_CHUNK];
    while let length @ 1.. = compressed.read_at(&mut chunk, done)? {
        stdin.write_all(&chunk[..length]).await?;
        done += length as u64;
        report(original.size.saturating_mul(done) / compressed.size);
    }
    Ok(())
}

/// The output exceeded the size limit.
struct OutputTooLarge;

/// Reads to the end, and keeps the first `most` bytes.
async fn drain(
    from: Option<impl AsyncRead + Unpin>,
    into: &mut Vec<u8>,
    most: usize,
    trackers: &[Tracker],
) -> Result<(), OutputTooLarge> {
    let Some(mut from) = from else { return Ok(()) };
    // A read error counts as EOF. The script's last line shows whether the output is complete.
    let mut kept = (&mut from).take(most as u64);
    while kept.read_buf(into).await.is_ok_and(|length| length > 0) {
        act::track(trackers, into);
    }
    let mut rest = from.take((MAX_STDOUT - most) as u64 + 1);
    let _ = tokio::io::copy(&mut rest, &mut tokio::io::sink()).await;
    if rest.limit() == 0 { Err(OutputTooLarge) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use tokio::io::{Empty, Sink, repeat};

    use super::*;

    #[tokio::test]
    async fn endless_output_is_truncated() {
        let request = Request {
            input: Zeroizing::default(),
            files: Vec::new(),
            compressed: Default::default(),
            trackers: Vec::new(),
            limit: Duration::from_secs(60),
        };
        let short = || Some(&b"short"[..]);
        let long = communicate(&request, None::<Sink>, Some(repeat(b'y')), short()).await;
        let noisy = communicate(&request, None::<Sink>, short(), Some(repeat(b'!'))).await;
        assert_eq!((long.output.len(), noisy.stderr.len()), (MAX_STDOUT, MAX_STDERR));
        for answer in [long, noisy] {
            assert_eq!(answer.broken.as_deref(), Some("the output exceeded 64 MB"));
        }
        let answer = communicate(&request, None::<Sink>, None::<Empty>, None::<Empty>).await;
        assert_eq!(answer.broken, None);
    }
}
