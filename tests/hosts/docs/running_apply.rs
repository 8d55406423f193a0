//! An apply in the background.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Child;
use std::time::{Duration, Instant};

use super::shared_cluster::SharedCluster;

/// An apply during which the test causes a fault.
pub struct Apply {
    process: Child,
    log: PathBuf,
    deadline: Instant,
}

impl Apply {
    /// Starts the apply, without a prompt.
    pub fn begin(cluster: &SharedCluster) -> Apply {
        let log = cluster.workspace.path().join("apply.log");
        let file = File::create(&log).unwrap();
        let mut command = cluster.workspace.command(&["apply", "-auto-approve"]);
        let process = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        Apply { process, log, deadline: Instant::now() + Duration::from_secs(1800) }
    }

    /// Returns what it has printed so far.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap()).into_owned()
    }

    fn pause(&mut self) {
        if Instant::now() > self.deadline {
            self.kill();
            panic!("the apply timed out:\n{}", self.output());
        }
        std::thread::sleep(Duration::from_millis(250));
    }

    /// Waits for a condition, before which the apply must not end.
    pub fn run_until(&mut self, condition: impl Fn(&Apply) -> bool) {
        while !condition(self) {
            assert_eq!(self.process.try_wait().unwrap(), None, "{}", self.output());
            self.pause();
        }
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }

    /// Waits for the end, and returns the output as one line.
    pub fn expect_exit(mut self, status: i32) -> String {
        while self.process.try_wait().unwrap().is_none() {
            self.pause();
        }
        let output = self.output();
        println!("{output}");
        assert_eq!(self.process.wait().unwrap().code(), Some(status));
        unwrapped(&output)
    }
}

/// Returns the text as one line, without the frames of diagnostics.
pub fn unwrapped(output: &str) -> String {
    output.replace('│', "").split_whitespace().collect::<Vec<_>>().join(" ")
}
