//! Benchmarks each stage of a run in one process, on a configuration of the built-in resource type,
//! and compares loading with parsing the same files.
//!
//! The first column is the CPU time of the calling thread, if the OS reports it. The second is wall
//! time, which includes machine load and disk latency. The parser is single-threaded, but loading
//! uses one thread per available CPU, so the first column covers all of its work only under
//! `taskset -c 0`.
//!
//! `cargo bench -p quorate-engine --features testing --bench stages -- DIRECTORY [ROUNDS]`
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]
#![allow(clippy::unwrap_used, reason = "a benchmark may panic on errors")]

#[path = "../tests/bench/mod.rs"]
mod bench;

use std::collections::BTreeMap;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::apply::{Run, Stop, apply, revalidate};
use quorate_engine::config::{Builtins, Config, DiskFiles, load};
use quorate_engine::config_graph::build;
use quorate_engine::diag::Diagnostics;
use quorate_engine::evaluation::Inputs;
use quorate_engine::event::IgnoreEvents;
use quorate_engine::observe::{ObserveContext, observe};
use quorate_engine::plan::{Planning, make, schedule};
use quorate_engine::provider::{Registry, terraform_data};
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::source::Sources;
use quorate_engine::state::LockedState;

use bench::{Bench, Seal};

/// The same allocator as in the binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let mut args = std::env::args().skip(1).filter(|arg| !arg.starts_with("--"));
    let Some(dir) = args.next() else { return };
    let rounds = args.next().and_then(|rounds| rounds.parse().ok()).unwrap_or(5);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let mut times = Times::default();
    for _ in 0..rounds {
        runtime.block_on(run_all_stages(&dir, &mut times));
    }
    times.print();
}

/// The start of a measurement.
struct Stopwatch {
    /// The CPU time of this thread at the start.
    cpu_time: Option<Duration>,
    wall: Instant,
}

impl Stopwatch {
    fn now() -> Stopwatch {
        Stopwatch { cpu_time: cpu_time(), wall: Instant::now() }
    }

    fn took(self) -> Timing {
        let wall = self.wall.elapsed();
        let cpu_time = cpu_time().zip(self.cpu_time).map(|(now, then)| now - then);
        Timing { cpu_time: cpu_time.unwrap_or(wall), wall }
    }
}

/// Returns the CPU time of this thread, if the OS reports it.
fn cpu_time() -> Option<Duration> {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    schedstat.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}

/// The duration of a stage.
struct Timing {
    cpu_time: Duration,
    wall: Duration,
}

/// The timings of each stage, in order of first occurrence.
#[derive(Default)]
struct Times(Vec<(&'static str, Vec<Timing>)>);

impl Times {
    fn of<T>(&mut self, stage: &'static str, work: impl FnOnce() -> T) -> T {
        let stopwatch = Stopwatch::now();
        let result = black_box(work());
        self.add(stage, stopwatch.took());
        result
    }

    fn add(&mut self, stage: &'static str, took: Timing) {
        match self.0.iter_mut().find(|(known, _)| *known == stage) {
            Some((_, times)) => times.push(took),
            None => self.0.push((stage, vec![took])),
        }
    }

    /// The median of a stage in milliseconds.
    fn median(&self, stage: &str, part: impl Fn(&Timing) -> Duration) -> f64 {
        let times = self.0.iter().find(|(known, _)| *known == stage);
        let mut times: Vec<Duration> =
            times.map(|(_, times)| times.iter().map(part).collect()).unwrap_or_default();
        times.sort_unstable();
        times.get(times.len() / 2).map_or(0.0, |time| time.as_secs_f64() * 1e3)
    }

    fn print(&self) {
        println!("{:24} {:>12} {:>12}", "", "CPU", "wall");
        for (stage, _) in &self.0 {
            let cpu_time = self.median(stage, |took| took.cpu_time);
            let wall = self.median(stage, |took| took.wall);
            println!("{stage:24} {cpu_time:9.1} ms {wall:9.1} ms");
        }
        let ratio = |part: fn(&Timing) -> Duration| {
            self.median("load", part) / self.median("parser alone", part)
        };
        let cpu_time = ratio(|took| took.cpu_time);
        let wall = ratio(|took| took.wall);
        println!(
            "loading takes {cpu_time:.2} times the CPU time and {wall:.2} times the wall time of \
             parsing alone (target: 1.3)"
        );
    }
}

/// Loads, plans and applies a configuration, then plans again and expects no changes.
async fn run_all_stages(dir: &str, times: &mut Times) {
    let texts = texts(Path::new(dir));
    // Neither measurement includes dropping the syntax trees.
    let trees = times.of("parser alone", || parse(&texts));
    times.of("(dropping its trees)", || drop(trees));
    let config = times.of("load", || loaded(dir));
    let inputs = inputs(config);
    let bench = Bench::new();
    let mut state = bench.lock().unwrap();
    let planning = measure_plan(["build", "observe", "plan"], &inputs, &state, &bench, times).await;
    measure_apply(&inputs, planning, &mut state, &bench, times).await;
    times.of("(dropping the state)", || drop(state));
    let state = times.of("read the state", || bench.lock().unwrap());
    let planning =
        measure_plan(["build", "observe again", "quiet plan"], &inputs, &state, &bench, times)
            .await;
    assert!(planning.plan.is_no_op());
    times.of("(dropping a plan)", || drop(planning));
}

fn texts(dir: &Path) -> Vec<String> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let hcl = paths.filter(|path| path.extension().is_some_and(|extension| extension == "hcl"));
    hcl.map(|path| std::fs::read_to_string(path).unwrap()).collect()
}

fn parse(texts: &[String]) -> Vec<hcl::edit::structure::Body> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

fn loaded(dir: &str) -> Config {
    let mut sources = Sources::default();
    let mut diagnostics = Diagnostics::default();
    let files = DiskFiles::default();
    load(dir, &files, &Builtins::new(), &mut sources, &mut diagnostics).unwrap()
}

fn inputs(config: Config) -> Inputs {
    let mut registry = Registry::default();
    terraform_data::register(&mut registry);
    let files = Arc::new(DiskFiles::default());
    let variables = BTreeMap::new();
    Inputs { config: Arc::new(config), variables, registry, files, now: 0 }
}

async fn measure_plan(
    stages: [&'static str; 3],
    inputs: &Inputs,
    state: &LockedState,
    bench: &Bench,
    times: &mut Times,
) -> Planning {
    let diagnostics = &mut Diagnostics::default();
    let written = times.of(stages[0], || build(&inputs.config, diagnostics)).unwrap();
    let stopwatch = Stopwatch::now();
    let options = PlanOptions::from(Goal::Converge);
    let context = ObserveContext { look: &*bench.world, env: &Seal, events: &IgnoreEvents };
    let observed = observe(inputs, &written, state.state(), &options, context, diagnostics);
    let observed = observed.await.unwrap();
    times.add(stages[1], stopwatch.took());
    let plan = || make(inputs, &written, state.state(), &observed, &options, diagnostics);
    times.of(stages[2], plan).unwrap()
}

async fn measure_apply(
    inputs: &Inputs,
    planning: Planning,
    state: &mut LockedState,
    bench: &Bench,
    times: &mut Times,
) {
    let written = build(&inputs.config, &mut Diagnostics::default()).unwrap();
    let order = || schedule(&planning, &written, &inputs.config, state.state()).unwrap();
    let schedule = times.of("schedule", order);
    let run = Run {
        inputs,
        config_graph: &written,
        world: bench.world.clone(),
        env: Arc::new(Seal),
        events: Arc::new(IgnoreEvents),
        parallelism: 10,
        stop: tokio::sync::watch::channel(Stop::Run).1,
    };
    let stopwatch = Stopwatch::now();
    let ready = revalidate(&run, (planning, schedule), &Default::default(), state).await;
    let outcome = apply(run, ready.unwrap(), state).await;
    times.add("apply", stopwatch.took());
    assert!(outcome.is_complete());
}
