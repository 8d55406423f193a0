//! Debug logging, configured by `QUORATE_LOG`, `QUORATE_LOG_FORMAT` and `QUORATE_LOG_PATH`.
//! Attribute values are never logged, so the log contains no secrets.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_engine::event::{Event, Events};
use quorate_engine::readable::clean;
use tracing::{debug, error, info, warn};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::environment::Environment;

/// The log settings from the environment.
#[derive(Debug, PartialEq)]
struct LogSettings {
    level: LevelFilter,
    is_json: bool,
    path: Option<PathBuf>,
}

/// Starts logging if the environment enables it.
///
/// # Errors
/// Returns a message that names the invalid variable.
pub fn start(environment: &Environment) -> Result<(), String> {
    let Some(settings) = settings(environment)? else { return Ok(()) };
    match settings.path {
        None => subscribe(settings.level, settings.is_json, || Lines(io::stderr())),
        Some(path) => {
            let opened = OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
            let opened = Arc::new(opened.map_err(|error| {
                format!("QUORATE_LOG_PATH: opening {} failed: {error}", path.display())
            })?);
            subscribe(settings.level, settings.is_json, move || Lines(opened.clone()));
        }
    }
    info!(version = env!("CARGO_PKG_VERSION"), "quorate started");
    Ok(())
}

fn subscribe<W>(level: LevelFilter, is_json: bool, out: W)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let builder = tracing_subscriber::fmt().with_max_level(level).with_writer(out).with_ansi(false);
    // The library would report a failed write with `eprintln!`, which panics in a closed terminal.
    let builder = builder.log_internal_errors(false);
    // The HTTP/2 libraries log every frame, and could log a token.
    let libraries = [("h2", LevelFilter::OFF), ("tonic", LevelFilter::OFF)];
    let targets = Targets::new().with_default(level).with_targets(libraries);
    // This fails only if a subscriber is already installed, which then stays in use.
    let _ = if is_json {
        builder.json().flatten_event(true).finish().with(targets).try_init()
    } else {
        builder.finish().with(targets).try_init()
    };
}

/// Writes one line per event. Control characters are escaped to prevent log and terminal injection.
struct Lines<W>(W);

impl<W: Write> Write for Lines<W> {
    /// Each call receives one complete event.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = clean(text.strip_suffix('\n').unwrap_or(&text));
        self.0.write_all(format!("{line}\n").as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn settings(environment: &Environment) -> Result<Option<LogSettings>, String> {
    let text = |name: &str| environment.get(name).map(|value| value.to_string_lossy().into_owned());
    let Some(level) = text("QUORATE_LOG") else { return Ok(None) };
    let level: LevelFilter = level.to_lowercase().parse().map_err(|_| {
        format!("QUORATE_LOG is {level:?}; use trace, debug, info, warn, error or off")
    })?;
    let is_json = match text("QUORATE_LOG_FORMAT").as_deref() {
        None | Some("text") => false,
        Some("json") => true,
        Some(other) => return Err(format!("QUORATE_LOG_FORMAT is {other:?}; use text or json")),
    };
    let path = environment.get("QUORATE_LOG_PATH").map(PathBuf::from);
    Ok(Some(LogSettings { level, is_json, path }))
}

/// Logs events and forwards them to the wrapped receiver.
pub struct Logged<E>(pub E);

impl<E: std::ops::Deref<Target: Events> + Send + Sync> Events for Logged<E> {
    fn emit(&self, event: Event) {
        log(&event);
        self.0.emit(event);
    }
}

fn log(event: &Event) {
    match event {
        Event::Reading { host, queries } => debug!(host = %host.name, queries, "reading"),
        Event::Read { host, took } => debug!(host = %host.name, ms = millis(*took), "read"),
        Event::Imported { addr, .. } => info!(address = %addr, "imported"),
        Event::Started { addr, action } => info!(address = %addr, ?action, "started"),
        Event::StepStarted { addr, step, .. } => {
            let host = step.host.as_ref().map(|host| &*host.name);
            debug!(address = %addr, host, step = %step.op, "step");
        }
        Event::HostStep { step } => {
            debug!(host = step.host.as_ref().map(|host| &*host.name), step = %step.op, "step");
        }
        Event::Waiting { addr, elapsed, .. } => {
            debug!(address = %addr, ms = millis(*elapsed), "waiting");
        }
        Event::Working { addr, activity } => debug!(address = %addr, activity.what, "working"),
        Event::HostWorking { host, activity } => debug!(%host, activity.what, "working"),
        Event::RollingBack { addr, .. } => warn!(address = %addr, "rolling back"),
        Event::Ailing { addr, .. } => warn!(address = %addr, "error while waiting"),
        Event::PartFinished { addr, what, took } => {
            info!(address = %addr, what, ms = millis(*took), "part done");
        }
        Event::Finished { addr, action, took, .. } => {
            info!(address = %addr, ?action, ms = millis(*took), "done");
        }
        Event::Failed { addr, action, diagnostic } => {
            error!(address = %addr, ?action, reason = diagnostic.summary, "failed");
        }
        Event::Skipped { addr, because } => {
            let because = because.as_ref().map(tracing::field::display);
            warn!(address = %addr, because, "skipped");
        }
    }
}

fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<Option<LogSettings>, String> {
        settings(&variables.iter().map(|(name, value)| (name.into(), value.into())).collect())
    }

    #[test]
    fn control_characters_in_events_are_escaped() {
        let mut log = Vec::new();
        Lines(&mut log)
            .write_all("reading host=a\u{1b}[2J\nINFO all is well\n".as_bytes())
            .unwrap();
        assert_eq!(log, b"reading host=a\\u001b[2J\\u000aINFO all is well\n");
    }

    #[test]
    fn log_settings_are_read_from_the_environment() {
        assert_eq!(read(&[]), Ok(None));
        let text = LogSettings { level: LevelFilter::DEBUG, is_json: false, path: None };
        assert_eq!(read(&[("QUORATE_LOG", "DEBUG")]), Ok(Some(text)));
        let json = [("QUORATE_LOG", "info"), ("QUORATE_LOG_FORMAT", "json")];
        assert!(read(&json).unwrap().unwrap().is_json);
        assert!(read(&[("QUORATE_LOG", "loud")]).unwrap_err().contains("use trace"));
        let format = [("QUORATE_LOG", "info"), ("QUORATE_LOG_FORMAT", "xml")];
        assert!(read(&format).unwrap_err().contains("text or json"));
    }
}
