//! Derives from a plan what its hosts must provide, so that an apply does not fail halfway.

use std::collections::BTreeMap;

use quorate_engine::checks::Proposed;
use quorate_engine::diag::Diagnostic;
use quorate_engine::observe::join_all;
use quorate_engine::value::Value;
use quorate_engine::world::Requirement::{self, Executable, Reachable, RootOnly, Tools, Writable};
use quorate_engine::world::{Host, Look, Op, Query, Reply, Step, UnitVerb};

use super::new_disks;
use crate::attrs;
use crate::builtin_block::BuiltinBlock;
use crate::etcd::resource::cluster::ClusterAttrs;
use crate::etcd::runner::systemd;
use crate::etcd::spec::member::{self, Lifecycle};
use crate::etcd::topology::exchange::{ask_one, in_one_round_trip};
use crate::etcd::topology::requirement::{Need, check, tools};
use crate::host::files;
use crate::kube::release::DATA_DIR;
use crate::transport::path::parent;

const FIREWALL: &str = "Open the peer port and the client port between the members, in the hosts' \
                        firewall (ufw, firewalld, nftables) and in any on the network.";

/// How the modules end the name of the unit that loads the `clients` firewall.
const FIREWALL_UNIT_SUFFIX: &str = "-firewall.service";

/// Returns the requirements of a path, which an input can move.
fn path<const N: usize>(all: [fn(String) -> Requirement; N], at: &str, input: &str) -> Vec<Need> {
    let help = format!("Change that on the host, or choose another path with {input}.");
    all.map(|requirement| (requirement(at.to_owned()), help.clone())).into()
}

/// Checks the hosts of a configuration with the default inputs, as `quorate init` writes it.
pub async fn of_defaults(
    look: &dyn Look,
    hosts: &[(Host, std::net::IpAddr)],
    has_release: bool,
) -> Vec<Diagnostic> {
    let mut needs = path([Writable, Executable, RootOnly], "/opt", "`install_dir`");
    needs.retain(|_| has_release);
    needs.extend(path([Writable], DATA_DIR, "`data_dir`").into_iter().chain([tools(!has_release)]));
    needs.extend(hosts.iter().map(|(_, ip)| (Reachable((*ip, 2380).into()), FIREWALL.to_owned())));
    unmet(look, hosts.iter().map(|(host, _)| (host.clone(), needs.clone())).collect()).await
}

/// Checks the hosts of a plan.
pub(super) async fn of_plan(
    look: &dyn Look,
    all: &[Proposed<'_>],
    removals: &[&Step],
) -> Vec<Diagnostic> {
    let mut needs: BTreeMap<Host, Vec<Need>> = BTreeMap::new();
    let real = all.iter().filter(|of| !files::is_simulated(of.after));
    let hosted = Vec::from_iter(real.filter_map(|of| Some((attrs::host(of.after).ok()?, of))));
    for (host, object) in hosted.iter().filter(|(_, of)| !of.steps.is_empty()) {
        let own = needs.entry(host.clone()).or_default();
        own.extend(object.steps.iter().flat_map(|step| of_step(object, &step.op)));
        own.extend(of_object(object, all));
        own.extend(of_binary(object).into_iter().flatten());
    }
    let members = Vec::from_iter(hosted.iter().filter(|(_, of)| is_member(of)));
    for (host, to) in &members {
        let mut sources = members.clone();
        sources.retain(|(_, of)| {
            of.addr.config() == to.addr.config()
                && of.addr.module == to.addr.module
                && (is_new(of) || is_new(to))
        });
        if !sources.is_empty()
            && !stops_firewall(removals, host)
            && !has_own_firewall(look, host, to).await
        {
            let port = member::peer_socket(to.after).map(|at| (Reachable(at), FIREWALL.to_owned()));
            sources
                .iter()
                .for_each(|of| needs.entry(of.0.clone()).or_default().extend(port.clone()));
        }
    }
    let disks = members.iter().map(|(host, member)| new_disks::check(look, host, member));
    let disks: Vec<_> = disks.collect();
    let (mut errors, small_disks) = tokio::join!(unmet(look, needs), join_all(disks));
    errors.extend(small_disks.into_iter().flatten());
    errors
}

fn is_member(object: &Proposed<'_>) -> bool {
    matches!(&*object.addr.block.kind, "etcd_service" | "etcd_static_pod")
}

fn is_new(member: &Proposed<'_>) -> bool {
    !member.steps.is_empty() && member.before.is_none_or(|old| files::is_moved(old, member.after))
}

/// The `clients` firewall admits a new member only once the plan is applied. The join tests it.
async fn has_own_firewall(look: &dyn Look, host: &Host, of: &Proposed<'_>) -> bool {
    let unit = |object: &Value| Some(Lifecycle::of(object).firewall()?.unit);
    let Some(name) = unit(of.after).or(of.before.and_then(unit)) else { return false };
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
    let input = match block {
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
            let input = if block == Some(BuiltinBlock::S3Packages) { "snapshots.s3." } else { "" };
            let names = packages.join(" and ");
            let help = format!("Install {names} yourself, and set `{input}packages = []`.");
            vec![(Tools("apt-get".to_owned()), help)]
        }
        _ => Vec::new(),
    }
}

/// Returns what a member needs to run etcd from a new directory. The old one is then removed.
fn of_binary(member: &Proposed<'_>) -> Option<Vec<Need>> {
    let dir = |of| Some(parent(&systemd::binary(of)?).to_owned());
    let old = member.before.filter(|_| !is_new(member)).and_then(dir);
    let new = dir(member.after).filter(|new| old.as_ref() != Some(new))?;
    let mut needs = path([Requirement::Searchable], &new, "`install_dir`");
    needs.retain(|_| systemd::running_user(member.after) != "root");
    let help = "Removing the old release would delete the new one. Change `install_dir` together \
                with `etcd_version`, or keep it.";
    let old = old.filter(|old| old.contains("/etcd-v"));
    needs.extend(old.map(|old| (Requirement::Distinct(old, new), help.to_owned())));
    Some(needs)
}

/// Returns what an object needs after the apply: the tools of a member, a firewall or a backup job.
fn of_object(object: &Proposed<'_>, all: &[Proposed<'_>]) -> Vec<Need> {
    let steps = || all.iter().flat_map(|of| of.steps);
    let installs = || steps().any(|step| matches!(step.op, Op::InstallPackages { .. }));
    let needed_by = |input, names: &str| {
        vec![(Tools(names.to_owned()), format!("Install that on the host, or remove `{input}`."))]
    };
    match BuiltinBlock::of(object.addr) {
        _ if is_member(object) && is_new(object) => {
            let clusters = all.iter().filter(|of| {
                of.addr.module == object.addr.module && &*of.addr.block.kind == "etcd_cluster"
            });
            let snapshots = clusters.filter_map(|of| ClusterAttrs::of(of.after).snapshots());
            let paths = snapshots
                .flat_map(|of| path([Writable, RootOnly], &of.directory, "`snapshots.directory`"));
            paths.chain([tools(systemd::running_user(object.after) == "root")]).collect()
        }
        Some(BuiltinBlock::FirewallUnit) if !installs() => needed_by("clients", "nft"),
        Some(BuiltinBlock::S3Configuration) if !installs() => {
            needed_by("snapshots.s3", "age rclone gzip awk")
        }
        _ => Vec::new(),
    }
}

/// Returns one error for each piece of advice. An unreachable host is reported elsewhere.
async fn unmet(look: &dyn Look, needs: BTreeMap<Host, Vec<Need>>) -> Vec<Diagnostic> {
    let hosts = needs.iter().filter(|(_, needs)| !needs.is_empty()).map(|(host, needs)| {
        in_one_round_trip(look, host, move |ask| {
            Vec::from_iter(needs.iter().filter_map(|need| check(host, need, ask)))
        })
    });
    let mut errors: Vec<Diagnostic> = Vec::new();
    for error in join_all(Vec::from_iter(hosts)).await.into_iter().flatten().flatten() {
        if errors.iter().all(|known| !known.detail.contains(&error.detail)) {
            match errors.iter_mut().find(|known| known.help == error.help) {
                Some(known) => known.detail += &format!("\n{}", error.detail),
                None => errors.push(error),
            }
        }
    }
    errors
}
