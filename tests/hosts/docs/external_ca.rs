//! A CA whose key stays in Vault.

use std::path::Path;
use std::process::{Child, Stdio};

use super::everyday::{THREE, invocations, on_each};
use super::reader::{Hosts, MEMBERS, Reader, assert_contains, script};
use crate::cluster::Client;
use crate::lab::{self, HOSTS};
use crate::traffic::Traffic;

/// Makes Vault unreachable for one command.
const VAULT_DOWN: &str = "VAULT_ADDR=http://10.77.0.1:1";
/// The members after one has been replaced.
const REPLACED: [&str; 3] = ["infra0", "infra2", "infra3"];

/// A Vault server in development mode, on the operator's side of the network.
struct VaultServer(Child);

impl VaultServer {
    /// Starts the server, and logs the reader in as its administrator.
    fn start(reader: &Reader) -> VaultServer {
        let binary = Path::new(script("vault", &[]).trim()).join("vault");
        reader.terminal.install(&binary);
        let mut command = lab::operator(&binary);
        command.args(["server", "-dev", "-dev-no-store-token", "-dev-root-token-id=root"]);
        command.arg("-dev-listen-address=10.77.0.1:8200");
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let server = VaultServer(command.spawn().unwrap());
        reader.run(
            "export VAULT_ADDR=http://10.77.0.1:8200 VAULT_TOKEN=root
             until vault secrets list 2>&1 | grep '^secret/' > /dev/null; do sleep 1; done",
        );
        server
    }
}

impl Drop for VaultServer {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// Runs `work` while clients write with the certificate and the CAs that h1 has now.
fn under_load<T>(work: impl FnOnce() -> T) -> T {
    let client = Client::new();
    let traffic = Traffic::begin(&client, &HOSTS.map(|(_, _, address)| address));
    let result = work();
    traffic.end(&client).assert_no_disruption();
    result
}

fn certificate(host: &str) -> String {
    lab::on(host, "openssl x509 -in /etc/etcd/member.crt -noout -issuer -serial")
}

fn assert_no_ca_key(reader: &Reader) {
    let keys = "quorate state pull | jq -cM '[.objects[].attributes.sealed_key // empty]'";
    assert_eq!(reader.run(keys).trim(), "[]");
}

#[test]
#[ignore = "needs the lab"]
fn cluster_moves_to_vault_is_operated_with_it_and_moves_back() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..4]);
    let _server = VaultServer::start(&reader);
    reader.follow("reference/state.md#keep-the-identity-in-vault");
    reader.run("rm ~/.config/quorate/identity.txt");
    reader.follow("certificates.md#create-a-ca-in-vault");
    reader.follow("certificates.md#declare-the-sign-command");
    move_to_vault(&mut reader);
    renew(&mut reader);
    replace_a_member(&mut reader);
    restore(&mut reader);
    assert_no_ca_key(&reader);

    // The way back does not need the signer.
    reader.run(&format!("export {VAULT_DOWN}"));
    reader.follow("certificates.md#move-back-to-a-ca-in-the-state");
    assert_contains(&certificate("h4"), "etcd-ca-2027");
    reader.assert_converged(&REPLACED);
}

fn move_to_vault(reader: &mut Reader) {
    let section = "certificates.md#move-a-cluster-to-the-signer";
    for (trusted, issuer) in [("2", "etcd-ca"), ("2", "vault-ca"), ("1", "vault-ca")] {
        reader.step(section);
        under_load(|| reader.step(section));
        assert_eq!(on_each("grep -c BEGIN /etc/etcd/ca.crt"), [trusted; 3]);
        for host in ["h1", "h2", "h3"] {
            assert_contains(&certificate(host), issuer);
        }
    }
    reader.assert_converged(&THREE);
    assert_no_ca_key(reader);
}

fn renew(reader: &mut Reader) {
    // Vault has shortened the year that Quorate has asked for.
    let expires_in = |days: u32| {
        let check = format!("openssl x509 -in /etc/etcd/member.crt -checkend {}", days * 86_400);
        !lab::succeeds_on("h1", &check)
    };
    assert!(expires_in(91) && !expires_in(89));

    let before = ["h1", "h2"].map(certificate);
    let processes = invocations();
    // A key that others can read is replaced, like a certificate that is due.
    lab::on("h2", "chmod 644 /etc/etcd/member.key");
    let refused = reader.run_expecting(&format!("{VAULT_DOWN} quorate apply -renew-only"), 3);
    assert_contains(&refused, "Sign command failed");
    assert_eq!(["h1", "h2"].map(certificate), before);

    under_load(|| reader.follow("certificates.md#renew-and-issue-certificates"));
    let listed = reader.run("quorate cert list").to_uppercase();
    for (host, before) in ["h1", "h2"].into_iter().zip(before) {
        let after = certificate(host);
        assert_ne!(after, before);
        assert_contains(&listed, after.trim().rsplit_once('=').unwrap().1);
    }
    assert_eq!(invocations(), processes);
}

fn replace_a_member(reader: &mut Reader) {
    reader.terminal.install(&lab::etcdctl());
    let get = "etcdctl --cacert app/ca.crt --cert app/tls.crt --key app/tls.key \
               --endpoints https://10.77.0.11:2379 get first";
    assert_contains(&reader.run(get), "written");

    lab::lab(&["off", "h2"]);
    reader.follow("etcd.md#replace-a-failed-member");
    reader.run_expecting(&format!("{VAULT_DOWN} quorate apply"), 3);
    assert_contains(&reader.run("quorate etcdctl -member=infra0 member list"), "infra1");
    reader.run("quorate apply");
    assert_contains(&certificate("h4"), "vault-ca");

    let serial = reader.run("openssl x509 -noout -serial -in app/tls.crt | cut -d= -f2");
    reader.configure("etcd", &format!("revoked_serials = [{:?}]", serial.trim()));
    reader.run(&format!("{VAULT_DOWN} quorate apply"));
    reader.run_expecting(get, 1);
    reader.assert_converged(&REPLACED);
}

fn restore(reader: &mut Reader) {
    reader.run("quorate snapshot save ~/etcd.db && quorate etcdctl put later written");
    reader.run(&format!("{VAULT_DOWN} quorate restore ~/etcd.db"));
    assert_eq!(reader.value("later"), "");

    // Only the last member to join needs a certificate, and still no member may stop.
    reader.run("quorate etcdctl put later written");
    lab::on("h4", "chmod 644 /etc/etcd/member.key");
    let processes =
        || ["h1", "h3", "h4"].map(|host| lab::on(host, "systemctl show etcd -p MainPID"));
    let before = processes();
    let refused = reader.run_expecting(&format!("{VAULT_DOWN} quorate restore ~/etcd.db"), 3);
    assert_contains(&refused, "Sign command failed");
    assert_eq!(processes(), before);
    assert_eq!(reader.value("later"), "written");

    let before = certificate("h4");
    reader.run("quorate restore ~/etcd.db");
    assert_ne!(certificate("h4"), before);
    assert_eq!(reader.value("later"), "");
    reader.assert_converged(&REPLACED);
}
