use quorate_engine::apply::Outcome;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Summary;
use quorate_engine::world::{Op, Step};

use super::*;

/// A writer whose output a test can inspect.
#[derive(Clone, Default)]
struct Shared(std::sync::Arc<Mutex<Vec<u8>>>);

impl Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Shared {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

const PLAIN: ViewOptions = ViewOptions::new(false, 80).with(Detail::Full);

fn addr(text: &str) -> InstanceAddr {
    text.parse().unwrap()
}

fn host() -> Host {
    Host { name: "infra0".into(), connection: "{}".into() }
}

fn started(name: &str, action: Action) -> Event {
    Event::Started { addr: addr(name), action }
}

fn finished(name: &str, action: Action, secs: u64) -> Event {
    Event::Finished { addr: addr(name), action, took: Duration::from_secs(secs) }
}

fn summary(command: Command, outcome: &Outcome, took: Duration) -> String {
    let mut out = Vec::new();
    let mut page = Page::new(&mut out, PLAIN);
    let resume_command = format!("quorate {}", command.name());
    write_summary(&mut page, command, outcome, took, &|_| false).unwrap();
    write_next_command(&mut page, outcome, &resume_command).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn events_are_printed_like_terraforms() {
    let out = Shared::default();
    let progress = Progress::new(out.clone(), PLAIN);
    let step = Step::on(&host(), Op::DaemonReload);
    for event in [
        Event::Reading { host: host(), queries: 3 },
        Event::Read { host: host(), took: Duration::ZERO },
        Event::Reading { host: host(), queries: 1 },
        started("pki_ca.etcd", Action::Create),
        Event::StepStarted { addr: addr("pki_ca.etcd"), step },
        finished("pki_ca.etcd", Action::Create, 0),
        started("host_file.a", Action::Update),
        finished("host_file.a", Action::Update, 65),
        started("host_file.b", Action::Delete),
        finished("host_file.b", Action::Delete, 1),
        started("host_file.c", Action::Replace),
        finished("host_file.c", Action::Replace, 1),
    ] {
        progress.emit(event);
    }
    assert_eq!(
        out.text(),
        "\
infra0: Reading...
pki_ca.etcd: Creating...
  infra0: systemctl daemon-reload
pki_ca.etcd: Creation complete after 0s
host_file.a: Modifying...
host_file.a: Modifications complete after 1m5s
host_file.b: Destroying...
host_file.b: Destruction complete after 1s
host_file.c: Replacing...
host_file.c: Replacement complete after 1s
"
    );
    let done = Summary { import: 0, add: 2, change: 1, destroy: 2 };
    let outcome = Outcome { done, ..Outcome::default() };
    assert_eq!(
        summary(Command::Apply, &outcome, Duration::ZERO),
        "\nApply complete! Resources: 2 added, 1 changed, 2 destroyed.\n"
    );
    assert_eq!(
        summary(Command::Destroy, &outcome, Duration::ZERO),
        "\nDestroy complete! Resources: 2 destroyed.\n"
    );
}

#[test]
fn slow_reading_names_the_hosts_that_have_not_replied() {
    let out = Shared::default();
    let progress = Progress::new(out.clone(), PLAIN);
    let host = |name: &str| Host { name: name.into(), connection: "{}".into() };
    let start = Instant::now();
    for name in ["cp0", "cp1"] {
        progress.lock().take(Event::Reading { host: host(name), queries: 1 }, start);
    }
    let at = |secs| progress.tick(start + Duration::from_secs(secs));
    at(9);
    progress.emit(Event::Read { host: host("cp0"), took: Duration::ZERO });
    at(10);
    at(11);
    progress.emit(Event::Read { host: host("cp1"), took: Duration::ZERO });
    at(20);
    let expected =
        "cp0: Reading...\ncp1: Reading...\nStill reading... [10s elapsed]: waiting for cp1\n";
    assert_eq!(out.text(), expected);
}

#[test]
fn slow_operations_are_reported_every_ten_seconds() {
    let out = Shared::default();
    let progress = Progress::new(out.clone(), PLAIN);
    let start = Instant::now();
    progress.lock().take(started("etcd_cluster.main", Action::Create), start);
    let at = |secs| progress.tick(start + Duration::from_secs(secs));
    at(9);
    at(10);
    at(11);
    let why = "infra1 is unreachable".to_owned();
    let elapsed = Duration::from_secs(12);
    progress.emit(Event::Waiting { addr: addr("etcd_cluster.main"), why, elapsed });
    at(20);
    assert_eq!(
        out.text(),
        "\
etcd_cluster.main: Creating...
etcd_cluster.main: Still creating... [10s elapsed]
etcd_cluster.main: Still creating... [20s elapsed]: infra1 is unreachable
"
    );
}

#[test]
fn periodic_line_shows_the_transfer_and_then_the_next_step() {
    let out = Shared::default();
    let progress = Progress::new(out.clone(), PLAIN);
    let start = Instant::now();
    let after = |seconds| start + Duration::from_secs(seconds);
    progress.lock().take(started("a.b", Action::Update), start);
    for (seconds, done) in [(1, 10_000_000), (3, 30_000_000)] {
        let activity = Activity::transfer("uploading /a", done, Some(90_000_000));
        progress.lock().take(Event::Working { addr: addr("a.b"), activity }, after(seconds));
    }
    progress.tick(after(10));
    progress
        .emit(Event::StepStarted { addr: addr("a.b"), step: Step::on(&host(), Op::DaemonReload) });
    progress.tick(after(20));
    progress.emit(Event::RollingBack { addr: addr("a.b"), why: "It failed.".to_owned() });
    let expected = "a.b: Modifying...
a.b: Still modifying... [10s elapsed]: uploading /a: 30 MB of 90 MB, 10 MB/s, 6s left
  infra0: systemctl daemon-reload
a.b: Still modifying... [20s elapsed]: systemctl daemon-reload
a.b: Rolling back. It failed.
";
    assert_eq!(out.text(), expected);
}

#[test]
fn upload_outside_an_object_gets_periodic_lines() {
    let out = Shared::default();
    let start = Instant::now();
    let progress = Progress::new(out.clone(), PLAIN);
    for seconds in 0..15 {
        let activity = Activity::transfer("uploading /a", seconds * 10_000_000, Some(200_000_000));
        let event = Event::HostWorking { host: host(), activity };
        progress.lock().take(event, start + Duration::from_secs(seconds));
    }
    assert_eq!(out.text(), "  infra0: uploading /a: 100 MB of 200 MB, 10 MB/s, 10s left\n");
}

#[test]
fn failure_summary_lists_objects_and_the_resume_command() {
    let out = Shared::default();
    let progress = Progress::new(out.clone(), PLAIN);
    let failed = addr("etcd_static_pod.this[\"infra0\"]");
    let diagnostic = Diagnostic::external("Disk full", "infra0: no space left.");
    let event = Event::Failed {
        addr: failed.clone(),
        action: Action::Create,
        diagnostic: diagnostic.clone(),
    };
    progress.emit(event);
    assert!(out.text().ends_with(": Creation failed\n"), "{}", out.text());
    let outcome = Outcome {
        done: Summary { add: 1, ..Summary::default() },
        failed: vec![(failed.clone(), diagnostic)],
        skipped: vec![(addr("etcd_cluster.main"), Some(failed))],
        ..Outcome::default()
    };
    assert_eq!(
        summary(Command::Apply, &outcome, Duration::ZERO),
        "
Apply incomplete. Resources: 1 added, 0 changed, 0 destroyed, 1 failed, 1 not started.

Failed:
  etcd_static_pod.this[\"infra0\"]

Not started:
  etcd_cluster.main (depends on etcd_static_pod.this[\"infra0\"])

All completed changes are saved in the state. Fix the cause, then run:
  quorate apply
"
    );
}

#[test]
fn interrupt_summary_lists_in_flight_and_skipped_objects() {
    let outcome = Outcome {
        in_flight: vec![addr("host_file.a")],
        skipped: vec![(addr("host_file.b"), None)],
        interrupted: true,
        ..Outcome::default()
    };
    assert_eq!(
        summary(Command::Destroy, &outcome, Duration::ZERO),
        "
Destroy interrupted. Resources: 0 destroyed, 1 in flight, 1 not started.

In flight (the next run checks these again):
  host_file.a

Not started:
  host_file.b

All completed changes are saved in the state. To continue, run:
  quorate destroy
"
    );
}

#[test]
fn summary_includes_the_duration() {
    let progress = Progress::new(Shared::default(), PLAIN);
    let start = Instant::now();
    progress.expect(1, start);
    let at = |took| summary(Command::Apply, &Outcome::default(), progress.took(start + took));
    let counts = "Apply complete! Resources: 0 added, 0 changed, 0 destroyed.";
    assert_eq!(at(Duration::from_secs(75)), format!("\n{counts} Took 1m15s.\n"));
    assert_eq!(at(Duration::from_millis(400)), format!("\n{counts}\n"));
}

/// Finishes a file on infra0, and starts the member there while that on infra1 waits.
fn start_rollout(progress: &Progress) {
    use crate::view::plan::tests::sample::{create, plan};
    use quorate_engine::value::Value;

    let on = |host: &str| Value::object([("host", Value::object([("name", host.into())]))]);
    let objects =
        [("host_file.a", "infra0"), ("etcd_service.a", "infra0"), ("etcd_service.b", "infra1")];
    let mut plan = plan(objects.map(|(name, host)| create(name, on(host), vec![])));
    plan.builtin = objects.map(|(name, _)| (addr(name), Value::NULL)).into();
    progress.follow(&plan);
    let now = Instant::now();
    progress.expect(3, now);
    progress.emit(started("host_file.a", Action::Create));
    progress.emit(finished("host_file.a", Action::Create, 0));
    progress.emit(started("etcd_service.a", Action::Create));
    progress.emit(Event::StepStarted {
        addr: addr("etcd_service.a"),
        step: Step::on(&host(), Op::DaemonReload),
    });
    progress.tick(now);
}

#[test]
fn terminal_has_one_live_line_for_each_member() {
    let term = indicatif::InMemoryTerm::new(30, 80);
    let live = Live::on(indicatif::ProgressDrawTarget::term_like(Box::new(term.clone())));
    let progress = Progress::on(Screen::Live(live), PLAIN.with(Detail::Brief));
    start_rollout(&progress);
    let expected =
        "  infra0: [0s] systemctl daemon-reload\n  infra1: waiting\n  1 of 3 changes done";
    assert_eq!(term.contents(), expected);
}

#[test]
fn pipe_gets_one_line_for_each_finished_change() {
    let out = Shared::default();
    start_rollout(&Progress::new(out.clone(), PLAIN.with(Detail::Brief)));
    assert_eq!(out.text(), "host_file.a: Creation complete after 0s\n");
}
