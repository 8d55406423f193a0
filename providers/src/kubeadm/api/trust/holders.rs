//! Finds what a step of a rotation would break: pods with earlier CAs, and stored tokens.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::pods::{CaHistory, Pod};
use super::text_of;
use crate::kubeadm::api::client::get_own;
use crate::kubeadm::api::paging;
use crate::kubeadm::spec::keys::TOKEN_PUBLIC_KEY;
use crate::rules::is_subdomain;
use crate::tls::token;

/// What still depends on the old keys.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct KeyHolders {
    /// The pods that may trust only the old CA, by namespace.
    pub outdated_pods: BTreeMap<String, OutdatedPods>,
    /// The Secrets with a token of a service account. Kubernetes never renews those.
    pub token_secrets: Vec<TokenSecret>,
}

/// The outdated pods of one namespace.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OutdatedPods {
    /// Their names.
    pub names: BTreeSet<String>,
    /// The owners that `kubectl rollout restart` accepts, such as `deployment/web`.
    pub owners: BTreeSet<String>,
    /// The names of the pods without such an owner.
    pub others: BTreeSet<String>,
}

/// A legacy token Secret.
#[derive(Debug, Serialize, Deserialize)]
pub struct TokenSecret {
    /// `NAMESPACE/NAME`
    pub name: String,
    /// True if the key that signs now has signed its token.
    pub is_from_signer: bool,
}

impl KeyHolders {
    pub(super) async fn read(caller: &Caller, with_pods: bool) -> Result<KeyHolders, String> {
        let mut holders = KeyHolders::default();
        let signer = token::key_id(&text_of(caller, TOKEN_PUBLIC_KEY).await?);
        let by_type = Some(("type", "kubernetes.io%2Fservice-account-token"));
        let get = |path| get_own(caller, path);
        let secrets = paging::list(get, "/api/v1/secrets", by_type, name_and_signer).await?;
        for (name, signed_by) in secrets.into_iter().flatten() {
            holders.token_secrets.push(TokenSecret { name, is_from_signer: signed_by == signer });
        }
        if with_pods {
            let (history, pods) =
                tokio::try_join!(CaHistory::read(caller), Pod::list(caller, "/api/v1/pods"))?;
            let staying = pods.into_iter().filter(|pod| !pod.is_terminating && history.is_on(pod));
            for pod in staying.filter(|pod| history.is_outdated(pod)) {
                holders.add(pod);
            }
        }
        Ok(holders)
    }

    fn add(&mut self, Pod { namespace, name, owner, .. }: Pod) {
        let pods = self.outdated_pods.entry(namespace).or_default();
        match owner {
            Some(owner) => pods.owners.insert(owner),
            None => pods.others.insert(name.clone()),
        };
        pods.names.insert(name);
    }
}

/// Keeps nothing of the token but the ID of its key.
fn name_and_signer(secret: &Json) -> Option<(String, Option<String>)> {
    let part = |key: &str| secret["metadata"][key].as_str().filter(|name| is_subdomain(name));
    let token = BASE64_STANDARD.decode(secret["data"]["token"].as_str()?).ok()?;
    let name = format!("{}/{}", part("namespace")?, part("name")?);
    Some((name, token::signer_of(&String::from_utf8_lossy(&token))))
}
