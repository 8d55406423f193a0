//! Preflight checks on the facts in `data.host`.
//!
//! All problems of a host are reported together, before the first step. They are errors for a new
//! object, and warnings for a running one, which might not survive a restart. Unknown facts never
//! cause a problem, because directory hosts have no facts.

use std::net::SocketAddr;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use super::data::Inputs;
use super::facts::{Facts, Listener};

/// The problems that keep a host from running a component, each with its remediation.
pub struct Readiness {
    host: String,
    purpose: &'static str,
    pub problems: Vec<String>,
}

impl Readiness {
    /// Collects the problems that keep `host` from running what `purpose` names.
    pub fn new(host: String, purpose: &'static str, problems: Vec<String>) -> Readiness {
        Readiness { host, purpose, problems }
    }

    /// Returns a warning if there are problems and the object already exists.
    ///
    /// # Errors
    /// Fails if there are problems and the object is new.
    pub fn judge(self, prior: Option<&Value>) -> Result<Option<Diagnostic>, Refusal> {
        let Readiness { host, purpose, problems } = self;
        let rows: String = problems.iter().map(|problem| format!("\n  - {problem}")).collect();
        match prior {
            _ if problems.is_empty() => Ok(None),
            None => {
                let detail = format!("{host} is not ready to run {purpose}:{rows}");
                let help = "Nothing was changed. Fix these problems and plan again.";
                Err(Diagnostic::error("Host not ready", detail).help(help).into())
            }
            Some(_) => {
                let detail = format!("{host} might fail to restart {purpose}:{rows}");
                Ok(Some(Diagnostic::warning("Host not ready", detail)))
            }
        }
    }
}

/// Describes the port conflict if a process outside `own_unit` already listens on `wanted`.
pub(crate) fn port_conflict(
    facts: &Facts,
    wanted: SocketAddr,
    own_unit: Option<&str>,
) -> Option<String> {
    let conflicts = |address: SocketAddr| {
        let any = address.ip().is_unspecified() || wanted.ip().is_unspecified();
        address.port() == wanted.port() && (any || address.ip() == wanted.ip())
    };
    let mut listeners = facts.readiness.as_ref()?.listeners.iter().flatten();
    let is_own = |listener: &Listener| own_unit.is_some() && listener.unit.as_deref() == own_unit;
    let (_, Listener { process, unit }) = listeners
        .find(|(address, listener)| address.parse().is_ok_and(conflicts) && !is_own(listener))?;
    let who = unit.as_ref().map_or_else(|| process.clone(), |unit| format!("{process}, {unit}"));
    let remediation = match process.as_str() {
        "etcd" => help!(
            "an etcd member that is not in this state is running there. If its state is lost, run \
             `{}`. To adopt its cluster, run `{}` in an empty directory. Stop it only if it has \
             been removed from its cluster, or if a package started it automatically and nothing \
             uses it",
            Quorate::StateRecover,
            Quorate::Adopt.with("HOST")
        )
        .plain(),
        _ => "stop that process if it is not needed, or choose another port".to_owned(),
    };
    Some(format!("port {} is in use by {who}: {remediation}", wanted.port()))
}

/// Runs `check` on the facts of an object's host.
pub(crate) fn of(
    config: &Value,
    purpose: &'static str,
    check: impl Fn(&Facts) -> Vec<String>,
) -> Readiness {
    let name = config.attr("host").and_then(|host| Inputs::of(host).name());
    let problems = Facts::about(config).map_or_else(Vec::new, |facts| check(&facts));
    Readiness { host: name.unwrap_or_else(|| "The host".to_owned()), purpose, problems }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::attrs;

    /// Returns an object on a ready host, with `changes` applied to the host's facts.
    pub(crate) fn host(changes: &[(&'static str, Value)]) -> Value {
        let runtime = [("name", "containerd".into()), ("cgroup_driver", "cgroupfs".into())];
        let host = Value::object([
            ("name", "infra0".into()),
            ("hostname", "h1".into()),
            ("addresses", crate::testing::list(["10.0.0.6"])),
            ("kubelet_version", "1.29.4".into()),
            ("container_runtime", Value::object(runtime)),
            ("clock_offset_ms", 1000.into()),
        ]);
        Value::object([("host", attrs::with(&host, changes.iter().cloned()))])
    }

    pub(crate) fn readiness(name: &'static str, value: Value) -> (&'static str, Value) {
        ("readiness", Value::object([(name, value)]))
    }

    pub(crate) fn listener(address: &'static str) -> (&'static str, Value) {
        readiness(
            "listeners",
            Value::object([(address, Value::object([("process", "socat".into())]))]),
        )
    }

    #[test]
    fn problems_are_errors_only_for_new_objects() {
        let there = host(&[]);
        let judge = |prior| {
            let problems = vec!["swap is on".to_owned()];
            Readiness { host: "infra0".to_owned(), purpose: "kubelet", problems }.judge(prior)
        };
        assert!(judge(None).is_err());
        assert!(judge(Some(&there)).unwrap().is_some());
    }
}
