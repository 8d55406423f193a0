//! What a member needs from its host in order to start again, and what the host lacks of that.
//!
//! A process outlives its binary, its keys and its unit, and a pod its kubelet, its runtime and its
//! images. So a healthy member proves nothing about its next start. All evidence here is read-only,
//! and evidence that cannot be read is no obstacle.

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::{MemberChange, MemberChangeKind};
use quorate_engine::value::Value;
use quorate_engine::world::StartRequirement::{self, *};
use quorate_engine::world::{Host, Op, Query, Requirement, Step, UnitVerb};
use quorate_transport::path::below;

use super::exchange::Ask;
use crate::attrs;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::member;
use crate::host::keep_existing::KeepExistingConfig;
use crate::host::startup::{explain, starts_kubelet, starts_runtime};
use crate::host::{files, system_user};

pub use crate::host::startup::{Obstacle, Prevents, StartNeed, needs_of_pod, needs_of_unit};

/// The summary of the finding and of the refusals.
pub const SUMMARY: &str = "Member could not start again";

/// The flags that name a file without which etcd does not start.
const PEM_FLAGS: [&str; 6] = [
    "trusted-ca-file",
    "cert-file",
    "key-file",
    "peer-trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
];

/// The flags that name a file without which etcd starts, but rejects every client and peer.
const CRL_FLAGS: [&str; 2] = ["client-crl-file", "peer-crl-file"];

/// Returns the needs of a member. One on a directory host has none.
pub fn needs(member: &Value) -> Vec<StartNeed> {
    if files::is_on_directory_host(member) {
        return Vec::new();
    }
    let unit = systemd::unit_of(member);
    let mut needs = match (unit, first_startup_file(member)) {
        (Some(unit), _) => needs_of_unit(unit, Prevents::AnyStart),
        (None, Some(manifest)) => needs_of_pod(&manifest, &member::pod_name(member)),
        (None, None) => Vec::new(),
    };
    let unit = unit.map(str::to_owned);
    for path in named_files(member, &PEM_FLAGS) {
        needs.push(Prevents::AnyStart.unless(ReadablePem { unit: unit.clone(), path }));
    }
    for path in named_files(member, &CRL_FLAGS) {
        needs.push(Prevents::AnyStart.unless(FileExists(path)));
    }
    let Ok(data_dir) = member::data_dir(member) else { return needs };
    let member_dir = format!("{data_dir}/member");
    needs.push(Prevents::AnyStart.unless(DataExists(member_dir.clone())));
    let wal_dir = runner::wal_path(member).ok().filter(|path| below(path, &member_dir).is_none());
    for path in [data_dir, member_dir].into_iter().chain(wal_dir) {
        needs.push(Prevents::AnyStart.unless(WritableData { unit: unit.clone(), path }));
    }
    needs
}

/// Returns the path of a member's manifest or settings file.
pub fn first_startup_file(member: &Value) -> Option<String> {
    Some(runner::of(member).startup_files(member).ok()?.into_iter().next()?.path)
}

fn named_files(member: &Value, names: &[&str]) -> Vec<String> {
    let mut flags = runner::flags_of(member);
    let named = names.iter().filter_map(|flag| flags.remove(*flag));
    let mut paths: Vec<String> = named.filter(|path| path.starts_with('/')).collect();
    paths.sort();
    paths.dedup();
    paths
}

/// Queries a host, and returns the needs that it does not meet.
pub fn obstacles(needs: &[StartNeed], ask: &mut Ask<'_>) -> Vec<Obstacle> {
    let mut obstacles = Vec::new();
    for need in needs {
        let reply = ask(Query::Unmet(Requirement::Start(need.requirement.clone())));
        if let Some(reason) = reply.unmet_reason() {
            obstacles.push(Obstacle { need: need.clone(), reason });
        }
    }
    obstacles
}

/// Returns true if a plan stops a member and starts it again on the same host, with its data or as
/// a new member. `steps` and `changes` are those that create or update the member.
pub fn is_started_again(
    before: &Value,
    after: &Value,
    steps: &[Step],
    changes: &[MemberChange],
) -> bool {
    if files::is_moved(before, after) {
        return false;
    }
    if systemd::has_unit(after) {
        return steps
            .iter()
            .any(|step| matches!(step.op, Op::Unit { verb: UnitVerb::Restart, .. }));
    }
    let Some(manifest) = first_startup_file(after) else { return false };
    if !steps.iter().any(|step| writes(&step.op, &manifest)) {
        return false;
    }
    // A manifest is also written to repair its mode, which the kubelet ignores.
    let rejoins = changes.iter().any(|change| change.kind == MemberChangeKind::Join);
    rejoins || !attrs::same(before, after, &["manifest"])
}

fn writes(op: &Op, file: &str) -> bool {
    matches!(op, Op::WriteFile { path, .. } if path == file)
}

/// What a plan does to a member and to its host before the member starts.
pub struct Repairs<'a> {
    /// The member's attributes before the plan.
    pub before: &'a Value,
    /// Its attributes after the plan.
    pub after: &'a Value,
    /// The operations of all objects on the member's host.
    pub ops: Vec<&'a Op>,
}

impl Repairs<'_> {
    /// Returns true if the plan changes what a requirement is about, so that evidence from before
    /// the plan says nothing about the start.
    pub fn cover(&self, requirement: &StartRequirement) -> bool {
        match requirement {
            // A test pod follows each of these starts, and precedes the member's stop.
            UnitRuns(_) => self.ops.iter().copied().any(starts_kubelet),
            RuntimeRuns => self.ops.iter().copied().any(starts_runtime),
            UnitLoads(unit) => self.writes_unit(unit),
            // Quorate's own unit has none of these, so they are in an adopted one or in a drop-in.
            UnitDependencies(unit) => self.was_kept() && self.writes_unit(unit),
            UnitUser(_) => self.provides_user(),
            UnitCommand(_) => self.provides_binary(),
            UnitEnvironment(unit) => {
                let settings = first_startup_file(self.after);
                self.writes_unit(unit) || settings.is_some_and(|path| self.changes(&path))
            }
            ReadablePem { path, .. } => {
                self.changes(path) || !named_files(self.after, &PEM_FLAGS).contains(path)
            }
            FileExists(path) => {
                self.changes(path) || !named_files(self.after, &CRL_FLAGS).contains(path)
            }
            WritableData { path, .. } | DirectoryExists(path) => self.changes(path),
            // The decision table plans a member without data, and a step checks before each stop.
            DataExists(_) => true,
            UnitEnabled(_)
            | KubeletStarts(_)
            | RuntimeStarts
            | RuntimeDriver(_)
            | Images { .. }
            | OfRuntime { .. }
            | OnlyManifest { .. } => false,
        }
    }

    fn was_kept(&self) -> bool {
        KeepExistingConfig::of(self.before).keep_existing_config() == Some(true)
    }

    fn writes_unit(&self, unit: &str) -> bool {
        let path = format!("/etc/systemd/system/{unit}");
        self.ops.iter().any(|op| writes(op, &path))
    }

    fn provides_user(&self) -> bool {
        let user = systemd::running_user(self.after);
        if user != systemd::running_user(self.before) {
            return true;
        }
        let Some(host) = Host::of_object(self.after) else { return false };
        self.ops.contains(&&system_user::create(&host, &user).op)
    }

    fn provides_binary(&self) -> bool {
        // The path is unknown until a package is installed.
        let Some(binary) = systemd::binary(self.after) else { return true };
        let current = systemd::binary_in_unit(self.before).or_else(|| systemd::binary(self.before));
        if current.as_ref() != Some(&binary) {
            return true;
        }
        self.changes(&binary) || self.ops.iter().any(|op| matches!(op, Op::InstallPackages { .. }))
    }

    /// Returns true if the plan writes a path, or sets the owner of it or of a directory above it.
    fn changes(&self, subject: &str) -> bool {
        self.ops.iter().any(|op| match op {
            Op::WriteFile { path, .. } | Op::MakeDir { path, .. } => below(subject, path).is_some(),
            Op::Chown { paths, .. } => paths.iter().any(|path| below(subject, path).is_some()),
            _ => false,
        })
    }
}

/// Describes the obstacles of the member `name`, and how to remove them.
pub fn describe(name: &str, host: &Host, obstacles: &[Obstacle]) -> Diagnostic {
    explain(SUMMARY, name, host, obstacles)
}

/// Returns the error for a command that would stop a member despite these obstacles.
pub fn refusal(name: &str, host: &Host, obstacles: &[Obstacle]) -> Diagnostic {
    let mut error = describe(name, host, obstacles);
    error.detail.push_str("\nNothing was changed.");
    error
}
