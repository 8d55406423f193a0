//! Preflight checks, based on `data.host`, that a host can run an etcd member.

use std::net::{IpAddr, SocketAddr};

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Disk, Host, Query, Reply};

use crate::etcd::spec::flags::EtcdMember;
use crate::etcd::spec::member::storage_dirs;
use crate::host::facts::Facts;
use crate::host::readiness::{self, Readiness, port_conflict};
use crate::kube_formats::release::DATA_DIR;

/// Certificates are backdated by this much, so that they are valid on hosts with a slow clock.
const MAX_CLOCK_SKEW_MS: i64 = 300_000;
/// etcd preallocates two 64 MB WAL files before it writes anything.
pub const MIN_FREE_BYTES: u64 = 200_000_000;
const MIN_FREE_MIB: i64 = (MIN_FREE_BYTES >> 20).cast_signed();

/// Checks whether a host is ready for a member. `unit` may already be running that member.
pub(crate) fn for_member(config: &Value, member: &EtcdMember, unit: Option<&str>) -> Readiness {
    readiness::of(config, "this etcd member", |facts| {
        let listens = listeners(member);
        let mut problems: Vec<String> = Vec::new();
        problems.extend(missing_address(facts, &listens));
        problems.extend(listens.iter().filter_map(|address| port_conflict(facts, *address, unit)));
        // A member can listen on one port at several addresses.
        problems.dedup();
        problems.extend(clock_skew(facts));
        problems.extend(low_disk_space(facts, member));
        problems.extend(second_manifest(facts, member));
        problems
    })
}

/// Returns the addresses that a member listens on, according to its final flags.
fn listeners(member: &EtcdMember) -> Vec<SocketAddr> {
    let flags = member.flags();
    let urls = flags.iter().filter(|flag| flag.name.starts_with("listen-"));
    let urls = urls.flat_map(|flag| flag.value.split(','));
    let socket_of = |url: &str| {
        let (_scheme, socket) = url.split_once("://")?;
        socket.trim_end_matches('/').parse().ok()
    };
    urls.filter_map(socket_of).collect()
}

fn missing_address(facts: &Facts, listens: &[SocketAddr]) -> Option<String> {
    let addresses = facts.addresses.as_ref().filter(|addresses| !addresses.is_empty())?;
    let can_bind = |ip: IpAddr| {
        ip.is_loopback()
            || ip.is_unspecified()
            || addresses.iter().any(|address| address.parse() == Ok(ip))
    };
    let foreign = listens.iter().map(SocketAddr::ip).find(|ip| !can_bind(*ip))?;
    Some(format!(
        "{foreign} is not one of its addresses: it has {}. Declare one of those. If only SSH uses \
         {foreign}, see docs/reference/hosts.md, \"Cloud machines with two addresses\"",
        addresses.join(", ")
    ))
}

fn clock_skew(facts: &Facts) -> Option<String> {
    let offset = facts.clock_offset_ms.filter(|offset| offset.abs() > MAX_CLOCK_SKEW_MS)?;
    let minutes = offset.abs() / 60_000;
    let side = if offset > 0 { "ahead of" } else { "behind" };
    Some(format!(
        "its clock is {minutes} minutes {side} the local clock, so one of the two machines will \
         reject new certificates: correct the clock, preferably with NTP"
    ))
}

fn low_disk_space(facts: &Facts, member: &EtcdMember) -> Option<String> {
    let free = facts.readiness.as_ref()?.free_mib.filter(|free| *free < MIN_FREE_MIB)?;
    // Another directory may be on another disk, which `small_disk` measures.
    (member.data_dir == DATA_DIR).then(|| {
        format!("there is too little space for {} (less than {} MiB)", member.data_dir, free + 64)
    })
}

/// Returns the data directory and the WAL directory of a member, which need not exist yet.
pub(crate) fn storage(object: &Value, data_dir: String) -> [String; 2] {
    [data_dir.clone(), storage_dirs(object).pop().unwrap_or(data_dir)]
}

/// Returns the error for a disk on which a new member cannot start. The facts of its host cover the
/// default data directory.
pub(crate) fn small_disk((Ask { host, query }, reply): (&Ask, &Reply)) -> Option<Diagnostic> {
    let Query::Disk { path } = query else { return None };
    let Reply::Disk(disk) = reply else { return None };
    if path == DATA_DIR {
        return None;
    }
    lack_of_space(host, path, disk, MIN_FREE_BYTES)
}

/// Returns an error if the disk that a member would use for `path` has less than `needed` bytes.
pub fn lack_of_space(host: &Host, path: &str, disk: &Disk, needed: u64) -> Option<Diagnostic> {
    if disk.free >= needed {
        return None;
    }
    let detail = format!(
        "The file system of {path} on {host} has {} MB free, and the member needs {} MB. Nothing \
         was changed.",
        disk.free / 1_000_000,
        needed.div_ceil(1_000_000)
    );
    let help = "Enlarge the disk, or free some space.";
    Some(Diagnostic::error("Not enough disk space", detail).help(help))
}

/// Reports a copy of the manifest, which the kubelet would treat as a second pod of the same name.
fn second_manifest(facts: &Facts, member: &EtcdMember) -> Option<String> {
    let is_copy = |path: &&String| {
        path.rsplit('/').next().is_some_and(|name| name.contains(&member.pod_name))
    };
    let copy = facts.readiness.as_ref()?.manifests.iter().flatten().find(is_copy)?;
    Some(format!(
        "the kubelet also runs {copy} as a pod, regardless of its extension: move it elsewhere"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::spec::flags::Peer;
    use crate::host::readiness::tests::{host, listener, readiness};

    fn problems(config: &Value) -> Vec<String> {
        let address = "10.0.0.6".parse().unwrap();
        let peers = [Peer::at("infra0", address, 2380)];
        for_member(
            config,
            &EtcdMember::initial("1.29.4".parse().unwrap(), "infra0", address, &peers),
            Some("etcd.service"),
        )
        .problems
    }

    #[test]
    fn each_problem_is_reported() {
        let known = Value::object([("10.0.0.6:2379", Value::object([("process", "etcd".into())]))]);
        let copy = crate::testing::list(["/x/etcd.yaml.bak"]);
        let table: [((&'static str, Value), &str); 7] = [
            (("addresses", crate::testing::list(["10.0.0.7"])), "it has 10.0.0.7"),
            (listener("10.0.0.6:2379"), "port 2379 is in use by socat"),
            (readiness("listeners", known), "To adopt its cluster"),
            (("clock_offset_ms", (-86_400_000).into()), "1440 minutes behind"),
            (readiness("free_mib", 64.into()), "less than 128 MiB"),
            (readiness("manifests", copy), "/x/etcd.yaml.bak"),
            (listener("127.0.0.1:2381"), "port 2381"),
        ];
        for (change, expected) in table {
            let problems = problems(&host(&[change]));
            assert!(
                matches!(&problems[..], [problem] if problem.contains(expected)),
                "{problems:?}"
            );
        }
    }

    #[test]
    fn a_host_that_is_ready_or_not_known_has_no_problems() {
        // The member itself, run by a unit that Quorate did not write.
        let own = Value::object([("process", "etcd".into()), ("unit", "etcd.service".into())]);
        let own = Value::object([("10.0.0.6:2379", own)]);
        let own = host(&[readiness("listeners", own)]);
        let elsewhere = host(&[listener("127.0.0.1:2379")]);
        for config in [host(&[]), elsewhere, own, Value::object::<&str>([])] {
            assert_eq!(problems(&config), [""; 0]);
        }
    }
}
