//! The test pod, which proves that a host can start a member's pod before the running one stops.
//!
//! No list of causes is complete, so the kubelet runs `etcd --version` from the member's image. The
//! pod mounts no data and opens no port. A container started with `ctr` or `crictl` would prove
//! less, because it involves neither the kubelet nor its credentials.

use quorate_engine::value::Value;
use quorate_engine::world::{Host, Op, Step};

use super::systemd;
use crate::attrs;
use crate::etcd::spec::member::{self, Inputs, Pod};
use crate::host::files;

/// Returns the path of the test pod's manifest, or `None` unless a real kubelet runs the member.
///
/// The path is fixed, so that a later run finds a leftover, and differs between the members of a
/// host, whose tests can run at the same time.
pub(crate) fn manifest(member: &Value) -> Option<String> {
    if systemd::has_unit(member) || files::is_on_directory_host(member) {
        return None;
    }
    let directory = Pod::of(member).manifests_dir()?;
    Some(format!("{directory}/quorate-test-{}.yaml", member::pod_name(member)))
}

/// Returns the step that tests a member's host with the member's image.
pub fn step(member: &Value) -> Option<Step> {
    with_image(member, Inputs::of(member).image()?)
}

/// Like [`step`], for a host that may lack the directory of the manifests.
pub(crate) fn on_new_host(member: &Value, host: &Host) -> Vec<Step> {
    let Some(test) = step(member) else { return Vec::new() };
    let Some(directory) = Pod::of(member).manifests_dir() else { return Vec::new() };
    vec![files::private_dir(host, &directory), test]
}

/// Returns the step that tests a member's host with this image.
pub fn with_image(member: &Value, image: String) -> Option<Step> {
    let op = Op::TestPod { manifest: manifest(member)?, image };
    Some(Step::on(&attrs::host(member).ok()?, op))
}

/// Returns the step that removes the manifest that an interrupted test has left beside a member's.
pub(crate) fn remove_leftover(observed: &Value, host: &Host) -> Option<Step> {
    if Pod::of(observed).has_test_pod() != Some(true) {
        return None;
    }
    Some(files::remove(host, &manifest(observed)?))
}
