//! Outages in which the hosts stay reachable, and how the operator ends them.

use std::collections::BTreeMap;

use quorate_transport::fake::{FakeFile, World};

use super::desired::DATA_DIRS;
use super::run::{MACHINES, Run};

pub(super) const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
/// Where the operator moves a manifest to stop its pod.
const PARKED_MANIFEST: &str = "/root/etcd.yaml";
pub(super) const UNIT: &str = "etcd.service";

/// A way to take a member out of its cluster without losing its data.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Outage {
    /// `systemctl stop`, or the manifest is moved away. An apply can start the member.
    Stopped,
    /// The member exits on every start, for a reason that no apply can fix.
    Crashing,
    /// A firewall drops the member's peer traffic.
    PeerPortBlocked,
    /// The host boots without the file system of its data directory.
    Unmounted,
}

/// The contents of a file system that is not mounted.
pub(super) struct Disk {
    mount_point: &'static str,
    files: BTreeMap<String, FakeFile>,
    directories: BTreeMap<String, (u32, String, String)>,
}

impl Disk {
    /// Removes everything below a directory from a host, and returns it.
    fn take(mount_point: &'static str, world: &mut World) -> Disk {
        let below = format!("{mount_point}/");
        Disk {
            mount_point,
            files: world.files.extract_if(.., |path, _| path.starts_with(&below)).collect(),
            directories: world.directories.extract_if(.., |p, _| p.starts_with(&below)).collect(),
        }
    }

    /// Returns true if a member has written data to the bare mount point.
    pub fn is_shadowed(&self, world: &World) -> bool {
        has_member_data(self.mount_point, world)
    }
}

impl Run {
    pub fn begin_outage(&mut self, host: usize, outage: Outage) {
        let name = format!("h{host}");
        self.log(format!("{name}: {outage:?}"));
        match outage {
            Outage::Stopped => self.stop_member(host),
            Outage::Crashing => self.simulation.set_crashing(&name, true),
            Outage::PeerPortBlocked => self.simulation.set_peer_port_blocked(&name, true),
            Outage::Unmounted => self.unmount(host),
        }
        self.wait();
        self.simulation.forget_quorum_losses();
    }

    /// Ends every outage of a host.
    pub fn end_outage(&mut self, host: usize) {
        let name = format!("h{host}");
        self.simulation.set_crashing(&name, false);
        self.simulation.set_peer_port_blocked(&name, false);
        self.mount(host);
        self.start_member(host);
    }

    /// Ends all outages, and boots all hosts.
    pub fn recover_all(&mut self) {
        self.log("all hosts are back");
        (0..MACHINES).for_each(|host| self.recover_host(host));
        self.wait();
    }

    fn stop_member(&mut self, host: usize) {
        if !self.simulation.running().contains_key(&format!("h{host}")) {
            return;
        }
        let mut world = self.hosts[host].world();
        // An earlier outage may have left a manifest here that an apply has since superseded.
        world.files.remove(PARKED_MANIFEST);
        move_file(MANIFEST, PARKED_MANIFEST, &mut world);
        set_unit_state("inactive", &mut world);
        self.stopped.insert(host, world.done.len());
    }

    /// Starts a member that the operator stopped, unless an apply has changed its host since.
    fn start_member(&mut self, host: usize) {
        let mut world = self.hosts[host].world();
        if self.stopped.remove(&host) == Some(world.done.len()) {
            move_file(PARKED_MANIFEST, MANIFEST, &mut world);
            set_unit_state("active", &mut world);
        }
        world.files.remove(PARKED_MANIFEST);
    }

    fn unmount(&mut self, host: usize) {
        let has_data = |dir: &&str| has_member_data(dir, &self.hosts[host].world());
        let Some(dir) = DATA_DIRS.into_iter().find(has_data) else { return };
        if self.is_unreachable(host) || self.unmounted.contains_key(&host) {
            return;
        }
        self.reboot(host);
        self.hosts[host].world().unmounted.insert(dir.to_owned());
        self.unmounted.insert(host, Disk::take(dir, &mut self.hosts[host].world()));
        self.allow_bootstrap_if_unguarded();
    }

    /// Boots a host with its file system, which hides what was written to the mount point.
    fn mount(&mut self, host: usize) {
        let Some(disk) = self.unmounted.remove(&host) else { return };
        self.reboot(host);
        let mut world = self.hosts[host].world();
        Disk::take(disk.mount_point, &mut world);
        world.unmounted.clear();
        world.directories.extend(disk.directories);
        disk.files.into_iter().for_each(|(path, file)| world.put(&path, file));
    }

    fn reboot(&self, host: usize) {
        self.simulation.kill(&format!("h{host}"));
        self.simulation.revive(&format!("h{host}"));
    }

    /// Makes every host log what a TLS handshake with a crafted server name makes etcd log.
    pub fn inject_log_lines(&self) {
        let injected =
            ["has already been bootstrapped", "tocommit(9) is out of range [lastIndex(0)]"];
        let line = |text| format!(r#"{{"msg":"rejected connection","server-name":"{text}"}}"#);
        self.hosts.iter().for_each(|host| host.world().log = injected.map(line).into());
    }
}

fn has_member_data(data_dir: &str, world: &World) -> bool {
    world.files.contains_key(&format!("{data_dir}/member/id"))
}

fn move_file(from: &str, to: &str, world: &mut World) {
    let file = world.files.remove(from);
    world.files.extend(file.map(|file| (to.to_owned(), file)));
}

fn set_unit_state(state: &str, world: &mut World) {
    if let Some(Some(unit)) = world.units.get_mut(UNIT) {
        state.clone_into(&mut unit.active);
    }
}
