//! The rows for what `init` writes: the hardening, and machines that are both members and nodes.

use super::reader::assert_contains;
use super::shared_cluster::SharedCluster;
use crate::{judge, lab};

const AUDIT_LOG: &str = "/var/log/kubernetes/audit.log";
/// The weight of a cgroup, with either version.
const CPU_WEIGHT: &str = "cat /sys/fs/cgroup/SLICE/cpu.weight 2> /dev/null ||
    cat /sys/fs/cgroup/cpu/SLICE/cpu.shares";

pub(super) fn is_hardened(cluster: &mut SharedCluster) {
    judge::kubectl("-n default delete secret audited --ignore-not-found");
    judge::kubectl("-n default create secret generic audited --from-literal=password=hunter2");
    let mut entries = String::new();
    for host in &cluster.hosts() {
        entries += &lab::on(host, &format!("grep audited {AUDIT_LOG}; true"));
        let has_body = format!("grep -qE 'requestObject|responseObject' {AUDIT_LOG}");
        assert!(!lab::succeeds_on(host, &has_body), "{host}");
        assert_eq!(lab::on(host, "pgrep -fc '^kube-.* --profiling=false'").trim(), "3");
        let [etcd, pods] = ["etcd.slice", "kubepods.slice"].map(|slice| {
            lab::on(host, &CPU_WEIGHT.replace("SLICE", slice)).trim().parse::<u32>().unwrap()
        });
        assert!(etcd > pods, "{host}: etcd has the weight {etcd}, and the pods {pods}");
    }
    assert_contains(&entries, r#""verb":"create""#);
    let subnets = judge::kubectl("get nodes -o jsonpath={.items[*].spec.podCIDR}");
    assert_eq!(subnets.matches("10.244.").count(), 3, "{subnets}");
}

pub(super) fn taint_converges(cluster: &mut SharedCluster) {
    for (taints, expected) in [(r#"["test=yes:PreferNoSchedule"]"#, "yes yes yes"), ("[]", "")] {
        let input = format!("node_registration = {{ nodes = {{ taints = {taints} }} }}");
        cluster.reader.configure("kubernetes", &input);
        cluster.reader.run("quorate apply");
        let values = judge::kubectl("get nodes -o jsonpath={.items[*].spec.taints[*].value}");
        assert_eq!(values.trim(), expected);
    }
}

/// The node then joins again, while its default route leads through another interface.
pub(super) fn member_survives_kubeadm_reset(cluster: &mut SharedCluster) {
    let member = || lab::on("h3", "pidof etcd && stat -c %i /var/lib/quorate-etcd/member/snap/db");
    let before = member();
    lab::on("h3", "mkdir -p /var/lib/etcd/member && kubeadm reset --force");
    assert!(!lab::succeeds_on("h3", "test -e /var/lib/etcd/member"));
    assert_eq!(member(), before);
    lab::on("h3", "systemctl restart etcd");
    crate::kubernetes::until("the member has started again", || {
        cluster.reader.terminal.run("quorate status").1.contains("3 of 3 voting members healthy")
    });

    lab::on(
        "h3",
        "ip link add public type veth peer name uplink
         ip address replace 203.0.113.13/24 dev public
         ip link set uplink up && ip link set public up &&
         ip route replace 10.0.0.0/8 via 10.77.0.1 && ip route replace default via 203.0.113.1",
    );
    println!("{}", cluster.reader.run("quorate apply"));
    let addresses = judge::kubectl("get node cp2 -o jsonpath={.status.addresses[*].address}");
    lab::on("h3", "ip route replace default via 10.77.0.1; ip route del 10.0.0.0/8");
    lab::on("h3", "ip link del public");
    assert_eq!(addresses.trim(), "10.77.0.13 cp2");

    // Its new Node object has another pod range, and Flannel's bridge has outlived the reset.
    let range = judge::kubectl("get node cp2 -o jsonpath={.spec.podCIDR}");
    let (network, _) = range.rsplit_once('.').unwrap();
    crate::kubernetes::until("the pods on cp2 have addresses of its range", || {
        let pods = "-n judge get pods --field-selector=spec.nodeName=cp2";
        let addresses = judge::kubectl(&format!("{pods} -o jsonpath={{.items[*].status.podIP}}"));
        addresses.split_whitespace().all(|address| address.starts_with(&format!("{network}.")))
    });
}
