//! The kubelet and the container runtimes: the programs of a node that come as units and packages.

use quorate_engine::world::{NodeEffect, Op, Step, UnitVerb};

/// The name of the kubelet, as a program and as a package.
pub(crate) const KUBELET: &str = "kubelet";
/// The container runtimes, each with the packages that contain it.
const RUNTIMES: [(&str, &[&str]); 2] =
    [("containerd", &["containerd", "containerd.io", "moby-containerd"]), ("crio", &["cri-o"])];

/// Returns the program that a unit runs, if it is the kubelet or a container runtime.
pub(crate) fn of_unit(unit: &str) -> Option<&str> {
    let program = unit.strip_suffix(".service")?;
    (program == KUBELET || is_runtime(program)).then_some(program)
}

/// Returns the program that a package contains, if it is the kubelet or a container runtime.
pub(crate) fn of_package(package: &str) -> Option<&'static str> {
    if package == KUBELET {
        return Some(KUBELET);
    }
    let (runtime, _) = RUNTIMES.into_iter().find(|(_, packages)| packages.contains(&package))?;
    Some(runtime)
}

/// Returns true if a program is a container runtime.
pub(crate) fn is_runtime(program: &str) -> bool {
    RUNTIMES.iter().any(|(runtime, _)| *runtime == program)
}

/// Returns the effects that a step declares, and those that its operation has on these programs.
pub(crate) fn effects_of(step: &Step) -> Vec<NodeEffect> {
    let mut effects = step.effects.clone();
    match &step.op {
        Op::Unit { name, verb: UnitVerb::Restart } => {
            effects.extend(of_unit(name).map(|program| NodeEffect::Restart(program.to_owned())));
        }
        Op::Unit { name, verb: UnitVerb::Stop | UnitVerb::Disable } => {
            effects.extend(of_unit(name).map(|program| NodeEffect::Stop(program.to_owned())));
        }
        Op::RemovePackages { packages } => {
            let programs = packages.iter().filter_map(|package| of_package(package));
            effects.extend(programs.map(|program| NodeEffect::Stop(program.to_owned())));
        }
        _ => {}
    }
    effects
}
