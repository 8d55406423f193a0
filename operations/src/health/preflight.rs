//! Derives from a plan what its hosts must provide, so that an apply does not fail halfway.
//!
//! A plan must not write, so paths are judged by mount options, owners and modes. A port counts as
//! open if the kernel resets the connection, so no listener is needed.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::value::Value;
use quorate_engine::world::Requirement::{self, Executable, Reachable, RootOnly, Tools, Writable};
use quorate_engine::world::{Host, Look, Op, Query, Reply, Step, UnitVerb, join_all};
use quorate_providers::attrs;
use quorate_providers::builtin_block::BuiltinBlock;
use quorate_providers::etcd::resource::cluster::ClusterAttrs;
use quorate_providers::etcd::runner::systemd;
use quorate_providers::etcd::spec::member::{self, Inputs, Lifecycle};
use quorate_providers::etcd::topology::exchange::{ask_one, in_one_round_trip};
use quorate_providers::etcd::topology::requirement::{Need, check, tools};
use quorate_providers::host::{files, runtime};
use quorate_providers::kube_formats::release::DATA_DIR;
use quorate_providers::kubeadm::checks::upgrade;
use quorate_providers::kubeadm::commands::binaries;
use quorate_transport::path::parent;

use super::{kubeadm_reset, new_disks, new_nodes, stale_ca_keys};

const FIREWALL: &str = "Open the peer port and the client port between the members, in the hosts' \
                        firewall (ufw, firewalld, nftables) and in any on the network.";

/// How the modules end the name of the unit that loads the `clients` firewall.
const FIREWALL_UNIT_SUFFIX: &str = "-firewall.service";

/// Returns the requirements of a path, which an input can move.
fn path<const N: usize>(
    requirements: [fn(String) -> Requirement; N],
    directory: &str,
    input: &str,
) -> Vec<Need> {
    let help = format!("Change that on the host, or choose another path with {input}.");
    requirements.map(|requirement| (requirement(directory.to_owned()), help.clone())).into()
}

/// Checks the hosts of a configuration with the default inputs, as `quorate init` writes it.
pub async fn of_defaults(
    look: &dyn Look,
    hosts: &[(Host, std::net::IpAddr)],
    has_release: bool,
) -> Vec<Diagnostic> {
    let mut needs = Vec::new();
    if has_release {
        needs.extend(path([Writable, Executable, RootOnly], "/opt", "`install_dir`"));
    }
    needs.extend(path([Writable], DATA_DIR, "`data_dir`"));
    let runs_as_root = !has_release;
    needs.push(tools(runs_as_root));
    needs.extend(hosts.iter().map(|(_, ip)| (Reachable((*ip, 2380).into()), FIREWALL.to_owned())));
    unmet(look, hosts.iter().map(|(host, _)| (host.clone(), needs.clone())).collect()).await
}

/// Checks the hosts of a plan.
pub(super) async fn of_plan(
    look: &dyn Look,
    objects: &[Proposed<'_>],
    removals: &[&Step],
) -> Vec<Diagnostic> {
    let mut needs: BTreeMap<Host, Vec<Need>> = BTreeMap::new();
    let mut members = Vec::new();
    for object in objects {
        if files::is_on_directory_host(object.after) {
            continue;
        }
        let Ok(host) = attrs::host(object.after) else { continue };
        if !object.steps.is_empty() {
            let host_needs = needs.entry(host.clone()).or_default();
            host_needs.extend(object.steps.iter().flat_map(|step| of_step(object, &step.op)));
            host_needs.extend(of_object(object, objects));
            host_needs.extend(of_binary(object));
        }
        if is_member(object) {
            members.push((host, object));
        }
    }
    for (host, destination) in &members {
        let sources: Vec<_> =
            members.iter().filter(|(_, source)| is_new_connection(source, destination)).collect();
        if sources.is_empty() {
            continue;
        }
        // The port cannot be tested while the plan has yet to change the rules in front of it.
        if stops_firewall(removals, host) || has_own_firewall(look, host, destination).await {
            continue;
        }
        let Some(socket) = member::peer_socket(destination.after) else { continue };
        for (source_host, _) in sources {
            needs
                .entry(source_host.clone())
                .or_default()
                .push((Reachable(socket), FIREWALL.to_owned()));
        }
    }
    let disks: Vec<_> =
        members.iter().map(|(host, member)| new_disks::check(look, host, member)).collect();
    let (mut errors, small_disks, nodes, overlaps, stale_keys) = tokio::join!(
        unmet(look, needs),
        join_all(disks),
        new_nodes::of_plan(look, objects),
        super::subnets::check(look, objects),
        stale_ca_keys::check(look, objects)
    );
    errors.extend(small_disks.into_iter().flatten());
    errors.extend(nodes);
    errors.extend(overlaps);
    errors.extend(stale_keys);
    errors.extend(mixed_default_images(objects));
    errors.extend(kubeadm_reset::of_plan(objects));
    errors.extend(upgrade::preflight::check(look, objects).await);
    errors
}

/// Refuses new static pods that get different etcd releases, because their hosts' kubelets differ.
/// A member that joins an existing cluster gets that cluster's version.
fn mixed_default_images(objects: &[Proposed<'_>]) -> Option<Diagnostic> {
    let mut by_block: BTreeMap<_, Vec<&Proposed<'_>>> = BTreeMap::new();
    for pod in objects.iter().filter(|object| &*object.addr.block.kind == "etcd_static_pod") {
        // The members of one cluster have the same `cluster` attribute.
        let cluster = attrs::text_map(pod.after, "cluster");
        by_block.entry((&pod.addr.module, cluster)).or_default().push(pod);
    }
    for pods in by_block.values().filter(|pods| pods.iter().all(|pod| pod.before.is_none())) {
        let mut by_image = BTreeMap::new();
        let mut versions = BTreeSet::new();
        for inputs in pods.iter().map(|pod| Inputs::of(pod.after)) {
            let Some(image) = inputs.image() else { continue };
            by_image.entry(image).or_insert(inputs.name().unwrap_or_default());
            versions.insert(inputs.kubernetes_version());
        }
        if by_image.len() < 2 || versions.len() < 2 {
            continue;
        }
        let rows: String =
            by_image.iter().map(|(image, name)| format!("\n  {name}: {image}")).collect();
        let detail = format!(
            "The default image follows each host's kubelet, and these differ. Nothing was \
             changed.{rows}"
        );
        let error = Diagnostic::error("Members would run different etcd versions", detail);
        return Some(error.help("Set `etcd_version` or `kubernetes_version`."));
    }
    None
}

/// Returns true if two members are in the same block, and at least one is new on its host.
fn is_new_connection(source: &Proposed<'_>, destination: &Proposed<'_>) -> bool {
    let are_peers = source.addr.config() == destination.addr.config()
        && source.addr.module == destination.addr.module;
    are_peers && (is_new(source) || is_new(destination))
}

pub(super) fn is_member(object: &Proposed<'_>) -> bool {
    matches!(&*object.addr.block.kind, "etcd_service" | "etcd_static_pod")
}

/// Returns true if the plan creates a member, or moves it to another host.
fn is_new(member: &Proposed<'_>) -> bool {
    if member.steps.is_empty() {
        return false;
    }
    match member.before {
        Some(existing) => files::is_moved(existing, member.after),
        None => true,
    }
}

/// The `clients` firewall admits a new member only once the plan is applied. The join tests it.
async fn has_own_firewall(look: &dyn Look, host: &Host, member: &Proposed<'_>) -> bool {
    let unit = |object: &Value| Some(Lifecycle::of(object).firewall()?.unit);
    let Some(name) = unit(member.after).or(member.before.and_then(unit)) else { return false };
    !matches!(ask_one(look, host, Query::Unit { name }).await, Ok(Reply::Absent))
}

/// Returns true if the plan removes the `clients` firewall of a host. Until then, its rules may
/// block a new member, as those from before the host was lost do.
fn stops_firewall(removals: &[&Step], host: &Host) -> bool {
    removals.iter().any(|step| {
        let Op::Unit { name, verb: UnitVerb::Stop } = &step.op else { return false };
        step.host.as_ref() == Some(host) && name.ends_with(FIREWALL_UNIT_SUFFIX)
    })
}

/// Returns what a step needs, and names the input of a built-in module that sets its path.
fn of_step(object: &Proposed<'_>, op: &Op) -> Vec<Need> {
    let block = BuiltinBlock::of(object.addr);
    let is_kubernetes = block == Some(BuiltinBlock::KubernetesRelease) || binaries::writes_unit(op);
    let input = match block {
        _ if is_kubernetes => "binaries of your own instead of `kubernetes_version`".to_owned(),
        _ if is_member(object) && matches!(op, Op::MakeDir { .. }) => "`data_dir`".to_owned(),
        Some(BuiltinBlock::Release) => "`install_dir`".to_owned(),
        Some(BuiltinBlock::CustomBinary) => "`binaries_dir`".to_owned(),
        _ => format!("the settings of {}", object.addr.config()),
    };
    match op {
        Op::WriteFile { path: file, .. } => path([Writable], parent(file), &input),
        Op::MakeDir { path: directory, .. } => path([Writable], directory, &input),
        Op::Validate { path: file, .. } => path([Executable, RootOnly], parent(file), &input),
        Op::InstallPackages { packages } => {
            let names = packages.join(" and ");
            let input = if block == Some(BuiltinBlock::S3Packages) { "snapshots.s3." } else { "" };
            let help = if &*object.addr.block.kind == runtime::KIND {
                format!("Install {names} yourself.")
            } else {
                format!("Install {names} yourself, and set `{input}packages = []`.")
            };
            // Only Debian's family has etcd under that name, in the layout that Quorate expects.
            let is_etcd = packages.iter().any(|name| name.starts_with("etcd-server"));
            let managers = if is_etcd { "apt-get" } else { "apt-get|dnf" };
            vec![(Tools(managers.to_owned()), help)]
        }
        Op::HoldPackages { .. } => {
            vec![(
                Tools("apt-mark".to_owned()),
                "Only apt holds packages. Remove `hold`.".to_owned(),
            )]
        }
        _ => Vec::new(),
    }
}

/// Returns what a member needs to run etcd from a new directory. The old one is then removed.
fn of_binary(member: &Proposed<'_>) -> Vec<Need> {
    let binary_dir = |object: &Value| Some(parent(&systemd::binary(object)?).to_owned());
    let Some(new_dir) = binary_dir(member.after) else { return Vec::new() };
    let old_dir = if is_new(member) { None } else { member.before.and_then(binary_dir) };
    if old_dir.as_ref() == Some(&new_dir) {
        return Vec::new();
    }
    let mut needs = Vec::new();
    if systemd::running_user(member.after) != "root" {
        needs.extend(path([Requirement::Searchable], &new_dir, "`install_dir`"));
    }
    let old_release_dir = old_dir.filter(|dir| dir.contains("/etcd-v"));
    if let Some(old_dir) = old_release_dir {
        let help = "Removing the old release would delete the new one. Change `install_dir` \
                    together with `etcd_version`, or keep it.";
        needs.push((Requirement::Distinct(old_dir, new_dir), help.to_owned()));
    }
    needs
}

/// Returns what an object needs after the apply: the tools of a member, a firewall or a backup job.
fn of_object(object: &Proposed<'_>, objects: &[Proposed<'_>]) -> Vec<Need> {
    if is_member(object) && is_new(object) {
        return of_new_member(object, objects);
    }
    let (input, programs) = match BuiltinBlock::of(object.addr) {
        Some(BuiltinBlock::FirewallUnit) => ("clients", "nft"),
        Some(BuiltinBlock::S3Configuration) => ("snapshots.s3", "age rclone gzip awk"),
        _ => return Vec::new(),
    };
    // The packages that the plan installs may provide the programs.
    let mut steps = objects.iter().flat_map(|planned| planned.steps);
    if steps.any(|step| matches!(step.op, Op::InstallPackages { .. })) {
        return Vec::new();
    }
    vec![(Tools(programs.to_owned()), format!("Install that on the host, or remove `{input}`."))]
}

/// Returns what a member needs on a new host: its cluster's snapshot directory, and the tools.
fn of_new_member(member: &Proposed<'_>, objects: &[Proposed<'_>]) -> Vec<Need> {
    let mut needs = Vec::new();
    for object in objects {
        let is_its_cluster =
            object.addr.module == member.addr.module && &*object.addr.block.kind == "etcd_cluster";
        if is_its_cluster && let Some(snapshots) = ClusterAttrs::of(object.after).snapshots() {
            needs.extend(path([Writable, RootOnly], &snapshots.directory, "`snapshots.directory`"));
        }
    }
    needs.push(tools(systemd::running_user(member.after) == "root"));
    needs.extend(unmanaged_binary(member, objects));
    needs
}

/// Returns the need for a new member's etcd binary, unless the configuration installs it.
fn unmanaged_binary(member: &Proposed<'_>, objects: &[Proposed<'_>]) -> Option<Need> {
    let binary = systemd::binary(member.after)?;
    // The names in `Tools` are separated by spaces. The member's first step tests any binary.
    if binary.contains(' ') {
        return None;
    }
    for object in objects {
        let is_package = &*object.addr.block.kind == "host_package";
        if is_package || attrs::text(object.after, "path") == Some(binary.as_str()) {
            return None;
        }
    }
    let help = "With `packages = []`, Quorate does not install etcd. Copy etcd, etcdctl and \
                etcdutl to that directory from another member's host, or switch to \
                `etcd_version`: see docs/software.md#switch-from-a-package-or-unmanaged-binaries.";
    Some((Tools(binary), help.to_owned()))
}

/// Returns one error for each piece of advice. An unreachable host is reported elsewhere.
async fn unmet(look: &dyn Look, needs: BTreeMap<Host, Vec<Need>>) -> Vec<Diagnostic> {
    let mut checks = Vec::new();
    for (host, host_needs) in &needs {
        if host_needs.is_empty() {
            continue;
        }
        checks.push(in_one_round_trip(look, host, move |ask| {
            host_needs.iter().filter_map(|need| check(host, need, ask)).collect::<Vec<_>>()
        }));
    }
    let mut merged: Vec<Diagnostic> = Vec::new();
    let mut seen = BTreeSet::new();
    for error in join_all(checks).await.into_iter().filter_map(Result::ok).flatten() {
        let is_repeated = !seen.insert(error.detail.clone());
        if is_repeated {
            continue;
        }
        match merged.iter_mut().find(|earlier| earlier.help == error.help) {
            Some(earlier) => earlier.detail += &format!("\n{}", error.detail),
            None => merged.push(error),
        }
    }
    merged
}
