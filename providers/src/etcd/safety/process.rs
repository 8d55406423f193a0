//! The members and API servers of a cluster, as they run now and as they will run after a plan.

use std::collections::BTreeSet;

use quorate_engine::plan::ScheduledObject;
use quorate_engine::quorum::{ObservedCluster, ProbeResult};
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_transport::path::parent;

use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::data_dir::Data;
use crate::etcd::spec::member::{Inputs, Lifecycle, LoadedCas, LoadedPeerCas};
use crate::etcd::topology::probe;
use crate::host::keep_existing::KeepExistingConfig;
use crate::kubeadm::UsedEtcd;

/// A member or an API server.
pub(super) struct Process<'p> {
    pub name: String,
    /// The member's object, or the `kubeadm_external_etcd` that lists the API server.
    pub object: &'p ScheduledObject<'p>,
    /// How the process runs until the plan stops it. `None` if the process is new, has lost its
    /// data, or is down and will not start again.
    pub current: Option<Setup<'p>>,
    /// How the process runs after the plan. `None` if it is removed.
    pub planned: Option<Setup<'p>>,
    /// Whether the process runs now. An unreachable member counts as down if its cluster
    /// runs, and is `None` otherwise.
    pub is_running: Option<bool>,
}

/// The names of the CAs that a member trusts. The first of a list issues the certificates.
pub(super) struct CaNames {
    pub before: Vec<String>,
    pub after: Vec<String>,
}

impl CaNames {
    /// Returns true if the plan adds, removes or reorders a name.
    pub fn differ(&self) -> bool {
        self.before != self.after
    }
}

/// The files of a process on its host.
#[derive(Clone)]
pub(super) struct Setup<'p> {
    pub host: Host,
    pub attrs: &'p Value,
    pub ca_file: String,
    /// The CA bundle that the process loaded at startup, if the state records it. A digest alone
    /// could not show whether an outdated bundle has a given CA.
    pub loaded_bundle: Option<&'p str>,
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
    /// Reads the files that a member needs from one version of its object. Returns `None` if its
    /// host is not known.
    pub fn of_member(attrs: &'p Value) -> Option<Setup<'p>> {
        let ca_file = probe::credentials(attrs).ca_file;
        let configured_dir = Inputs::of(attrs).certificates_dir();
        let flags = runner::flags_of(attrs);
        let separate_peer_file = |flag: &str| {
            let peer_file = flags.get(&format!("peer-{flag}"))?;
            (Some(peer_file) != flags.get(flag)).then(|| peer_file.clone())
        };
        let file_flags = flags.iter().filter(|(flag, _)| flag.ends_with("-file"));
        // After an interrupted change, the unit can name another binary than the state.
        let binaries = systemd::binary(attrs).into_iter().chain(systemd::binary_in_unit(attrs));
        Some(Setup {
            peer_ca_file: separate_peer_file("trusted-ca-file"),
            peer_cert_file: separate_peer_file("cert-file"),
            host: attrs::host(attrs).ok()?,
            attrs,
            loaded_bundle: LoadedCas::text(attrs),
            files: file_flags.map(|(_, path)| path.clone()).chain(binaries).collect(),
            certificates_dir: Some(configured_dir.unwrap_or_else(|| parent(&ca_file).to_owned())),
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
            loaded_bundle: attrs::text(object, "etcd_ca_certificate_pem"),
            files: files.into_iter().flatten().collect(),
            certificates_dir: None,
            peer_ca_file: None,
            peer_cert_file: None,
        })
    }

    /// Returns a member's setup with only the CA and the certificate of its peer port.
    fn for_peers(&self) -> Option<Setup<'p>> {
        let peer = probe::peer_credentials(self.attrs)?;
        let loaded_bundle = if self.peer_ca_file.is_some() {
            attrs::text(self.attrs, Names::<LoadedPeerCas>::peer_ca_certificate_pem)
        } else {
            self.loaded_bundle
        };
        Some(Setup {
            ca_file: peer.ca_file,
            loaded_bundle,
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
        // A peer certificate with a CA of its own is verified in `Model::for_peers`.
        if self.peer_ca_file.is_some() && self.peer_cert_file.as_deref() == Some(path) {
            return false;
        }
        let is_presented = self.files.contains(path) || self.is_in_certificates_dir(path);
        is_presented && is_on(Some(certificate), &self.host)
    }

    /// Like [`Setup::uses`], but includes a peer certificate with a CA of its own. An API server's
    /// certificate counts only for that API server, although it is in a member's directory.
    pub fn presents(&self, certificate: &Value) -> bool {
        if self.reads(certificate) && is_on(Some(certificate), &self.host) {
            return true;
        }
        self.uses(certificate) && !is_for_api_server(certificate)
    }

    /// Returns true if the process itself reads the file of a `pki_certificate`.
    pub fn reads(&self, certificate: &Value) -> bool {
        attrs::text(certificate, "cert_path").is_some_and(|path| self.files.contains(path))
    }

    fn is_in_certificates_dir(&self, path: &str) -> bool {
        let Some(dir) = &self.certificates_dir else { return false };
        // Other subdirectories belong to other clusters on the host.
        matches!(parent(path).strip_prefix(dir.as_str()), Some("" | "/etcd"))
    }
}

impl<'p> Process<'p> {
    /// Returns the process of a member object. Returns `None` for a member that the plan only
    /// removes from the state, because nothing on its host changes.
    pub fn member(object: &'p ScheduledObject<'p>, cluster: &ObservedCluster) -> Option<Self> {
        if object.after.is_none() && object.destroy.is_none() {
            return None;
        }
        let name = Inputs::of(object.after.or(object.before)?).name().unwrap_or_default();
        let probe = cluster.members.get(object.addr)?.probe.as_ref();
        let is_running = match probe {
            Some(ProbeResult::NoData | ProbeResult::Down(_) | ProbeResult::Unmounted(_)) => {
                Some(false)
            }
            Some(_) => Some(true),
            None if cluster.running().is_some() => Some(false),
            None => None,
        };

        // In both cases the member never runs with its old files again, so they need no protection.
        let is_rebuilt = has_lost_data(object, probe) && object.steps().next().is_some();
        let is_destroyed_while_down = is_running == Some(false) && object.destroy.is_some();
        let current = if is_rebuilt || is_destroyed_while_down {
            None
        } else {
            object.before.and_then(Setup::of_member)
        };
        let planned = object.after.and_then(Setup::of_member);
        Some(Process { name, object, current, planned, is_running })
    }

    /// Returns the API servers that a `kubeadm_external_etcd` lists before or after the plan.
    pub fn api_servers(
        object: &'p ScheduledObject<'p>,
        is_node_gone: impl Fn(&Host) -> bool,
    ) -> Vec<Self> {
        let versions = object.before.into_iter().chain(object.after);
        let nodes = versions.filter_map(|version| version.attr("control_planes")?.entries());
        let names: BTreeSet<&str> = nodes.flatten().map(|(name, _)| &**name).collect();
        let running = object.before.and_then(|before| UsedEtcd::of(before).etcd_servers());
        let running = running.unwrap_or_default();
        names
            .into_iter()
            .map(|name| Self::api_server(object, name, running.contains_key(name), &is_node_gone))
            .collect()
    }

    /// Returns the API server on the node `name`. `is_running` comes from the last refresh of
    /// `object`. `is_node_gone` is true for a node that the plan resets, or whose host is lost.
    fn api_server(
        object: &'p ScheduledObject<'p>,
        name: &str,
        is_running: bool,
        is_node_gone: &impl Fn(&Host) -> bool,
    ) -> Self {
        let recorded = object.before.and_then(|before| Setup::of_api_server(before, name));
        let configured = object.after.and_then(|after| Setup::of_api_server(after, name));
        let running = if is_running { recorded.clone() } else { None };
        let planned = match (configured, running) {
            // Quorate does not change the paths in the manifest of a running API server.
            (Some(configured), Some(running)) if configured.host == running.host => {
                Some(Setup { ca_file: running.ca_file, files: running.files, ..configured })
            }
            (Some(configured), _) => Some(configured),
            // An API server that is dropped from the resource keeps running as it is.
            (None, Some(running)) if !is_node_gone(&running.host) => Some(running),
            (None, _) => None,
        };
        // One that does not outlive the plan needs no protection during it.
        let current = if planned.is_some() { recorded } else { None };
        Process { name: name.to_owned(), object, current, planned, is_running: Some(is_running) }
    }

    /// Returns a member with only the CA and the certificate of its peer port.
    pub fn for_peers(&self) -> Process<'p> {
        Process {
            name: self.name.clone(),
            object: self.object,
            current: self.current.as_ref().and_then(Setup::for_peers),
            planned: self.planned.as_ref().and_then(Setup::for_peers),
            is_running: self.is_running,
        }
    }

    /// Returns the current setup and the planned one, as far as they exist.
    pub fn setups(&self) -> impl Iterator<Item = &Setup<'p>> {
        self.current.iter().chain(&self.planned)
    }

    /// Returns true if the process has a setup both before and after the plan.
    pub fn continues(&self) -> bool {
        self.current.is_some() && self.planned.is_some()
    }

    /// Returns true if the process's object exists both before and after the plan. Unlike
    /// [`Self::continues`], this includes a member that is rebuilt.
    pub fn keeps_its_object(&self) -> bool {
        self.object.before.is_some() && self.object.after.is_some()
    }

    /// Returns true for an etcd member, and false for an API server.
    pub fn is_member(&self) -> bool {
        self.object.kind() != super::model::EXTERNAL_ETCD
    }

    /// Returns true if the plan leaves the member's files as they were imported.
    pub fn keeps_existing_config(&self) -> bool {
        let Some(object) = self.object.after.or(self.object.before) else { return false };
        KeepExistingConfig::of(object).keep_existing_config() == Some(true)
    }

    /// Returns the names of the CAs that a member trusts before and after the plan.
    pub fn ca_names(&self) -> CaNames {
        let names = |member: Option<&Value>| Inputs::of(member?).trusted_cas();
        CaNames {
            before: names(self.object.before).unwrap_or_default(),
            after: names(self.object.after).unwrap_or_default(),
        }
    }
}

/// Returns true if the refresh found an existing member without data, and no probe contradicts it.
fn has_lost_data(member: &ScheduledObject<'_>, probe: Option<&ProbeResult>) -> bool {
    let Some(before) = member.before else { return false };
    if matches!(Lifecycle::of(before).data(), None | Some(Data::Present)) {
        return false;
    }
    // The probe may find data that the refresh did not, as on a disk that is not mounted.
    matches!(probe, None | Some(ProbeResult::NoData))
}

/// Returns true if an object exists and is on this host.
pub(super) fn is_on(object: Option<&Value>, host: &Host) -> bool {
    let Some(object) = object else { return false };
    attrs::host(object).is_ok_and(|object_host| object_host == *host)
}

/// Returns true if a `pki_certificate` is an API server's client certificate.
pub(super) fn is_for_api_server(certificate: &Value) -> bool {
    attrs::text(certificate, "profile") == Some("apiserver-etcd-client")
}
