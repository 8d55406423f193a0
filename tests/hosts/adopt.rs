//! Adopts clusters that were set up by hand or by other tools, without changing their hosts. Then
//! renews certificates, switches to Quorate's configuration, upgrades and scales up under write
//! load.

use std::path::Path;
use std::process::Command;

use crate::cluster::{Client, host_fingerprints};
use crate::firewall::check_static_pod_firewall;
use crate::guides::{APPLY, PLAN};
use crate::lab;
use crate::offline::assert_same_offline;
use crate::traffic::Traffic;
use crate::workspace::{Workspace, release};

const ADDRESSES: [&str; 4] = ["10.77.0.11", "10.77.0.12", "10.77.0.13", "10.77.0.14"];

/// A cluster layout created without Quorate.
struct Layout {
    name: &'static str,
    /// The script that sets up the cluster on the first three hosts.
    script: [&'static str; 2],
    members: [&'static str; 3],
    /// The CA, a certificate and its key on the first host, and the key of the CA.
    pki: [&'static str; 4],
    /// A certificate that is renewed.
    certificate: &'static str,
    /// Configuration edits that upgrade etcd. `RELEASE` stands for the inputs of etcd 3.5.36.
    upgrade: &'static [(&'static str, &'static str)],
}

const KUBEADM: [&str; 4] = [
    "/etc/kubernetes/pki/etcd/ca.crt",
    "/etc/kubernetes/pki/etcd/healthcheck-client.crt",
    "/etc/kubernetes/pki/etcd/healthcheck-client.key",
    "/etc/kubernetes/pki/etcd/ca.key",
];

const LAYOUTS: [Layout; 3] = [
    Layout {
        name: "kubeadm external etcd guide",
        script: ["guide", "--mux"],
        members: ["infra0", "infra1", "infra2"],
        pki: KUBEADM,
        certificate: "peer",
        upgrade: &[("etcd:3.6.5-0", "etcd:3.6.17-0")],
    },
    Layout {
        name: "kubespray",
        script: ["layout", "kubespray"],
        members: ["etcd1", "etcd2", "etcd3"],
        pki: [
            "/etc/ssl/etcd/ssl/ca.pem",
            "/etc/ssl/etcd/ssl/member-node1.pem",
            "/etc/ssl/etcd/ssl/member-node1-key.pem",
            "/etc/ssl/etcd/ssl/ca-key.pem",
        ],
        certificate: "member",
        upgrade: &[
            // The unmanaged binaries stay in /usr/local/bin, so the release's tools go elsewhere.
            ("\"/usr/local/bin\"", "\"/usr/local/sbin\""),
            ("  binary_version ", "  RELEASE\n  # binary_version "),
        ],
    },
    Layout {
        name: "kubeadm stacked etcd",
        script: ["layout", "stacked"],
        members: ["h1", "h2", "h3"],
        pki: KUBEADM,
        certificate: "peer",
        upgrade: &[
            ("etcd:3.6.5-0", "etcd:3.6.17-0"),
            // The fourth host is a worker of the same Kubernetes.
            ("  control_planes = {", "  manage_kubelet = false\n  control_planes = {"),
        ],
    },
];

impl Layout {
    fn make(&self) {
        let [script, argument] = self.script;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab").join(script);
        let output = Command::new(script).arg(argument).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

fn check_adoption(layout: &Layout) {
    let workspace = Workspace::empty();
    let [ca, certificate, key, ca_key] = layout.pki.map(str::to_owned);
    let client = Client::with("h1", [ca, certificate, key]);
    client.wait_until_healthy();
    let id = client.assert_one_cluster(&ADDRESSES[..3]);
    let before = host_fingerprints();
    workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
    let plan = workspace.run(&PLAN).expect_exit(2);
    assert!(plan.out.contains("to import, 0 to add, 0 to change, 0 to destroy."), "{}", plan.out);
    let offline = workspace.run(&["plan", "-offline"]).expect_exit(3);
    assert!(offline.err.contains("Cannot plan offline"), "{}", offline.err);
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
    assert_same_offline(&workspace, "No changes");
    assert_eq!(host_fingerprints(), before);

    std::fs::remove_file(workspace.work().join("imports.hcl")).unwrap();
    let traffic = Traffic::begin(&client, &ADDRESSES[..3]);
    let key = lab::on("h1", &format!("cat {ca_key}"));
    let values = workspace.path().join("key.vars.hcl");
    std::fs::write(&values, format!("ca_key = <<EOT\n{key}EOT\n")).unwrap();
    let values = format!("-var-file={}", values.display());
    workspace.run(&[&APPLY[..], &[&values]].concat()).expect_exit(0);
    for (name, next) in layout.members.iter().zip(1..) {
        workspace.edit(&format!("    \"{name}\",\n"), "");
        if *name == layout.members[0] {
            assert_same_offline(&workspace, name);
        }
        workspace.run(&APPLY).expect_exit(0);
        assert_eq!(host_fingerprints()[next..], before[next..], "{name}");
    }
    workspace.run(&PLAN).expect_exit(0);
    let (certificate, first) = (layout.certificate, layout.members[0]);
    let renewed = format!("-replace=module.etcd.pki_certificate.{certificate}[\"{first}\"]");
    workspace.run(&[&APPLY[..], &[&renewed]].concat()).expect_exit(0);
    for (from, to) in layout.upgrade {
        workspace.edit(from, &to.replace("RELEASE", &release("3.5.36")));
    }
    workspace.run(&APPLY).expect_exit(0);
    let last = "= \"10.77.0.13\"\n";
    workspace.edit(last, &format!("{last}    h4 = \"10.77.0.14\"\n"));
    workspace.run(&APPLY).expect_exit(0);
    traffic.end(&client).assert_no_disruption();
    lab::power_cycle(&["h1", "h2", "h3", "h4"]);
    client.wait_until_healthy();
    assert_eq!(client.assert_one_cluster(&ADDRESSES), id);
    workspace.run(&PLAN).expect_exit(0);
}

/// Debian's package starts a member on installation, without TLS.
#[test]
#[ignore = "needs the lab"]
fn adopt_rejects_unsupported_clusters() {
    lab::lab(&["reset", "h1"]);
    let workspace = Workspace::empty();
    let refused = workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(1);
    assert!(
        refused.errors().contains("No etcd process is running on 10.77.0.11."),
        "{}",
        refused.errors()
    );
    lab::on("h1", "apt-get update && apt-get install -y etcd-server");
    let refused = workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(1);
    assert!(refused.errors().contains("serves clients without TLS"), "{}", refused.errors());
    assert!(!workspace.work().join("main.hcl").exists());
}

/// Popular guides restore a snapshot to a new directory and only repoint the volume. The old
/// directory then looks like the member's data but lacks later writes.
#[test]
#[ignore = "needs the lab"]
fn adopted_member_keeps_its_current_data_directory() {
    lab::reset();
    let maker = Workspace::static_pods().single_member();
    maker.run(&APPLY).expect_exit(0);
    check_static_pod_firewall(&maker);
    lab::on(
        "h1",
        "mv /etc/kubernetes/manifests/etcd.yaml /root
     while grep -qsx etcd /proc/[0-9]*/comm; do sleep 0.2; done
     cp -a /var/lib/etcd /var/lib/etcd-from-backup
     sed -i 's,path: /var/lib/etcd$,path: /var/lib/etcd-from-backup,' /root/etcd.yaml
     mv /root/etcd.yaml /etc/kubernetes/manifests",
    );
    let client = Client::new();
    client.wait_until_healthy();
    for key in 0..20 {
        let put = client.run(ADDRESSES[0], &["put", &format!("later/{key}"), "yes"]);
        assert!(put.status.success());
    }
    let refused = maker.run(&APPLY);
    assert_ne!(refused.code, Some(0), "{}", refused.out);

    let workspace = Workspace::empty();
    workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
    workspace.run(&APPLY).expect_exit(0);
    std::fs::remove_file(workspace.work().join("imports.hcl")).unwrap();
    workspace.edit("    \"infra0\",\n", "");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
    let later = client.keys("later/").into_iter().filter(|key| !key.is_empty());
    assert_eq!(later.count(), 20);
}

#[test]
#[ignore = "needs the lab"]
fn existing_clusters_are_adopted() {
    for layout in LAYOUTS.iter().filter(|layout| lab::is_wanted(layout.name, true)) {
        println!("{}", layout.name);
        lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
        layout.make();
        check_adoption(layout);
    }
}

#[test]
#[ignore = "needs the lab"]
fn kubespray_is_named_and_its_return_is_noticed_and_undone() {
    const FILES: &str = "/etc/etcd.env /etc/systemd/system/etcd.service";
    let layout = LAYOUTS.iter().find(|layout| layout.name == "kubespray").unwrap();
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    layout.make();
    let [ca, certificate, key, ca_key] = layout.pki.map(str::to_owned);
    let client = Client::with("h1", [ca, certificate, key]);
    client.wait_until_healthy();
    let workspace = Workspace::empty();
    let adopted = workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
    assert!(adopted.err.contains("--skip-tags=etcd"), "{}", adopted.err);
    let key = lab::on("h1", &format!("cat {ca_key}"));
    std::fs::write(workspace.work().join("key.vars"), format!("ca_key = <<EOT\n{key}EOT\n"))
        .unwrap();
    workspace.run(&[&APPLY[..], &["-var-file=key.vars"]].concat()).expect_exit(0);
    workspace.shell("rm imports.hcl key.vars");
    let is_noticed = || workspace.run(&["status"]).err.contains("Kubespray has taken etcd back");
    assert!(!is_noticed());

    let hosts = ["h1", "h2", "h3"];
    for (host, name) in hosts.into_iter().zip(layout.members) {
        lab::on(host, &format!("tar -cPf /root/kubespray.tar {FILES}"));
        workspace.edit(&format!("    \"{name}\",\n"), "");
    }
    for (from, to) in layout.upgrade {
        workspace.edit(from, &to.replace("RELEASE", &release("3.5.36")));
    }
    workspace.run(&APPLY).expect_exit(0);
    assert!(!is_noticed());

    for host in hosts {
        lab::on(
            host,
            "tar -xPf /root/kubespray.tar; systemctl daemon-reload; systemctl restart etcd",
        );
    }
    client.wait_until_healthy();
    assert!(is_noticed());
    workspace.run(&APPLY).expect_exit(0);
    assert!(!is_noticed());
    workspace.run(&PLAN).expect_exit(0);
}

/// The state is lost, and with it the only copy of the CA key. The members can still be
/// adopted.
#[test]
#[ignore = "needs the lab"]
fn cluster_is_adopted_after_state_loss() {
    lab::reset();
    Workspace::new().run(&APPLY).expect_exit(0);
    let client = Client::new();
    let traffic = Traffic::begin(&client, &ADDRESSES[..3]);
    let refused = Workspace::new().run(&PLAN).expect_exit(1);
    assert!(refused.errors().contains("adopt HOST"), "{}", refused.errors());

    let workspace = Workspace::empty();
    let before = host_fingerprints();
    workspace.run(&["adopt", "root@10.77.0.12"]).expect_exit(0);
    workspace.run(&APPLY).expect_exit(0);
    std::fs::remove_file(workspace.work().join("imports.hcl")).unwrap();
    workspace.run(&PLAN).expect_exit(0);
    for name in ["infra0", "infra1", "infra2"] {
        workspace.edit(&format!("    \"{name}\",\n"), "");
    }
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(host_fingerprints(), before);
    let renewed = "-replace=module.etcd.pki_certificate.member[\"infra0\"]";
    let refused = workspace.run(&["plan", renewed]).expect_exit(1);
    assert!(refused.errors().contains("The CA has no key"), "{}", refused.errors());
    traffic.end(&client).assert_no_disruption();
}
