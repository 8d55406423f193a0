//! Runs a randomized simulation for a range of seeds, and shrinks a run that fails.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

/// The simulated time that the commands of one run may take in total. It turns an endless wait into
/// a failure of that seed. Events that advance the calendar do not count.
const TIME_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// As much as the CLI has on its main thread. Unoptimized, the nested futures exceed the default.
const STACK_BYTES: usize = 8 << 20;

/// A portable, deterministic RNG (splitmix64).
pub(crate) struct Rng(pub u64);

impl Rng {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % limit as u64) as usize
    }

    pub fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())]
    }
}

/// The result of a run. A failure holds the reason and the trace.
pub(crate) type RunResult = Result<(), (String, String)>;

/// A kind of randomized run.
pub(crate) struct Seeds {
    /// The seeds that run unless `QUORATE_SEEDS` names others.
    pub default: Range<u64>,
    /// The number of events that a run can have.
    pub event_count: Range<usize>,
    /// Runs a seed with these events. Each has its own seed, so that dropping one does not change
    /// the rest.
    pub simulate: fn(u64, &[u64]) -> RunResult,
}

/// Runs a simulation on its own thread, to contain panics.
pub(crate) fn on_thread<F, T>(run: impl FnOnce() -> F + Send + 'static) -> Result<T, String>
where
    F: Future<Output = Result<T, String>>,
    T: Send + 'static,
{
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        let run = async { tokio::time::timeout(TIME_LIMIT, run()).await };
        runtime.block_on(run).unwrap_or_else(|_| Err("a command never finished".to_owned()))
    });
    thread.unwrap().join().unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        Err(format!("panic | {}", text.unwrap_or_default()))
    })
}

/// Returns the seeds that `QUORATE_SEEDS` names: `17` or `0..300`.
pub(crate) fn requested() -> Option<Range<u64>> {
    let requested = std::env::var("QUORATE_SEEDS").ok()?;
    let number = |text: &str| text.parse::<u64>().unwrap();
    Some(match requested.split_once("..") {
        Some((from, to)) => number(from)..number(to),
        None => number(&requested)..number(&requested) + 1,
    })
}

/// Returns the part of a failure reason that is shared by runs that fail in the same way.
fn failure_kind(why: &str) -> &str {
    why.split(" | ").next().unwrap_or_default()
}

impl Seeds {
    /// Runs the seeds, prints one trace for each kind of failure, and returns the failing seeds.
    pub fn failures(&self) -> Vec<u64> {
        let seeds = requested().unwrap_or(self.default.clone());
        let shrinks =
            seeds.end - seeds.start == 1 && std::env::var_os("QUORATE_NO_SHRINK").is_none();
        let failures = self.run(seeds);
        let mut kinds = BTreeMap::new();
        for (seed, outcome) in &failures {
            kinds.entry(failure_kind(&outcome.0)).or_insert((*seed, outcome));
        }
        for (seed, outcome) in kinds.into_values() {
            let (why, trace) = if shrinks { &self.shrink(seed, outcome) } else { outcome };
            println!("== seed {seed} failed: {why}\n{trace}");
        }
        failures.into_keys().collect()
    }

    fn events(&self, seed: u64) -> Vec<u64> {
        let mut rng = Rng(!seed);
        let count = self.event_count.start + rng.below(self.event_count.len());
        (0..count).map(|_| rng.below(usize::MAX) as u64).collect()
    }

    /// Runs the seeds in parallel, one per CPU. Returns the reason and trace of each failure.
    fn run(&self, seeds: Range<u64>) -> BTreeMap<u64, (String, String)> {
        let (next, failures) = (Mutex::new(seeds), Mutex::new(BTreeMap::new()));
        let work = || {
            while let Some(seed) = { next.lock().unwrap().next() } {
                if let Err(outcome) = (self.simulate)(seed, &self.events(seed)) {
                    println!(
                        "seed {seed} failed: {}",
                        outcome.0.lines().next().unwrap_or_default()
                    );
                    failures.lock().unwrap().insert(seed, outcome);
                }
            }
        };
        let count = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        std::thread::scope(|scope| (0..count).for_each(|_| drop(scope.spawn(work))));
        failures.into_inner().unwrap()
    }

    /// Shrinks a failing run: drops events, in ever smaller chunks, while it fails the same way.
    fn shrink(&self, seed: u64, outcome: &(String, String)) -> (String, String) {
        let (mut events, mut smallest) = (self.events(seed), outcome.clone());
        let mut count = events.len().div_ceil(2);
        while count > 0 {
            let mut from = events.len();
            while from > 0 {
                let to = from;
                from = from.saturating_sub(count);
                let fewer = [&events[..from], &events[to..]].concat();
                if let Err(other) = (self.simulate)(seed, &fewer)
                    && failure_kind(&other.0) == failure_kind(&outcome.0)
                {
                    (events, smallest) = (fewer, other);
                }
            }
            count /= 2;
        }
        smallest
    }
}
