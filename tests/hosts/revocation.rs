//! Real members reject a revoked certificate on both ports, and hosts log who changed them.

use crate::cluster::combined_output;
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
