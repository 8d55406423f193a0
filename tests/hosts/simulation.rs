//! Replays a simulation run on real hosts:
//! `QUORATE_SEEDS=17 QUORATE_LAB_ROWS=all tests/run-lab simulation`.
//!
//! The simulation records a script of the run. The replay omits faults between steps, delayed
//! responses and clock changes, so individual results may differ. It must still end with one
//! cluster and an empty plan.

#[path = "../../simulator/tests/modules/simulation/script.rs"]
mod script;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_engine::state::{FileStore, Holder};
use quorate_providers::seal::Unsealer;
use script::Act;
use serde_json::Value as Json;

use crate::cluster::Client;
use crate::lab;
use crate::workspace::{Workspace, release};

const HOSTS: usize = 9;
const IDENTITY: &str = "home/.config/quorate/identity.txt";
/// The seed that is replayed unless `QUORATE_SEEDS` names another.
const SEED: &str = "56";

/// Address fragments of objects that only the simulation imports.
const MISSING: [&str; 4] = ["host_package", "kubeadm_external_etcd", "\"m7\"", "\"m8\""];

/// Runs the simulation with this seed and returns the recorded script.
fn script(seed: &str, dir: &Path) -> Vec<Act> {
    let file = dir.join("life.json");
    let mut command = Command::new(lab::env("CARGO"));
    command.args(["test", "-q", "--test", "modules"]);
    // A failed run is replayed too.
    let run = command
        .arg("random_runs_hold_invariants")
        .env("QUORATE_SEEDS", seed)
        .env("QUORATE_SCRIPT", &file);
    println!("the simulation run passed: {}", run.status().unwrap().success());
    serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap()
}

fn host(number: usize) -> String {
    format!("h{}", number + 1)
}

/// Adapts a configuration to the lab's hosts, addresses and releases.
fn adapt_to_lab(hcl: &str, import_values: &ImportValues) -> String {
    let ssh_config = format!("config_file = {:?}", lab::env("LAB_SSH_CONFIG"));
    let mut hcl = addresses(hcl).replace("transport = \"fake\"", &ssh_config);
    for number in (0..HOSTS).rev() {
        hcl = hcl.replace(&format!("\"h{number}\""), &format!("{:?}", host(number)));
    }
    let lines = [""].into_iter().chain(hcl.lines()).zip(hcl.lines());
    let line = |(before, line): (&str, &str)| match line.trim().split_once(" = ") {
        Some(("etcd_version", version)) => release(version.trim_matches('"')),
        // The lab has no packages of these versions, and no API servers.
        Some(("package_versions", versions)) => release(versions.split(['"', '-']).nth(2).unwrap()),
        Some(("etcd_mirror" | "control_planes", _)) => String::new(),
        // etcd requires a peer's source address to be in its certificate.
        Some(("sans", names)) => {
            format!("sans = concat({names}, formatlist(\"10.77.0.%d\", range(11, 20)))")
        }
        Some(("ca_certificate_pem", _)) => format!("ca_certificate_pem = {:?}", import_values.cas),
        Some(("ca_private_key_pem", _)) => format!("ca_private_key_pem = {:?}", import_values.key),
        Some(("id", _)) if before.ends_with("etcd_cluster.this") => {
            format!("id = {:?}", import_values.id)
        }
        _ => line.to_owned(),
    };
    let hcl = lines.map(line).collect::<Vec<_>>().join("\n");
    let is_missing = |block: &&str| {
        block.starts_with("import") && MISSING.iter().any(|word| block.contains(word))
    };
    hcl.split_inclusive("\n}\n").filter(|block| !is_missing(block)).collect()
}

fn addresses(text: &str) -> String {
    (0..HOSTS).fold(text.to_owned(), |text, number| {
        let (old, new) = (10 + number, 11 + number);
        let text = text.replace(&format!("10.0.0.{old}"), &format!("10.77.0.{new}"));
        text.replace(&format!("10.1.0.{old}"), &format!("10.77.1.{new}"))
    })
}

/// The values needed to import a cluster.
#[derive(Default)]
struct ImportValues {
    cas: String,
    key: String,
    id: String,
}

struct Replay {
    workspace: Workspace,
    snapshot: String,
    import_values: ImportValues,
}

impl Replay {
    fn begin() -> Replay {
        let hosts: Vec<String> = (0..HOSTS).map(host).collect();
        let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
        lab::lab(&["up", &HOSTS.to_string()]);
        lab::lab(&[&["reset"], &hosts[..]].concat());
        for number in 0..HOSTS {
            second_address(number);
        }
        let route = "ip address replace 10.77.1.1/24 dev $(ip -o -4 address show to 10.77.0.0/24 | cut -d' ' -f2)";
        assert!(lab::operator("sh").args(["-c", route]).status().unwrap().success());
        let workspace = Workspace::new();
        let snapshot = workspace.path().join("snapshot.db").display().to_string();
        Replay { workspace, snapshot, import_values: ImportValues::default() }
    }

    fn act(&mut self, act: &Act) {
        match act {
            Act::Run { hcl, words, end } => {
                self.configure(hcl);
                let words: Vec<&str> = words.iter().map(String::as_str).collect();
                let run = self.workspace.run(&words);
                println!("   exit code {:?}; simulated: {end}\n{}", run.code, run.errors());
                // Save a snapshot for the next restore. This fails if no member is serving.
                if self.workspace.run(&["snapshot", "save", "next.db"]).code == Some(0) {
                    fs::rename(self.workspace.work().join("next.db"), &self.snapshot).unwrap();
                }
            }
            Act::LosesState => self.loses_state(),
            Act::Restore { hcl, has_snapshot } => {
                self.configure(hcl);
                let words =
                    ["restore", "-confirm=module.etcd", &lab::etcdutl_flag(), &self.snapshot];
                let words = &words[..3 + usize::from(*has_snapshot)];
                let mut run = self.workspace.run(words);
                let mut advice = run.err.split_whitespace().map(str::to_owned);
                if let Some(flag) = advice.find(|word| word.starts_with("-powered-off=")) {
                    run = self.workspace.run(&[words, &[&flag]].concat());
                }
                println!("   exit code {:?}\n{}", run.code, run.errors());
            }
            Act::Dies(number) => drop(lab::lab(&["off", &host(*number)])),
            Act::Unreachable(number) => drop(lab::lab(&["link", &host(*number), "down"])),
            Act::Recovers(number) => {
                lab::lab(&["boot", &host(*number)]);
                lab::lab(&["link", &host(*number), "up"]);
                lab::lab(&["ready", &host(*number)]);
                second_address(*number);
            }
            Act::Reinstalled(number) => {
                lab::lab(&["reset", &host(*number)]);
                second_address(*number);
            }
            Act::LosesData(number) => {
                let script = "rm -rf /var/lib/etcd/member /data/etcd/member; pkill -x etcd; true";
                lab::on(&host(*number), script);
            }
            Act::RemoveMember(name) => {
                let list = self.etcdctl(&["member", "list"]);
                let own = list.lines().find(|line| line.contains(&format!(", {name}, ")));
                if let Some((id, _)) = own.and_then(|line| line.split_once(',')) {
                    self.etcdctl(&["member", "remove", id]);
                }
            }
            Act::AddMember { peer_url, is_learner } => {
                let peer_url = addresses(peer_url);
                let learner = format!("--learner={is_learner}");
                self.etcdctl(&["member", "add", "by-hand", "--peer-urls", &peer_url, &learner]);
            }
        }
    }

    fn configure(&self, hcl: &str) {
        fs::write(self.workspace.work().join("main.hcl"), adapt_to_lab(hcl, &self.import_values))
            .unwrap();
    }

    /// The attributes of the objects of a type in the state.
    fn objects(&self, kind: &str) -> Vec<Json> {
        let store = FileStore::new(self.workspace.work().join("quorate.state.json"));
        let locked = store.lock(&Holder::default(), Duration::ZERO, String::new).unwrap();
        let all = locked.state().objects.iter().filter(|(addr, _)| &*addr.block.kind == kind);
        all.map(|(_, stored)| stored.record.attributes().clone()).collect()
    }

    fn loses_state(&mut self) {
        let issuer = self.objects("pki_certificate")[0]["ca"]["certificate_pem"].clone();
        let mut cas = self.objects("pki_ca");
        cas.sort_by_key(|ca| ca["certificate_pem"] != issuer);
        let identity = fs::read_to_string(self.workspace.path().join(IDENTITY)).unwrap();
        let key = Unsealer::with_identities(&identity).unwrap().unseal(text(&cas[0]["sealed_key"]));
        self.import_values = ImportValues {
            cas: cas.iter().map(|ca| text(&ca["certificate_pem"])).collect(),
            key: String::from_utf8(key.unwrap().to_vec()).unwrap(),
            id: self.cluster_id(),
        };
        self.workspace.shell("rm quorate.state.json*");
    }

    fn cluster_id(&self) -> String {
        let list: Json =
            serde_json::from_str(&self.etcdctl(&["member", "list", "-w", "json"])).unwrap();
        format!("{:x}", list["header"]["cluster_id"].as_u64().unwrap())
    }

    /// Runs `etcdctl` against each member until it succeeds, and returns its output.
    fn etcdctl(&self, words: &[&str]) -> String {
        let Some(cluster) = self.objects("etcd_cluster").pop() else { return String::new() };
        let ask = |(name, member): (&String, &Json)| {
            let host = text(&member["host"]["name"]);
            let files = ["ca_file", "cert_file", "key_file"].map(|file| {
                cluster[format!("{file}s")][name]
                    .as_str()
                    .unwrap_or(text(&cluster[file]))
                    .to_owned()
            });
            let client = lab::succeeds_on(host, &format!("test -e {}", files[2]))
                .then(|| Client::with(host, files))?;
            let url = text(&member["client_url"]).to_owned();
            let output = client.command(&[url]).args(words).output().unwrap();
            output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
        };
        cluster["members"].as_object().unwrap().iter().find_map(ask).unwrap_or_default()
    }
}

fn text(json: &Json) -> &str {
    json.as_str().unwrap()
}

/// Adds a second address to a host, so that its member can change addresses. Outgoing connections
/// use the first.
fn second_address(number: usize) {
    let device = "$(ip -o -4 address | sed -n 's/^[0-9]*: \\([^ ]*\\) .*10\\.77\\.0\\..*/\\1/p')";
    let last = 11 + number;
    lab::on(&host(number), "ip rule add pref 99 to 10.77.1.0/24 lookup main || true");
    lab::on(&host(number), &format!("ip address replace 10.77.1.{last}/24 dev {device}"));
    lab::on(
        &host(number),
        &format!("ip route replace 10.77.1.0/24 dev {device} src 10.77.0.{last}"),
    );
}

fn replay_seed(seed: &str) {
    println!("== seed {seed}");
    let mut replay = Replay::begin();
    let acts = script(seed, replay.workspace.path());
    for act in &acts {
        println!("-- {act:?}");
        replay.act(act);
    }
    for _ in 0..3 {
        replay.workspace.run(&["apply", "-auto-approve"]);
    }
    replay.workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);
    replay.workspace.run(&["status"]).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn simulation_runs_replay_on_real_hosts() {
    replay_seed(&std::env::var("QUORATE_SEEDS").unwrap_or_else(|_| SEED.to_owned()));
}
