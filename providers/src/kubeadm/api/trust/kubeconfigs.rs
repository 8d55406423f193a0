//! Gives the kubeconfigs of a node all CAs of its `ca.crt`.
//!
//! kubeadm writes only the first one into a kubeconfig that it creates or renews. During a
//! rotation, that file would not trust the API servers that have switched to the other CA.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::world::{
    Expect, FileReply, Host, Op, Query, Reply, Step, Tracker, WantContent, WorldError,
};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use zeroize::Zeroizing;

use crate::kube_formats::yaml;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::commands::programs;
use crate::kubeadm::spec::certificates::{self, KUBELET_CERTIFICATE};
use crate::kubeadm::spec::declared_file::secret;
use crate::kubeadm::spec::keys::CA;
use crate::kubeadm::spec::paths::KUBELET_CONF;
use crate::tls::bundle;

const EMBEDDED_CAS: &str = "certificate-authority-data";

/// The edit of all kubeconfigs that a node has.
#[derive(Debug, Serialize, Deserialize)]
pub struct KubeconfigEdit {
    /// True if `kubelet.conf` must also name the kubelet's own file, which has a new certificate.
    /// Without rotation by the kubelet, it may embed the old one.
    has_new_kubelet_certificate: bool,
}

impl NodeRequest for KubeconfigEdit {
    const NAME: &str = "EditKubeconfigs";
}

impl KubeconfigEdit {
    /// The edit of the CAs alone.
    pub(crate) const OF_CAS: KubeconfigEdit = KubeconfigEdit { has_new_kubelet_certificate: false };
    /// The edit that follows a new client certificate for the kubelet.
    pub(crate) const WITH_KUBELET: KubeconfigEdit =
        KubeconfigEdit { has_new_kubelet_certificate: true };

    pub(crate) fn step(&self, host: &Host) -> Step {
        let what = format!("give the node's kubeconfigs the CAs in {CA}");
        Step::on(host, request::call(self, what))
    }

    /// Returns the edited file at a `path`, or `None` if it needs no edit or is no kubeconfig.
    pub fn apply(&self, path: &str, text: &str, cas: &str) -> Option<Zeroizing<String>> {
        let original: Json = quorate_engine::yaml::read(text).ok()?;
        let mut config = original.clone();
        for entry in config.get_mut("clusters")?.as_array_mut()? {
            // One that names a file has no copy of the CAs.
            if let Some(embedded) = entry.pointer_mut(&format!("/cluster/{EMBEDDED_CAS}"))
                && decoded(embedded).as_deref().and_then(bundle::digest) != bundle::digest(cas)
            {
                *embedded = BASE64_STANDARD.encode(cas).into();
            }
        }
        if self.has_new_kubelet_certificate
            && path == KUBELET_CONF
            && let Some(user) = config.pointer_mut("/users/0/user")
        {
            *user = json!({
                "client-certificate": KUBELET_CERTIFICATE,
                "client-key": KUBELET_CERTIFICATE,
            });
        }
        (config != original).then(|| yaml::document(&config).into())
    }

    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let cas = programs::texts(caller, &[CA.to_owned()]).await?.concat();
        if bundle::first(&cas).is_none() {
            let detail = format!("{CA} on {} has no certificate.", caller.host);
            let help = help!("Run `{}` again.", Quorate::Apply.scope(Scope::SameRun));
            return Err(error::world("Cannot edit the kubeconfigs", detail, help));
        }
        let paths: Vec<&str> = certificates::kubeconfigs().collect();
        let query =
            |path: &&str| Query::File { path: (*path).into(), content: WantContent::Always };
        let replies = programs::ask(caller, paths.iter().map(query).collect()).await?;
        let mut writes = Vec::new();
        for (path, reply) in paths.into_iter().zip(replies) {
            let Reply::File(FileReply { mode, owner, group, sha256, content: Some(bytes) }) = reply
            else {
                continue;
            };
            let Some(edited) = self.apply(path, &String::from_utf8_lossy(&bytes), &cas) else {
                continue;
            };
            writes.push(Op::WriteFile {
                path: path.to_owned(),
                mode,
                owner: owner.name,
                group: group.name,
                content: secret(&edited),
                // kubeadm may write the file between the two round trips.
                expect: Expect::Sha256(sha256),
            });
        }
        if writes.is_empty() {
            return Ok(Reply::Done);
        }
        let results = caller.batcher.clone().act(writes, Tracker::default()).await;
        results.failed.map_or(Ok(Reply::Done), Err)
    }
}

/// Returns the CAs that a kubeconfig embeds for its first cluster.
pub(crate) fn embedded_cas(kubeconfig: &Json) -> Option<String> {
    decoded(&kubeconfig["clusters"][0]["cluster"][EMBEDDED_CAS])
}

fn decoded(embedded: &Json) -> Option<String> {
    String::from_utf8(BASE64_STANDARD.decode(embedded.as_str()?).ok()?).ok()
}
