//! The top-level fields of a `KubeletConfiguration`. (k8s.io/kubelet, config/v1beta1/types.go)
//!
//! The list is that of one release. A field that an older one lacks, and a mistake below the top
//! level, are found by that release's kubeadm, before any kubelet gets them.

/// The minor version of Kubernetes that the list is from.
pub const MINOR_VERSION: u32 = 37;

/// Returns their names.
pub fn names() -> impl Iterator<Item = &'static str> {
    include_str!("kubelet_fields.txt").lines()
}
