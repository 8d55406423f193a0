//! The kubelet's health probes for etcd.
//!
//! kubeadm: `GetEtcdProbeEndpoint` in cmd/kubeadm/app/util/staticpod/utils.go.

use serde_json::{Value, json};

use crate::etcd::spec::flags::{EtcdMember, Ports, StartupLimit};
use crate::kube_formats::version::Since;

/// `/livez` and `/readyz`, and a readiness probe (kubernetes/kubeadm issue 3039).
const LIVEZ: Since = Since::minor(31);
/// The probes' port has a name (PR 132776).
const NAMED_PORT: Since = Since::minor(34);

/// The name of the probe port.
const PORT: &str = "probe-port";

/// Returns the container's `ports`, or null for versions without a named probe port.
pub(super) fn ports(member: &EtcdMember) -> Value {
    if !member.version.has(&NAMED_PORT) {
        return Value::Null;
    }
    json!([{ "containerPort": Endpoint::of(member).port, "name": PORT, "protocol": "TCP" }])
}

/// Returns the liveness, readiness and startup probes. The caller strips null fields.
pub(super) fn probes(member: &EtcdMember) -> [Value; 3] {
    let has = |change: &Since| member.version.has(change);
    let Endpoint { host, port, scheme } = Endpoint::of(member);
    let port = if has(&NAMED_PORT) { json!(PORT) } else { json!(port) };
    let probe = |path: &str, failures: u64, delay: Option<u64>, period: u64| {
        json!({
            "failureThreshold": failures,
            "httpGet": { "host": host, "path": path, "port": port, "scheme": scheme },
            "initialDelaySeconds": delay,
            "periodSeconds": period,
            "timeoutSeconds": 15,
        })
    };
    let (liveness, startup) = if has(&LIVEZ) {
        ("/livez", "/readyz")
    } else {
        ("/health?exclude=NOSPACE&serializable=true", "/health?serializable=false")
    };
    let readiness = has(&LIVEZ).then(|| probe(startup, 3, None, 1));
    // The startup probe runs every 10 seconds.
    let failures = match member.startup_limit {
        StartupLimit::Kubeadm => 24,
        StartupLimit::Extended => 8640,
    };
    [probe(liveness, 8, Some(10), 10), json!(readiness), probe(startup, failures, Some(10), 10)]
}

/// Host, port and scheme that the probes use.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Endpoint {
    host: String,
    port: u16,
    scheme: &'static str,
}

impl Endpoint {
    /// The first URL of the last `listen-metrics-urls`, or else plain HTTP on the loopback address.
    fn of(member: &EtcdMember) -> Self {
        let overrides = member.overrides();
        overrides
            .iter()
            .rfind(|arg| arg.name == "listen-metrics-urls")
            .and_then(|arg| Self::parse(arg.value.split(',').next().unwrap_or_default()))
            .unwrap_or_else(|| Self {
                host: member.loopback().to_string(),
                port: member.ports.metrics,
                scheme: "HTTP",
            })
    }

    fn parse(url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let (host, port) = split_host(authority)?;
        Some(Self {
            host: host.to_owned(),
            port: port.parse().unwrap_or(Ports::default().metrics),
            scheme: if scheme == "https" { "HTTPS" } else { "HTTP" },
        })
    }
}

/// Splits `host:port`, `[v6]:port` or a bare host. Returns `None` if the host is empty.
fn split_host(authority: &str) -> Option<(&str, &str)> {
    let (host, port) = match authority.strip_prefix('[') {
        Some(bracketed) => {
            let (host, rest) = bracketed.split_once(']')?;
            (host, rest.strip_prefix(':').unwrap_or_default())
        }
        None => authority.split_once(':').unwrap_or((authority, "")),
    };
    (!host.is_empty()).then_some((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_urls_like_go() {
        for (url, host, port, scheme) in [
            ("http://127.0.0.1:2381", "127.0.0.1", 2381, "HTTP"),
            ("https://10.0.0.6:2382", "10.0.0.6", 2382, "HTTPS"),
            ("http://[fd00::6]:2390/metrics", "fd00::6", 2390, "HTTP"),
            ("http://0.0.0.0", "0.0.0.0", 2381, "HTTP"),
        ] {
            let expected = Endpoint { host: host.to_owned(), port, scheme };
            assert_eq!(Endpoint::parse(url), Some(expected), "{url}");
        }
        for url in ["", "127.0.0.1:2381", "http://", "http://:2381", "http://[::1"] {
            assert_eq!(Endpoint::parse(url), None, "{url}");
        }
    }
}
