//! Decides which running pods may have other CAs in memory than the cluster has.
//!
//! A pod gets its CAs from the ConfigMap `kube-root-ca.crt` of its namespace, and most programs
//! read them once. The API records when that ConfigMap last changed, so no clock of the operator's
//! counts.

use std::collections::{BTreeMap, BTreeSet};

use quorate_transport::services::Caller;
use serde_json::Value as Json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::text_of;
use crate::kubeadm::api::client::get_own;
use crate::kubeadm::api::drain::cordon::{Ready, Scheduling};
use crate::kubeadm::api::paging;
use crate::kubeadm::api::response::elements;
use crate::kubeadm::spec::keys::CA;
use crate::rules::is_subdomain;
use crate::tls::bundle;

/// The seconds after which a kubelet has updated the volumes of a pod that exists. It visits each
/// pod every 60 to 90 seconds. (kubernetes.io: "Mounted ConfigMaps are updated automatically")
const VOLUME_DELAY: i64 = 120;

/// What a rotation needs to know of a pod.
#[derive(Clone, Debug, Default)]
pub(super) struct Pod {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// `None` until it is scheduled.
    pub node: Option<String>,
    /// What `kubectl rollout restart` accepts for its owner, such as `deployment/web`.
    pub owner: Option<String>,
    pub created: i64,
    /// When the oldest of its running containers has started.
    pub running_since: Option<i64>,
    pub is_ready: bool,
    pub is_terminating: bool,
}

impl Pod {
    /// Returns `None` for a pod that has ended, and for a mirror pod, which has no service account.
    pub fn of(pod: &Json) -> Option<Pod> {
        let (metadata, status) = (&pod["metadata"], &pod["status"]);
        let is_mirror = !metadata["annotations"]["kubernetes.io/config.mirror"].is_null();
        if is_mirror || status["phase"] == "Succeeded" || status["phase"] == "Failed" {
            return None;
        }
        let lists = ["initContainerStatuses", "containerStatuses"];
        let containers = lists.into_iter().flat_map(|list| elements(&status[list]));
        let starts = containers.filter_map(|it| seconds(&it["state"]["running"]["startedAt"]));
        let mut conditions = elements(&status["conditions"]);
        Some(Pod {
            namespace: name_in(&metadata["namespace"])?,
            name: name_in(&metadata["name"])?,
            uid: metadata["uid"].as_str().unwrap_or_default().to_owned(),
            node: name_in(&pod["spec"]["nodeName"]),
            owner: owner_of(metadata),
            created: seconds(&metadata["creationTimestamp"]).unwrap_or_default(),
            running_since: starts.min(),
            is_ready: conditions.any(|it| it["type"] == "Ready" && it["status"] == "True"),
            is_terminating: !metadata["deletionTimestamp"].is_null(),
        })
    }

    /// Lists the pods of a collection, such as `/api/v1/pods`.
    pub async fn list(caller: &Caller, collection: &str) -> Result<Vec<Pod>, String> {
        let pods = paging::list(|path| get_own(caller, path), collection, None, Pod::of).await?;
        Ok(pods.into_iter().flatten().collect())
    }
}

/// A tenant chooses the text of an owner reference, and it ends up in a command.
fn name_in(field: &Json) -> Option<String> {
    field.as_str().filter(|name| is_subdomain(name)).map(str::to_owned)
}

fn owner_of(metadata: &Json) -> Option<String> {
    let owner = elements(&metadata["ownerReferences"]).find(|it| it["controller"] == true)?;
    let name = name_in(&owner["name"])?;
    match owner["kind"].as_str()? {
        "DaemonSet" => Some(format!("daemonset/{name}")),
        "StatefulSet" => Some(format!("statefulset/{name}")),
        "ReplicaSet" => {
            let hash = metadata["labels"]["pod-template-hash"].as_str()?;
            Some(format!("deployment/{}", name.strip_suffix(hash)?.strip_suffix('-')?))
        }
        _ => None,
    }
}

fn seconds(timestamp: &Json) -> Option<i64> {
    Some(OffsetDateTime::parse(timestamp.as_str()?, &Rfc3339).ok()?.unix_timestamp())
}

/// What decides whether a pod is outdated.
#[derive(Debug, Default)]
pub(super) struct CaHistory {
    /// Since when each namespace has had the CAs of the queried node. One that lacks them is
    /// absent.
    pub current_since: BTreeMap<String, i64>,
    /// The nodes whose kubelets report.
    pub nodes_that_are_on: BTreeSet<String>,
}

impl CaHistory {
    pub async fn read(caller: &Caller) -> Result<CaHistory, String> {
        let wanted = bundle::digest(&text_of(caller, CA).await?);
        let get = |path| get_own(caller, path);
        let by_name = Some(("metadata.name", "kube-root-ca.crt"));
        let (config_maps, nodes) = tokio::try_join!(
            paging::list(get, "/api/v1/configmaps", by_name, RootCas::of),
            paging::list(get, "/api/v1/nodes", None, name_if_on),
        )?;
        let current = config_maps.into_iter().flatten().filter(|found| found.digest == wanted);
        Ok(CaHistory {
            current_since: current.map(|found| (found.namespace, found.changed)).collect(),
            nodes_that_are_on: nodes.into_iter().flatten().collect(),
        })
    }

    /// Returns true unless a pod is on a node that is off.
    pub fn is_on(&self, pod: &Pod) -> bool {
        pod.node.as_ref().is_none_or(|node| self.nodes_that_are_on.contains(node))
    }

    /// Returns true if a container of a pod runs, and may have read earlier CAs.
    pub fn is_outdated(&self, pod: &Pod) -> bool {
        let Some(started) = pod.running_since else { return false };
        let Some(&changed) = self.current_since.get(&pod.namespace) else { return true };
        pod.created <= changed && started <= changed + VOLUME_DELAY
    }
}

/// A node that is not ready for another reason, such as its network, still runs containers.
fn name_if_on(node: &Json) -> Option<String> {
    name_in(&node["metadata"]["name"]).filter(|_| Scheduling::of(node).ready != Ready::Unknown)
}

/// The ConfigMap `kube-root-ca.crt` of a namespace.
struct RootCas {
    namespace: String,
    digest: Option<String>,
    changed: i64,
}

impl RootCas {
    fn of(config_map: &Json) -> Option<RootCas> {
        let metadata = &config_map["metadata"];
        let managers = elements(&metadata["managedFields"]);
        let of_data = managers.filter(|manager| manager["fieldsV1"]["f:data"].is_object());
        Some(RootCas {
            namespace: name_in(&metadata["namespace"])?,
            digest: bundle::digest(config_map["data"]["ca.crt"].as_str()?),
            changed: of_data.filter_map(|manager| seconds(&manager["time"])).max()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pod_is_outdated_unless_it_or_all_its_containers_are_newer_than_the_cas() {
        let history =
            CaHistory { current_since: [("shop".into(), 1000)].into(), ..CaHistory::default() };
        for (namespace, created, running_since, is_outdated) in [
            ("shop", 900, Some(901), true),
            ("shop", 1000, Some(1001), true),
            ("shop", 1001, Some(1002), false),
            // The container has restarted, but perhaps before its volume was updated.
            ("shop", 900, Some(1100), true),
            ("shop", 900, Some(1121), false),
            ("shop", 900, None, false),
            ("lacks-the-cas", 2000, Some(2001), true),
        ] {
            let pod = Pod { namespace: namespace.into(), created, running_since, ..Pod::default() };
            assert_eq!(history.is_outdated(&pod), is_outdated, "{pod:?}");
        }
    }

    #[test]
    fn owner_is_what_kubectl_can_restart_and_never_a_tenants_text() {
        for (kind, name, owner) in [
            ("ReplicaSet", "web-5d9c", Some("deployment/web")),
            ("ReplicaSet", "handmade", None),
            ("StatefulSet", "db", Some("statefulset/db")),
            ("StatefulSet", "db; rm -rf ~", None),
            ("Job", "backup", None),
        ] {
            let metadata = json!({
                "labels": { "pod-template-hash": "5d9c" },
                "ownerReferences": [{ "kind": kind, "name": name, "controller": true }],
            });
            assert_eq!(owner_of(&metadata).as_deref(), owner, "{name}");
        }
    }
}
