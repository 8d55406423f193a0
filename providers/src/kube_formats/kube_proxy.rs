//! The settings of kube-proxy that Quorate manages, in its configuration file and in what a running
//! process reports. (Kubernetes, pkg/proxy/apis/config/v1alpha1/defaults.go)

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use super::yaml;

const METRICS_PORT: u16 = 10249;
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The time at which kube-proxy last succeeded in writing its rules.
const LAST_SYNC: &str = "kubeproxy_sync_proxy_rules_last_timestamp_seconds";

/// The part of the kernel in which kube-proxy implements Services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The default.
    Iptables,
    /// Deprecated since Kubernetes 1.35.
    Ipvs,
    /// Stable since Kubernetes 1.33.
    Nftables,
}

impl Mode {
    /// Returns true if a kube-proxy in this mode keeps the rules of the `previous` one, which then
    /// send traffic to pods that are gone. (Kubernetes, `platformCleanup` in cmd/kube-proxy/app)
    pub fn keeps_rules_of(self, previous: Mode) -> bool {
        matches!((previous, self), (Mode::Iptables, Mode::Ipvs) | (Mode::Ipvs, Mode::Iptables))
    }
}

impl FromStr for Mode {
    type Err = String;

    fn from_str(text: &str) -> Result<Mode, String> {
        match text {
            "iptables" => Ok(Mode::Iptables),
            "ipvs" => Ok(Mode::Ipvs),
            "nftables" => Ok(Mode::Nftables),
            _ => Err("the mode must be \"iptables\", \"nftables\" or \"ipvs\"".to_owned()),
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mode::Iptables => "iptables",
            Mode::Ipvs => "ipvs",
            Mode::Nftables => "nftables",
        })
    }
}

/// Reads a `metricsBindAddress` as kube-proxy does. The loopback address of IPv6 counts as that of
/// IPv4, because it is the default in a cluster that uses IPv6.
fn metrics_address(text: &str) -> Option<SocketAddr> {
    let with_default_port = || Some(SocketAddr::new(text.parse().ok()?, METRICS_PORT));
    let mut address = text.parse().ok().or_else(with_default_port)?;
    if address.is_ipv6() && address.ip().is_loopback() {
        address.set_ip(LOOPBACK);
    }
    Some(address)
}

/// Reads a `metricsBindAddress` that a user has declared.
///
/// # Errors
/// Says what is wrong with it.
pub fn declared_metrics_address(text: &str) -> Result<SocketAddr, String> {
    let Some(address) = text.parse::<SocketAddr>().ok().filter(|address| address.port() != 0)
    else {
        return Err("the metrics address needs an IP and a port, such as 0.0.0.0:10249".to_owned());
    };
    if address.ip() != LOOPBACK && !address.ip().is_unspecified() {
        let why =
            "all nodes share the metrics address, so its IP must be 0.0.0.0, [::] or 127.0.0.1";
        return Err(why.to_owned());
    }
    Ok(address)
}

/// The effective values of the managed settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxySettings {
    /// The field `mode`.
    pub mode: Mode,
    /// The field `metricsBindAddress`.
    pub metrics: SocketAddr,
}

/// The fields as they are written. Older releases capitalize them in `/configz`.
#[derive(Deserialize)]
struct Fields {
    #[serde(alias = "Mode")]
    mode: Option<String>,
    #[serde(rename = "metricsBindAddress", alias = "MetricsBindAddress")]
    metrics: Option<String>,
}

impl ProxySettings {
    /// What `kubeadm init` gives a cluster.
    pub const DEFAULT: ProxySettings =
        ProxySettings { mode: Mode::Iptables, metrics: SocketAddr::new(LOOPBACK, METRICS_PORT) };

    /// Reads a `KubeProxyConfiguration`.
    ///
    /// # Errors
    /// Says why kube-proxy would not accept it.
    pub fn of_file(text: &str) -> Result<ProxySettings, String> {
        ProxySettings::of(&Json::Object(document(text)?))
    }

    /// Reads the response of a running kube-proxy to `/configz`.
    pub fn of_configz(response: &Json) -> Option<ProxySettings> {
        ProxySettings::of(response.get("kubeproxy.config.k8s.io")?).ok()
    }

    fn of(document: &Json) -> Result<ProxySettings, String> {
        let fields = Fields::deserialize(document)
            .map_err(|_| "the mode and the metrics address must be strings")?;
        let mut settings = ProxySettings::DEFAULT;
        if let Some(mode) = fields.mode.filter(|mode| !mode.is_empty()) {
            settings.mode = mode.parse()?;
        }
        if let Some(address) = fields.metrics.filter(|address| !address.is_empty()) {
            settings.metrics = metrics_address(&address).ok_or("the metrics address is invalid")?;
        }
        Ok(settings)
    }

    /// Returns a `KubeProxyConfiguration` with these settings. Its other fields keep their values.
    ///
    /// # Errors
    /// Fails like [`ProxySettings::of_file`].
    pub fn written_to(self, text: &str) -> Result<String, String> {
        let current = ProxySettings::of_file(text)?;
        if current == self {
            return Ok(text.to_owned());
        }
        let mut document = document(text)?;
        if current.mode != self.mode {
            document.insert("mode".to_owned(), self.mode.to_string().into());
        }
        if current.metrics != self.metrics {
            // Without a value, kube-proxy takes the loopback address of the cluster's IP family.
            let is_default = self.metrics == ProxySettings::DEFAULT.metrics;
            let address = if is_default { String::new() } else { self.metrics.to_string() };
            document.insert("metricsBindAddress".to_owned(), address.into());
        }
        Ok(yaml::document(&Json::Object(document)))
    }
}

impl fmt::Display for ProxySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "mode {} and metrics on {}", self.mode, self.metrics)
    }
}

fn document(text: &str) -> Result<Map<String, Json>, String> {
    quorate_engine::yaml::read(text).map_err(|_| "it is not a YAML mapping".to_owned())
}

/// Returns true if the metrics of a kube-proxy show that it has written its rules for an IP family,
/// such as `IPv4`. Older releases do not tell the families apart.
///
/// Its health endpoint is no proof, because that passes before the first attempt.
pub fn has_written_rules(metrics: &str, family: &str) -> bool {
    let mut samples = metrics.lines().filter_map(|line| line.strip_prefix(LAST_SYNC));
    samples.any(|sample| {
        let Some((labels, value)) = sample.rsplit_once(' ') else { return false };
        let is_of_family = labels.is_empty() || labels.contains(family);
        is_of_family && value.parse::<f64>().is_ok_and(|time| time > 0.0)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OF_KUBEADM: &str = "clusterCIDR: 10.244.0.0/16\nconntrack:\n  maxPerCore: null\n\
        featureGates: {}\nmetricsBindAddress: \"\"\nmode: \"\"\nsyncPeriod: 0s\n";

    fn settings(mode: Mode, metrics: &str) -> ProxySettings {
        ProxySettings { mode, metrics: metrics.parse().unwrap() }
    }

    #[test]
    fn file_gets_the_defaults_of_kube_proxy() {
        for (text, expected) in [
            (OF_KUBEADM, Some(ProxySettings::DEFAULT)),
            ("metricsBindAddress: '[::1]:10249'", Some(ProxySettings::DEFAULT)),
            (
                "mode: ipvs\nmetricsBindAddress: 0.0.0.0",
                Some(settings(Mode::Ipvs, "0.0.0.0:10249")),
            ),
            ("mode: kernelspace", None),
            ("mode: [a]", None),
            ("metricsBindAddress: localhost", None),
            ("- a", None),
        ] {
            assert_eq!(ProxySettings::of_file(text).ok(), expected, "{text}");
        }
    }

    #[test]
    fn edit_changes_only_the_managed_fields() {
        let open = settings(Mode::Iptables, "0.0.0.0:9000");
        let edited = open.written_to(OF_KUBEADM).unwrap();
        assert_eq!(edited, OF_KUBEADM.replace("Address: \"\"", "Address: 0.0.0.0:9000"));
        assert_eq!(ProxySettings::DEFAULT.written_to(&edited).unwrap(), OF_KUBEADM);
    }

    #[test]
    fn configz_is_read_in_both_spellings() {
        for fields in [
            json!({ "Mode": "nftables", "MetricsBindAddress": "[::]:1" }),
            json!({ "mode": "nftables", "metricsBindAddress": "[::]:1" }),
        ] {
            let found = ProxySettings::of_configz(&json!({ "kubeproxy.config.k8s.io": fields }));
            assert_eq!(found, Some(settings(Mode::Nftables, "[::]:1")));
        }
        assert_eq!(ProxySettings::of_configz(&json!({ "kubeletconfig": {} })), None);
    }

    #[test]
    fn rules_count_only_in_their_own_ip_family() {
        for (sample, expected) in [
            ("{ip_family=\"IPv4\"} 1.7e+09", true),
            ("{ip_family=\"IPv6\"} 1.7e+09", false),
            (" 1.7e+09", true),
            (" 0", false),
        ] {
            let metrics = format!("# TYPE {LAST_SYNC} gauge\n{LAST_SYNC}{sample}\n");
            assert_eq!(has_written_rules(&metrics, "IPv4"), expected, "{sample}");
        }
    }
}
