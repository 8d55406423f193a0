//! What a host needs before `kubeadm init` or `kubeadm join` can set it up.
//!
//! A gate checks this during the apply, once the host is prepared. A plan asks its gates ahead,
//! except for what it [provides](Provided) itself, so most problems show before any change.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::provider::WaitStatus;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::world::{Host, Op, Query, Reply, Requirement, Step, WantContent};
use serde::{Deserialize, Serialize};

use crate::host::facts::Facts;
use crate::host::readiness::{Readiness, port_conflict};
use crate::host::startup::starts_runtime;
use crate::host::steps;
use crate::kube_formats::version::KubernetesVersion;
use crate::kubeadm::spec::kubelet_patch::KubeletPatch;
use crate::kubeadm::spec::version::release_of;
use crate::kubelet::readiness::{NO_CGROUP_V1, outdated_runtime, runtime_problem, swap_problem};

const IP_FORWARD: &str = "/proc/sys/net/ipv4/ip_forward";
/// The port of every API server.
pub const API_SERVER_PORT: u16 = 6443;
pub(super) const DEFAULT_REPOSITORY: &str = "registry.k8s.io";
const LIMIT: Duration = Duration::from_secs(60);

/// What the settings of a cluster require of a host that is to become its node.
#[derive(Clone, Serialize, Deserialize)]
pub struct NewNode {
    /// False for a worker.
    pub is_control_plane: bool,
    /// Its declared address, which may be a DNS name for a worker.
    pub address: Option<String>,
    /// The registry and the path from which it pulls the images of Kubernetes.
    pub image_repository: String,
    /// True if an earlier run has set up this node there, or begun to.
    pub has_own_files: bool,
    /// The fingerprints of the CAs that a new cluster may find on it.
    pub(crate) confirmed_cas: Vec<String>,
    pub(super) binaries: BinarySource,
    pub(super) waived: Vec<WaivableCheck>,
}

/// Who installs kubeadm, kubelet and kubectl.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum BinarySource {
    /// The steps before the gate install this version.
    Quorate(String),
    /// The operator does. kubeadm must have the minor version of the cluster, if that is given.
    Operator { cluster_version: Option<String> },
}

/// A check that the settings of a cluster can waive.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) enum WaivableCheck {
    Cpus,
    Memory,
    Runtime,
    Swap,
    CgroupsOfKubelet,
    CgroupsOfKubeadm,
    Forwarding,
    Port,
    EtcdVersion,
}

/// What a plan has yet to give a host. What the host reports now says nothing about the result.
#[derive(Clone, Copy)]
pub struct Provided {
    pub(crate) kernel: bool,
    pub(crate) runtime: bool,
    pub(crate) cni_plugins: bool,
    binaries: bool,
}

impl Provided {
    const NOTHING: Provided =
        Provided { kernel: false, runtime: false, cni_plugins: false, binaries: false };

    /// Returns what the configuration that `quorate init` writes provides to a host.
    pub fn by_defaults(found: &NodeFacts) -> Provided {
        let runtime = !found.has_runtime();
        Provided { kernel: true, runtime, cni_plugins: true, binaries: true }
    }

    /// Returns what the objects of a plan do on the `host` of a `node`.
    pub fn by_plan(objects: &[Proposed<'_>], node: &NewNode, host: &Host) -> Provided {
        let binaries = matches!(node.binaries, BinarySource::Quorate(_));
        let mut provided = Provided { binaries, ..Provided::NOTHING };
        let address = Some(host.address());
        for object in objects.iter().filter(|object| prepares_node(&object.addr.block.kind)) {
            for step in object.steps {
                if step.host.as_ref().map(Host::address) == address {
                    provided.kernel |= &*object.addr.block.kind == "host_kernel";
                    provided.runtime |= starts_runtime(&step.op);
                    provided.binaries |= installs_kubernetes(&step.op);
                    // The package of the kubelet depends on them.
                    provided.cni_plugins |=
                        matches!(&*object.addr.block.kind, "container_runtime" | "host_package");
                }
            }
        }
        provided
    }
}

/// Returns true for the resource types whose changes on a host precede kubeadm's setup of it.
pub fn prepares_node(kind: &str) -> bool {
    matches!(kind, "container_runtime" | "host_kernel" | "host_package" | "systemd_service")
}

fn installs_kubernetes(op: &Op) -> bool {
    let Op::InstallPackages { packages } = op else { return false };
    packages.iter().any(|name| name.starts_with("kube"))
}

/// What a new node reports.
pub struct NodeFacts {
    pub(crate) facts: Facts,
    /// True if the kernel is known not to forward IPv4 packets.
    lacks_forwarding: bool,
    lacks_kubectl: bool,
}

impl NodeFacts {
    /// Returns the queries whose replies [`NodeFacts::of`] reads.
    pub fn queries() -> Vec<Query> {
        vec![
            Query::File { path: IP_FORWARD.into(), content: WantContent::Always },
            Query::Unmet(Requirement::Tools("kubectl".to_owned())),
            Query::Facts,
        ]
    }

    /// Returns `None` if the host reports no facts.
    pub fn of(replies: &[Reply]) -> Option<NodeFacts> {
        let [forwarding, kubectl, Reply::Value(facts)] = replies else { return None };
        let lacks_forwarding = match forwarding {
            Reply::File(file) => file.content.as_ref().is_some_and(|text| text.starts_with(b"0")),
            _ => false,
        };
        let lacks_kubectl = matches!(kubectl, Reply::Value(_));
        Some(NodeFacts { facts: Facts::read(facts).ok()?, lacks_forwarding, lacks_kubectl })
    }

    /// Returns true if the host has a container runtime, even one that does not run.
    pub fn has_runtime(&self) -> bool {
        self.facts.has_container_runtime == Some(true)
    }

    /// Returns the cgroup driver of that runtime, if it is known.
    pub fn cgroup_driver(&self) -> Option<&str> {
        self.facts.container_runtime.as_ref()?.cgroup_driver.as_deref()
    }
}

impl NewNode {
    /// Returns a node of this Kubernetes `version` with the default settings.
    pub fn with_defaults(is_control_plane: bool, address: String, version: &str) -> NewNode {
        NewNode {
            is_control_plane,
            address: Some(address),
            image_repository: DEFAULT_REPOSITORY.to_owned(),
            has_own_files: false,
            confirmed_cas: Vec::new(),
            binaries: BinarySource::Quorate(version.to_owned()),
            waived: Vec::new(),
        }
    }

    /// Follows the `kubelet_version` of the node's pool.
    pub(crate) fn pin_kubelet(&mut self, version: String) {
        self.binaries = BinarySource::Quorate(version);
    }

    /// Follows the settings that the node's kubelet has on top of those of the cluster.
    pub(crate) fn follow_patch(&mut self, patch: &KubeletPatch) {
        for (field, check) in
            [("failSwapOn", WaivableCheck::Swap), ("failCgroupV1", WaivableCheck::CgroupsOfKubelet)]
        {
            let Some(fails) = patch.0.get(field) else { continue };
            self.waived.retain(|waived| *waived != check);
            if *fails == false {
                self.waived.push(check);
            }
        }
    }

    /// Returns the step that fails unless `host` is ready.
    pub(crate) fn gate(&self, host: &Host) -> Step {
        let wait = Op::Await {
            condition: self.clone().into(),
            what: "the host is ready for kubeadm".to_owned(),
            asks: NodeFacts::queries().into_iter().map(|query| steps::ask(host, query)).collect(),
            progress: Vec::new(),
            limit: LIMIT,
            retry: None,
        };
        Step::on(host, wait)
    }

    /// Returns the node that a step is the gate of, if it is one.
    pub fn of_gate(step: &Step) -> Option<NewNode> {
        let Op::Await { condition, .. } = &step.op else { return None };
        NewNode::try_from(condition).ok()
    }

    /// Evaluates the gate.
    pub(crate) fn status(&self, replies: &[Reply]) -> WaitStatus {
        let Some(found) = NodeFacts::of(replies) else {
            return WaitStatus::Pending("the host's reply is incomplete".to_owned());
        };
        let problems = self.problems(&found, Provided::NOTHING);
        if problems.is_empty() {
            return WaitStatus::Met;
        }
        let advice = help!(
            "kubeadm was not started on this host. Fix that, and run `{}`.",
            Quorate::Apply.scope(Scope::AsWritten)
        );
        WaitStatus::Advised(Box::new(WaitStatus::Failed(problems.join("; "))), advice)
    }

    /// Returns all problems of the host that a plan leaves, each with its remediation.
    pub fn readiness(&self, host: &Host, found: &NodeFacts, provided: Provided) -> Readiness {
        Readiness::new(host.to_string(), "Kubernetes", self.problems(found, provided))
    }

    /// Returns the version of the kubeadm that will check the version of etcd, if that is known.
    pub fn kubeadm_that_checks_etcd(
        &self,
        found: &NodeFacts,
        provided: Provided,
    ) -> Option<KubernetesVersion> {
        if !self.is_control_plane || !self.needs(WaivableCheck::EtcdVersion) {
            return None;
        }
        self.version(found.facts.kubeadm_version.clone(), provided)
    }

    /// Returns the version of the kubelet that the host will have, if that is known.
    pub(crate) fn kubelet(
        &self,
        found: &NodeFacts,
        provided: Provided,
    ) -> Option<KubernetesVersion> {
        self.version(found.facts.kubelet_version.known.clone().flatten(), provided)
    }

    pub(crate) fn needs(&self, check: WaivableCheck) -> bool {
        !self.waived.contains(&check)
    }

    /// Returns the version that a binary will have, given the one that is `installed`.
    fn version(&self, installed: Option<String>, provided: Provided) -> Option<KubernetesVersion> {
        match &self.binaries {
            BinarySource::Quorate(version) => release_of(version).ok(),
            BinarySource::Operator { .. } if provided.binaries => None,
            BinarySource::Operator { .. } => release_of(&installed?).ok(),
        }
    }

    fn problems(&self, found: &NodeFacts, provided: Provided) -> Vec<String> {
        let facts = &found.facts;
        let kubelet = self.kubelet(found, provided);
        let mut problems = Vec::new();
        if !provided.binaries {
            problems.extend(self.missing_binaries(found));
            problems.extend(self.other_kubeadm(facts));
        }
        if !provided.runtime && self.needs(WaivableCheck::Runtime) {
            problems.extend(runtime_problem(facts));
            problems.extend(kubelet.and_then(|kubelet| outdated_runtime(facts, kubelet)));
        }
        if !provided.kernel && self.needs(WaivableCheck::Swap) {
            problems.extend(swap_problem(facts));
        }
        problems.extend(kubelet.and_then(|kubelet| self.cgroup_v1(facts, kubelet)));
        if !provided.kernel && self.needs(WaivableCheck::Forwarding) {
            problems.extend(no_forwarding(found));
        }
        if self.is_control_plane && self.needs(WaivableCheck::Port) {
            let socket = SocketAddr::from((Ipv4Addr::UNSPECIFIED, API_SERVER_PORT));
            problems.extend(port_conflict(facts, socket, None));
        }
        problems
    }

    fn missing_binaries(&self, found: &NodeFacts) -> Option<String> {
        let mut missing = Vec::new();
        if found.facts.kubeadm_version.is_none() {
            missing.push("kubeadm");
        }
        if found.facts.kubelet_version.known == Some(None) {
            missing.push("kubelet");
        }
        // Other nodes are deleted through a control plane node.
        if self.is_control_plane && found.lacks_kubectl {
            missing.push("kubectl");
        }
        if missing.is_empty() {
            return None;
        }
        let remediation = match self.binaries {
            BinarySource::Quorate(_) => "check that root can run the files in /usr/local/bin",
            BinarySource::Operator { .. } => {
                "set `kubernetes_version`, or install that from pkgs.k8s.io"
            }
        };
        Some(format!("it lacks {}: {remediation}", missing.join(" and ")))
    }

    /// The kubeadm of another minor version could fail after the keys are written, or generate
    /// manifests for the wrong version.
    fn other_kubeadm(&self, facts: &Facts) -> Option<String> {
        let BinarySource::Operator { cluster_version: Some(version) } = &self.binaries else {
            return None;
        };
        let installed = facts.kubeadm_version.as_ref()?;
        let minor = |text: &str| release_of(text).ok().map(KubernetesVersion::minor);
        if minor(installed) == minor(version) {
            return None;
        }
        Some(format!(
            "it has kubeadm {installed}, but the cluster's version is {version}: install kubeadm, \
             kubelet and kubectl {version} there"
        ))
    }

    /// Returns what would keep another version of the `kubelet` from starting on a running node.
    pub(crate) fn obstacles_to(&self, facts: &Facts, kubelet: KubernetesVersion) -> Vec<String> {
        let mut problems = Vec::new();
        if self.needs(WaivableCheck::Runtime) {
            problems.extend(outdated_runtime(facts, kubelet));
        }
        problems.extend(self.cgroup_v1(facts, kubelet));
        problems
    }

    fn cgroup_v1(&self, facts: &Facts, kubelet: KubernetesVersion) -> Option<String> {
        let is_unsupported = facts.cgroup_version == Some(1) && kubelet.has(&NO_CGROUP_V1);
        if !is_unsupported {
            return None;
        }
        if self.needs(WaivableCheck::CgroupsOfKubelet) {
            return Some(format!(
                "the host uses cgroup v1, so kubelet {kubelet} will not start: boot with \
                 systemd.unified_cgroup_hierarchy=1"
            ));
        }
        if self.needs(WaivableCheck::CgroupsOfKubeadm) {
            return Some(
                "the host uses cgroup v1, which kubeadm refuses even with `failCgroupV1 = false`: \
                 add \"SystemVerification\" to `ignore_preflight_errors`"
                    .to_owned(),
            );
        }
        None
    }
}

fn no_forwarding(found: &NodeFacts) -> Option<String> {
    found.lacks_forwarding.then(|| {
        "IP forwarding is off: add the host to the module `host-preparation`, or run `echo \
         net.ipv4.ip_forward=1 > /etc/sysctl.d/k8s.conf && sysctl --system`"
            .to_owned()
    })
}
