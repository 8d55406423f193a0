//! `kubelet_dropin`: the systemd drop-in and configuration file that make the kubelet run etcd's
//! static pod.
//!
//! ```hcl
//! resource "kubelet_dropin" "etcd" {
//!   host = data.host.infra0
//! }
//! ```
//!
//! Most changes leave etcd running. Those that make the kubelet replace its pods are planned as
//! restarts of the members. The kubelet takes several seconds to become healthy. This resource
//! depends only on the host, so that wait overlaps with issuing certificates.

use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen, WaitStatus,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Host, Op, Query, Reply, Step, UnitVerb};
use serde::{Deserialize, Serialize};

use super::inputs::{self, Inputs, invalid_driver, version_mismatch};
use super::{failure_log, readiness};
use crate::attrs::typed::{Given, Names};
use crate::host::facts::Facts;
use crate::host::files::{self, WantedFile, plan_files};
use crate::host::keep_existing::{self, KeepExistingConfig};
use crate::host::{steps, unit};
use crate::{attrs, import_id};

const UNIT: &str = "kubelet.service";
/// The state of a unit that is running and starts at boot.
const RUNNING: &str = "active, enabled";
const MODE: u32 = 0o644;
/// The kubelet's health endpoint.
const HEALTHZ: &str = "http://127.0.0.1:10248/healthz";
/// The wait for the kubelet to become healthy. Startup takes 6 s, or over a minute with a busy
/// disk. A kubelet that cannot start logs the reason much sooner.
const HEALTHY_WITHIN: Duration = Duration::from_secs(180);

/// The settings whose change replaces all pods: a pod's cgroup is named by the driver, its
/// containers belong to one runtime, and the UID of a static pod is derived from the node name.
const POD_SETTINGS: [&str; 3] = [
    Names::<Inputs>::cgroup_driver,
    Names::<Inputs>::container_runtime_endpoint,
    Names::<Inputs>::hostname_override,
];

/// The resource type `kubelet_dropin`.
#[derive(Debug)]
pub struct KubeletDropin;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let attrs = [Inputs::schema(), KeepExistingConfig::schema(), files::file_attrs()].concat();
    Schema::new(
        "kubelet_dropin",
        1,
        "Configures the kubelet to run static pods without a Kubernetes cluster.",
        attrs,
    )
});

impl Resource for KubeletDropin {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let driver = Inputs::of(config).cgroup_driver();
        driver.and_then(|name| invalid_driver(&name)).into_iter().collect()
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let inputs = Inputs::read(config)?;
        import_id::confirm(id, config, "drop_in_path", &inputs.drop_in_path)?;
        Ok(files::unread(config, inputs.paths()))
    }

    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        self.import(&Inputs::read(config)?.drop_in_path, config).map(Some)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(inputs) = Inputs::read(attrs) else { return Vec::new() };
        let files = inputs.paths().map(|path| files::ask(&inputs.host, attrs, path));
        let unit = (!inputs.host.is_dir()).then(|| unit::ask(&inputs.host, UNIT));
        files.into_iter().chain(unit).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let Ok(inputs) = Inputs::read(attrs) else { return Seen::Absent };
        let Some(seen) = files::seen(attrs, inputs.paths(), replies) else { return Seen::Absent };
        let text = |name, index| (name, files::seen_text(attrs, name, replies.get(index)));
        let texts = [text(Names::<Inputs>::drop_in, 0), text(Names::<Inputs>::config, 1)];
        let unit = Inputs::unit(replies.get(2).map(unit::describe));
        Seen::Present(attrs::with(&seen, texts.into_iter().chain([unit])))
    }

    fn expected(&self, stored: Value) -> Value {
        attrs::with(&stored, [Inputs::unit(Inputs::of(&stored).unit().map(unit::as_loaded))])
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        if !request.renew
            && let Some(kept) = keep_existing::keep(request, &[])
        {
            return Ok(kept);
        }
        let wanted = Inputs::read(request.proposed)?;
        let host = &wanted.host;
        let is_dir = host.is_dir();
        let Rendered { object, files, warnings } = if needs_unread_facts(request) {
            render_unknown(request.proposed, &wanted)
        } else {
            render(request, &wanted)?
        };
        let written = plan_files(request, host, &files)?;
        let running = (!is_dir).then(|| RUNNING.to_owned());
        let mut after = written.described(&attrs::with(&object, [Inputs::unit(running)]));
        let mut steps = written.steps;
        steps.extend(remove_previous_files(request, &wanted));
        let state = request.prior.or(request.found).and_then(|seen| Inputs::of(seen).unit());
        let is_up_to_date = steps.is_empty()
            && !request.in_flight
            && !request.renew
            && state.as_deref() == Some(RUNNING);
        if !is_dir && !is_up_to_date {
            steps.extend(restart(host));
        }
        // A kubelet upgrade that needs no other settings is not a change.
        let recorded = request.prior.and_then(|prior| Inputs::of(prior).kubernetes_version());
        if is_up_to_date && recorded.is_some() {
            after = attrs::with(&after, [Inputs::kubernetes_version(recorded)]);
        }
        let replace = files::moved(request.prior, &after);
        let mut planned = Planned { warnings, replace, ..Planned::new(after, steps) };
        if !is_dir && let Some(note) = restart_note(request, &planned) {
            planned.restarts_members = true;
            planned.notes.push(note);
        }
        Ok(planned)
    }

    /// Destroying the old object first would stop all kubelets together, outside any rollout.
    fn renews_in_place(&self) -> bool {
        true
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let Ok(inputs) = Inputs::read(request.prior) else { return Vec::new() };
        let host = &inputs.host;
        let mut steps = files::remove_all(request.prior, host, inputs.paths());
        if !host.is_dir() {
            // The packaged unit stays enabled, but has no configuration to run with.
            steps.insert(0, unit::unit(host, UNIT, UnitVerb::Stop));
            steps.push(Step::on(host, Op::DaemonReload));
        }
        steps
    }

    fn finish(&self, after: Value, _steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        files::finish(after, replies)
    }
}

/// The wait until a restarted kubelet reports that it is healthy.
#[derive(Serialize, Deserialize)]
pub(crate) struct KubeletHealthy;

/// Evaluates [`KubeletHealthy`].
pub(crate) fn wait_status(step: &Step, replies: &[Reply]) -> WaitStatus {
    let awaited = match replies.first() {
        Some(Reply::Http { status: 200, .. }) => WaitStatus::Met,
        Some(Reply::Http { status, .. }) => WaitStatus::Pending(format!(
            "the kubelet reports that it is unhealthy (status {status})"
        )),
        _ => WaitStatus::Pending("the kubelet is not responding yet".into()),
    };
    failure_log::explained(awaited, step, replies)
}

/// Removes the files at the paths that the object no longer has.
///
/// A new path is an update, which reaches one member at a time. As a replacement, it would stop all
/// kubelets together, and start them with any new settings outside a rollout.
fn remove_previous_files(request: &PlanRequest<'_>, wanted: &Inputs) -> Vec<Step> {
    let Some(previous) = request.prior.or(request.found) else { return Vec::new() };
    if files::is_moved(previous, request.proposed) {
        return Vec::new();
    }
    let Ok(previous) = Inputs::read(previous) else { return Vec::new() };
    let unused = previous.paths().into_iter().filter(|path| !wanted.paths().contains(path));
    unused.map(|path| files::remove(&wanted.host, path)).collect()
}

/// Says why a change restarts the pods that the kubelet runs, if it may.
fn restart_note(request: &PlanRequest<'_>, planned: &Planned) -> Option<String> {
    let prior = request.prior?;
    if planned.steps.is_empty() || planned.replace.is_some() {
        return None;
    }
    let changed = POD_SETTINGS.iter().find(|name| {
        // An import leaves the detected settings null.
        let is_detected = **name != Names::<Inputs>::hostname_override;
        let is_known = !is_detected || attrs::text(prior, name).is_some();
        is_known && !attrs::same(prior, &planned.after, &[name])
    });
    if let Some(name) = changed {
        return Some(format!("the kubelet restarts its pods, because {name} changes"));
    }
    let driver_on_host = driver_in_file(prior);
    if driver_on_host.is_some() && driver_on_host != driver_in_file(&planned.after) {
        return Some("the kubelet restarts its pods, because cgroup_driver changes".to_owned());
    }
    // A kubelet is replaced because it is suspect, so the settings that it runs with are unknown.
    request.renew.then(|| "the new kubelet may restart its pods".to_owned())
}

fn driver_in_file(object: &Value) -> Option<String> {
    let yaml = attrs::text(object, Names::<Inputs>::config)?;
    let config: serde_json::Value = quorate_engine::yaml::read(yaml).ok()?;
    config["cgroupDriver"].as_str().map(str::to_owned)
}

/// Returns true if an object is the drop-in of a kubelet that runs, and changes from the cgroup
/// driver `systemd` to `cgroupfs`.
pub(crate) fn leaves_systemd_driver(before: Option<&Value>, after: Option<&Value>) -> bool {
    let Some(before) = before else { return false };
    let is_running = attrs::text(before, Names::<Inputs>::unit) == Some(RUNNING);
    is_running
        && driver_in_file(before).as_deref() == Some("systemd")
        && after.and_then(driver_in_file).as_deref() == Some("cgroupfs")
}

/// Returns true if the kubelet would work again with the files of a refreshed drop-in.
pub(crate) fn can_return_to(before: &Value, after: &Value) -> bool {
    // The driver follows that of the runtime, which has changed already.
    if driver_in_file(before) != driver_in_file(after) {
        return false;
    }
    let has_drop_in = attrs::text(before, Names::<Inputs>::drop_in).is_some();
    has_drop_in && attrs::text(before, Names::<Inputs>::unit) == Some(RUNNING)
}

/// Returns the paths of the files of a drop-in.
pub(crate) fn paths(object: &Value) -> impl Iterator<Item = &str> {
    let names = [Names::<Inputs>::drop_in_path, Names::<Inputs>::config_path];
    names.into_iter().filter_map(|name| attrs::text(object, name))
}

/// The planned object and its files.
struct Rendered {
    object: Value,
    files: [WantedFile; 2],
    warnings: Vec<Diagnostic>,
}

/// Returns true if the host's facts are unknown and no earlier run has resolved them.
fn needs_unread_facts(request: &PlanRequest<'_>) -> bool {
    let is_new = request.prior.is_none_or(|prior| files::is_moved(prior, request.proposed));
    is_new && Facts::about(request.config).is_some_and(|facts| facts.are_unread())
}

/// Plans files whose content is unknown because it depends on unread host facts.
fn render_unknown(proposed: &Value, wanted: &Inputs) -> Rendered {
    let path = match &wanted.kubelet_path.known {
        Some(Some(_)) => wanted.kubelet_path.clone(),
        _ => Given::later(),
    };
    let from_facts = [
        Inputs::kubernetes_version(Given::later()),
        Inputs::cgroup_driver(Given::later()),
        Inputs::container_runtime_endpoint(Given::later()),
        Inputs::kubelet_path(path),
        Inputs::drop_in(Given::later()),
        Inputs::config(Given::later()),
    ];
    let files = wanted.paths().map(|path| WantedFile::new(path, MODE, Content::Unknown));
    Rendered { object: attrs::with(proposed, from_facts), files, warnings: Vec::new() }
}

fn render(request: &PlanRequest<'_>, wanted: &Inputs) -> Result<Rendered, Refusal> {
    let object = inputs::with_defaults(request.config, request.proposed)?;
    let kubelet = inputs::kubelet(&object)?;
    let drop_in =
        kubelet.drop_in().map_err(|error| attrs::unusable("hostname_override", &error))?;
    let drop_in = wanted.requires_mounts_for.iter().map(|path| mount_guard(path)).chain([drop_in]);
    let drop_in: String = drop_in.collect();
    let config = kubelet.config();
    let [path, config_path] = wanted.paths();
    let readiness = readiness::for_kubelet(request.config, &kubelet, path).judge(request.prior)?;
    let driver = inputs::driver_mismatch(request.config, &kubelet.cgroup_driver);
    let other = version_mismatch(request.config, kubelet.version);
    let file = |path: &str, text: &str| {
        WantedFile::new(path, MODE, Content::Plain(text.as_bytes().into()))
    };
    let files = [file(path, &drop_in), file(config_path, &config)];
    let texts = [Inputs::drop_in(Some(drop_in)), Inputs::config(Some(config))];
    let cgroupfs = inputs::cgroupfs_on_cgroup_v2(request, &kubelet.cgroup_driver);
    let warnings = other.into_iter().chain(driver).chain(cgroupfs).chain(readiness).collect();
    Ok(Rendered { object: attrs::with(&object, texts), files, warnings })
}

/// On a bare mount point, a pod would start empty under its old member ID. It could then vote for a
/// leader that lacks acknowledged writes.
fn mount_guard(path: &str) -> String {
    let path = path.replace('%', "%%").replace('"', "\\\"");
    format!("[Unit]\nRequiresMountsFor=\"{path}\"\n\n")
}

fn restart(host: &Host) -> [Step; 4] {
    // systemd reports a kubelet as active even if it dies a second later, so check its health.
    let health = Query::Http { url: HEALTHZ.to_owned() };
    let asks = [health, failure_log::query(None)].map(|query| steps::ask(host, query));
    [
        Step::on(host, Op::DaemonReload),
        unit::unit(host, UNIT, UnitVerb::Enable),
        unit::unit(host, UNIT, UnitVerb::Restart),
        steps::wait(host, KubeletHealthy, "kubelet is healthy", asks.into(), HEALTHY_WITHIN),
    ]
}

#[cfg(test)]
mod tests;
