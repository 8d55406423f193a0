//! Real members reject a revoked certificate on both ports, and hosts log who changed them.

use crate::cluster::{combined_output, service_starts};
use crate::guides::{APPLY, PLAN};
use crate::lab::{self, HOSTS};
use crate::workspace::{VERSION, Workspace};

/// Counts the client and peer ports that answer a client with the certificate in a directory.
fn open_ports(workspace: &Workspace, client: &str) -> usize {
    let script = "import ssl, sys, urllib.request
tls = ssl.create_default_context(cafile='ca.crt')
tls.load_cert_chain('tls.crt', 'tls.key')
for url in (f'https://{host}:{port}/version' for host in sys.argv[1:] for port in (2379, 2380)):
    try: print(urllib.request.urlopen(url, context=tls).read())
    except OSError: pass";
    let mut python = lab::operator("python3");
    python.args(["-c", script]).args(HOSTS.map(|host| host.2)).env("no_proxy", "*");
    let output = python.current_dir(workspace.work().join(client)).output().unwrap();
    assert!(output.status.success(), "{}", combined_output(&output));
    combined_output(&output).matches("etcdserver").count()
}

/// A copy of a certificate and its key, such as a removed machine can keep.
pub struct KeptCertificate {
    /// The name and the PEM of each file that a client needs.
    files: [(&'static str, String); 3],
}

impl KeptCertificate {
    /// Copies `PATH.crt` and `PATH.key` from a host whose member runs under systemd.
    pub fn of(host: &str, path: &str) -> KeptCertificate {
        let read = |path: &str| lab::on(host, &format!("cat {path}"));
        let files = [
            ("ca.crt", read("/etc/etcd/ca.crt")),
            ("tls.crt", read(&format!("{path}.crt"))),
            ("tls.key", read(&format!("{path}.key"))),
        ];
        KeptCertificate { files }
    }

    /// Counts the client and peer ports of these members that accept the certificate.
    ///
    /// A peer port also compares a certificate's addresses with the source of the connection, so
    /// the requests come from `host`.
    pub fn open_ports_from(&self, host: &str, addresses: &[&str]) -> usize {
        let mut script = "cd $(mktemp -d)\n".to_owned();
        for (name, pem) in &self.files {
            script += &format!("cat > {name} <<'END'\n{pem}END\n");
        }
        for address in addresses {
            for port in [2379, 2380] {
                script += &format!(
                    "printf 'GET /version HTTP/1.0\\r\\n\\r\\n' | timeout 20 openssl s_client -quiet \
                     -CAfile ca.crt -cert tls.crt -key tls.key {address}:{port} || true\n"
                );
            }
        }
        script += r#"rm -r "$PWD""#;
        lab::on(host, &script).matches("etcdserver").count()
    }
}

/// Replaces the member on h3, and then reinstalls h2.
fn check_removal(workspace: &Workspace) {
    const MEMBER: &str = "/etc/etcd/member";
    let [(_, _, first), (_, _, second), (_, _, third)] = HOSTS;
    workspace.with_inputs("revoke_on_removal = true");
    workspace.run(&APPLY).expect_exit(0);
    let earlier = KeptCertificate::of("h3", MEMBER);
    let renew = r#"-replace=module.etcd.pki_certificate.member["infra2"]"#;
    workspace.run(&[&APPLY[..], &[renew]].concat()).expect_exit(0);
    let kept = [earlier, KeptCertificate::of("h3", MEMBER)];
    let ports = |members: &[&str]| kept.each_ref().map(|it| it.open_ports_from("h3", members));
    assert_eq!(ports(&[first, second]), [4, 4]);

    let starts = ["h1", "h2"].map(service_starts);
    let fourth = "10.77.0.14";
    workspace.edit("infra2", "infra3");
    workspace.edit(third, fourth);
    let output = workspace.run(&APPLY).expect_exit(0).out;
    assert!(output.contains("The old etcd certificates of infra2 are revoked"), "{output}");
    assert_eq!(ports(&[first, second, fourth]), [0, 0]);
    assert_eq!(["h1", "h2"].map(service_starts), starts);
    let listed = workspace.run(&["cert", "list"]).expect_exit(0).out;
    assert_eq!(listed.matches("revoked on infra0, infra1, infra3").count(), 2, "{listed}");
    workspace.run(&PLAN).expect_exit(0);

    let before = KeptCertificate::of("h2", MEMBER);
    lab::lab(&["reset", "h2"]);
    workspace.run(&APPLY).expect_exit(0);
    let members = [first, second, fourth];
    assert_eq!(before.open_ports_from("h2", &members), 0);
    assert_eq!(KeptCertificate::of("h2", MEMBER).open_ports_from("h2", &members), 6);
    assert_eq!(ports(&members), [0, 0]);
    assert_eq!(service_starts("h1"), starts[0]);
    workspace.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn replaced_machine_is_rejected_on_both_ports_without_a_restart() {
    for version in [VERSION, "3.4.23", "3.5.36", "3.7.4"] {
        if lab::is_wanted(version, version == VERSION) {
            lab::reset();
            check_removal(&Workspace::services(version));
        }
    }
}

/// Checks what etcd does with the CRL. With `rebuilds`, it also checks that new hosts get the CRL.
fn check_revocation(workspace: &Workspace, rebuilds: bool) {
    // Otherwise, the peer port would reject these certificates anyway.
    workspace.with_inputs("restrict_peers = false\nrevoked_serials = []");
    workspace.run(&APPLY).expect_exit(0);
    let clients = ["first", "second", "kept"];
    let [first, second, _] = clients.map(|name| {
        let out = workspace.run(&["cert", "issue", name]).expect_exit(0).out;
        out.lines().find_map(|line| line.strip_prefix("Serial:")).unwrap().trim().to_owned()
    });
    let ports = || clients.map(|client| open_ports(workspace, client));
    workspace.run(&["snapshot", "save", "before.db"]).expect_exit(0);
    let etcdutl = lab::etcdutl_flag();
    let restore = ["restore", "before.db", "-confirm=module.etcd", &etcdutl];
    assert_eq!(ports(), [6, 6, 6]);
    for (serial, expected) in [(&first, [0, 6, 6]), (&second, [0, 0, 6])] {
        workspace.edit("revoked_serials = [", &format!("revoked_serials = [{serial:?},"));
        let refused = workspace.run(&restore).expect_exit(1).err;
        assert!(refused.contains("`revoked_serials` has a change"), "{refused}");
        workspace.run(&APPLY).expect_exit(0);
        assert_eq!(ports(), expected);
    }

    for (host, ..) in HOSTS {
        lab::on(host, "find /etc -name revoked.crl -delete");
    }
    assert_eq!(ports(), [0, 0, 0]);
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(ports(), [0, 0, 6], "after a repair");

    if !rebuilds {
        return;
    }
    lab::lab(&["reset", "h3"]);
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(ports(), [0, 0, 6], "after a replacement");

    lab::reset();
    workspace.run(&restore).expect_exit(0);
    assert_eq!(ports(), [0, 0, 6], "after a restore");
    let history = workspace.run(&["history", "-json"]).expect_exit(0).out;
    let last: serde_json::Value = serde_json::from_str(history.lines().last().unwrap()).unwrap();
    assert!(last["operation"] == "restore" && last["exit_status"] == 0, "{history}");
    for (host, ..) in HOSTS {
        lab::on(host, &format!("journalctl -t quorate | grep {}", last["id"]));
    }

    workspace.edit(&format!("{second:?},{first:?},"), "");
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(ports(), [6, 6, 6]);
    workspace.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn revoked_certificate_is_rejected_after_a_replacement_and_a_restore() {
    for row in [VERSION, "3.4.23", "3.5.36", "3.7.4", "static pods"] {
        if lab::is_wanted(row, row == VERSION) {
            lab::reset();
            match row {
                VERSION => check_revocation(&Workspace::new(), true),
                "static pods" => check_revocation(&Workspace::static_pods(), true),
                version => check_revocation(&Workspace::services(version), false),
            }
        }
    }
}
