//! `systemd_service`: starts, stops and enables a unit, and restarts or reloads it when its inputs
//! change.
//!
//! ```hcl
//! resource "systemd_service" "crio" {
//!   host       = data.host.infra0
//!   name       = "crio.service"
//!   restart_on = { configuration = host_file.crio.sha256 }
//! }
//! ```
//!
//! The unit file comes from a package or a `host_file`. Destroy restores the unit's original state,
//! unless `stop_on_destroy` is set.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen, WaitStatus,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step, UnitReply, UnitVerb};
use serde::{Deserialize, Serialize};

use super::{files, place, steps};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, Names, attributes};
use crate::rules::no_unit;
use crate::{attrs, import_id};

/// The wait for a unit to become active. It exceeds systemd's default start timeout of 90 s.
const ACTIVE_WITHIN: Duration = Duration::from_secs(100);
/// The timeout of a job, long enough to save and upload a large snapshot.
const JOB_TIMEOUT: Duration = Duration::from_secs(3600);
/// The states of a unit that can be neither enabled nor disabled (`systemctl(1)`, `is-enabled`).
const NOT_INSTALLABLE: [&str; 3] = ["static", "generated", "transient"];
/// How [`describe`] ends the state of a unit whose files systemd has yet to load.
const NEEDS_RELOAD: &str = ", needs daemon-reload";

attributes! {
    /// The observed or desired state of a unit.
    struct Unit {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The name of the unit, such as `crio.service`.
        required name: String [validated_by(no_unit).replaces()],
        /// If true, the unit starts when the host boots.
        optional enabled: bool = true,
        /// If true, the unit is running.
        optional running: bool = true,
        /// If true, the unit is a job (`Type=oneshot`). `apply` runs it to completion when the
        /// object is created or `restart_on` changes, and fails if the job fails.
        optional oneshot: Option<bool> = None,
        /// Values that restart the unit when they change, such as the digest of its configuration
        /// file.
        optional restart_on: Given<BTreeMap<String, String>> [may_be_sensitive()] = BTreeMap::new(),
        /// Values that reload the unit when they change. With any, only `restart_on` restarts it: a
        /// change of its own files reloads it too.
        optional reload_on: Given<Option<BTreeMap<String, String>>> = None,
        /// If true, destroy stops and disables the unit even if it was running before Quorate
        /// managed it. Set it if the unit's file is deleted together with this object.
        optional stop_on_destroy: Option<bool> = None,
        /// True if systemd has loaded the current version of the unit's files.
        computed loaded: Option<bool>,
        /// True if the unit was enabled before Quorate managed it.
        computed was_enabled: Option<bool> [bookkeeping()],
        /// True if the unit was running before Quorate managed it.
        computed was_running: Option<bool> [bookkeeping()],
    }
}

/// The resource type `systemd_service`.
#[derive(Debug)]
pub struct SystemdService;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "Controls whether a systemd unit on a host is enabled and running.";
    Schema::new("systemd_service", 0, doc, Unit::schema())
});

impl Resource for SystemdService {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let reload_on = Names::<Unit>::reload_on;
        if Unit::of(config).oneshot() == Some(true) && !attrs::is_empty(config, reload_on) {
            let detail = "A job cannot be reloaded. Use `restart_on`.".to_owned();
            return vec![attrs::invalid(reload_on, detail)];
        }
        Vec::new()
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let name = Unit::read(config)?.name;
        if id != name {
            let detail = format!("The ID {id:?} does not match the configured unit.");
            return Err(import_id::refused(detail, format!("Use the ID {name:?}.")));
        }
        Ok(attrs::with(config, [Unit::was_enabled(true), Unit::was_running(true)]))
    }

    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        self.import(&Unit::of(config).name().unwrap_or_default(), config).map(Some)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let unit = Unit::read(attrs).ok().filter(|unit| !unit.host.is_dir());
        unit.map(|unit| ask(&unit.host, &unit.name)).into_iter().collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let unit = match replies.first() {
            Some(Reply::Unit(unit)) => unit,
            None if files::is_on_directory_host(attrs) => return Seen::Present(attrs.clone()),
            _ => return Seen::Absent,
        };
        let loaded = Unit::loaded(!unit.needs_reload);
        let known = Unit::read(attrs).ok();
        let enabled = match &known {
            Some(known) if NOT_INSTALLABLE.contains(&&*unit.enabled) => known.enabled,
            _ => is_enabled(unit),
        };
        // A job is inactive between runs, which is not drift.
        let job = known.filter(Unit::is_job);
        let running = job.map_or(is_running(unit), |job| job.running);
        let found = [Unit::enabled(enabled), Unit::running(running), loaded];
        Seen::Present(attrs::with(attrs, found))
    }

    /// See `as_loaded`.
    fn expected(&self, stored: Value) -> Value {
        attrs::with(&stored, [Unit::loaded(true)])
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let wanted = Unit::read(request.proposed)?;
        let seen = request.prior.or(request.found).map(Unit::read).transpose()?;
        // What the unit was like before Quorate managed it. An interrupted run may have changed it.
        let was = |recorded: Option<bool>, found: fn(&Unit) -> bool| {
            if request.prior.is_some() {
                return recorded.unwrap_or(false);
            }
            !request.in_flight && seen.as_ref().is_some_and(found)
        };
        let after = [
            Unit::loaded(true),
            Unit::was_enabled(was(wanted.was_enabled, |unit| unit.enabled)),
            Unit::was_running(was(wanted.was_running, |unit| unit.running)),
        ];
        let after = attrs::with(request.proposed, after);
        if wanted.host.is_dir() {
            return Ok(Planned::new(after, Vec::new()));
        }
        let prior = if request.prior.is_some() { seen.as_ref() } else { None };
        let refresh = wanted.refresh(prior, request.in_flight);
        let replace = place::moved(request.prior, &after);
        Ok(Planned { replace, ..Planned::new(after, wanted.steps(seen.as_ref(), refresh)) })
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let known = Unit::read(request.prior).ok().filter(|unit| !unit.host.is_dir());
        let Some(known) = known else { return Vec::new() };
        let is_restored = known.stop_on_destroy != Some(true);
        let stays_running = is_restored && known.was_running == Some(true);
        let stays_enabled = is_restored && known.was_enabled == Some(true);
        let verbs = [
            (known.running && !stays_running).then_some(UnitVerb::Stop),
            (known.enabled && !stays_enabled).then_some(UnitVerb::Disable),
        ];
        verbs.into_iter().flatten().map(|verb| unit(&known.host, &known.name, verb)).collect()
    }
}

/// The condition of [`until_active`].
#[derive(Serialize, Deserialize)]
pub(crate) struct UnitActive;

/// Evaluates [`UnitActive`].
pub(crate) fn wait_status(replies: &[Reply]) -> WaitStatus {
    match replies.first() {
        Some(Reply::Unit(unit)) if unit.active == "active" => WaitStatus::Met,
        Some(Reply::Unit(unit)) if unit.active == "failed" => {
            WaitStatus::Failed("the unit failed; check `journalctl -u` on the host".to_owned())
        }
        // After a line break, a host's words would look like Quorate's own.
        Some(Reply::Unit(unit)) => {
            WaitStatus::Pending(format!("the unit is {}", unit.active.escape_debug()))
        }
        _ => WaitStatus::Failed("there is no such unit".to_owned()),
    }
}

/// How a running unit gets its changed inputs.
#[derive(Clone, Copy, PartialEq)]
enum Refresh {
    Restart,
    Reload,
}

impl Unit {
    fn is_job(&self) -> bool {
        self.oneshot == Some(true)
    }

    /// Returns `None` if the unit has its inputs already.
    fn refresh(&self, prior: Option<&Unit>, is_interrupted: bool) -> Option<Refresh> {
        let restart_on = &self.restart_on.known;
        let has_restart_inputs = restart_on.as_ref().is_none_or(|inputs| !inputs.is_empty());
        let needs_restart = match prior {
            Some(prior) => prior.restart_on.known != *restart_on,
            None => self.is_job() || has_restart_inputs,
        };
        if needs_restart || (is_interrupted && has_restart_inputs) {
            return Some(Refresh::Restart);
        }
        let is_stale = is_interrupted || prior.is_some_and(|prior| prior.loaded != Some(true));
        if self.reload_on.known == Some(None) {
            return is_stale.then_some(Refresh::Restart);
        }
        let has_changed = prior.is_none_or(|prior| prior.reload_on.known != self.reload_on.known);
        (is_stale || has_changed).then_some(Refresh::Reload)
    }

    /// Returns the steps that bring the unit into the desired state.
    fn steps(&self, seen: Option<&Unit>, refresh: Option<Refresh>) -> Vec<Step> {
        let restarts = refresh == Some(Refresh::Restart);
        let was = |is: fn(&Unit) -> bool| seen.is_some_and(is);
        let mut verbs = Vec::new();
        // A static unit counts as enabled, but its new files may have an `[Install]` section.
        let may_become_installable = self.enabled && refresh.is_some();
        if was(|unit| unit.enabled) != self.enabled || may_become_installable {
            verbs.push(if self.enabled { UnitVerb::Enable } else { UnitVerb::Disable });
        }
        match (was(|unit| unit.running), self.running) {
            (true, false) => verbs.push(UnitVerb::Stop),
            (_, true) if self.is_job() => {}
            (_, true) if restarts => verbs.push(UnitVerb::Restart),
            // Only an active unit can be reloaded, and systemd may have started one since the plan.
            (_, true) if refresh.is_some() && seen.is_some() => {
                verbs.extend([UnitVerb::Start, UnitVerb::Reload]);
            }
            (false, true) => verbs.push(UnitVerb::Start),
            _ => {}
        }
        let runs_job = self.is_job() && self.running && restarts;
        if verbs.is_empty() && !runs_job && was(|unit| unit.loaded == Some(true)) {
            return Vec::new();
        }
        let mut steps = vec![Step::on(&self.host, Op::DaemonReload)];
        steps.extend(verbs.into_iter().map(|verb| unit(&self.host, &self.name, verb)));
        if runs_job {
            steps.push(steps::run(&self.host, &["systemctl", "restart", &self.name], JOB_TIMEOUT));
        } else if self.running && !self.is_job() {
            steps.push(until_active(&self.host, &self.name));
        }
        steps
    }
}

/// Waits until a unit is active.
pub(super) fn until_active(host: &Host, name: &str) -> Step {
    let what = format!("{name} is active");
    steps::wait(host, UnitActive, &what, vec![ask(host, name)], ACTIVE_WITHIN)
}

pub(super) fn is_enabled(unit: &UnitReply) -> bool {
    !["disabled", "masked", "bad", ""].contains(&&*unit.enabled)
}

pub(super) fn is_running(unit: &UnitReply) -> bool {
    ["active", "activating", "reloading"].contains(&&*unit.active)
}

/// Queries the state of a unit.
pub fn ask(host: &Host, name: &str) -> Ask {
    steps::ask(host, Query::Unit { name: name.to_owned() })
}

/// Returns a step that runs `systemctl VERB NAME`.
pub fn unit(host: &Host, name: &str, verb: UnitVerb) -> Step {
    Step::on(host, Op::Unit { name: name.to_owned(), verb })
}

/// Describes a unit's state, such as `active, enabled`.
pub(crate) fn describe(reply: &Reply) -> String {
    match reply {
        Reply::Unit(UnitReply { active, enabled, needs_reload, .. }) => {
            let reload = if *needs_reload { NEEDS_RELOAD } else { "" };
            format!("{}, {}{reload}", active.escape_debug(), enabled.escape_debug())
        }
        _ => "there is no such unit".to_owned(),
    }
}

/// Returns what an offline plan expects of a unit that the state has this description of. Any
/// program can reload systemd, so a pending reload says nothing about a later time.
pub(crate) fn as_loaded(description: String) -> String {
    description.trim_end_matches(NEEDS_RELOAD).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{PlanCase, but, host_value, lines, plan, propose};

    fn config() -> Value {
        Value::object([
            ("host", host_value("infra0")),
            ("name", "crio.service".into()),
            ("restart_on", Value::object([("file", "1".into())])),
        ])
    }

    fn seen(object: &Value, active: &str, enabled: &str, needs_reload: bool) -> Value {
        let active = active.to_owned();
        let enabled = enabled.to_owned();
        let unit =
            UnitReply { active, enabled, needs_reload, files: Vec::new(), overrides: Vec::new() };
        match SystemdService.seen(object, &[Reply::Unit(unit)]) {
            Seen::Present(object) => object,
            Seen::Absent => panic!("absent"),
        }
    }

    const RELOAD: &str = "systemctl daemon-reload";
    const RESTART: &str = "systemctl restart crio.service";
    const ACTIVE: &str = "wait until crio.service is active (at most 100 s)";

    #[test]
    fn unit_is_started_and_restarts_when_inputs_change() {
        let resource = SystemdService;
        let steps = |config: &Value, prior: Option<&Value>| {
            lines(&plan(&resource, config, prior).unwrap().steps)
        };
        let enable = "systemctl enable crio.service";
        assert_eq!(steps(&config(), None), [RELOAD, enable, RESTART, ACTIVE]);
        let made = plan(&resource, &config(), None).unwrap().after;
        assert_eq!(seen(&made, "active", "enabled", false), made);
        assert_eq!(steps(&config(), Some(&made)), [""; 0]);

        let other = but(&config(), [("restart_on", Value::object([("file", "2".into())]))]);
        assert_eq!(steps(&other, Some(&made)), [RELOAD, enable, RESTART, ACTIVE]);
        let stopped = seen(&made, "inactive", "enabled", false);
        assert_eq!(
            steps(&config(), Some(&stopped)),
            [RELOAD, "systemctl start crio.service", ACTIVE]
        );
        let stale = seen(&made, "active", "enabled", true);
        assert_eq!(steps(&config(), Some(&stale)), [RELOAD, enable, RESTART, ACTIVE]);
        let off = but(&config(), [("running", false.into()), ("enabled", false.into())]);
        let stop = ["disable", "stop"].map(|verb| format!("systemctl {verb} crio.service"));
        assert_eq!(steps(&off, Some(&made))[1..], stop);
    }

    #[test]
    fn unit_with_reload_on_is_never_restarted_for_its_files() {
        let with = |value: &str| {
            let reload_on = Value::object([("file", value.into())]);
            but(&config(), [("restart_on", Value::NULL), ("reload_on", reload_on)])
        };
        let verbs = |config: &Value, prior| {
            let steps = plan(&SystemdService, config, prior).unwrap().steps.into_iter();
            Vec::from_iter(steps.filter_map(|step| match step.op {
                Op::Unit { verb, .. } => Some(verb.as_str()),
                _ => None,
            }))
        };
        assert_eq!(verbs(&with("1"), None), ["enable", "start"]);
        let made = plan(&SystemdService, &with("1"), None).unwrap().after;
        assert_eq!(verbs(&with("1"), Some(&made)), [""; 0]);
        assert_eq!(verbs(&with("2"), Some(&made)), ["enable", "start", "reload"]);
        let stale = seen(&made, "active", "enabled", true);
        assert_eq!(verbs(&with("1"), Some(&stale)), ["enable", "start", "reload"]);
        assert_eq!(SystemdService.check(&but(&with("1"), [("oneshot", true.into())])).len(), 1);
    }

    #[test]
    fn static_unit_converges_whether_it_is_enabled_or_not() {
        for enabled in [true, false] {
            let config = but(&config(), [("enabled", enabled.into())]);
            let created = plan(&SystemdService, &config, None).unwrap().after;
            assert_eq!(seen(&created, "active", "static", false), created);
        }
    }

    #[test]
    fn oneshot_unit_runs_on_creation_and_when_inputs_change() {
        let job = but(&config(), [("oneshot", true.into())]);
        let steps = |config, prior| lines(&plan(&SystemdService, config, prior).unwrap().steps);
        let created = plan(&SystemdService, &job, None).unwrap().after;
        assert!(steps(&job, None).last().unwrap().contains(RESTART));
        for state in ["inactive", "activating", "failed"] {
            assert_eq!(seen(&created, state, "static", false), created);
        }
        assert_eq!(steps(&job, Some(&created)), [""; 0]);
        let changed = but(&job, [("restart_on", Value::object([("file", "2".into())]))]);
        assert!(steps(&changed, Some(&created)).last().unwrap().contains(RESTART));
    }

    #[test]
    fn destroy_restores_original_unit_state() {
        let resource = SystemdService;
        let config = config();
        let proposed = propose(resource.schema(), &config, None);
        for (active, enabled, undone) in [
            (
                "inactive",
                "disabled",
                &["systemctl stop crio.service", "systemctl disable crio.service"][..],
            ),
            ("inactive", "enabled", &["systemctl stop crio.service"]),
            ("active", "static", &[]),
        ] {
            let found = seen(&proposed, active, enabled, false);
            let case = PlanCase::of(&config).proposed(&proposed).found(&found);
            let made = resource.plan(&case.request()).unwrap().after;
            let steps = resource.destroy(&DestroyRequest::of(&made));
            assert_eq!(lines(&steps), undone, "{active} {enabled}");
        }
        let name = resource.schema().attr("name").unwrap();
        assert!(name.validation_error(&"crio".into()).is_some());
    }
}
