//! Shows the progress of refresh and apply, and the final summary.

mod screen;
mod summary;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_engine::activity::Activity;
use quorate_engine::addr::InstanceAddr;
use quorate_engine::event::{Event, Events};
use quorate_engine::plan::Action;
use quorate_engine::world::Host;
use unicode_width::UnicodeWidthStr as _;

use super::event::{sentence, words};
use super::meter::Meter;
use super::page::{Page, Tone, ViewOptions};
use crate::text::{clean, seconds};

pub(super) use screen::row;
use screen::{Live, Screen};
pub use summary::{Command, headline, write_summary};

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
    announced: BTreeSet<Host>,
    /// The long steps outside any object, each with its row and the time of its last line.
    hosts: BTreeMap<Host, (Meter, String, Instant)>,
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

    /// Shows running operations at the bottom of the terminal and finished ones above them.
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
            announced: BTreeSet::new(),
            hosts: BTreeMap::new(),
        }))
    }

    /// Sets the total number of objects and starts the timer.
    pub fn expect(&self, objects: usize, now: Instant) {
        let mut inner = self.lock();
        (inner.to_do, inner.since) = (objects, Some(now));
    }

    /// Clears the live rows. Call this before writing other output.
    pub fn end(&self) {
        let mut inner = self.lock();
        inner.running.clear();
        inner.hosts.clear();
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
                if self.announced.insert(host) {
                    self.screen.line(&text);
                }
            }
            Event::Read { .. } => {}
            Event::Imported { .. } | Event::RollingBack { .. } => self.line(&text),
            Event::Started { addr, action } => {
                if !self.screen.is_live() {
                    self.line(&text);
                }
                let (step, why, meter) = Default::default();
                let running = Running { action, since: now, reported: now, step, why, meter };
                self.running.insert(addr, running);
            }
            Event::StepStarted { addr, .. } => self.step(&addr, text),
            Event::HostStep { step } => {
                self.hosts.retain(|host, _| step.host.as_ref() != Some(host));
                self.screen.line(&format!("  {text}"));
            }
            Event::HostWorking { host, activity } => self.host_working(host, &activity, now),
            Event::Working { addr, activity } => {
                if let Some(running) = self.running.get_mut(&addr) {
                    let text = running.meter.describe(&activity, now, self.screen.is_live());
                    (running.step, running.why) = (Some(text), None);
                }
            }
            Event::Waiting { addr, why, .. } => self.waiting(&addr, why),
            Event::Ailing { addr, why } => {
                self.line(&text);
                self.waiting(&addr, why);
            }
            Event::Finished { addr, .. } | Event::Failed { addr, .. } => {
                self.running.remove(&addr);
                self.finished += 1;
                self.line(&text);
            }
            Event::Skipped { .. } => self.finished += 1,
        }
        self.show(now);
    }

    fn line(&mut self, text: &str) {
        self.screen.line(&paint(self.options, text));
    }

    /// Updates the live rows: each running operation, its current step, and the totals.
    fn show(&mut self, now: Instant) {
        let Screen::Live(live) = &mut self.screen else { return };
        let row = |(addr, running): (&InstanceAddr, &Running)| {
            (addr.to_string(), running.row(addr, now, self.options))
        };
        let mut rows: Vec<_> = self.running.iter().map(row).collect();
        let left = self.to_do.saturating_sub(self.finished + rows.len());
        let sentence = match (self.to_do, rows.len()) {
            (0, _) => String::new(),
            (all, running) => {
                format!("  {} of {all} done, {running} running, {left} pending", self.finished)
            }
        };
        rows.extend(self.hosts.iter().map(|(host, (_, row, _))| (host.to_string(), row.clone())));
        live.show(&rows, sentence);
    }

    fn step(&mut self, addr: &InstanceAddr, text: String) {
        if !self.screen.is_live() {
            self.screen.line(&format!("  {text}"));
        }
        if let Some(running) = self.running.get_mut(addr) {
            (running.step, running.why) = (Some(text), None);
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

    fn tick(&mut self, now: Instant) {
        if self.screen.is_live() {
            return self.show(now);
        }
        let mut lines = Vec::new();
        for (addr, running) in &mut self.running {
            if now.saturating_duration_since(running.reported) < REPORT_INTERVAL {
                continue;
            }
            running.reported = now;
            let doing = words(running.action).0.to_lowercase();
            let elapsed = seconds(now.saturating_duration_since(running.since));
            let why = running.why.as_ref().or(running.step.as_ref());
            let why = why.map(|why| format!(": {why}")).unwrap_or_default();
            lines.push(format!("{addr}: Still {doing}... [{elapsed} elapsed]{why}"));
        }
        lines.iter().for_each(|text| self.line(&clean(text)));
    }
}

impl Running {
    /// `module.etcd.pki_ca.this: creating [3s] sign certificate`
    fn row(&self, addr: &InstanceAddr, now: Instant, options: ViewOptions) -> String {
        let elapsed = seconds(now.saturating_duration_since(self.since));
        let doing = words(self.action).0.to_lowercase();
        let now = self.why.as_ref().map(|why| format!("waiting: {why}"));
        let now = now.or_else(|| self.step.clone()).unwrap_or_default();
        let now = clean(&now);
        let around = format!("  : {doing} [{elapsed}] {now}").width();
        let name = shortened(&addr.to_string(), options.width.saturating_sub(around));
        format!("  {}: {doing} [{elapsed}] {now}", paint(options, clean(&name)))
    }
}

/// The minimum width of a shortened address.
const NARROW: usize = 24;

/// Shortens an address to `columns` so that the current step still fits in the row. Keeps the end,
/// because the key distinguishes instances.
fn shortened(addr: &str, columns: usize) -> String {
    let columns = columns.max(NARROW);
    // Drop module prefixes first: they are the least informative part.
    let mut addr = addr;
    while addr.chars().count() > columns
        && let Some((_, rest)) = addr.strip_prefix("module.").and_then(|rest| rest.split_once('.'))
    {
        addr = rest;
    }
    let chars: Vec<char> = addr.chars().collect();
    if chars.len() <= columns {
        return addr.to_owned();
    }
    let (head, tail) = (columns / 4, columns - columns / 4 - 1);
    let (head, tail) = (&chars[..head], &chars[chars.len() - tail..]);
    head.iter().chain(['…'].iter()).chain(tail).collect()
}

fn paint(options: ViewOptions, text: impl std::fmt::Display) -> String {
    Page::new(&mut std::io::sink(), options).paint(Tone::Bold, text)
}
