//! What a service that runs needs from its host in order to start again.

use serde::{Deserialize, Serialize};

/// A condition for the next start of a service. A process outlives most of them.
///
/// A host reports one as unmet only on definite evidence. If it cannot tell, it reports nothing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum StartRequirement {
    /// systemd can load this unit: its files exist and are valid, and it is not masked.
    UnitLoads(String),
    /// The services that this unit requires, and the commands that it runs first, exist.
    UnitDependencies(String),
    /// The user of this unit exists.
    UnitUser(String),
    /// The executable of this unit exists, and its user can run it.
    UnitCommand(String),
    /// The environment files of this unit exist.
    UnitEnvironment(String),
    /// This unit starts at boot.
    UnitEnabled(String),
    /// This unit is neither stopped nor between two crashes.
    UnitRuns(String),
    /// A service can read a PEM file.
    ReadablePem {
        /// The unit whose user reads the file, or `None` for root.
        unit: Option<String>,
        /// The absolute path.
        path: String,
    },
    /// A service can write to a directory and to the database and log files in it, if they exist.
    WritableData {
        /// The unit whose user writes, or `None` for root.
        unit: Option<String>,
        /// The absolute path of the directory.
        path: String,
    },
    /// The data directory with this absolute path exists.
    DataExists(String),
    /// This absolute path, which a pod's flag or volume names, is a file.
    FileExists(String),
    /// This absolute path, which a pod's volume names, is a directory.
    DirectoryExists(String),
    /// The kubelet accepts its flags, its files and the host, and then runs this manifest.
    KubeletStarts(String),
    /// The kubelet's container runtime serves the CRI, and has the programs that it runs.
    RuntimeRuns,
    /// The kubelet's container runtime serves the CRI after a boot.
    RuntimeStarts,
    /// The container runtime, as it runs now, has this cgroup driver.
    RuntimeDriver(String),
    /// The container runtime has its sandbox image, and the image in a manifest.
    Images {
        /// The absolute path of the manifest, or `None` for only the sandbox image.
        manifest: Option<String>,
    },
    /// A requirement of the container runtime holds for one that the kubelet does not use yet.
    OfRuntime {
        /// The kubelet's next `containerRuntimeEndpoint`, such as `unix:///run/crio/crio.sock`.
        endpoint: String,
        /// What that runtime must provide.
        requirement: Box<StartRequirement>,
    },
    /// No other manifest defines a static pod.
    OnlyManifest {
        /// The absolute path of the pod's manifest.
        manifest: String,
        /// The name of the pod in the namespace `kube-system`.
        pod: String,
    },
}
