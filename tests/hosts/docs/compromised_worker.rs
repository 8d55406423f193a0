//! An attacker has root on `worker0`, which is h6. The API server on h5 works.

use super::kubernetes::wait_for_nodes;
use super::reader::{Reader, assert_contains};
use crate::kubernetes::until;
use crate::lab;

const KUBELET_CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";
const TOKENS: &str = "kubectl get secrets -A --field-selector type=bootstrap.kubernetes.io/token";
const KUBELET_FILES: &str =
    "/etc/kubernetes /var/lib/kubelet/pki /var/lib/kubelet/*.yaml /var/lib/kubelet/*.env";

pub(super) fn gains_nothing_and_stays_out(reader: &mut Reader) {
    assert_contains(&reader.run(TOKENS), "No resources found");
    lab::on("h5", "kubeadm token create");
    joins_again_and_cannot_become_another_node(reader);
    assert_eq!(reader.run(TOKENS).matches("bootstrap-token-").count(), 1, "the user's token stays");
    renews_its_certificate();
    is_removed_and_noticed_when_it_returns(reader);
}

fn joins_again_and_cannot_become_another_node(reader: &Reader) {
    reader.run("kubectl taint node worker0 suspect:NoSchedule");
    lab::on(
        "h6",
        "rm /etc/kubernetes/kubelet.conf /var/lib/kubelet/pki/kubelet-client-*
         systemd-run -q sh -c 'until cp /etc/kubernetes/kubeadm-discovery.conf /root; do sleep 0.2; done'",
    );

    let applied = reader.run("quorate apply");

    println!("{applied}");
    assert_contains(&applied, "A new kubelet certificate");
    wait_for_nodes(reader, 3);
    assert_contains(&reader.run("kubectl get node worker0 -o jsonpath={.spec.taints}"), "suspect");
    assert_contains(&request_certificate("worker0"), "created");
    assert_contains(&request_certificate("cp1"), "forbidden");
}

/// Asks for the certificate of a node, with the credential that the attacker has copied.
fn request_certificate(node: &str) -> String {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::OrganizationName, "system:nodes");
    params.distinguished_name.push(rcgen::DnType::CommonName, format!("system:node:{node}"));
    let request = params.serialize_request(&key).unwrap().pem().unwrap();
    lab::on(
        "h6",
        &format!(
            r#"kubectl --kubeconfig=/root/kubeadm-discovery.conf create --validate=false -f - 2>&1 <<END || true
{{ apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, metadata: {{ name: for-{node} }},
  spec: {{ request: "$(echo '{request}' | base64 -w 0)", usages: [digital signature, client auth],
    signerName: kubernetes.io/kube-apiserver-client-kubelet }} }}
END"#
        ),
    )
}

/// Gives the kubelet a certificate near the end of its life, which it must replace by itself.
fn renews_its_certificate() {
    let short = lab::on(
        "h5",
        "kubeadm kubeconfig user --org system:nodes --client-name system:node:worker0 \
         --validity-period 90s 2>/dev/null | sed -n 's/.*client-.*-data: //p' | base64 -d",
    );
    lab::on("h6", &format!("echo '{short}' > {KUBELET_CERTIFICATE}; systemctl restart kubelet"));
    until("the kubelet has renewed its certificate", || {
        lab::on("h6", &format!("sleep 1; cat {KUBELET_CERTIFICATE}")).trim() != short.trim()
    });
}

fn is_removed_and_noticed_when_it_returns(reader: &mut Reader) {
    lab::on("h6", &format!("tar -cPf /root/kubelet.tar {KUBELET_FILES}"));
    reader.follow("compromised-worker.md#quarantine-the-worker");
    lab::lab(&["off", "h6"]);
    let removed = reader.follow_and_apply("compromised-worker.md#remove-the-worker");
    assert_contains(&removed, "cannot revoke");
    reader.follow("compromised-worker.md#change-the-secrets");

    lab::lab(&["boot", "h6"]);
    lab::lab(&["ready", "h6"]);
    lab::on("h6", "tar -xPf /root/kubelet.tar; systemctl restart kubelet");
    until("the kubelet is turned away", || {
        lab::succeeds_on(
            "h6",
            "sleep 1; journalctl -b -u kubelet | grep 'register node.*compromised'",
        )
    });
    wait_for_nodes(reader, 2);

    reader.run("kubectl delete validatingadmissionpolicybinding ban-worker0");
    wait_for_nodes(reader, 3);
    assert_contains(&reader.run_expecting("quorate status", 3), "Removed node is back");
    reader.follow("compromised-worker.md#watch-for-its-return");
    reader.run("quorate status");
}
