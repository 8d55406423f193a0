//! Follows sections of the documentation, as a user with fresh hosts does.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::time::Instant;

use regex::{Captures, Regex};

use super::configuration;
use super::page::{self, Action, Block};
use super::terminal::Terminal;
use crate::lab;

/// The documented addresses of etcd members, in the order of the lab's hosts.
pub const MEMBERS: [&str; 5] = ["10.0.0.6", "10.0.0.7", "10.0.0.8", "10.0.0.9", "10.0.0.10"];

/// The other documented addresses, and what has their role in the lab.
const SERVICES: [(&str, &str); 4] = [
    ("10.0.0.100", "10.77.0.1"),
    ("10.0.1.0/24", "10.77.0.0/29"),
    ("db3.example.org", "h3"),
    ("https://s3.example.org", "http://10.77.0.1:8333"),
];

/// The software on the hosts, from which `init` chooses between systemd and static pods.
#[derive(Clone, Copy, PartialEq)]
pub enum Hosts {
    /// systemd, sshd and sudo.
    Bare,
    /// Also containerd, kubelet and kubeadm.
    WithKubelet,
    /// Also firewalld, bash as `/bin/sh`, no apt, and a kubelet that is not enabled.
    LikeRhel,
}

/// A user who follows the documentation. Dropping it fails the test if a section is unfinished.
pub struct Reader {
    /// The user's current machine.
    pub terminal: Terminal,
    hosts: Hosts,
    /// The documented addresses of h1, h2 and so on.
    addresses: Vec<&'static str>,
    /// The remaining blocks of each section that has been started.
    unfinished: BTreeMap<String, VecDeque<Block>>,
}

impl Reader {
    /// Recreates the lab with one host for each documented address.
    pub fn new(hosts: Hosts, addresses: &[&'static str]) -> Reader {
        let count = addresses.len().to_string();
        lab::lab(&["down"]);
        match hosts {
            Hosts::Bare => lab::lab(&["up", "--bare", &count]),
            Hosts::WithKubelet => lab::lab(&["up", &count]),
            Hosts::LikeRhel => lab::lab(&["up", "--rhel", &count]),
        };
        let (terminal, addresses) = (Terminal::new(), addresses.to_vec());
        lab::explain_failures(terminal.home());
        Reader { terminal, hosts, addresses, unfinished: BTreeMap::new() }
    }

    /// Uses the hosts that the lab already has, which have neither etcd nor a kubelet at first.
    pub fn attach(terminal: Terminal, addresses: &[&'static str]) -> Reader {
        let addresses = addresses.to_vec();
        Reader { terminal, hosts: Hosts::Bare, addresses, unfinished: BTreeMap::new() }
    }

    /// Creates the cluster of `docs/etcd.md`, writes a key, and continues in a fresh clone.
    pub fn after_quick_start(hosts: Hosts, addresses: &[&'static str]) -> Reader {
        let mut reader = Reader::new(hosts, addresses);
        reader.follow("etcd.md#create-a-cluster");
        reader.run("quorate validate && quorate etcdctl put first written");
        reader.continue_in_fresh_clone();
        reader
    }

    /// Replaces these hosts with new machines that have the same addresses.
    pub fn reinstall(&self, hosts: &[&str]) {
        lab::lab(&[&["reset"], hosts].concat());
    }

    /// Commits the configuration and clones it on another machine. That machine has the files that
    /// users must back up in `~/backup`, and nothing else.
    pub fn move_to_new_machine(&mut self) {
        self.run("git init -q; git add -A; git -c user.name=a -c user.email=a@b commit -qm a --allow-empty");
        let old = std::mem::replace(&mut self.terminal, Terminal::new());
        lab::explain_failures(self.terminal.home());
        let (home, dir) = (old.home().display().to_string(), old.dir().display().to_string());
        self.run(&format!(
            "shopt -s nullglob; mkdir backup
             cp {home}/.config/quorate/identity.txt {dir}/quorate.state.json {dir}/secret*.hcl backup
             git clone -q {dir} prod; cd prod"
        ));
    }

    /// Moves to a new machine, and puts the state and the identity in their default places.
    pub fn continue_in_fresh_clone(&mut self) {
        self.move_to_new_machine();
        self.run(
            "install -D -m 600 -t ~/.config/quorate ~/backup/identity.txt
             cp ~/backup/quorate.state.json .",
        );
    }

    /// Executes the remaining blocks of a section, and returns their output.
    pub fn follow(&mut self, section: &str) -> String {
        let mut output = self.step(section);
        while self.unfinished.contains_key(section) {
            output += &self.step(section);
        }
        output
    }

    /// Follows a section whose text ends with "and apply". Returns the output of that apply.
    pub fn follow_and_apply(&mut self, section: &str) -> String {
        self.follow(section);
        self.run("quorate apply")
    }

    /// Executes the next block of a section, and returns its output.
    pub fn step(&mut self, section: &str) -> String {
        let mut blocks = self.unfinished.remove(section).unwrap_or_else(|| blocks_of(section));
        let block = blocks.pop_front().unwrap_or_else(|| panic!("{section} has nothing to run"));
        if !blocks.is_empty() {
            self.unfinished.insert(section.to_owned(), blocks);
        }
        println!("{}", block.place);
        self.execute(&block)
    }

    /// Leaves out the remaining blocks of a section that the test has already followed to its end.
    pub fn leave(&mut self, section: &str) {
        self.unfinished.remove(section).expect("the section has blocks left");
    }

    /// Returns the blocks of a section as one script, for another machine.
    pub fn code_of(&self, section: &str) -> String {
        blocks_of(section).iter().map(|block| self.substitute(&block.text)).collect()
    }

    fn execute(&self, block: &Block) -> String {
        let (text, dir) = (self.substitute(&block.text), self.terminal.dir());
        match &block.action {
            Action::Run { host: None, status } => return self.run_expecting(&text, *status),
            Action::Run { host: Some(host), status } => {
                fs::write(self.terminal.home().join(".remote"), text).unwrap();
                let ssh = format!("ssh ops@{} sudo -i bash -e < ~/.remote", self.substitute(host));
                return self.run_expecting(&ssh, *status);
            }
            Action::Write { file } => {
                fs::write(dir.join(file), text).unwrap();
                return String::new();
            }
            Action::Edit { module } => {
                configuration::edit(&dir, module, &keep_cgroup_v1(&text));
                self.mirror_releases();
            }
            Action::Patch => configuration::patch(&dir, &text),
        }
        String::new()
    }

    /// Adds the lab's mirror to a configuration that would download etcd from GitHub.
    fn mirror_releases(&self) {
        let main = fs::read_to_string(self.terminal.dir().join("main.hcl")).unwrap();
        if self.hosts == Hosts::Bare
            && main.contains("etcd_version")
            && !main.contains("etcd_mirror")
        {
            self.configure("etcd", &format!("etcd_mirror = {:?}", lab::mirror()));
        }
    }

    /// Replaces documented addresses with the lab's, and GitHub with the lab's mirror.
    pub fn substitute(&self, text: &str) -> String {
        let address = Regex::new(r"10\.0\.[0-9]+\.[0-9/]+|(https://)?\w+\.example\.org").unwrap();
        let text = address.replace_all(text, |found: &Captures| {
            let host = self.addresses.iter().position(|address| **address == found[0]);
            let service = SERVICES.iter().find(|(address, _)| **address == found[0]);
            match (host, service) {
                (Some(index), _) => format!("10.77.0.{}", 11 + index),
                (_, Some((_, address))) => (*address).to_owned(),
                _ => found[0].to_owned(),
            }
        });
        // Only an `init` that is given members downloads etcd. Static pods use an image instead.
        let init = Regex::new(r"quorate init (\S+=|-node )").unwrap();
        match self.hosts {
            Hosts::Bare => {
                let mirrored = format!("quorate init -etcd-mirror={} $1", lab::mirror());
                init.replace_all(&text, mirrored).into_owned()
            }
            Hosts::WithKubelet | Hosts::LikeRhel => text.into_owned(),
        }
    }

    /// Sets inputs of a module that only the lab needs.
    pub fn configure(&self, module: &str, inputs: &str) {
        configuration::edit(&self.terminal.dir(), module, &format!("{inputs}\n"));
    }

    /// Runs commands that must succeed, and returns their output.
    pub fn run(&self, script: &str) -> String {
        self.run_expecting(script, 0)
    }

    /// Runs commands that must end with this exit status, and returns their output.
    pub fn run_expecting(&self, script: &str, status: i32) -> String {
        let started = Instant::now();
        let (actual, output) = self.terminal.run(script);
        let seconds = started.elapsed().as_secs_f64();
        println!("{seconds:6.2} s  {}", script.trim().replace('\n', "\n          "));
        assert_eq!(actual, Some(status), "{script}\n{output}");
        output
    }

    /// Asserts that the configuration is valid and applied, that exactly these members vote and are
    /// healthy, and that the cluster still has its first key.
    pub fn assert_converged(&self, members: &[&str]) {
        self.run("quorate validate && quorate plan -detailed-exitcode");
        let listed = self.run("quorate etcdctl member list");
        let rows = listed.lines().map(|line| line.split(", ").collect::<Vec<_>>());
        let voters = rows.filter_map(|row| match row[..] {
            [_, "started", name, .., "false"] => Some(name),
            _ => None,
        });
        let mut voters: Vec<&str> = voters.collect();
        voters.sort();
        assert_eq!((&voters[..], listed.lines().count()), (members, members.len()), "{listed}");
        self.run("quorate etcdctl endpoint health --cluster");
        assert_eq!(self.value("first"), "written");
    }

    /// Returns the value of a key, which is empty if the key does not exist.
    pub fn value(&self, key: &str) -> String {
        self.run(&format!("quorate etcdctl get {key} --print-value-only")).trim().to_owned()
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let skipped = self.unfinished.values().flatten().map(|block| &block.place);
        let skipped: Vec<&String> = skipped.collect();
        assert!(skipped.is_empty() || std::thread::panicking(), "not executed: {skipped:?}");
    }
}

/// Keeps the lab's own kubelet setting in a fragment that replaces all of them.
fn keep_cgroup_v1(fragment: &str) -> String {
    const SETTINGS: &str = "kubelet_configuration = {";
    if !lab::has_new_kubernetes() {
        return fragment.to_owned();
    }
    fragment.replace(SETTINGS, &format!("{SETTINGS} failCgroupV1 = false,"))
}

fn blocks_of(section: &str) -> VecDeque<Block> {
    let blocks = page::blocks(section.split('#').next().unwrap()).into_iter();
    blocks.filter(|block| block.section == section && block.is_run).collect()
}

/// Runs a script in `tests/lab`, and returns its output.
pub fn script(name: &str, args: &[&str]) -> String {
    let path = format!("{}/tests/lab/{name}", env!("CARGO_MANIFEST_DIR"));
    // The variable describes the lab that was up when the test started.
    let output = std::process::Command::new(path).args(args).env_remove("LAB_H4").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Asserts that `output` contains `text`, wherever its sentences are wrapped.
#[track_caller]
pub fn assert_contains(output: &str, text: &str) {
    let is_contained = output.contains(text) || output.replace('\n', " ").contains(text);
    assert!(is_contained, "{text:?} is not in:\n{output}");
}
