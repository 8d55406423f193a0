//! The health endpoints of the kubelet and the components.
//!
//! A component's probes are sent as the kubelet sends them. The kubelet's own verdict is only in
//! the API, has no reason, and takes minutes to turn from "starting" into "failed".

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use quorate_engine::world::Reply;

use super::{LastingCause, PartReadiness, PartVerdict};
use crate::kube_formats::fields::Fields;
use crate::kubeadm::spec::component::Component;
use crate::kubelet::failure_log::plain;

const KUBELET_HEALTH_PORT: u16 = 10248;
/// A starting API server fails dozens of checks.
const MAX_LISTED_CHECKS: usize = 3;

/// Returns the `ADDRESS:PORT` at which a host reaches its own process.
pub(crate) fn local_socket(bind_address: Option<&String>, port: u16) -> String {
    let address = match bind_address.and_then(|address| address.parse::<IpAddr>().ok()) {
        Some(address) if !address.is_unspecified() => address,
        _ => Ipv4Addr::LOCALHOST.into(),
    };
    SocketAddr::new(address, port).to_string()
}

/// Returns the health endpoint of a kubelet with these settings, unless they turn it off.
pub(crate) fn kubelet_url(settings: &Fields) -> Option<String> {
    let port = settings.get("healthzPort").and_then(|port| port.parse().ok());
    let port = port.unwrap_or(KUBELET_HEALTH_PORT);
    if port == 0 {
        return None;
    }
    Some(format!("http://{}/healthz", local_socket(settings.get("healthzBindAddress"), port)))
}

/// Returns the URLs of a pod's probes. Any that cannot be imitated is left to the kubelet.
pub(crate) fn urls(pod: &Fields) -> BTreeSet<String> {
    let probes = ["startupProbe", "livenessProbe", "readinessProbe"];
    probes.into_iter().filter_map(|probe| url(pod, probe)).collect()
}

fn url(pod: &Fields, probe: &str) -> Option<String> {
    // Headers may authenticate the probe.
    let headers = format!("{probe}.httpGet.httpHeaders");
    if pod.keys().any(|path| path.starts_with(&headers)) {
        return None;
    }
    let field = |name: &str| pod.get(&format!("{probe}.httpGet.{name}"));
    let port = field("port")?;
    // Since 1.34, kubeadm refers to the port by its name.
    let port = pod.get(&format!("ports.{port}.containerPort")).unwrap_or(port);
    let socket = SocketAddr::new(field("host")?.parse().ok()?, port.parse().ok()?);
    let scheme = field("scheme").map_or_else(|| "http".to_owned(), |name| name.to_lowercase());
    Some(format!("{scheme}://{socket}{}", field("path")?))
}

/// Interprets the response to a probe. (kubernetes.io: "Configure Liveness, Readiness and Startup
/// Probes")
pub(crate) fn verdict(url: &str, reply: &Reply) -> PartVerdict {
    match reply {
        Reply::Http { status: 200..=399, .. } => PartReadiness::Ready.into(),
        // Unlike 403, this does not pass once the API server has loaded its RBAC rules.
        Reply::Http { status: 401, .. } => {
            let why = format!("its probe {url} gets status 401, so the kubelet will kill it");
            PartVerdict {
                cause: Some(LastingCause::ProbeRejected),
                ..PartReadiness::NotReady(why).into()
            }
        }
        Reply::Http { status, body } => {
            PartReadiness::NotReady(format!("its probe {url} gets {}", describe(*status, body)))
                .into()
        }
        Reply::Absent => PartReadiness::NotReady(format!("nothing listens at {url}")).into(),
        _ => PartReadiness::unknown(reply).into(),
    }
}

/// Describes a response with the checks that it lists as failed: `status 500 (etcd failed)`. They
/// are only quoted. (kubernetes.io: "Kubernetes API health endpoints")
pub(crate) fn describe(status: u16, body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    let failed = body.lines().filter_map(|line| line.strip_prefix("[-]")?.split(' ').next());
    let failed: Vec<&str> = failed.take(MAX_LISTED_CHECKS).collect();
    if failed.is_empty() {
        return format!("status {status}");
    }
    format!("status {status} ({} failed)", plain(&failed.join(", ")))
}

/// Returns the local `ADDRESS:PORT` of a component. `flag` returns the value of one of its flags.
pub(crate) fn listener<'v>(
    component: Component,
    flag: impl Fn(&str) -> Option<&'v String>,
) -> String {
    let port = flag("secure-port").and_then(|port| port.parse().ok());
    local_socket(flag("bind-address"), port.unwrap_or(component.default_port()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube_formats::fields;

    #[test]
    fn named_ports_are_resolved_and_other_kinds_of_probes_are_left_out() {
        let manifest = "
spec:
  containers:
  - ports: [{name: probe-port, containerPort: 6443}]
    livenessProbe: {httpGet: {host: 'fd00::6', path: /livez, port: probe-port, scheme: HTTPS}}
    startupProbe: {tcpSocket: {port: 6443}}
    readinessProbe:
      httpGet: {host: 10.0.0.6, path: /readyz, port: 1, httpHeaders: [{name: a, value: b}]}";
        let found = Vec::from_iter(urls(&fields::of_pod(manifest)));
        assert_eq!(found, ["https://[fd00::6]:6443/livez"]);
    }
}
