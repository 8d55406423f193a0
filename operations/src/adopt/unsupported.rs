//! Rejects clusters that the modules cannot describe. Importing them would succeed, but the first
//! restart with the module's settings would isolate a member or start it without its data.

use quorate_engine::diag::Diagnostic;
use quorate_providers::advice::Advice;
use quorate_providers::etcd::runner::sandbox::written_paths;
use quorate_providers::etcd::spec::lint;
use quorate_providers::etcd_api::ListedMember;
use quorate_providers::tls::bundle;
use quorate_transport::path::parent;

use super::member::MANIFEST;
use super::process::{Process, Supervisor};
use super::{RunningMember, refused};

const UNSUPPORTED: &str = "Quorate does not support this configuration, so do not adopt the cluster. For the \
     requirements, see docs/adopt.md, \"Supported clusters\".";

/// Rejects a member that a module cannot manage. `listed` is its entry in the member list.
pub(super) fn check_member(
    process: &Process,
    listed: &ListedMember,
    reached_at: &str,
) -> Result<(), Box<Diagnostic>> {
    let url = listed.peer_url();
    let Some(why) = unsupported_reason(process, url) else { return Ok(()) };
    let advertised =
        process.flag("initial-advertise-peer-urls").and_then(|urls| urls.split(',').next());
    // Restoring a snapshot without flags leaves the peer URL at http://localhost:2380.
    let advertised = advertised.filter(|advertised| {
        let is_supported = unsupported_reason(process, advertised).is_none();
        *advertised != url && is_supported && is_shell_safe(advertised)
    });
    Err(match advertised {
        Some(advertised) => {
            let detail = format!(
                "The member on {reached_at} has the peer URL {url} in the member list, but is \
                 configured to advertise {advertised}."
            );
            let advice =
                Advice::PeerUrlMismatch(listed.id.to_string(), advertised.to_owned()).help();
            refused("Peer URL mismatch", detail, advice)
        }
        None => unsupported(reached_at, &why),
    })
}

/// Returns why a module cannot manage the member at `peer_url`, if there is a reason.
fn unsupported_reason(process: &Process, peer_url: &str) -> Option<String> {
    let flag = |name: &str| process.flag(name).unwrap_or_default();
    let differs = |a: &str, b: &str| flag(a) != flag(b);
    let is_pod = process.supervisor == Supervisor::Kubelet;
    let has_peer_certificate = differs("cert-file", "peer-cert-file");
    let can_have_peer_ca =
        !is_pod && has_peer_certificate && !flag("peer-trusted-ca-file").is_empty();
    Some(if !peer_url.starts_with("https://") {
        format!("serves peers without TLS, at {peer_url}")
    } else if flag("peer-cert-file").is_empty() {
        "has no --peer-cert-file, so peers do not authenticate with CA-issued certificates".into()
    } else if differs("trusted-ca-file", "peer-trusted-ca-file") && !can_have_peer_ca {
        "has a --peer-trusted-ca-file that is missing or is not --trusted-ca-file. A separate peer \
         CA requires systemd and a separate peer certificate"
            .into()
    } else if !flag("data-dir").starts_with('/') {
        "has no data directory on its host: --data-dir is missing, relative, or inside its \
         container"
            .into()
    } else if !is_shell_safe(flag("trusted-ca-file")) {
        format!("has unsupported characters in --trusted-ca-file: {:?}", flag("trusted-ca-file"))
    } else if is_pod && process.kubeadm_dir().is_none() {
        format!(
            "is a static pod whose CA file is {} instead of kubeadm's etcd/ca.crt",
            flag("trusted-ca-file")
        )
    } else if !is_pod && has_peer_certificate != differs("key-file", "peer-key-file") {
        "shares only the certificate or only the key between clients and peers".into()
    } else {
        return None;
    })
}

/// Returns true if a path or URL is safe in the shell commands that users copy from our messages.
fn is_shell_safe(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+@:[]".contains(c))
}

pub(super) fn unsupported(reached_at: &str, why: &str) -> Box<Diagnostic> {
    let detail = format!("The member on {reached_at} {why}.");
    refused("Cannot adopt member", detail, UNSUPPORTED)
}

/// The label and getter of a cluster-wide setting. All members must agree on its value.
type Shared = (&'static str, fn(&RunningMember) -> Option<String>);

const SHARED: [Shared; 10] = [
    ("ports", |member| Some(format!("{} and {}", member.ports.client, member.ports.peer))),
    // Root prepares these paths for the service user, who can falsify the flags of its process.
    ("WAL, log or socket paths", |member| {
        if member.is_pod() {
            return Some(String::new());
        }
        let flags = member.process.flags.iter().map(|(name, value)| (&**name, &**value));
        Some(written_paths(flags).collect::<Vec<_>>().join(", "))
    }),
    ("data directories", |member| member.process.flag("data-dir").map(str::to_owned)),
    ("images", RunningMember::image),
    ("certificate directories", |member| {
        if member.is_pod() {
            return member.process.kubeadm_dir().map(str::to_owned);
        }
        let dirs = ["cert-file", "key-file"].map(|flag| member.process.flag(flag).map(parent));
        Some(dirs.map(Option::unwrap_or_default).join(", "))
    }),
    ("peer certificate directories or CA files", |member| {
        let dirs = ["cert-file", "key-file"].map(|flag| member.process.peer_flag(flag).map(parent));
        let paths = dirs.into_iter().chain([member.process.peer_flag("trusted-ca-file")]);
        Some(paths.flatten().collect::<Vec<_>>().join(", "))
    }),
    ("intermediate CAs (SHA-256)", |member| {
        let chains = ["", "peer-"].map(|prefix| bundle::digest(&member.authority(prefix).chain));
        Some(chains.map(|digest| digest.unwrap_or("none".to_owned())).join(", "))
    }),
    ("binaries", |member| {
        if member.is_pod() {
            return None;
        }
        Some(format!("{} {}", member.process.executable, member.version))
    }),
    ("users", |member| Some(member.user().to_owned())),
    ("settings files", |member| if member.is_pod() { None } else { member.settings_file() }),
];

/// Rejects members that a single module cannot describe together.
pub(super) fn check_all(members: &[RunningMember]) -> Result<(), Box<Diagnostic>> {
    let names: Vec<&str> = members.iter().map(|member| &*member.name).collect();
    if let Some(finding) = lint::member_names(&names).into_iter().next() {
        return Err(refused(finding.summary, finding.detail, Advice::UnsupportedName.help()));
    }
    let no_manifest = |member: &&RunningMember| member.is_pod() && member.text(MANIFEST).is_none();
    if let Some(member) = members.iter().find(no_manifest) {
        let why = format!("is a static pod whose manifest is not {MANIFEST}");
        return Err(unsupported(&member.reached_at, &why));
    }
    // A process chooses its own command line, but only root can edit the unit.
    let is_forged = |member: &&RunningMember| {
        let start = member.unit_setting("ExecStart").unwrap_or_default();
        let mut words = start.split([' ', '"', '\'']).map(|word| word.trim_start_matches('-'));
        !member.is_pod() && !words.any(|word| word == member.process.executable)
    };
    if let Some(member) = members.iter().find(is_forged) {
        let why = format!("runs {:?}, which is not in its ExecStart", member.process.executable);
        return Err(unsupported(&member.reached_at, &why));
    }
    for (what, value) in SHARED {
        if let Some(rows) = different(members, value) {
            let detail = format!("The members use different {what}:{rows}");
            let help = "The module has one setting for all members. Find out why they differ, make \
                        them the same one member at a time, and try again.";
            return Err(refused("Cannot adopt the members together", detail, help));
        }
    }
    let differs = |flag: &&str| {
        different(members, |member| bundle::digest(member.text(member.process.flag(flag)?)?))
            .is_some()
    };
    if let Some(flag) = ["trusted-ca-file", "peer-trusted-ca-file"].into_iter().find(differs) {
        let paths = |member: &RunningMember| member.process.flag(flag).map(str::to_owned);
        let detail = format!("The trusted CA files differ between hosts:{}", rows(members, paths));
        let help = "If a CA rotation is in progress, finish it first: put all of these \
                    certificates in the file on every host, then restart the members one at a \
                    time.";
        return Err(refused("Members trust different CAs", detail, help));
    }
    Ok(())
}

fn different(
    members: &[RunningMember],
    value: impl Fn(&RunningMember) -> Option<String>,
) -> Option<String> {
    let first = members.first().map(&value);
    let differ = members.iter().any(|member| Some(value(member)) != first);
    differ.then(|| rows(members, value))
}

fn rows(members: &[RunningMember], value: impl Fn(&RunningMember) -> Option<String>) -> String {
    let row = |member: &RunningMember| {
        format!("\n  {}: {}", member.reached_at, value(member).unwrap_or_default())
    };
    members.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adopt::findings::tests::member;

    const CA: &str = include_str!("../../../providers/tests/x509/fixtures/kubeadm-1.20.2/ca.crt");
    const OTHER: &str =
        include_str!("../../../providers/tests/x509/fixtures/kubeadm-1.20.2/peer.crt");
    const GROUP: &str = "0::/system.slice/etcd.service";
    const GOOD: &str = "/usr/bin/etcd\0--advertise-client-urls=https://10.0.0.6:2379\0--data-dir=/var/lib/etcd\0\
                        --trusted-ca-file=/pki/ca.pem\0--peer-trusted-ca-file=/pki/ca.pem\0--cert-file=/pki/a.pem\0\
                        --peer-cert-file=/pki/a.pem\0--key-file=/pki/a-key.pem\0--peer-key-file=/pki/a-key.pem\0";

    #[test]
    fn rejects_members_that_a_module_cannot_manage() {
        let of = |more: &str, group: &str, peer_url: &str| {
            let process = Process::read(&format!("{GOOD}{more}\0"), "", group).unwrap();
            unsupported_reason(&process, peer_url).unwrap_or_default()
        };
        let url = "https://10.0.0.6:2380";
        let pod = "0::/kubepods/1";
        assert_eq!(of("--pre-vote", GROUP, url), "");
        assert_eq!(
            of(
                "--trusted-ca-file=/pki/etcd/ca.crt\0--peer-trusted-ca-file=/pki/etcd/ca.crt\0--peer-cert-file=/b",
                pod,
                url
            ),
            ""
        );
        for (more, group, url, why) in [
            ("--pre-vote", GROUP, "http://10.0.0.6:2380", "without TLS"),
            ("--peer-cert-file=\0--peer-auto-tls", GROUP, url, "no --peer-cert-file"),
            (
                "--peer-trusted-ca-file=/pki/b.pem",
                GROUP,
                url,
                "requires systemd and a separate peer certificate",
            ),
            ("--peer-cert-file=/pki/b.pem", GROUP, url, "only the certificate or only the key"),
            ("--data-dir=default.etcd", GROUP, url, "no data directory on its host"),
            (
                "--trusted-ca-file=/$(id)\0--peer-trusted-ca-file=/$(id)",
                GROUP,
                url,
                "unsupported characters",
            ),
            ("--pre-vote", pod, url, "instead of kubeadm's"),
        ] {
            assert!(of(more, group, url).contains(why), "{more}: {}", of(more, group, url));
        }
    }

    /// One command fixes a member that was restored without flags; no restart is needed.
    #[test]
    fn peer_url_mismatch_suggests_member_update() {
        let advertised = "--initial-advertise-peer-urls=https://10.0.0.6:2380";
        let process = Process::read(&format!("{GOOD}{advertised}\0"), "", GROUP).unwrap();
        let listed = |url: &str| ListedMember {
            id: "8e9e05c52164694d".into(),
            name: "default".to_owned(),
            peer_urls: vec![url.to_owned()],
            client_urls: Vec::new(),
            is_learner: false,
        };
        assert_eq!(check_member(&process, &listed("https://10.0.0.6:2380"), "h1"), Ok(()));
        let refusal = check_member(&process, &listed("http://localhost:2380"), "h1").unwrap_err();
        let command = "etcdctl member update 8e9e05c52164694d --peer-urls=https://10.0.0.6:2380";
        assert!(refusal.help.as_ref().unwrap().plain().contains(command), "{refusal:?}");

        let hostile = "--initial-advertise-peer-urls=https://$(reboot):2380";
        let process = Process::read(&format!("{GOOD}{hostile}\0"), "", GROUP).unwrap();
        let refusal = check_member(&process, &listed("http://localhost:2380"), "h1").unwrap_err();
        assert!(!refusal.help.as_ref().unwrap().plain().contains("reboot"), "{refusal:?}");
    }

    const UNIT: &str = "[Service]\nEnvironmentFile=/etc/etcd.env\nExecStart=/usr/bin/etcd $ARGS\n";

    fn service(name: &str, ca: &str, unit: &str) -> RunningMember {
        let mut member = member("3.5.36", "enabled", &[("/pki/ca.pem", ca), ("/unit", unit)]);
        member.unit.as_mut().unwrap().files = vec!["/unit".to_owned()];
        RunningMember { name: name.to_owned(), ..member }
    }

    #[test]
    fn rejects_invalid_member_names_and_differing_cas() {
        let check = |name: &str, ca: &str| {
            let members = [service("etcd1", CA, UNIT), service(name, ca, UNIT)];
            check_all(&members).map_err(|refusal| refusal.summary)
        };
        assert_eq!(check("etcd2", &format!("# the same\n{CA}")), Ok(()));
        assert_eq!(check("etcd2", OTHER), Err("Members trust different CAs"));
        assert_eq!(check("Etcd_2", CA), Err("Invalid member name"));
    }

    #[test]
    fn no_single_process_chooses_a_path_that_root_prepares() {
        for (flag, value) in [
            ("wal-dir", "/etc/cron.d"),
            ("log-outputs", "stderr,/etc/systemd/system/ssh.service.d/log"),
            ("listen-metrics-urls", "unix:///root/.ssh/socket"),
            ("cert-file", "/etc/profile.d/m.sh"),
            ("key-file", "/etc/ssl/private/web.key"),
            ("peer-key-file", "/etc/ssl/private/web.key"),
            ("peer-trusted-ca-file", "/etc/shadow"),
        ] {
            let mut members = [service("etcd1", CA, UNIT), service("etcd2", CA, UNIT)];
            members[0].process.flags.insert(flag.to_owned(), value.to_owned());
            assert!(check_all(&members).unwrap_err().detail.contains("use different"), "{flag}");
            members[1].process.flags.insert(flag.to_owned(), value.to_owned());
            assert_eq!(check_all(&members), Ok(()));
        }
    }

    #[test]
    fn no_single_host_decides_a_shared_input() {
        let check = |unit: &str, executable: &str| {
            let mut first = service("etcd1", CA, unit);
            first.process.executable = executable.to_owned();
            check_all(&[first, service("etcd2", CA, UNIT)]).unwrap_err().detail
        };
        for (unit, executable, expected) in [
            (format!("{UNIT}User=mallory\n"), "/usr/bin/etcd", "different users"),
            (UNIT.replace("etcd.env", "shadow"), "/usr/bin/etcd", "different settings files"),
            (UNIT.replace("/usr/bin", "/tmp/z"), "/tmp/z/etcd", "different binaries"),
            (UNIT.to_owned(), "/tmp/z/etcd", "not in its ExecStart"),
        ] {
            assert!(check(&unit, executable).contains(expected), "{}", check(&unit, executable));
        }
    }
}
