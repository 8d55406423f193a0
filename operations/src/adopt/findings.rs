//! Warnings about a running cluster's configuration. Member health is checked elsewhere.

use std::collections::BTreeMap;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_providers::etcd::runner::systemd::DROP_IN_HELP;
use quorate_providers::etcd::spec::flags::EtcdImage;
use quorate_providers::etcd::spec::lint;
use quorate_providers::etcd::spec::listeners::{self, Listener};
use quorate_providers::etcd::topology::kubespray;
use quorate_providers::kube_formats::pod::ParsedPod;
use quorate_providers::kube_formats::version::KubernetesVersion;
use quorate_providers::pki::RenewalWindow;
use quorate_providers::tls::Certificate;
use time::Duration;

use super::member::{MANIFEST, SNAPSHOTS};
use super::{AdoptedControlPlane, RunningCluster, RunningMember, UNIT};

impl RunningCluster {
    /// Returns the host and path of each CA key stored next to its certificate.
    pub fn ca_key_paths(&self) -> Vec<(&str, String)> {
        let keys = |member: &'_ RunningMember| member.ca_key_paths().into_iter();
        let members = self.members.iter();
        members.flat_map(|member| keys(member).map(|path| (&*member.reached_at, path))).collect()
    }

    /// Returns the warnings to show before the cluster is changed. `now` is a Unix timestamp.
    pub fn findings(&self, now: i64) -> Vec<Diagnostic> {
        let warnings = [
            self.copied_keys(),
            self.exposed_ca_key(),
            self.expiring_certificates(now),
            self.not_enabled(),
            self.overridden(),
            self.unpreserved_settings(),
            self.no_snapshot_timer(),
            self.unconfirmed_paths(),
            self.owned_by_kubespray(),
        ];
        let open_listeners = self.members.iter().filter_map(|member| {
            listeners::warning(&member.name, &Listener::all(&member.process.flags))
        });
        let of_control_plane = self.control_plane.iter().flat_map(AdoptedControlPlane::findings);
        let of_etcd = warnings.into_iter().flatten().chain(self.unsafe_releases());
        of_etcd.chain(open_listeners).chain(of_control_plane).collect()
    }

    fn list(&self, rows: impl Fn(&RunningMember) -> Vec<String>) -> Option<String> {
        let rows = self.members.iter().flat_map(|member| {
            rows(member).into_iter().map(|row| format!("\n  {}: {row}", member.reached_at))
        });
        Some(rows.collect::<String>()).filter(|rows| !rows.is_empty())
    }

    pub(super) fn is_owned_by_kubespray(&self) -> bool {
        let has_its_unit = |member: &RunningMember| {
            let paths = member.unit.iter().flat_map(|unit| &unit.files);
            paths.filter_map(|path| member.text(path)).any(kubespray::has_written)
        };
        self.members.iter().any(has_its_unit)
    }

    fn owned_by_kubespray(&self) -> Option<Diagnostic> {
        if !self.is_owned_by_kubespray() {
            return None;
        }
        let detail = "Its next run would put back its own unit, settings and binary. After an \
                      upgrade by Quorate, etcd would then stay down. Quorate leaves Kubespray's \
                      control plane alone.";
        let warning = Diagnostic::warning("Kubespray manages this cluster", detail);
        Some(warning.help(kubespray::KEEP_AWAY))
    }

    /// Warns about stray key copies, which kubeadm's external etcd guide leaves on the first host.
    fn copied_keys(&self) -> Option<Diagnostic> {
        let rows = self.list(|member| {
            let paths = member.files.keys().filter(|path| path.starts_with("/tmp/"));
            paths.cloned().collect()
        })?;
        let detail = format!(
            "Copies of members' private keys remain in /tmp, where they were generated:{rows}"
        );
        let help = "The members do not use these copies. Once each host has its own keys, delete \
                    the directories, such as /tmp/10.0.0.7.";
        Some(Diagnostic::warning("Leftover private keys of other hosts", detail).help(help))
    }

    fn exposed_ca_key(&self) -> Option<Diagnostic> {
        let rows = self.list(RunningMember::ca_key_paths)?;
        let detail = format!(
            "Anyone who can read the CA key can issue certificates that the members accept:{rows}"
        );
        let help = "Once you provide the key, Quorate stores it encrypted in the state and does \
                    not need it on any host. kubeadm needs it on control plane nodes with stacked \
                    etcd.";
        Some(Diagnostic::warning("CA key is stored on hosts", detail).help(help))
    }

    fn expiring_certificates(&self, now: i64) -> Option<Diagnostic> {
        let rows = self.list(|member| {
            let files = member.process.certificates();
            files
                .into_iter()
                .filter_map(|path| expiry_notice(&path, member.text(&path)?, now))
                .collect()
        })?;
        let detail =
            format!("Connections that use these certificates fail once they expire:{rows}");
        let help = "Quorate renews member certificates if it has the CA key. An expiring CA must \
                    be rotated: see docs/certificates.md.";
        Some(Diagnostic::warning("Certificates expire soon", detail).help(help))
    }

    fn not_enabled(&self) -> Option<Diagnostic> {
        let rows = self.list(|member| {
            let unit = member.unit.iter().filter(|unit| unit.enabled != "enabled");
            unit.map(|unit| format!("{UNIT} is {}", unit.enabled)).collect()
        })?;
        let detail = format!("These members will not start after a reboot:{rows}");
        let help = format!(
            "Run `systemctl enable {UNIT}` on each of these hosts. This does not start or stop \
             anything."
        );
        Some(Diagnostic::warning("Members do not start at boot", detail).help(help))
    }

    /// Lists the settings that a member loses when it is removed from `keep_existing_config`.
    fn unpreserved_settings(&self) -> Option<Diagnostic> {
        let rows = self.list(|member| {
            let pod = if member.is_pod() { member.text(MANIFEST) } else { None };
            let pod = pod.and_then(|text| ParsedPod::parse(text).ok());
            let urls = member.process.flag("advertise-client-urls").unwrap_or_default();
            let urls = urls.split(',').skip(1).map(|url| format!("the client URL {url}"));
            let unit =
                member.own_unit_settings().into_iter().filter(|setting| !self.preserves(setting));
            let unit = unit.map(|((input, name), _)| format!("{name}, unless you set `{input}`"));
            pod.iter().flat_map(ParsedPod::extras).chain(urls).chain(unit).collect()
        })?;
        let detail = format!("The module cannot preserve these member settings:{rows}");
        let help = if self.is_stacked() {
            "The members lose these settings in their conversion to systemd. `unit_settings` and \
             `extra_envs` can replace some."
        } else {
            "A member loses these settings only when you remove it from keep_existing_config. \
             Leave it there for as long as you need them."
        };
        Some(Diagnostic::warning("Some settings cannot be preserved", detail).help(help))
    }

    fn overridden(&self) -> Option<Diagnostic> {
        let rows = self
            .list(|member| member.unit.iter().flat_map(|unit| unit.overrides.clone()).collect())?;
        let detail = format!(
            "These drop-ins change what {UNIT} runs. They would also override Quorate's unit, \
             which is not allowed:{rows}"
        );
        let help = format!("Before you remove a member from keep_existing_config: {DROP_IN_HELP}");
        Some(Diagnostic::warning("Member units have drop-ins", detail).help(help))
    }

    /// With several members, all must agree on these paths.
    fn unconfirmed_paths(&self) -> Option<Diagnostic> {
        let [member] = &self.members[..] else { return None };
        let rows = self.list(|member| {
            let paths = member.process.flags.iter().filter(|(_, value)| value.starts_with('/'));
            paths.map(|(name, path)| format!("--{name}={path}")).collect()
        })?;
        let detail = format!(
            "Only the member's process reports these paths, and the user {} can falsify them:{rows}",
            member.user()
        );
        let help = "Check them against the unit before you apply. An apply gives the data and WAL \
                    directories, the certificate and the key to that user.";
        let warning = Diagnostic::warning("Paths are not confirmed", detail).help(help);
        (!member.is_pod() && member.user() != "root").then_some(warning)
    }

    fn no_snapshot_timer(&self) -> Option<Diagnostic> {
        if self.members.iter().any(|member| member.files.contains_key(SNAPSHOTS)) {
            return None;
        }
        let detail = "This cluster has no Quorate snapshot timer. Without a snapshot, it cannot \
                      be recovered if a majority of members lose their data.";
        let help = help!(
            "After adopting the cluster, run `{}` to save a snapshot, and set `snapshots` in the \
             module to schedule them.",
            Quorate::SnapshotSave
        );
        Some(Diagnostic::warning("No scheduled snapshots found", detail).help(help))
    }

    /// Warns once for each running etcd release that can lose or corrupt data.
    fn unsafe_releases(&self) -> Vec<Diagnostic> {
        let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for member in &self.members {
            hosts.entry(&member.version).or_default().push(&member.name);
        }
        let findings = hosts.into_iter().flat_map(|(version, names)| {
            let image = EtcdImage { repository: String::new(), tag: version.to_owned() };
            let names = names.join(", ");
            lint::image(KubernetesVersion::OLDEST, &image).into_iter().map(move |finding| {
                let detail = format!("{} Affected members: {names}.", finding.detail);
                Diagnostic::warning(finding.summary, detail)
                    .help("After adopting the cluster, upgrade etcd with plan and apply.")
            })
        });
        findings.collect()
    }
}

fn expiry_notice(path: &str, text: &str, now: i64) -> Option<String> {
    let info = Certificate::from_pem(text).ok()?.info().ok()?;
    let left = info.not_after.unix_timestamp() - now;
    let window = RenewalWindow::of_lifetime(info.not_after - info.not_before);
    if !window.is_due(Duration::seconds(left)) {
        return None;
    }
    Some(match left {
        ..0 => format!("{path} has expired"),
        _ => format!("{path} expires in {} days", left / 86_400),
    })
}

#[cfg(test)]
pub(super) mod tests {
    use quorate_engine::world::UnitReply;

    use super::*;
    use crate::adopt::process::Process;
    use quorate_providers::modules::Runner;

    const PEER: &str =
        include_str!("../../../providers/tests/x509/fixtures/kubeadm-1.20.2/peer.crt");

    pub(in super::super) fn member(
        version: &str,
        enabled: &str,
        files: &[(&str, &str)],
    ) -> RunningMember {
        let arguments =
            "/usr/bin/etcd\0--trusted-ca-file=/pki/ca.pem\0--peer-cert-file=/pki/peer.pem\0";
        let unit = UnitReply {
            active: "active".to_owned(),
            enabled: enabled.to_owned(),
            needs_reload: false,
            files: Vec::new(),
            overrides: Vec::new(),
        };
        RunningMember {
            name: "etcd1".to_owned(),
            address: "10.0.0.6".parse().unwrap(),
            network: Default::default(),
            ports: Default::default(),
            is_learner: false,
            reached_at: "10.0.0.6".to_owned(),
            process: Process::read(arguments, "", "0::/system.slice/etcd.service").unwrap(),
            version: version.to_owned(),
            kubelet: None,
            packages: Vec::new(),
            sans: ["etcd1", "10.0.0.6", "localhost"].map(str::to_owned).into(),
            unit: Some(unit),
            files: files
                .iter()
                .map(|(path, text)| ((*path).to_owned(), (*text).to_owned()))
                .collect(),
        }
    }

    /// Clients may be using any of a member's client URLs.
    #[test]
    fn warns_about_settings_the_module_cannot_preserve() {
        let mut second = member("3.5.36", "enabled", &[]);
        let arguments =
            "etcd\0--advertise-client-urls=https://10.0.0.6:2379,https://10.0.0.6:4001\0";
        second.process = Process::read(arguments, "", "0::/system.slice/etcd.service").unwrap();
        let cluster = RunningCluster {
            runner: Runner::Systemd,
            id: "1".to_owned(),
            members: vec![second],
            control_plane: None,
        };
        let warning = cluster.unpreserved_settings().unwrap();
        assert!(
            warning.detail.ends_with("10.0.0.6: the client URL https://10.0.0.6:4001"),
            "{warning:?}"
        );
    }

    #[test]
    fn reports_each_configuration_warning() {
        let info = Certificate::from_pem(PEER).unwrap().info().unwrap();
        let end = info.not_after.unix_timestamp();
        let year = end - info.not_before.unix_timestamp();
        let summaries = |mut member: RunningMember, now: i64| -> Vec<&'static str> {
            let mutual_tls = [
                ("listen-client-urls", "https://10.0.0.6:2379"),
                ("listen-peer-urls", "https://10.0.0.6:2380"),
                ("cert-file", "/pki/server.pem"),
                ("peer-trusted-ca-file", "/pki/ca.pem"),
            ];
            member
                .process
                .flags
                .extend(mutual_tls.map(|(name, value)| (name.into(), value.into())));
            let cluster = RunningCluster {
                runner: Runner::Systemd,
                id: "1".to_owned(),
                members: vec![member],
                control_plane: None,
            };
            cluster.findings(now).iter().map(|finding| finding.summary).collect()
        };
        let good = [("/pki/peer.pem", PEER), (SNAPSHOTS, "")];
        assert_eq!(summaries(member("3.5.36", "enabled", &good), end - year / 2), [""; 0]);
        let bad = [
            ("/pki/peer.pem", PEER),
            ("/pki/ca-key.pem", ""),
            ("/tmp/10.0.0.7/pki/etcd/peer.key", ""),
        ];
        assert_eq!(
            summaries(member("3.5.1", "disabled", &bad), end - year / 5),
            [
                "Leftover private keys of other hosts",
                "CA key is stored on hosts",
                "Certificates expire soon",
                "Members do not start at boot",
                "No scheduled snapshots found",
                "etcd version can corrupt data",
            ]
        );
    }
}
