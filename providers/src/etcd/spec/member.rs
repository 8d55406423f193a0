//! Builds an [`EtcdMember`] from the attributes of an object.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::Refusal;
use quorate_engine::quorum::ObservedCluster;
use quorate_engine::value::Value;

use super::data_dir::Data;
use super::flags::{Arg, EtcdImage, EtcdMember, POD_NAME, Peer, Ports};
use super::lint;
use super::network::{Network, is_dns_name, url};
use crate::attrs;
use crate::attrs::typed::{self, Attribute as _, Given, Names, attributes, record};
use crate::host::facts::Facts;
use crate::kube_formats::kubelet::MANIFESTS_DIR;
use crate::kube_formats::release::{CERTIFICATES_DIR, DATA_DIR};
use crate::kube_formats::version::KubernetesVersion;
use crate::lint::{Finding, about};
use crate::rules::{no_lines, no_path, no_subdomain, no_timeout, no_variables};
use crate::tls::bundle;

attributes! {
    /// The attributes that describe a member.
    pub struct Inputs {
        /// The name of the member.
        required name: String,
        /// The IP address that the member listens on for clients, and by default for peers.
        required address: String,
        /// The IP address that the member listens on for peers, if they use a separate network.
        optional peer_address: Option<String> = None,
        /// The DNS name that the member advertises instead of `address`.
        optional dns_name: Option<String> = None,
        /// The DNS name that the member advertises to its peers. By default, they use
        /// `peer_address`, `dns_name` or `address`, whichever is set first.
        optional peer_dns_name: Option<String> = None,
        /// If true, the member is a permanent learner: it replicates the data, but neither votes
        /// nor serves clients. Removing the setting promotes it.
        optional learner: Option<bool> = None,
        /// The address or DNS name in the peer URL of each voting member, keyed by name. Used only
        /// to bootstrap the cluster.
        required cluster: BTreeMap<String, String>,
        /// The Kubernetes version whose kubeadm manifest is reproduced. Defaults to the version of
        /// the host's kubelet.
        defaulted kubernetes_version: Option<String>,
        /// The etcd image. Defaults to the image used by that version of kubeadm.
        defaulted image: Option<String>,
        /// The certificate directory. The etcd certificates are in its `etcd` subdirectory.
        optional certificates_dir: String [validated_by(no_path)] = CERTIFICATES_DIR,
        /// The names of the CAs that the member trusts. Changing them restarts the member, because
        /// etcd reads its CA file only at startup.
        optional trusted_cas: Vec<String> [validated_by(no_lines).same_when(trusts_same)] = [],
        /// The etcd data directory.
        optional data_dir: String [validated_by(no_path)] = DATA_DIR,
        /// The client port. Defaults to 2379.
        optional client_port: Option<i64> = None,
        /// The peer port. Defaults to 2380.
        optional peer_port: Option<i64> = None,
        /// The port for metrics and health checks, on the loopback address. Defaults to 2381.
        optional metrics_port: Option<i64> = None,
        /// If true, the member also listens for clients on the loopback address.
        optional listen_on_loopback: bool = false,
        /// The URLs that serve metrics and health checks. Defaults to the loopback address.
        optional metrics_urls: Vec<String> [unordered()] = [],
        /// Additional etcd flags, without the leading dashes.
        optional extra_args: BTreeMap<String, String> [may_be_sensitive()] = [],
        /// Environment variables for etcd. Requires Kubernetes 1.31 or later.
        optional extra_envs: BTreeMap<String, String> [validated_by(no_variables).may_be_sensitive()] = [],
        /// The flags in `extra_args` that are allowed to override other attributes, or to open a
        /// listener that requires no certificate.
        optional override_flags: Vec<String> [unordered()] = [],
        /// The timeout of every wait for the member, in seconds without progress. By default, it is
        /// 30 to 300, depending on the wait.
        optional wait_timeout: Option<i64> [validated_by(no_timeout)] = None,
    }
}

attributes! {
    /// The CA bundle and the revocations that were in effect for a member when it last started.
    pub struct LoadedCas {
        /// The content of the member's CA file. It records which CAs the process has loaded, so
        /// that no certificate is issued by another. A change of the CAs restarts the member.
        optional ca_certificate_pem: Given<Option<String>> [bookkeeping().same_when(has_same_cas)] = None,
        /// The serial numbers in the member's `pki_crl`. A change restarts the member, because etcd
        /// checks the list only when a connection is opened.
        optional revoked_serials: Option<Vec<String>> = None,
    }
}

impl LoadedCas {
    /// Returns the bundle, if it is recorded and known.
    pub fn text(object: &Value) -> Option<&str> {
        attrs::text(object, Names::<LoadedCas>::ca_certificate_pem)
    }
}

attributes! {
    /// The peer CA bundle that a member loaded when it last started.
    pub(crate) struct LoadedPeerCas {
        /// The content of `peer_ca_file`. It has the same purpose as `ca_certificate_pem`.
        optional peer_ca_certificate_pem: Given<Option<String>> [bookkeeping().same_when(has_same_cas)] = None,
    }
}

attributes! {
    /// The attributes specific to static pods.
    pub(crate) struct Pod {
        /// The kubelet's static pod directory.
        optional manifests_dir: String [validated_by(no_path)] = MANIFESTS_DIR,
        /// The name of the pod and its manifest. Defaults to `etcd`. A second etcd on the same host
        /// needs a different name.
        optional pod_name: Option<String> [validated_by(no_subdomain).same_when(is_same_pod)] = None,
        // The state remembers this, because after a state-only apply a later downgrade would
        // otherwise look like a change of the configuration.
        /// True if another tool, such as `kubeadm upgrade`, changed the image since Quorate last
        /// wrote the manifest.
        computed image_drifted: Option<bool> [bookkeeping()],
        /// True if an interrupted run has left the manifest of its test pod. Otherwise null.
        computed has_test_pod: Option<bool> [volatile()],
        /// The content of the manifest.
        computed manifest: Option<String> [may_be_sensitive()],
    }
}

record! {
    /// The firewall on a member's host.
    pub struct Firewall {
        table: String,
        unit: String,
    }
}

attributes! {
    /// The lifecycle attributes of every member, regardless of its runner.
    pub struct Lifecycle {
        /// If true, the data stays in place when the member is removed. Otherwise, removing the
        /// member renames its data directory, and `destroy` deletes it.
        optional keep_data: bool = false,
        /// The additional subject alternative names of the peer certificate. If set, the plan warns
        /// about a new member whose connections leave from an address that the certificate lacks.
        optional peer_sans: Option<Vec<String>> [volatile()] = None,
        /// The nftables table that filters the members' ports, and the unit that loads it. During a
        /// join, members are admitted through its sets `listed_ip` and `listed_ip6`.
        optional firewall: Option<Firewall> [bookkeeping()] = None,
        /// The client URL.
        computed client_url: Option<String>,
        /// The peer URL.
        computed peer_url: Option<String>,
        /// The plain HTTP health check URL, reachable from the host itself. Null if there is none.
        computed health_url: Option<String>,
        /// The CAs that the member was last restarted to trust. Null if it never was.
        computed restarted_for: Option<String> [bookkeeping()],
        /// The state of the data directory: `present`, `empty` or `absent`.
        computed data: Option<Data>,
        /// The mount point of the file system on which the data was last seen. Null for the root
        /// file system.
        computed data_mount: Option<String> [bookkeeping()],
        /// True if the data is gone, and so is the file system at `data_mount`. Otherwise null.
        computed is_unmounted: Option<bool> [volatile()],
        /// The `--initial-cluster-token` that the member was bootstrapped with. Null if it joined
        /// an existing cluster.
        computed cluster_token: Option<String> [bookkeeping()],
    }
}

/// Returns the attributes with the Kubernetes version and image resolved.
///
/// A resolved version is sticky: upgrading the host's kubelet does not upgrade etcd.
pub(crate) fn resolve(config: &Value, proposed: &Value) -> Result<Value, Refusal> {
    let installed = || Facts::about(config)?.kubelet_version.known.flatten();
    let version = Inputs::of(config)
        .kubernetes_version()
        .or_else(|| Inputs::of(proposed).kubernetes_version())
        .or_else(installed);
    let version = version.ok_or_else(|| no_version(config))?;
    let version = version.trim_start_matches('v');
    let image = match Inputs::of(config).image() {
        Some(image) => image,
        None => EtcdImage::default_of(kubernetes(version)?).to_string(),
    };
    let version = Inputs::kubernetes_version(version.to_owned());
    Ok(attrs::with(proposed, [version, Inputs::image(image)]))
}

/// Gives a new static pod without a configured version the oldest version in its cluster, so that
/// its own kubelet does not choose another etcd.
pub(crate) fn with_cluster_version(proposed: &Value, cluster: &ObservedCluster) -> Value {
    let is_open = attrs::any_unknown(proposed, &[Names::<Inputs>::kubernetes_version]);
    if !is_open {
        return proposed.clone();
    }
    let members = cluster.members.values();
    let versions =
        members.filter_map(|member| Inputs::of(member.existing.as_ref()?).kubernetes_version());
    let oldest = versions.min_by_key(|text| kubernetes(text).ok().map(KubernetesVersion::minor));
    attrs::with(proposed, oldest.map(Inputs::kubernetes_version))
}

/// Builds a static pod member from resolved attributes.
pub(crate) fn member(object: &Value) -> Result<EtcdMember, Refusal> {
    let inputs = Inputs::read(object)?;
    let version = inputs.kubernetes_version.as_deref().ok_or_else(|| no_version(object))?;
    let version = kubernetes(version)?;
    let image =
        inputs.image.map_or_else(|| Ok(EtcdImage::default_of(version)), |text| image(&text))?;
    Ok(EtcdMember {
        pod_name: pod_name(object),
        certificates_dir: inputs.certificates_dir,
        extra_envs: inputs.extra_envs,
        ..of(object, version, image)?
    })
}

/// Builds a static pod member whose version is not known until its host is queried.
pub(crate) fn of_any_version(config: &Value) -> Result<EtcdMember, Refusal> {
    let none = EtcdImage { repository: String::new(), tag: String::new() };
    let image = Inputs::of(config).image().map_or(Ok(none), |text| image(&text))?;
    let extra_envs = Inputs::of(config).extra_envs().unwrap_or_default();
    let member = of(config, KubernetesVersion::OLDEST, image)?;
    Ok(EtcdMember { extra_envs, has_kubeadm_flags: false, ..member })
}

/// Reads the runner-independent settings of a member.
pub(crate) fn of(
    object: &Value,
    version: KubernetesVersion,
    image: EtcdImage,
) -> Result<EtcdMember, Refusal> {
    let inputs = Inputs::read(object)?;
    let Inputs { name, mut cluster, .. } = inputs;
    let (advertised, network) = network(object)?;
    let ports = ports(object)?;
    let peer_host = network.peer_host(advertised);
    let is_learner = is_learner(object);
    if is_learner && cluster.insert(name.clone(), peer_host.clone()).is_some() {
        let detail = format!("`cluster` lists only voting members, but {name} is a learner.");
        return Err(attrs::invalid("cluster", detail));
    }
    let peer = |(name, host): (&String, &String)| Peer::new(name, &url(host, ports.peer));
    let peers: Vec<Peer> = cluster.iter().map(peer).collect();
    if !peers.contains(&peer((&name, &peer_host))) {
        return Err(not_a_member(&name, &peer_host));
    }
    Ok(EtcdMember {
        network,
        is_learner,
        ports,
        listens_on_loopback: inputs.listen_on_loopback,
        metrics_urls: inputs.metrics_urls,
        data_dir: inputs.data_dir,
        image,
        extra_args: args(&inputs.extra_args),
        ..EtcdMember::initial(version, &name, advertised, &peers)
    })
}

/// Returns a member's `wait_timeout`, if it is set.
pub(crate) fn wait_timeout(object: &Value) -> Option<Duration> {
    Inputs::of(object).wait_timeout()?.try_into().ok().map(Duration::from_secs)
}

/// Returns true if two lists name the same CAs, in any order.
fn trusts_same(a: &Value, b: &Value) -> bool {
    let names = |list: &Value| -> BTreeSet<String> {
        let elements = list.elements().unwrap_or_default().iter();
        elements.filter_map(|name| name.as_str().map(str::to_owned)).collect()
    };
    names(a) == names(b)
}

/// Returns true if two bundles have the same digest, which ignores the order of the CAs.
fn has_same_cas(a: &Value, b: &Value) -> bool {
    let digest = |pem: &Value| pem.as_str().and_then(bundle::digest);
    digest(a).is_some_and(|first| Some(first) == digest(b))
}

/// Returns the marker that makes the runner restart a member when its CAs or revocations change.
/// Until then, a member has no marker, so its manifest stays identical to kubeadm's.
pub(crate) fn restarted_for(prior: &Value, wanted: &Value) -> Option<String> {
    let mut names = Inputs::of(wanted).trusted_cas()?;
    names.sort_unstable();
    if let Some(before) = prior.attr(Names::<Inputs>::trusted_cas)
        && let Some(after) = wanted.attr(Names::<Inputs>::trusted_cas)
        && !trusts_same(before, after)
    {
        return Some(names.join(","));
    }
    let before = LoadedCas::of(prior).revoked_serials();
    let after = LoadedCas::of(wanted).revoked_serials();
    if before != after {
        let digest = sha256_hex(after.unwrap_or_default().join(",").as_bytes());
        return Some(format!("{},crl-{digest:.16}", names.join(",")));
    }
    // A CA was replaced under its name. The new one is unknown if this plan creates it.
    let pems =
        [Names::<LoadedCas>::ca_certificate_pem, Names::<LoadedPeerCas>::peer_ca_certificate_pem];
    let is_replaced =
        |pem: &&str| !attrs::is_empty(wanted, pem) && !attrs::same(prior, wanted, &[pem]);
    match pems
        .into_iter()
        .filter(is_replaced)
        .find_map(|pem| bundle::digest(attrs::text(prior, pem)?))
    {
        Some(previous) => Some(format!("{},after-{previous:.8}", names.join(","))),
        None => Lifecycle::of(prior).restarted_for(),
    }
}

/// The name of the member's pod and, with `.yaml`, of its manifest.
pub(crate) fn pod_name(object: &Value) -> String {
    Pod::of(object).pod_name().unwrap_or_else(|| POD_NAME.to_owned())
}

fn is_same_pod(a: &Value, b: &Value) -> bool {
    a.as_str().unwrap_or(POD_NAME) == b.as_str().unwrap_or(POD_NAME)
}

/// Returns a member's name, even if other attributes are unknown.
pub fn name(object: &Value) -> Result<String, Refusal> {
    typed::read(object, Names::<Inputs>::name, [])
}

/// Returns a member's data directory, even if other attributes are unknown.
pub fn data_dir(object: &Value) -> Result<String, Refusal> {
    typed::read(object, Names::<Inputs>::data_dir, [DATA_DIR.to_owned()])
}

/// Returns true if a member is a permanent learner.
pub(crate) fn is_learner(object: &Value) -> bool {
    Inputs::of(object).learner() == Some(true)
}

/// Returns a member's address, and its other addresses and names.
pub(crate) fn network(object: &Value) -> Result<(IpAddr, Network), Refusal> {
    let known = |name| {
        if attrs::any_unknown(object, &[name]) {
            return Err(String::refusal(name));
        }
        Ok(attrs::text(object, name).map(str::to_owned))
    };
    let name = |attr| match known(attr)? {
        Some(name) if !is_dns_name(&name) => {
            Err(attrs::invalid(attr, format!("`{name}` is not a lowercase DNS name.")))
        }
        name => Ok(name),
    };
    let peer_address = Names::<Inputs>::peer_address;
    let network = Network {
        peer_address: known(peer_address)?.map(|text| ip(peer_address, &text)).transpose()?,
        dns_name: name(Names::<Inputs>::dns_name)?,
        peer_dns_name: name(Names::<Inputs>::peer_dns_name)?,
    };
    Ok((ip("address", &known(Names::<Inputs>::address)?.unwrap_or_default())?, network))
}

/// Returns a member's ports, which are the same throughout its cluster.
pub(crate) fn ports(object: &Value) -> Result<Ports, Refusal> {
    let given = Inputs::of(object);
    let port = |name, port: Option<i64>, default| match port {
        None => Ok(default),
        Some(port) => u16::try_from(port).ok().filter(|port| *port > 0).ok_or_else(|| {
            attrs::invalid(name, format!("{port} is not a valid port: the range is 1 to 65535."))
        }),
    };
    let default = Ports::default();
    let ports = Ports {
        client: port(Names::<Inputs>::client_port, given.client_port(), default.client)?,
        peer: port(Names::<Inputs>::peer_port, given.peer_port(), default.peer)?,
        metrics: port(Names::<Inputs>::metrics_port, given.metrics_port(), default.metrics)?,
    };
    if ports.client == ports.peer {
        let attr = match given.client_port() {
            None => Names::<Inputs>::peer_port,
            Some(_) => Names::<Inputs>::client_port,
        };
        let detail = format!("The client port and the peer port are both {}.", ports.peer);
        return Err(attrs::invalid(attr, detail));
    }
    Ok(ports)
}

/// Returns the address and the port at which a member listens for its peers.
pub fn peer_socket(object: &Value) -> Option<SocketAddr> {
    let (address, network) = network(object).ok()?;
    Some((network.peer_address.unwrap_or(address), ports(object).ok()?.peer).into())
}

/// Rejects a port change on a running member, which its peers could no longer reach.
pub(crate) fn check_ports_unchanged(prior: &Value, wanted: &Value) -> Result<(), Refusal> {
    let old = ports(prior)?;
    let new = ports(wanted)?;
    let attr = match (old.client == new.client, old.peer == new.peer) {
        (true, true) => return Ok(()),
        (false, _) => Names::<Inputs>::client_port,
        (true, false) => Names::<Inputs>::peer_port,
    };
    let detail =
        format!("`{attr}` cannot change after the member has started. Nothing was changed.");
    let diagnostic = Diagnostic::error("Cannot change the ports of a running member", detail);
    Err(Refusal::of(attr, diagnostic.help("Restore the previous value.")))
}

/// Returns the configured data directory, and the WAL directory if there is a separate one.
pub fn storage_dirs(object: &Value) -> Vec<String> {
    let wal_dir = attrs::text_map(object, Names::<Inputs>::extra_args).remove("wal-dir");
    data_dir(object).into_iter().chain(wal_dir.filter(|dir| dir.starts_with('/'))).collect()
}

/// Lints the entries of `cluster` that are already known.
pub(crate) fn cluster_findings(config: &Value) -> Vec<Finding> {
    let cluster = attrs::text_map(config, Names::<Inputs>::cluster);
    let known: Vec<(&str, &str)> =
        cluster.iter().map(|(name, address)| (&**name, &**address)).collect();
    let names: Vec<&str> = cluster.keys().map(String::as_str).collect();
    let findings = lint::member_names(&names).into_iter().chain(lint::addresses(&known));
    about(Names::<Inputs>::cluster, findings).collect()
}

/// Lints a member and its initial cluster.
pub(crate) fn findings(member: &EtcdMember, inputs: &Inputs) -> Vec<Finding> {
    let Inputs { cluster, override_flags, .. } = inputs;
    let addresses: Vec<(&str, &str)> =
        cluster.iter().map(|(name, address)| (name.as_str(), address.as_str())).collect();
    let mut found = lint::member(member, override_flags);
    let findings = lint::addresses(&addresses).into_iter().chain(lint::member_count(cluster.len()));
    found.extend(about(Names::<Inputs>::cluster, findings));
    let mut unique: Vec<Finding> = Vec::new();
    for finding in found {
        if !unique.contains(&finding) {
            unique.push(finding)
        }
    }
    unique
}

/// Returns a member's plain HTTP health URL, or `None` if it serves health only over TLS.
pub(crate) fn health_url(member: &EtcdMember) -> Option<String> {
    let flags = member.flags();
    health_url_from(&flags.iter().rfind(|flag| flag.name == "listen-metrics-urls")?.value)
}

/// Like [`health_url`], given the value of `--listen-metrics-urls`.
pub(crate) fn health_url_from(metrics_urls: &str) -> Option<String> {
    let url = metrics_urls.split(',').find(|url| url.starts_with("http://"))?;
    Some(format!("{}/health", url.trim_end_matches('/')))
}

fn kubernetes(version: &str) -> Result<KubernetesVersion, Refusal> {
    version.parse().map_err(|error| attrs::unusable("kubernetes_version", &error))
}

fn image(text: &str) -> Result<EtcdImage, Refusal> {
    let parts = text.rsplit_once("/etcd:").filter(|(_, tag)| !tag.contains('/'));
    let Some((repository, tag)) = parts else {
        let detail = format!("`{text}` is not of the form `registry/etcd:tag`.");
        return Err(attrs::invalid("image", detail));
    };
    Ok(EtcdImage { repository: repository.to_owned(), tag: tag.to_owned() })
}

fn ip(attr: &'static str, text: &str) -> Result<IpAddr, Refusal> {
    text.parse().map_err(|_| {
        let detail = format!("`{text}` is not an IP address.");
        let diagnostic = Diagnostic::error("Invalid member address", detail);
        Refusal::of(attr, diagnostic.help("etcd listens only on IP addresses. See `dns_name`."))
    })
}

/// Converts flags by name to arguments.
pub(crate) fn args(map: &BTreeMap<String, String>) -> Vec<Arg> {
    map.iter().map(|(name, value)| Arg::new(name, value)).collect()
}

fn no_version(config: &Value) -> Refusal {
    let detail = if Facts::about(config).is_some_and(|facts| facts.are_unread()) {
        "Its default, the host's kubelet version, is not known at this point in the plan."
    } else {
        "The host did not report a kubelet version."
    };
    let diagnostic = Diagnostic::error("Unknown Kubernetes version", detail);
    Refusal::of("kubernetes_version", diagnostic.help("Set `kubernetes_version`."))
}

fn not_a_member(name: &str, address: &str) -> Refusal {
    let detail = format!("`cluster` has no member `{name}` at {address}.");
    let diagnostic = Diagnostic::error("Member is missing from its cluster", detail);
    Refusal::of(
        "cluster",
        diagnostic.help("`cluster` must list every voting member, including this one."),
    )
}
