//! What an interrupted or failed run has left on a node, as the node's own backups show it.

use quorate_engine::world::{Query, Reply, WantContent, WorldError};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};

use crate::host::node_programs::KUBELET;
use crate::kubeadm::commands::backup::{CHANGE_DIR, COMMITMENT, UpgradeStage, backup_of};
use crate::kubeadm::commands::programs;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::{KUBELET_CONFIG, MANIFEST, STOPPED};
use crate::kubeadm::spec::version::{self, reported_version};

/// The changes that have begun on a node, and have not ended.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UnfinishedChanges {
    /// The programs whose files a change of settings has backed up.
    pub(crate) programs: Vec<String>,
    /// The old version of half-upgraded components.
    pub(crate) components_from: Option<String>,
    /// The old version of a half-upgraded kubelet.
    pub(crate) kubelet_from: Option<String>,
    /// The release in the node's [`COMMITMENT`].
    pub(crate) committed_to: Option<String>,
}

impl UnfinishedChanges {
    /// Reads a host. That takes one round trip if nothing is unfinished.
    pub(crate) async fn read(caller: &Caller) -> Result<UnfinishedChanges, WorldError> {
        let paths = [
            UpgradeStage::Components.record(),
            UpgradeStage::Kubelet.record(),
            COMMITMENT.to_owned(),
        ];
        let (records, directory, is_stopped) = tokio::try_join!(
            programs::texts(caller, &paths),
            programs::ask(caller, vec![Query::Directory { path: CHANGE_DIR.to_owned() }]),
            caller.exists(STOPPED),
        )?;
        let mut unfinished = UnfinishedChanges::default();
        if let [components, kubelet, commitment] = &records[..] {
            unfinished.committed_to = reported_version(commitment);
            unfinished.components_from = reported_version(components);
            unfinished.kubelet_from = reported_version(kubelet);
        }
        // Resuming would bring back the manifest that a restore has moved aside.
        if is_stopped {
            unfinished.components_from = None;
        }
        let has_backups = matches!(directory[..], [Reply::Directory { .. }]);
        if unfinished.components_from.is_none() && !has_backups {
            return Ok(unfinished);
        }

        let (api_server, kubeadm) = installed_versions(caller).await?;
        // The new kubeadm is installed last. Whoever finishes by hand installs it too, and the old
        // version would then downgrade the node.
        let has_new_api_server = api_server.is_some() && api_server != unfinished.components_from;
        if has_new_api_server && kubeadm == api_server {
            unfinished.components_from = None;
        }
        let version = unfinished.components_from.as_deref().or(api_server.as_deref());
        unfinished.programs = backed_up_programs(caller, version).await?;
        Ok(unfinished)
    }
}

/// Returns the version in the API server's manifest, and that of kubeadm.
async fn installed_versions(
    caller: &Caller,
) -> Result<(Option<String>, Option<String>), WorldError> {
    let manifest = Query::File { path: MANIFEST.to_owned(), content: WantContent::Always };
    let replies = programs::ask(caller, vec![manifest, Query::KubeadmVersion]).await?;
    let api_server = match replies.first() {
        Some(Reply::File(file)) => {
            let text = String::from_utf8_lossy(file.content.as_deref().unwrap_or_default());
            Some(version::version_in(&text).unwrap_or_default())
        }
        _ => None,
    };
    let kubeadm = match replies.get(1) {
        Some(Reply::Value(version)) => version.as_str().and_then(reported_version),
        _ => None,
    };
    Ok((api_server, kubeadm))
}

/// `version` is that of the node's API server, if it has one.
async fn backed_up_programs(
    caller: &Caller,
    version: Option<&str>,
) -> Result<Vec<String>, WorldError> {
    let mut files = vec![(KUBELET, KUBELET_CONFIG.to_owned())];
    files.extend(Component::ALL.map(|component| (component.name(), component.manifest())));
    let query = |path| Query::File { path: backup_of(path, version), content: WantContent::Never };
    let backups = files.iter().map(|(_, path)| query(path)).collect();
    let replies = programs::ask(caller, backups).await?;
    let found = files.iter().zip(replies).filter(|(_, reply)| matches!(reply, Reply::File(_)));
    Ok(found.map(|((program, _), _)| (*program).to_owned()).collect())
}
