//! Backends against real server processes. They need python3 and what `tests/run-backends`
//! installs, which runs them; a plain `cargo test` says that they were ignored.

// Test helpers may panic too.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;

mod concurrency;
mod http;
mod offline;
mod proxy;
mod recipients;
mod regions;
mod s3;
mod s3_credentials;
mod s3_locations;
mod signing;
mod tls;

/// A server process that is killed on drop.
struct Server {
    process: Child,
    port: u16,
    /// The directory of a server that keeps files.
    _data: Option<tempfile::TempDir>,
}

impl Server {
    /// Starts a server that prints its port on the first line.
    fn start(mut command: Command) -> Server {
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        Server { process, port: line.trim().parse().unwrap(), _data: None }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

const IDENTITY: &str = ".config/quorate/identity.txt";
const SIGNING_KEY: &str = "quorate.signing-key";

/// The identity and the signing key that all machines share, as `init` creates them.
static KEYS: LazyLock<[(&str, String); 2]> = LazyLock::new(|| {
    let gitlab = http::Gitlab::start();
    let machine = gitlab.machine_without_keys(0);
    machine.succeeds("init");
    [IDENTITY, SIGNING_KEY].map(|name| (name, fs::read_to_string(machine.file(name)).unwrap()))
});

/// A machine with a working directory.
struct Machine {
    dir: tempfile::TempDir,
    environment: Vec<(&'static str, String)>,
}

impl Machine {
    fn new(main: &str, environment: &[(&'static str, &str)]) -> Machine {
        Machine::without_keys(main, environment).with_keys()
    }

    fn with_keys(self) -> Machine {
        fs::create_dir_all(self.file(IDENTITY).parent().unwrap()).unwrap();
        KEYS.iter().for_each(|(name, text)| fs::write(self.file(name), text).unwrap());
        self
    }

    fn without_keys(main: &str, environment: &[(&'static str, &str)]) -> Machine {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("main.hcl"), main).unwrap();
        let own = environment.iter().map(|(name, value)| (*name, (*value).to_owned()));
        Machine { dir, environment: own.collect() }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.env_clear().env("HOME", self.dir.path()).env("USER", "ada");
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        command.current_dir(self.dir.path()).args(line.split_whitespace());
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().unwrap()
    }

    /// Runs a command that must succeed and returns its output.
    fn succeeds(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", text(&output));
        text(&output)
    }

    /// Runs a command that must fail and returns its output as one line.
    fn fails(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(!output.status.success(), "{line}: {}", text(&output));
        let words = text(&output).replace(['│', '╷', '╵'], " ");
        words.split_whitespace().collect::<Vec<_>>().join(" ")
    }
}

fn text(output: &Output) -> String {
    let all = [&output.stdout[..], &output.stderr[..]].concat();
    String::from_utf8(all).unwrap()
}

/// Returns true if any file in the directory contains the text.
fn any_file_contains(dir: &Path, text: &str) -> bool {
    fs::read_dir(dir).unwrap().any(|entry| {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => any_file_contains(&path, text),
            false => {
                let bytes = fs::read(&path).unwrap();
                bytes.windows(text.len()).any(|window| window == text.as_bytes())
            }
        }
    })
}
