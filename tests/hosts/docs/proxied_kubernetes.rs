//! One control plane node and a worker, from bare addresses and without a load balancer.

use super::reader::{Reader, assert_contains, script};
use super::shared_cluster::{SharedCluster, release_options};
use crate::{judge, lab};

/// Runs a command that must fail, and then the commands of kubectl that its error advises.
fn follow_advice(reader: &Reader, command: &str, status: i32) -> String {
    let error = reader.run_expecting(command, status);
    println!("{error}");
    let lines = error.lines().map(|line| line.trim_start_matches(['│', ' ']));
    for line in lines.filter(|line| line.starts_with("echo ") || line.starts_with("kubectl ")) {
        reader.run(line);
    }
    error
}

fn declare(reader: &Reader, fields: &str) {
    let object = format!(
        r#"{{ apiVersion = "v1", kind = "ConfigMap", metadata = {{ name = "a" }}, {fields} }}"#
    );
    reader.configure(
        "kubernetes",
        &format!("manifests = {{ cni = local.flannel, a = yamlencode({object}) }}"),
    );
}

fn refusals_of_manifests_have_a_way_out(reader: &Reader) {
    reader.run("kubectl create configmap a --from-literal=color=red");
    declare(reader, r#"data = { color = "blue" }"#);
    assert_contains(&follow_advice(reader, "quorate plan", 1), "belongs to someone else");
    let conflict = follow_advice(reader, "quorate apply", 3);
    assert_contains(&conflict, "kubectl-create");
    assert_contains(&conflict, ".data.color");
    reader.run("quorate apply");
    assert_eq!(reader.run("kubectl get configmap a -o jsonpath={.data.color}").trim(), "blue");

    declare(reader, "date = {}");
    assert_contains(&reader.run_expecting("quorate apply", 3), ".date");
    declare(reader, r#"data = { color = "green" }"#);
}

#[test]
#[ignore = "needs the lab"]
fn worker_reconnects_to_a_control_plane_that_is_rebuilt_at_another_address() {
    script("machines", &["up", "2"]);
    script("machines", &["balance", "h1", "h3"]);
    let cluster = SharedCluster::attach();
    let reader = &cluster.reader;
    let options = release_options(&lab::env("LAB_KUBERNETES"));
    reader.run(&format!(
        "quorate init -node root@10.77.0.11 -worker root@10.77.0.12 -etcd-mirror={} {options}",
        lab::mirror()
    ));

    lab::on(
        "h2",
        "apt-get update && apt-get install -y nftables && nft 'add table inet f
         add chain inet f input { type filter hook input priority 0; }
         add rule inet f input udp dport 8472 drop'",
    );
    let blocked = reader.run_expecting("QUORATE_TIMEOUT_SCALE=1 quorate apply", 3);
    println!("{blocked}");
    assert_contains(&blocked, "UDP port 8472");
    lab::on("h2", "nft delete table inet f");
    println!("{}", reader.run("quorate apply; quorate kubernetes kubeconfig ~/.kube/config"));
    script("machines", &["deploy", "h1"]);
    refusals_of_manifests_have_a_way_out(reader);

    reader.run("quorate snapshot save backup.db; quorate apply");
    lab::lab(&["off", "h1"]);
    cluster.reinstall(&["h3"]);
    reader.run("sed -i s/10.77.0.11/10.77.0.13/ main.hcl");
    println!("{}", reader.run("quorate restore -powered-off=h1 backup.db"));
    judge::assert_healthy();
    // The snapshot is from before the last apply.
    assert_contains(&reader.run("quorate apply"), "ConfigMap a");
    reader.run("quorate plan -detailed-exitcode");
}
