//! The two ConfigMaps that tell others which CAs to trust, and that Kubernetes does not keep
//! current.
//!
//! Aggregated API servers, such as metrics-server, take their client CAs from
//! `extension-apiserver-authentication`. API servers only ever add to it. (Kubernetes,
//! `combineCertLists` in pkg/controlplane/controller/clusterauthenticationtrust) A node that joins
//! with a bootstrap token takes its CAs from `cluster-info`, which only `kubeadm init` writes.

use std::time::Duration;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::world::{Host, Reply, Step, WorldError};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::kubeconfigs::KubeconfigEdit;
use super::{text_of, with_key_files};
use crate::kubeadm::api::add_ons::find;
use crate::kubeadm::api::drain::ApiServer as _;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::api::response::response_body;
use crate::kubeadm::spec::keys::{CA, FRONT_PROXY_CA};
use crate::tls::bundle;

/// The ConfigMap of the aggregated API servers.
pub const AUTHENTICATION: &str =
    "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
/// The ConfigMap of the nodes that join.
pub const CLUSTER_INFO: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
/// The API servers write one of them too, so an update can meet a conflict.
const MAX_ATTEMPTS: usize = 10;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Gives both ConfigMaps the CAs of the node that runs the step, and no others.
#[derive(Debug, Serialize, Deserialize)]
pub struct PublishCas {}

impl NodeRequest for PublishCas {
    const NAME: &str = "PublishCas";
}

impl PublishCas {
    pub(crate) fn step(via: &Host) -> Step {
        let what = "give the ConfigMaps cluster-info and extension-apiserver-authentication the \
                    node's CAs, and no others";
        Step::on(via, request::call(&PublishCas {}, what.to_owned()))
    }

    /// Returns the ConfigMap with these CAs, or `None` if it has them.
    pub fn edit(config_map: &Json, cas: &str, front_proxy_cas: &str) -> Option<Json> {
        let mut edited = config_map.clone();
        let data = edited.get_mut("data")?.as_object_mut()?;
        for (key, value) in data {
            let text = value.as_str().unwrap_or_default();
            let if_other = |wanted: &str| {
                (bundle::digest(text) != bundle::digest(wanted)).then(|| wanted.to_owned())
            };
            let replacement = match key.as_str() {
                "client-ca-file" => if_other(cas),
                "requestheader-client-ca-file" => if_other(front_proxy_cas),
                "kubeconfig" => {
                    KubeconfigEdit::OF_CAS.apply(key, text, cas).map(|text| text.to_string())
                }
                _ => None,
            };
            if let Some(text) = replacement {
                *value = text.into();
            }
        }
        (edited != *config_map).then_some(edited)
    }

    /// Returns the path and the next content of each ConfigMap that has other CAs than the node.
    pub(super) async fn outdated(caller: &Caller) -> Result<Vec<(&'static str, Json)>, String> {
        let cas = text_of(caller, CA).await?;
        let front_proxy_cas = text_of(caller, FRONT_PROXY_CA).await?;
        let mut outdated = Vec::new();
        for path in [AUTHENTICATION, CLUSTER_INFO] {
            let Some(found) = find(caller, path).await? else { continue };
            outdated.extend(Self::edit(&found, &cas, &front_proxy_cas).map(|next| (path, next)));
        }
        Ok(outdated)
    }

    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let mut attempts = 1;
        loop {
            match Self::attempt(caller).await {
                Ok(()) => return Ok(Reply::Done),
                Err(_) if attempts < MAX_ATTEMPTS => attempts += 1,
                Err(why) => return Err(not_published(&caller.host, &why)),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn attempt(caller: &Caller) -> Result<(), String> {
        let caller = &with_key_files(caller).await?;
        for (path, next) in Self::outdated(caller).await? {
            response_body(&caller.put(path, &next).await?)?;
        }
        Ok(())
    }
}

fn not_published(via: &Host, why: &str) -> WorldError {
    let detail = format!(
        "Updating the ConfigMaps through the API server on {via} failed: {}.\nAggregated API \
         servers, such as metrics-server, may still trust a CA that was removed.",
        why.trim_end_matches('.')
    );
    let help = help!("Fix that cause, and run `{}` again.", Quorate::Apply.scope(Scope::SameRun));
    error::world("Cannot publish the CAs", detail, help)
}
