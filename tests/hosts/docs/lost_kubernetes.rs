//! The loss of a Kubernetes cluster's etcd quorum, or of all its etcd and control plane hosts.

use std::time::Instant;

use super::everyday::THREE;
use super::kubernetes::{
    create, init_for_prepared_nodes, install_kubectl, lab_inputs, upgrade_control_plane,
    wait_for_kube_proxy, wait_for_nodes,
};
use super::reader::{Hosts, Reader, assert_contains};
use crate::external_etcd::Balancer;
use crate::kubernetes::until;
use crate::s3_server::S3Server;
use crate::{judge, lab};

const NODES: [&str; 2] = ["h4", "h5"];
/// Otherwise, open watches delay each restart of an API server by 30 seconds.
const FAST_RESTARTS: &str = r#"cluster_configuration = {
  apiServer = { extraArgs = [{ name = "shutdown-watch-termination-grace-period", value = "1s" }] }
}"#;

/// Restarts the API servers with these keys. Like the Kubernetes documentation, this edits the
/// manifests and not kubeadm's ConfigMap.
fn encrypt_with(keys: &[&str]) {
    let keys: String =
        keys.iter().map(|key| format!("{{name: {key}, secret: {}}},", key.repeat(8))).collect();
    let script = format!(
        "cd /etc/kubernetes; m=manifests/kube-apiserver.yaml; old=$(pidof kube-apiserver)
         echo '{{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration,
           resources: [{{resources: [secrets], providers: [aescbc: {{keys: [{keys}]}}, identity: {{}}]}}]}}' |
           sed '1i ---' > pki/enc.yaml
         sed -e /encryption-provider/d -e /restarted-after/d \\
           -e '/- kube-apiserver$/a\\    - --encryption-provider-config=/etc/kubernetes/pki/enc.yaml' \\
           -e \"/^  labels:/a\\    restarted-after: pid$old\" $m > next
         mv next $m; while kill -0 $old 2>/dev/null; do sleep 1; done"
    );
    let restarts = NODES.map(|node| lab::begin(node, &script));
    restarts.into_iter().for_each(|mut restart| assert!(restart.wait().unwrap().success()));
    NODES.into_iter().for_each(crate::kubernetes::wait_for_api_server);
}

fn lose_everything_but_the_worker(reader: &Reader) {
    reader.reinstall(&["h1", "h2", "h3", "h4", "h5"]);
    NODES.iter().for_each(|node| drop(lab::lab(&["kubernetes", node])));
}

/// Checks each API server with the old credentials, and that the worker renews its lease.
fn assert_recovered(reader: &Reader, token: &str) {
    for address in ["10.77.0.14", "10.77.0.15"] {
        let kubectl = format!("kubectl --server=https://{address}:6443");
        assert_contains(&reader.run(&format!("{kubectl} get secret app -o yaml")), "aGlkZGVu");
        let version = format!("Server Version: v{}", lab::env("LAB_KUBERNETES"));
        assert_contains(&reader.run(&format!("{kubectl} version")), &version);
        let as_account = "--kubeconfig=/dev/null --insecure-skip-tls-verify auth whoami --token";
        assert_contains(&reader.run(&format!("{kubectl} {as_account} {token}")), "default:default");
    }
    let lease = || reader.run("sleep 2; kubectl -n kube-node-lease get lease worker0 -o yaml");
    let restored = lease();
    until("the worker renews its lease", || lease() != restored);
    wait_for_nodes(reader, 3);
    judge::assert_new_pod_works();
    let stored = "kubectl delete secret new --ignore-not-found; kubectl create secret generic new
                  quorate etcdctl get /registry/secrets/default/new | grep -ac k8s:enc:aescbc:v1:key2:";
    reader.run(stored);
    reader.assert_converged(&THREE);
}

/// Gives the host `name` the address of the lab's `host` in the configuration.
fn readdress(reader: &Reader, name: &str, host: &str) {
    let address = format!("10.77.0.1{}", &host[1..]);
    reader.run(&format!(r#"sed -i -E 's/({name} *= *)"[0-9.]+"/\1"{address}"/' main.hcl"#));
}

/// The kubelet restarts an API server whose etcd has no quorum. The new process cannot load its
/// RBAC rules, and forbids every request.
#[test]
#[ignore = "needs the lab"]
fn quorum_is_recovered_while_the_api_server_forbids_every_request() {
    let addresses = ["10.0.0.6", "10.0.0.7", "10.0.0.8", "10.0.0.11"];
    let mut reader = Reader::new(Hosts::WithKubelet, &addresses);
    lab::lab(&["kubernetes", "h4"]);
    install_kubectl(&reader);
    let init = format!(
        "mkdir prod; cd prod; quorate init -etcd-mirror={} infra0=ops@10.77.0.11 \
         infra1=ops@10.77.0.12 infra2=ops@10.77.0.13 -node cp0=ops@10.77.0.14 \
         -control-plane-endpoint=10.77.0.14:6443",
        lab::mirror()
    );
    init_for_prepared_nodes(&mut reader, |reader| reader.run(&init));
    reader.configure("kubernetes", &format!("{}\n{FAST_RESTARTS}", lab_inputs()));
    reader.run("quorate apply; quorate kubernetes kubeconfig ~/.kube/config");
    reader.run("kubectl create secret generic app --from-literal=password=hidden");
    judge::deploy("h4");
    // The survivor acknowledges this write only after it has applied the earlier ones.
    reader.run("quorate etcdctl -member=infra0 put first written");

    let watch = judge::Watch::begin();
    for host in ["h2", "h3"] {
        lab::lab(&["off", host]);
    }
    lab::on("h4", "kill -KILL $(pidof kube-apiserver)");
    let readyz =
        "kubectl --kubeconfig=/etc/kubernetes/admin.conf --request-timeout=5s get --raw /readyz";
    until("the API server forbids /readyz", || {
        lab::succeeds_on("h4", &format!("({readyz} || true) 2>&1 | grep Forbidden"))
    });
    reader.follow("disaster-recovery.md#recover-from-quorum-loss");
    watch.end().assert_service_kept_serving();
    judge::assert_new_pod_works();
    assert_contains(&reader.run("kubectl get secret app -o yaml"), "aGlkZGVu");
    lab::on("h4", "! grep -F 10.77.0.12:2379 /etc/kubernetes/manifests/kube-apiserver.yaml");
    reader.assert_converged(&["infra0"]);
}

/// The lab has nine addresses, so the two hosts that do not boot have each other's old one.
#[test]
#[ignore = "needs the lab"]
fn kubernetes_is_rebuilt_at_new_addresses_without_a_member_and_a_node() {
    let (mut reader, balancer) = create(6, &lab::env("LAB_KUBERNETES"), FAST_RESTARTS);
    reader.run("kubectl create secret generic app --from-literal=password=hidden");
    reader.follow("connect-clients.md#get-the-endpoints");
    let server = S3Server::start("ACCESS_KEY", "SECRET_KEY");
    server.request(&["-X", "PUT"], "backups").unwrap();
    reader.follow("backup-and-restore.md#store-backups-in-s3");
    let kubeconfig = std::fs::read(reader.terminal.home().join("prod.kubeconfig")).unwrap();
    reader.move_to_new_machine();
    install_kubectl(&reader);
    reader.run("mkdir ~/.kube");
    std::fs::write(reader.terminal.home().join(".kube/config"), kubeconfig).unwrap();

    lab::lab(&["up", "9"]);
    for host in ["h1", "h2", "h3", "h4", "h5"] {
        lab::lab(&["off", host]);
    }
    drop(balancer);
    let _balancer = Balancer::before(&["h9", "h3"]);
    lab::lab(&["kubernetes", "h9"]);
    let hosts =
        [("infra0", "h7"), ("infra1", "h8"), ("infra2", "h5"), ("cp0", "h3"), ("cp1", "h9")];
    for (name, host) in hosts {
        readdress(&reader, name, host);
    }
    let procedure = reader.code_of("disaster-recovery.md#rebuild-kubernetes");
    let restore = "restore -powered-off=infra0,infra1,infra2 latest";
    let output = reader.run_expecting(&procedure.replace("restore latest", restore), 3);
    println!("{output}");
    let (_, last_lines) = output.split_once("Apply incomplete: hosts are unreachable").unwrap();
    let last_lines = &last_lines.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_contains(last_lines, "remove it from `members` in module.etcd");
    assert_contains(last_lines, "remove it from `nodes` in module.kubernetes");
    assert!(!last_lines.contains("at least three"), "{last_lines}");

    assert_contains(&reader.run("kubectl get secret app -o yaml"), "aGlkZGVu");
    let endpoints = reader.run("quorate output -raw endpoints_csv");
    assert_eq!(endpoints.trim(), "https://10.77.0.17:2379,https://10.77.0.18:2379");
    for host in ["h7", "h8"] {
        lab::on(host, "systemctl is-active etcd-snapshot.timer");
    }
    assert_contains(&reader.run_expecting("quorate apply", 3), "No changes.");

    reader.reinstall(&["h3", "h5"]);
    lab::lab(&["kubernetes", "h3"]);
    println!("{}", reader.follow("disaster-recovery.md#if-a-new-host-does-not-boot"));
    reader.assert_converged(&THREE);
    wait_for_nodes(&reader, 3);
    wait_for_kube_proxy(&["h3", "h9"]);
    judge::assert_new_pod_works();
    lab::on("h5", "systemctl is-active etcd-snapshot.timer");
    for host in ["h3", "h9"] {
        lab::on(host, "grep -F 10.77.0.15:2379 /etc/kubernetes/manifests/kube-apiserver.yaml");
    }
    reader.run("kubectl --server=https://10.77.0.13:6443 get secret app");
}

#[test]
#[ignore = "needs the lab"]
fn kubernetes_is_rebuilt_after_an_upgrade_and_a_key_rotation() {
    let (mut reader, _balancer) = create(6, &lab::kubernetes_before_upgrade(), FAST_RESTARTS);
    judge::keeps_serving(upgrade_control_plane);
    reader.run("quorate apply");
    let old_state = reader.terminal.dir().join("quorate.state.json");
    let old_state = std::fs::read(old_state).unwrap();

    encrypt_with(&["key1"]);
    reader.run("kubectl create secret generic app --from-literal=password=hidden");
    let token = reader.run("kubectl create token default --duration=3h");
    assert_contains(&reader.run("quorate status"), "Kubernetes keys are not captured");
    let unproven = "quorate snapshot save ~/a.db; quorate snapshot verify ~/a.db";
    assert_contains(&reader.run_expecting(unproven, 1), "aescbc:key1");
    reader.reinstall(&["h4"]);
    lab::lab(&["kubernetes", "h4"]);
    reader.run("quorate apply");
    let version = lab::env("LAB_KUBERNETES");
    lab::on("h4", &format!("grep :v{version} /etc/kubernetes/manifests/kube-apiserver.yaml"));
    reader.run("kubectl --server=https://10.77.0.14:6443 get secret app");
    reader.assert_converged(&THREE);
    let server = S3Server::start("ACCESS_KEY", "SECRET_KEY");
    server.request(&["-X", "PUT"], "backups").unwrap();
    reader.follow("backup-and-restore.md#store-backups-in-s3");

    // The backup is older than this rotation.
    encrypt_with(&["key2", "key1"]);
    reader.run("kubectl get secrets -A -o json | kubectl replace -f -");
    encrypt_with(&["key2"]);
    assert_contains(&reader.run("quorate apply; quorate snapshot verify latest"), "Proven");
    assert_contains(&reader.run_expecting("quorate restore latest", 1), "cannot decrypt");

    let kubeconfig = std::fs::read(reader.terminal.home().join("prod.kubeconfig")).unwrap();
    let worker = || lab::on("h6", "pidof kubelet; cat /etc/kubernetes/kubelet.conf");
    let before = worker();
    reader.move_to_new_machine();
    install_kubectl(&reader);
    reader.run("mkdir ~/.kube");
    std::fs::write(reader.terminal.home().join(".kube/config"), kubeconfig).unwrap();
    lose_everything_but_the_worker(&reader);
    let started = Instant::now();
    let output = reader.follow("disaster-recovery.md#rebuild-kubernetes");
    println!("{output}\nrebuilt in {:?}", started.elapsed());
    assert_recovered(&reader, token.trim());
    assert_eq!(worker(), before);

    // Without the signing key, `restore` uses no copy of the state.
    reader.run("rm quorate.state.json* quorate.signing-key");
    lose_everything_but_the_worker(&reader);
    reader.configure("kubernetes", "workers = {}");
    let restore = || reader.run_expecting("quorate restore latest", 1);
    assert_contains(&restore(), "Kubernetes keys are missing");
    std::fs::write(reader.terminal.dir().join("quorate.state.json"), old_state).unwrap();
    let newest = server.names().pop().unwrap();
    let object = server.request(&[], &format!("backups/etcd/prod/{newest}")).unwrap();
    std::fs::write(reader.terminal.dir().join("a.age"), object).unwrap();
    let outdated = "age -d -i ~/backup/identity.txt a.age | gunzip > a.db; quorate restore a.db";
    assert_contains(&reader.run_expecting(outdated, 1), "Encryption key is not in the state");
    assert!(!lab::succeeds_on("h1", "test -e /etc/kubernetes/pki"));

    reader.run("rm -f quorate.state.json* quorate.signing-key; quorate restore -etcd-only a.db");
    assert_contains(&reader.run_expecting("quorate apply", 3), "kubeconfig");
    assert!(!lab::succeeds_on("h4", "test -e /etc/kubernetes/pki/ca.key"));
}
