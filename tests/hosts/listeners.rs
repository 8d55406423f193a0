//! Quorate reports exactly those listeners of a real etcd that admit a client without a
//! certificate.

use crate::cluster::Client;
use crate::guides::APPLY;
use crate::lab::{self, HOSTS};
use crate::snapshots::assert_prints;
use crate::workspace::Workspace;

const WARNING: &str = "Warning: Listener requires no certificate";
const GATEWAY: &str = "http://10.77.0.11:2382";
const HOST: &str = "root@10.77.0.11";

/// Creates a cluster of one member that has the key `/secret`.
fn create(workspace: Workspace) -> Workspace {
    lab::lab(&["reset", "h1"]);
    workspace.run(&APPLY).expect_exit(0);
    assert!(Client::new().run(HOSTS[0].2, &["put", "/secret", "marker"]).status.success());
    workspace
}

/// Returns true if another machine can read the key without a certificate.
fn leaks(url: &str) -> bool {
    let mut curl = lab::operator("curl");
    curl.args(["-sk", "--noproxy", "*", "-m", "20", "-d", r#"{"key":"L3NlY3JldA=="}"#]);
    let output = curl.arg(format!("{url}/v3/kv/range")).output().unwrap();
    String::from_utf8_lossy(&output.stdout).contains("bWFya2Vy")
}

/// Asserts that `plan` and both forms of `status` report a listener, and that the plan succeeds.
fn assert_reported(workspace: &Workspace, url: &str) {
    for run in [
        workspace.run(&["plan"]).expect_exit(0),
        workspace.run(&["status", "-detailed-exitcode"]).expect_exit(2),
        Workspace::empty().run(&["status", HOST]).expect_exit(0),
    ] {
        assert_eq!(run.err.matches(WARNING).count(), 1, "{}", run.err);
        assert_prints(&run, &format!("infra0 accepts clients at {url}"));
    }
}

fn assert_adopt_reports(url: &str) {
    let run = Workspace::empty().run(&["adopt", HOST]).expect_exit(0);
    assert_prints(&run, &format!("{WARNING} infra0 accepts clients at {url}"));
}

fn restart_after(script: &str) {
    lab::on("h1", &format!("{script} && systemctl reset-failed etcd && systemctl restart etcd"));
    Client::new().wait_until_healthy();
}

/// Opens the JSON gateway with an input, which needs the override.
fn check_override(workspace: &Workspace, input: &str) {
    workspace.with_inputs(input);
    assert_prints(&workspace.run(&APPLY).expect_exit(1), "Listener would require no certificate");
    assert!(!leaks(GATEWAY));
    workspace.with_inputs(r#"override_flags = ["listen-client-http-urls"]"#);
    assert_prints(&workspace.run(&APPLY).expect_exit(0), WARNING);
    assert!(leaks(GATEWAY));
    assert_reported(workspace, GATEWAY);
    assert_adopt_reports(GATEWAY);
}

#[test]
#[ignore = "needs the lab"]
fn no_port_serves_data_without_a_certificate_unless_overridden() {
    let input = format!("extra_args = {{ listen-client-http-urls = {GATEWAY:?} }}");
    check_override(&create(Workspace::single_service("")), &input);
}

#[test]
#[ignore = "needs the lab"]
fn listener_in_a_variable_of_a_static_pod_is_judged() {
    let input = format!("extra_envs = {{ ETCD_LISTEN_CLIENT_HTTP_URLS = {GATEWAY:?} }}");
    check_override(&create(Workspace::static_pods().single_member()), &input);
}

#[test]
#[ignore = "needs the lab"]
fn listener_that_was_opened_by_hand_is_reported() {
    let workspace = create(Workspace::single_service(""));
    let edit = |script: &str| restart_after(&format!("sed -i '{script}' /etc/default/etcd"));
    let client_url = "https://10.77.0.11:2379";

    // The CA file alone makes etcd require a certificate.
    edit("/CLIENT_CERT_AUTH/d");
    assert!(!leaks(client_url));
    assert!(!workspace.run(&["status"]).expect_exit(0).err.contains(WARNING));

    let loopback = "http://127.0.0.1:2379";
    edit(&format!(r#"s|^ETCD_LISTEN_CLIENT_URLS="[^"]*|&,{loopback}|"#));
    lab::on("h1", "setpriv --reuid=nobody etcdctl get /secret | grep -q marker");
    assert_adopt_reports(loopback);
    // The process keeps the listener after the file has lost it.
    lab::on("h1", &format!("sed -i 's|,{loopback}||' /etc/default/etcd"));
    assert_reported(&workspace, loopback);

    edit("/^ETCD_TRUSTED_CA_FILE/d");
    assert!(leaks(client_url));
    assert_prints(&workspace.run(&["status"]), &format!("{client_url} without a trusted CA"));
    workspace.run(&APPLY).expect_exit(0);
    assert!(!leaks(client_url));
    assert!(!workspace.run(&["status"]).expect_exit(0).err.contains(WARNING));
}

#[test]
#[ignore = "needs the lab"]
fn listener_in_a_yaml_file_is_reported() {
    let workspace = create(Workspace::single_service("settings_file = \"/etc/etcd/etcd.yml\""));
    assert!(!workspace.run(&["status"]).expect_exit(0).err.contains(WARNING));
    restart_after(&format!("echo 'listen-client-http-urls: {GATEWAY}' >>/etc/etcd/etcd.yml"));
    assert!(leaks(GATEWAY));
    assert_reported(&workspace, GATEWAY);
    assert_adopt_reports(GATEWAY);
}
