//! Adopts and manages clusters with an intermediate CA or a separate peer CA, which OpenSSL issued.

use std::fs;
use std::path::Path;
use std::process::Command;

use quorate_providers::tls::Certificate;

use crate::cluster::{Client, combined_output, host_fingerprints, read};
use crate::guides::{APPLY, PLAN};
use crate::lab;
use crate::traffic::Traffic;
use crate::workspace::Workspace;

const ADDRESSES: [&str; 4] = ["10.77.0.11", "10.77.0.12", "10.77.0.13", "10.77.0.14"];
const SERVER: &str = "/etc/etcd/server.crt";

/// Sets up a layout and imports it. `keys` names each key variable and its file.
fn adopt(layout: &str, keys: &[(&str, &str)]) -> (Workspace, Client) {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    let (workspace, pki) = (Workspace::empty(), tempfile::tempdir().unwrap());
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/pki-layout");
    let output = Command::new(script).arg(layout).arg(pki.path()).output().unwrap();
    assert!(output.status.success(), "{}", combined_output(&output));
    let paths = ["/etc/etcd/ca.crt", "/root/client.crt", "/root/client.key"];
    let client = Client::with("h1", paths.map(str::to_owned));
    client.wait_until_healthy();

    let before = host_fingerprints();
    let run = workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
    println!("{}{}", run.out, run.err);
    assert!(run.out.contains("to import, 0 to add, 0 to change, 0 to destroy."));
    assert!(run.err.contains("reconfigure and restart etcd_service.member"));
    assert!(run.err.contains("(reissued: sans changes)") && !run.err.contains("be preserved"));
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
    fs::remove_file(workspace.work().join("imports.hcl")).unwrap();
    let key = |file| fs::read_to_string(pki.path().join(file)).unwrap();
    let keys = keys.iter().map(|(name, file)| format!("{name} = <<EOT\n{}EOT\n", key(file)));
    fs::write(workspace.path().join("keys.hcl"), keys.collect::<String>()).unwrap();
    workspace.run(&[&APPLY[..], &["-var-file=../keys.hcl"]].concat()).expect_exit(0);
    assert_eq!(host_fingerprints(), before);
    (workspace, client)
}

fn check_adoption_reports_failed_plans() {
    let adopt = || Workspace::empty().run(&["adopt", "root@10.77.0.11"]);
    let dir = "/etc/systemd/system/etcd.service.d";
    let drop_in = r"printf '[Service]\nEnvironment=ETCD_LOG_LEVEL=debug\n'";
    lab::on("h1", &format!("mkdir {dir} && {drop_in} > {dir}/a.conf && systemctl daemon-reload"));
    let run = adopt().expect_exit(0);
    assert!(run.err.contains("cannot be fully managed yet"), "{}", run.err);
    assert!(run.err.contains("A drop-in overrides the member's unit"), "{}", run.err);
    lab::on("h1", &format!("rm -r {dir} && systemctl daemon-reload"));

    lab::on("h1", "mv /etc/etcd/peer1.key /root");
    let run = adopt().expect_exit(1);
    assert!(run.errors().contains("Adoption is incomplete"), "{}", run.err);
    assert!(!run.out.contains("successfully"), "{}", run.out);
    lab::on("h1", "mv /root/peer1.key /etc/etcd");
}

/// Renews certificates, switches to Quorate's configuration, and adds a member.
fn manage(workspace: &Workspace) {
    let files = || [SERVER, "/etc/etcd/peer1.crt"].map(|path| read("h1", path));
    let before = files();
    let renewed = ["member", "member_peer"]
        .map(|name| format!("-replace=module.etcd.pki_certificate.{name}[\"etcd1\"]"));
    workspace.run(&[&APPLY[..], &[&renewed[0], &renewed[1]]].concat()).expect_exit(0);
    assert!(files().iter().zip(&before).all(|(new, old)| new != old));
    assert_eq!(Certificate::from_pem(&files()[0]).unwrap().info().unwrap().subject, "CN=server");
    (1..=3).for_each(|n| workspace.edit(&format!("    \"etcd{n}\",\n"), ""));
    workspace.run(&APPLY).expect_exit(0);
    let last = "= \"10.77.0.13\"\n";
    workspace.edit(last, &format!("{last}    \"etcd4\" = \"10.77.0.14\"\n"));
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn cluster_with_a_constrained_intermediate_ca_is_adopted() {
    let (workspace, client) = adopt("intermediate", &[("ca_key", "issuing.key")]);
    // `Traffic` needs the JSON gateway, which needs a server certificate with `clientAuth`.
    manage(&workspace);
    client.assert_one_cluster(&ADDRESSES);
    let count = |path: &str| read("h4", path).matches("BEGIN CERTIFICATE").count();
    assert_eq!(["/etc/etcd/ca.crt", SERVER].map(count), [1, 2]);

    workspace.run(&["cert", "issue", "app"]).expect_exit(0);
    let mut etcdctl = lab::operator(lab::etcdctl());
    etcdctl.args(["--cacert=ca.crt", "--cert=tls.crt", "--key=tls.key", "put", "app", "yes"]);
    etcdctl.arg("--endpoints=https://10.77.0.14:2379").current_dir(workspace.work().join("app"));
    assert_eq!(combined_output(&etcdctl.output().unwrap()), "OK\n");

    // The temporary etcd listens on 127.0.0.1, which this CA cannot certify.
    for host in ["h2", "h3"] {
        lab::on(host, "systemctl stop etcd && rm -r /var/lib/etcd/member");
    }
    let (lost, etcdutl) = ("-exclude-survivor=etcd2,etcd3", lab::etcdutl_flag());
    workspace.run(&["restore", "-confirm=module.etcd", lost, &etcdutl]).expect_exit(0);
    assert!(client.keys("app").contains("app"));
}

#[test]
#[ignore = "needs the lab"]
fn cluster_with_a_separate_peer_ca_is_adopted() {
    let (workspace, client) =
        adopt("peer-ca", &[("ca_key", "ca.key"), ("peer_ca_key", "peer-ca.key")]);
    check_adoption_reports_failed_plans();
    let traffic = Traffic::begin(&client, &ADDRESSES[..3]);
    manage(&workspace);
    traffic.end(&client).assert_no_disruption();
    client.assert_one_cluster(&ADDRESSES);
}
