//! The API servers that use a cluster of etcd. They are stopped while the cluster begins again from
//! a snapshot: they would serve what they remember, or find an empty cluster and have nodes end
//! their pods. (kubernetes.io: "Operating etcd clusters", "Restoring an etcd cluster")

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::observe::join_all;
use quorate_engine::value::Text;
use quorate_engine::world::{Content, Host, Look, Query, Reply, Step, WantContent, WorldError};

use super::node::{self, MANIFEST, STOPPED};
use crate::host::files;
use crate::kube::pod::is_stacked;
use crate::transport::error;

/// The time between two looks at a process that is to end.
const ROUND: Duration = Duration::from_millis(300);
/// kubelet gives an API server 30 s to end, and looks at its manifests every 20 s.
const ENDED_WITHIN: Duration = Duration::from_secs(120);

/// An API server, which runs or was stopped by an earlier run.
#[derive(Clone, Debug)]
pub struct ApiServer {
    /// Its host.
    pub host: Host,
    /// True if an earlier run has stopped it.
    pub is_stopped: bool,
    manifest: Arc<[u8]>,
}

impl ApiServer {
    /// The steps that stop it. Its manifest stays on the host under another name.
    pub fn stop(&self) -> Vec<Step> {
        self.moved(MANIFEST, STOPPED)
    }

    /// The steps that start it as it was.
    pub fn start(&self) -> Vec<Step> {
        self.moved(STOPPED, MANIFEST)
    }

    /// The name of its host, and the file that is gone while it is stopped.
    pub fn place(&self) -> (Text, String) {
        (self.host.name.clone(), MANIFEST.to_owned())
    }

    /// True if it uses one of these members, each known by its host and its client URL.
    pub fn uses(&self, members: &[(Host, String)]) -> bool {
        let text = String::from_utf8_lossy(&self.manifest);
        // kubeadm has an API server use the member beside it by the loopback address.
        let is_beside = |host: &Host| *host == self.host && is_stacked(&text);
        members.iter().any(|(host, url)| text.contains(url) || is_beside(host))
    }

    fn moved(&self, from: &str, to: &str) -> Vec<Step> {
        let content = Content::Plain(self.manifest.clone());
        vec![node::write(&self.host, to, content), files::remove(&self.host, from)]
    }

    /// Waits until its process has ended.
    ///
    /// # Errors
    /// It has not, or its host does not answer.
    pub async fn ended(&self, look: &dyn Look) -> Result<(), WorldError> {
        let process = node::process(&self.host, &[node::API_SERVER]).query;
        for _ in 0..ENDED_WITHIN.as_millis() / ROUND.as_millis() {
            let replies = look.ask(&self.host, vec![process.clone()]).await?;
            if replies.iter().all(|reply| *reply == Reply::Processes(Vec::new())) {
                return Ok(());
            }
            tokio::time::sleep(ROUND).await;
        }
        let detail =
            format!("The API server on {} still runs, although its manifest is gone.", self.host);
        let help = "Look at kubelet there: `journalctl -u kubelet`. Nothing was done to etcd.";
        Err(error::world("API server not stopped", detail, help))
    }
}

/// Finds the API servers that use one of these members, and those that an earlier run has stopped:
/// their members may have left since. Hosts that do not answer have none.
pub async fn find(look: &dyn Look, hosts: &[Host], members: &[(Host, String)]) -> Vec<ApiServer> {
    let found = join_all(hosts.iter().map(|host| manifest(look, host))).await;
    let servers = hosts.iter().zip(found).filter_map(|(host, found)| {
        let (is_stopped, manifest) = found?;
        Some(ApiServer { host: host.clone(), is_stopped, manifest })
    });
    servers.filter(|server| server.is_stopped || server.uses(members)).collect()
}

/// The manifest, and true if it is not where kubelet sees it.
async fn manifest(look: &dyn Look, host: &Host) -> Option<(bool, Arc<[u8]>)> {
    let file = |path: &str| Query::File { path: path.to_owned(), content: WantContent::Always };
    let replies = look.ask(host, vec![file(MANIFEST), file(STOPPED)]).await.ok()?;
    replies.into_iter().zip([false, true]).find_map(|(reply, is_stopped)| match reply {
        Reply::File(file) => Some((is_stopped, file.content?)),
        _ => None,
    })
}
