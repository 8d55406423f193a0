//! Things that happen to clusters in memory without a step of ours: people use `etcdctl`, hosts
//! die, networks are interrupted.

use super::{Etcd, Simulation, identity, new_member};
use crate::etcd::api::Listed;

impl Simulation {
    /// Removes a member as `etcdctl member remove` does, by its name or identity: its process ends,
    /// and its data stay.
    pub fn remove_by_hand(&self, name: &str) {
        let mut inner = self.inner();
        for etcd in inner.clusters.values_mut() {
            etcd.members.retain(|member| member.name != name && member.id != name);
        }
        inner.processes.retain(|_, process| process.flag("name") != name);
        inner.elect("somebody removed a member");
        // That was no step of ours.
        inner.trouble.clear();
    }

    /// True if a member has a process, whoever may know of it.
    pub fn runs_anywhere(&self, id: &str) -> bool {
        self.inner().processes.values().any(|process| process.id == id)
    }

    /// Adds a member as `etcdctl member add` does, which nobody has started yet.
    pub fn add_by_hand(&self, peer_url: &str, is_learner: bool) {
        let mut inner = self.inner();
        let id = identity(&format!("{peer_url} by hand"));
        let added = Listed { is_learner, ..new_member(id, peer_url) };
        let is_there = |etcd: &&mut Etcd| etcd.members.iter().any(|m| m.peer_url() == peer_url);
        let others = inner.clusters.values_mut().filter(|etcd| !is_there(etcd));
        others.for_each(|etcd| etcd.members.push(added.clone()));
        inner.elect("somebody added a member");
        inner.trouble.clear();
    }

    /// Fills the databases of all members.
    pub fn fill(&self) {
        self.inner().clusters.values_mut().for_each(|etcd| etcd.is_full = true);
    }

    /// Switches users and roles on or off, as `etcdctl auth` does.
    pub fn have_users(&self, has_users: bool) {
        self.inner().clusters.values_mut().for_each(|etcd| etcd.has_users = has_users);
    }

    /// Starts a member that was added by hand, on a machine that nobody knows.
    pub fn start_by_hand(&self, peer_url: &str, name: &str) {
        let mut inner = self.inner();
        let members = inner.clusters.values_mut().flat_map(|etcd| &mut etcd.members);
        for member in members.filter(|member| member.peer_url() == peer_url) {
            member.name = name.to_owned();
            member.client_urls = vec![peer_url.replace("2380", "2379")];
        }
    }

    /// Sets the time, from which on certificates count, and end.
    pub fn pass(&self, now: i64) {
        self.inner().clocks.now = now;
    }

    /// Sets the clock of a host, or of the [`super::OPERATOR`], ahead of the true time.
    pub fn set_clock(&self, machine: &str, seconds: i64) {
        let mut inner = self.inner();
        inner.clocks.ahead.insert(machine.to_owned(), seconds);
        inner.elect("a clock was set");
    }

    /// Lets the members on these hosts, and no others, answer too late. They still vote.
    pub fn overload(&self, hosts: impl IntoIterator<Item = String>) {
        self.inner().overloaded = hosts.into_iter().collect();
    }

    /// Interrupts the network for a moment: all members have to let each other in again.
    pub fn interrupt(&self) {
        let mut inner = self.inner();
        inner.links.clear();
        inner.elect("the network was interrupted");
        inner.trouble.clear();
    }

    /// Ends everything on a host at once, until it is revived. What is on its disk stays.
    pub fn kill(&self, host: &str) {
        let mut inner = self.inner();
        inner.dead.insert(host.to_owned());
        inner.api_servers.remove(host);
        inner.processes.retain(|(of, _), _| of != host);
        inner.elect("a host died");
        // That was no step of ours.
        inner.trouble.clear();
    }

    /// Lets no member start on a host as long as its files have this word.
    pub fn refuse_to_start(&self, host: &str, word: &str) {
        self.inner().refused.insert(host.to_owned(), word.to_owned());
    }

    /// Boots a host again.
    pub fn revive(&self, host: &str) {
        self.inner().dead.remove(host);
    }
}
