//! Judges whether a service that runs could start again, and what its last start has missed.
//!
//! Each rule is a pure function of an [`Inspection`], and returns an obstacle only on definite
//! evidence. A missing tool, a timeout, an unfamiliar layout or a file that cannot be parsed is
//! "unknown", which the rules pass on with `?`.
//!
//! The files can contain secrets. An obstacle names paths, units and flags, and never quotes a
//! file or the error of a parser.

mod files;
mod in_effect;
mod inspection;
mod kubelet;
mod kubelet_overrides;
mod kubelet_settings;
mod pod_steps;
mod runtime;
mod unit;

use quorate_engine::world::StartRequirement;

pub(crate) use self::in_effect::not_in_effect;
pub(crate) use self::inspection::Inspection;
pub use self::kubelet_overrides::is_set_by_kubelet_flag;
pub(crate) use self::pod_steps::PodSettings;
use self::unit::Unit;

/// The shell functions that an inspection calls.
pub(super) const LIBRARY: &str = include_str!("../start.sh");

/// Returns why a host does not meet a requirement, as a clause.
pub(crate) fn obstacle(host: &Inspection, requirement: &StartRequirement) -> Option<String> {
    judge(host, requirement, None)
}

/// `endpoint` is that of the container runtime to judge in place of the kubelet's current one.
fn judge(
    host: &Inspection,
    requirement: &StartRequirement,
    endpoint: Option<&str>,
) -> Option<String> {
    use StartRequirement::*;
    match requirement {
        UnitLoads(name) => Unit::of(host, name)?.cannot_load(),
        UnitDependencies(name) => Unit::of(host, name)?.lacks_dependency(),
        UnitUser(name) => Unit::of(host, name)?.lacks_user(),
        UnitCommand(name) => Unit::of(host, name)?.cannot_execute(),
        UnitEnvironment(name) => Unit::of(host, name)?.lacks_environment_file(),
        UnitEnabled(name) => Unit::of(host, name)?.disabled(),
        UnitRuns(name) => Unit::of(host, name)?.not_running(),
        ReadablePem { unit, path } => files::unreadable_pem(host, unit.as_deref(), path),
        WritableData { unit, path } => files::unwritable_data(host, unit.as_deref(), path),
        DataExists(path) => host.lacks(path).then(|| format!("{path} is missing")),
        FileExists(path) => files::not_of_type(host, path, "-f", "a file"),
        DirectoryExists(path) => files::not_of_type(host, path, "-d", "a directory"),
        KubeletStarts(manifest) => kubelet::cannot_start(host, manifest),
        RuntimeRuns => runtime::not_running(host, endpoint),
        RuntimeStarts => runtime::cannot_start(host, endpoint),
        RuntimeDriver(driver) => runtime::other_driver(host, endpoint, driver),
        Images { manifest } => runtime::lacks_image(host, endpoint, manifest.as_deref()),
        OfRuntime { endpoint, requirement } => judge(host, requirement, Some(endpoint)),
        OnlyManifest { manifest, pod } => files::second_manifest(host, manifest, pod),
    }
}

#[cfg(test)]
mod tests;
