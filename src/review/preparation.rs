//! What a plan installs on hosts and sets there, apart from etcd and Kubernetes.
//!
//! A declared runtime or package is not always installed, because a host may have its own, and a
//! runtime is never uninstalled. So these lines name what happens, and not what is declared.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::value::Value;
use quorate_providers::attrs;
use quorate_providers::builtin_block::BuiltinBlock;
use quorate_providers::host::{package, runtime};

use super::groups::grouped;
use super::objects::host_of;
use super::resource_type::ResourceType;
use crate::wording::text::{count, some_of};

/// Describes the preparation of the hosts of a new cluster.
pub fn of_new_cluster(plan: &Plan) -> Vec<String> {
    let mut lines = Vec::from_iter(software(plan));
    let mut kernels = created(plan, ResourceType::HostKernel).filter(|kernel| has_effect(kernel));
    if let Some(kernel) = kernels.find_map(|kernel| kernel.change.after()) {
        let modules = count(attrs::texts(kernel, "modules").len(), "kernel module");
        let sysctls = kernel.attr("sysctls").and_then(Value::entries).map_or(0, BTreeMap::len);
        let mut line = format!("Load {modules}, set {}", count(sysctls, "sysctl"));
        if kernel.attr("swap").and_then(Value::as_bool) == Some(false) {
            line += ", and turn off swap";
        }
        lines.push(line);
    }
    lines
}

/// `Install containerd 2.3.8 (not on cp0), runc 1.6.1 (not on cp0), haproxy`
fn software(plan: &Plan) -> Option<String> {
    let runtimes: Vec<&PlannedObject> = created(plan, ResourceType::ContainerRuntime).collect();
    let mut releases = BTreeMap::new();
    for object in &runtimes {
        for release in object.change.planned().into_iter().flat_map(runtime::installed_releases) {
            releases.entry(release).or_insert_with(BTreeSet::new).extend(host_of(object));
        }
    }
    let all_hosts: BTreeSet<&str> = runtimes.iter().filter_map(|object| host_of(object)).collect();
    let mut software = Vec::new();
    for (release, hosts) in releases {
        software.push(if hosts == all_hosts {
            release.to_string()
        } else {
            format!("{release} (not on {})", some_of(all_hosts.difference(&hosts)))
        });
    }
    let packages =
        created(plan, ResourceType::HostPackage).filter_map(|object| object.change.planned());
    software.extend(packages.flat_map(package::installed_names).collect::<BTreeSet<String>>());
    if software.is_empty() { None } else { Some(format!("Install {}", software.join(", "))) }
}

fn created(plan: &Plan, kind: ResourceType) -> impl Iterator<Item = &PlannedObject> {
    let objects = plan.objects.iter().filter(move |object| ResourceType::of(&object.addr) == kind);
    objects.filter(|object| object.change.action() == Action::Create)
}

fn has_effect(object: &PlannedObject) -> bool {
    !object.change.steps().is_empty()
}

/// What the module `host-preparation` gives to a host, in the order in which a line names it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Runtime,
    /// The CNI plugins and iptables, beside a runtime of the user.
    NetworkTools,
    RuntimeSettings,
    /// All that a deleted runtime takes from its host.
    RegistryPasswords,
    Packages,
    Proxy,
    Kernel,
}

impl Part {
    fn of(object: &PlannedObject) -> Part {
        match ResourceType::of(&object.addr) {
            ResourceType::ContainerRuntime if object.change.after().is_none() => {
                Part::RegistryPasswords
            }
            ResourceType::ContainerRuntime if is_managed_runtime(object) => Part::Runtime,
            ResourceType::ContainerRuntime => Part::NetworkTools,
            ResourceType::HostPackage => Part::Packages,
            ResourceType::HostKernel => Part::Kernel,
            _ if &*object.addr.block.name == "proxy" => Part::Proxy,
            _ => Part::RuntimeSettings,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Part::Runtime => "container runtime",
            Part::NetworkTools => "tools for the pod network",
            Part::RuntimeSettings => "runtime settings",
            Part::RegistryPasswords => "passwords of registries",
            Part::Packages => "packages",
            Part::Proxy => "proxy",
            Part::Kernel => "kernel settings",
        }
    }
}

fn is_managed_runtime(object: &PlannedObject) -> bool {
    let attributes = object.change.after().or(object.change.before());
    attributes.and_then(runtime::managed_version).is_some()
}

/// What happens to the preparation of one host.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct HostChange {
    is_removal: bool,
    /// The parts that the host gets or loses.
    parts: BTreeSet<Part>,
    /// True if a runtime that Quorate has installed leaves the state.
    releases_runtime: bool,
}

impl HostChange {
    /// Returns `None` unless the `objects` of a host are all new, or are all deleted.
    fn of(objects: &[&PlannedObject]) -> Option<HostChange> {
        let have = |action| objects.iter().all(|object| object.change.action() == action);
        let is_removal = have(Action::Delete);
        if !is_removal && !have(Action::Create) {
            return None;
        }
        let effective = objects.iter().filter(|object| has_effect(object));
        let parts: BTreeSet<Part> = effective.map(|object| Part::of(object)).collect();
        let releases_runtime = is_removal && objects.iter().copied().any(is_managed_runtime);
        if parts.is_empty() && !releases_runtime {
            return None;
        }
        Some(HostChange { is_removal, parts, releases_runtime })
    }

    fn describe(&self, hosts: &str) -> String {
        let names: Vec<&str> = self.parts.iter().map(|part| part.name()).collect();
        let parts = match &names[..] {
            [] => return format!("Stop managing the container runtime of {hosts}, which stays"),
            [only] => (*only).to_owned(),
            [others @ .., last] => format!("{} and {last}", others.join(", ")),
        };
        if !self.is_removal {
            return format!("Prepare {hosts}: {parts}");
        }
        let stays = if self.releases_runtime { ". The container runtime stays" } else { "" };
        format!("Undo the preparation of {hosts}: {parts}{stays}")
    }
}

/// Takes from the changed `objects` those with which a host only gets parts of its preparation, or
/// only loses some, and describes them.
pub fn take_changes(plan: &Plan, objects: &mut Vec<&PlannedObject>) -> Vec<String> {
    let prepared_host = |object: &PlannedObject| -> Option<String> {
        let is_preparation = plan.builtin.contains_key(&object.addr)
            && BuiltinBlock::of(&object.addr) == Some(BuiltinBlock::HostPreparation);
        if is_preparation { host_of(object).map(str::to_owned) } else { None }
    };
    let by_host = plan.objects.iter().filter_map(|object| Some((prepared_host(object)?, object)));
    let mut changes = BTreeMap::new();
    for (host, own) in grouped(by_host) {
        changes.extend(HostChange::of(&own).map(|change| (host, change)));
    }
    let mut hosts_by_change: BTreeMap<&HostChange, BTreeSet<String>> = BTreeMap::new();
    objects.retain(|object| {
        let Some(host) = prepared_host(object) else { return true };
        let Some(change) = changes.get(&host) else { return true };
        hosts_by_change.entry(change).or_default().insert(host);
        false
    });
    hosts_by_change.into_iter().map(|(change, hosts)| change.describe(&some_of(hosts))).collect()
}
