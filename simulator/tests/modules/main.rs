//! Runs the built-in modules and the examples through the whole engine, against simulated hosts.
#![allow(clippy::print_stdout, reason = "tests print statistics, which --nocapture shows")]
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod adopt;
mod adopted;
mod authentication;
mod causes;
mod cluster;
mod combined_layouts;
mod commands;
mod control_plane;
mod decisions;
mod destruction;
mod directory_hosts;
mod encryption;
mod examples;
mod external_etcd;
mod fixture;
mod fresh_hosts;
mod hosts;
mod inputs;
mod kubeadm;
mod kubernetes_binaries;
mod kubernetes_health;
mod latency;
mod layouts;
mod lifecycle;
mod listeners;
mod machines;
mod member_plans;
mod members;
mod missing_hosts;
mod moved_files;
mod never_started;
mod new_cluster;
mod new_machines;
mod node_effects;
mod nodes;
mod observations;
mod offline;
mod pki_layouts;
mod quiet_plans;
mod reconfiguration;
mod releases;
mod removed_machines;
mod renewal;
mod reseal;
mod restartable;
mod restore;
mod restore_command;
mod revocation;
mod rollback;
mod rotation;
mod running;
mod security;
mod seeds;
mod sensitive;
mod sent_certificates;
mod shared_files;
mod simulation;
mod slow_members;
mod state_copies;
mod status;
mod sweep;
mod upgrade_checks;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use quorate_engine::apply::Outcome;
use quorate_engine::config::{Config, MemoryFiles, load};
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::evaluation::Inputs;
use quorate_engine::evaluation::validate::{unknown_variables, validate};
use quorate_engine::plan::{Action, Planning, UnreachableHost};
use quorate_engine::provider::{Env, Registry, terraform_data};
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::source::Sources;
use quorate_engine::state::{FileStore, Holder, LockedState};
use quorate_operations::registry;
use quorate_providers::modules::builtin_modules;
use quorate_providers::seal::{NewIdentity, Sealer, Unsealer, generate_identity};
use quorate_providers::tls::Certificate;
use quorate_transport::Hosts;
use zeroize::Zeroizing;

use latency::Latency;
use sent_certificates::SentCertificates;

/// The same allocator as the binary, because simulation runs allocate as much as large plans.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// 2026-01-01T00:00:00Z.
const NOW: i64 = 1_767_225_600;

/// One age identity for all tests, so that each can decrypt the state of a shared fixture.
static IDENTITY: LazyLock<NewIdentity> =
    LazyLock::new(|| generate_identity(time::OffsetDateTime::UNIX_EPOCH));

struct TestEnv {
    sealer: Sealer,
    unsealer: Unsealer,
    now: i64,
}

impl TestEnv {
    fn new() -> TestEnv {
        TestEnv {
            sealer: Sealer::for_recipients([&IDENTITY.recipient]).unwrap(),
            unsealer: Unsealer::with_identities(&IDENTITY.text).unwrap(),
            now: NOW,
        }
    }
}

impl Env for TestEnv {
    fn now(&self) -> i64 {
        self.now
    }

    fn seal(&self, secret: &[u8]) -> Result<String, Box<Diagnostic>> {
        Ok(self.sealer.seal(secret).unwrap())
    }

    fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>> {
        Ok(self.unsealer.unseal(sealed).unwrap())
    }
}

type Loaded = (Arc<Config>, Arc<MemoryFiles>);

/// A test workspace: a state, and the directory that holds it and any directory hosts.
struct Bench {
    dir: tempfile::TempDir,
    env: Arc<TestEnv>,
    hosts: Arc<Hosts>,
    latency: Latency,
    parallelism: usize,
    /// An event to trigger while the next plan awaits approval.
    before_apply: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    /// The diagnostics of the last plan that was shown before being applied.
    shown: Mutex<Diagnostics>,
    /// The configurations by their text. A simulation run plans each of them many times.
    loaded: Mutex<BTreeMap<String, Loaded>>,
    /// If set, collects the certificates that are sent to hosts. Each costs a read of the state.
    sent_certificates: Option<SentCertificates>,
}

impl Bench {
    fn new() -> Bench {
        Bench::with(Hosts::default())
    }

    fn with(hosts: Hosts) -> Bench {
        let (env, hosts) = (Arc::new(TestEnv::new()), Arc::new(hosts));
        let (latency, before_apply, shown, loaded) = Default::default();
        Bench {
            dir: tempfile::tempdir().unwrap(),
            env,
            hosts,
            latency,
            parallelism: 10,
            before_apply,
            shown,
            loaded,
            sent_certificates: None,
        }
    }

    /// Advances the clock.
    fn advance_clock(&mut self, seconds: i64) {
        Arc::get_mut(&mut self.env).unwrap().now += seconds;
    }

    fn lock(&self) -> LockedState {
        let holder = Holder {
            who: "t".into(),
            pid: 1,
            operation: "test".into(),
            since: "now".into(),
            ..Holder::default()
        };
        let store = FileStore::new(self.dir.path().join("state.json"));
        store.lock(&holder, Duration::ZERO, || "l".to_owned()).unwrap()
    }

    fn inputs(&self, hcl: &str) -> Inputs {
        let mut loaded = self.loaded.lock().unwrap();
        let (config, files) =
            loaded.entry(hcl.into()).or_insert_with(|| self.load(hcl).unwrap()).clone();
        let registry = registry_with_builtins();
        Inputs { config, variables: BTreeMap::new(), registry, files, now: self.env.now }
    }

    fn can_load(&self, hcl: &str) -> bool {
        self.load(hcl).is_ok()
    }

    fn load(&self, hcl: &str) -> Result<Loaded, String> {
        let hcl = hcl.replace("root_dir           = \"hosts\"", "");
        let hosts = self.dir.path().join("hosts");
        let root = format!("transport = \"directory\"\n  root_dir = \"{}\"", hosts.display());
        let hcl = hcl.replace("transport          = \"directory\"", &root);
        let files: MemoryFiles = [("main.hcl", hcl.into_bytes())].into_iter().collect();
        let mut diagnostics = Diagnostics::default();
        let mut sources = Sources::default();
        let config = load(".", &files, &builtin_modules(), &mut sources, &mut diagnostics);
        let config = config.map_err(|_| text(&diagnostics))?;
        Ok((Arc::new(config), Arc::new(files)))
    }

    async fn run(&self, hcl: &str, goal: Goal, execute: bool) -> (Planned, Option<Outcome>) {
        let (planned, outcome) = self.try_run(hcl, goal, execute).await;
        self.assert_valid(hcl);
        assert!(outcome.as_ref().is_none_or(Outcome::is_complete), "{outcome:?}");
        (planned, outcome)
    }

    /// Asserts that `quorate validate` accepts a configuration, as it must if `plan` does.
    fn assert_valid(&self, hcl: &str) {
        // The result depends only on the text, and many tests start from the same one.
        static VALID: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
        if VALID.lock().unwrap().contains(hcl) {
            return;
        }
        let (mut inputs, mut diagnostics) = (self.inputs(hcl), Diagnostics::default());
        inputs.variables = unknown_variables(&inputs.config).collect();
        assert!(validate(&inputs, &mut diagnostics).is_ok(), "{}", text(&diagnostics));
        VALID.lock().unwrap().insert(hcl.to_owned());
    }

    /// Like `run`, but the apply may fail.
    async fn try_run(&self, hcl: &str, goal: Goal, execute: bool) -> (Planned, Option<Outcome>) {
        let run = self.attempt(hcl, goal.into(), execute).await;
        run.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Like `try_run`, but the plan may be refused.
    async fn attempt(
        &self,
        hcl: &str,
        options: PlanOptions,
        execute: bool,
    ) -> Result<(Planned, Option<Outcome>), String> {
        self.attempt_with_diagnostics(hcl, options, execute)
            .await
            .map_err(|diagnostics| text(&diagnostics))
    }

    fn shown(&self) -> Diagnostics {
        std::mem::take(&mut *self.shown.lock().unwrap())
    }

    /// Like `attempt`, but returns the diagnostics of a refused plan instead of their text.
    async fn attempt_with_diagnostics(
        &self,
        hcl: &str,
        options: PlanOptions,
        execute: bool,
    ) -> Result<(Planned, Option<Outcome>), Diagnostics> {
        let pending = self.make_plan(hcl, &options).await?;
        if !execute {
            return Ok((pending.planned, None));
        }
        let (planned, outcome) = self.apply_plan(pending).await?;
        Ok((planned, Some(outcome)))
    }

    async fn plan(&self, hcl: &str) -> Planned {
        self.run(hcl, Goal::Converge, false).await.0
    }

    async fn apply(&self, hcl: &str) -> Planned {
        self.run(hcl, Goal::Converge, true).await.0
    }

    fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.dir.path().join("hosts").join(path)).unwrap()
    }

    fn write(&self, path: &str, text: &str) {
        std::fs::write(self.dir.path().join("hosts").join(path), text).unwrap();
    }
}

/// The changes of a plan.
struct Planned {
    changes: Vec<String>,
    /// The membership changes, in order.
    moves: Vec<String>,
    disruptions: Vec<quorate_engine::provider::machines::Disruption>,
    /// The number of changes in each run of the timeline's entries that overlap.
    rounds: Vec<usize>,
    steps: Vec<String>,
    notes: Vec<String>,
    /// The turns during which the Kubernetes API is unavailable.
    api_downtime: Vec<String>,
    safeguards: quorate_engine::plan::Safeguards,
    warnings: String,
    /// All diagnostics of the plan.
    diagnostics: Diagnostics,
    /// The findings that still apply after the apply.
    remaining: Vec<Diagnostic>,
    /// The unreachable hosts, and what the plan skips for them.
    unreached: Vec<UnreachableHost>,
    /// True if nothing that is declared waits for a later plan.
    is_complete: bool,
}

impl Planned {
    fn of(planning: &Planning) -> Planned {
        let changed = planning.plan.objects.iter().filter(|o| o.change.action() != Action::NoOp);
        let changes = changed.clone().map(|o| format!("{:?} {}", o.change.action(), o.addr));
        let notes = changed.clone().filter_map(|object| object.change.planned());
        let notes = notes.flat_map(|planned| planned.notes.clone());
        let without_api = planning.plan.disruptions.iter().filter(|turn| turn.is_api_down);
        let steps = changed.flat_map(|o| o.change.steps());
        let mut diagnostics = Diagnostics::default();
        planning.plan.warnings.iter().for_each(|warning| diagnostics.push(warning.clone()));
        let stages = planning.plan.rollouts.iter().flat_map(|rollout| &rollout.stages);
        let moves = stages.map(|stage| format!("{} {}", stage.change.member, stage.change.kind));
        let timeline = &planning.plan.timeline;
        Planned {
            changes: changes.collect(),
            moves: moves.collect(),
            disruptions: planning.plan.disruptions.clone(),
            rounds: timeline.chunk_by(|_, next| next.may_overlap).map(<[_]>::len).collect(),
            steps: steps.map(|step| step.op.to_string()).collect(),
            notes: notes.collect(),
            api_downtime: without_api.map(|turn| turn.description()).collect(),
            warnings: String::new(),
            diagnostics,
            remaining: Vec::new(),
            safeguards: planning.plan.safeguards.clone(),
            unreached: planning.plan.unreached.clone(),
            is_complete: planning.plan.is_complete(),
        }
    }
}

fn registry_with_builtins() -> Registry {
    let mut registry = registry();
    terraform_data::register(&mut registry);
    releases::FakeReleases::register(&mut registry);
    registry
}

fn text(diagnostics: &Diagnostics) -> String {
    let lines = diagnostics.iter().map(|d| {
        let help = d.help.clone().unwrap_or_default().plain();
        format!("{}: {} {:?} {help}", d.summary, d.detail, d.address)
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn file(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    std::fs::read_to_string(path).unwrap()
}

fn paths_below(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    let mut left = vec![dir.to_path_buf()];
    while let Some(next) = left.pop() {
        for entry in std::fs::read_dir(&next).unwrap() {
            let path = entry.unwrap().path();
            found.push(path.strip_prefix(dir).unwrap().display().to_string());
            if path.is_dir() {
                left.push(path);
            }
        }
    }
    found.sort();
    found
}

#[tokio::test]
async fn three_members_apply_converge_and_destroy() {
    let bench = Bench::new();
    let hcl = file("examples/local-directories/main.hcl");
    let planned = bench.apply(&hcl).await;
    // Per host: CA file, four certificates, kubelet, member. Then the CA and the cluster.
    assert_eq!(planned.changes.len(), 3 * 7 + 2, "{:#?}", planned.changes);
    let again = bench.plan(&hcl).await;
    assert_eq!(again.changes, [""; 0]);

    let manifest = bench.read("infra1/etc/kubernetes/manifests/etcd.yaml");
    assert!(manifest.contains("--name=infra1"), "{manifest}");
    let pki = "infra1/etc/kubernetes/pki";
    let ca = Certificate::from_pem(&bench.read(&format!("{pki}/etcd/ca.crt"))).unwrap();
    for name in ["etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client"] {
        let leaf = Certificate::from_pem(&bench.read(&format!("{pki}/{name}.crt"))).unwrap();
        leaf.verify_chain(&[], &ca).unwrap();
    }
    let state = std::fs::read_to_string(bench.dir.path().join("state.json")).unwrap();
    assert!(!state.contains("PRIVATE KEY"));

    bench.run(&hcl, Goal::Destroy, true).await;
    let left = paths_below(&bench.dir.path().join("hosts"));
    assert!(left.iter().all(|path| bench.dir.path().join("hosts").join(path).is_dir()), "{left:?}");
}

#[tokio::test]
async fn manual_changes_are_reverted() {
    let bench = Bench::new();
    let hcl = file("modules/etcd-static-pod/example.hcl");
    bench.apply(&hcl).await;
    let manifest = "infra0/etc/kubernetes/manifests/etcd.yaml";
    let text = bench.read(manifest);

    bench.write(manifest, &format!("# by hand\n{text}"));
    assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);

    bench.write(manifest, &text.replace("--snapshot-count=10000", "--snapshot-count=1"));
    let planned = bench.apply(&hcl).await;
    assert_eq!(planned.changes, ["Update module.etcd.etcd_static_pod.member[\"infra0\"]"]);
    assert_eq!(bench.read(manifest), text);

    let key = "infra2/etc/kubernetes/pki/etcd/peer.key";
    let (before, crt) = (bench.read(key), "infra2/etc/kubernetes/pki/etcd/peer.crt");
    bench.write(key, "lost");
    let planned = bench.apply(&hcl).await;
    assert_eq!(planned.changes, ["Update module.etcd.pki_certificate.peer[\"infra2\"]"]);
    assert_eq!(planned.steps.len(), 4);
    assert_ne!(bench.read(key), before);
    assert!(bench.read(crt).starts_with("-----BEGIN CERTIFICATE"));
    assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
}

/// etcd reads its key at every handshake, so the file must never be missing.
#[tokio::test]
async fn certificate_is_renewed_in_place() {
    let bench = Bench::new();
    let hcl = file("examples/local-directories/main.hcl");
    bench.apply(&hcl).await;
    let (key, member) = (
        "infra0/etc/kubernetes/pki/etcd/server.key",
        "module.etcd.pki_certificate.server[\"infra0\"]",
    );
    let before = bench.read(key);
    let options =
        PlanOptions { replace: [member.parse().unwrap()].into(), ..PlanOptions::default() };
    let (planned, outcome) = bench.attempt(&hcl, options, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    assert_eq!(planned.changes, [format!("Update {member}")]);
    assert!(!planned.steps.iter().any(|step| step.contains("remove")), "{:#?}", planned.steps);
    assert_ne!(bench.read(key), before);
    assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
}
