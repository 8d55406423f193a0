//! External events that Quorate does not cause: manual `etcdctl` commands, host failures and
//! network interruptions.

use std::mem::swap;

use quorate_providers::etcd_api::{ListedMember, Status};

use super::{Etcd, Inner, Process, Simulation, derive_id, new_member};

/// The field that a compromised member swaps between the first and the last entry of its list.
#[derive(Clone, Copy, Debug)]
pub enum SwappedField {
    /// The member ID.
    Id,
    /// The member name.
    Name,
    /// The peer URL.
    PeerUrl,
}

impl Inner {
    /// Returns the clusters that the operator's `etcdctl` may be pointed at.
    fn operated_clusters(&mut self) -> impl Iterator<Item = &mut Etcd> {
        let clusters = self.clusters.iter_mut().filter(|(id, _)| !self.hand_made.contains(*id));
        clusters.map(|(_, etcd)| etcd)
    }

    /// Returns the member list as a member reports it.
    pub(super) fn member_list_of(&self, process: &Process, etcd: &Etcd) -> Vec<ListedMember> {
        let mut members = etcd.members.clone();
        if let (Some(field), [first, .., last]) = (self.lies.get(&process.host), &mut *members) {
            match field {
                SwappedField::Id => swap(&mut first.id, &mut last.id),
                SwappedField::Name => swap(&mut first.name, &mut last.name),
                SwappedField::PeerUrl => swap(&mut first.peer_urls, &mut last.peer_urls),
            }
        }
        members
    }

    /// Returns the member list of the member that sent a status.
    pub(super) fn member_list_at(&self, status: &Status) -> Vec<ListedMember> {
        let cluster = &*status.header.cluster_id;
        let sender = self.processes_of(cluster).find(|p| p.id == *status.header.member_id);
        sender
            .map(|sender| self.member_list_of(sender, &self.clusters[cluster]))
            .unwrap_or_default()
    }
}

impl Simulation {
    /// Enables a downgrade by one minor version, as `etcdctl downgrade enable` does.
    pub fn enable_downgrade(&self) {
        for etcd in self.inner().clusters.values_mut() {
            (etcd.minor, etcd.target) = (etcd.minor - 1, Some(etcd.minor - 1));
        }
    }

    /// Makes the member on a host report a false member list.
    pub fn falsify_member_list(&self, host: &str, field: SwappedField) {
        self.inner().lies.insert(host.to_owned(), field);
    }

    /// Promotes a learner, as `etcdctl member promote` does.
    pub fn promote_by_hand(&self, name: &str) {
        let mut inner = self.inner();
        let members = inner.clusters.values_mut().flat_map(|etcd| &mut etcd.members);
        for member in members.filter(|member| member.name == name) {
            member.is_learner = false;
        }
    }

    /// Simulates `etcdctl member remove`, by name or ID. The process exits and its data remains.
    pub fn remove_by_hand(&self, name: &str) {
        let inner = &mut *self.inner();
        for etcd in inner.operated_clusters() {
            etcd.members.retain(|member| member.name != name && *member.id != *name);
        }
        inner.processes.retain(|_, process| {
            process.flag("name") != name || inner.hand_made.contains(&process.cluster)
        });
        inner.elect("a member was removed manually");
        // Quorate did not cause this loss of quorum.
        inner.quorum_losses.clear();
    }

    /// Returns true if the member has a process on any host, even one unknown to the state.
    pub fn runs_anywhere(&self, id: &str) -> bool {
        self.inner().processes.values().any(|process| process.id == id)
    }

    /// Lets only this many more learners catch up, or all of them.
    pub fn limit_promotions(&self, limit: Option<usize>) {
        self.inner().promotions_left = limit;
    }

    /// Simulates `etcdctl member add`. The new member is not started.
    pub fn add_by_hand(&self, peer_url: &str, is_learner: bool) {
        let mut inner = self.inner();
        let id = derive_id(&format!("{peer_url} by hand"));
        let added = ListedMember { is_learner, ..new_member(id, peer_url) };
        let is_there = |etcd: &&mut Etcd| etcd.members.iter().any(|m| m.peer_url() == peer_url);
        let others = inner.operated_clusters().filter(|etcd| !is_there(etcd));
        others.for_each(|etcd| etcd.members.push(added.clone()));
        inner.elect("a member was added manually");
        inner.quorum_losses.clear();
    }

    /// Fills the database of every member, which raises the NOSPACE alarm.
    pub fn exhaust_quota(&self) {
        self.inner().clusters.values_mut().for_each(|etcd| etcd.is_full = true);
    }

    /// Makes all members reject every query with a gRPC error, or answer again.
    pub fn set_rejecting(&self, is_rejecting: bool) {
        self.inner().clusters.values_mut().for_each(|etcd| etcd.is_rejecting = is_rejecting);
    }

    /// Starts a manually added member on a machine that Quorate does not know.
    pub fn start_by_hand(&self, peer_url: &str, name: &str) {
        let mut inner = self.inner();
        let members = inner.clusters.values_mut().flat_map(|etcd| &mut etcd.members);
        for member in members.filter(|member| member.peer_url() == peer_url) {
            member.name = name.to_owned();
            member.client_urls = vec![peer_url.replace("2380", "2379")];
        }
    }

    /// Sets the true time. Certificate validity is checked only once this has been called.
    pub fn set_time(&self, now: i64) {
        self.inner().clocks.now = now;
    }

    /// Sets the clock of a host, or of the [`super::OPERATOR`], ahead of the true time.
    pub fn set_clock(&self, machine: &str, seconds: i64) {
        let mut inner = self.inner();
        inner.clocks.ahead.insert(machine.to_owned(), seconds);
        inner.elect("a clock was set");
    }

    /// Makes requests time out for the members on exactly these hosts. They still vote.
    pub fn overload(&self, hosts: impl IntoIterator<Item = String>) {
        self.inner().overloaded = hosts.into_iter().collect();
    }

    /// Simulates a brief network outage, so that all peers must repeat their TLS handshakes.
    pub fn drop_connections(&self) {
        let mut inner = self.inner();
        inner.links.clear();
        inner.elect("the network was interrupted");
        inner.quorum_losses.clear();
    }

    /// Powers off a host until it is revived. Its disk is preserved.
    pub fn kill(&self, host: &str) {
        let mut inner = self.inner();
        inner.dead.insert(host.to_owned());
        inner.rebootstrapping.remove(host);
        inner.api_servers.remove(host);
        inner.processes.retain(|(of, _), _| of != host);
        inner.elect("a host died");
        // Quorate did not cause this loss of quorum.
        inner.quorum_losses.clear();
    }

    /// Prevents a member on the host from starting while its manifest or unit contains `word`.
    pub fn fail_start_on(&self, host: &str, word: &str) {
        self.inner().start_blockers.insert(host.to_owned(), word.to_owned());
    }

    /// Makes the member on a host exit now and on every start, or lets it start again.
    pub fn set_crashing(&self, host: &str, is_crashing: bool) {
        let mut inner = self.inner();
        inner.crashing.remove(host);
        if is_crashing {
            inner.crashing.insert(host.to_owned());
            inner.processes.retain(|(of, _), _| of != host);
            inner.elect("a member crashed");
        }
    }

    /// Drops all peer traffic of a host, or lets it pass again. Clients can still connect.
    pub fn set_peer_port_blocked(&self, host: &str, is_blocked: bool) {
        let mut inner = self.inner();
        if is_blocked {
            inner.blocked.insert(host.to_owned());
        } else if !inner.blocked.remove(host) {
            return;
        }
        inner.elect("a firewall changed");
    }

    /// Forgets the recorded losses of quorum, after an event that Quorate did not cause.
    pub fn forget_quorum_losses(&self) {
        self.inner().quorum_losses.clear();
    }

    /// Boots a host again.
    pub fn revive(&self, host: &str) {
        let mut inner = self.inner();
        if inner.dead.remove(host) {
            inner.shutting_down.remove(host);
            *inner.boots.entry(host.to_owned()).or_default() += 1;
        }
    }
}
