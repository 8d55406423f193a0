//! `quorate cert issue` on directory hosts. OpenSSL checks the certificates.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::Workspace;
use super::saved::{path, refused, succeeds, text};
use super::unreachable_hosts::applied;

pub const SYSTEMD: &str = r#"module "etcd" {
  source         = "builtin:etcd-systemd"
  transport      = "directory"
  packages       = []
  binary_version = "3.5.36"
  key_algorithm  = "ECDSA-P256"
  members        = { infra0 = "10.0.0.6", infra1 = "10.0.0.7" }
  # more
}
"#;
const STATIC_PODS: &str = r#"module "pods" {
  source             = "builtin:etcd-static-pod"
  transport          = "directory"
  kubernetes_version = "1.34"
  key_algorithm      = "ECDSA-P256"
  members            = { pod0 = "10.0.1.6" }
  # more
}
"#;
const ONE_LIST: &str = "quorate apply -auto-approve -target=module.etcd.pki_crl.this";
pub const MEMBER_CAS: &str = "hosts/infra0/etc/etcd/ca.crt";

/// Returns the output of `openssl`, as an error if it fails.
pub fn openssl(workspace: &Workspace, line: &str) -> Result<String, String> {
    let mut command = Command::new("openssl");
    let output = command.args(line.split(' ')).current_dir(path(workspace, "")).output().unwrap();
    if output.status.success() { Ok(text(&output)) } else { Err(text(&output)) }
}

pub fn verify(
    workspace: &Workspace,
    purpose: &str,
    cas: &str,
    file: &str,
) -> Result<String, String> {
    openssl(workspace, &format!("verify -purpose {purpose} -CAfile {cas} {file}"))
}

#[test]
fn certificate_is_client_only_private_and_causes_no_drift() {
    let workspace = applied(SYSTEMD);
    let printed = succeeds(&workspace, "quorate cert issue app -valid-for=2h");
    assert!(printed.contains("https://10.0.0.6:2379,https://10.0.0.7:2379"), "{printed}");
    assert!(!printed.contains("Warning") && !printed.contains("PRIVATE"), "{printed}");
    verify(&workspace, "sslclient", MEMBER_CAS, "app/tls.crt").unwrap();
    verify(&workspace, "sslserver", MEMBER_CAS, "app/tls.crt").unwrap_err();
    verify(&workspace, "sslserver", "app/ca.crt", "hosts/infra0/etc/etcd/member.crt").unwrap();
    openssl(&workspace, "x509 -in app/tls.crt -checkend 7000").unwrap();
    openssl(&workspace, "x509 -in app/tls.crt -checkend 7300").unwrap_err();
    let fields = openssl(&workspace, "x509 -in app/tls.crt -text").unwrap();
    assert!(!fields.contains("Alternative Name"), "{fields}");
    let mode = |file| path(&workspace, file).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!([mode("app"), mode("app/tls.key")], [0o700, 0o600]);
    let mut git = Command::new("sh");
    git.args(["-c", "git init -q && git check-ignore app/tls.key"]);
    assert!(git.current_dir(path(&workspace, "")).output().unwrap().status.success());

    let files = || fs::read_dir(path(&workspace, "")).unwrap().count();
    let before = (files(), fs::read(path(&workspace, "app/tls.key")).unwrap());
    let why = refused(&workspace, "quorate cert issue app", 1);
    assert!(why.contains("never overwritten"), "{why}");
    let why = refused(&workspace, "QUORATE_IDENTITY=missing quorate cert issue other", 1);
    assert!(why.contains("Identity not found"), "{why}");
    refused(&workspace, "quorate cert issue other -valid-for=0s", 1);
    refused(&workspace, "quorate cert issue other -valid-for=99999y", 1);
    assert_eq!((files(), fs::read(path(&workspace, "app/tls.key")).unwrap()), before);

    let printed = succeeds(&workspace, "quorate cert issue app -out=long -valid-for=20y");
    assert!(printed.contains("Certificate outlives its CA"), "{printed}");
    succeeds(&workspace, "quorate plan -detailed-exitcode");
}

#[test]
fn certificate_for_the_json_gateway_has_no_common_name() {
    let workspace = applied(SYSTEMD);
    let printed = succeeds(&workspace, "quorate cert issue patroni -no-common-name");
    assert!(printed.contains("Certificate can act as a member's user"), "{printed}");
    let subject = openssl(&workspace, "x509 -in patroni/tls.crt -noout -subject").unwrap();
    assert_eq!(subject.replace(' ', ""), "subject=O=patroni\n");
    verify(&workspace, "sslclient", MEMBER_CAS, "patroni/tls.crt").unwrap();
    assert!(listed(&workspace, &serial(&workspace, "patroni/tls.crt")).starts_with("patroni "));
}

#[test]
fn secret_holds_a_key_pair_of_the_selected_cluster() {
    let workspace = applied(&format!("{SYSTEMD}{STATIC_PODS}"));
    let why = refused(&workspace, "quorate cert issue app -secret", 1);
    assert!(why.contains("module.etcd, module.pods"), "{why}");
    let output = workspace.run("quorate cert issue app -secret -target=module.pods");
    assert!(text(&output).contains("Peer port is not restricted"), "{}", text(&output));
    let secret: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(secret["metadata"]["name"], "app-etcd");
    assert_eq!(secret["stringData"]["endpoints"], "https://10.0.1.6:2379");
    for (name, content) in secret["stringData"].as_object().unwrap() {
        fs::write(path(&workspace, name), content.as_str().unwrap()).unwrap();
    }
    let cas = "hosts/pod0/etc/kubernetes/pki/etcd/ca.crt";
    assert_eq!(
        fs::read(path(&workspace, "ca.crt")).unwrap(),
        fs::read(path(&workspace, cas)).unwrap()
    );
    verify(&workspace, "sslclient", cas, "tls.crt").unwrap();
    let public_key = openssl(&workspace, "x509 -in tls.crt -noout -pubkey").unwrap();
    assert_eq!(openssl(&workspace, "pkey -in tls.key -pubout").unwrap(), public_key);
    assert!(!path(&workspace, "app").exists());
}

#[test]
fn names_that_peers_accept_are_not_issued() {
    let flag = "extra_args = { peer-cert-allowed-cn = \"Member\" }";
    let workspace = applied(&STATIC_PODS.replace("# more", flag));
    for name in ["member", "pod0", "peer.etcd.invalid"] {
        let why = refused(&workspace, &format!("quorate cert issue {name}"), 1);
        assert!(why.contains("Reserved certificate name"), "{why}");
    }
    for name in ["*.etcd.invalid", "PEER.etcd.invalid", "peer.etcd.invalid.", "../app"] {
        let why = refused(&workspace, &format!("quorate cert issue {name}"), 1);
        assert!(why.contains("lowercase letters"), "{why}");
    }
    assert!(!succeeds(&workspace, "quorate cert issue app").contains("Warning"));
}

#[test]
fn each_step_of_a_ca_rotation_issues_from_the_signing_ca() {
    let workspace = applied(SYSTEMD);
    let steps = [&["etcd-ca", "new"][..], &["new", "etcd-ca"], &["new"]];
    for (step, cas) in steps.into_iter().enumerate() {
        let config = SYSTEMD.replace("# more", &format!("certificate_authorities = {cas:?}"));
        fs::write(path(&workspace, "main.hcl"), config).unwrap();
        succeeds(&workspace, "quorate apply -auto-approve");
        let printed = succeeds(&workspace, &format!("quorate cert issue app -out={step}"));
        assert_eq!(printed.contains("CA rotation in progress"), cas.len() == 2, "{printed}");
        let issuer = openssl(&workspace, &format!("x509 -in {step}/tls.crt -noout -issuer"));
        assert!(issuer.unwrap().trim_end().ends_with(cas[0]), "{cas:?}");
        let read = |file: &str| fs::read_to_string(path(&workspace, file)).unwrap();
        assert_eq!(read(&format!("{step}/ca.crt")), read(MEMBER_CAS));
    }
}

/// Returns the serial number of a certificate, in OpenSSL's upper case.
pub fn serial(workspace: &Workspace, file: &str) -> String {
    let line = openssl(workspace, &format!("x509 -noout -serial -in {file}")).unwrap();
    line.trim().replace("serial=", "")
}

fn revoke(workspace: &Workspace, hcl: &str, serials: &[&str]) {
    let hcl = hcl.replace("# more", &format!("revoked_serials = {serials:?}"));
    fs::write(path(workspace, "main.hcl"), hcl).unwrap();
}

pub fn listed(workspace: &Workspace, serial: &str) -> String {
    let list = succeeds(workspace, "quorate cert list");
    list.lines().find(|line| line.contains(&serial.to_lowercase())).expect(&list).to_owned()
}

#[test]
fn issued_certificate_is_listed_and_revoked() {
    let workspace = applied(SYSTEMD);
    succeeds(&workspace, "quorate cert issue app");
    let app = serial(&workspace, "app/tls.crt");
    assert!(listed(&workspace, &app).starts_with("app "));
    assert!(listed(&workspace, &app).ends_with("not revoked"));
    revoke(&workspace, SYSTEMD, &[&app, "00:ff:01", "abc"]);
    let printed = succeeds(&workspace, "quorate apply -auto-approve");
    assert!(
        printed.replace("\n│", "").contains("no certificate for 00:ff:01, abc in"),
        "{printed}"
    );
    let list = "crl -inform DER -noout -text -in hosts/infra1/etc/etcd/revoked.crl";
    let list = openssl(&workspace, list).unwrap();
    for serial in [&app, "FF01", "0ABC"] {
        assert!(list.contains(&format!("Serial Number: {serial}\n")), "{list}");
    }
    assert!(listed(&workspace, &app).ends_with("revoked on infra0, infra1"));
    assert!(!succeeds(&workspace, "quorate plan -detailed-exitcode").contains("Unknown serial"));

    revoke(&workspace, SYSTEMD, &["abc"]);
    let printed = succeeds(&workspace, &format!("{ONE_LIST}[\"infra1\"]"));
    assert!(printed.contains("Revoked certificates become valid again"), "{printed}");
    assert!(listed(&workspace, &app).ends_with("still accepted by infra1"));
}

#[test]
fn certificate_is_listed_as_installed_until_it_is_replaced() {
    let api_server =
        STATIC_PODS.replace("# more", "control_planes = { cp = \"10.0.1.9\" }\n# more");
    let peer_ca = SYSTEMD.replace("# more", "peer_ca_file = \"/etc/etcd/peer-ca.crt\"\n# more");
    for (hcl, file) in [
        (SYSTEMD, "hosts/infra1/etc/etcd/member.crt"),
        (STATIC_PODS, "hosts/pod0/etc/kubernetes/pki/etcd/healthcheck-client.crt"),
        (&peer_ca, "hosts/infra0/etc/etcd/peer.crt"),
        (&api_server, "hosts/cp/etc/kubernetes/pki/apiserver-etcd-client.crt"),
    ] {
        let workspace = applied(hcl);
        let old = serial(&workspace, file);
        let row = listed(&workspace, &old);
        assert!(row.ends_with("installed"), "{row}");
        let object = row.split(' ').next().unwrap();
        succeeds(&workspace, &format!("quorate apply -auto-approve -replace={object}"));
        revoke(&workspace, hcl, &[&old]);
        succeeds(&workspace, "quorate apply -auto-approve");
        assert!(listed(&workspace, &old).contains("revoked on"));
    }
}

#[test]
fn revocation_that_etcd_would_ignore_is_refused() {
    let workspace = applied("");
    for (input, serial, reason) in [
        ("", "app", "not a hexadecimal serial number"),
        ("keep_existing_config = [\"infra0\"]", "1", "would still accept"),
        ("extra_args = { peer-crl-file = \"/own\" }", "1", "their own CRL flags"),
        ("settings_file = \"/etc/etcd/etcd.yml\"", "1", "no YAML key"),
        ("extra_args = { listen-client-http-urls = \"https://127.0.0.1:2382\" }", "1", "3.5.32 or"),
    ] {
        let hcl =
            SYSTEMD.replace("3.5.36", "3.5.31").replace("# more", &format!("{input}\n# more"));
        revoke(&workspace, &hcl, &[serial]);
        let why = refused(&workspace, "quorate plan", 1);
        assert!(why.contains(reason), "{why}");
    }
}

#[test]
fn renewal_keeps_the_outputs() {
    let workspace = applied(&format!("{SYSTEMD}output \"x\" {{ value = 1 }}"));
    succeeds(&workspace, "quorate apply -renew-only -auto-approve");
    succeeds(&workspace, "quorate plan -detailed-exitcode");
}
