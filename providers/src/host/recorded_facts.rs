//! The facts of a host that the state records, and what an offline plan makes of them.

use std::collections::BTreeMap;

use quorate_engine::provider::ExpectedHost;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Machine};
use serde_json::Value as Json;

use super::facts::Facts;
use crate::attrs::typed::Names;

/// The facts that differ between the hosts of a cluster.
const IDENTITY: [&str; 2] = [Names::<Facts>::hostname, Names::<Facts>::addresses];

/// The facts that a new host is assumed to share with the others.
///
/// The remaining facts are not recorded, and stay unknown offline. Either they only feed checks, or
/// an apply changes them, as it does `etcd_version`.
const PLATFORM: [&str; 9] = [
    Names::<Facts>::os,
    Names::<Facts>::arch,
    Names::<Facts>::init,
    Names::<Facts>::cgroup_version,
    Names::<Facts>::container_runtime,
    Names::<Facts>::kubeadm_version,
    Names::<Facts>::kubelet_version,
    Names::<Facts>::kubelet_path,
    Names::<Facts>::read_only_usr,
];

/// Returns the facts of a `data.host` that the state records.
pub(super) fn select(host: &Value) -> BTreeMap<String, Json> {
    let mut facts = BTreeMap::new();
    for name in IDENTITY.into_iter().chain(PLATFORM) {
        if let Some(fact) = host.attr(name).and_then(Value::to_json) {
            facts.insert(name.to_owned(), fact);
        }
    }
    facts
}

/// Returns the facts that `host` is expected to report. The others are unknown.
pub(super) fn expected(host: &Host, expected: ExpectedHost<'_>) -> Vec<(&'static str, Value)> {
    // Without these two, the paths of a release would be unknown, and the plan would list no files.
    let mut facts = vec![Facts::arch("amd64".to_owned()), Facts::read_only_usr(false)];
    match expected {
        ExpectedHost::Recorded(machine) => {
            facts.push(Facts::machine_id(machine.id.to_string()));
            facts.extend(recorded(machine, &IDENTITY));
            facts.extend(recorded(machine, &PLATFORM));
        }
        ExpectedHost::Like(machine) if !machine.facts.is_empty() => {
            facts.push(Facts::machine_id(format!("unknown-{}", host.address())));
            // Resource types take a host whose hostname is unknown to have no facts at all.
            facts.push((Names::<Facts>::hostname, Value::string(&host.name)));
            facts.extend(recorded(machine, &PLATFORM));
        }
        ExpectedHost::Like(_) | ExpectedHost::Unknown => {}
    }
    facts
}

/// Returns those of the named facts that the state has for a machine.
fn recorded(machine: &Machine, names: &[&str]) -> Vec<(&'static str, Value)> {
    let mut facts = Vec::new();
    for attr in Facts::schema().into_iter().filter(|attr| names.contains(&attr.name)) {
        let Some(fact) = machine.facts.get(attr.name).map(Value::from) else { continue };
        // JSON has lost the types of lists and nulls.
        facts.push((attr.name, fact.convert(&attr.ty).unwrap_or(fact)));
    }
    facts
}
