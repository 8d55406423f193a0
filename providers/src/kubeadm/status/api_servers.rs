//! Stops and starts the API servers that use an etcd cluster during a restore. Left running, they
//! would serve stale cached data, or see an empty cluster and make nodes terminate their pods
//! (kubernetes.io: "Operating etcd clusters", "Restoring an etcd cluster").

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{
    Content, Host, Look, Query, Reply, Step, WantContent, WorldError, join_all,
};
use quorate_transport::error;

use crate::host::files;
use crate::kube_formats::pod::is_stacked;
use crate::kubeadm::commands::node;
use crate::kubeadm::spec::paths::{self, MANIFEST, STOPPED};

/// The interval between checks for process exit.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The wait for an API server to exit. The kubelet rescans manifests every 20 s, then allows 30 s.
const EXIT_TIMEOUT: Duration = Duration::from_secs(120);

/// An API server that is running or was stopped by an earlier run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiServer {
    /// Its host.
    pub host: Host,
    /// Whether an earlier run stopped it.
    pub is_stopped: bool,
    manifest: Arc<[u8]>,
}

impl ApiServer {
    /// Returns the steps that stop the API server by moving its manifest aside.
    pub fn stop(&self) -> Vec<Step> {
        self.moved(MANIFEST, STOPPED)
    }

    /// Returns the steps that start the API server by moving its manifest back.
    pub fn start(&self) -> Vec<Step> {
        self.moved(STOPPED, MANIFEST)
    }

    /// Returns true if the API server uses any of `members`, given as (host, client URL).
    pub fn uses(&self, members: &[(Host, String)]) -> bool {
        let text = String::from_utf8_lossy(&self.manifest);
        // With stacked etcd, the API server reaches the local member over loopback.
        let is_colocated = |host: &Host| *host == self.host && is_stacked(&text);
        members.iter().any(|(host, url)| text.contains(url) || is_colocated(host))
    }

    /// Returns the text of its manifest.
    pub fn manifest(&self) -> String {
        String::from_utf8_lossy(&self.manifest).into_owned()
    }

    fn moved(&self, from: &str, to: &str) -> Vec<Step> {
        // The copy is written first, so that an interrupted run never loses the manifest.
        let content = Content::Plain(self.manifest.clone());
        vec![node::write(&self.host, to, content), files::remove(&self.host, from)]
    }

    /// Waits for the API server's process to exit.
    ///
    /// # Errors
    /// Fails on timeout or if the host is unreachable.
    pub async fn wait_for_exit(&self, look: &dyn Look) -> Result<(), WorldError> {
        let process = node::process(&self.host, &[paths::API_SERVER]).query;
        for _ in 0..scaled(EXIT_TIMEOUT).as_millis() / POLL_INTERVAL.as_millis() {
            let replies = look.ask(&self.host, vec![process.clone()]).await?;
            if replies.iter().all(|reply| *reply == Reply::Processes(Vec::new())) {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let detail = format!(
            "The API server on {} is still running after its manifest was removed.",
            self.host
        );
        let help = "etcd was not changed. Check `journalctl -u kubelet` on that host.";
        Err(error::world("Cannot stop the API server", detail, help))
    }
}

/// Finds the API servers that use any of `members`, plus any that an earlier run stopped, whose
/// members may have been removed since. Skips unreachable hosts.
pub async fn find(look: &dyn Look, hosts: &[Host], members: &[(Host, String)]) -> Vec<ApiServer> {
    let servers = join_all(hosts.iter().map(|host| api_server_on(look, host))).await;
    let servers = servers.into_iter().flatten();
    servers.filter(|server| server.is_stopped || server.uses(members)).collect()
}

/// Returns `None` if the host has no API server, or is unreachable.
async fn api_server_on(look: &dyn Look, host: &Host) -> Option<ApiServer> {
    let file = |path: &str| Query::File { path: path.to_owned(), content: WantContent::Always };
    let replies = look.ask(host, vec![file(MANIFEST), file(STOPPED)]).await.ok()?;
    let mut contents = replies.into_iter().map(|reply| match reply {
        Reply::File(file) => file.content,
        _ => None,
    });
    let active = contents.next().flatten();
    let moved_aside = contents.next().flatten();
    // After an interrupted move both files exist, and the kubelet runs the API server.
    let is_stopped = active.is_none();
    Some(ApiServer { host: host.clone(), is_stopped, manifest: active.or(moved_aside)? })
}
