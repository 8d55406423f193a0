//! The procedure for a Kubernetes cluster, with one etcd member and one control plane node.

use std::fs;

use super::attacker::{KeyPair, forge_etcd_certificate, readable_secrets};
use super::team::Team;
use crate::cluster::combined_output;
use crate::guides::APPLY;
use crate::kubernetes::wait_for_api_server;
use crate::workspace::Workspace;
use crate::{judge, lab};

const ETCD: [&str; 1] = ["10.77.0.11"];

/// Reinstalls both hosts, and returns a new directory with the cluster's configuration.
fn on_new_hosts() -> Workspace {
    lab::lab(&["reset", "h1", "h2"]);
    lab::lab(&["kubernetes", "h2"]);
    let workspace = Workspace::single_service("");
    let kubernetes = format!(
        r#"data "host" "node" {{
          address     = "10.77.0.12"
          config_file = {:?}
        }}
        module "kubernetes" {{
          source                  = "builtin:control-plane"
          etcd                    = module.etcd
          hosts                   = {{ cp0 = data.host.node }}
          nodes                   = {{ cp0 = "10.77.0.12" }}
          control_plane_endpoint  = "10.77.0.12:6443"
        }}
        output "endpoints""#,
        lab::env("LAB_SSH_CONFIG")
    );
    workspace.edit("output \"endpoints\"", &kubernetes);
    workspace
}

/// Returns the HTTP status of a request for all Secrets, with these flags of curl.
fn status_of_request(credentials: &[&str]) -> String {
    let mut curl = lab::operator("curl");
    curl.args(["-sk", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}"]).args(credentials);
    combined_output(&curl.arg("https://10.77.0.12:6443/api/v1/secrets").output().unwrap())
}

fn kubectl(arguments: &str) -> String {
    lab::on("h2", &format!("kubectl --kubeconfig=/etc/kubernetes/admin.conf {arguments}"))
}

#[test]
#[ignore = "needs the lab"]
fn only_a_new_cluster_ends_the_access_of_a_recipient() {
    let team = Team::of(on_new_hosts());
    let Team { ada, eve, .. } = &team;
    team.create_cluster();
    wait_for_api_server("h2");
    eve.run(&["kubernetes", "export-keys", "keys"]).expect_exit(0);
    let administrator = KeyPair::forge(eve, "keys", "/O=system:masters/CN=eve");
    let etcd_client = forge_etcd_certificate(eve, &team.state());
    kubectl("create serviceaccount spy");
    kubectl(
        "create clusterrolebinding spy --clusterrole=cluster-admin --serviceaccount=default:spy",
    );
    let bearer = format!("Authorization: Bearer {}", kubectl("create token spy").trim());
    let certificate = administrator.certificate.display().to_string();
    let key = administrator.key.display().to_string();
    let statuses = || {
        let with_certificate = status_of_request(&["--cert", &certificate, "--key", &key]);
        [with_certificate, status_of_request(&["-H", &bearer])]
    };
    assert_eq!(etcd_client.open_ports(&ETCD), 2);

    team.set_recipients(&[ada]);
    ada.run(&["state", "reseal"]).expect_exit(0);
    assert_eq!(readable_secrets(eve, &team.state()), 0);
    ada.run(&["kubernetes", "export-keys", "keys"]).expect_exit(0);
    assert_eq!(statuses(), ["200"; 2], "the page admits this");

    let new = on_new_hosts();
    new.run(&APPLY).expect_exit(0);
    wait_for_api_server("h2");

    judge::deploy("h2");
    judge::assert_new_pod_works();
    assert_eq!(statuses(), ["401"; 2]);
    assert_eq!(etcd_client.open_ports(&ETCD), 0);
    let state = fs::read_to_string(new.work().join("quorate.state.json")).unwrap();
    assert_eq!(readable_secrets(eve, &state), 0);
    // With any of the old keys, the attacker could make new credentials.
    for name in ["ca.key", "front-proxy-ca.key", "sa.key"] {
        let stolen = fs::read_to_string(eve.work().join("keys").join(name)).unwrap();
        assert_ne!(lab::on("h2", &format!("cat /etc/kubernetes/pki/{name}")), stolen);
    }
}
