//! Fault injection: after a fault at any disk or host operation, a rerun reaches the same result as
//! a run without faults.
//!
//! `QUORATE_FAULTS=all` tries every fault at every operation. The default is a sample.
#![allow(clippy::print_stdout, reason = "statistics are shown with --nocapture")]

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::scope::Goal;
use quorate_engine::state::faulty_disk::{
    DiskFault, EACCES, EIO, ENOSPC, EROFS, FaultyDisk, Survives,
};
use quorate_engine::state::{State, Status};

use crate::bench::Bench;

const FIRST: &str = r#"
    resource "toy_file" "a" {
      for_each = toset(["h1", "h2"])
      host     = { name = each.key }
      path     = "/a"
      content  = "one"
    }
    resource "toy_file" "b" {
      host     = { name = "h1" }
      path     = "/b"
      content  = "${toy_file.a["h1"].content}, ${toy_file.a["h2"].content}"
    }
    resource "toy_file" "moves" {
      host    = { name = "h2" }
      path    = "/old"
      content = "same"
    }
    resource "toy_file" "goes" {
      host    = { name = "h2" }
      path    = "/goes"
      content = "short"
    }
    resource "terraform_data" "t" { input = toy_file.b.content }
    output "t" { value = terraform_data.t.output }
"#;

const SECOND: &str = r#"
    resource "toy_file" "a" {
      for_each = toset(["h1", "h2"])
      host     = { name = each.key }
      path     = "/a"
      content  = "two"
    }
    resource "toy_file" "b" {
      host     = { name = "h1" }
      path     = "/b"
      content  = "${toy_file.a["h1"].content}, ${toy_file.a["h2"].content}"
    }
    resource "toy_file" "moves" {
      host    = { name = "h2" }
      path    = "/new"
      content = "same"
      lifecycle { create_before_destroy = true }
    }
    resource "toy_file" "comes" {
      host    = { name = "h2" }
      path    = "/comes"
      content = toy_file.moves.content
    }
    resource "terraform_data" "t" { input = toy_file.b.content }
    output "t" { value = terraform_data.t.output }
"#;

/// A configuration with three files: one differs from the host, one matches, and one is missing.
const ADOPT: &str = r#"
    locals { hosts = toset(["h1", "h2"]) }
    resource "toy_file" "a" {
      for_each = local.hosts
      host     = { name = each.key }
      path     = "/a"
      content  = "new"
    }
    import {
      for_each = local.hosts
      to       = toy_file.a[each.key]
      id       = each.key
    }
    resource "toy_file" "b" {
      host    = { name = "h1" }
      path    = "/b"
      content = join(", ", [for a in toy_file.a : a.content])
    }
    output "b" { value = toy_file.b.content }
"#;

const ISSUED: &str = r#"
    resource "toy_file" "certificate" {
      host    = { name = "h1" }
      path    = "/tls.crt"
      content = "serial 1"
    }
"#;

const REISSUED: &str = r#"
    resource "toy_file" "certificate" {
      host    = { name = "h1" }
      path    = "/tls.crt"
      content = "serial 2"
    }
"#;

const EXISTING: [(&str, &str); 2] = [("h1:/a", "old"), ("h2:/a", "new")];

/// The changes to make, and the files and objects that exist before.
struct Scenario {
    name: &'static str,
    /// Preexisting files on the hosts.
    found: &'static [(&'static str, &'static str)],
    before: Option<&'static str>,
    hcl: &'static str,
    goal: Goal,
}

const fn scenario(name: &'static str, before: Option<&'static str>, hcl: &'static str) -> Scenario {
    Scenario { name, found: &[], before, hcl, goal: Goal::Converge }
}

const SCENARIOS: [Scenario; 5] = [
    scenario("create", None, FIRST),
    scenario("update", Some(FIRST), SECOND),
    Scenario { goal: Goal::Destroy, ..scenario("destroy", Some(FIRST), FIRST) },
    Scenario { found: &EXISTING, ..scenario("adopt", None, ADOPT) },
    scenario("reissue", Some(ISSUED), REISSUED),
];

type Files = BTreeMap<String, String>;

/// The initial disk and hosts of a scenario, and its result without faults.
struct Baseline<'s> {
    scenario: &'s Scenario,
    disk: FaultyDisk,
    files: Files,
    expected_files: Files,
    expected: BTreeSet<String>,
    operations: usize,
}

impl Baseline<'_> {
    async fn of(scenario: &Scenario) -> Baseline<'_> {
        let disk = FaultyDisk::default();
        let found =
            scenario.found.iter().map(|(place, text)| (place.to_string(), text.to_string()));
        let bench = Bench::on(&disk, found.collect());
        if let Some(before) = scenario.before {
            complete(&bench, before, Goal::Converge).await;
        }
        let files = files(&bench);
        let end = disk.copy();
        let begin = disk;
        let bench = Bench::on(&end, files.clone());
        end.fault(usize::MAX, DiskFault::Dies);
        complete(&bench, scenario.hcl, scenario.goal).await;
        let operations = end.operations();
        let expected = shape(&bench.store.peek().unwrap());
        let expected_files = self::files(&bench);
        Baseline { scenario, disk: begin, files, expected_files, expected, operations }
    }

    /// Runs with the fault, simulates a restart, and reruns to completion.
    async fn run(&self, fault: Fault) -> Result<(), String> {
        let disk = self.disk.copy();
        let bench = Bench::on(&disk, self.files.clone());
        disk.fault(fault.at, fault.kind);
        run_with_fault(&bench, &disk, self.scenario).await;
        let files_after_fault = files(&bench);
        drop(bench);
        disk.restart(fault.survives);
        if let Some((at, kind)) = fault.again {
            let bench = Bench::on(&disk, files_after_fault.clone());
            disk.fault(at, kind);
            run_with_fault(&bench, &disk, self.scenario).await;
            let left = files(&bench);
            drop(bench);
            disk.restart(fault.survives);
            return self.must_recover(&disk, left).await;
        }
        self.must_recover(&disk, files_after_fault).await
    }

    async fn must_recover(&self, disk: &FaultyDisk, left: Files) -> Result<(), String> {
        let bench = Bench::on(disk, left.clone());
        let found = bench.store.peek().map_err(|error| format!("state: {error}"))?;
        self.check_all_files_tracked(&found, &left)?;
        let settled = settled(&found, &left, &self.expected_files);
        let (_, outcome) = bench.run(self.scenario.hcl, self.scenario.goal, true).await?;
        let outcome = outcome.ok_or("nothing was applied")?;
        must(outcome.is_complete(), || format!("rerun: {outcome:?}"))?;
        let log = bench.world.log.lock().unwrap().clone();
        let twice = log.iter().find(|line| settled.iter().any(|path| line.contains(path)));
        must(twice.is_none(), || format!("written twice: {twice:?}"))?;
        let ended = files(&bench);
        let state = bench.store.peek().unwrap();
        must(ended == self.expected_files, || format!("hosts: {ended:?}"))?;
        must(shape(&state) == self.expected, || format!("state: {:?}", shape(&state)))?;
        must(state.under_way.is_empty(), || format!("in progress: {:?}", state.under_way))?;
        let again = match self.scenario.goal {
            Goal::Converge | Goal::RenewOnly => bench.plan(self.scenario.hcl).await,
            Goal::Destroy => String::new(),
        };
        must(again.is_empty(), || format!("the next plan is not empty: {again}"))?;
        let names = disk.names();
        must(names.len() == 2, || format!("files beside the state: {names:?}"))
    }

    /// Checks that the state tracks every file that an earlier run created on a host, and records
    /// every certificate.
    fn check_all_files_tracked(&self, found: &State, left: &Files) -> Result<(), String> {
        for (place, text) in left {
            if self.scenario.found.contains(&(place, text)) {
                continue;
            }
            let (_, path) = place.split_once(':').unwrap();
            let known = found.objects.values().any(|stored| {
                let attributes = stored.record.attributes().to_string();
                attributes.contains(&format!("\"{path}\""))
            });
            must(known, || format!("{place} is missing from the state"))?;
            if let Some(serial) = text.strip_prefix("serial ") {
                let is_recorded = found.certificates.iter().any(|issued| issued.serial == serial);
                must(is_recorded, || format!("the certificate in {place} is not recorded"))?;
            }
        }
        Ok(())
    }
}

/// Returns the files that are ready in the state and already have their final content.
fn settled(found: &State, left: &Files, expected: &Files) -> Vec<String> {
    let ready = found.objects.values().filter(|stored| stored.status == Status::Ready);
    let places = ready.filter_map(|stored| {
        let attributes = stored.record.attributes();
        let host = attributes.get("host")?.get("value").unwrap_or(attributes.get("host")?);
        let host = host.get("name")?.as_str()?;
        Some((host.to_owned(), attributes.get("path")?.as_str()?.to_owned()))
    });
    let done = places.filter(|(host, path)| {
        let place = format!("{host}:{path}");
        expected.contains_key(&place) && left.get(&place) == expected.get(&place)
    });
    done.map(|(host, path)| format!("{host}: write {path} ")).collect()
}

fn must(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise()) }
}

fn files(bench: &Bench) -> Files {
    bench.world.files.lock().unwrap().clone()
}

/// Returns the state without its nondeterministic parts: serial, lineage and random IDs.
fn shape(state: &State) -> BTreeSet<String> {
    let object = |(addr, stored): (&quorate_engine::addr::InstanceAddr, _)| {
        let stored: &quorate_engine::state::Stored = stored;
        let mut attributes = stored.record.attributes().clone();
        if let Some(attributes) = attributes.as_object_mut() {
            attributes.remove("id");
        }
        format!("{addr} {:?} {attributes} {:?}", stored.status, stored.depends_on)
    };
    let outputs = state.outputs.iter().map(|(name, output)| format!("{name} {output:?}"));
    state.objects.iter().map(object).chain(outputs).collect()
}

async fn complete(bench: &Bench, hcl: &str, goal: Goal) {
    let (_, outcome) = bench.run(hcl, goal, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
}

/// Runs a scenario that may fail. An injected crash drops the run immediately.
async fn run_with_fault(bench: &Bench, disk: &FaultyDisk, scenario: &Scenario) {
    let death = async {
        while !disk.is_dead() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = death => {}
        _ = bench.run(scenario.hcl, scenario.goal, true) => {}
    }
}

#[derive(Clone, Copy, Debug)]
struct Fault {
    at: usize,
    kind: DiskFault,
    survives: Survives,
    /// A second fault, injected during recovery.
    again: Option<(usize, DiskFault)>,
}

/// Every fault at one operation.
fn faults(at: usize) -> Vec<Fault> {
    let fault = |kind, survives| Fault { at, kind, survives, again: None };
    let mut faults = Vec::new();
    for code in [ENOSPC, EROFS, EACCES, EIO] {
        faults.push(fault(DiskFault::Once(code), Survives::All));
        faults.push(fault(DiskFault::FromThenOn(code), Survives::All));
    }
    faults.push(fault(DiskFault::FromThenOn(EIO), Survives::Durable));
    faults.push(fault(DiskFault::Once(EIO), Survives::Durable));
    faults.push(fault(DiskFault::Once(EIO), Survives::Part(at as u64)));
    faults.push(fault(DiskFault::Short, Survives::All));
    faults.push(fault(DiskFault::Short, Survives::Durable));
    let parts = (0..4).map(|n| Survives::Part((at * 4 + n) as u64));
    for survives in [Survives::All, Survives::Durable].into_iter().chain(parts) {
        faults.push(fault(DiskFault::Dies, survives));
        faults.push(fault(DiskFault::DiesWithin, survives));
    }
    faults
}

fn everything() -> bool {
    std::env::var("QUORATE_FAULTS").is_ok_and(|value| value == "all")
}

async fn try_all(
    baseline: &Baseline<'_>,
    faults: impl Iterator<Item = Fault>,
) -> (usize, Vec<String>) {
    let mut tried = 0;
    let mut losses = Vec::new();
    for fault in faults {
        tried += 1;
        if let Err(loss) = baseline.run(fault).await {
            losses.push(format!("{} {fault:?}: {loss}", baseline.scenario.name));
        }
    }
    (tried, losses)
}

#[tokio::test]
async fn a_fault_at_any_operation_loses_nothing() {
    for scenario in &SCENARIOS {
        let baseline = Baseline::of(scenario).await;
        let stride = if everything() { 1 } else { 5 };
        let all = (0..baseline.operations).flat_map(faults).enumerate();
        let some = all.filter(|(n, fault)| (n + fault.at) % stride == 0).map(|(_, fault)| fault);
        let (tried, losses) = try_all(&baseline, some).await;
        println!(
            "{}: {} operations, {tried} faults, {} losses",
            scenario.name,
            baseline.operations,
            losses.len()
        );
        assert!(losses.is_empty(), "{}", losses.join("\n"));
    }
}

#[tokio::test]
async fn a_second_fault_while_recovering_loses_nothing() {
    for scenario in &SCENARIOS {
        let baseline = Baseline::of(scenario).await;
        let count = if everything() { 2000 } else { 60 };
        let kinds = [
            DiskFault::Dies,
            DiskFault::DiesWithin,
            DiskFault::FromThenOn(ENOSPC),
            DiskFault::Short,
        ];
        let fault = |n: usize| Fault {
            at: n * 7 % baseline.operations,
            kind: kinds[n % 4],
            survives: [Survives::All, Survives::Durable, Survives::Part(n as u64)][n % 3],
            again: Some((n * 13 % baseline.operations, kinds[n / 4 % 4])),
        };
        let (tried, losses) = try_all(&baseline, (0..count).map(fault)).await;
        println!("{}: {tried} pairs of faults, {} losses", scenario.name, losses.len());
        assert!(losses.is_empty(), "{}", losses.join("\n"));
    }
}

/// The state records the interrupted object with its step, host and start time.
#[tokio::test]
async fn crash_between_steps_is_recorded() {
    let baseline = Baseline::of(&SCENARIOS[0]).await;
    let since = "since 1970-01-01T00:00:00Z;";
    let expected = [
        "step 1 of 2 was in progress on h1: write /b (0644 root:root)",
        "step 2 of 2 was in progress on h1: wait until it is so (at most 1 s)",
    ]
    .map(|step| format!("toy_file.b {since} {step}"));
    let mut recorded = BTreeSet::new();
    // Hosts run concurrently, so a crash at the same operation can interrupt different steps.
    for _ in 0..5 {
        for at in 0..baseline.operations {
            let disk = baseline.disk.copy();
            let bench = Bench::on(&disk, Files::new());
            disk.fault(at, DiskFault::Dies);
            run_with_fault(&bench, &disk, baseline.scenario).await;
            drop(bench);
            disk.restart(Survives::Durable);
            let state = Bench::on(&disk, Files::new()).store.peek().unwrap();
            recorded.extend(state.under_way.iter().map(|(addr, work)| format!("{addr} {work}")));
        }
        if expected.iter().all(|step| recorded.contains(step)) {
            return;
        }
    }
    panic!("{recorded:#?}");
}

/// Between import and update, the state holds the imported attributes.
#[tokio::test]
async fn crash_between_import_and_update_keeps_imported_attributes() {
    let baseline = Baseline::of(&SCENARIOS[3]).await;
    let mut known = BTreeSet::new();
    let undisturbed = baseline.disk.copy();
    let bench = Bench::on(&undisturbed, baseline.files.clone());
    undisturbed.fault(usize::MAX, DiskFault::Dies);
    complete(&bench, ADOPT, Goal::Converge).await;
    let log = undisturbed.log();
    // Both entries are in one batch, of which a power loss may keep any prefix.
    let at = log.iter().position(|line| line == "sync state.json.journal").unwrap();
    for sectors in 0..40 {
        let disk = baseline.disk.copy();
        let bench = Bench::on(&disk, baseline.files.clone());
        disk.fault(at, DiskFault::Dies);
        run_with_fault(&bench, &disk, baseline.scenario).await;
        let left = files(&bench);
        drop(bench);
        disk.restart(Survives::First(sectors));
        let state = Bench::on(&disk, Files::new()).store.peek().unwrap();
        let object = state.objects.iter().find(|(addr, _)| addr.to_string().contains("h1"));
        known.insert(object.map(|(_, stored)| {
            let content = stored.record.attributes()["content"].to_string();
            (format!("{:?}", stored.status), content, left["h1:/a"].clone())
        }));
        baseline.must_recover(&disk, left).await.unwrap();
    }
    let known: Vec<_> = known.into_iter().collect();
    let unchanged =
        |status: &str| Some((status.to_owned(), "\"old\"".to_owned(), "old".to_owned()));
    assert_eq!(known, [None, unchanged("Ready"), unchanged("Updating")]);
}

/// The journal is write-ahead: a step starts only after its intent is synced.
#[tokio::test]
async fn no_step_begins_before_its_intent_is_durable() {
    let baseline = Baseline::of(&SCENARIOS[0]).await;
    let disk = baseline.disk.copy();
    let bench = Bench::on(&disk, Files::new());
    disk.fault(usize::MAX, DiskFault::Dies);
    complete(&bench, FIRST, Goal::Converge).await;
    let log = disk.log();
    let position = |what: &str| log.iter().position(|line| line == what).unwrap();
    let write = position("h1: write /b (0644 root:root)");
    // Concurrent changes may reach their host first.
    let before = log[..write].iter().rfind(|line| !line.starts_with("h2: write"));
    assert_eq!(before.map(String::as_str), Some("sync state.json.journal"), "{log:#?}");
}
