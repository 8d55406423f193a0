//! What a step does to a Kubernetes node, as the step itself declares it.

use serde::{Deserialize, Serialize};

/// An effect of a step on the node of its host. The order of a rollout, its summary and the
/// verifier all read these, so that none of them has to recognize a command line.
///
/// A `program` is `kubelet`, a container runtime such as `containerd`, or a control plane component
/// such as `kube-apiserver`. A version is a release such as `1.34.3`, or the start of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeEffect {
    /// `kubeadm init` or `kubeadm join` makes the host a node.
    SetUp,
    /// The host ceases to be a node.
    Leave,
    /// The program gets a new process.
    Restart(String),
    /// The program stops, or would not start again.
    Stop(String),
    /// A program gets another executable, which runs from its next start.
    Install {
        /// The kubelet or a container runtime.
        program: String,
        /// The version that the host has, if it is known.
        from: Option<String>,
        /// The version that it gets, if it is known.
        to: Option<String>,
    },
    /// All control plane components restart with this version.
    UpgradeComponents(String),
    /// A component enters or leaves the soak period of an upgrade. The step also restarts it.
    SwitchRelease(ReleaseSwitch),
    /// The step waits until the API server of the host is not the only one that is ready.
    AwaitSpareApiServer,
    /// The pods of the node with this name are evicted. The step may run on another node's host.
    Drain(String),
}

/// A change of the release that a control plane component runs, but not of how it behaves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseSwitch {
    /// The release that it runs.
    pub from: String,
    /// The release that it gets.
    pub to: String,
    /// The release that it then emulates. `None` for a rollback.
    pub emulated: Option<String>,
}
