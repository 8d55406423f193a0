//! Who can send packets to the pods of the README's cluster, with the real Flannel and kube-router.
//!
//! The pod `server` runs on h2, and the pod `client` on h1.

use std::net::Ipv4Addr;

use super::shared_cluster::{Layout, SharedCluster};
use crate::kubernetes::{until, wait_for_api_server};
use crate::{judge, lab};

/// The declared address of h2.
const NODE: &str = "10.77.0.12";

/// Gives h2 a second interface, with the network namespace `outside` at its other end. That has a
/// private address, so that only the interface tells it from a node.
const SECOND_INTERFACE: &str = "set -e
    ip netns add outside
    ip link add second type veth peer name eth0 netns outside
    ip address add 192.168.77.2/24 dev second
    ip link set second up
    ip -n outside address add 192.168.77.1/24 dev eth0
    ip -n outside link set eth0 up
    ip -n outside route add default via 192.168.77.2";

/// Gives what one user of h3 sends a public source, as a cloud's NAT would deliver it.
const PUBLIC_SOURCE: &str = "nft 'add table ip public
    add chain ip public out { type nat hook postrouting priority 0; }
    add rule ip public out meta skuid 4242 udp dport 8472 snat to 203.0.113.3'";

/// A way to send VXLAN to h2.
struct Path {
    name: &'static str,
    host: &'static str,
    /// The command that runs the sender on that host.
    wrapper: String,
    destination: &'static str,
}

impl Path {
    fn new(name: &'static str, host: &'static str, wrapper: &str, to: &'static str) -> Path {
        Path { name, host, wrapper: wrapper.to_owned(), destination: to }
    }

    fn of_node() -> Path {
        Path::new("node", "h3", "", NODE)
    }

    fn forbidden() -> Vec<Path> {
        let outside = "nsenter --net=/run/netns/outside";
        let [client, server] =
            ["client", "server"].map(|pod| format!("nsenter --net --target {}", pid_of(pod)));
        vec![
            Path::new("second interface", "h2", outside, "192.168.77.2"),
            Path::new("second interface, declared address", "h2", outside, NODE),
            Path::new("public source", "h3", "setpriv --reuid 4242", NODE),
            Path::new("pod on another node", "h1", &client, NODE),
            Path::new("pod on the same node", "h2", &server, NODE),
        ]
    }

    /// `cat` writes the packet at once, whereas bash would end a datagram at each newline.
    fn send(&self, packet: &[u8]) {
        let Path { wrapper, destination, .. } = self;
        let escaped: String = packet.iter().map(|byte| format!("\\{byte:03o}")).collect();
        lab::on(
            self.host,
            &format!(
                "printf '{escaped}' > /run/packet &&
                 {wrapper} bash -c 'cat > /dev/udp/{destination}/8472' < /run/packet"
            ),
        );
    }
}

/// Returns a shell expression for a process of a pod, on its host.
fn pid_of(pod: &str) -> String {
    format!("$(pgrep --full '^httpd -f -r {pod} ')")
}

fn address_of(pod: &str) -> Ipv4Addr {
    let address = judge::kubectl(&format!("-n closed get pod {pod} -o jsonpath={{.status.podIP}}"));
    address.parse().unwrap()
}

fn with_pods(test: impl FnOnce()) {
    judge::kubectl("delete namespace closed --ignore-not-found");
    judge::kubectl("create namespace closed");
    until("the namespace has its service account", || {
        judge::try_kubectl("-n closed get serviceaccount default").is_ok()
    });
    for (pod, node) in [("client", "cp0"), ("server", "cp1")] {
        let spec = format!(r#"{{"nodeName": "{node}", "terminationGracePeriodSeconds": 1}}"#);
        judge::kubectl(&format!(
            "-n closed run {pod} --image=lab.test/busybox:1 --overrides='{{\"spec\": {spec}}}' \
             --command -- httpd -f -r {pod} -h /etc"
        ));
    }
    judge::kubectl("-n closed wait pods --all --for=condition=Ready --timeout=180s");
    test();
    judge::kubectl("delete namespace closed --wait=false");
}

/// Returns VXLAN for h2, with a datagram from the client to a closed port of the server (RFC 7348).
fn vxlan_packet() -> Vec<u8> {
    const FLANNEL_HEADER: [u8; 8] = [8, 0, 0, 0, 0, 0, 1, 0];
    const SOURCE_MAC_AND_TYPE: [u8; 8] = [2, 0, 0, 0, 0, 1, 8, 0];
    const EMPTY_DATAGRAM: [u8; 8] = [0, 9, 0, 9, 0, 8, 0, 0];
    let mac = lab::on("h2", "cat /sys/class/net/flannel.1/address");
    let mac: Vec<u8> =
        mac.trim().split(':').map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect();

    let mut ip = vec![0x45, 0, 0, 28, 0, 0, 0, 0, 64, 17, 0, 0];
    ip.extend(address_of("client").octets());
    ip.extend(address_of("server").octets());
    let sum: u32 = ip.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(word[1])).sum();
    let checksum = !u16::try_from(sum % 0xffff).unwrap();
    ip[10..12].copy_from_slice(&checksum.to_be_bytes());
    [&FLANNEL_HEADER[..], &mac, &SOURCE_MAC_AND_TYPE, &ip, &EMPTY_DATAGRAM].concat()
}

/// Returns how many datagrams the server has got for a closed port.
fn datagrams_at_server() -> u32 {
    let counters =
        lab::on("h2", &format!("grep '^Udp: [0-9]' /proc/{}/net/snmp", pid_of("server")));
    let no_ports = counters.split_whitespace().nth(2).unwrap();
    no_ports.parse().unwrap()
}

/// Returns the forbidden paths on which a packet reaches the server.
fn open_paths() -> Vec<&'static str> {
    lab::on("h2", SECOND_INTERFACE);
    lab::on("h3", PUBLIC_SOURCE);
    let packet = vxlan_packet();
    let mut open = Vec::new();
    for path in Path::forbidden() {
        let before = datagrams_at_server();
        path.send(&packet);
        // The same packet from a node must arrive, and marks the end of the wait for the first.
        Path::of_node().send(&packet);
        until("the packet of a node reaches the pod", || datagrams_at_server() > before);
        if datagrams_at_server() > before + 1 {
            open.push(path.name);
        }
    }
    lab::on("h2", "ip link delete second && ip netns delete outside");
    lab::on("h3", "nft delete table ip public");
    open
}

#[track_caller]
fn assert_closed() {
    assert_eq!(open_paths(), [""; 0]);
}

pub(super) fn only_nodes_can_send_vxlan(cluster: &mut SharedCluster) {
    with_pods(|| {
        assert_closed();

        for host in ["h1", "h2"] {
            lab::on(host, "systemctl stop quorate-vxlan");
        }
        assert_eq!(open_paths(), Vec::from_iter(Path::forbidden().iter().map(|path| path.name)));

        cluster.reader.run("quorate apply");
        assert_closed();
    });
}

fn rules_survive_a_flush_and_a_reboot(cluster: &mut SharedCluster) {
    with_pods(|| {
        lab::on("h2", "nft flush ruleset");
        until("the rules are back", || lab::succeeds_on("h2", "nft list table inet quorate-vxlan"));
        assert_closed();
    });
    judge::kubectl("wait namespace/closed --for=delete --timeout=120s");
    cluster.reader.run("quorate reboot cp1");
    wait_for_api_server("h2");
    with_pods(assert_closed);
    with_pods(assert_policies_are_enforced);
}

fn apply_policy(name: &str, ingress: &str) {
    judge::kubectl(&format!(
        "-n closed apply -f - <<< '
         apiVersion: networking.k8s.io/v1
         kind: NetworkPolicy
         metadata: {{ name: {name} }}
         spec: {{ podSelector: {{}}, policyTypes: [Ingress], ingress: {ingress} }}'"
    ));
}

fn assert_policies_are_enforced() {
    let connect = format!("timeout 3 bash -c ': > /dev/tcp/{}/80'", address_of("server"));
    let from_client = format!("nsenter --net --target {} {connect}", pid_of("client"));
    let client_connects = || lab::succeeds_on("h1", &from_client);
    let other_node_connects = || lab::succeeds_on("h3", &connect);
    until("both connect without a policy", || client_connects() && other_node_connects());

    apply_policy("deny-all", "[]");
    until("the policy blocks the client", || !client_connects());
    assert!(!other_node_connects());

    apply_policy("allow-client", "[{ from: [podSelector: { matchLabels: { run: client } }] }]");
    until("the second policy admits the client", client_connects);
    assert!(!other_node_connects());
}

pub(super) fn network_policies_are_enforced(_: &mut SharedCluster) {
    with_pods(assert_policies_are_enforced);
    let listeners = lab::on("h2", "ss -Hlntup | awk '/kube-router/ { print $5 }'");
    assert_eq!(listeners, "127.0.0.1:20244\n");
}

#[test]
#[ignore = "needs the lab"]
fn only_nodes_and_permitted_pods_reach_a_pod() {
    SharedCluster::run_rows(
        &Layout::readme(),
        &[
            ("vxlan", only_nodes_can_send_vxlan),
            ("network policy", network_policies_are_enforced),
            ("flush and reboot", rules_survive_a_flush_and_a_reboot),
        ],
    );
}
