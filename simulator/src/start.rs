//! Simulates etcd startup: from existing data, or from the flags if the data directory is empty.

use std::collections::{BTreeMap, BTreeSet};

use quorate_operations::restore::cluster_id;
use quorate_providers::etcd_api::ListedMember;
use quorate_transport::fake::{FakeFile, World};

use super::access::{may_start, user_of};
use super::firewall::address_in;
use super::hand_made::TOKEN_PREFIX;
use super::trust::TlsFiles;
use super::{Etcd, Inner, Process, derive_id, host, minor, new_member, revision};

impl Inner {
    /// Starts a member from its flags and data. Fails where real etcd would exit.
    pub(super) fn start_member(
        &mut self,
        (host, started_by): &(String, String),
        spec: String,
        flags: BTreeMap<String, String>,
        version: String,
        world: &mut World,
    ) -> Result<Process, &'static str> {
        let flag = |name: &str| flags.get(name).cloned().unwrap_or_default();
        let data_dir = host::data_dir(&spec, &flag("data-dir"));
        let user = user_of(started_by, world);
        if !may_start(&user, &flags, &data_dir, world) {
            return Err("its user cannot access its keys or its data");
        }
        let marker = format!("{data_dir}/member/id");
        let known = world.files.get(&marker).map(|file| file.content.clone());
        let (cluster, id) = match known.and_then(|content| String::from_utf8(content).ok()) {
            Some(text) => match text.strip_prefix("restored ") {
                Some(restored) => self.start_restored(restored, &flags),
                None => text.split_once(' ').map(|(a, b)| (a.to_owned(), b.to_owned())),
            }
            .ok_or("its data is invalid")?,
            None => self.first_start(host, &flags).ok_or("it can neither bootstrap nor join")?,
        };
        let etcd = self.clusters.get_mut(&cluster).ok_or("its cluster is gone")?;
        if minor(&version) < etcd.minor {
            return Err("its data is of a newer version");
        }
        let member = etcd.members.iter_mut().find(|member| id == *member.id);
        let member = member.ok_or("it was removed from its cluster")?;
        member.name = flag("name");
        member.client_urls = vec![flag("advertise-client-urls")];
        let content = format!("{cluster} {id}").into_bytes();
        let (owner, group) = (user.clone(), user.clone());
        world.put(&marker, FakeFile { mode: 0o600, owner, group, content });
        let log = (0o700, user.clone(), user.clone());
        world.directories.entry(format!("{data_dir}/member/wal")).or_insert(log);
        self.started += 1;
        let pid = 1000 + self.started;
        let tls = TlsFiles::read(&flags, user, world);
        let (has_leader, serves) = (false, false);
        let (host, revision) = (host.to_owned(), revision(world, &data_dir));
        Ok(Process {
            host,
            data_dir,
            revision,
            pid,
            since: tokio::time::Instant::now(),
            spec,
            flags,
            version,
            cluster,
            id,
            tls,
            has_leader,
            serves,
        })
    }

    /// Starts a member from restored data, which holds a token and possibly the initial cluster.
    fn start_restored(
        &mut self,
        restored: &str,
        flags: &BTreeMap<String, String>,
    ) -> Option<(String, String)> {
        let flag = |name: &str| flags.get(name).cloned().unwrap_or_default();
        let (token, initial_cluster) = restored.split_once(' ').unwrap_or((restored, ""));
        let is_hand_made = token.starts_with(TOKEN_PREFIX);
        let alone = format!("{}={}", flag("name"), flag("initial-advertise-peer-urls"));
        let initial_cluster = if is_hand_made {
            &alone
        } else if initial_cluster.is_empty() {
            flags.get("initial-cluster")?
        } else {
            initial_cluster
        };
        let urls = initial_cluster.split(',').filter_map(|one| Some(one.split_once('=')?.1));
        let cluster = cluster_id(token, urls).to_string();
        if is_hand_made {
            self.hand_made.insert(cluster.clone());
        }
        // The member ID comes from the data, even if the address has changed since.
        let by_name = format!("{}=", flag("name"));
        let own = initial_cluster.split(',').find_map(|one| one.strip_prefix(&*by_name));
        let own = own.map_or_else(|| flag("initial-advertise-peer-urls"), str::to_owned);
        self.restored_again(&cluster, &own);
        self.bootstrap(initial_cluster, &own, cluster, token)
    }

    /// Allows a member to be restored twice. With data, etcd skips the "already bootstrapped"
    /// check.
    fn restored_again(&mut self, cluster: &str, peer_url: &str) {
        let members = self.clusters.get_mut(cluster).into_iter().flat_map(|etcd| &mut etcd.members);
        let own = members.filter(|member| member.peer_url() == peer_url);
        own.for_each(|member| member.client_urls.clear());
    }

    /// Bootstraps or joins a cluster, for a member without data.
    fn first_start(
        &mut self,
        host: &str,
        flags: &BTreeMap<String, String>,
    ) -> Option<(String, String)> {
        let all = flags.get("initial-cluster")?.split(',').filter_map(|one| one.split_once('='));
        let own = flags.get("initial-advertise-peer-urls")?;
        let urls: BTreeSet<&str> = all.map(|(_, url)| url).collect();
        if flags.get("initial-cluster-state").is_some_and(|state| state == "existing") {
            // A joining member fetches the member list from its running peers.
            let is_open = |peer: &Process| {
                self.firewalls.admits(&peer.host, address_in(own), self.clocks.now)
            };
            let running = self.clusters.iter().filter(|(id, _)| self.processes_of(id).any(is_open));
            let mut found = running.filter(|(_, etcd)| {
                urls == etcd.members.iter().map(ListedMember::peer_url).collect()
            });
            // In downgrade mode, it exits with "incompatible with current running cluster".
            let (cluster, etcd) = found.next().filter(|(_, etcd)| etcd.target.is_none())?;
            // A member that has started before exits if its data is gone.
            let new =
                |member: &&ListedMember| member.peer_url() == own && member.client_urls.is_empty();
            let id = etcd.members.iter().find(new)?.id.to_string();
            return Some((cluster.clone(), id));
        }
        let token = flags.get("initial-cluster-token").map_or("", String::as_str);
        let size = urls.len();
        let cluster = derive_id(&(Vec::from_iter(urls).join(",") + token));
        // No host has data left to show that this cluster was bootstrapped before.
        if !self.data.values().any(|clusters| clusters.contains(&cluster)) {
            self.clusters.remove(&cluster);
            // From here on, the second cluster is simulated, and is counted when it has quorum.
            self.rebootstrapped.remove(&cluster);
        }
        let started = self.bootstrap(flags.get("initial-cluster")?, own, cluster.clone(), token);
        if started.is_none() {
            self.bootstrap_again(host, cluster, size);
        }
        started
    }

    /// Only a running peer can tell a member that it has already been bootstrapped. Without one, a
    /// majority of empty members forms a second cluster, which is counted but not simulated.
    fn bootstrap_again(&mut self, host: &str, cluster: String, size: usize) {
        if self.processes_of(&cluster).next().is_some() || self.blocked.contains(host) {
            return;
        }
        let others = self.rebootstrapping.values().filter(|other| **other == cluster).count();
        if others + 1 > size / 2 {
            self.rebootstrapped.insert(cluster.clone());
        }
        self.rebootstrapping.insert(host.to_owned(), cluster);
    }

    /// Bootstraps a cluster from an initial cluster such as `a=https://10.0.0.10:2380,b=...`.
    fn bootstrap(
        &mut self,
        initial_cluster: &str,
        own: &str,
        cluster: String,
        token: &str,
    ) -> Option<(String, String)> {
        let identity = |url: &str| derive_id(&format!("{url}{token}"));
        let all = initial_cluster.split(',').filter_map(|one| one.split_once('='));
        let initial_members = all.map(|(name, url)| ListedMember {
            name: name.to_owned(),
            ..new_member(identity(url), url)
        });
        let etcd = self
            .clusters
            .entry(cluster.clone())
            .or_insert_with(|| Etcd { members: initial_members.collect(), ..Etcd::default() });
        // A member that was part of a quorum fails with "has already been bootstrapped".
        let new = |member: &&ListedMember| {
            identity(own) == *member.id && (member.client_urls.is_empty() || !etcd.had_leader)
        };
        let id = etcd.members.iter().find(new)?.id.to_string();
        Some((cluster, id))
    }
}
