//! A CA with a `sign_command`, on directory hosts. OpenSSL is the signer.

use std::fs;
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use super::Workspace;
use super::client_certificates::SYSTEMD;
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

/// Logs each request. The file `limit` has the number of requests after which it refuses.
const SIGNER: &str = r#"cd "$HOME" || exit
echo "$QUORATE_VALIDITY_SECONDS${QUORATE_ACTOR:-}" >> requests
if [ -e limit ] && [ "$(wc -l < requests)" -gt "$(cat limit)" ]; then
  echo "the signer is sealed" >&2
  exit 2
fi
openssl x509 -req -CA ca.crt -CAkey ca.key -days 30 $(cat options)
cat ca.crt
"#;

const DECLARED: &str = r#"quorate {
  sign_command "signer" {
    command = "sh ~/sign"
  }
}
"#;

const EXTERNAL: &str = r#"adopted_ca = "external"
  ca_certificate_pem = file("external.crt")
  ca_sign_command = "signer"
"#;

const APPLY: &str = "quorate apply -auto-approve";
const MEMBER_KEY: &str = "hosts/infra0/etc/etcd/member.key";

fn write(workspace: &Workspace, file: &str, text: &str) {
    fs::write(path(workspace, file), text).unwrap();
}

fn read(workspace: &Workspace, file: &str) -> String {
    fs::read_to_string(path(workspace, file)).unwrap()
}

/// Runs a script in the working directory, and returns its output.
fn shell(workspace: &Workspace, script: &str) -> String {
    let mut command = Command::new("sh");
    let output = command.args(["-ec", script]).current_dir(path(workspace, "")).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn add_signer(workspace: &Workspace) {
    write(workspace, "../home/sign", SIGNER);
    write(workspace, "signer.hcl", DECLARED);
    shell(
        workspace,
        "cd ../home; echo -copy_extensions copy > options; : > requests
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 \
           -subj /DC=org/DC=example/CN=external -keyout ca.key -out ca.crt
         cp ca.crt ../work/external.crt",
    );
}

fn configure(workspace: &Workspace, cas: &[&str], inputs: &str) {
    let inputs = format!("certificate_authorities = {cas:?}\n{inputs}");
    write(workspace, "main.hcl", &SYSTEMD.replace("# more", &inputs));
}

/// Returns a new cluster of two members whose certificates are from the signer.
fn with_signer() -> Workspace {
    let workspace = applied("");
    add_signer(&workspace);
    configure(&workspace, &["external"], EXTERNAL);
    succeeds(&workspace, APPLY);
    workspace
}

fn request_count(workspace: &Workspace) -> usize {
    read(workspace, "../home/requests").lines().count()
}

/// Lets the signer sign this many more certificates.
fn limit_signer(workspace: &Workspace, more: usize) {
    write(workspace, "../home/limit", &(request_count(workspace) + more).to_string());
}

fn host_files(workspace: &Workspace) -> String {
    shell(workspace, "find hosts -type f -exec cksum {} + | sort")
}

fn field(workspace: &Workspace, name: &str, file: &str) -> String {
    let line = shell(workspace, &format!("openssl x509 -noout -{name} -in {file}"));
    line.trim().split_once('=').unwrap().1.to_lowercase()
}

#[test]
fn rotation_moves_a_cluster_to_a_signer_and_back() {
    let workspace = applied(SYSTEMD);
    let issuer = || field(&workspace, "issuer", "hosts/infra1/etc/etcd/member.crt");
    let has_key = || read(&workspace, "quorate.state.json").contains("BEGIN AGE");
    add_signer(&workspace);
    configure(&workspace, &["etcd-ca", "external"], EXTERNAL);
    assert!(succeeds(&workspace, APPLY).contains("Every certificate of this CA can use etcd"));
    configure(&workspace, &["external", "etcd-ca"], EXTERNAL);
    assert!(succeeds(&workspace, "quorate plan -verbose").contains("sign command \"signer\""));
    succeeds(&workspace, "quorate plan -offline");
    refused(&workspace, "quorate apply -input=false", 1);
    assert_eq!(request_count(&workspace), 0);

    succeeds(&workspace, &format!("QUORATE_ACTOR=hidden {APPLY}"));
    assert_eq!(read(&workspace, "../home/requests"), "31536000\n31536000\n");
    assert!(issuer().ends_with("external"));
    configure(&workspace, &["external"], EXTERNAL);
    succeeds(&workspace, APPLY);
    assert!(!has_key());
    succeeds(&workspace, "quorate plan -detailed-exitcode");

    // The CA keeps its command although the module no longer supplies it.
    configure(&workspace, &["external", "own"], "");
    fs::remove_file(path(&workspace, MEMBER_KEY)).unwrap();
    succeeds(&workspace, APPLY);
    assert_eq!(request_count(&workspace), 3);
    limit_signer(&workspace, 0);
    for cas in [&["own", "external"][..], &["own"]] {
        configure(&workspace, cas, "");
        succeeds(&workspace, APPLY);
    }
    assert!(issuer().ends_with("own") && has_key());
}

#[test]
fn signer_that_fails_for_any_certificate_changes_nothing() {
    let workspace = with_signer();
    let before = host_files(&workspace);
    let inputs = format!(
        "{EXTERNAL}sans = [\"etcd.example.org\"]\nextra_args = {{ log-level = \"debug\" }}"
    );
    configure(&workspace, &["external"], &inputs);
    for working_requests in [0, 1] {
        limit_signer(&workspace, working_requests);
        let why = refused(&workspace, APPLY, 3);
        assert!(
            why.contains("the signer is sealed") && why.contains("Nothing was changed"),
            "{why}"
        );
        assert_eq!(host_files(&workspace), before);
    }
    limit_signer(&workspace, 4);
    write(&workspace, "../home/names", "subjectAltName=DNS:other");
    write(&workspace, "../home/options", "-extfile names");
    let why = refused(&workspace, APPLY, 3);
    assert!(why.contains("has the alternative names [DNS:other]"), "{why}");
    assert_eq!(host_files(&workspace), before);

    // The way out of a lost signer: the CA then issues nothing, and can be rotated.
    limit_signer(&workspace, 0);
    let inputs = inputs.replace("ca_sign_command = \"signer\"", "");
    configure(&workspace, &["external", "own"], &inputs);
    assert!(succeeds(&workspace, APPLY).contains("Cannot issue certificate"));
    for cas in [&["own", "external"][..], &["own"]] {
        configure(&workspace, cas, "");
        succeeds(&workspace, APPLY);
    }
}

#[test]
fn renewal_finds_the_command_and_follows_the_shortened_lifetime() {
    let workspace = with_signer();
    let before = host_files(&workspace);
    configure(&workspace, &["external"], &format!("{EXTERNAL}renew_before_hours = 800"));
    let why = refused(&workspace, APPLY, 1);
    assert!(why.contains("Invalid renewal window") && why.contains("to 720 hours"), "{why}");
    assert_eq!(host_files(&workspace), before);

    configure(&workspace, &["external"], &format!("{EXTERNAL}renew_before_hours = 700"));
    succeeds(&workspace, APPLY);
    succeeds(&workspace, "quorate apply -renew-only -auto-approve");
    assert_eq!(request_count(&workspace), 3);

    fs::remove_file(path(&workspace, MEMBER_KEY)).unwrap();
    write(&workspace, "main.hcl", "");
    succeeds(&workspace, "quorate apply -renew-only -auto-approve");
    assert_eq!(request_count(&workspace), 4);
    assert!(path(&workspace, MEMBER_KEY).exists());
}

#[test]
fn neither_the_state_nor_a_saved_plan_supplies_a_command() {
    let workspace = with_signer();
    assert!(!read(&workspace, "quorate.state.json").contains("~/sign"));
    fs::remove_file(path(&workspace, MEMBER_KEY)).unwrap();
    succeeds(&workspace, "quorate plan -out=plan.bin");
    shell(&workspace, "mv signer.hcl ..");
    assert!(succeeds(&workspace, "quorate plan").contains("Sign command not declared"));
    for line in ["quorate apply -renew-only -auto-approve", "quorate cert issue app"] {
        assert!(refused(&workspace, line, 1).contains("Sign command not declared"));
    }
    shell(&workspace, "mv main.hcl ..");
    assert!(refused(&workspace, "quorate apply plan.bin", 1).contains("Sign command not declared"));
    assert_eq!(request_count(&workspace), 2);

    shell(&workspace, "mv ../*.hcl .");
    succeeds(&workspace, "quorate apply plan.bin");
    assert_eq!(request_count(&workspace), 3);
}

#[test]
fn confined_configuration_needs_consent_to_run_a_sign_command() {
    let workspace = with_signer();
    write(&workspace, "signer.hcl", &DECLARED.replace("sh ~/sign", "~/a,b"));
    shell(&workspace, "cp ../home/sign ../home/a,b; chmod +x ../home/a,b");
    fs::remove_file(path(&workspace, MEMBER_KEY)).unwrap();
    let confined = "QUORATE_CONFINE=. QUORATE_ALLOW=root_dir=hosts,sign_command=";
    let why = refused(&workspace, &format!("{confined}signer quorate plan -offline"), 1);
    assert!(why.contains("sign_command=~/a%2Cb"), "{why}");
    for line in [APPLY, "quorate cert issue app"] {
        let before = request_count(&workspace);
        let why = refused(&workspace, &format!("{confined}signer {line}"), 3);
        assert!(why.contains("sign_command=~/a%2Cb"), "{why}");
        assert_eq!(request_count(&workspace), before);
        succeeds(&workspace, &format!("{confined}~/a%2Cb {line}"));
    }
}

#[test]
fn certificates_of_clients_and_api_servers_are_signed_recorded_and_revoked() {
    let workspace = with_signer();
    let inputs = format!("{EXTERNAL}control_planes = {{ cp = \"10.0.1.9\" }}\n");
    configure(&workspace, &["external"], &inputs);
    succeeds(&workspace, APPLY);
    succeeds(&workspace, "quorate cert issue app");
    assert!(
        refused(&workspace, "quorate cert issue short -valid-for=1d", 3).contains("later than")
    );
    assert!(!path(&workspace, "short").exists());
    let listed = succeeds(&workspace, "quorate cert list");
    for file in ["app/tls.crt", "hosts/cp/etc/kubernetes/pki/apiserver-etcd-client.crt"] {
        shell(&workspace, &format!("openssl verify -purpose sslclient -CAfile app/ca.crt {file}"));
        assert!(listed.contains(&field(&workspace, "serial", file)), "{listed}");
    }

    limit_signer(&workspace, 0);
    let serial = field(&workspace, "serial", "app/tls.crt");
    configure(&workspace, &["external"], &format!("{inputs}revoked_serials = [{serial:?}]"));
    succeeds(&workspace, APPLY);
    let list = "openssl crl -inform DER -noout -text -in hosts/infra0/etc/etcd/revoked.crl";
    assert!(shell(&workspace, list).to_lowercase().contains(&serial));
}

#[test]
fn client_certificate_without_a_common_name_is_signed() {
    let workspace = with_signer();
    succeeds(&workspace, "quorate cert issue patroni -no-common-name");
    assert_eq!(field(&workspace, "subject", "patroni/tls.crt").replace(' ', ""), "o=patroni");
    shell(&workspace, "openssl verify -purpose sslclient -CAfile external.crt patroni/tls.crt");

    // With a common name, the gateway would reject the client.
    write(&workspace, "../home/options", "-copy_extensions copy -subj /O=other/CN=other");
    let why = refused(&workspace, "quorate cert issue other -no-common-name", 3);
    assert!(why.contains("CN=other"), "{why}");
}

#[test]
fn separate_peer_ca_has_a_signer_of_its_own() {
    let workspace = applied("");
    add_signer(&workspace);
    write(
        &workspace,
        "peer.hcl",
        &DECLARED.replace("signer", "peer").replace("sh ~/sign", "HOME=~/peer sh ~/sign"),
    );
    shell(
        &workspace,
        "mkdir ../home/peer; cd ../home/peer; cp ../options .
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 \
           -subj /CN=peers -keyout ca.key -out ca.crt
         cp ca.crt ../../work/peers.crt",
    );
    let inputs = format!(
        r#"{EXTERNAL}peer_ca_file = "/etc/etcd/peer-ca.crt"
           peer_ca_certificate_pem = file("peers.crt")
           peer_ca_sign_command    = "peer"
        "#
    );
    configure(&workspace, &["external"], &inputs);
    succeeds(&workspace, APPLY);
    succeeds(&workspace, "quorate plan -detailed-exitcode");
    assert!(!read(&workspace, "quorate.state.json").contains("BEGIN AGE"));

    fs::remove_file(path(&workspace, "hosts/infra1/etc/etcd/peer.key")).unwrap();
    limit_signer(&workspace, 0);
    succeeds(&workspace, "quorate apply -renew-only -auto-approve");
    assert_eq!(read(&workspace, "../home/peer/requests").lines().count(), 3);
    shell(
        &workspace,
        "cd hosts/infra1/etc/etcd
         openssl verify -CAfile ca.crt member.crt; openssl verify -CAfile peer-ca.crt peer.crt",
    );
    assert!(field(&workspace, "issuer", "hosts/infra1/etc/etcd/peer.crt").ends_with("peers"));

    // A client must not get a certificate that the peer port accepts.
    limit_signer(&workspace, 1);
    succeeds(&workspace, "quorate cert issue app");
    assert!(field(&workspace, "issuer", "app/tls.crt").ends_with("external"));
    assert_eq!(read(&workspace, "app/ca.crt"), read(&workspace, "external.crt"));
}

#[test]
fn mistakes_in_the_configuration_are_refused() {
    let workspace = applied(SYSTEMD);
    add_signer(&workspace);
    let own_ca = "ca_certificate_pem = file(\"hosts/infra0/etc/etcd/ca.crt\")";
    configure(&workspace, &["etcd-ca"], &format!("{own_ca}\nca_sign_command = \"signer\""));
    assert!(refused(&workspace, APPLY, 1).contains("The key of this CA is in the state"));
    for (inputs, expected) in [
        (format!("{EXTERNAL}ca_private_key_pem = \"key\""), "not both"),
        (EXTERNAL.replace("signer", "singer"), "Sign command not declared"),
    ] {
        configure(&workspace, &["etcd-ca", "external"], &inputs);
        let why = refused(&workspace, APPLY, 1);
        assert!(why.contains(expected), "{why}");
    }
    for (settings, expected) in [
        (DECLARED.repeat(2), "was already declared"),
        (DECLARED.replace("\"sh ~/sign\"", "[\"sh\"]"), "as one string"),
        (DECLARED.replace("command = \"sh ~/sign\"", ""), "\"command\" is required"),
        (DECLARED.replace("\"signer\"", ""), "Missing block label"),
    ] {
        write(&workspace, "signer.hcl", &settings);
        let why = refused(&workspace, "quorate validate", 1);
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn command_that_hangs_does_not_outlive_quorate() {
    let workspace = with_signer();
    fs::remove_file(path(&workspace, MEMBER_KEY)).unwrap();
    shell(&workspace, "mkfifo ../home/alive");
    write(&workspace, "../home/sign", "exec 3> ~/alive; sleep 600 & wait");
    for (arguments, signal, status) in [
        ("apply -auto-approve", "INT", Some(4)),
        ("cert issue app", "INT", Some(4)),
        ("apply -auto-approve", "KILL", None),
    ] {
        let mut command = Command::new("/usr/bin/env");
        command.args(["--default-signal=INT", env!("CARGO_BIN_EXE_quorate")]);
        command.args(arguments.split(' ')).stdout(Stdio::null()).stderr(Stdio::null());
        command.env_clear().env("HOME", path(&workspace, "../home"));
        let mut quorate = command.current_dir(path(&workspace, "")).spawn().unwrap();
        // Opening the pipe waits for the sign command, and reading it for the last of its children.
        let mut alive = fs::File::open(path(&workspace, "../home/alive")).unwrap();
        shell(&workspace, &format!("kill -s {signal} {}", quorate.id()));
        assert_eq!(quorate.wait().unwrap().code(), status, "{arguments}");
        let (sender, closed) = mpsc::channel();
        thread::spawn(move || sender.send(alive.read(&mut [0]).unwrap()));
        assert_eq!(closed.recv_timeout(Duration::from_secs(50)), Ok(0), "{arguments}, {signal}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn certificate_is_installed_only_once_it_is_valid_by_the_clock_of_its_host() {
    const LAG_SECONDS: i64 = 4;
    let workspace = applied("");
    add_signer(&workspace);
    let date = format!("#!/bin/sh\nexec /bin/date -d '{LAG_SECONDS} seconds ago' \"$@\"\n");
    write(&workspace, "../home/date", &date);
    let ids = shell(&workspace, "chmod +x ../home/date; mkdir hosts/a; id -un; id -gn");
    let (user, group) = ids.trim().split_once('\n').unwrap();
    let config = format!(
        r#"data "host" "a" {{
             transport = "local"
             root      = "{root}"
             sudo      = false
           }}
           resource "pki_ca" "external" {{
             common_name     = "external"
             certificate_pem = file("external.crt")
             sign_command    = "signer"
           }}
           resource "pki_certificate" "app" {{
             host        = data.host.a
             ca          = pki_ca.external
             profile     = "custom"
             common_name = "app"
             algorithm   = "ECDSA-P256"
             cert_path   = "/app.crt"
             key_path    = "/app.key"
             owner       = "{user}"
             group       = "{group}"
           }}"#,
        root = path(&workspace, "hosts/a").display()
    );
    write(&workspace, "main.hcl", &config);
    let home = path(&workspace, "../home");
    succeeds(&workspace, &format!("PATH={}:/usr/bin:/bin {APPLY}", home.display()));

    let seconds = |script: &str| shell(&workspace, script).trim().parse::<i64>().unwrap();
    let start = field(&workspace, "startdate", "hosts/a/app.crt");
    let installed = seconds("stat -c %Y hosts/a/app.crt");
    assert!(installed - LAG_SECONDS >= seconds(&format!("date -d '{start}' +%s")));
}
