//! What the API says about CoreDNS, and about the DaemonSets that give pods their network.

use std::collections::BTreeSet;

use quorate_engine::world::Reply;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::client::get_own;
use super::network::{DNS_PORT, NetworkPod};
use super::paging;
use super::response::{elements, object_in, why_unusable};
use crate::kube_formats::manifest::Object;
use crate::kubeadm::spec::paths::{ADMIN_CONF, MANIFEST};

pub(crate) const SYSTEM_NAMESPACE: &str = "kube-system";
const DNS_DEPLOYMENT: &str = "/apis/apps/v1/namespaces/kube-system/deployments/coredns";
const DNS_SERVICE: &str = "/api/v1/namespaces/kube-system/services/kube-dns";
const ENDPOINTS: &str = "/api/v1/namespaces/kube-system/endpoints";
const POLICIES: &str = "/apis/networking.k8s.io/v1/namespaces/kube-system/networkpolicies";

/// The identity of a DaemonSet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonSet {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

impl DaemonSet {
    /// Returns kubeadm's kube-proxy.
    pub fn kube_proxy() -> DaemonSet {
        DaemonSet { namespace: SYSTEM_NAMESPACE.to_owned(), name: "kube-proxy".to_owned() }
    }

    /// Returns Flannel, as `init` and its authors name it.
    pub(crate) fn flannel() -> DaemonSet {
        DaemonSet { namespace: "kube-flannel".to_owned(), name: "kube-flannel-ds".to_owned() }
    }

    /// Returns those among the objects of a pod network that run on the hosts' own network.
    pub(crate) fn all_in(objects: &[Object]) -> Vec<DaemonSet> {
        let serves_network = |object: &&Object| {
            object.id.kind == "DaemonSet"
                && object.document["spec"]["template"]["spec"]["hostNetwork"] == true
        };
        let identify = |Object { id, .. }: &Object| DaemonSet {
            namespace: id.namespace_or_default().to_owned(),
            name: id.name.clone(),
        };
        objects.iter().filter(serves_network).map(identify).collect()
    }

    pub(crate) fn path(&self) -> String {
        format!("/apis/apps/v1/namespaces/{}/daemonsets/{}", self.namespace, self.name)
    }

    /// Returns true if a pod belongs to it.
    pub fn owns(&self, pod: &NetworkPod) -> bool {
        pod.namespace == self.namespace && pod.daemon_set.as_ref() == Some(&self.name)
    }
}

/// Whether a DaemonSet has its pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Coverage {
    /// It does not exist.
    Deleted,
    /// A node that it selects has no pod.
    LacksPods,
    /// Each node that it selects has a pod, which need not be ready.
    Complete,
}

/// The condition of kubeadm's CoreDNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dns {
    /// It has a ready pod, and its Service.
    Ready,
    /// It has no pod that is ready.
    NotReady,
    /// Its Deployment does not exist.
    NoDeployment,
    /// Its Deployment asks for no pod.
    ScaledToZero,
    /// Its Service does not exist.
    NoService,
    /// It is gone, and another server in its namespace has taken its place.
    Replaced,
}

/// The add-ons of a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AddOns {
    /// The condition of CoreDNS.
    pub dns: Dns,
    /// True if a network policy may keep the nodes from CoreDNS's pods.
    pub is_dns_isolated: bool,
    /// The requested DaemonSets.
    pub daemon_sets: Vec<(DaemonSet, Coverage)>,
    /// The pods of CoreDNS, and of the DaemonSets in those namespaces.
    pub pods: Vec<NetworkPod>,
}

impl AddOns {
    /// Reads only the namespaces of the add-ons, so that the pods of tenants cost nothing.
    pub(super) async fn read(caller: &Caller, wanted: &[DaemonSet]) -> Result<AddOns, String> {
        let files = [MANIFEST.to_owned(), ADMIN_CONF.to_owned()];
        let caller = &caller.with_files(&files).await.map_err(|error| error.detail)?;
        let (dns, policies, daemon_sets, pods) = tokio::try_join!(
            read_dns(caller),
            paging::list(|path| get_own(caller, path), POLICIES, None, may_isolate_dns),
            read_coverage(caller, wanted),
            read_pods(caller, wanted),
        )?;
        Ok(AddOns { dns, is_dns_isolated: policies.contains(&true), daemon_sets, pods })
    }
}

/// Returns `None` only if the API says that the object does not exist.
pub(super) async fn find(caller: &Caller, path: &str) -> Result<Option<Json>, String> {
    match get_own(caller, path.to_owned()).await.map_err(|error| error.detail)? {
        Reply::Http { status: 404, .. } => Ok(None),
        reply => object_in(&reply).map(Some).ok_or_else(|| why_unusable(&reply)),
    }
}

async fn read_dns(caller: &Caller) -> Result<Dns, String> {
    let found = tokio::try_join!(find(caller, DNS_DEPLOYMENT), find(caller, DNS_SERVICE))?;
    let gone = match found {
        (None, _) => Dns::NoDeployment,
        (Some(deployment), _) if deployment["spec"]["replicas"] == 0 => Dns::ScaledToZero,
        (Some(_), None) => Dns::NoService,
        (Some(deployment), Some(_)) => {
            let ready = deployment["status"]["readyReplicas"].as_u64().unwrap_or(0);
            return Ok(if ready > 0 { Dns::Ready } else { Dns::NotReady });
        }
    };
    let servers = paging::list(|path| get_own(caller, path), ENDPOINTS, None, serves_dns).await?;
    Ok(if servers.contains(&true) { Dns::Replaced } else { gone })
}

fn serves_dns(endpoints: &Json) -> bool {
    elements(&endpoints["subsets"]).any(|subset| {
        elements(&subset["addresses"]).next().is_some()
            && elements(&subset["ports"]).any(|port| port["port"] == DNS_PORT)
    })
}

/// kubeadm's pods have one label of their own. An expression counts as a match.
fn may_isolate_dns(policy: &Json) -> bool {
    let mut labels = policy["spec"]["podSelector"]["matchLabels"].as_object().into_iter().flatten();
    let selects_others = labels.any(|(key, value)| key != "k8s-app" || value != "kube-dns");
    !selects_others && elements(&policy["spec"]["policyTypes"]).any(|kind| kind == "Ingress")
}

async fn read_coverage(
    caller: &Caller,
    wanted: &[DaemonSet],
) -> Result<Vec<(DaemonSet, Coverage)>, String> {
    let mut found = Vec::new();
    for daemon_set in wanted {
        let coverage =
            find(caller, &daemon_set.path()).await?.map_or(Coverage::Deleted, |object| {
                let number = |field: &str| object["status"][field].as_u64().unwrap_or(0);
                if number("currentNumberScheduled") < number("desiredNumberScheduled") {
                    Coverage::LacksPods
                } else {
                    Coverage::Complete
                }
            });
        found.push((daemon_set.clone(), coverage));
    }
    Ok(found)
}

pub(super) async fn read_pods(
    caller: &Caller,
    wanted: &[DaemonSet],
) -> Result<Vec<NetworkPod>, String> {
    let namespaces = wanted.iter().map(|daemon_set| daemon_set.namespace.as_str());
    let mut pods = Vec::new();
    for namespace in namespaces.chain([SYSTEM_NAMESPACE]).collect::<BTreeSet<&str>>() {
        let path = format!("/api/v1/namespaces/{namespace}/pods");
        let listed =
            paging::list(|path| get_own(caller, path), &path, None, NetworkPod::of).await?;
        pods.extend(listed.into_iter().flatten());
    }
    Ok(pods)
}
