//! The rules for the packages of kubeadm, the kubelet and kubectl, which hold on any host.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::Host;

const NAMES: [&str; 3] = ["kubeadm", "kubectl", "kubelet"];

/// Returns true for a package that is never uninstalled. Removing the kubelet's stops and masks its
/// unit, even on a node that has moved to Quorate's binaries, and kubeadm's has its drop-in.
pub(super) fn is_kept(name: &str) -> bool {
    NAMES.contains(&name)
}

/// Refuses `pins` that are behind the `installed` versions, as they are after an upgrade by hand.
pub(super) fn check_no_downgrade(
    host: &Host,
    pins: &BTreeMap<String, String>,
    installed: &BTreeMap<String, String>,
) -> Result<(), Diagnostic> {
    let mut downgrades = Vec::new();
    let mut new_pins = Vec::new();
    for name in NAMES {
        if let Some(pin) = pins.get(name)
            && let Some(version) = installed.get(name)
            && is_behind(pin, version)
        {
            downgrades.push(format!("{name} from {version:?} to {pin:?}"));
            new_pins.push(format!("{name} = {version:?}"));
        }
    }
    if downgrades.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "The plan would downgrade {} on {host}. Kubernetes does not support downgrades. Nothing \
         was changed.",
        downgrades.join(", and ")
    );
    let help = format!(
        "Set `{}` in `package_versions`, or in the `versions` of a `host_package`. If the newer \
         packages were installed by mistake, downgrade them with apt, one host at a time.",
        new_pins.join(", ")
    );
    Err(Diagnostic::error("Cannot downgrade Kubernetes packages", detail).help(help))
}

/// Returns true if a pin such as `1.33.*` selects an earlier release than that of `version`.
fn is_behind(pin: &str, version: &str) -> bool {
    if super::package::matches_pin(pin, version) {
        return false;
    }
    let mut pairs = release_numbers(pin).zip(release_numbers(version));
    let difference = pairs.find(|(pinned, installed)| pinned != installed);
    difference.is_some_and(|(pinned, installed)| pinned < installed)
}

/// Returns the part of a package's version that precedes its revision or a wildcard.
pub(super) fn release_in(version: &str) -> &str {
    version.split(['-', '+', '~', '*']).next().unwrap_or_default().trim_end_matches('.')
}

fn release_numbers(version: &str) -> impl Iterator<Item = u32> {
    release_in(version).split('.').map_while(|number| number.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_earlier_release_is_behind() {
        for pin in ["1.33.4*", "1.33.*", "1.34.9-1.1", "1.9.20*"] {
            assert!(is_behind(pin, "1.34.10-1.1"), "{pin}");
        }
        for pin in ["1.34.*", "1.34.1*", "1.34.10-1.0", "1.34.11*", "1.35.0*", "*"] {
            assert!(!is_behind(pin, "1.34.10-1.1"), "{pin}");
        }
    }
}
