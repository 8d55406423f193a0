//! The names and the paths that kubeadm and Quorate use on a node.

use super::keys::{CA, SIGNING_CA};

pub(crate) const DIR: &str = "/etc/kubernetes";

pub(crate) const KUBELET: &str = "kubelet.service";

/// The `KubeletConfiguration` of a node.
pub(crate) const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";

/// The kubeconfig of the cluster administrator.
pub(crate) const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";

/// The kubeconfig that makes a host a node.
pub(crate) const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";

/// The configuration of `kubeadm init`. It exists until that command has succeeded.
pub(crate) const INIT_CONFIG: &str = "/etc/kubernetes/quorate-init.yaml";

/// The name of the API server, as a program and as a static pod.
pub const API_SERVER: &str = "kube-apiserver";

/// The path of the API server's manifest.
pub(crate) const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";

/// Where `quorate restore` moves the manifest to stop the API server, which must then stay stopped.
pub(crate) const STOPPED: &str = "/etc/kubernetes/kube-apiserver.yaml.stopped";

/// The files that kubeadm creates on a control plane node with external etcd, besides manifests.
pub(crate) const CONTROL_PLANE_FILES: [&str; 15] = [
    "admin.conf",
    "super-admin.conf",
    "controller-manager.conf",
    "scheduler.conf",
    "pki/apiserver.crt",
    "pki/apiserver.key",
    "pki/apiserver-kubelet-client.crt",
    "pki/apiserver-kubelet-client.key",
    "pki/ca.key",
    "pki/front-proxy-ca.crt",
    "pki/front-proxy-ca.key",
    "pki/front-proxy-client.crt",
    "pki/front-proxy-client.key",
    "pki/sa.key",
    "pki/sa.pub",
];

/// The files that every node has.
pub(crate) const NODE_FILES: [&str; 5] = [
    "/var/lib/kubelet/instance-config.yaml",
    "/etc/kubernetes/bootstrap-kubelet.conf",
    KUBELET_CONF,
    KUBELET_CONFIG,
    "/var/lib/kubelet/kubeadm-flags.env",
];

/// Returns true if kubeadm writes a file, or if Quorate does for kubeadm.
pub(crate) fn is_kubeadm_file(path: &str) -> bool {
    if NODE_FILES.contains(&path) || path == CA || path == SIGNING_CA {
        return true;
    }
    let Some(name) = path.strip_prefix("/etc/kubernetes/") else { return false };
    CONTROL_PLANE_FILES.contains(&name)
        || name.starts_with("pki/etcd/")
        || name.starts_with("pki/apiserver-etcd-client.")
        || name.starts_with("quorate-")
        || name.starts_with("kubeadm-")
}
