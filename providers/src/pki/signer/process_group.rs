//! A process group that does not outlive Quorate.
//!
//! The terminal sends Ctrl-C only to Quorate's own group. A signal handler could pass that on, but
//! not SIGKILL or a crash. So the leader of the group is a watchdog, which waits for the end of a
//! pipe from this process, and then kills the group.

use std::io::{self, Read as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use quorate_transport::child_process;

/// A member that prompts on the terminal stops its whole group, and a script may signal its own
/// group. The watchdog must outlast both.
const WATCHDOG: &str = "trap '' HUP INT QUIT TERM TSTP TTIN TTOU; echo; read -r _; kill -s KILL 0";

/// All processes of the group are killed when this value is dropped, or when Quorate exits.
pub(super) struct ProcessGroup {
    watchdog: Child,
}

impl ProcessGroup {
    pub fn new() -> io::Result<ProcessGroup> {
        let mut command = child_process("/bin/sh");
        command.args(["-c", WATCHDOG]).process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut group = ProcessGroup { watchdog: command.spawn()? };
        // The empty line says that the watchdog ignores those signals.
        if let Some(mut stdout) = group.watchdog.stdout.take() {
            stdout.read_exact(&mut [0])?;
        }
        Ok(group)
    }

    /// Starts a command in this group.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        let id = i32::try_from(self.watchdog.id()).map_err(io::Error::other)?;
        command.process_group(id).spawn()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // `wait` first closes the pipe.
        let _ = self.watchdog.wait();
    }
}
