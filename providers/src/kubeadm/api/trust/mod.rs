//! The places besides a node's key files that say which keys are trusted, and the proof that
//! removed ones are not.

pub mod add_ons;
pub mod config_maps;
pub mod holders;
pub mod kubeconfigs;
mod pods;
pub mod proof;

use quorate_engine::world::Reply;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::add_ons::AddOnRestart;
use self::config_maps::PublishCas;
use self::holders::KeyHolders;
use self::proof::TokenSubject;
use super::request::NodeRequest;
use crate::kubeadm::spec::keys::{CA, FRONT_PROXY_CA, TOKEN_PUBLIC_KEY};
use crate::kubeadm::spec::paths::{ADMIN_CONF, MANIFEST};

/// A query to a control plane node, which compares the API with that node's own key files.
/// [`decode`](super::drain::decode) reads its reply.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TrustQuery {
    /// The [`Published`] CAs.
    Published,
    /// The [`KeyHolders`]. Their pods are read only on request, because there may be many.
    Holders { with_pods: bool },
    /// The [`add_ons::Progress`] of a restart.
    AddOns(AddOnRestart),
}

impl NodeRequest for TrustQuery {
    const NAME: &str = "Trust";
}

/// What every plan reads of a cluster whose keys have been rotated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Published {
    /// True if the ConfigMaps of [`PublishCas`] have the node's CAs, and no others.
    pub is_current: bool,
    /// `None` while the cluster lacks that service account.
    pub subject: Option<TokenSubject>,
}

impl TrustQuery {
    pub async fn answer(&self, caller: &Caller) -> Reply {
        let result = match with_key_files(caller).await {
            Err(why) => json!(Err::<(), _>(why)),
            Ok(caller) => match self {
                TrustQuery::Published => json!(published(&caller).await),
                TrustQuery::Holders { with_pods } => {
                    json!(KeyHolders::read(&caller, *with_pods).await)
                }
                TrustQuery::AddOns(restart) => json!(restart.progress(&caller).await),
            },
        };
        Reply::Message(result.to_string().as_bytes().into())
    }
}

async fn published(caller: &Caller) -> Result<Published, String> {
    let (outdated, subject) =
        tokio::try_join!(PublishCas::outdated(caller), TokenSubject::read(caller))?;
    Ok(Published { is_current: outdated.is_empty(), subject })
}

/// Reads the files that a series of requests needs, in one round trip.
async fn with_key_files(caller: &Caller) -> Result<Caller, String> {
    let files = [MANIFEST, ADMIN_CONF, CA, FRONT_PROXY_CA, TOKEN_PUBLIC_KEY].map(str::to_owned);
    caller.with_files(&files).await.map_err(|error| error.detail)
}

/// Returns the text of a file that a control plane node must have.
async fn text_of(caller: &Caller, path: &str) -> Result<String, String> {
    let content = caller.read(&[path]).await.map_err(|error| error.detail)?.pop().flatten();
    let bytes = content.ok_or_else(|| format!("{path} does not exist"))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
