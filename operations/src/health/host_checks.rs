//! The checks of a member's own host: its disks, its data and its files.

use quorate_engine::addr::ModuleInstance;
use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::provider::Remains;
use quorate_engine::world::{Disk, Reply};
use quorate_providers::advice::rebuild_command;
use quorate_providers::etcd::plan::preflight::MIN_FREE_BYTES;
use quorate_providers::etcd::spec::listeners;
use quorate_providers::etcd::topology::former_member::Returned;
use quorate_providers::etcd::topology::kubespray;
use quorate_providers::etcd::topology::observation::Observation;
use quorate_providers::units::size;
use quorate_transport::path::below;
use quorate_transport::sh;

use super::problem::Problem;
use super::status::MemberHost;
use super::view::View;

/// The size of a WAL file. etcd exits if it cannot preallocate the next one
/// (`wal.SegmentSizeBytes`).
const WAL_FILE_BYTES: u64 = 64_000_000;
const MIN_FREE_INODES: u64 = 1000;
const FREE_SPACE: &str = "Enlarge the disk, or delete other files on it, such as old snapshots. \
                          Do not delete anything in `member` or in the WAL directory.";

/// Describes a file system that has fewer free bytes or inodes than these.
fn shortage(
    observed: &Observation,
    (path, disk): &(String, Disk),
    bytes: u64,
    inodes: u64,
) -> Option<String> {
    let left = match disk.free_inodes.filter(|free| *free < inodes) {
        Some(free) => format!("{free} free inodes"),
        None if disk.free < bytes => format!("{} free", size(disk.free)),
        None => return None,
    };
    Some(format!("The file system of {path} on {} has {left}.", observed.member.host))
}

pub(super) fn disk_full(observed: &Observation) -> Option<Problem> {
    let evidence =
        observed.disks.iter().find_map(|disk| shortage(observed, disk, WAL_FILE_BYTES, 1))?;
    let detail = format!("{evidence} etcd exits when it cannot create its next WAL file of 64 MB.");
    Some(Problem::new("Disk is full", detail, FREE_SPACE))
}

/// A defragmentation, a snapshot from the leader and a scheduled one each copy the database.
pub(super) fn disk_nearly_full(observed: &Observation) -> Option<Problem> {
    let database_size = observed.state.api.status.as_ref().map_or(0, |status| status.db_size);
    let mut disks: Vec<&(String, Disk)> = Vec::new();
    // A full disk has a finding of its own.
    if disk_full(observed).is_none() {
        disks.extend(&observed.disks);
    }
    disks.extend(&observed.snapshot_disk);
    for disk @ (path, _) in disks {
        let is_wal = observed.member.wal_dir.as_ref() == Some(path);
        let needed = MIN_FREE_BYTES.saturating_add(if is_wal { 0 } else { database_size });
        if let Some(evidence) = shortage(observed, disk, needed, MIN_FREE_INODES) {
            let detail = format!(
                "{evidence} Keep {} and {MIN_FREE_INODES} inodes free there.",
                size(needed)
            );
            return Some(Problem::new("Disk is nearly full", detail, FREE_SPACE));
        }
    }
    None
}

/// A member that responds may run as another user than recorded, and an unfinished change may have
/// given the data to its next user.
pub(super) fn wrong_owner(observed: &Observation) -> Option<Problem> {
    let MemberHost { name, host, user, next_user, data_dir, wal_dir, .. } = &observed.member;
    // A new disk or a bare mount point belongs to root, and has no data to give back.
    let has_data = |path: &String| path != data_dir || observed.state.has_data;
    let mut owners = observed.other_owners.iter().filter(|(path, _)| has_data(path));
    let (path, owner) = owners.find(|(_, owner)| Some(owner) != next_user.as_ref())?;
    if observed.state.api.status.is_ok() {
        return None;
    }
    let user = user.as_ref()?;
    let detail = format!("{name} runs as {user}, but its data in {path} belongs to {owner}.");
    // That user could turn any path within the data directory into a link.
    let wal_dir = wal_dir.as_deref().filter(|dir| below(dir, data_dir).is_none());
    let chown = sh::join(["chown", "-hR", user, data_dir].into_iter().chain(wal_dir));
    let help =
        help!("Keep the data. Run this as root on {host}, then `{}`:\n  {chown}", Quorate::Apply);
    Some(Problem::new("Data has the wrong owner", detail, help))
}

/// A static pod starts on a bare mount point, and copies the data from the leader.
pub(super) fn mount_missing(observed: &Observation) -> Option<Problem> {
    let name = &observed.member.name;
    let path = observed.state.missing_mount.as_ref()?;
    let detail =
        format!("The member data belongs on {path}, which is not mounted on the host of {name}.");
    let summary = "Data mount is missing";
    if observed.state.has_data {
        let help = help!(
            "Mount it, or remove it from /etc/fstab if it is no longer used. If {name} has run \
             without it, the data on that disk is outdated, which Quorate cannot detect after the \
             mount. In that case, rebuild the member once the others are healthy{}",
            rebuild_command(observed.member.addr.as_ref())
        );
        return Some(Problem::new(summary, detail, help));
    }
    let help = help!(
        "Mount the file system, then run `{}` to start the member. Do not replace the member \
         unless the disk is permanently lost.",
        Quorate::Apply
    );
    let by_hand = "Mount the file system, and only then start etcd. Do not remove the member \
                   unless the disk is permanently lost.";
    Some(Problem::new(summary, detail, help).without_state(by_hand))
}

/// Without quorum, `quorum_lost` reports the missing data, because `apply` cannot repair it.
pub(super) fn data_missing(view: &View<'_>) -> Vec<Problem> {
    view.each_host(|observed| {
        if !observed.has_lost_data() {
            return None;
        }
        let mut peers = view.hosts.iter().filter(|other| other.is_peer_of(&observed.member));
        if !peers.any(|peer| view.is_serving(peer)) {
            return None;
        }
        // `apply` would refuse to rebuild the member, so the advice would be wrong.
        if view.denial_to_join(&observed.member).is_some() {
            return None;
        }
        let MemberHost { name, host, data_dir, .. } = &observed.member;
        let detail =
            format!("{name} cannot start, because {data_dir} on {host} has no member data.");
        let help =
            help!("Run `{}` to rebuild the member from the data of its peers.", Quorate::Apply);
        Some(Problem::new("Member data is missing", detail, help))
    })
}

pub(super) fn no_bootstrap_guard(observed: &Observation) -> Option<Problem> {
    if !observed.lacks_bootstrap_guard || !observed.state.has_data {
        return None;
    }
    // During an unfinished change, the host may not match the recorded settings.
    if observed.member.is_changing {
        return None;
    }
    let name = &observed.member.name;
    let detail = format!("{name} could form a new, empty cluster if it starts without its data.");
    let help = help!(
        "Run `{}` to add the guard. A member in `keep_existing_config` has to be removed from that \
         list first, and a `stacked` one has to be converted.",
        Quorate::Apply
    );
    Some(Problem::new("No bootstrap guard", detail, help))
}

pub(super) fn kubespray_returned(view: &View<'_>) -> Vec<Problem> {
    // An interrupted takeover may not have replaced the unit yet.
    let taken_back = view.observations.iter().filter(|observed| observed.has_unit_of_kubespray);
    let members = taken_back.map(|observed| &observed.member).filter(|member| !member.is_changing);
    let members: Vec<&MemberHost> = members.collect();
    let Some(first) = members.first() else { return Vec::new() };
    let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
    let detail = format!(
        "Kubespray has replaced the unit of {}. That unit starts Kubespray's etcd, which cannot \
         read the data of a later release.",
        names.join(", ")
    );
    let help = help!(
        "Keep the data, and run `{}` to put back Quorate's files. {}",
        Quorate::Apply,
        Help::from(kubespray::KEEP_AWAY)
    );
    vec![Problem::new("Kubespray has taken etcd back", detail, help).seen_by(first)]
}

pub(super) fn former_member_serving(returned: &Returned<'_>) -> Option<Problem> {
    if returned.remains != Remains::Serving {
        return None;
    }
    let member = &returned.member;
    let host = member.at.host.with_address();
    let url = member.at.endpoints.first()?;
    let detail = format!("The member on {host} was removed, but serves a second cluster at {url}.");
    let found = Diagnostic::warning("Split brain detected", detail);
    let found = if returned.accepts_ssh {
        found.next(NextStep::Restore).help(help!(
            "Run `{}` while the configured members serve. It saves a snapshot of the second \
             cluster and, once you approve, stops it. Otherwise, power that host off.",
            Quorate::Restore
        ))
    } else {
        found.help(help!(
            "Power that host off, or repair SSH access to it and run `{}`.",
            Quorate::Restore
        ))
    };
    Some(Problem { witness: Some(member.addr.clone()), ..found.into() })
}

pub(super) fn former_member_returned(returned: &Returned<'_>) -> Option<Problem> {
    let member = &returned.member;
    let (key, _) = member.addr.split_lost_host()?;
    let help = match returned.remains {
        Remains::Idle => help!("Run `{}` to stop that member and rename its data.", Quorate::Apply),
        Remains::Unknown => help!(
            "Quorate cannot confirm the identity and condition of its etcd, and leaves it alone. \
             Wipe the host unless it is in use. To forget it:\n  {}",
            Quorate::StateRm.with(Argument::Address(ModuleInstance::lost_host(key).to_string()))
        ),
        Remains::Nothing | Remains::Foreign | Remains::Serving => return None,
    };
    let host = member.at.host.with_address();
    let detail = format!("{host} was unreachable when its member was removed.");
    let found = Problem::new("A lost host has returned", detail, help);
    Some(Problem { witness: Some(member.addr.clone()), ..found })
}

pub(super) fn open_listener(observed: &Observation) -> Option<Problem> {
    listeners::warning(&observed.member.name, &observed.listeners).map(Problem::from)
}

pub(super) fn firewall_stopped(observed: &Observation) -> Option<Problem> {
    let unit = observed.member.firewall_unit.as_ref()?;
    let Some(Reply::Unit(state)) = &observed.firewall else { return None };
    if !matches!(&*state.active, "inactive" | "failed") {
        return None;
    }
    let detail = format!(
        "{unit} on {} is {}, so etcd's ports may be open.",
        observed.member.host, state.active
    );
    Some(Problem::new(
        "Firewall is stopped",
        detail,
        help!("Run `{}` to start it.", Quorate::Apply),
    ))
}
