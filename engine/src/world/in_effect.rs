//! What a running program must have before a change to its files counts.

use serde::{Deserialize, Serialize};

/// A condition on the process of a Kubernetes component or of the kubelet.
///
/// A host reports one as unmet only on definite evidence, and so not if the program is down.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EffectRequirement {
    /// The process has these arguments, and no others.
    Arguments {
        /// The file name of the executable, such as `kube-apiserver`.
        program: String,
        /// The arguments after the executable.
        arguments: Vec<String>,
    },
    /// A file has not been written since the process started.
    Loaded {
        /// The file name of the executable.
        program: String,
        /// The absolute path of the file.
        path: String,
    },
    /// No flag or drop-in of the running kubelet overrides a setting.
    KubeletHas(KubeletSetting),
    /// None would override it after a restart.
    KubeletWouldHave(KubeletSetting),
}

/// A field in the kubelet's configuration file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KubeletSetting {
    /// The absolute path of the file.
    pub file: String,
    /// The path of the field, such as `authentication.anonymous.enabled`.
    pub field: String,
    /// The value. The elements of a list are separated by commas.
    pub value: String,
}
