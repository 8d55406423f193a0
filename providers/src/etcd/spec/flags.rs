//! An etcd member as kubeadm models it: its settings and the resulting command line.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use super::network::{Network, url};
use super::version::{EtcdRelease, EtcdVersion};
use crate::kube_formats::release::{CERTIFICATES_DIR, DATA_DIR};
use crate::kube_formats::version::{KubernetesVersion, Since};

/// The name that kubeadm gives to the etcd pod and its manifest.
pub const POD_NAME: &str = "etcd";

/// The graduated forms of kubeadm's experimental flags, for etcd 3.6 and later images (PR 132838).
const GRADUATED_FLAGS: Since = Since::minor(34);
/// The graduated flags for every image (PR 135701).
const ONLY_GRADUATED_FLAGS: Since = Since::minor(36);

/// An etcd member that kubeadm would set up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdMember {
    /// The kubeadm version to emulate.
    pub version: KubernetesVersion,
    /// The member name, also used as the node name in certificates.
    pub name: String,
    /// The address that clients reach this member at, and by default peers too.
    pub advertise_address: IpAddr,
    /// The member's peer address and DNS names.
    pub network: Network,
    /// Whether the member is a permanent learner.
    pub is_learner: bool,
    /// The ports that it listens on.
    pub ports: Ports,
    /// The pod name. A second etcd on the same host needs a different one.
    pub pod_name: String,
    /// The trusted CAs at the member's last restart for a CA change, if any.
    pub restarted_for: Option<String>,
    /// All initial members, including this one.
    pub initial_cluster: Vec<Peer>,
    /// `--initial-cluster-state`. kubeadm omits it for the first member.
    pub initial_cluster_state: Option<ClusterState>,
    /// Whether the member also listens for clients on loopback. kubeadm does by default; the
    /// external etcd guide does not.
    pub listens_on_loopback: bool,
    /// How long the kubelet lets the member start.
    pub startup_limit: StartupLimit,
    /// The pod's `terminationGracePeriodSeconds`. kubeadm omits it, which means 30.
    pub grace_period_seconds: Option<u32>,
    /// `--listen-metrics-urls`, loopback by default. The probes use the first URL.
    ///
    /// As with kubeadm, it needs no authentication, which the probes depend on.
    pub metrics_urls: Vec<String>,
    /// An absolute path without a trailing slash.
    pub data_dir: String,
    /// An absolute path without a trailing slash.
    pub certificates_dir: String,
    /// Custom certificate paths, for a member that does not run in a pod.
    pub tls: Option<TlsFiles>,
    /// Whether etcd reads its settings from a YAML file, which cannot express every flag.
    pub has_yaml_file: bool,
    /// False to omit the flags that depend on `version`, because that version is only a stand-in.
    pub has_kubeadm_flags: bool,
    /// The image to run.
    pub image: EtcdImage,
    /// Additional flags, which may also override any flag above.
    pub extra_args: Vec<Arg>,
    /// The container's environment. Requires Kubernetes 1.31 or later.
    pub extra_envs: BTreeMap<String, String>,
}

/// The time after which the kubelet kills a pod that is not ready, even if it makes progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartupLimit {
    /// Four minutes. A member that needs longer to load or receive its data never starts.
    Kubeadm,
    /// One day, which is also the highest `wait_timeout`. The limit does not follow that setting,
    /// which counts only the time without progress. The cost is that the kubelet does not restart a
    /// member that hangs during its start.
    Extended,
}

/// The paths of a member's TLS files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The CA certificates for clients.
    pub ca: String,
    /// The CA certificates for peers.
    pub peer_ca: String,
    /// The server certificate.
    pub cert: String,
    /// The server key.
    pub key: String,
    /// The peer certificate.
    pub peer_cert: String,
    /// The peer key.
    pub peer_key: String,
}

/// A member's ports, which are the same across the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    /// The client port.
    pub client: u16,
    /// The peer port.
    pub peer: u16,
    /// The metrics and health port, by default plain HTTP on loopback.
    pub metrics: u16,
}

impl Default for Ports {
    /// Returns kubeadm's defaults.
    fn default() -> Self {
        Self { client: 2379, peer: 2380, metrics: 2381 }
    }
}

/// An etcd flag, without leading dashes, and its value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Arg {
    /// The flag name, such as `quota-backend-bytes`.
    pub name: String,
    /// The value; an empty one is kept.
    pub value: String,
}

/// The peer URL of a member that no cluster has. Without data, etcd compares `--initial-cluster`
/// with the member list, and exits if they differ. With data, it ignores the flag. (etcd:
/// `membership.ValidateClusterAndAssignIDs`)
pub(crate) const GUARD_URL: &str = "https://bootstrap-guard.invalid:2380";

/// A member of the initial cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The member name.
    pub name: String,
    /// The advertised peer URL.
    pub url: String,
}

/// An image reference, split as in kubeadm's configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdImage {
    /// Everything before `/etcd:`.
    pub repository: String,
    /// Everything after `/etcd:`.
    pub tag: String,
}

/// Whether a member bootstraps a new cluster or joins an existing one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterState {
    /// All members of `initial-cluster` start together.
    New,
    /// The member was added to a running cluster.
    Existing,
}

impl EtcdMember {
    /// Returns kubeadm's default member: a single-member cluster with the default image.
    pub fn new(version: KubernetesVersion, name: &str, advertise_address: IpAddr) -> Self {
        Self {
            version,
            name: name.to_owned(),
            advertise_address,
            network: Network::default(),
            is_learner: false,
            ports: Ports::default(),
            pod_name: POD_NAME.to_owned(),
            restarted_for: None,
            initial_cluster: vec![Peer::at(name, advertise_address, Ports::default().peer)],
            initial_cluster_state: None,
            listens_on_loopback: true,
            startup_limit: StartupLimit::Kubeadm,
            grace_period_seconds: None,
            metrics_urls: Vec::new(),
            data_dir: DATA_DIR.to_owned(),
            certificates_dir: CERTIFICATES_DIR.to_owned(),
            tls: None,
            has_yaml_file: false,
            has_kubeadm_flags: true,
            image: EtcdImage::default_of(version),
            extra_args: Vec::new(),
            extra_envs: BTreeMap::new(),
        }
    }

    /// Returns an initial member of a new cluster, as in the external etcd guide.
    pub fn initial(version: KubernetesVersion, name: &str, address: IpAddr, all: &[Peer]) -> Self {
        Self {
            initial_cluster: all.to_vec(),
            initial_cluster_state: Some(ClusterState::New),
            listens_on_loopback: false,
            ..Self::new(version, name, address)
        }
    }

    /// Keeps the member from forming a new cluster. A static pod, which has no other guard, also
    /// cannot join again under its old ID, where it would vote without the writes it acknowledged.
    pub(crate) fn guard(&mut self) {
        self.initial_cluster_state = Some(ClusterState::Existing);
        let is_pod = self.tls.is_none();
        if is_pod && self.initial_cluster.iter().all(|peer| peer.url != GUARD_URL) {
            self.initial_cluster.push(Peer::new("bootstrap-guard", GUARD_URL));
        }
    }

    /// Returns the advertised client URL.
    pub fn client_url(&self) -> String {
        url(&self.network.client_host(self.advertise_address), self.ports.client)
    }

    /// Returns the advertised peer URL.
    pub fn peer_url(&self) -> String {
        url(&self.network.peer_host(self.advertise_address), self.ports.peer)
    }

    /// Returns the loopback address in the same IP family as the advertised address.
    pub fn loopback(&self) -> IpAddr {
        match self.advertise_address {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        }
    }

    /// Every flag of the member, merged and sorted as this kubeadm does.
    ///
    /// kubeadm: cmd/kubeadm/app/phases/etcd/local.go and cmd/kubeadm/app/util/arguments.go.
    pub fn flags(&self) -> Vec<Arg> {
        let mut flags = overridden(self.defaults(), &self.overrides());
        flags.sort();
        flags
    }

    /// Returns the flags for kubeadm's `extraArgs`, in the guide's order, with the user's last.
    pub fn overrides(&self) -> Vec<Arg> {
        overridden(self.explicit_flags(), &self.extra_args)
    }

    fn explicit_flags(&self) -> Vec<Arg> {
        let cluster =
            self.initial_cluster.iter().map(Peer::to_string).collect::<Vec<_>>().join(",");
        let mut args = vec![Arg::new("initial-cluster", cluster)];
        if let Some(state) = self.initial_cluster_state {
            args.push(Arg::new("initial-cluster-state", state.to_string()));
        }
        args.push(Arg::new("name", self.name.clone()));
        let peer_address = self.network.peer_address.unwrap_or(self.advertise_address);
        args.push(Arg::new("listen-peer-urls", https(peer_address, self.ports.peer)));
        if !self.listens_on_loopback {
            let client_url = https(self.advertise_address, self.ports.client);
            args.push(Arg::new("listen-client-urls", client_url));
        } else if self.ports.client != Ports::default().client {
            args.push(self.default_listeners());
        }
        args.push(Arg::new("advertise-client-urls", self.client_url()));
        args.push(Arg::new("initial-advertise-peer-urls", self.peer_url()));
        if !self.metrics_urls.is_empty() {
            args.push(Arg::new("listen-metrics-urls", self.metrics_urls.join(",")));
        } else if self.ports.metrics != Ports::default().metrics {
            args.push(self.default_metrics());
        }
        args
    }

    fn default_listeners(&self) -> Arg {
        let urls = [self.loopback(), self.advertise_address]
            .map(|address| https(address, self.ports.client));
        Arg::new("listen-client-urls", urls.join(","))
    }

    fn default_metrics(&self) -> Arg {
        let address = SocketAddr::new(self.loopback(), self.ports.metrics);
        Arg::new("listen-metrics-urls", format!("http://{address}"))
    }

    /// Returns kubeadm's default flags, except those that [`Self::explicit_flags`] always sets.
    fn defaults(&self) -> Vec<Arg> {
        let file = |file: &str| format!("{}/etcd/{file}", self.certificates_dir);
        let files = self.tls.clone().unwrap_or_else(|| TlsFiles {
            ca: file("ca.crt"),
            peer_ca: file("ca.crt"),
            cert: file("server.crt"),
            key: file("server.key"),
            peer_cert: file("peer.crt"),
            peer_key: file("peer.key"),
        });
        let mut args = vec![
            self.default_listeners(),
            self.default_metrics(),
            Arg::new("data-dir", self.data_dir.clone()),
            Arg::new("cert-file", files.cert),
            Arg::new("key-file", files.key),
            Arg::new("trusted-ca-file", files.ca),
            Arg::new("client-cert-auth", "true"),
            Arg::new("peer-cert-file", files.peer_cert),
            Arg::new("peer-key-file", files.peer_key),
            Arg::new("peer-trusted-ca-file", files.peer_ca),
            Arg::new("peer-client-cert-auth", "true"),
            Arg::new("snapshot-count", "10000"),
        ];
        args.extend(self.safety_flags());
        args
    }

    /// Returns the startup check of a member that is not a pod, unless the user's gates set it. The
    /// release of a package may be unknown, so the old flag is used for as long as etcd has it.
    fn corrupt_check(&self, release: Option<EtcdRelease>) -> Option<Arg> {
        let is_set = self.extra_args.iter().any(|arg| arg.value.contains("InitialCorruptCheck"));
        if is_set {
            None
        } else if release >= Some(EtcdRelease::v3(7, 0)) {
            Some(Arg::new("feature-gates", "InitialCorruptCheck=true"))
        } else {
            Some(Arg::new("experimental-initial-corrupt-check", "true"))
        }
    }

    fn safety_flags(&self) -> Vec<Arg> {
        let image: Option<EtcdVersion> = self.image.tag.parse().ok();
        if self.tls.is_some() {
            return self.corrupt_check(image.map(|etcd| etcd.release())).into_iter().collect();
        }
        if !self.has_kubeadm_flags {
            return Vec::new();
        }
        let is_new = image.is_some_and(|etcd| etcd.at_least(EtcdRelease::v3(6, 0)));
        if self.version.has(&ONLY_GRADUATED_FLAGS) || is_new && self.version.has(&GRADUATED_FLAGS) {
            return vec![
                Arg::new("feature-gates", "InitialCorruptCheck=true"),
                Arg::new("watch-progress-notify-interval", "5s"),
            ];
        }
        vec![
            Arg::new("experimental-initial-corrupt-check", "true"),
            Arg::new("experimental-watch-progress-notify-interval", "5s"),
        ]
    }
}

impl Arg {
    /// Creates a flag. `name` has no leading dashes.
    pub fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into(), value: value.into() }
    }
}

impl Peer {
    /// Creates a peer from an address and port.
    pub fn at(name: &str, address: IpAddr, port: u16) -> Self {
        Self::new(name, &https(address, port))
    }

    /// Creates a peer from its peer URL.
    pub fn new(name: &str, url: &str) -> Self {
        Self { name: name.to_owned(), url: url.to_owned() }
    }
}

impl EtcdImage {
    /// The image that kubeadm of this version deploys.
    pub fn default_of(version: KubernetesVersion) -> Self {
        Self {
            repository: "registry.k8s.io".to_owned(),
            tag: version.default_etcd_tag().to_owned(),
        }
    }
}

impl fmt::Display for Arg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--{}={}", self.name, self.value)
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.url)
    }
}

impl fmt::Display for EtcdImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/etcd:{}", self.repository, self.tag)
    }
}

impl fmt::Display for ClusterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::New => "new",
            Self::Existing => "existing",
        })
    }
}

impl FromStr for ClusterState {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        [Self::New, Self::Existing].into_iter().find(|state| state.to_string() == text).ok_or(())
    }
}

/// Appends `others` to `flags`, replacing flags of the same name.
fn overridden(mut flags: Vec<Arg>, others: &[Arg]) -> Vec<Arg> {
    flags.retain(|flag| others.iter().all(|other| other.name != flag.name));
    flags.extend_from_slice(others);
    flags
}

/// Formats a URL such as `https://10.0.0.6:2379`, with brackets around an IPv6 address.
pub fn https(address: IpAddr, port: u16) -> String {
    format!("https://{}", SocketAddr::new(address, port))
}

/// Returns the host of a URL, such as `10.0.0.6` for `https://10.0.0.6:2380`.
pub fn host_of(url: &str) -> &str {
    let authority = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(version: &str) -> EtcdMember {
        EtcdMember::new(version.parse().unwrap(), "infra0", "10.0.0.6".parse().unwrap())
    }

    fn values<'a>(flags: &'a [Arg], name: &str) -> Vec<&'a str> {
        flags.iter().filter(|arg| arg.name == name).map(|arg| arg.value.as_str()).collect()
    }

    #[test]
    fn flags_by_release_and_image() {
        let old =
            ["experimental-initial-corrupt-check", "experimental-watch-progress-notify-interval"];
        let new = ["feature-gates", "watch-progress-notify-interval"];
        for (version, tag, expected) in [
            ("1.29.0", "3.5.4-0", &old[..]),
            ("1.34.1", "3.5.24-0", &old[..]),
            ("1.34.1", "3.6.0-0", &old[..]),
            ("1.34.1", "latest", &old[..]),
            ("1.34.1", "3.6.4-0", &new[..]),
            ("1.36.0", "3.5.24-0", &new[..]),
        ] {
            let mut member = member(version);
            member.image.tag = tag.to_owned();
            let named: Vec<String> =
                member.safety_flags().into_iter().map(|arg| arg.name).collect();
            assert_eq!(named, expected, "{version} {tag}");
        }
    }

    #[test]
    fn extra_args_override_any_flag() {
        let extra_args = vec![Arg::new("name", "other"), Arg::new("cert-file", "")];
        let flags = EtcdMember { extra_args, ..member("1.34") }.flags();
        assert_eq!(values(&flags, "name"), ["other"]);
        assert_eq!(values(&flags, "cert-file"), [""]);
    }

    /// Every non-default port must appear in kubeadm's `extraArgs`.
    #[test]
    fn non_default_ports_are_set_explicitly() {
        let ports = Ports { client: 12379, peer: 12380, metrics: 12381 };
        let overrides = EtcdMember { ports, ..member("1.34") }.overrides();
        for (name, value) in [
            ("listen-client-urls", "https://127.0.0.1:12379,https://10.0.0.6:12379"),
            ("advertise-client-urls", "https://10.0.0.6:12379"),
            ("listen-peer-urls", "https://10.0.0.6:12380"),
            ("listen-metrics-urls", "http://127.0.0.1:12381"),
        ] {
            assert_eq!(values(&overrides, name), [value]);
        }
    }

    #[test]
    fn an_ipv6_member_listens_on_ipv6() {
        let member =
            EtcdMember::new("1.29.4".parse().unwrap(), "infra0", "fd00::6".parse().unwrap());
        let flags = member.flags();
        let listen = "https://[::1]:2379,https://[fd00::6]:2379";
        assert_eq!(values(&flags, "listen-client-urls"), [listen]);
        assert_eq!(values(&flags, "listen-metrics-urls"), ["http://[::1]:2381"]);
        assert_eq!(values(&flags, "initial-cluster"), ["infra0=https://[fd00::6]:2380"]);
    }
}
