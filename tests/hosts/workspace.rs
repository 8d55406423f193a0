//! Runs the binary in a temporary configuration directory and records all output.

use std::cell::RefCell;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::lab;

/// The timeout for every command. The longest reboots seven machines.
const TIMEOUT: Duration = Duration::from_secs(1200);

/// The release that `Workspace::new` installs, and its directory on the hosts.
pub const VERSION: &str = "3.6.17";
pub const RELEASE_DIR: &str = "/opt/etcd-v3.6.17";

/// These tests are about steps. Those in `docs` see the default output.
const VERBOSE: [(&str, &str); 4] = [
    ("QUORATE_CLI_ARGS_plan", "-verbose"),
    ("QUORATE_CLI_ARGS_apply", "-verbose"),
    ("QUORATE_CLI_ARGS_destroy", "-verbose"),
    ("QUORATE_CLI_ARGS_reboot", "-verbose"),
];

/// The last input of the module.
const MEMBERS: &str = "  members            = local.members\n";

/// The configuration of all tests: three members, one on each host.
const CONFIGURATION: &str = r#"variable "user" {
  type    = string
  default = null
}

locals {
  members = { infra0 = "10.77.0.11", infra1 = "10.77.0.12", infra2 = "10.77.0.13" }
}

data "host" "member" {
  for_each = local.members

  name        = each.key
  address     = each.value
  user        = var.user
  config_file = "SSH_CONFIG"
}

module "etcd" {
  source             = "builtin:MODULE"
  hosts              = data.host.member
  members            = local.members
}

output "endpoints" {
  value = module.etcd.endpoints
}
"#;

/// The result of a command.
pub struct Run {
    /// The exit code; none after a signal.
    pub code: Option<i32>,
    /// The standard output.
    pub out: String,
    /// The standard error.
    pub err: String,
}

impl Run {
    /// Asserts the exit status.
    pub fn expect_exit(self, code: i32) -> Run {
        assert_eq!(self.code, Some(code), "{}\n{}", self.out, self.err);
        self
    }

    /// Returns the errors, without the warnings and notices between them.
    pub fn errors(&self) -> String {
        let messages = self.err.split_inclusive("╵\n");
        let errors = messages.filter(|message| message.contains("│ Error: "));
        errors.map(|error| &error[error.find('╷').unwrap_or(0)..]).collect()
    }

    /// Returns the addresses that the run reported as created.
    pub fn created(&self) -> Vec<String> {
        let created = self.out.lines().filter_map(|line| line.split_once(": Creation complete"));
        created.map(|(address, _)| address.to_owned()).collect()
    }
}

/// The result of a run that was to be killed.
pub struct Killed {
    /// Whether the run was killed before it finished.
    pub killed: bool,
    /// The number of changes of journal and state.
    pub boundaries: usize,
    /// The duration of the run.
    pub took: Duration,
}

/// A private working directory and home directory.
pub struct Workspace {
    /// A temporary directory, or the path of one that outlives the test.
    dir: Box<dyn AsRef<Path> + Send>,
    printed: RefCell<Vec<String>>,
    variables: Vec<(&'static str, &'static str)>,
}

impl Workspace {
    /// Returns a workspace with an identity, in which nothing was applied. As after `quorate init`,
    /// systemd runs the default release.
    pub fn new() -> Workspace {
        Workspace::services(VERSION)
    }

    /// Returns a workspace whose members systemd runs from a release in the lab's mirror. etcd
    /// 3.4.23 comes from Debian's package instead.
    pub fn services(version: &str) -> Workspace {
        match version {
            "3.4.23" => Workspace::packaged(),
            _ => Workspace::of("etcd-systemd", &release(version)),
        }
    }

    /// Returns a workspace whose members systemd runs from Debian's package.
    pub fn packaged() -> Workspace {
        Workspace::of("etcd-systemd", "")
    }

    /// Returns a workspace whose members are static pods.
    pub fn static_pods() -> Workspace {
        Workspace::of("etcd-static-pod", "kubernetes_version = \"1.34.3\"")
    }

    /// Returns the workspace whose `work` and `home` directories are in `dir`.
    pub fn at(dir: impl AsRef<Path> + Send + 'static) -> Workspace {
        lab::explain_failures(dir.as_ref());
        Workspace { dir: Box::new(dir), printed: RefCell::default(), variables: VERBOSE.into() }
    }

    fn of(module: &str, inputs: &str) -> Workspace {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("home")).unwrap();
        fs::create_dir_all(dir.path().join("work")).unwrap();
        let text = CONFIGURATION.replace("SSH_CONFIG", &lab::env("LAB_SSH_CONFIG"));
        fs::write(dir.path().join("work/main.hcl"), text.replace("MODULE", module)).unwrap();
        let workspace = Workspace::at(dir);
        workspace.with_inputs(inputs);
        workspace.run(&["init"]).expect_exit(0);
        workspace
    }

    /// Removes all members but the one on h1 from the configuration.
    pub fn single_member(self) -> Workspace {
        self.edit(", infra1 = \"10.77.0.12\", infra2 = \"10.77.0.13\"", "");
        self
    }

    /// Returns the default workspace with one member on h1, and additional module inputs.
    pub fn single_service(inputs: &str) -> Workspace {
        let workspace = Workspace::new().single_member();
        workspace.with_inputs(inputs);
        workspace
    }

    /// Returns a workspace without a configuration, whose `ssh` is preconfigured for the lab's
    /// hosts.
    pub fn empty() -> Workspace {
        let workspace = Workspace::packaged();
        fs::remove_file(workspace.work().join("main.hcl")).unwrap();
        let ssh = workspace.path().join("bin/ssh");
        fs::create_dir_all(workspace.path().join("bin")).unwrap();
        let script =
            format!("#!/bin/sh\nexec /usr/bin/ssh -F {} \"$@\"\n", lab::env("LAB_SSH_CONFIG"));
        fs::write(&ssh, script).unwrap();
        fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();
        workspace
    }

    /// Returns the parent of the working directory and the home directory.
    pub fn path(&self) -> &Path {
        (*self.dir).as_ref()
    }

    /// Returns the directory of the configuration and the state.
    pub fn work(&self) -> PathBuf {
        self.path().join("work")
    }

    /// Runs `quorate ARGS`.
    pub fn run(&self, args: &[&str]) -> Run {
        self.run_until(args, None, |_| ())
    }

    /// Runs `quorate ARGS` and calls `act` with the PID once an output line contains `text`.
    pub fn run_until(&self, args: &[&str], text: Option<&str>, act: impl FnOnce(u32)) -> Run {
        let started = Instant::now();
        let mut child = self.spawn(args);
        let mut stderr = child.stderr.take().unwrap();
        let stderr_reader = std::thread::spawn(move || {
            let mut text = String::new();
            stderr.read_to_string(&mut text).unwrap();
            text
        });
        let (mut out, mut act, pid) = (String::new(), Some(act), child.id());
        for line in BufReader::new(child.stdout.take().unwrap()).lines() {
            let line = line.unwrap();
            if text.is_some_and(|text| line.contains(text))
                && let Some(act) = act.take()
            {
                act(pid);
            }
            out.push_str(&line);
            out.push('\n');
        }
        let code = child.wait().unwrap().code();
        let run = Run { code, out, err: stderr_reader.join().unwrap() };
        self.printed.borrow_mut().extend([run.out.clone(), run.err.clone()]);
        let missed = text.is_some() && act.is_some();
        assert!(!missed, "never printed {text:?}:\n{}\n{}", run.out, run.err);
        println!("{:6.2} s  quorate {}", started.elapsed().as_secs_f64(), args.join(" "));
        assert!(started.elapsed() < TIMEOUT, "{args:?} took {:?}", started.elapsed());
        run
    }

    /// Runs `quorate ARGS` and kills it once `due` returns true. `due` receives the number of
    /// journal and state changes, and the elapsed time.
    pub fn kill_when(&self, args: &[&str], due: impl Fn(usize, Duration) -> bool) -> Killed {
        let printed = self.path().join("said");
        let mut command = self.command(args);
        command.stdout(fs::File::create(&printed).unwrap()).stderr(Stdio::null());
        let (begun, mut child) = (Instant::now(), command.spawn().unwrap());
        let (mut last, mut boundaries) = (self.sizes(), 0);
        let killed = loop {
            if child.try_wait().unwrap().is_some() {
                break false;
            }
            let now = self.sizes();
            boundaries += usize::from(now != last);
            last = now;
            if due(boundaries, begun.elapsed()) {
                child.kill().unwrap();
                break child.wait().unwrap().code().is_none();
            }
            assert!(begun.elapsed() < TIMEOUT, "{args:?} took {:?}", begun.elapsed());
            std::thread::sleep(Duration::from_millis(1));
        };
        self.printed.borrow_mut().push(fs::read_to_string(printed).unwrap());
        Killed { killed, boundaries, took: begun.elapsed() }
    }

    fn sizes(&self) -> [Option<u64>; 4] {
        ["", ".new", ".backup", ".journal"].map(|extension| {
            let file = self.work().join(format!("quorate.state.json{extension}"));
            fs::metadata(file).map(|file| file.len()).ok()
        })
    }

    /// Starts `quorate ARGS`.
    pub fn spawn(&self, args: &[&str]) -> Child {
        let mut command = self.command(args);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    /// Returns the command for `quorate ARGS`, without input.
    pub fn command(&self, args: &[&str]) -> Command {
        self.command_for(env!("CARGO_BIN_EXE_quorate"), args)
    }

    /// Runs `quorate ARGS` in a terminal, types `answer`, and returns everything that it printed.
    pub fn run_in_terminal(&self, args: &[&str], answer: &str) -> String {
        let line = format!("'{}' '{}'", env!("CARGO_BIN_EXE_quorate"), args.join("' '"));
        let mut command = self.command_for("script", &["-qc", &line, "/dev/null"]);
        command.env("NO_COLOR", "1").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        // The terminal stays open until the command exits.
        let mut keyboard = child.stdin.take().unwrap();
        writeln!(keyboard, "{answer}").unwrap();
        String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
    }

    fn command_for(&self, binary: &str, args: &[&str]) -> Command {
        let mut command = lab::operator(binary);
        command.args(args).current_dir(self.work()).stdin(Stdio::null());
        let search_path = format!("{}:{}", self.path().join("bin").display(), lab::env("PATH"));
        command.env_clear().env("PATH", search_path).env("HOME", self.path().join("home"));
        // All labs use the same addresses, so they must not share SSH connections.
        command.env("XDG_RUNTIME_DIR", lab::env("LAB_DIR"));
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command.envs(self.variables.iter().copied());
        command
    }

    /// Sets an environment variable for all later commands.
    pub fn set_env(&mut self, name: &'static str, value: &'static str) {
        self.variables.push((name, value));
    }

    /// Adds inputs to the module.
    pub fn with_inputs(&self, inputs: &str) {
        self.edit(MEMBERS, &format!("  {inputs}\n{MEMBERS}"));
    }

    /// Adds an etcd flag to all members.
    pub fn with_argument(&self, argument: &str) {
        self.with_inputs(&format!("extra_args = {{ {argument} }}"));
    }

    /// Changes a part of the configuration.
    pub fn edit(&self, from: &str, to: &str) {
        let path = self.work().join("main.hcl");
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(from), "{from} is not in:\n{text}");
        fs::write(path, text.replace(from, to)).unwrap();
    }

    /// Adds something to the configuration.
    pub fn add(&self, text: &str) {
        fs::write(self.work().join("more.hcl"), text).unwrap();
    }

    /// Saves the configuration and state for `restore`.
    pub fn keep(&self) {
        self.copy("work", "kept");
    }

    /// Restores the saved configuration and state.
    pub fn restore(&self) {
        self.copy("kept", "work");
    }

    fn copy(&self, from: &str, to: &str) {
        let to = self.path().join(to);
        let _ = fs::remove_dir_all(&to);
        let copied = Command::new("cp").arg("-a").arg(self.path().join(from)).arg(to).status();
        assert!(copied.unwrap().success());
    }

    /// Runs a script in the configuration directory.
    pub fn shell(&self, script: &str) {
        let status = Command::new("sh").args(["-ec", script]).current_dir(self.work()).status();
        assert!(status.unwrap().success(), "{script}");
    }

    /// Runs `quorate ARGS`, asserts that it prints all `words` outside of the plan before the
    /// deadline, and interrupts it.
    pub fn assert_prints_within(&self, args: &[&str], words: &[&str], within: Duration) {
        let files = ["out", "err"].map(|name| self.path().join(name));
        let [out, err] = files.each_ref().map(|file| fs::File::create(file).unwrap());
        let (begun, mut child) =
            (Instant::now(), self.command(args).stdout(out).stderr(err).spawn().unwrap());
        let printed = || {
            let [out, err] = files.each_ref().map(|file| fs::read_to_string(file).unwrap());
            out.split_once("\nData loss ")
                .or(out.split_once("\nPlan: "))
                .map_or("", |(_, rest)| rest)
                .to_owned()
                + &err
        };
        let complete = || words.iter().all(|word| printed().contains(word));
        while begun.elapsed() < within && !complete() && child.try_wait().unwrap().is_none() {
            std::thread::sleep(Duration::from_millis(100));
        }
        let (elapsed, complete) = (begun.elapsed(), complete());
        interrupt(&mut child);
        println!(
            "{:6.2} s  until reported; exited after {:.2} s",
            elapsed.as_secs_f64(),
            begun.elapsed().as_secs_f64()
        );
        assert!(complete, "{words:?} not printed within {within:?}:\n{}", printed());
    }

    /// The addresses in the state.
    pub fn objects(&self) -> Vec<String> {
        let run = self.run(&["state", "list"]).expect_exit(0);
        run.out.lines().map(str::to_owned).collect()
    }

    /// Asserts that every object that a run reported as created is in the state.
    pub fn assert_state_tracks(&self, run: &Run) {
        let objects = self.objects();
        let lost: Vec<_> =
            run.created().into_iter().filter(|created| !objects.contains(created)).collect();
        assert!(lost.is_empty(), "created, but not in the state: {lost:?}");
    }

    /// Returns all output so far, and every file of the working directory except etcd's binaries.
    pub fn everything(&self) -> Vec<(String, String)> {
        let printed = self.printed.borrow();
        let mut all: Vec<_> =
            printed.iter().map(|text| ("output".to_owned(), text.clone())).collect();
        collect(&self.work(), &mut all);
        all
    }
}

/// Returns the module inputs that install a release from the lab's mirror.
pub fn release(version: &str) -> String {
    format!("etcd_version = {version:?}\n  etcd_mirror = {:?}", lab::mirror())
}

/// Sends a signal to a process.
pub fn signal(name: &str, pid: u32) {
    let sent = Command::new("kill").args([name, &pid.to_string()]).status().unwrap();
    assert!(sent.success());
}

/// Sends SIGINT every ten seconds until the process exits.
fn interrupt(child: &mut Child) {
    let begun = Instant::now();
    let mut sent = 0;
    while child.try_wait().unwrap().is_none() {
        assert!(begun.elapsed() < TIMEOUT, "still running after {:?}", begun.elapsed());
        if begun.elapsed() >= sent * Duration::from_secs(10) {
            signal("-INT", child.id());
            sent += 1;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn collect(dir: &Path, all: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.to_string_lossy().contains("/.quorate/etcd-v") {
            continue;
        }
        if path.is_dir() {
            collect(&path, all);
        } else if let Ok(bytes) = fs::read(&path) {
            let text = String::from_utf8_lossy(&bytes).into_owned();
            all.push((path.display().to_string(), text));
        }
    }
}

/// Replaces the `kubernetes_version` of [`Workspace::static_pods`], between its quotes, to select
/// etcd 3.4.
pub const WITH_ETCD_3_4: &str = "1.29\"\n  image = \"registry.k8s.io/etcd:3.4.13-0";
