//! Which CAs a node has, and whether its other files agree with them.

use quorate_engine::world::{Reply, WorldError};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};

use crate::attrs::typed::stored_as_json;
use crate::kubeadm::api::kubeconfig::Kubeconfig;
use crate::kubeadm::api::trust::kubeconfigs::KubeconfigEdit;
use crate::kubeadm::commands::programs;
use crate::kubeadm::spec::certificates::{self, FILES, KUBELET_CERTIFICATE, Renewal};
use crate::kubeadm::spec::keys::{CA, FRONT_PROXY_CA};
use crate::kubeadm::spec::paths::KUBELET_CONF;
use crate::tls::bundle;

/// What a node shows goes into the state, which a worker must not be able to fill.
const MAX_CAS: usize = 16;

/// What a refresh reads of a node whose cluster has other keys than its first ones.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeTrust {
    /// The fingerprints in its `ca.crt`, in their order.
    pub cas: Vec<String>,
    /// True if a kubeconfig has other CAs than those, as after `kubeadm certs renew` by hand.
    pub has_outdated_kubeconfig: bool,
    /// True if one of its certificates is not from the first CA.
    pub has_outdated_certificate: bool,
    /// True if the kubelet keeps its client certificate elsewhere, as with `--cert-dir`.
    pub has_own_kubelet_file: bool,
}

stored_as_json!(NodeTrust);

impl NodeTrust {
    pub async fn read(caller: &Caller) -> Result<NodeTrust, WorldError> {
        let paths: Vec<String> = certificates::kubeconfigs().map(str::to_owned).collect();
        let (replies, kubeconfigs, of_kubelet) = tokio::try_join!(
            programs::ask(caller, certificates::queries()),
            programs::texts(caller, &paths),
            Kubeconfig::read(caller, KUBELET_CONF),
        )?;
        let found = FILES.iter().zip(&replies).filter_map(|(file, reply)| match reply {
            Reply::Value(pem) => Some((file, pem.as_str().filter(|pem| !pem.is_empty())?)),
            _ => None,
        });
        let text_of = |path: &str| {
            found.clone().find(|(file, _)| file.path == path).map_or("", |(_, pem)| pem)
        };
        let cas = text_of(CA);
        let signers = [CA, FRONT_PROXY_CA].map(|path| bundle::first(text_of(path)));
        let mut leaves = found.clone().filter(|(file, _)| file.renewal != Renewal::Manual);
        let mut edits = paths.iter().zip(&kubeconfigs);
        let kubelet_file = of_kubelet.as_ref().and_then(Kubeconfig::certificate_file);
        Ok(NodeTrust {
            cas: bundle::fingerprints(cas).into_iter().take(MAX_CAS).collect(),
            has_outdated_kubeconfig: edits
                .any(|(path, text)| KubeconfigEdit::OF_CAS.apply(path, text, cas).is_some()),
            has_outdated_certificate: leaves.any(|(_, leaf)| {
                !signers.iter().flatten().any(|signer| bundle::trusts(signer, leaf))
            }),
            has_own_kubelet_file: kubelet_file.is_some_and(|path| path != KUBELET_CERTIFICATE),
        })
    }

    /// Returns true if the node has exactly these CAs, in all its files.
    pub fn agrees_with(&self, cas: &[String]) -> bool {
        self.cas == cas && !self.has_outdated_kubeconfig && !self.has_outdated_certificate
    }
}
