//! The reconfiguration of a running control plane, and the renewal of its certificates.

use std::process::Child;

use super::everyday::THREE;
use super::kubernetes::{create, upgrade_control_plane};
use super::reader::{Reader, assert_contains};
use crate::kubernetes::wait_for_api_server;
use crate::offline::assert_same_review;
use crate::{judge, lab};

const RECONFIGURE: &str = "reconfigure-kubernetes.md#put-the-settings-in-the-module";
const RENEW: &str = "access.md#renew-the-certificates-of-kubernetes";
const NODES: [&str; 2] = ["h4", "h5"];
const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";

/// A client on h4 that writes through the load balancer, and retries each request once.
struct Client(Child);

impl Client {
    fn begin() -> Client {
        Client(lab::begin(
            "h4",
            r#"cp /etc/kubernetes/admin.conf /root/client.conf
               create() { kubectl --kubeconfig=/root/client.conf create configmap "$1" 2>&1; }
               n=0; until test -e /tmp/enough; do
                 n=$((n + 1)); create first-$n || create retry-$n || echo FAILED; sleep 2
               done > /root/requests"#,
        ))
    }

    fn assert_no_failure(mut self) {
        lab::on("h4", "touch /tmp/enough");
        self.0.wait().unwrap();
        let requests = lab::on("h4", "cat /root/requests");
        let retried = requests.matches("retry-").count();
        println!("{} requests, {retried} retried", requests.matches("created").count());
        assert!(requests.lines().count() > 10 && !requests.contains("FAILED"), "{requests}");
    }
}

/// Kills a `quorate` command as soon as a condition holds on a host.
fn kill_when(reader: &Reader, command: &str, host: &str, condition: &str) {
    reader.run(&format!(
        "{} -auto-approve > ~/killed.log 2>&1 & pid=$!
         ssh ops@{host} \"sudo timeout 600 sh -c 'until {condition}; do sleep 0.2; done'\"
         kill -9 $pid || {{ cat ~/killed.log; false; }}",
        command.trim()
    ));
}

fn pids(host: &str, programs: &str) -> String {
    lab::on(host, &format!("pidof {programs}"))
}

/// Checks each API server through its new name, and that it logs the request.
fn assert_reconfigured(reader: &Reader) {
    for host in NODES {
        let server = format!("--server=https://10.77.0.1{}:6443", &host[1..]);
        reader.run(&format!("kubectl {server} --tls-server-name=k8s.example.org get secrets"));
        lab::on(host, "grep -q '\"resource\":\"secrets\"' /var/log/kubernetes/audit.log");
        lab::on(host, "grep -x 'maxPods: 200' /var/lib/kubelet/config.yaml");
    }
    lab::on("h6", "grep -x 'maxPods: 200' /var/lib/kubelet/config.yaml");
    reader.assert_converged(&THREE);
}

fn roll_back_a_bad_flag(reader: &Reader) {
    let untouched = || ["h5", "h6"].map(|host| pids(host, "kubelet kube-apiserver"));
    let before = untouched();
    reader.run("cp main.hcl ~/main.hcl");
    reader.configure("kubernetes", "cluster_configuration = { apiServer = { certSAN = [] } }");
    assert_contains(&reader.run_expecting("quorate plan", 1), "apiServer.certSAN");
    let flag = "cluster_configuration = { apiServer = { extraArgs = { no-such-flag = 1 } } }";
    reader.configure("kubernetes", flag);
    let output = reader.run_expecting("quorate apply", 3);
    println!("{output}");
    assert_contains(&output, "unknown flag: --no-such-flag");
    assert_contains(&output, "The change was rolled back");
    assert_eq!(untouched(), before);
    let config_map = reader.run("kubectl -n kube-system get configmap kubeadm-config -o yaml");
    assert!(!config_map.contains("no-such-flag"), "{config_map}");
    reader.run("cp ~/main.hcl main.hcl; quorate apply");
    reader.assert_converged(&THREE);
}

fn assert_same_offline(reader: &Reader) {
    let json = |options: &str| {
        reader.run(&format!("quorate plan {options} -out ~/compared.plan"));
        reader.run("quorate show -json ~/compared.plan 2> /dev/null")
    };
    let offline = json("-offline");
    assert_contains(&offline, "kubeadm_node");
    assert_same_review(&json(""), &offline);
    println!("The offline plan has the changes of the real one.");
}

fn reconfigure_despite_kills(reader: &mut Reader) {
    reader.step(RECONFIGURE);
    reader.step(RECONFIGURE);
    assert_same_offline(reader);
    kill_when(reader, "quorate apply", "h4", &format!("grep -q audit {MANIFEST}"));
    let has_kubelet_setting = "grep -q maxPods /var/lib/kubelet/config.yaml";
    kill_when(reader, "quorate apply", "h6", has_kubelet_setting);
    let output = reader.follow(RECONFIGURE);
    println!("{output}");
    assert!(!output.contains("drift"), "{output}");
    assert_reconfigured(reader);
}

fn renew_despite_a_kill(reader: &mut Reader) {
    let files = "cd /etc/kubernetes; sha256sum admin.conf controller-manager.conf scheduler.conf \
                 pki/apiserver.crt pki/apiserver-kubelet-client.crt pki/front-proxy-client.crt";
    let components = "kube-apiserver kube-controller-manager kube-scheduler";
    let renewed = || NODES.map(|host| lab::on(host, files) + &pids(host, components)).join(" ");
    let kept = || {
        let client = lab::on("h4", "cat /etc/kubernetes/pki/apiserver-etcd-client.crt");
        client + &["h1", "h2", "h3"].map(|host| pids(host, "etcd")).concat()
    };
    let renewed_before = renewed();
    let kept_before = kept();
    let has_renewed = "test /etc/kubernetes/admin.conf -nt /root/before";
    lab::on("h4", "touch /root/before");
    kill_when(reader, &reader.code_of(RENEW), "h4", has_renewed);
    println!("{}", reader.follow(RENEW));
    let after = renewed();
    for word in renewed_before.split_whitespace().filter(|word| !word.contains('.')) {
        assert!(!after.split_whitespace().any(|other| other == word), "{word} is in {after}");
    }
    assert_eq!(kept(), kept_before);
}

fn assert_apply_restarts_nothing(reader: &Reader) {
    let programs = "kubelet kube-apiserver kube-controller-manager kube-scheduler";
    let running = || NODES.map(|host| pids(host, programs));
    let before = running();
    let output = reader.run("quorate apply");
    assert_eq!(running(), before, "{output}");
}

fn renew_after_expiry(reader: &Reader) {
    for host in NODES {
        lab::on(
            host,
            "printf '%s\\n' 'apiVersion: kubeadm.k8s.io/v1beta4' 'kind: ClusterConfiguration' \\
               \"kubernetesVersion: $(kubeadm version -o short)\" \\
               'certificateValidityPeriod: 1s' > /root/short.yaml
             for name in admin.conf apiserver controller-manager.conf scheduler.conf; do
               kubeadm certs renew $name --config /root/short.yaml
             done",
        );
    }
    reader.run("while kubectl get nodes; do sleep 2; done");
    let output = reader.run("quorate apply -renew-only");
    println!("{output}");
    assert_contains(&output, "the first expired on");
    NODES.into_iter().for_each(wait_for_api_server);
}

#[test]
#[ignore = "needs the lab"]
fn settings_are_applied_without_failures_and_survive_an_upgrade() {
    let (mut reader, _balancer) = create(6, &lab::kubernetes_before_upgrade(), "");
    let client = Client::begin();
    judge::keeps_serving(|| roll_back_a_bad_flag(&reader));
    judge::keeps_serving(|| reconfigure_despite_kills(&mut reader));
    judge::keeps_serving(|| renew_despite_a_kill(&mut reader));
    client.assert_no_failure();

    judge::keeps_serving(|| {
        upgrade_control_plane();
        // kubeadm has rewritten the configuration of these kubelets.
        for node in NODES {
            lab::on(node, "systemctl restart kubelet");
        }
    });
    assert_apply_restarts_nothing(&reader);
    assert_reconfigured(&reader);
    judge::service_keeps_serving(|| renew_after_expiry(&reader));
}
