//! Makes members hang, crash and lose their peers, and checks that every run of `status` names the
//! cause.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::workspace::Workspace;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const WAL: &str = "$(ls /var/lib/etcd/member/wal/*.wal)";

/// A cluster whose member infra2, on h3, gets the faults.
struct Cluster {
    workspace: Workspace,
    client: Client,
    is_pod: bool,
}

impl Cluster {
    fn create(workspace: Workspace, is_pod: bool) -> Cluster {
        workspace.run(&APPLY).expect_exit(0);
        if is_pod {
            HOSTS
                .iter()
                .for_each(|(host, ..)| drop(lab::on(host, &format!("cp {MANIFEST} /root"))));
        }
        Cluster { workspace, client: Client::new(), is_pod }
    }

    /// Waits for a finding about infra2 with these words, and asserts that the next runs of
    /// `status` have it too. Returns its advice.
    fn assert_cause(&self, name: &str, words: &[&str]) -> String {
        let find = || {
            let status = self.workspace.run(&["status", "-json"]).out;
            let status: serde_json::Value = serde_json::from_str(&status).unwrap();
            for finding in status["findings"].as_array().unwrap() {
                let detail = finding["detail"].as_str().unwrap();
                let has_words = words.iter().all(|words| detail.contains(words));
                if finding["member"] == "infra2" && finding["name"] == name && has_words {
                    return Ok(finding.clone());
                }
            }
            Err(format!("no {name} with {words:?} in {:#}", status["findings"]))
        };
        let until = Instant::now() + Duration::from_secs(120);
        while let Err(why) = find() {
            assert!(Instant::now() < until, "{why}");
            std::thread::sleep(Duration::from_secs(3));
        }
        let [.., finding] = [(); 3].map(|()| find().unwrap_or_else(|why| panic!("{why}")));
        let help = finding["help"].as_str().unwrap();
        println!("{}\n{help}", finding["detail"].as_str().unwrap());
        help.to_owned()
    }

    /// Runs the last line of the advice on some hosts.
    fn follow(&self, advice: &str, hosts: &[&str]) {
        let command = advice.lines().last().unwrap();
        hosts.iter().for_each(|host| drop(lab::on(host, command)));
        self.client.wait_until_healthy();
    }

    fn stop(&self, host: &str) {
        let remove = format!("rm -f {MANIFEST}");
        lab::on(host, if self.is_pod { &remove } else { "systemctl stop etcd" });
        cluster::wait_for_exit(host);
    }

    /// Starts a member. A pod gets its original manifest, changed by a sed script. The new
    /// annotation makes it a new pod, which has no back-off.
    fn start(&self, host: &str, edit: &str) {
        let pod = format!(
            "sed -e '{edit}' -e \"s/^  annotations:/&\\n    started: t$(date +%s%N)/\" \
             /root/etcd.yaml >/root/next; mv /root/next {MANIFEST}"
        );
        lab::on(host, if self.is_pod { &pod } else { "systemctl start etcd" });
    }

    fn recover(&self) {
        self.stop("h3");
        self.start("h3", "");
        self.client.wait_until_healthy();
    }

    /// A firewall rejects the peer port on all hosts, and etcd restarts.
    fn firewall(&self) {
        let hosts = HOSTS.map(|(host, ..)| host);
        for host in hosts {
            lab::on(host, "iptables -A INPUT -p tcp --dport 2380 -j REJECT; pkill -x etcd");
        }
        let words = ["infra2 runs, but cannot connect to infra0 or infra1 on port 2380"];
        let advice = self.assert_cause("peer_unreachable", &words);
        let plan = self.workspace.run(&["plan"]).expect_exit(3);
        assert!(plan.err.contains("No reachable member has quorum"), "{}", plan.err);
        self.follow(&advice, &hosts);
    }

    /// https://github.com/etcd-io/etcd/issues/15247 is about a member that is stuck like this.
    fn suspended(&self) {
        lab::on("h3", "pkill -STOP -x etcd");
        self.follow(&self.assert_cause("member_hangs", &["is suspended"]), &["h3"]);
    }

    /// https://github.com/etcd-io/etcd/issues/14338
    fn hung_disk(&self) {
        // Only a file system on a block device can be frozen.
        self.stop("h3");
        lab::on("h3", "cp -a /var/lib/etcd /root/data");
        lab::lab(&["slowdisk", "h3", "/var/lib/etcd", "100000"]);
        lab::on("h3", "cp -a /root/data/. /var/lib/etcd; rm -r /root/data");
        self.recover();
        lab::on("h3", "fsfreeze --freeze /var/lib/etcd");
        self.client.run(HOSTS[0].2, &["put", "frozen", "yes"]);
        let named = catch_unwind(AssertUnwindSafe(|| {
            self.assert_cause("member_hangs", &["is blocked on I/O"])
        }));
        lab::on("h3", "fsfreeze --unfreeze /var/lib/etcd");
        assert!(named.is_ok());
    }

    /// https://github.com/etcd-io/etcd/issues/14321
    fn port_in_use(&self) {
        self.stop("h3");
        lab::on("h3", "systemd-run -u squatter socat TCP-LISTEN:2380,reuseaddr,fork /dev/null");
        self.start("h3", "");
        let words = ["exited with status 1", "address already in use", "can connect to infra0"];
        self.assert_cause("member_exited", &words);
    }

    fn damaged_log(&self) {
        assert!(self.client.run(HOSTS[2].2, &["put", "key", &"A".repeat(16)]).status.success());
        assert!(self.client.run(HOSTS[2].2, &["put", "later", "value"]).status.success());
        self.stop("h3");
        lab::on(
            "h3",
            &format!(
                "cp -p {WAL} /root/wal
                 offset=$(grep -abo AAAAAAAAAAAAAAAA {WAL} | head -n 1 | cut -d : -f 1)
                 printf BBBBBBBBBBBBBBBB | dd of={WAL} bs=1 seek=$offset conv=notrunc"
            ),
        );
        self.start("h3", "");
        assert!(self.assert_cause("member_exited", &["crc mismatch"]).contains("-replace"));
    }

    /// https://github.com/kubernetes-sigs/kubespray/issues/1936
    fn out_of_memory(&self) {
        self.stop("h3");
        if !self.is_pod {
            lab::on("h3", "systemctl set-property --runtime etcd MemoryMax=4M");
        }
        self.start("h3", r"s/^    resources:/&\n      limits: {memory: 8Mi}/; s/100Mi/8Mi/");
        // The lab has no kernel log, and with cgroup v1, only that tells an OOM kill for sure.
        assert!(self.assert_cause("member_killed", &["was killed"]).contains("memory limit"));
    }

    /// The member is healthy between two kills.
    /// https://github.com/kubernetes/kubeadm/issues/2759
    fn failing_probe(&self) {
        self.stop("h3");
        self.start(
            "h3",
            "s|/livez|/missing|; s/failureThreshold: 8$/failureThreshold: 1/; \
             s/initialDelaySeconds: 10/initialDelaySeconds: 1/; s/periodSeconds: 10/periodSeconds: 3/",
        );
        self.assert_cause("member_killed", &["stopped by the kubelet", "CrashLoopBackOff"]);
    }

    /// The member connects from an address that its certificate lacks.
    /// https://github.com/etcd-io/etcd/issues/8268
    fn rejected_certificate(&self) {
        self.stop("h3");
        lab::on(
            "h3",
            "ip address add 10.77.0.113/32 dev eth0
             for peer in 11 12; do ip route add 10.77.0.$peer dev eth0 src 10.77.0.113; done
             iptables -I INPUT -p tcp --dport 2380 -j REJECT",
        );
        self.start("h3", "");
        self.assert_cause("peer_certificate_rejected", &["TLS handshake with infra0"]);
    }

    /// A wrong MTU on the way to the member, whose previous process was killed long ago.
    fn large_packets_dropped(&self) {
        lab::on("h3", "pkill -KILL -x etcd; sleep 3; systemctl restart etcd");
        self.client.wait_until_healthy();
        lab::on(
            "h3",
            "for peer in 11 12; do
               iptables -I INPUT -s 10.77.0.$peer -m length --length 1451:65535 -j DROP
             done",
        );
        assert!(self.client.run(HOSTS[0].2, &["put", "large", &"A".repeat(9000)]).status.success());
        let advice = self.assert_cause("member_down", &[]);
        assert!(advice.contains("large packets") && !advice.contains("apply"), "{advice}");
        assert!(!self.workspace.run(&["status"]).err.contains("Its last run"));
    }

    fn removed_member(&self) {
        let list = self.workspace.run(&["etcdctl", "member", "list"]).expect_exit(0).out;
        let id = list.lines().find(|line| line.contains("infra2")).unwrap().split(',').next();
        // etcd refuses until it has been connected to all members for five seconds.
        std::thread::sleep(Duration::from_secs(6));
        // A member that gets the request for its own removal may stop before it answers.
        let removal = self.client.run(HOSTS[0].2, &["member", "remove", id.unwrap()]);
        assert!(removal.status.success(), "{}", cluster::combined_output(&removal));
        self.assert_cause("member_exited", &["permanently removed"]);
        let status = self.workspace.run(&["status"]).expect_exit(3).out;
        assert!(status.lines().last().unwrap().contains("2 of 2 voting"), "{status}");
        assert!(!status.contains("No etcd member responds"), "{status}");
    }

    /// Goes on after a failure, so that one run shows them all.
    fn walk_through_causes(&self) {
        let restore_log = format!("[ ! -e /root/wal ] || cp -p /root/wal {WAL}");
        let restore_routes = "ip address del 10.77.0.113/32 dev eth0; iptables -F INPUT";
        let remove_limit = "systemctl set-property --runtime etcd MemoryMax=infinity; true";
        type Cause = fn(&Cluster);
        let mut causes: Vec<(&str, Cause, &str)> = vec![
            ("suspended", Cluster::suspended, "pkill -CONT -x etcd; true"),
            ("port in use", Cluster::port_in_use, "systemctl stop squatter"),
            ("damaged log", Cluster::damaged_log, &restore_log),
            ("out of memory", Cluster::out_of_memory, remove_limit),
        ];
        if self.is_pod {
            causes.push(("failing probe", Cluster::failing_probe, "true"));
        } else {
            // Quorate finds these by connecting to the peers, in the same way for a pod.
            causes.push(("firewall", Cluster::firewall, "iptables -I INPUT -j ACCEPT"));
            causes.push(("rejected certificate", Cluster::rejected_certificate, restore_routes));
            causes.push(("large packets", Cluster::large_packets_dropped, "iptables -F INPUT"));
            causes.push(("hung disk", Cluster::hung_disk, "true"));
        }
        let mut failed = Vec::new();
        for (name, inject_and_check, repair) in causes {
            println!("-- {name}");
            if catch_unwind(AssertUnwindSafe(|| inject_and_check(self))).is_err() {
                failed.push(name);
            }
            lab::on("h3", repair);
            self.recover();
        }
        if !self.is_pod {
            self.removed_member();
        }
        assert_eq!(failed, [""; 0]);
    }
}

#[test]
#[ignore = "needs the lab"]
fn status_names_why_a_service_is_unhealthy() {
    lab::reset();
    Cluster::create(Workspace::new(), false).walk_through_causes();
}

#[test]
#[ignore = "needs the lab"]
fn status_names_why_a_static_pod_is_unhealthy() {
    lab::reset();
    Cluster::create(Workspace::static_pods(), true).walk_through_causes();
}

#[test]
#[ignore = "needs the lab"]
fn status_without_a_configuration_names_its_argument() {
    lab::reset();
    let banner = "ForceCommand echo Please login as the user debian rather than the user root.";
    lab::on("h3", &format!("echo '{banner}' >>/etc/ssh/sshd_config; systemctl restart ssh"));
    let run = Workspace::empty().run(&["status", "root@10.77.0.13"]).expect_exit(3);
    assert!(run.err.contains("quorate status USER@10.77.0.13"), "{}", run.err);
    assert!(!run.err.contains("host_user"), "{}", run.err);
}

#[test]
#[ignore = "needs the lab"]
fn pod_whose_data_is_on_a_bind_mount_is_adopted() {
    lab::reset();
    lab::on("h1", "mkdir -p /srv/disk /var/lib/etcd; mount --bind /srv/disk /var/lib/etcd");
    Workspace::static_pods().single_member().run(&APPLY).expect_exit(0);
    let adopter = Workspace::empty();
    adopter.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
    let configuration = std::fs::read_to_string(adopter.work().join("main.hcl")).unwrap();
    assert!(!configuration.contains("/srv/disk"), "{configuration}");
}
