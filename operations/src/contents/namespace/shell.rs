//! Runs a series of commands over one session with a host. The session ends with Quorate's process,
//! and so does the shell, which is what removes the sandbox after a kill.
//!
//! A request is the line `LENGTH COMMAND`, followed by that many bytes of input. The response is
//! the output, a NUL, `STATUS ERRORS` and another NUL.

use std::io::{BufRead, Read as _, Write as _};
use std::process::{Child, Stdio};

use quorate_engine::world::{Host, WorldError};
use quorate_transport::{Hosts, ScriptOutput, error, sh};
use serde_json::Value as Json;
use zeroize::Zeroizing;

use super::api::Api;

/// The script that answers requests.
pub(super) const SERVE: &str = include_str!("shell.sh");
/// The limit for a command's output, which is far above that of a page of objects.
const MAX_OUTPUT: u64 = 1 << 30;
const CLOSED: &str = "the session has ended.";

/// A session with [`SERVE`]. Its methods block the calling thread.
pub(super) struct Shell {
    child: Child,
    output: ScriptOutput,
}

impl Shell {
    /// Starts a script that runs [`SERVE`], or relays to it.
    pub async fn open(hosts: &Hosts, host: &Host, script: &str) -> Result<Shell, WorldError> {
        let (child, output) = hosts.spawn(host, script, [Stdio::piped(), Stdio::null()]).await?;
        Ok(Shell { child, output })
    }

    /// Returns the output of a command, or its last messages if it fails. The command must print
    /// little until it has read its `input`.
    pub fn run(&mut self, command: &str, input: &[u8]) -> Result<Zeroizing<Vec<u8>>, String> {
        if command.contains('\n') {
            return Err("a command contains a line break.".to_owned());
        }
        let stdin = self.child.stdin.as_mut().ok_or(CLOSED)?;
        let request = format!("{} {command}\n", input.len());
        let sent = stdin.write_all(request.as_bytes()).and_then(|()| stdin.write_all(input));
        sent.map_err(|_| CLOSED)?;
        let output = self.read_field()?;
        let outcome = self.read_field()?;
        match String::from_utf8_lossy(&outcome).split_once(' ') {
            Some(("0", _)) => Ok(output),
            Some((status, "")) => Err(format!("a command exited with status {status}.")),
            Some((_, errors)) => Err(error::last_lines(errors)),
            None => Err(CLOSED.to_owned()),
        }
    }

    fn read_field(&mut self) -> Result<Zeroizing<Vec<u8>>, String> {
        let mut field = Zeroizing::new(Vec::new());
        (&mut self.output).take(MAX_OUTPUT).read_until(0, &mut field).map_err(|_| CLOSED)?;
        if field.pop() != Some(0) {
            // The rest of a field that is too long must not pass for the next response.
            self.child.stdin = None;
            return Err(CLOSED.to_owned());
        }
        Ok(field)
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Reads from an API server with the host's `kubectl`.
pub(super) struct Kubectl {
    pub shell: Shell,
    /// `kubectl` with the flags that select the server.
    pub command: String,
}

impl Api for Kubectl {
    fn get(&mut self, path: &str) -> Result<Json, String> {
        let command = format!("{} get --raw {}", self.command, sh::quote(path));
        // The parser's message could quote a Secret.
        serde_json::from_slice(&self.shell.run(&command, &[])?)
            .map_err(|_| "the response is not JSON.".to_owned())
    }
}
