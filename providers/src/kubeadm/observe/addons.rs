//! The version of kubeadm's add-ons.
//!
//! kubeadm upgrades them with the last control plane node. It succeeds without doing so while the
//! API lists an API server of another version, such as that of a lost machine. It upgrades CoreDNS
//! first, so kube-proxy stands for both. (kubeadm, cmd/kubeadm/app/cmd/phases/upgrade/addons.go)

use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Ask, Host, Reply};

use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::response::{object_in, why_unusable};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::emulation::release_of_image;
use crate::kubeadm::spec::paths::API_SERVER;
use crate::kubeadm::spec::version::{is_behind, reported_version};

/// Reads kube-proxy through a control plane node, unless it is not kubeadm's.
pub(crate) fn ask(host: &Host, declared: &Declared) -> Option<Ask> {
    if declared.cluster_fields().get("proxy.disabled").is_some_and(|value| value == "true") {
        return None;
    }
    let path = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";
    Some(client::get(host, ApiRoute::Own, path))
}

/// Returns the version in a reply to [`ask`].
pub(crate) fn version_in(reply: &Reply) -> Option<String> {
    let daemon_set = object_in(reply)?;
    let image = daemon_set["spec"]["template"]["spec"]["containers"][0]["image"].as_str()?;
    let (_, tag) = image.split_once("kube-proxy:")?;
    reported_version(tag)
}

/// Judges a reply to [`ask`] after the last node's upgrade.
pub(crate) fn status(reply: &Reply, wanted: &str) -> WaitStatus {
    if !matches!(reply, Reply::Http { status: 200 | 404, .. }) {
        return WaitStatus::Pending(why_unusable(reply));
    }
    if !is_behind(version_in(reply).as_deref(), wanted) {
        return WaitStatus::Met;
    }
    let why = "kubeadm has left kube-proxy at its previous version".to_owned();
    let help = "It does that while any API server has another version. See `kubectl get pods -n \
                kube-system -l component=kube-apiserver`, and delete the Node object of a machine \
                that is gone.";
    WaitStatus::Advised(Box::new(WaitStatus::Failed(why)), help.into())
}

/// Reads the mirror pod of a node's API server, by whose image kubeadm tells that node's version.
pub(crate) fn ask_mirror_pod(host: &Host, node: &str) -> Ask {
    let path = format!("/api/v1/namespaces/kube-system/pods/{API_SERVER}-{node}");
    client::get(host, ApiRoute::Own, &path)
}

/// Judges a reply to [`ask_mirror_pod`].
pub(crate) fn mirror_pod_status(reply: &Reply, wanted: &str) -> WaitStatus {
    let Some(pod) = object_in(reply) else { return WaitStatus::Pending(why_unusable(reply)) };
    let image = pod["spec"]["containers"][0]["image"].as_str();
    if image.and_then(release_of_image) == Some(wanted) {
        return WaitStatus::Met;
    }
    WaitStatus::Pending("its mirror pod has the previous image".to_owned())
}
