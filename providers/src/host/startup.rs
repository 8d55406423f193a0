//! What any unit or static pod needs in order to start again, and how to remove an obstacle.
//! Members and Kubernetes components add their own files.

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::StartRequirement::{self, *};
use quorate_engine::world::{Host, Op, UnitVerb};
use serde::{Deserialize, Serialize};

use super::node_programs;

/// The unit of the kubelet.
pub(crate) const KUBELET: &str = "kubelet.service";

/// The starts that an unmet requirement prevents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Prevents {
    /// Every start.
    AnyStart,
    /// Only the start after a boot, when the kubelet and its runtime start too.
    Boot,
    /// Only a start without a registry. The test pod finds out, and pulls what is missing.
    StartWithoutRegistry,
}

/// A requirement of a service, and the starts that depend on it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StartNeed {
    /// What the host must provide.
    pub requirement: StartRequirement,
    /// Which starts fail without it.
    pub prevents: Prevents,
}

/// A need that a host does not meet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Obstacle {
    /// The need that the host does not meet.
    pub need: StartNeed,
    /// The host's evidence, as a clause.
    pub reason: String,
}

impl Prevents {
    /// Returns the need for a requirement without which these starts fail.
    pub fn unless(self, requirement: StartRequirement) -> StartNeed {
        StartNeed { requirement, prevents: self }
    }
}

/// Returns what systemd needs to start a unit.
pub fn needs_of_unit(unit: &str, prevents: Prevents) -> Vec<StartNeed> {
    let mut needs = Vec::new();
    for requirement in [UnitLoads, UnitDependencies, UnitUser, UnitCommand, UnitEnvironment] {
        needs.push(prevents.unless(requirement(unit.to_owned())));
    }
    needs.push(Prevents::Boot.unless(UnitEnabled(unit.to_owned())));
    needs
}

/// Returns what the kubelet needs to start the pod of a manifest.
pub fn needs_of_pod(manifest: &str, pod: &str) -> Vec<StartNeed> {
    let manifest = manifest.to_owned();
    let mut needs = vec![Prevents::AnyStart.unless(UnitRuns(KUBELET.to_owned()))];
    needs.extend(needs_of_unit(KUBELET, Prevents::Boot));
    needs.extend([
        Prevents::Boot.unless(KubeletStarts(manifest.clone())),
        Prevents::AnyStart.unless(RuntimeRuns),
        Prevents::Boot.unless(RuntimeStarts),
        Prevents::StartWithoutRegistry.unless(Images { manifest: Some(manifest.clone()) }),
        Prevents::AnyStart.unless(OnlyManifest { manifest, pod: pod.to_owned() }),
    ]);
    needs
}

/// Returns true if an operation starts or restarts the kubelet.
pub(crate) fn starts_kubelet(op: &Op) -> bool {
    started_unit(op) == Some(KUBELET)
}

/// Returns true if an operation starts or restarts a container runtime.
pub(crate) fn starts_runtime(op: &Op) -> bool {
    started_unit(op).and_then(node_programs::of_unit).is_some_and(node_programs::is_runtime)
}

fn started_unit(op: &Op) -> Option<&str> {
    match op {
        Op::Unit { name, verb: UnitVerb::Start | UnitVerb::Restart } => Some(name),
        _ => None,
    }
}

/// Describes the obstacles of the service `name`, and how to remove them.
pub(crate) fn explain(
    summary: &'static str,
    name: &str,
    host: &Host,
    obstacles: &[Obstacle],
) -> Diagnostic {
    let lead = format!("If {name} stopped, its host {} could not start it:", host.with_address());
    list_obstacles(summary, &lead, obstacles)
}

/// Lists obstacles after the sentence `lead`, and says how to remove them.
pub(crate) fn list_obstacles(
    summary: &'static str,
    lead: &str,
    obstacles: &[Obstacle],
) -> Diagnostic {
    let mut lines = Vec::new();
    let mut help: Vec<Help> = Vec::new();
    for Obstacle { need, reason } in obstacles {
        let condition = match need.prevents {
            Prevents::AnyStart => "",
            Prevents::Boot => "after a reboot: ",
            Prevents::StartWithoutRegistry => "without a registry: ",
        };
        // Requirements on nested directories can find the same fault.
        let line = format!("\n  - {condition}{reason}");
        if !lines.contains(&line) {
            lines.push(line);
        }
        let advice = remediation(&need.requirement);
        if !help.contains(&advice) {
            help.push(advice);
        }
    }
    let detail = format!("{lead}{}", lines.concat());
    Diagnostic::error(summary, detail).help(Help::join(help, "\n"))
}

/// Returns how to meet a requirement. Advice that can stop the service says so.
fn remediation(requirement: &StartRequirement) -> Help {
    match requirement {
        UnitLoads(unit) => help!(
            "Unmask or repair {unit}, and run `systemctl daemon-reload`. If Quorate manages the \
             unit, an apply restores its files."
        ),
        UnitDependencies(unit) => help!(
            "Restore what is missing, or remove it from the unit. See `systemctl cat {unit}`."
        ),
        UnitUser(_) => help!("Create the user again, with the IDs that own its files."),
        UnitEnabled(unit) => help!("Run `systemctl enable {unit}`."),
        UnitRuns(unit) => help!(
            "Run `systemctl restart {unit}`, which leaves the pods running. If it exits, see \
             `journalctl -u {unit}`."
        ),
        UnitCommand(_) | UnitEnvironment(_) | ReadablePem { .. } => {
            help!(
                "Restore the file and its permissions. If Quorate manages the file, an apply does \
                 that."
            )
        }
        // The reason names the path, which may be below that of the requirement.
        WritableData { .. } => help!("Keep the data, and make it writable for the member's user."),
        DataExists(_) => {
            help!(
                "Save a snapshot with `{}`, and then run `{}`.",
                Quorate::SnapshotSave,
                Quorate::Plan
            )
        }
        FileExists(path) if path.ends_with(".crl") => help!(
            "Restore the revocation list, without which etcd rejects every connection. If Quorate \
             manages the file, an apply does that."
        ),
        FileExists(_) | DirectoryExists(_) => help!(
            "Put it on the host, or correct the flag or the entry of `extraVolumes` that names it. \
             Quorate installs what is declared in `files`."
        ),
        KubeletStarts(_) => {
            help!(
                "Correct that, and confirm it with `systemctl restart kubelet`. If Quorate manages \
                 the node, an apply writes a missing or empty configuration file again."
            )
        }
        RuntimeRuns | RuntimeStarts => {
            help!("Repair the container runtime, and restart it. That leaves the pods running.")
        }
        RuntimeDriver(_) => help!(
            "Restart containerd with the intended `SystemdCgroup`, and leave `cgroup_driver` \
             unset."
        ),
        Images { .. } => help!(
            "Pull the image, or import it with `ctr -n k8s.io images import FILE`. The kubelet \
             deletes images when its disk is nearly full."
        ),
        OfRuntime { endpoint, requirement } if **requirement == RuntimeRuns => help!(
            "The kubelet would change to {endpoint}. Start or repair that container runtime, or \
             correct `container_runtime_endpoint`."
        ),
        OfRuntime { requirement, .. } => remediation(requirement),
        OnlyManifest { .. } => help!(
            "Move the copy out of that directory. The kubelet may then restart the pod, so do \
             that on one host at a time."
        ),
    }
}
