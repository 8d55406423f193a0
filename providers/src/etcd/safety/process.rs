//! The members and API servers of a cluster, as they run now and as they will run after a plan.

use std::collections::BTreeSet;

use quorate_engine::plan::ScheduledObject;
use quorate_engine::quorum::{ObservedCluster, ProbeResult};
use quorate_engine::value::Value;
use quorate_engine::world::Host;

use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::data_dir::Data;
use crate::etcd::spec::member::{Inputs, Lifecycle, LoadedCas, LoadedPeerCas};
use crate::etcd::topology::probe;
use crate::host::files::is_simulated;
use crate::host::keep_existing::KeepExistingConfig;
use crate::kubeadm::UsedEtcd;
use crate::transport::path::parent;

/// A member or an API server.
pub(super) struct Process<'p> {
    pub name: String,
    /// The member's object, or the `kubeadm_external_etcd` that lists the API server.
    pub object: &'p ScheduledObject<'p>,
    /// How the process runs until the plan stops it. `None` if the process is new, has lost its
    /// data, or is down and will not start again.
    pub now: Option<Setup<'p>>,
    /// How the process runs after the plan. `None` if it is removed.
    pub next: Option<Setup<'p>>,
    /// Whether the process runs now. `None` if it was not probed.
    pub is_running: Option<bool>,
}

/// The files of a process on its host.
#[derive(Clone)]
pub(super) struct Setup<'p> {
    pub host: Host,
    pub attrs: &'p Value,
    pub ca_file: String,
    /// The CA bundle that the process loaded at startup, if the state records it.
    pub loaded: Option<&'p str>,
    /// The binary, certificates and keys.
    pub files: BTreeSet<String>,
    /// The directory that also holds the certificates of the clients on this host.
    certificates_dir: Option<String>,
    /// The CA file for peers, if it is not `ca_file`.
    pub peer_ca_file: Option<String>,
    /// The peer certificate, if it is not the server certificate.
    peer_cert_file: Option<String>,
}

impl<'p> Setup<'p> {
    fn of_member(attrs: &'p Value) -> Option<Setup<'p>> {
        let ca_file = probe::credentials(attrs).ca_file;
        let dir = Inputs::of(attrs).certificates_dir();
        let flags = runner::flags_of(attrs);
        let peer = |name: &str| {
            flags.get(&format!("peer-{name}")).filter(|own| Some(*own) != flags.get(name)).cloned()
        };
        let [peer_ca_file, peer_cert_file] = ["trusted-ca-file", "cert-file"].map(peer);
        let flags = flags.into_iter().filter(|flag| flag.0.ends_with("-file"));
        let binaries = systemd::binary(attrs).into_iter().chain(systemd::binary_in_unit(attrs));
        Some(Setup {
            peer_ca_file,
            peer_cert_file,
            host: attrs::host(attrs).ok()?,
            attrs,
            loaded: LoadedCas::text(attrs),
            files: flags.map(|(_, path)| path).chain(binaries).collect(),
            certificates_dir: Some(dir.unwrap_or_else(|| parent(&ca_file).to_owned())),
            ca_file,
        })
    }

    fn of_api_server(object: &'p Value, name: &str) -> Option<Setup<'p>> {
        let etcd = UsedEtcd::of(object);
        let files = [etcd.ca_file(), etcd.cert_file(), etcd.key_file()];
        Some(Setup {
            host: attrs::host(object.attr("control_planes")?.attr(name)?).ok()?,
            attrs: object,
            ca_file: etcd.ca_file()?,
            loaded: attrs::text(object, "etcd_ca_certificate_pem"),
            files: files.into_iter().flatten().collect(),
            certificates_dir: None,
            peer_ca_file: None,
            peer_cert_file: None,
        })
    }

    /// Returns a member's setup with only the CA and the certificate of its peer port.
    pub fn for_peers(&self) -> Option<Setup<'p>> {
        let peer = probe::peer_credentials(self.attrs)?;
        let loaded = attrs::text(self.attrs, Names::<LoadedPeerCas>::peer_ca_certificate_pem);
        Some(Setup {
            ca_file: peer.ca_file,
            loaded: if self.peer_ca_file.is_some() { loaded } else { self.loaded },
            files: [peer.cert_file].into(),
            certificates_dir: None,
            peer_ca_file: None,
            ..self.clone()
        })
    }

    /// Returns true if the process or a client on its host presents a `pki_certificate` that must
    /// verify against `ca_file`.
    pub fn uses(&self, certificate: &Value) -> bool {
        let Some(path) = attrs::text(certificate, "cert_path") else { return false };
        // Other subdirectories belong to other clusters on the host.
        let below =
            self.certificates_dir.as_ref().and_then(|dir| parent(path).strip_prefix(&**dir));
        (self.files.contains(path) || matches!(below, Some("" | "/etcd")))
            && (self.peer_ca_file.is_none() || self.peer_cert_file.as_deref() != Some(path))
            && attrs::host(certificate).is_ok_and(|host| host == self.host)
    }
}

impl<'p> Process<'p> {
    /// Returns `None` for a member that the plan only removes from the state.
    pub fn member(object: &'p ScheduledObject<'p>, cluster: &ObservedCluster) -> Option<Self> {
        let name = Inputs::of(object.after.or(object.before)?).name().unwrap_or_default();
        let probe = cluster.members.get(object.addr)?.probe.as_ref();
        let is_down = |probe: &ProbeResult| {
            matches!(probe, ProbeResult::NoData | ProbeResult::Down(_) | ProbeResult::Unmounted(_))
        };
        let is_running = probe.map(|probe| !is_down(probe)).or(cluster.running().map(|_| false));
        // The probe may find data that the refresh did not, as on a disk that is not mounted.
        let lacks_data = |before: &&Value| {
            Lifecycle::of(before).data().is_some_and(|data| data != Data::Present)
                && !is_simulated(before)
                && probe.is_none_or(|probe| *probe == ProbeResult::NoData)
        };
        let is_rebuilt = object.before.filter(lacks_data).is_some();
        let is_gone = is_rebuilt && object.steps().next().is_some()
            || is_running == Some(false) && object.destroy.is_some();
        let now = object.before.filter(|_| !is_gone).and_then(Setup::of_member);
        let next = object.after.and_then(Setup::of_member);
        (object.after.is_some() || object.destroy.is_some()).then_some(Process {
            name,
            object,
            now,
            next,
            is_running,
        })
    }

    /// Returns the API servers of a `kubeadm_external_etcd`. One that is dropped from the resource
    /// keeps running as it is, unless its node `is_gone`.
    pub fn api_servers(
        object: &'p ScheduledObject<'p>,
        is_gone: impl Fn(&Host) -> bool,
    ) -> Vec<Self> {
        let nodes = [object.before, object.after].into_iter().flatten();
        let nodes = nodes.filter_map(|of| of.attr("control_planes")?.entries()).flatten();
        let running = object.before.and_then(|of| UsedEtcd::of(of).etcd_servers());
        let server = |name: &str| {
            let [now, next] =
                [object.before, object.after].map(|of| Setup::of_api_server(of?, name));
            let is_running = running.as_ref().is_some_and(|all| all.contains_key(name));
            let next = match (next, now.clone().filter(|_| is_running)) {
                // Quorate does not change the paths in the manifest of a running API server.
                (Some(next), Some(now)) if next.host == now.host => {
                    Some(Setup { ca_file: now.ca_file, files: now.files, ..next })
                }
                (next, now) => next.or(now.filter(|now| !is_gone(&now.host))),
            };
            let now = now.filter(|_| next.is_some());
            Process { name: name.to_owned(), object, now, next, is_running: Some(is_running) }
        };
        BTreeSet::from_iter(nodes.map(|(name, _)| &**name)).into_iter().map(server).collect()
    }

    /// Returns true for an etcd member, and false for an API server.
    pub fn is_member(&self) -> bool {
        self.object.kind() != super::model::EXTERNAL_ETCD
    }

    /// Returns true if the plan leaves the member's files as they were imported.
    pub fn keeps_existing_config(&self) -> bool {
        let object = self.object.after.or(self.object.before);
        object.is_some_and(|of| KeepExistingConfig::of(of).keep_existing_config() == Some(true))
    }

    /// Returns the names of the CAs that a member trusts before and after the plan.
    pub fn ca_names(&self) -> [Vec<String>; 2] {
        let names = |of: Option<&Value>| Inputs::of(of?).trusted_cas();
        [self.object.before, self.object.after].map(|of| names(of).unwrap_or_default())
    }
}
