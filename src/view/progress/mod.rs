//! Shows the progress of refresh and apply, and the final summary.
//!
//! It does not say which step of a batch is running, because a host reports the results of a batch
//! at its end. A round trip per step would give up staging all files first.

mod screen;
mod summary;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_engine::addr::{InstanceAddr, Key};
use quorate_engine::event::{Event, Events};
use quorate_engine::plan::{Action, Plan};
use quorate_engine::world::Host;
use quorate_engine::world::activity::Activity;

use super::event::{participle, sentence};
use super::meter::Meter;
use super::page::{Page, Tone, ViewOptions};
use crate::review::{Detail, grouped, host_of, is_folded, is_kubeadm, is_member};
use crate::wording::text::{clean, seconds, some_of};
use screen::{Live, Screen};

pub(super) use screen::row;
pub use summary::{Command, headline, is_finished, write_next_command, write_summary};

/// The interval between "Still creating..." lines for an object.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Receives engine events and prints those that are relevant to the user.
pub struct Progress(Mutex<Inner>);

struct Inner {
    screen: Screen,
    options: ViewOptions,
    to_do: usize,
    /// When the work started.
    since: Option<Instant>,
    finished: usize,
    running: BTreeMap<InstanceAddr, Running>,
    planned: BTreeMap<InstanceAddr, Planned>,
    announced: BTreeSet<Host>,
    /// The hosts that have not answered their last queries.
    unanswered: BTreeSet<Host>,
    /// When the first host was asked, and when the wait was last reported.
    reading: Option<(Instant, Instant)>,
    /// The long steps outside any object, each with its row and the time of its last line.
    hosts: BTreeMap<Host, (Meter, String, Instant)>,
}

/// A change of the current plan.
struct Planned {
    /// The name of its live row.
    host: String,
    /// True for a part of a built-in module other than a member or a node.
    is_internal: bool,
    is_done: bool,
}

/// A running operation on one object.
struct Running {
    action: Action,
    since: Instant,
    /// When it was last reported.
    reported: Instant,
    step: Option<String>,
    why: Option<String>,
    meter: Meter,
}

impl Progress {
    /// Prints progress as plain lines, usually to standard output.
    pub fn new(out: impl Write + Send + 'static, options: ViewOptions) -> Progress {
        Progress::on(Screen::Lines(Box::new(out)), options)
    }

    /// Shows one live row for each host at the bottom of the terminal, and finished changes above.
    pub fn live(options: ViewOptions) -> Progress {
        Progress::on(Screen::Live(Live::on_stdout()), options)
    }

    fn on(screen: Screen, options: ViewOptions) -> Progress {
        Progress(Mutex::new(Inner {
            screen,
            options,
            to_do: 0,
            since: None,
            finished: 0,
            running: BTreeMap::new(),
            planned: BTreeMap::new(),
            announced: BTreeSet::new(),
            unanswered: BTreeSet::new(),
            reading: None,
            hosts: BTreeMap::new(),
        }))
    }

    /// Sets the plan whose changes the following events are about.
    pub fn follow(&self, plan: &Plan) {
        let changed = plan.objects.iter().filter(|object| !object.is_unchanged());
        let planned = changed.map(|object| {
            let host = host_of(object).unwrap_or_default().to_owned();
            let runs_service = is_member(&object.addr) || is_kubeadm(object);
            let is_internal =
                is_folded(plan, object) && (!runs_service || object.change.steps().is_empty());
            let is_done = object.change.action() == Action::NoOp;
            (object.addr.clone(), Planned { host, is_internal, is_done })
        });
        self.lock().planned = planned.collect();
    }

    /// Returns true if only `-verbose` names this object in a terminal.
    pub fn is_internal(&self, addr: &InstanceAddr) -> bool {
        self.lock().is_internal(addr)
    }

    /// Sets the total number of objects and starts the timer.
    pub fn expect(&self, objects: usize, now: Instant) {
        let mut inner = self.lock();
        inner.to_do = objects;
        inner.since = Some(now);
    }

    /// Clears the live rows. Call this before writing other output.
    pub fn end(&self) {
        let mut inner = self.lock();
        inner.running.clear();
        inner.hosts.clear();
        inner.unanswered.clear();
        inner.reading = None;
        if let Screen::Live(live) = &mut inner.screen {
            live.clear();
        }
    }

    /// Reports long-running operations. Call this about once per second.
    pub fn tick(&self, now: Instant) {
        self.lock().tick(now);
    }

    /// Returns the time since `expect` was called.
    pub fn took(&self, now: Instant) -> Duration {
        let since = self.lock().since;
        since.map(|since| now.saturating_duration_since(since)).unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic while printing leaves the data consistent, so ignore poisoning.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Events for Progress {
    fn emit(&self, event: Event) {
        self.lock().take(event, Instant::now());
    }
}

impl Inner {
    fn take(&mut self, event: Event, now: Instant) {
        let text = sentence(&event);
        match event {
            Event::Reading { host, .. } => {
                self.reading.get_or_insert((now, now));
                self.unanswered.insert(host.clone());
                if self.screen.is_live() && self.announced.is_empty() {
                    self.screen.line("Reading the hosts...");
                }
                if self.announced.insert(host) && !self.screen.is_live() {
                    self.screen.line(&text);
                }
            }
            Event::Read { host, .. } => drop(self.unanswered.remove(&host)),
            Event::Imported { addr, .. } if self.screen.is_live() && self.is_internal(&addr) => {}
            Event::Imported { .. } | Event::RollingBack { .. } => self.line(&text),
            Event::Started { addr, action } => {
                if self.options.detail == Detail::Full {
                    self.line(&text);
                }
                self.hosts.clear();
                let running = Running {
                    action,
                    since: now,
                    reported: now,
                    step: None,
                    why: None,
                    meter: Meter::default(),
                };
                self.running.insert(addr, running);
            }
            Event::StepStarted { addr, step } => self.step(&addr, &text, step.op.to_string()),
            Event::HostStep { step } => self.host_step(step.host, format!("  {text}"), now),
            Event::HostWorking { host, activity } => self.host_working(host, &activity, now),
            Event::Working { addr, activity } => {
                if let Some(running) = self.running.get_mut(&addr) {
                    let text = running.meter.describe(&activity, now, self.screen.is_live());
                    running.step = Some(text);
                    running.why = None;
                }
            }
            Event::Waiting { addr, why, .. } => self.waiting(&addr, why),
            Event::Ailing { addr, why } => {
                match &addr.key {
                    Some(Key::Name(name)) if self.screen.is_live() && is_member(&addr) => {
                        self.line(&clean(&format!("{name}: {why}")))
                    }
                    _ => self.line(&text),
                }
                self.waiting(&addr, why);
            }
            Event::PartFinished { addr, .. } => {
                self.running.remove(&addr);
                self.line(&text);
            }
            Event::Finished { addr, .. } if self.screen.is_live() && self.is_internal(&addr) => {
                self.finish(&addr);
            }
            Event::Finished { addr, .. } | Event::Failed { addr, .. } => {
                self.finish(&addr);
                self.line(&text);
            }
            Event::Skipped { .. } => self.finished += 1,
        }
    }

    fn line(&mut self, text: &str) {
        self.screen.line(&paint(self.options, text));
    }

    fn is_internal(&self, addr: &InstanceAddr) -> bool {
        self.options.detail == Detail::Brief
            && self.planned.get(addr).is_some_and(|planned| planned.is_internal)
    }

    fn finish(&mut self, addr: &InstanceAddr) {
        self.running.remove(addr);
        self.finished += 1;
        if let Some(planned) = self.planned.get_mut(addr) {
            planned.is_done = true;
        }
    }

    /// Updates the live rows: the current step on each host, and the totals.
    fn show(&mut self, now: Instant) {
        let Screen::Live(live) = &mut self.screen else { return };
        let by_host = if self.to_do > 0 {
            grouped(self.planned.iter().map(|(addr, change)| (&change.host, (addr, change))))
        } else {
            Vec::new()
        };
        let mut rows = BTreeMap::new();
        for (host, changes) in by_host {
            let running = changes.iter().filter_map(|(addr, _)| self.running.get(*addr));
            let text = match running.min_by_key(|running| running.since) {
                Some(running) => running.describe(now),
                None if host.is_empty() => continue,
                None if changes.iter().all(|(_, change)| change.is_done) => "done".to_owned(),
                None => "waiting".to_owned(),
            };
            let name = if host.is_empty() { "all hosts" } else { host };
            rows.insert(host.clone(), clean(&format!("  {name}: {text}")).into_owned());
        }
        rows.extend(self.hosts.iter().map(|(host, (_, row, _))| (host.to_string(), row.clone())));
        let total = match self.to_do {
            0 => String::new(),
            to_do => format!("  {} of {to_do} changes done", self.finished),
        };
        live.show(&rows.into_iter().collect::<Vec<_>>(), total);
    }

    fn host_step(&mut self, host: Option<Host>, row: String, now: Instant) {
        if !self.screen.is_live() || self.options.detail == Detail::Full || host.is_none() {
            self.screen.line(&row);
        }
        // The steps before and after the changes of a plan run one at a time.
        if self.to_do > 0 {
            self.hosts.clear();
        }
        if let Some(host) = host {
            self.hosts.insert(host, (Meter::default(), row, now));
        }
    }

    fn step(&mut self, addr: &InstanceAddr, text: &str, op: String) {
        if self.options.detail == Detail::Full {
            self.screen.line(&format!("  {text}"));
        }
        if let Some(running) = self.running.get_mut(addr) {
            running.step = Some(op);
            running.why = None;
        }
    }

    fn host_working(&mut self, host: Host, activity: &Activity, now: Instant) {
        let first = || (Meter::default(), String::new(), now);
        let (meter, row, reported) = self.hosts.entry(host.clone()).or_insert_with(first);
        let text = format!("  {host}: {}", meter.describe(activity, now, self.screen.is_live()));
        *row = clean(&text).into_owned();
        if !self.screen.is_live() && now.saturating_duration_since(*reported) >= REPORT_INTERVAL {
            *reported = now;
            self.screen.line(row);
        }
    }

    fn waiting(&mut self, addr: &InstanceAddr, why: String) {
        if let Some(running) = self.running.get_mut(addr) {
            running.why = Some(why);
        }
    }

    /// Names the hosts that a plan is waiting for. An apply reports on its changes instead.
    fn report_reading(&mut self, now: Instant) {
        let Some((since, reported)) = self.reading else { return };
        let is_due = now.saturating_duration_since(reported) >= REPORT_INTERVAL;
        if !is_due || self.to_do > 0 || self.unanswered.is_empty() {
            return;
        }
        self.reading = Some((since, now));
        let elapsed = seconds(now.saturating_duration_since(since));
        let names = some_of(&self.unanswered);
        let text = format!("Still reading... [{elapsed} elapsed]: waiting for {names}");
        self.screen.line(&clean(&text));
    }

    fn tick(&mut self, now: Instant) {
        self.report_reading(now);
        if self.screen.is_live() {
            return self.show(now);
        }
        let mut lines = Vec::new();
        for (addr, running) in &mut self.running {
            if now.saturating_duration_since(running.reported) < REPORT_INTERVAL {
                continue;
            }
            running.reported = now;
            let doing = participle(running.action).to_lowercase();
            let elapsed = seconds(now.saturating_duration_since(running.since));
            let why = running.why.as_ref().or(running.step.as_ref());
            let why = why.map(|why| format!(": {why}")).unwrap_or_default();
            lines.push(format!("{addr}: Still {doing}... [{elapsed} elapsed]{why}"));
        }
        lines.iter().for_each(|text| self.line(&clean(text)));
    }
}

impl Running {
    /// `[3s] sign certificate`
    fn describe(&self, now: Instant) -> String {
        let elapsed = seconds(now.saturating_duration_since(self.since));
        let doing = self.why.as_deref().or(self.step.as_deref()).unwrap_or(participle(self.action));
        format!("[{elapsed}] {doing}")
    }
}

fn paint(options: ViewOptions, text: impl std::fmt::Display) -> String {
    Page::new(&mut std::io::sink(), options).paint(Tone::Bold, text)
}
