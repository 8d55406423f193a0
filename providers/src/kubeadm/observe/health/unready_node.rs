//! Asks a host why its Node is not ready, although its kubelet runs.

use quorate_engine::world::{Host, Look, Query, Reply, WantContent};

use super::observe::HOSTNAME;
use super::{PartVerdict, evidence};
use crate::rules::is_subdomain;

/// The parts of the kubelet's messages about its Node, its credentials and its runtime, in lower
/// case. It also logs errors about single pods all the time, and those explain nothing.
const ABOUT_THE_NODE: [&str; 11] = [
    "node status",
    "register node",
    "ensure lease",
    "update lease",
    "node lease",
    "unauthorized",
    "certificate",
    "container runtime",
    "runtime service",
    "skipping pod synchronization",
    "pleg",
];

/// Adds the host's evidence to the verdict on the Node object `name`.
pub(crate) async fn explain_node(
    look: &dyn Look,
    host: &Host,
    name: &str,
    verdict: &mut PartVerdict,
) {
    if let Some(hostname) = changed_hostname(look, host, name).await {
        verdict.evidence = vec![format!(
            "Its host name has changed to {hostname}, and its kubelet may not report under that \
             name. Run `hostnamectl set-hostname {name}` and `systemctl restart kubelet` there, \
             and keep cloud-init and DHCP from changing the name"
        )];
        return;
    }
    let replies = look.ask(host, vec![evidence::query_of_kubelet()]).await;
    if let Some(Reply::Runs(mut runs)) = replies.unwrap_or_default().pop() {
        runs.log.retain(|line| is_about_the_node(line));
        evidence::explain(verdict, &runs);
    }
}

fn is_about_the_node(line: &str) -> bool {
    let line = line.to_lowercase();
    ABOUT_THE_NODE.iter().any(|part| line.contains(part))
}

/// Returns the host name, if the kubelet takes it for the name of its node, and that is not `name`.
/// kubeadm passes `--hostname-override` only if the two differed when the node joined.
async fn changed_hostname(look: &dyn Look, host: &Host, name: &str) -> Option<String> {
    let hostname = read(look, host, HOSTNAME.to_owned()).await?.trim().to_lowercase();
    // Both names come from the host, and end up in a command for the operator.
    if hostname == name || !is_subdomain(&hostname) || !is_subdomain(name) {
        return None;
    }
    let query = Query::Executable { name: "kubelet".to_owned() };
    let replies = look.ask(host, vec![query]).await.ok()?;
    let [Reply::Processes(pids)] = &replies[..] else { return None };
    // Of several, it is unknown which one is the node's.
    let [pid] = pids[..] else { return None };
    let command_line = read(look, host, format!("/proc/{pid}/cmdline")).await?;
    // The kubelet accepts an underscore for a dash.
    let has_override = command_line.replace('_', "-").contains("--hostname-override");
    if has_override { None } else { Some(hostname) }
}

async fn read(look: &dyn Look, host: &Host, path: String) -> Option<String> {
    let query = Query::File { path, content: WantContent::Always };
    let replies = look.ask(host, vec![query]).await.ok()?;
    let [Reply::File(file)] = &replies[..] else { return None };
    Some(String::from_utf8_lossy(file.content.as_deref()?).into_owned())
}
