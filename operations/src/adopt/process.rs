//! Inspects the etcd process on a host: its flags, file locations and supervisor. Manifests, units
//! and configuration files may have changed since the process started.
//!
//! They are not enough in any case: manifests use container paths, and drop-ins override units.

use quorate_engine::world::{Host, Look, Query, Reply, WorldError};
use quorate_providers::etcd::runner::Flags;
use quorate_providers::etcd::spec::settings_file::SettingsFormat;
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::etcd::topology::member_host::kubeadm_certificates;
use quorate_providers::etcd_api::Credentials;
use quorate_providers::kube_formats::pod::flags_in;

use super::member::MANIFEST;
use super::mounts::Mounts;
use super::{file, text};

/// The supervisor that starts a member after a reboot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Supervisor {
    /// The kubelet, as a static pod.
    Kubelet,
    /// systemd, as the named unit.
    Unit(String),
    /// No known supervisor.
    Unknown,
}

/// A running etcd process.
#[derive(Debug)]
pub(crate) struct Process {
    pub executable: String,
    pub supervisor: Supervisor,
    /// Flags from the command line, environment or configuration file, with host paths.
    pub flags: Flags,
    mounts: Mounts,
    /// True if only root can have started the process. See [`is_started_by_root`].
    is_trusted: bool,
}

/// Returns the etcd process running on a host, if any, regardless of how it was started.
///
/// # Errors
/// Fails if the host is unreachable.
pub(crate) async fn running(look: &dyn Look, host: &Host) -> Result<Option<Process>, WorldError> {
    let found = look.ask(host, vec![Query::Executable { name: "etcd".to_owned() }]).await?;
    let Some(Reply::Processes(pids)) = found.first() else { return Ok(None) };
    if pids.is_empty() {
        return Ok(None);
    }
    let proc_files = |pid: &u32| FILES.map(|name| file(&format!("/proc/{pid}/{name}")));
    let files = [file("/proc/self/mountinfo")].into_iter().chain(pids.iter().flat_map(proc_files));
    let replies = look.ask(host, files.collect()).await?;
    let texts: Vec<String> =
        replies.iter().map(|reply| text(Some(reply)).unwrap_or_default()).collect();
    let Some((host_mounts, texts)) = texts.split_first() else { return Ok(None) };
    // Only the spelling of paths depends on the manifest, so it may be unreadable.
    let manifest = ask_one(look, host, file(MANIFEST)).await.ok();
    let manifest = text(manifest.as_ref()).unwrap_or_default();
    let (texts, _) = texts.as_chunks::<{ FILES.len() }>();
    let processes = texts.iter().filter_map(|texts| {
        let process = Process::read(&texts[0], &texts[1], &texts[2])?;
        let mounts =
            Mounts { own: texts[3].clone(), host: host_mounts.clone(), manifest: manifest.clone() };
        Some(process.with_mounts(mounts))
    });
    // Any user can name a process etcd, but only root can start a static pod or a system unit. A
    // second cluster on the same hosts (for Kubernetes events, say) uses non-default ports.
    let rank = |process: &Process| {
        (!process.is_trusted, !process.is_supervised(), !process.has_default_port())
    };
    let Some(mut process) = processes.min_by_key(rank) else { return Ok(None) };
    if let Some(path) = process.config_file() {
        let replies = look.ask(host, vec![file(&path)]).await?;
        process.read_config_file(&text(replies.first()).unwrap_or_default());
    }
    Ok(Some(process))
}

/// The files read from `/proc/<pid>`.
const FILES: [&str; 4] = ["cmdline", "environ", "cgroup", "mountinfo"];

impl Process {
    /// Parses `cmdline`, `environ` and `cgroup`. Returns `None` if the process is not etcd, runs in
    /// an unprivileged user's slice, where that user chooses the unit names, or is a workload.
    pub fn read(arguments: &str, environment: &str, cgroup: &str) -> Option<Process> {
        let mut arguments = arguments.split_terminator('\0');
        let executable = arguments.next()?.to_owned();
        let is_etcd = executable == "etcd" || executable.ends_with("/etcd");
        let variables = environment.split('\0').collect::<Vec<_>>().join("\n");
        let mut flags = SettingsFormat::Environment.read(&variables);
        flags.extend(flags_in(arguments));
        let supervisor = supervisor(cgroup);
        let mounts = Mounts::default();
        let mut paths = cgroup.lines().filter_map(|line| line.splitn(3, ':').nth(2));
        let is_trusted = paths.clone().any(is_started_by_root);
        let is_unprivileged = paths.any(|path| {
            let is_user = path.starts_with("/user.slice/user-");
            (is_user && !path.starts_with("/user.slice/user-0.")) || is_workload(path)
        });
        let process = Process { executable, supervisor, flags, mounts, is_trusted };
        (is_etcd && !is_unprivileged).then_some(process)
    }

    /// Returns true if the kubelet or a unit named after etcd runs the process.
    fn is_supervised(&self) -> bool {
        match &self.supervisor {
            Supervisor::Unit(unit) => unit.contains("etcd"),
            other => *other == Supervisor::Kubelet,
        }
    }

    /// Translates the paths in the flags to host paths.
    fn with_mounts(mut self, mounts: Mounts) -> Process {
        self.mounts = mounts;
        let flags = std::mem::take(&mut self.flags);
        self.flags = self.on_host(flags);
        self
    }

    /// Maps path flags to host paths, dropping those that exist only inside the container.
    fn on_host(&self, flags: Flags) -> Flags {
        let on_host = |(name, value): (String, String)| {
            let value = if value.starts_with('/') { self.mounts.on_host(&value)? } else { value };
            Some((name, value))
        };
        flags.into_iter().filter_map(on_host).collect()
    }

    pub fn flag(&self, name: &str) -> Option<&str> {
        self.flags.get(name).map(String::as_str)
    }

    /// Returns the value of `--peer-NAME` if it differs from that of `--NAME`.
    pub fn peer_flag(&self, name: &str) -> Option<&str> {
        self.flag(&format!("peer-{name}")).filter(|peer| Some(*peer) != self.flag(name))
    }

    /// Returns the `--config-file` path. If it is set, etcd ignores all other flags.
    pub fn config_file(&self) -> Option<String> {
        self.flags.get("config-file").cloned()
    }

    /// Replaces the flags with those in the configuration file.
    pub fn read_config_file(&mut self, text: &str) {
        let path = self.config_file();
        self.flags = self.on_host(SettingsFormat::Yaml.read(text));
        self.flags.extend(path.map(|path| ("config-file".to_owned(), path)));
    }

    /// Returns the first advertised client URL.
    pub fn client_url(&self) -> Option<&str> {
        self.flag("advertise-client-urls")?.split(',').next()
    }

    /// Returns true if the member serves clients over TLS and has a trusted CA.
    pub fn has_tls(&self) -> bool {
        let files = ["trusted-ca-file", "cert-file", "key-file"];
        let is_secure = self.client_url().is_some_and(|url| url.starts_with("https://"));
        is_secure && files.iter().all(|name| self.flag(name).is_some())
    }

    /// Returns true if the member advertises the default client port.
    pub fn has_default_port(&self) -> bool {
        self.flag("advertise-client-urls").is_some_and(|urls| urls.contains(":2379"))
    }

    /// Returns the client credentials: `healthcheck-client` for a pod, else the member's own. A
    /// peer certificate of the same CA is preferred, because it must allow client authentication.
    pub fn credentials(&self) -> Credentials {
        let shares_ca = self.flag("peer-trusted-ca-file") == self.flag("trusted-ca-file");
        let peer = |name| if shares_ca { self.peer_flag(name) } else { None };
        let file = |name| peer(name).or(self.flag(name)).unwrap_or_default().to_owned();
        let has_untrusted_ca = !self.is_trusted;
        match self.kubeadm_dir() {
            Some(dir) if self.supervisor == Supervisor::Kubelet => {
                Credentials { has_untrusted_ca, ..Credentials::healthcheck(dir) }
            }
            _ => Credentials {
                ca_file: file("trusted-ca-file"),
                cert_file: file("cert-file"),
                key_file: file("key-file"),
                has_untrusted_ca,
            },
        }
    }

    /// Returns the certificate directory if it follows kubeadm's layout.
    pub fn kubeadm_dir(&self) -> Option<&str> {
        self.flag("trusted-ca-file")?.strip_suffix("/etcd/ca.crt")
    }

    /// Returns the paths of the CA, server, peer and client certificates.
    pub fn certificates(&self) -> Vec<String> {
        let flags = ["trusted-ca-file", "cert-file", "peer-cert-file"];
        match self.kubeadm_dir() {
            Some(dir) if self.supervisor == Supervisor::Kubelet => kubeadm_certificates(dir),
            _ => {
                let paths = flags.iter().filter_map(|name| self.flag(name));
                paths.chain(self.peer_flag("trusted-ca-file")).map(str::to_owned).collect()
            }
        }
    }

    /// Returns the paths of the member's certificates and their keys.
    pub fn key_pairs(&self) -> Vec<[String; 2]> {
        let key = |path: &str| match self.supervisor {
            Supervisor::Kubelet => path.strip_suffix(".crt").map(|stem| format!("{stem}.key")),
            _ if self.flag("cert-file") == Some(path) => self.flags.get("key-file").cloned(),
            _ if self.flag("peer-cert-file") == Some(path) => {
                self.flags.get("peer-key-file").cloned()
            }
            _ => None,
        };
        let leaves = self.certificates().into_iter().skip(1);
        leaves.filter_map(|path| key(&path).map(|key| [path, key])).collect()
    }

    /// Returns the candidate CA key paths next to the CA certificate: `ca.key` and `ca-key.pem`.
    pub fn ca_key_candidates(&self) -> Vec<String> {
        let stem = self.flag("trusted-ca-file").and_then(|path| path.rsplit_once('.'));
        stem.map_or(Vec::new(), |(stem, _)| vec![format!("{stem}.key"), format!("{stem}-key.pem")])
    }
}

/// Returns true for the cgroup of `etcd.service` or of a pod. The match starts at the root of the
/// hierarchy, because the owner of a delegated cgroup chooses the names below it.
fn is_started_by_root(path: &str) -> bool {
    let mut names = path.split('/').skip(1);
    // With a `cgroupRoot`, the pods are below the kubelet's own cgroup.
    let first = names.find(|name| !["kubelet", "kubelet.slice"].contains(name));
    ["/system.slice/etcd.service", "/etcd.slice/etcd.service"].contains(&path)
        || matches!(first, Some("kubepods" | "kubepods.slice" | "kubelet-kubepods.slice"))
}

/// Returns true for the cgroup of a pod that was created through the API server, whose UID is a
/// UUID. The UID of a static pod is a hash without separators (Kubernetes: `applyDefaults` in
/// `pkg/kubelet/config/common.go`). The systemd cgroup driver writes the dashes as underscores.
fn is_workload(path: &str) -> bool {
    let is_uuid = |text: &str| {
        let groups =
            text.split(['-', '_']).take_while(|group| group.bytes().all(|b| b.is_ascii_hexdigit()));
        groups.map(str::len).take(4).eq([8, 4, 4, 4])
    };
    path.split("pod").skip(1).any(is_uuid)
}

/// Infers the supervisor from the process's cgroup path. Works with cgroup v1 and v2.
fn supervisor(cgroup: &str) -> Supervisor {
    if cgroup.contains("kubepods") {
        return Supervisor::Kubelet;
    }
    let last = cgroup.lines().filter_map(|line| line.rsplit('/').next());
    let mut units = last.filter(|name| name.ends_with(".service"));
    units.next().map_or(Supervisor::Unknown, |unit| Supervisor::Unit(unit.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_come_from_arguments_and_variables() {
        let arguments = "/usr/bin/etcd\0--name=a\0--data-dir\0/x\0--pre-vote\0";
        let environment = "PATH=/bin\0ETCD_CERT_FILE=/a.pem\0ETCD_NAME=b\0";
        let cgroup = "12:pids:/system.slice/etcd.service\n0::/system.slice/etcd.service\n";
        let process = Process::read(arguments, environment, cgroup).unwrap();
        let expected =
            [("cert-file", "/a.pem"), ("data-dir", "/x"), ("name", "a"), ("pre-vote", "true")];
        assert!(process.flags.iter().map(|(name, value)| (&**name, &**value)).eq(expected));
        assert_eq!(process.supervisor, Supervisor::Unit("etcd.service".to_owned()));
        for executable in ["/opt/kube/bin/etcd", "/opt/etcd/bin/etcd", "etcd"] {
            assert_eq!(
                Process::read(&format!("{executable}\0"), "", "").unwrap().executable,
                executable
            );
        }
        assert!(Process::read("journalctl\0-u\0etcd\0", "", "").is_none());
    }

    #[test]
    fn processes_in_user_slices_are_not_members() {
        let read = |path: &str| Process::read("/tmp/z/etcd\0", "", &format!("0::{path}\n"));
        for name in ["etcd.service", "kubepods", "x:/user.slice/user-0.slice/etcd.service"] {
            assert!(read(&format!("/user.slice/user-7.slice/user@7.service/{name}")).is_none());
        }
        assert!(!read("/system.slice/cron.service").unwrap().is_supervised());
        assert!(!read("/user.slice/user-0.slice/session-1.scope").unwrap().is_supervised());
        assert!(read("/system.slice/etcd.service").unwrap().is_supervised());
    }

    #[test]
    fn only_static_pods_are_members() {
        let read = |path: String| Process::read("etcd\0", "", &format!("0::{path}\n"));
        let paths = |uid: &str| {
            let slice = format!("kubepods-burstable-pod{}.slice", uid.replace('-', "_"));
            [format!("/kubepods/pod{uid}/1"), format!("/kubepods.slice/{slice}/crio-1.scope")]
        };
        for path in paths("0e9d2f6c-51a7-4c1b-9f3e-7b2a64d0c855") {
            assert!(read(path).is_none());
        }
        for path in paths("0e9d2f6c51a74c1b9f3e7b2a64d0c855") {
            assert!(!read(path).unwrap().credentials().has_untrusted_ca);
        }
    }

    #[test]
    fn process_that_any_user_can_start_gets_no_password() {
        let is_withheld = |path: &str| {
            let process = Process::read("etcd\0", "", &format!("0::{path}\n")).unwrap();
            process.credentials().has_untrusted_ca
        };
        for path in [
            "/",
            "/system.slice/cron.service",
            "/system.slice/etcd-exporter.service",
            "/system.slice/runner.service/kubepods/pod1",
            "/lxc.payload.c1/system.slice/etcd.service",
        ] {
            assert!(is_withheld(path), "{path}");
        }
        assert!(!is_withheld("/system.slice/etcd.service"));
        assert!(!is_withheld("/etcd.slice/etcd.service"), "the slice of Quorate's own unit");
    }

    #[test]
    fn infers_supervisor_from_cgroup() {
        for (cgroup, expected) in [
            (
                "0::/kubepods.slice/kubepods-burstable.slice/cri-containerd-1.scope\n",
                Supervisor::Kubelet,
            ),
            ("4:cpu:/kubepods/burstable/pod1/2\n", Supervisor::Kubelet),
            ("0::/user.slice/user-0.slice/session-1.scope\n", Supervisor::Unknown),
        ] {
            assert_eq!(supervisor(cgroup), expected, "{cgroup}");
        }
    }
}
