//! Finds the machines that a request covers. One machine can be a member and a node at once, under
//! different names, and still has one turn.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::Refusal;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Host, Look, join_all};
use quorate_providers::etcd::ManagedCluster;
use quorate_providers::kubeadm::plan::in_repair::workers_in_repair;
use quorate_providers::kubeadm::plan::survey::{NodeSurvey, Nodes};
use quorate_providers::kubeadm::plan::turns::KubernetesRollout;
use quorate_providers::kubeadm::spec::node_host::NodeHost;
use quorate_providers::kubeadm::status::Kubernetes;
use quorate_providers::kubeadm::status::api_servers::ApiServer;

use super::plan::Candidate;
use super::{Request, preflight, turn};

/// A machine that gets a turn.
pub(super) struct Machine<'a> {
    /// The name of its member, or else of its node.
    pub name: Text,
    pub host: Host,
    /// Its member of the selected etcd cluster.
    pub member: Option<&'a Candidate<'a>>,
    pub node: Option<NodeHost>,
    /// See [`Candidate::incarnation`].
    pub incarnation: Option<Text>,
}

/// The Kubernetes clusters on the hosts of the state.
#[derive(Default)]
pub(super) struct Inventory {
    /// Those that keep their data in the selected etcd cluster.
    own: Vec<Nodes>,
    /// The others, whose nodes matter only if they share a machine with a member.
    others: Vec<Nodes>,
    boot_ids: BTreeMap<Host, Text>,
}

impl Inventory {
    /// Combines the `recorded` clusters with the API `servers` that were found on the hosts.
    pub async fn take(
        look: &dyn Look,
        etcd: &ManagedCluster,
        recorded: &[Kubernetes],
        servers: &[ApiServer],
    ) -> Inventory {
        let mut inventory = Inventory::default();
        if recorded.is_empty() && servers.is_empty() {
            return inventory;
        }
        let members = etcd.members.iter();
        let members: Vec<_> =
            members.map(|member| (member.host.clone(), member.client_url.clone())).collect();
        let nodes = recorded.iter().flat_map(|cluster| &cluster.nodes);
        let mut hosts: BTreeSet<&Host> = nodes.map(|node| &node.host).collect();
        hosts.extend(members.iter().map(|(host, _)| host));
        hosts.extend(servers.iter().map(|server| &server.host));
        let read = async |host: &Host| Some((host.clone(), turn::boot_id(look, host).await?));
        inventory.boot_ids =
            join_all(hosts.into_iter().map(read)).await.into_iter().flatten().collect();
        for cluster in recorded {
            let nodes = inventory.nodes_of(cluster, servers);
            let is_own = members.iter().any(|(_, url)| cluster.endpoints.contains(url));
            inventory.group(is_own).push(nodes);
        }
        for server in servers {
            inventory.add_unrecorded(&server.host, server.uses(&members));
        }
        inventory
    }

    fn group(&mut self, is_own: bool) -> &mut Vec<Nodes> {
        if is_own { &mut self.own } else { &mut self.others }
    }

    fn nodes_of(&self, cluster: &Kubernetes, servers: &[ApiServer]) -> Nodes {
        let mut cluster = Nodes::of(cluster);
        let is_unreachable = |node: &NodeHost| !self.boot_ids.contains_key(&node.host);
        // A host gets its etcd certificates before the operator makes it a node.
        if !cluster.is_managed {
            cluster.nodes.retain(|node| {
                is_unreachable(node)
                    || servers.iter().any(|server| self.is_same(&server.host, &node.host))
            });
        }
        let unreachable = cluster.nodes.iter().filter(|node| is_unreachable(node));
        cluster.unusable = unreachable.map(|node| node.name.clone()).collect();
        cluster
    }

    /// Adds the host of an API server that no object lists, as in an adopted stacked cluster.
    fn add_unrecorded(&mut self, host: &Host, is_own: bool) {
        if self.node_on(host).is_some() {
            return;
        }
        let node = NodeHost { name: host.to_string(), host: host.clone(), is_control_plane: true };
        let group = self.group(is_own);
        match group.iter_mut().find(|cluster| !cluster.is_managed) {
            Some(cluster) => cluster.add(node),
            None => group.push(Nodes {
                name: "kubernetes".to_owned(),
                nodes: vec![node],
                ..Nodes::default()
            }),
        }
    }

    fn is_same(&self, host: &Host, other: &Host) -> bool {
        let boot_id = self.boot_ids.get(host);
        host == other || boot_id.is_some() && boot_id == self.boot_ids.get(other)
    }

    /// Returns true if the turn of a machine is also that of a node.
    ///
    /// Only a member shares its machine with a node of another name. Between two nodes, the boot
    /// IDs prove nothing: a worker could report that of another one, which would then get no turn.
    fn has_node(&self, machine: &Machine<'_>, node: &NodeHost) -> bool {
        match machine.member {
            Some(_) => self.is_same(&machine.host, &node.host),
            None => machine.host == node.host,
        }
    }

    fn node_on(&self, host: &Host) -> Option<&NodeHost> {
        let mut nodes = self.own.iter().chain(&self.others).flat_map(|cluster| &cluster.nodes);
        nodes.find(|node| self.is_same(&node.host, host))
    }

    /// Returns the machines of the `members` and then those of the nodes, as far as `request` names
    /// them.
    ///
    /// # Errors
    /// The request has a name that is neither a member's nor a node's.
    pub fn select<'a>(
        &self,
        etcd: &ManagedCluster,
        members: impl Iterator<Item = &'a Candidate<'a>>,
        request: &Request,
    ) -> Result<Vec<Machine<'a>>, Refusal> {
        let of_member = |member: &'a Candidate<'a>| Machine {
            name: member.known.name.clone(),
            host: member.known.host.clone(),
            member: Some(member),
            node: self.node_on(&member.known.host).cloned(),
            incarnation: member.incarnation.clone(),
        };
        let mut machines: Vec<Machine<'a>> = members.map(of_member).collect();
        for node in self.own.iter().flat_map(|cluster| &cluster.nodes) {
            if machines.iter().any(|machine| self.has_node(machine, node)) {
                continue;
            }
            // The name is the key of the machine's progress, so it must be unique.
            let mut name = node.name.clone();
            if machines.iter().any(|machine| *machine.name == *name) {
                name = format!("{name}@{}", node.host.address());
            }
            machines.push(Machine {
                name: name.into(),
                host: node.host.clone(),
                member: None,
                node: Some(node.clone()),
                incarnation: self.boot_ids.get(&node.host).cloned(),
            });
        }
        preflight::check_names(etcd, &machines, request)?;
        if !request.names.is_empty() {
            machines.retain(|machine| machine.names().any(|name| request.names.contains(name)));
        }
        Ok(machines)
    }

    /// Takes the workers that are in repair out of the `machines`, and returns their names.
    pub async fn leave_out_workers_in_repair(
        &self,
        look: &dyn Look,
        machines: &mut Vec<Machine<'_>>,
    ) -> Vec<Text> {
        let mut hosts = BTreeSet::new();
        for cluster in &self.own {
            hosts.extend(workers_in_repair(look, cluster).await);
        }
        let is_in_repair =
            |machine: &mut Machine<'_>| machine.member.is_none() && hosts.contains(&machine.host);
        machines.extract_if(.., is_in_repair).map(|machine| machine.name).collect()
    }

    /// Gives the nodes the `drain_timeout` of their `kubeadm_node` objects.
    pub fn set_drain_timeouts(&mut self, objects: &[(InstanceAddr, Value)]) {
        for cluster in self.own.iter_mut().chain(&mut self.others) {
            cluster.set_drain_timeouts(objects.iter().map(|(addr, object)| (addr, object)));
        }
    }

    /// Queries the clusters of which some nodes are among the `machines`.
    pub async fn survey(
        self,
        look: &dyn Look,
        machines: &[Machine<'_>],
        request: &Request,
    ) -> Vec<KubernetesRollout> {
        let mut rollouts = Vec::new();
        for cluster in self.own.into_iter().chain(self.others) {
            let nodes = machines.iter().filter_map(|machine| machine.node.as_ref());
            let own = nodes.filter(|node| cluster.nodes.contains(node));
            let selected: BTreeSet<String> = own.map(|node| node.name.clone()).collect();
            if !selected.is_empty() {
                let mut survey = NodeSurvey::take(look, &cluster, &selected).await;
                if request.reboot.is_some() {
                    survey.test_pod_network(look, &cluster).await;
                }
                rollouts.push(KubernetesRollout {
                    repaired: selected,
                    ..KubernetesRollout::new(cluster, survey)
                });
            }
        }
        rollouts
    }
}

impl Machine<'_> {
    /// Returns the names by which an operator can select it.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        [&*self.name].into_iter().chain(self.node.as_ref().map(|node| node.name.as_str()))
    }

    /// Returns true if it is a control plane node.
    pub fn is_control_plane(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.is_control_plane)
    }
}
