//! What is known about a member before its host is queried.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::Registry;
use quorate_engine::provider::host_checks::ClusterObject;
use quorate_engine::quorum::lineage::{ClusterRecord, Standing};
use quorate_engine::quorum::{ClusterId, MemberIdentity};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Query};

use super::member_state::Location;
use super::probe;
use super::startup::{self, StartNeed};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::runner::systemd::{self, Certificates};
use crate::etcd::runner::{self, RunnerKind};
use crate::etcd::spec::flags::{POD_NAME, host_of};
use crate::etcd::spec::listeners::Listener;
use crate::etcd::spec::member::{Inputs, Lifecycle, is_learner};
use crate::etcd_api::{Call, Credentials};
use crate::host::files;
use crate::host::keep_existing::KeepExistingConfig;
use crate::kube_formats::release::{CERTIFICATES_DIR, DATA_DIR};
use crate::kubelet::failure_log;

/// The flag that sets the time between Raft heartbeats, in milliseconds.
pub const HEARTBEAT: &str = "heartbeat-interval";

/// A host that runs a member, with the settings needed to query etcd from it.
#[derive(Clone, Debug)]
pub struct MemberHost {
    /// The host.
    pub host: Host,
    /// The address of the member's object, if it is in the state.
    pub addr: Option<InstanceAddr>,
    /// True if a change is unfinished, so that the host may not match these settings.
    pub is_changing: bool,
    /// True if the host is not in the state, and has `etcd.service` but no etcd process from which
    /// to read the settings. The paths are then only kubeadm's defaults.
    pub is_idle_unit: bool,
    /// True on a directory host, where no etcd runs.
    pub is_on_directory_host: bool,
    /// The user that etcd runs as, unless that is root or unknown.
    pub user: Option<String>,
    /// The user that an unfinished change gives the data to.
    pub next_user: Option<String>,
    /// The directory of the scheduled snapshots, if there are any.
    pub snapshot_dir: Option<String>,
    /// The member's name, or the host's name if the member is not in the state.
    pub name: String,
    /// What the state knows about the member's identity.
    pub identity: MemberIdentity,
    /// True if the state records the member as a permanent learner.
    pub is_learner: bool,
    /// The names of all configured voters of its cluster, as of the last apply. A renamed voter in
    /// `keep_existing_config` is listed under its new name, but still has its previous `name`.
    pub peers: BTreeSet<String>,
    /// The member's client URL, or `None` if it must be discovered on the host.
    pub endpoint: Option<String>,
    /// The client's TLS files on the host.
    pub credentials: Credentials,
    /// The TLS files that the member uses with its peers, if they are known.
    pub peer_credentials: Option<Credentials>,
    /// The `--initial-cluster` of a running member that is not in the state.
    pub initial_cluster: String,
    /// The listeners of a running member that is not in the state, and whose data directory may be
    /// unknown.
    pub detected_listeners: Vec<Listener>,
    /// True if a flag or a variable of the member is sensitive.
    pub has_secret_settings: bool,
    /// The query for the metrics on loopback, which need no certificate.
    pub local_metrics: Option<Query>,
    /// The query for the member's metrics, if it also serves them apart from its client URL.
    pub metrics: Option<Query>,
    /// The member's data directory.
    pub data_dir: String,
    /// The certificate files whose expiry is reported.
    pub certificates: Vec<String>,
    /// The query for the member's recent logs.
    pub log: Query,
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// True if the state shows that the member could bootstrap again after losing its data.
    pub lacks_bootstrap_guard: bool,
    /// The query for the drop-in that guards a member under systemd.
    pub guard_drop_in: Option<Query>,
    /// The path of a static pod's manifest, which `kubeadm upgrade` may have replaced.
    pub manifest: Option<String>,
    /// The path of the unit that Quorate has written, unless the member keeps its own.
    pub managed_unit: Option<String>,
    /// The unit that loads the firewall rules, if there are any.
    pub firewall_unit: Option<String>,
    /// True if the member has auto-compaction, or is a static pod, which Kubernetes compacts.
    pub expects_compaction: bool,
    /// The directory of the write-ahead log, if it is known.
    pub wal_dir: Option<String>,
    /// What the member needs from its host in order to start again.
    pub start_needs: Vec<StartNeed>,
    /// The state's record of the member's cluster.
    pub cluster_record: Option<ClusterRecord>,
}

impl MemberHost {
    /// Returns the hosts of all members in the state.
    pub fn all(state: &State, registry: &Registry) -> Vec<MemberHost> {
        state.cluster_objects(registry).iter().filter_map(MemberHost::recorded).collect()
    }

    /// Returns the host of a member in the state, or `None` for any other object.
    pub fn recorded(object: &ClusterObject) -> Option<MemberHost> {
        let mut host = MemberHost::of(&object.attrs)?;
        host.identity.id.clone_from(&object.id);
        Some(MemberHost {
            addr: Some(object.addr.clone()),
            is_changing: object.is_changing,
            cluster_record: object.cluster_record.clone(),
            next_user: object.target.as_ref().and_then(systemd::user_of),
            ..host
        })
    }

    /// Returns the host of a member object.
    pub fn of(member: &Value) -> Option<MemberHost> {
        let Location { host, credentials, data_dir, wal_dir, .. } = probe::location(member)?;
        let runner = runner::of(member);
        let flags = runner.known_flags(member).unwrap_or_default();
        let guard_drop_in = runner::bootstrap_guard::ask(member, &host).map(|ask| ask.query);
        let is_compacted_by_kubernetes = matches!(runner.kind(), RunnerKind::Kubelet);
        let has_auto_compaction =
            flags.get("auto-compaction-retention").is_some_and(|period| period != "0");
        Some(MemberHost {
            metrics: metrics_query(&host, &credentials, |name| flags.get(name).cloned()),
            name: Inputs::of(member).name().unwrap_or_else(|| host.to_string()),
            is_on_directory_host: files::is_on_directory_host(member),
            user: systemd::user_of(member).filter(|user| user != "root" && user != "0"),
            identity: probe::identity(member),
            is_learner: is_learner(member),
            peers: attrs::text_map(member, Names::<Inputs>::cluster).into_keys().collect(),
            endpoint: probe::client_url(member),
            credentials,
            peer_credentials: probe::peer_credentials(member),
            local_metrics: probe::ask_for_metrics(member).map(|ask| ask.query),
            data_dir,
            certificates: certificate_files(member)?,
            log: runner.log(member).ok()?,
            lacks_bootstrap_guard: !runner::has_bootstrap_guard(member),
            guard_drop_in,
            manifest: manifest_path(member),
            managed_unit: managed_unit(member),
            has_secret_settings: has_secret_settings(member),
            firewall_unit: Lifecycle::of(member).firewall().map(|firewall| firewall.unit),
            expects_compaction: is_compacted_by_kubernetes || has_auto_compaction,
            wal_dir,
            start_needs: startup::needs(member),
            heartbeat: heartbeat(flags.get(HEARTBEAT).map(String::as_str)),
            ..MemberHost::unknown(host)
        })
    }

    /// Returns a host that is not in the state. Assumes kubeadm's layout.
    pub fn unknown(host: Host) -> MemberHost {
        MemberHost {
            name: host.to_string(),
            host,
            identity: MemberIdentity::default(),
            addr: None,
            is_changing: false,
            is_idle_unit: false,
            is_on_directory_host: false,
            user: None,
            next_user: None,
            snapshot_dir: None,
            is_learner: false,
            peers: BTreeSet::new(),
            endpoint: None,
            metrics: None,
            local_metrics: None,
            peer_credentials: None,
            initial_cluster: String::new(),
            detected_listeners: Vec::new(),
            has_secret_settings: false,
            credentials: Credentials::healthcheck(CERTIFICATES_DIR),
            data_dir: DATA_DIR.to_owned(),
            certificates: kubeadm_certificates(CERTIFICATES_DIR),
            log: failure_log::query(Some(POD_NAME)),
            heartbeat: heartbeat(None),
            lacks_bootstrap_guard: false,
            guard_drop_in: None,
            manifest: None,
            managed_unit: None,
            firewall_unit: None,
            expects_compaction: true,
            wal_dir: None,
            start_needs: Vec::new(),
            cluster_record: None,
        }
    }

    /// Returns where the member runs, if it has these client URLs.
    pub fn at(&self, endpoints: Vec<String>) -> Location {
        let MemberHost { host, credentials, data_dir, wal_dir, .. } = self.clone();
        Location { host, endpoints, credentials, data_dir, wal_dir }
    }

    /// Returns true if both members are recorded or configured as one cluster.
    pub fn is_peer_of(&self, other: &MemberHost) -> bool {
        if self.cluster_record.is_some() && self.cluster_record == other.cluster_record {
            return true;
        }
        let block = |member: &MemberHost| member.addr.clone().map(|addr| (addr.module, addr.block));
        // One resource block can hold the members of several clusters.
        let share_a_peer = !self.peers.is_disjoint(&other.peers);
        block(self) == block(other) && share_a_peer
    }

    /// Returns true if the member has been part of a recorded cluster, and so should have data. A
    /// member whose join was interrupted may never have started.
    pub fn has_served(&self) -> bool {
        if self.identity.id.is_some() {
            return true;
        }
        self.cluster_record.is_some() && !self.is_changing
    }

    /// Returns the standing of a cluster for this member. It is unknown without a state.
    pub fn standing(&self, id: &ClusterId) -> Standing {
        self.cluster_record.as_ref().map_or(Standing::Unknown, |record| record.standing(id))
    }

    /// Returns the host and the data directory, which together tell the member from any other.
    pub fn location(&self) -> (Host, String) {
        (self.host.clone(), self.data_dir.clone())
    }
}

/// A secret that is still sealed is an unknown value.
fn has_secret_settings(member: &Value) -> bool {
    let names = [Names::<Inputs>::extra_args, Names::<Inputs>::extra_envs];
    let mut settings = names.into_iter().filter_map(|name| member.attr(name));
    settings.any(|setting| setting.has_sensitive() || !setting.is_wholly_known())
}

fn managed_unit(member: &Value) -> Option<String> {
    if KeepExistingConfig::of(member).keep_existing_config() == Some(true) {
        return None;
    }
    Some(format!("/etc/systemd/system/{}", systemd::unit_of(member)?))
}

fn manifest_path(member: &Value) -> Option<String> {
    let runner = runner::of(member);
    let RunnerKind::Kubelet = runner.kind() else { return None };
    Some(runner.startup_files(member).ok()?.pop()?.path)
}

/// Returns the paths of a member's certificates: those that it names, or else kubeadm's.
fn certificate_files(member: &Value) -> Option<Vec<String>> {
    let Ok(certificates) = Certificates::read(member) else {
        return Some(kubeadm_certificates(&Inputs::of(member).certificates_dir()?));
    };
    let mut paths = vec![certificates.ca_file, certificates.cert_file];
    paths.extend(certificates.peer_cert_file);
    paths.extend(certificates.peer_ca_file);
    Some(paths)
}

/// Returns the query for the metrics of a member whose client URL serves no HTTP.
pub fn metrics_query(
    host: &Host,
    credentials: &Credentials,
    flag: impl Fn(&str) -> Option<String>,
) -> Option<Query> {
    let urls = flag("listen-metrics-urls").or_else(|| flag("listen-client-http-urls"))?;
    // The certificate is valid for the advertised address, but not for the wildcard address.
    let advertised = flag("advertise-client-urls")?;
    let url =
        urls.split(',').next()?.replace("//0.0.0.0:", &format!("//{}:", host_of(&advertised)));
    Some(credentials.ask(host, Call::Metrics, &url).query)
}

/// Parses `--heartbeat-interval`, in milliseconds. etcd's default is 100.
pub fn heartbeat(flag: Option<&str>) -> Duration {
    Duration::from_millis(flag.and_then(|text| text.parse().ok()).unwrap_or(100))
}

/// Returns the certificate paths in kubeadm's layout, starting with the CA.
pub fn kubeadm_certificates(dir: &str) -> Vec<String> {
    let names = [
        "etcd/ca.crt",
        "etcd/server.crt",
        "etcd/peer.crt",
        "etcd/healthcheck-client.crt",
        "apiserver-etcd-client.crt",
    ];
    names.map(|name| format!("{dir}/{name}")).into()
}
