//! Reads the apps, the budgets and the local volumes of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::world::join_all;
use quorate_engine::world::timeout::scaled;

use super::app::{App, Apps, Controller, ListedPod};
use super::budget::Budget;
use super::pin::LocalVolume;
use super::server::{self, ApiServer};

/// The time that one poll spends on the budgets of a namespace.
const BUDGETS_LIMIT: Duration = Duration::from_secs(10);
/// The same for its pods. A tenant can make their list very long.
const PODS_LIMIT: Duration = Duration::from_secs(60);

/// Budgets by their namespace.
pub(super) type Budgets = BTreeMap<String, Vec<Budget>>;

/// Returns the budgets of these namespaces, as far as they can be read in time.
///
/// The API server enforces a budget whether or not Quorate has read it. So a tenant whose budgets
/// cannot be read stops no drain, and its apps also get the budget that Quorate assumes.
pub(super) async fn budgets(api: &impl ApiServer, namespaces: BTreeSet<String>) -> Budgets {
    let mut lists = Vec::new();
    for namespace in namespaces {
        lists.push(async move {
            let path = format!("/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets");
            let list = tokio::time::timeout(BUDGETS_LIMIT, server::list(api, &path, Budget::of));
            Some((namespace, list.await.ok()?.ok()?))
        });
    }
    join_all(lists).await.into_iter().flatten().collect()
}

pub(super) async fn local_volumes(api: &impl ApiServer) -> Result<Vec<LocalVolume>, String> {
    let volumes = server::list(api, "/api/v1/persistentvolumes", LocalVolume::of).await?;
    Ok(volumes.into_iter().flatten().collect())
}

/// Reads the apps with these `names` in a namespace, and what their `controllers` believe.
///
/// A failure is recorded in each of these apps, so that one tenant cannot hide those of the others.
pub(super) async fn apps(
    api: &impl ApiServer,
    namespace: &str,
    names: &BTreeSet<String>,
    controllers: &BTreeSet<Controller>,
    budgets: &[Budget],
) -> Apps {
    read_apps(api, namespace, names, controllers, budgets).await.unwrap_or_else(|why| {
        let app = App { namespace: namespace.to_owned(), failure: Some(why), ..App::default() };
        names.iter().map(|name| (name.clone(), app.clone())).collect()
    })
}

async fn read_apps(
    api: &impl ApiServer,
    namespace: &str,
    names: &BTreeSet<String>,
    controllers: &BTreeSet<Controller>,
    budgets: &[Budget],
) -> Result<Apps, String> {
    // A controller creates a successor before it updates its status. So in this order, an evicted
    // pod is either still in that status, or its successor is in the list.
    let mut believed = BTreeMap::new();
    for controller in controllers {
        if let Some(count) = believed_pods(api, namespace, controller).await? {
            believed.insert(controller.uid.clone(), count);
        }
    }
    let mut pods = list_pods(api, namespace).await?;
    pods.retain(|pod| names.contains(&pod.app));

    let mut volumes = BTreeMap::new();
    if pods.iter().any(|pod| !pod.claims.is_empty()) {
        let listed = local_volumes(api).await?.into_iter();
        volumes.extend(listed.map(|volume| (volume.claim.clone(), volume)));
    }
    let mut apps = Apps::new();
    for pod in pods {
        pod.add_to(&mut apps, budgets, &volumes);
    }
    for app in apps.values_mut() {
        for pod in &app.pods {
            if let Some(count) = believed.get(&pod.controller) {
                app.believed.insert(pod.controller.clone(), *count);
            }
        }
    }
    Ok(apps)
}

async fn list_pods(api: &impl ApiServer, namespace: &str) -> Result<Vec<ListedPod>, String> {
    let path = format!("/api/v1/namespaces/{namespace}/pods");
    let list = tokio::time::timeout(scaled(PODS_LIMIT), server::list(api, &path, ListedPod::of));
    let pods = list.await.map_err(|_| "the list of its namespace takes too long".to_owned())??;
    Ok(pods.into_iter().flatten().collect())
}

/// Returns the `status.replicas` of a controller, or `None` if it has no such status.
async fn believed_pods(
    api: &impl ApiServer,
    namespace: &str,
    controller: &Controller,
) -> Result<Option<usize>, String> {
    let Some(path) = controller.path(namespace) else { return Ok(None) };
    let Some(object) = server::read(api, path).await? else { return Ok(None) };
    if object["metadata"]["uid"] != controller.uid {
        return Ok(None);
    }
    Ok(object["status"]["replicas"].as_u64().and_then(|count| usize::try_from(count).ok()))
}
