//! An `etcd_service` that is still one of kubeadm's stacked members, and so a static pod.
//!
//! A stacked cluster is adopted under the resource type that it ends with. Its conversion is then a
//! restart of each object, and no object changes its type or its address. Until then,
//! [`super::of`] selects the kubelet for such an object, whose other attributes describe the unit
//! that it will get.

use quorate_engine::provider::schema::Attr;
use quorate_engine::value::Value;

use crate::attrs::typed::{Names, attributes};
use crate::etcd::spec::member::Pod;

attributes! {
    /// The attributes of a stacked member.
    pub struct Stacked {
        /// If true, the member is still the static pod that kubeadm has created, and must be
        /// imported with `keep_existing_config`. Removing both converts it in place.
        optional stacked: Option<bool> = None,
        /// The image of that pod.
        computed image: Option<String>,
        /// The Kubernetes version whose manifest a restore gives that pod.
        computed kubernetes_version: Option<String> [bookkeeping()],
    }
}

/// Returns true for an `etcd_service` that the kubelet runs.
pub fn is_stacked(object: &Value) -> bool {
    Stacked::of(object).stacked() == Some(true)
}

/// Returns the attributes that an `etcd_service` needs in order to be a static pod.
pub(super) fn schema() -> impl Iterator<Item = Attr> {
    let observed =
        [Names::<Pod>::manifest, Names::<Pod>::image_drifted, Names::<Pod>::has_test_pod];
    let of_pod = Pod::schema().into_iter().filter(move |attr| observed.contains(&attr.name));
    Stacked::schema().into_iter().chain(of_pod)
}

/// Returns the computed attributes of [`schema`] for a member that systemd runs.
pub(super) fn without_pod() -> [(&'static str, Value); 5] {
    [
        Stacked::image(None),
        Stacked::kubernetes_version(None),
        Pod::manifest(None),
        Pod::image_drifted(None),
        Pod::has_test_pod(None),
    ]
}
