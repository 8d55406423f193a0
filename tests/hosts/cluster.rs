//! Checks the cluster from a client's view, using `etcdctl` and the certificates on the hosts.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::lab::{self, HOSTS};

/// A client with a certificate from one of the hosts.
pub struct Client(tempfile::TempDir);

impl Client {
    /// Fetches the certificate from the first host.
    pub fn new() -> Client {
        Client::of(HOSTS[0].0)
    }

    /// Returns a client with the member's certificate, or the health check's for a static pod.
    pub fn of(host: &str) -> Client {
        let (dir, name) = match lab::succeeds_on(host, "test -e /etc/etcd/member.key") {
            true => ("/etc/etcd", "member"),
            false => ("/etc/kubernetes/pki/etcd", "healthcheck-client"),
        };
        let names = ["ca.crt".to_owned(), format!("{name}.crt"), format!("{name}.key")];
        Client::with(host, names.map(|name| format!("{dir}/{name}")))
    }

    /// Returns a client with the CA, the certificate and the key that have these paths on a host.
    pub fn with(host: &str, paths: [String; 3]) -> Client {
        let dir = tempfile::tempdir().unwrap();
        let names = ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"];
        for (name, path) in names.into_iter().zip(&paths) {
            fs::write(dir.path().join(name), lab::on(host, &format!("cat {path}"))).unwrap();
        }
        Client(dir)
    }

    /// Returns an HTTPS client with the same certificate, for etcd's JSON gateway.
    pub fn https(&self) -> reqwest::Client {
        let read = |name: &str| fs::read(self.0.path().join(name)).unwrap();
        let both_pems = [read("healthcheck-client.crt"), read("healthcheck-client.key")].concat();
        let builder = reqwest::Client::builder()
            .tls_certs_only(reqwest::Certificate::from_pem_bundle(&read("ca.crt")).unwrap())
            .identity(reqwest::Identity::from_pem(&both_pems).unwrap());
        builder.build().unwrap()
    }

    /// Returns the paths of the CA, the certificate and the key.
    pub fn files(&self) -> [String; 3] {
        let names = ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"];
        names.map(|name| self.0.path().join(name).display().to_string())
    }

    /// Runs `etcdctl` with the client certificate and waits for it to exit.
    pub fn run(&self, endpoint: &str, args: &[&str]) -> Output {
        self.command(&[url(endpoint)]).args(args).output().unwrap()
    }

    /// Builds an `etcdctl` command with the client certificate for these endpoints.
    pub fn command(&self, endpoints: &[String]) -> Command {
        let file = |name: &str| self.0.path().join(name);
        let mut command = lab::operator(lab::etcdctl());
        command.arg("--cert").arg(file("healthcheck-client.crt"));
        command.arg("--key").arg(file("healthcheck-client.key"));
        command.arg("--cacert").arg(file("ca.crt"));
        command.args(["--endpoints", &endpoints.join(",")]);
        command
    }

    /// Runs `etcdctl` with the CA but without a client certificate.
    pub fn run_without_certificate(&self, endpoint: &str, args: &[&str]) -> Output {
        let mut command = lab::operator(lab::etcdctl());
        command.arg("--cacert").arg(self.0.path().join("ca.crt"));
        command.args(["--dial-timeout=2s", "--command-timeout=3s"]);
        command.args(["--endpoints", &url(endpoint)]).args(args).output().unwrap()
    }

    /// Asserts that all members are healthy.
    pub fn assert_healthy(&self) {
        let output = self.run(HOSTS[0].2, &["endpoint", "health", "--cluster"]);
        let printed = combined_output(&output);
        assert!(output.status.success(), "{printed}");
        assert_eq!(printed.matches("is healthy").count(), HOSTS.len(), "{printed}");
    }

    /// Waits until all members are healthy.
    pub fn wait_until_healthy(&self) {
        self.wait_for_endpoints("--cluster");
    }

    /// Waits until the endpoints that this `etcdctl` flag selects are healthy.
    pub fn wait_for_endpoints(&self, flag: &str) {
        let until = Instant::now() + Duration::from_secs(90);
        let health = ["endpoint", "health", flag, "--command-timeout=2s"];
        while !self.run(HOSTS[0].2, &health).status.success() {
            assert!(Instant::now() < until, "{}", combined_output(&self.run(HOSTS[0].2, &health)));
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Asserts that these members agree on the cluster ID and the member list. Returns the ID.
    pub fn assert_one_cluster(&self, addresses: &[&str]) -> u64 {
        let lists = addresses.iter().map(|address| {
            let output = self.run(address, &["member", "list", "-w", "json"]);
            let list: Value = serde_json::from_slice(&output.stdout)
                .unwrap_or_else(|error| panic!("{address}: {error}: {}", combined_output(&output)));
            (list["header"]["cluster_id"].as_u64().unwrap(), list["members"].clone())
        });
        let lists: Vec<(u64, Value)> = lists.collect();
        assert!(lists.iter().all(|list| *list == lists[0]), "{lists:#?}");
        assert_eq!(lists[0].1.as_array().unwrap().len(), addresses.len(), "{lists:#?}");
        lists[0].0
    }

    /// The keys with that prefix.
    pub fn keys(&self, prefix: &str) -> BTreeSet<String> {
        let output = self.run(HOSTS[0].2, &["get", "--prefix", "--keys-only", prefix]);
        assert!(output.status.success(), "{}", combined_output(&output));
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
    }

    /// Asserts that a write is readable on every member, and that clients without a certificate are
    /// rejected.
    pub fn assert_requires_client_certificate(&self) {
        let written = self.run(HOSTS[0].2, &["put", "greeting", "hello"]);
        assert!(written.status.success(), "{}", combined_output(&written));
        for (_, _, address) in HOSTS {
            let read = self.run(address, &["get", "--print-value-only", "greeting"]);
            assert_eq!(
                String::from_utf8_lossy(&read.stdout),
                "hello\n",
                "{}",
                combined_output(&read)
            );
            let refused = self.run_without_certificate(address, &["get", "greeting"]);
            assert!(
                !refused.status.success() && refused.stdout.is_empty(),
                "{}",
                combined_output(&refused)
            );
        }
    }
}

/// Returns the URL at which a member serves clients.
pub fn url(address: &str) -> String {
    format!("https://{address}:2379")
}

/// Returns stdout followed by stderr.
pub fn combined_output(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Returns a fingerprint of each host that any change alters: the PID and start time of etcd, and
/// the checksums of all files that Quorate may write. Releases are compared by modification time.
pub fn host_fingerprints() -> Vec<String> {
    const LIST: &str = r#"for p in /proc/[0-9]*; do
        if grep -qsx etcd $p/comm; then echo "${p#/proc/} $(cut -d ' ' -f 22 $p/stat)"; fi
    done
    find /opt -type f -printf '%p %T@\n' | sort
    find /etc/kubernetes /etc/systemd/system /etc/default /etc/etcd* /etc/ssl/etcd /usr/local/bin -type f \
        -exec sha256sum {} + 2>/dev/null | sort"#;
    HOSTS.iter().map(|(host, ..)| lab::on(host, LIST)).collect()
}

/// Returns how often systemd has started etcd on a host since it was set up.
pub fn service_starts(host: &str) -> usize {
    let runs = "journalctl --sync; journalctl _SYSTEMD_UNIT=etcd.service -o cat \
                --output-fields=_SYSTEMD_INVOCATION_ID | sort -u | grep -c .; true";
    lab::on(host, runs).trim().parse().unwrap()
}

/// Returns the number of etcd pods started on a host since it was set up. Counts pods rather than
/// containers, because kubelet may need several attempts while the old pod holds the port.
pub fn pod_starts(host: &str) -> usize {
    let log = r"journalctl -u containerd -o cat | sed -n 's/.*within sandbox [^0-9a-f]*\([0-9a-f]*\).*Name:etcd,.*returns container id.*/\1/p' | sort -u | wc -l";
    lab::on(host, log).trim().parse().unwrap()
}

/// True if a member runs on the host.
pub fn runs(host: &str) -> bool {
    lab::succeeds_on(host, "grep -qsx etcd /proc/[0-9]*/comm")
}

/// Waits for etcd to exit. kubelet gives a pod a 30-second grace period.
pub fn wait_for_exit(host: &str) {
    let until = Instant::now() + Duration::from_secs(90);
    while runs(host) {
        assert!(Instant::now() < until, "etcd still runs on {host}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Asserts that the manifest is identical to the one that kubeadm generates, in a scratch
/// directory, from the configuration of its external etcd guide with the member's URLs. The
/// one difference is the startup probe, which allows a large database more time.
fn assert_manifest_matches_kubeadm(host: &str, name: &str, address: &str) {
    let flags = "initial-cluster|(listen|advertise|initial-advertise)-(client|peer)-urls";
    let script = format!(
        r#"set -e; scratch=$(mktemp -d); cd /etc/kubernetes; mkdir $scratch/tmp
cat > $scratch/config.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {{ name: {name} }}
localAPIEndpoint: {{ advertiseAddress: {address} }}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
etcd:
  local:
    extraArgs:
    - {{ name: initial-cluster-state, value: existing }}
$(sed -En 's/--({flags})=(.*)/{{ name: \1, value: "\4" }}/p' manifests/etcd.yaml)
END
kubeadm init phase etcd local --rootfs $scratch --config /config.yaml
sed 's/failureThreshold: 24$/failureThreshold: 8640/' $scratch$PWD/manifests/etcd.yaml |
    diff - manifests/etcd.yaml
rm -r $scratch"#
    );
    lab::on(host, &script);
}

/// Asserts that the manifests on all hosts match kubeadm's.
pub fn assert_manifests_match_kubeadm() {
    std::thread::scope(|scope| {
        for (host, name, address) in HOSTS {
            scope.spawn(move || assert_manifest_matches_kubeadm(host, name, address));
        }
    });
}

/// The text of a file on a host.
pub fn read(host: &str, path: impl AsRef<Path>) -> String {
    lab::on(host, &format!("cat {}", path.as_ref().display()))
}
