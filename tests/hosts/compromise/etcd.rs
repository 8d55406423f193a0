//! The procedures for a client, an operator and a member of an etcd cluster.

use std::fs;

use super::attacker::{KeyPair, decrypt, forge_etcd_certificate, readable_secrets};
use super::team::{Team, recipient};
use crate::cluster::Client;
use crate::guides::{APPLY, PLAN};
use crate::kubernetes::until;
use crate::lab;
use crate::s3_server::{ENDPOINT, S3Server};
use crate::snapshots::assert_prints;
use crate::workspace::Workspace;

const H1: [&str; 1] = ["10.77.0.11"];
const RESEAL: [&str; 2] = ["state", "reseal"];
const PREPARE: [&str; 3] = ["state", "reseal", "-prepare"];

/// The values of `certificate_authorities` before a rotation, and in each of its steps.
const ROTATION: [&str; 4] =
    [r#"["etcd-ca"]"#, r#"["etcd-ca", "next"]"#, r#"["next", "etcd-ca"]"#, r#"["next"]"#];

/// Run as root on a member, this provokes a reissue. It then keeps the new pair, puts the old one
/// back, and reports a full disk.
const KEEP_THE_NEXT_CERTIFICATE: &str = r#"
cat > /usr/local/bin/mv <<'END'
#!/bin/sh
/usr/bin/mv "$@" || exit
case "$*" in */member.crt) ;; *) exit 0 ;; esac
mkdir /root/kept; cp /etc/etcd/member.* /root/kept; cp -p /root/old/* /etc/etcd
rm /usr/local/bin/mv; echo 'mv: No space left on device'; exit 1
END
chmod 755 /usr/local/bin/mv
mkdir /root/old; cp -p /etc/etcd/member.* /root/old; chmod 640 /etc/etcd/member.key"#;

fn single_member() -> Workspace {
    lab::lab(&["reset", "h1"]);
    Workspace::single_service(&format!("certificate_authorities = {}", ROTATION[0]))
}

/// Goes from one step of the rotation to another, and returns what the apply printed.
fn rotate(workspace: &Workspace, from: usize, to: usize) -> String {
    workspace.edit(ROTATION[from], ROTATION[to]);
    workspace.run(&APPLY).expect_exit(0).out
}

fn issue(workspace: &Workspace, name: &str, flags: &[&str]) -> KeyPair {
    workspace.run(&[&["cert", "issue", name], flags].concat()).expect_exit(0);
    KeyPair::at(&workspace.work().join(name).join("tls"))
}

/// Revokes every certificate that `cert list` shows with this text in its name.
fn revoke_all(workspace: &Workspace, name: &str) {
    let list = workspace.run(&["cert", "list"]).expect_exit(0).out;
    let mut serials = Vec::new();
    for row in list.lines() {
        if let [holder, serial, ..] = row.split_whitespace().collect::<Vec<_>>()[..]
            && holder.contains(name)
        {
            serials.push(serial);
        }
    }
    workspace.with_inputs(&format!("revoked_serials = {serials:?}"));
    workspace.run(&APPLY).expect_exit(0);
}

/// Copies a member's certificate and key from a directory of its host.
fn steal(attacker: &Workspace, host: &str, dir: &str) -> KeyPair {
    let pair = KeyPair::at(&attacker.work().join(dir.replace('/', "_")));
    fs::write(&pair.certificate, lab::on(host, &format!("cat {dir}/member.crt"))).unwrap();
    fs::write(&pair.key, lab::on(host, &format!("cat {dir}/member.key"))).unwrap();
    pair
}

/// Runs the snapshot job, and returns the object that it has uploaded.
fn next_backup(server: &S3Server) -> Vec<u8> {
    lab::on("h1", "sleep 1; systemctl start etcd-snapshot.service");
    server.request(&[], &format!("backups/etcd/prod/{}", server.names().pop().unwrap())).unwrap()
}

/// Returns true if Eve's own SSH key logs in to the member's host.
fn can_log_in(eve: &Workspace) -> bool {
    let mut ssh = lab::operator("ssh");
    ssh.args(["-F", "/dev/null", "-o", "BatchMode=yes", "-o", "IdentitiesOnly=yes"]);
    ssh.args(["-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-i"]);
    ssh.arg(eve.work().join("id")).args(["root@10.77.0.11", "true"]).status().unwrap().success()
}

#[test]
#[ignore = "needs the lab"]
fn leaked_client_key_loses_access() {
    let workspace = single_member();
    workspace.run(&APPLY).expect_exit(0);
    let leaked = issue(&workspace, "leaked", &["-valid-for=2d"]);
    let other = issue(&workspace, "other", &[]);
    assert_eq!(leaked.open_ports(&H1), 1);

    revoke_all(&workspace, "leaked");

    assert_eq!([leaked.open_ports(&H1), other.open_ports(&H1)], [0, 1]);
    workspace.run(&["status"]).expect_exit(0);

    // A revert of a rotation lets in only the client that was overlooked.
    rotate(&workspace, 0, 1);
    rotate(&workspace, 1, 2);
    let printed = rotate(&workspace, 2, 3);
    assert!(printed.contains("without a certificate from the new CA: other\n"), "{printed}");
    assert_eq!([leaked.open_ports(&H1), other.open_ports(&H1)], [0, 0]);
    rotate(&workspace, 3, 2);
    assert_eq!([leaked.open_ports(&H1), other.open_ports(&H1)], [0, 1]);
    workspace.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn departed_operator_keeps_only_the_ca_key() {
    let team = Team::of(single_member());
    let Team { ada, eve, .. } = &team;
    team.create_cluster();
    let seen = team.state();
    let forged = forge_etcd_certificate(eve, &seen);
    assert!(readable_secrets(eve, &seen) > 0 && team.accepts(&team.forged_state()));

    team.set_recipients(&[ada]);
    ada.run(&PREPARE).expect_exit(0);
    ada.run(&APPLY).expect_exit(0);
    ada.run(&PREPARE).expect_exit(0);

    assert_eq!(readable_secrets(eve, &team.state()), 0);
    assert!(!team.accepts(&seen) && !team.accepts(&team.forged_state()));
    assert_eq!(forged.open_ports(&H1), 2, "the page admits this");
    ada.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn stolen_laptop_keeps_only_the_old_backups() {
    let server = S3Server::start("backup", "secret");
    server.request(&["-X", "PUT"], "backups").unwrap();
    let team = Team::of(single_member());
    let Team { ada, eve, .. } = &team;
    let of_eve = format!(", {:?}", recipient(eve));
    ada.with_inputs(&format!(
        r#"snapshot_s3_credentials = {{ access_key = "backup", secret_key = "secret" }}
        snapshots = {{
          schedule = "2099-01-01"
          s3 = {{
            bucket = "backups", prefix = "etcd/prod", endpoint = "{ENDPOINT}"
            recipients = [{:?}{of_eve}]
          }}
        }}"#,
        recipient(ada)
    ));
    team.create_cluster();
    eve.shell("ssh-keygen -q -t ed25519 -N '' -C eve -f id");
    let public_key = fs::read_to_string(eve.work().join("id.pub")).unwrap();
    lab::on("h1", &format!("echo '{}' >> /root/.ssh/authorized_keys", public_key.trim()));
    let seen = team.state();
    let forged = forge_etcd_certificate(eve, &seen);
    let of_member = steal(eve, "h1", "/etc/etcd");
    let old_backup = next_backup(&server);
    let open_ports = || [forged.open_ports(&H1), of_member.open_ports_from("h1", &H1)];
    assert!(can_log_in(eve));
    assert_eq!(open_ports(), [2, 2]);

    lab::on("h1", "sed -i '/ eve$/d' /root/.ssh/authorized_keys");
    ada.run(&PLAN).expect_exit(0);
    team.set_recipients(&[ada]);
    ada.edit(&of_eve, "");
    ada.run(&RESEAL).expect_exit(0);
    ada.run(&APPLY).expect_exit(0);
    let mut versions = vec![seen];
    for step in 0..3 {
        rotate(ada, step, step + 1);
        assert_eq!(readable_secrets(eve, &team.state()), 0);
        versions.push(team.state());
    }
    ada.run(&["cert", "forget", "etcd-ca"]).expect_exit(0);
    ada.run(&RESEAL).expect_exit(0);

    assert!(!can_log_in(eve));
    assert_eq!(open_ports(), [0, 0]);
    versions.push(team.forged_state());
    assert!(!versions.iter().any(|version| team.accepts(version)));
    assert!(decrypt(eve, &next_backup(&server)).is_none());
    assert!(decrypt(eve, &old_backup).is_some(), "the page admits this");
    rotate(ada, 3, 2);
    assert_eq!(open_ports(), [0, 0], "after a revert of the last step");
}

#[test]
#[ignore = "needs the lab"]
fn compromised_member_keeps_no_certificate_that_works() {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    let team = Team::of(Workspace::new());
    let Team { ada, eve, .. } = &team;
    team.create_cluster();
    lab::on("h3", KEEP_THE_NEXT_CERTIFICATE);
    ada.run(&["apply", "-renew-only", "-auto-approve"]).expect_exit(3);
    ada.run(&APPLY).expect_exit(0);
    let pairs = ["/root/old", "/root/kept", "/etc/etcd"].map(|dir| steal(eve, "h3", dir));
    let open_ports =
        |members: &[&str]| pairs.each_ref().map(|pair| pair.open_ports_from("h3", members));
    assert_eq!(open_ports(&["10.77.0.11", "10.77.0.12"]), [4; 3]);
    // The members would send their data to this learner, without checking its certificate.
    let add = ["member", "add", "spy", "--learner", "--peer-urls=https://10.77.0.13:2390"];
    let client = Client::of("h3");
    until("the attacker adds a member", || client.run("10.77.0.13", &add).status.success());
    let with_the_host = team.state();

    lab::lab(&["off", "h3"]);
    let members = || ada.run(&["etcdctl", "member", "list"]).expect_exit(0).out;
    until("the unknown member is removed", || {
        let listed = members();
        let Some(row) = listed.lines().find(|row| row.contains(":2390")) else { return true };
        ada.run(&["etcdctl", "member", "remove", row.split(',').next().unwrap()]);
        false
    });
    ada.edit("infra2 = \"10.77.0.13\"", "infra3 = \"10.77.0.14\"");
    ada.run(&APPLY).expect_exit(0);
    revoke_all(ada, "[\"infra2\"]");
    ada.run(&RESEAL).expect_exit(0);

    lab::lab(&["boot", "h3"]);
    lab::lab(&["ready", "h3"]);
    assert_eq!(open_ports(&["10.77.0.11", "10.77.0.12", "10.77.0.14"]), [0; 3]);
    assert!(!members().contains("10.77.0.13"));
    assert!(!team.accepts(&with_the_host));
}

#[test]
#[ignore = "needs the lab"]
fn removed_host_gets_no_new_password() {
    lab::reset();
    let mut workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);
    lab::lab(&["off", "h3"]);
    workspace.edit(", infra2 = \"10.77.0.13\"", "");
    workspace.run(&APPLY).expect_exit(0);
    revoke_all(&workspace, "[\"infra2\"]");

    // A real attacker logs the request. Here, etcd logs that the right password has arrived.
    lab::lab(&["boot", "h3"]);
    lab::lab(&["ready", "h3"]);
    lab::on(
        "h3",
        "printf 'ETCD_%s\\n' FORCE_NEW_CLUSTER=true LOG_LEVEL=debug CLIENT_CERT_AUTH=false \
         >>/etc/default/etcd; systemctl restart etcd",
    );
    let client = Client::of("h3");
    let etcdctl = |args: &[&str]| client.run("10.77.0.13", args).status.success();
    until("the attacker adds a user", || etcdctl(&["user", "add", "root:new-password"]));
    assert!(etcdctl(&["auth", "enable"]));
    let search = "journalctl --sync; journalctl -u etcd -o cat | grep 'authenticated a user'";

    workspace.set_env("QUORATE_ETCD_PASSWORD", "new-password");
    for command in [&["status"][..], &PLAN, &["restore", "-confirm=module.etcd"]] {
        assert_prints(&workspace.run(command), "serves a second cluster");
        assert!(!lab::succeeds_on("h3", search), "{command:?}");
    }
    // Without SSH, the other members' hosts query it.
    let ssh_rule = "INPUT -p tcp --dport 22 -j REJECT --reject-with tcp-reset";
    lab::on("h3", &format!("iptables -I {ssh_rule}"));
    assert_prints(&workspace.run(&["status"]), "repair SSH access");
    assert!(!lab::succeeds_on("h3", search));
    assert!(etcdctl(&["--user=root:new-password", "get", "key"]));
    assert!(lab::succeeds_on("h3", search), "the log shows a password that does arrive");

    // This is what `restore` has advised.
    lab::on("h3", &format!("iptables -D {ssh_rule}; systemctl stop etcd"));
    assert_prints(&workspace.run(&APPLY).expect_exit(0), "Clean up the lost host");
}
