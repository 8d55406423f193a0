//! Plans for running clusters: which members restart, the remaining quorum, and any data loss. Only
//! the hosts are simulated.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::review::Summary;
use quorate::view::progress::{Command, Progress, write_summary};
use quorate::view::summary::{write_fields, write_last_line};
use quorate::view::{Page, ViewOptions, diagnostic, markdown, plan};
use quorate::wording::invocation::Invocation;
use quorate_engine::apply::{Outcome, Run, Stop, apply, revalidate};
use quorate_engine::config::{MemoryFiles, load};
use quorate_engine::config_graph::build;
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::evaluation::Inputs;
use quorate_engine::event::{Events, IgnoreEvents};
use quorate_engine::observe::ObserveContext;
use quorate_engine::plan::{Planning, schedule};
use quorate_engine::prepare::prepare;
use quorate_engine::provider::{Env, terraform_data};
use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::source::Sources;
use quorate_engine::state::{FileStore, Holder, LockedState};
use quorate_operations::registry;
use quorate_providers::modules::builtin_modules;
use quorate_providers::seal::{Sealer, Unsealer, generate_identity};
use quorate_simulator::{Simulation, fake_hosts};
use quorate_transport::Hosts;
use quorate_transport::fake::{Fake, HostFault};
use zeroize::Zeroizing;

use crate::cluster::{HOSTS, MEMBERS, healthy_host, simulated};
use crate::releases::FakeReleases;
use crate::{clean, golden};

/// 2026-01-01T00:00:00Z.
pub const NOW: i64 = 1_767_225_600;
const DAY: i64 = 86_400;
const VIEW: ViewOptions = ViewOptions::new(false, 80);

struct Seal(Sealer, Unsealer, i64);

impl Env for Seal {
    fn now(&self) -> i64 {
        self.2
    }

    fn seal(&self, secret: &[u8]) -> Result<String, Box<Diagnostic>> {
        Ok(self.0.seal(secret).unwrap())
    }

    fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>> {
        Ok(self.1.unseal(sealed).unwrap())
    }
}

/// A running cluster and its state.
pub struct SimulatedCluster {
    dir: tempfile::TempDir,
    env: Arc<Seal>,
    hosts: Arc<Hosts>,
    pub fakes: Vec<Arc<Fake>>,
    pub simulation: Arc<Simulation>,
}

/// A plan and its diagnostics.
pub struct RunResult {
    pub planning: Option<Planning>,
    pub inputs: Inputs,
    pub diagnostics: Diagnostics,
    sources: Sources,
    pub outcome: Option<Outcome>,
}

impl RunResult {
    /// Returns the errors and warnings as a terminal shows them.
    pub fn messages(&self) -> String {
        let mut out = Vec::new();
        diagnostic::render(&self.diagnostics, &self.sources, VIEW, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }
}

impl SimulatedCluster {
    pub fn of(members: &[(&str, &str)]) -> SimulatedCluster {
        let (all, simulation) = simulated();
        let fakes: Vec<_> = members.iter().map(|(name, _)| healthy_host(&all, name)).collect();
        let identity = generate_identity(time::OffsetDateTime::UNIX_EPOCH);
        let sealer = Sealer::for_recipients([&identity.recipient]).unwrap();
        let env = Seal(sealer, Unsealer::with_identities(&identity.text).unwrap(), NOW);
        SimulatedCluster {
            dir: tempfile::tempdir().unwrap(),
            env: Arc::new(env),
            hosts: Arc::new(fake_hosts(all)),
            fakes,
            simulation,
        }
    }

    /// Returns a running three-member cluster.
    async fn running() -> SimulatedCluster {
        let cluster = SimulatedCluster::of(&MEMBERS);
        let made = cluster.run(&hcl(""), Goal::Converge, NOW, true).await;
        assert!(made.outcome.is_some_and(|outcome| outcome.is_complete()));
        // The members bootstrap concurrently, so any of them may have won the election.
        cluster.simulation.elect("infra0");
        cluster
    }

    pub fn lock(&self) -> LockedState {
        let holder = Holder { who: "t".into(), pid: 1, ..Holder::default() };
        let store = FileStore::new(self.dir.path().join("state.json"));
        store.lock(&holder, Duration::ZERO, || "l".to_owned()).unwrap()
    }

    pub async fn run(
        &self,
        hcl: &str,
        options: impl Into<PlanOptions>,
        now: i64,
        should_apply: bool,
    ) -> RunResult {
        self.run_with_events(hcl, options.into(), now, should_apply, Arc::new(IgnoreEvents)).await
    }

    async fn run_with_events(
        &self,
        hcl: &str,
        options: PlanOptions,
        now: i64,
        should_apply: bool,
        events: Arc<dyn Events>,
    ) -> RunResult {
        let files = [("main.hcl", hcl.as_bytes().to_vec())];
        let files: MemoryFiles = files.into_iter().collect();
        let (mut diagnostics, mut sources) = (Diagnostics::default(), Sources::default());
        let config = load(".", &files, &builtin_modules(), &mut sources, &mut diagnostics).unwrap();
        let mut registry = registry();
        terraform_data::register(&mut registry);
        FakeReleases::register(&mut registry);
        let (config, files) = (Arc::new(config), Arc::new(files));
        let inputs = Inputs { config, variables: BTreeMap::new(), registry, files, now };
        let mut locked = self.lock();
        let written = build(&inputs.config, &mut diagnostics).unwrap();
        let (hosts, env) = (self.hosts.clone(), self.env.clone());
        let context = ObserveContext { look: &*hosts, env: &*env, events: &IgnoreEvents };
        let made =
            prepare(&inputs, &written, locked.state(), &options, context, &mut diagnostics).await;
        let (planning, observed) = made.ok().unzip();
        let mut made = RunResult { planning, inputs, diagnostics, sources, outcome: None };
        if should_apply && let Some(planning) = made.planning.take() {
            let plan = schedule(&planning, &written, &made.inputs.config, locked.state()).unwrap();
            let run = Run {
                inputs: &made.inputs,
                config_graph: &written,
                world: hosts.clone(),
                env: env.clone(),
                events: events.clone(),
                parallelism: 10,
                stop: tokio::sync::watch::channel(Stop::Run).1,
            };
            let ready = revalidate(&run, (planning, plan), &observed.unwrap(), &locked).await;
            made.outcome = Some(apply(run, ready.unwrap(), &mut locked).await);
        }
        made
    }

    /// Returns the output of `plan`.
    pub async fn plan(&self, hcl: &str, options: impl Into<PlanOptions>, now: i64) -> String {
        Box::pin(self.plan_in(VIEW, hcl, options, now)).await
    }

    /// Like [`SimulatedCluster::plan`], in another terminal.
    pub async fn plan_in(
        &self,
        view: ViewOptions,
        hcl: &str,
        options: impl Into<PlanOptions>,
        now: i64,
    ) -> String {
        let mut made = self.run(hcl, options, now, false).await;
        let mut out = Vec::new();
        if let Some(planning) = &made.planning {
            plan::render(&planning.plan, view, &mut out).unwrap();
            let warnings = planning.plan.warnings.iter().cloned();
            warnings.for_each(|warning| made.diagnostics.push(warning));
        }
        diagnostic::render(&made.diagnostics, &made.sources, view, &mut out).unwrap();
        if let Some(planning) = &made.planning {
            let summary = Summary::of(&planning.plan, made.diagnostics.iter().map(|of| of.summary));
            let mut page = Page::new(&mut out, view);
            write_fields(&mut page, &summary.fields(&Invocation::default())).unwrap();
            write_last_line(&mut page, &summary).unwrap();
        }
        clean(&String::from_utf8(out).unwrap())
    }
}

fn hcl(extra: &str) -> String {
    format!(
        r#"{HOSTS}
        module "etcd" {{
          source             = "builtin:etcd-static-pod"
          members            = local.members
          hosts              = data.host.fake
          kubernetes_version = "1.34.1"
          {extra}
        }}
        "#
    )
}

#[tokio::test]
async fn members_restart_one_at_a_time() {
    let cluster = SimulatedCluster::running().await;
    let plan = async |name: &str, extra: &str| {
        golden(name, &cluster.plan(&hcl(extra), Goal::Converge, NOW).await);
    };
    plan("running-quiet", "").await;
    plan("running-flag", "extra_args = { quota-backend-bytes = \"8589934592\" }").await;
    plan("running-image", "image = \"registry.k8s.io/etcd:3.6.5-0\"").await;
    plan("running-downgrade", "image = \"registry.k8s.io/etcd:3.5.24-0\"").await;
    golden("running-destroy", &cluster.plan(&hcl(""), Goal::Destroy, NOW).await);
    golden("running-near-expiry", &cluster.plan(&hcl(""), Goal::Converge, NOW + 300 * DAY).await);
}

#[tokio::test(start_paused = true)]
async fn truncated_comment_keeps_access_downtime_and_data_loss() {
    let cluster = SimulatedCluster::of(&MEMBERS);
    for host in &cluster.fakes {
        let units = ["etcd-firewall.service", "etcd-snapshot.service", "etcd-snapshot.timer"];
        host.world().units.extend(units.map(|unit| (unit.to_owned(), None)));
    }
    let two_members = |extra: &str| hcl(extra).replace(r#", infra2 = "10.0.0.8""#, "");
    let before = two_members("snapshots = { keep = 7 }\nclients = [\"10.1.0.0/16\"]");
    let made = cluster.run(&before, Goal::Converge, NOW, true).await;
    assert!(made.outcome.is_some_and(|outcome| outcome.is_complete()));

    let networks: Vec<String> = (0..200).map(|number| format!("10.9.{number}.0/24")).collect();
    let after = two_members(&format!(
        "snapshots = {{ keep = 2 }}\nclients = {networks:?}\nextra_args = {{ log-level = \"warn\" }}"
    ));
    let plan = cluster.run(&after, Goal::Converge, NOW, false).await.planning.unwrap().plan;
    for limit in [0, 5_000, usize::MAX] {
        let comment = markdown::render(&[(&plan).into()], limit);
        assert_eq!(comment.contains("was truncated"), limit < usize::MAX, "{comment}");
        let top = comment.split("<details>").next().unwrap();
        assert!(top.contains("new access · downtime · data loss"), "{top}");
        assert!(top.contains("it is unavailable while") && top.contains("the oldest 5"), "{top}");
        assert!(networks.iter().all(|network| top.contains(network)), "{top}");
    }
}

#[tokio::test]
async fn membership_and_version_change() {
    let cluster = SimulatedCluster::of(&[MEMBERS.as_slice(), &[("infra3", "10.0.0.9")]].concat());
    let old = hcl("").replace("1.34.1", "1.33");
    let made = cluster.run(&old, Goal::Converge, NOW, true).await;
    assert!(made.outcome.is_some_and(|outcome| outcome.is_complete()));
    cluster.simulation.elect("infra0");
    let last = r#", infra2 = "10.0.0.8""#;
    for (name, hcl) in [
        ("running-member-added", old.replace(last, &format!(r#"{last}, infra3 = "10.0.0.9""#))),
        ("running-member-removed", old.replace(last, "")),
        ("running-version", hcl("")),
    ] {
        golden(name, &cluster.plan(&hcl, Goal::Converge, NOW).await);
    }
}

#[tokio::test]
async fn plan_reports_host_problems() {
    let cluster = SimulatedCluster::running().await;
    let plan = async |name: &str| {
        golden(name, &cluster.plan(&hcl(""), Goal::Converge, NOW).await);
    };
    cluster.simulation.kill("infra1");
    plan("running-member-down").await;
    cluster.simulation.kill("infra2");
    plan("running-no-quorum").await;
    cluster.simulation.revive("infra1");
    cluster.simulation.revive("infra2");

    cluster.fakes[0].unit("kubelet.service", "inactive", "disabled", &[]);
    plan("running-kubelet-stopped").await;
    cluster.fakes[0].unit("kubelet.service", "active", "enabled", &[]);

    let manifest = "/etc/kubernetes/manifests/etcd.yaml";
    let file = cluster.fakes[2].world().files.remove(manifest).unwrap();
    plan("running-manifest-gone").await;
    cluster.fakes[2].world().files.insert(manifest.into(), file);

    let is_data = |path: &String| path.starts_with("/var/lib/etcd/");
    cluster.fakes[2].world().files.retain(|path, _| !is_data(path));
    cluster.fakes[2].world().directories.retain(|path, _| !is_data(path));
    cluster.simulation.kill("infra2");
    plan("running-data-lost").await;
}

/// A writer whose contents a test can inspect.
#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Vec<u8>>>);

impl Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Updating the second member fails. The third is untouched, and the summary reports each status.
#[tokio::test]
async fn a_rolling_change_stops_at_the_first_failure() {
    let cluster = SimulatedCluster::running().await;
    let debug = hcl("extra_args = { log-level = \"debug\" }");
    cluster.fakes[1].world().fault = Some((1, HostFault::DiskFull));
    let written = Shared::default();
    let progress = Arc::new(Progress::new(written.clone(), VIEW));
    let made =
        cluster.run_with_events(&debug, Goal::Converge.into(), NOW, true, progress.clone()).await;
    let outcome = made.outcome.unwrap();
    let mut lines = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
    let mut sorted: Vec<&str> = lines.lines().collect();
    sorted.sort_unstable();
    lines = sorted.iter().map(|line| format!("{line}\n")).collect();
    let mut out = Vec::new();
    let page = &mut Page::new(&mut out, VIEW);
    write_summary(page, Command::Apply, &outcome, Duration::ZERO, &|_| false).unwrap();
    let mut diagnostics = Diagnostics::default();
    outcome.failed.into_iter().for_each(|(_, diagnostic)| diagnostics.push(diagnostic));
    diagnostic::render(&diagnostics, &made.sources, VIEW, &mut out).unwrap();
    golden("running-failure", &clean(&format!("{lines}{}", String::from_utf8(out).unwrap())));
    golden("running-after-failure", &cluster.plan(&debug, Goal::Converge, NOW).await);
}

#[tokio::test]
async fn a_host_replaces_a_dead_one() {
    let cluster = SimulatedCluster::of(&[MEMBERS.as_slice(), &[("infra3", "10.0.0.9")]].concat());
    let services = hcl("")
        .replace("etcd-static-pod", "etcd-systemd")
        .replace("kubernetes_version = \"1.34.1\"", "");
    let made = cluster.run(&services, Goal::Converge, NOW, true).await;
    assert!(made.outcome.is_some_and(|outcome| outcome.is_complete()));
    cluster.simulation.elect("infra0");
    cluster.simulation.kill("infra1");
    cluster.fakes[1].world().fault = Some((0, HostFault::Unreachable));
    let replaced = services.replace("infra1 = \"10.0.0.7\"", "infra3 = \"10.0.0.9\"");
    let plan = cluster.plan(&replaced, Goal::Converge, NOW).await;
    golden("running-host-replaced", &plan);

    let made = cluster.run(&replaced, Goal::Converge, NOW, true).await;
    assert!(made.outcome.is_some_and(|outcome| outcome.is_complete()));
    cluster.fakes[1].world().fault = None;
    golden("running-host-returned", &cluster.plan(&replaced, Goal::Converge, NOW).await);
}

#[tokio::test]
async fn plan_without_changes_says_what_the_loss_of_one_host_leaves() {
    let cluster = SimulatedCluster::running().await;
    cluster.simulation.kill("infra2");
    cluster.fakes[2].world().fault = Some((0, HostFault::Unreachable));
    let plan = cluster.plan(&hcl(""), Goal::Converge, NOW).await;
    assert!(plan.contains("2 of 3 voting members healthy, tolerates no failures"), "{plan}");
}

#[tokio::test]
async fn loss_of_two_hosts_ends_with_the_way_to_recover() {
    let cluster = SimulatedCluster::running().await;
    for (index, name) in [(1, "infra1"), (2, "infra2")] {
        cluster.simulation.kill(name);
        cluster.fakes[index].world().fault = Some((0, HostFault::Unreachable));
    }
    golden("running-two-hosts-lost", &cluster.plan(&hcl(""), Goal::Converge, NOW).await);
}

#[tokio::test]
async fn change_from_static_pods_to_systemd_is_refused() {
    let cluster = SimulatedCluster::running().await;
    let systemd = hcl("").replace("etcd-static-pod", "etcd-systemd");
    let systemd = systemd.replace("kubernetes_version = \"1.34.1\"", "");
    golden("running-other-type", &cluster.plan(&systemd, Goal::Converge, NOW).await);
}

#[tokio::test]
async fn deleted_module_is_refused_and_removed_module_is_summarized() {
    let cluster = SimulatedCluster::running().await;
    golden("running-deleted", &cluster.plan("", Goal::Converge, NOW).await);
    let removed = "removed {\n  from = module.etcd\n  lifecycle { destroy = false }\n}\n";
    golden("running-removed", &cluster.plan(removed, Goal::Converge, NOW).await);
}

#[tokio::test]
async fn member_is_removed_from_a_renamed_module() {
    let cluster = SimulatedCluster::running().await;
    let edited = hcl("")
        .replace("module \"etcd\"", "module \"prod\"")
        .replace(", infra2 = \"10.0.0.8\"", "");
    golden("running-renamed-smaller", &cluster.plan(&edited, Goal::Converge, NOW).await);
}

#[tokio::test]
async fn new_cluster_beside_earlier_data_names_restore() {
    let cluster = SimulatedCluster::of(&MEMBERS);
    for (host, path) in [
        (0, "/var/lib/etcd/member-20251230T120000Z/snap/db"),
        (0, "/var/backups/etcd/etcd-20251228T020000Z.db"),
        (1, "/var/backups/etcd/etcd-20251229T020000Z.db"),
        (1, "/var/backups/etcd/before-change-20251230T115900Z.db"),
        (2, "/var/backups/etcd/.first-success"),
    ] {
        cluster.fakes[host].put(path, 0o600, b"");
    }
    let plan = cluster.plan(&hcl(""), Goal::Converge, NOW).await;
    golden("earlier-data", &plan[plan.find("── Summary").unwrap()..]);

    let snapshot = "/var/backups/etcd/before-change-20251230T115900Z.db";
    let plan = cluster.run(&hcl(""), Goal::Converge, NOW, false).await.planning.unwrap().plan;
    let json = serde_json::to_value(Summary::of(&plan, [])).unwrap();
    assert_eq!(json["clusters"][0]["earlier_data"][1]["snapshots"][1], snapshot);
    let markdown = markdown::render(&[(&plan).into()], 60_000);
    assert!(markdown.contains(&format!("quorate restore 'infra1:{snapshot}'")), "{markdown}");
}

#[tokio::test]
async fn summary_names_the_removal_that_waits_for_an_excluded_host() {
    let cluster = SimulatedCluster::running().await;
    let smaller = hcl("").replace(", infra2 = \"10.0.0.8\"", "");
    let extent = Extent::Except(vec![r#"data.host.fake["infra1"]"#.parse().unwrap()]);
    let plan = cluster.plan(&smaller, PlanOptions { extent, ..PlanOptions::default() }, NOW).await;
    golden("running-excluded", &plan[plan.find("── Summary").unwrap()..]);
}
