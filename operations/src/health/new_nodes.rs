//! Checks the hosts that a plan makes Kubernetes nodes, and the etcd that their API servers use.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, join_all};
use quorate_providers::etcd::runner;
use quorate_providers::etcd::spec::member::{Inputs, Lifecycle};
use quorate_providers::etcd::spec::version::{EtcdRelease, release_in};
use quorate_providers::etcd::topology::clients::is_member;
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::host::keep_existing::KeepExistingConfig;
use quorate_providers::host::{files, runtime};
use quorate_providers::kube_formats::manifest::registry_of;
use quorate_providers::kube_formats::version::KubernetesVersion;
use quorate_providers::kubeadm::checks::connections::{self, Peer};
use quorate_providers::kubeadm::checks::machine::{self, DEFAULT_MODULES, Expectations, Machine};
use quorate_providers::kubeadm::checks::registries::{self, Puller, RuntimeProxy};
use quorate_providers::kubeadm::checks::resolver::{self, ResolverUse};
use quorate_providers::kubeadm::checks::vxlan_firewall;
use quorate_providers::kubeadm::resource::join::is_worker;
use quorate_providers::kubeadm::resource::manifest;
use quorate_providers::kubeadm::resource::readiness::{NewNode, Provided};
use quorate_providers::kubeadm::spec::pod_network::{self, FIREWALL_MODULES};
use quorate_providers::{attrs, kubeadm};

const COMPACTION: &str = "auto-compaction-retention";

/// The nodes of a configuration that `quorate init` is about to write.
pub struct FirstNodes {
    /// What their machines report.
    pub machines: Vec<Machine>,
    /// The errors and warnings that the first plan would have.
    pub problems: Vec<Diagnostic>,
}

/// What the pod network, and any other manifest, needs of every node.
#[derive(Default)]
pub struct NetworkNeeds {
    /// The registries of the images.
    pub registries: BTreeSet<String>,
    /// The kernel modules that must be loadable.
    pub kernel_modules: Vec<&'static str>,
}

/// Checks nodes with the inputs that `quorate init` writes. The first one creates the cluster.
pub async fn of_defaults(
    look: &dyn Look,
    nodes: &[(Host, NewNode)],
    network: &NetworkNeeds,
) -> FirstNodes {
    let readings = nodes.iter().map(async |(host, node)| {
        let modules = DEFAULT_MODULES.map(str::to_owned).into();
        Some((Machine::read(look, host, modules, &network.kernel_modules).await?, node))
    });
    let read: Vec<(Machine, &NewNode)> = join_all(readings).await.into_iter().flatten().collect();
    let kubelet_driver = machine::driver_of_new_cluster(read.first().map(|(first, _)| first));
    let mut problems = Vec::new();
    let mut peers = Vec::new();
    let mut pullers = Vec::new();
    for (machine, node) in &read {
        let provided = Provided::by_defaults(&machine.facts);
        problems.extend(machine.judge_new(&Expectations {
            node,
            provided,
            kubelet_driver,
            ca: None,
            declares_cni: false,
            resolver: ResolverUse::Forwarded,
        }));
        peers.push(peer(&machine.host, node, true));
        // `init` declares the proxy that it finds.
        let proxy = RuntimeProxy::of(&machine.inventory.proxy);
        pullers.push(Puller {
            machine,
            repository: &node.image_repository,
            other_registries: &network.registries,
            proxy,
            mirrors: BTreeMap::new(),
        });
    }
    problems.extend(check_network(look, &peers, &pullers).await);
    FirstNodes { machines: read.into_iter().map(|(machine, _)| machine).collect(), problems }
}

fn peer<'a>(host: &'a Host, node: &NewNode, is_new: bool) -> Peer<'a> {
    let address = node.address.as_ref().and_then(|address| address.parse().ok());
    Peer { host, address, is_control_plane: node.is_control_plane, is_new }
}

async fn check_network(
    look: &dyn Look,
    peers: &[Peer<'_>],
    pullers: &[Puller<'_>],
) -> Vec<Diagnostic> {
    let (mut found, registry) =
        tokio::join!(connections::between(look, peers), registries::check(look, pullers));
    found.extend(registry);
    let machines: Vec<&Machine> = pullers.iter().map(|puller| puller.machine).collect();
    found.extend(machine::duplicate_identity(&machines));
    found
}

/// Returns the errors and warnings about the nodes of a plan.
pub(super) async fn of_plan(look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for object in objects {
        if &*object.addr.block.kind == "kubeadm_external_etcd" {
            found.extend(second_compactor(object.after, objects));
        }
    }
    for cluster in ClusterNodes::all_in(objects) {
        let (of_new, of_running, of_firewall) = tokio::join!(
            cluster.check_new(look),
            cluster.check_running(look),
            vxlan_firewall::check(look, cluster.cluster, objects)
        );
        found.extend(of_new.into_iter().chain(of_running));
        found.extend(of_firewall.map(|problem| problem.about(cluster.cluster.addr.to_string())));
    }
    found
}

/// Returns what would make kubeadm fail on the new nodes of a plan. An unreachable host is reported
/// elsewhere.
pub(super) async fn errors(look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for cluster in ClusterNodes::all_in(objects) {
        found.extend(cluster.check_new(look).await);
    }
    found
}

/// A node in a plan.
struct PlannedNode<'p> {
    host: Host,
    node: NewNode,
    /// The object that its errors are about. With its own, a worker that joins again is left out,
    /// and blocks nothing else. That of the cluster tells `restore` that `-etcd-only` avoids them.
    subject: &'p Proposed<'p>,
}

/// The nodes of one Kubernetes cluster in a plan.
struct ClusterNodes<'p> {
    objects: &'p [Proposed<'p>],
    cluster: &'p Proposed<'p>,
    /// The nodes that kubeadm sets up. One on which it runs `kubeadm init` is the first.
    new: Vec<PlannedNode<'p>>,
    running: Vec<PlannedNode<'p>>,
}

impl<'p> ClusterNodes<'p> {
    fn all_in(objects: &'p [Proposed<'p>]) -> impl Iterator<Item = ClusterNodes<'p>> {
        let clusters = objects.iter().filter(|object| &*object.addr.block.kind == kubeadm::CLUSTER);
        clusters.map(|cluster| ClusterNodes::of(cluster, objects))
    }

    fn of(cluster: &'p Proposed<'p>, objects: &'p [Proposed<'p>]) -> ClusterNodes<'p> {
        let joins = objects.iter().filter(|object| {
            object.addr.module == cluster.addr.module && &*object.addr.block.kind == "kubeadm_join"
        });
        let mut new = Vec::new();
        for object in [cluster].into_iter().chain(joins.clone()) {
            let subject = if is_worker(object.after) { object } else { cluster };
            for step in object.steps {
                let Some((node, host)) = NewNode::of_gate(step).zip(step.host.clone()) else {
                    continue;
                };
                new.push(PlannedNode { host, node, subject });
            }
        }
        let running = joins.filter_map(|join| {
            let host = Host::of_object(join.after)?;
            let is_new = new.iter().any(|new| new.host.address() == host.address());
            if is_new || files::is_on_directory_host(join.after) {
                return None;
            }
            let node = NewNode::of(cluster.after, attrs::text(join.after, "node_name")?, None);
            Some(PlannedNode { host, node: node.ok()?, subject: cluster })
        });
        ClusterNodes { objects, cluster, running: running.collect(), new }
    }

    /// Returns the machines that respond.
    async fn read<'n>(
        &self,
        look: &dyn Look,
        nodes: Vec<&'n PlannedNode<'p>>,
        network: &NetworkNeeds,
    ) -> Vec<(Machine, &'n PlannedNode<'p>)> {
        let readings = nodes.into_iter().map(|planned| async move {
            let modules = machine::modules_to_load(self.objects, &planned.host);
            let machine = Machine::read(look, &planned.host, modules, &network.kernel_modules);
            Some((machine.await?, planned))
        });
        join_all(readings).await.into_iter().flatten().collect()
    }

    async fn check_new(&self, look: &dyn Look) -> Vec<Diagnostic> {
        if self.new.is_empty() {
            return Vec::new();
        }
        let ClusterNodes { objects, cluster, .. } = *self;
        let network = self.network_needs();
        let read = self.read(look, self.new.iter().collect(), &network).await;
        let first = read.first().filter(|_| cluster.steps.iter().any(kubeadm::sets_up_node));
        let kubelet_driver = &machine::kubelet_driver(cluster, objects, first.map(|(it, _)| it));
        let ca = machine::captured_ca(cluster);
        let other_registries = &network.registries;
        let declares_cni = self.declares_cni();
        let is_rebuild = first.is_some() && ca.is_some();
        let with_other_resolver = self.hosts_with_other_resolver();
        let mut found = Vec::new();
        let mut peers = Vec::new();
        let mut pullers = Vec::new();
        if let Some((machine, planned)) = first
            && !is_rebuild
        {
            let problem = machine.judge_first(&planned.node);
            found.extend(problem.map(|problem| problem.about(cluster.addr.to_string())));
        }
        for (machine, PlannedNode { host, node, subject }) in &read {
            let provided = Provided::by_plan(objects, node, host);
            let resolver = if with_other_resolver.contains(host) {
                ResolverUse::Unused
            } else if is_rebuild || node.has_own_files {
                ResolverUse::AsBefore
            } else {
                ResolverUse::Forwarded
            };
            let ca = ca.as_deref();
            let expected =
                Expectations { node, provided, kubelet_driver, ca, declares_cni, resolver };
            let mut problems = machine.judge_new(&expected);
            if let Some(kubeadm) = node.kubeadm_that_checks_etcd(&machine.facts, provided) {
                let members = members_of(cluster.after, objects);
                problems.extend(outdated_etcd(look, kubeadm, &members).await);
            }
            for problem in problems {
                let problem = problem.about(subject.addr.to_string());
                // Every control plane node finds the same outdated etcd.
                if !found.contains(&problem) {
                    found.push(problem);
                }
            }
            peers.push(peer(host, node, true));
            let proxy = RuntimeProxy::planned(objects, machine);
            let mirrors = machine::managed_runtime(objects, host).map(runtime::mirrors);
            pullers.push(Puller {
                machine,
                repository: &node.image_repository,
                other_registries,
                proxy,
                mirrors: mirrors.unwrap_or_default(),
            });
        }
        let control_planes = self.running.iter().filter(|running| running.node.is_control_plane);
        peers.extend(control_planes.map(|running| peer(&running.host, &running.node, false)));
        // If only one worker is new, a firewall around it concerns no other machine.
        let subject = if let [only] = &self.new[..] { only.subject } else { cluster };
        let of_network = check_network(look, &peers, &pullers).await;
        found.extend(of_network.into_iter().map(|problem| problem.about(subject.addr.to_string())));
        found
    }

    /// Returns the hosts whose own DNS servers do not matter to CoreDNS.
    fn hosts_with_other_resolver(&self) -> BTreeSet<Host> {
        let is_unused = resolver::is_unused_by(self.cluster.after);
        let joins = self.objects.iter().filter(|object| {
            object.addr.module == self.cluster.addr.module
                && &*object.addr.block.kind == "kubeadm_join"
        });
        let exempt = joins.filter(|join| is_unused || resolver::is_replaced_by(join.after));
        exempt.filter_map(|join| Host::of_object(join.after)).collect()
    }

    fn declares_cni(&self) -> bool {
        let mut manifests = self.objects.iter().filter(|it| &*it.addr.block.kind == manifest::KIND);
        manifests
            .any(|it| it.after.attr("name").and_then(|name| name.as_str()) == Some(manifest::CNI))
    }

    fn network_needs(&self) -> NetworkNeeds {
        let manifests = self.objects.iter().filter(|object| {
            object.addr.module == self.cluster.addr.module
                && &*object.addr.block.kind == manifest::KIND
        });
        let objects: Vec<_> = manifests.flat_map(|it| manifest::objects_of(it.after)).collect();
        let images = objects.iter().flat_map(|object| object.images());
        let registries = images.map(|image| registry_of(image).to_owned()).collect();
        let mut kernel_modules = pod_network::kernel_modules(&objects);
        if vxlan_firewall::is_declared(self.cluster, self.objects) {
            kernel_modules.extend(FIREWALL_MODULES);
        }
        NetworkNeeds { registries, kernel_modules }
    }

    /// Looks only at the machines that the plan changes, so that an empty plan stays fast.
    async fn check_running(&self, look: &dyn Look) -> Vec<Diagnostic> {
        let ClusterNodes { objects, cluster, .. } = *self;
        let steps = || objects.iter().flat_map(|object| object.steps);
        let is_changed = |running: &&PlannedNode<'_>| {
            steps().filter_map(|step| step.host.as_ref()).any(|host| *host == running.host)
        };
        let kubelet_driver = &machine::kubelet_driver(cluster, objects, None);
        let has_new_etcd = self.has_new_etcd();
        let mut found = Vec::new();
        let changed: Vec<_> = self.running.iter().filter(is_changed).collect();
        if changed.is_empty() {
            return found;
        }
        for (machine, running) in self.read(look, changed, &self.network_needs()).await {
            let PlannedNode { host, node, subject } = running;
            let problem = if has_new_etcd {
                machine.leftovers(None)
            } else {
                let provided = Provided::by_plan(objects, node, host);
                machine.judge_running(&Expectations {
                    node,
                    provided,
                    kubelet_driver,
                    ca: None,
                    declares_cni: false,
                    resolver: ResolverUse::AsBefore,
                })
            };
            found.extend(problem.map(|problem| problem.about(subject.addr.to_string())));
        }
        found
    }

    /// Returns true if the plan creates the etcd of a cluster that the state does not know. No node
    /// that exists can then belong to it, whatever its files say.
    fn has_new_etcd(&self) -> bool {
        let members = members_of(self.cluster.after, self.objects);
        machine::captured_ca(self.cluster).is_none()
            && !members.is_empty()
            && members.iter().all(|member| member.before.is_none())
    }
}

/// Returns the members that serve the `endpoints` of an object.
fn members_of<'p>(client: &Value, objects: &'p [Proposed<'p>]) -> Vec<&'p Proposed<'p>> {
    let endpoints = attrs::texts(client, "endpoints");
    let serves = |member: &&Proposed<'_>| match Lifecycle::of(member.after).client_url() {
        Some(url) => endpoints.contains(&url),
        // A member whose package is not installed yet has no URL, and so the list is incomplete.
        None => attrs::any_unknown(client, &["endpoints"]),
    };
    objects.iter().filter(|object| is_member(&object.addr.block.kind)).filter(serves).collect()
}

/// Returns an error if kubeadm's preflight checks would reject the version of a member.
async fn outdated_etcd(
    look: &dyn Look,
    kubeadm: KubernetesVersion,
    members: &[&Proposed<'_>],
) -> Option<Diagnostic> {
    let needed = release_in(kubeadm.oldest_external_etcd())?;
    let mut releases = Vec::new();
    for member in members {
        releases.extend(planned_release(look, member.after).await);
    }
    let oldest = releases.into_iter().min()?;
    if oldest >= needed {
        return None;
    }
    let detail = format!(
        "kubeadm {kubeadm} needs etcd {needed} or later, but the cluster would run {oldest}. \
         Nothing was changed."
    );
    let help = format!("Set `etcd_version = \"{}\"` in the etcd module.", next_release(oldest));
    Some(Diagnostic::error("etcd is too old for kubeadm", detail).help(help))
}

/// Returns the newest release that a cluster can move to in one upgrade, and that kubeadm accepts.
fn next_release(current: EtcdRelease) -> EtcdRelease {
    current.max(EtcdRelease::v3(5, 0)).newest()
}

/// Returns the release of a member, or else the one that its host's package manager offers.
async fn planned_release(look: &dyn Look, member: &Value) -> Option<EtcdRelease> {
    let attr = runner::of(member).version_attr();
    if !attrs::any_unknown(member, &[attr]) {
        return release_in(attrs::text(member, attr)?);
    }
    let query = Query::PackageCandidate { name: "etcd-server".to_owned() };
    let reply = ask_one(look, &attrs::host(member).ok()?, query).await.ok()?;
    let Reply::Value(version) = reply else { return None };
    release_in(version.as_str()?)
}

/// Warns about members that compact their history although API servers use them.
fn second_compactor(api_servers: &Value, objects: &[Proposed<'_>]) -> Option<Diagnostic> {
    let mut names = Vec::new();
    for member in members_of(api_servers, objects) {
        // The advice would have no effect on such a member.
        if KeepExistingConfig::of(member.after).keep_existing_config() == Some(true) {
            continue;
        }
        let flags = attrs::text_map(member.after, "extra_args");
        if flags.get(COMPACTION).is_some_and(|retention| retention != "0") {
            names.extend(Inputs::of(member.after).name());
        }
    }
    if names.is_empty() {
        return None;
    }
    let detail = format!(
        "{COMPACTION} is set on {}. The API servers compact etcd every 5 minutes, and keep track \
         of the compacted revision. They do not learn of a compaction by etcd itself.",
        names.join(", ")
    );
    let help = format!("Remove {COMPACTION} from `extra_args`.");
    Some(Diagnostic::warning("Kubernetes already compacts this cluster", detail).help(help))
}
