//! Tests that the built-in modules reject inputs that would have no effect or would inject text.

use quorate_engine::scope::{Extent, Goal, PlanOptions};

use crate::Bench;

const SYSTEMD: &str = "etcd-systemd";
const POD: &str = "etcd-static-pod";

fn hcl(module: &str, inputs: &str) -> String {
    let required = match module {
        "host-preparation" => "hosts = {}",
        _ if inputs.contains("transport") => "members = { a = \"10.0.0.6\" }",
        _ => "members = { a = \"10.0.0.6\" }\ntransport          = \"directory\"",
    };
    let version = if module == POD { "kubernetes_version = \"1.34\"" } else { "" };
    format!("module \"m\" {{\nsource = \"builtin:{module}\"\n{required}\n{version}\n{inputs}\n}}\n")
}

async fn assert_refused(module: &str, inputs: &str, expected: &str) {
    let result = Bench::new().attempt(&hcl(module, inputs), Goal::Converge.into(), false).await;
    let error = result.err().unwrap_or_else(|| panic!("{module} accepts {inputs}"));
    assert!(error.contains(expected), "{inputs}: {error}");
}

#[tokio::test]
async fn unknown_attributes_are_refused_with_a_suggestion() {
    let certificates = r#"member_certificates = { a = { cert_file = "/a", keyfile = "/b" } }"#;
    let runtime = r#"runtime = { service = "a.service", file = "/a", content = "", files = [] }"#;
    for (module, inputs, suggestion) in [
        (SYSTEMD, r#"snapshots = { copy_command = "x" }"#, "copy"),
        (POD, r#"snapshots = { shedule = "daily" }"#, "schedule"),
        (SYSTEMD, certificates, "key_file"),
        ("host-preparation", runtime, "file"),
    ] {
        assert_refused(module, inputs, &format!("Did you mean {suggestion:?}?")).await;
    }
}

#[tokio::test]
async fn inputs_without_effect_are_refused() {
    let certificates = r#"member_certificates = { b = { cert_file = "/a", key_file = "/b" } }"#;
    for (module, inputs, expected) in [
        (SYSTEMD, "etcd_version = \"3.6.4\"\npackages = [\"etcd\"]", "etcd_version replaces"),
        (SYSTEMD, "package_versions = { etcd = \"1\" }", "must be in packages"),
        (SYSTEMD, "binary_version = \"3.6.4\"", "binary_version has no effect"),
        (SYSTEMD, "install_dir = \"/srv\"", "install_dir has no effect"),
        (SYSTEMD, "extra_envs = { ETCD_NAME = \"a\" }", "belongs in `extra_args`"),
        (SYSTEMD, "extra_envs = { A = \"a\\nUser=root\" }", "line break"),
        (SYSTEMD, "unit_settings = { ExecStart = \"/bin/sh\" }", "is not one of"),
        (SYSTEMD, "unit_settings = { MemoryMax = \"4GiB\" }", "not a valid MemoryMax"),
        (SYSTEMD, "binaries_dir = \"/opt/bin\"", "binaries_dir has no effect"),
        (SYSTEMD, certificates, "a key of members"),
        (SYSTEMD, "peer_key_file = \"/a\"", "must be set together"),
        (SYSTEMD, "peer_certificate_authorities = [\"a\"]", "requires peer_ca_file"),
        (SYSTEMD, "peer_ca_certificate_pem = \"\"", "requires peer_ca_file"),
        (SYSTEMD, "peer_ca_chain_pem = \"\"", "require peer_ca_certificate_pem"),
        (POD, "ca_sign_command = \"vault\"", "requires the certificate of its CA"),
        (SYSTEMD, "peer_ca_sign_command = \"vault\"", "requires peer_ca_certificate_pem"),
        (POD, "ca_chain_pem = \"\"", "requires the root certificate"),
        (SYSTEMD, "hosts = { b = null }", "Only in hosts: b"),
        (SYSTEMD, "hosts = { a = null }", "no effect when hosts lists every host"),
        (POD, "transport = \"fake\"\nroot_dir = \"x\"", "root_dir requires"),
        (POD, "manage_kubelet = false\ncgroup_driver = \"systemd\"", "requires manage_kubelet"),
        (
            POD,
            "metrics_port = 1\nmetrics_urls = [\"http://[::1]:2\"]",
            "metrics_port has no effect",
        ),
        (SYSTEMD, "metrics_port = 1\nmetrics_urls = [\"http://[::1]:2\"]", "has no effect"),
        (SYSTEMD, "snapshots = { copy = \"\" }", "The copy command is empty"),
        (SYSTEMD, "override_flags = [\"nmae\"]", "Override has no effect"),
        (POD, "ca_certificate_pem = \"\"\nadopted_ca = \"x\"", "does not list adopted_ca"),
        (SYSTEMD, "ca_certificate_pem = \"\"\nadopted_ca = \"x\"", "does not list adopted_ca"),
        ("host-preparation", "package_versions = { kubelet = \"1\" }", "must be in packages"),
    ] {
        assert_refused(module, inputs, expected).await;
    }
}

#[tokio::test]
async fn flags_without_a_yaml_key_are_refused() {
    for (version, flag) in [("3.6.4", "client-crl-file"), ("3.4.23", "peer-cert-allowed-cn")] {
        let inputs = format!(
            "packages = []\nbinary_version = \"{version}\"\nextra_args = {{ {flag} = \"/x\" }}"
        );
        Bench::new().plan(&hcl(SYSTEMD, &inputs)).await;
        let inputs = format!("{inputs}\nsettings_file = \"/etc/etcd/etcd.yml\"");
        assert_refused(SYSTEMD, &inputs, &format!("has no YAML key for --{flag}")).await;
    }
}

#[tokio::test]
async fn values_that_would_inject_lines_are_refused() {
    for (inputs, expected) in [
        (r#"clients = ["10.0.0.1 } accept\ntcp dport 22 drop #"]"#, "IP address or a CIDR block"),
        (r#"snapshots = { schedule = "daily\nUnit=reboot.target" }"#, "OnCalendar expression"),
        (r#"snapshots = { directory = "backups" }"#, "absolute"),
        ("snapshots = { keep = 1.5 }", "whole number"),
    ] {
        assert_refused(SYSTEMD, inputs, expected).await;
    }
}

#[tokio::test]
async fn invalid_bucket_settings_are_refused() {
    let recipient = format!("age1{}", "q".repeat(58));
    let valid = format!(
        r#"snapshot_s3_credentials = {{ access_key = "id", secret_key = "key" }}
        snapshots = {{ s3 = {{ bucket = "b", prefix = "p/q", recipients = ["{recipient}"] }} }}"#
    );
    for (from, to, expected) in [
        ("p/q", "p/../q", "The prefix may have slashes"),
        ("p/q", "$(id)", "The prefix may have slashes"),
        ("bucket =", "endpoint = \"s3.example.com\", bucket =", "must be a URL"),
        ("bucket =", "keep_days = 0, bucket =", "keep_days must be"),
        ("age1", "AGE-SECRET-KEY-1", "age public keys"),
        ("\"key\"", "\"key\\nendpoint=x\"", "contain whitespace"),
        ("snapshots =", "# snapshots =", "has no effect without snapshots.s3"),
    ] {
        assert_refused(SYSTEMD, &valid.replace(from, to), expected).await;
    }
}

#[tokio::test]
async fn firewall_covers_additional_listeners() {
    let bench = Bench::new();
    let inputs = "clients = [\"10.0.1.0/24\"]\npackages = []\nbinary_version = \"3.6.4\"\n\
                  extra_args = { listen-client-http-urls = \"https://0.0.0.0:2382\" }";
    bench.apply(&hcl(SYSTEMD, inputs)).await;
    let rules = bench.read("a/etc/etcd-firewall.nft");
    assert!(rules.contains("tcp dport { 2379, 2382 } ip saddr 10.0.1.0/24 accept"), "{rules}");
    assert!(rules.contains("tcp dport { 2379, 2382, 2380 } drop"), "{rules}");
}

#[tokio::test]
async fn firewall_of_static_pods_admits_control_planes_and_precedes_the_kubelet() {
    let bench = Bench::new();
    let inputs = "clients = []\ncontrol_planes = { master = \"10.0.2.1\" }";
    let options = PlanOptions {
        extent: Extent::Only(vec!["module.m.systemd_service.firewall".parse().unwrap()]),
        ..PlanOptions::default()
    };
    bench.attempt(&hcl(POD, inputs), options, true).await.unwrap();
    let rules = bench.read("a/etc/etcd-firewall.nft");
    assert!(rules.contains("tcp dport { 2379 } ip saddr 10.0.2.1 accept"), "{rules}");
    assert!(!rules.contains("{ 2380 } ip saddr 10.0.2.1") && !rules.contains("2381"), "{rules}");
    let unit = bench.read("a/etc/systemd/system/etcd-firewall.service");
    assert!(unit.contains("Before=kubelet.service"), "{unit}");
    assert!(!bench.dir.path().join("hosts/master/etc/etcd-firewall.nft").exists());
}

#[tokio::test]
async fn second_cluster_has_its_own_firewall_and_outputs() {
    let bench = Bench::new();
    let inputs = "name = \"events\"\nclient_port = 2382\npeer_port = 2383\nmetrics_port = 2384\n\
                  metrics_urls = [\"http://127.0.0.1:2384\", \"http://0.0.0.0:2385\"]\n\
                  clients = []";
    let outputs = "resource \"host_file\" \"outputs\" {\nhost = module.m.hosts.a\n\
                   path = \"/outputs\"\n\
                   content = join(\" \", concat(module.m.apiserver_flags, \
                   [module.m.prometheus_scrape_config]))\n}\n";
    bench.apply(&(hcl(POD, inputs) + outputs)).await;
    let rules = bench.read("a/etc/events-firewall.nft");
    assert!(rules.contains("table inet etcd-events {") && rules.contains("{ 2382, 2383 } drop"));
    let outputs = bench.read("a/outputs");
    assert!(outputs.contains("--etcd-cafile=/etc/kubernetes/pki/events/etcd/ca.crt"), "{outputs}");
    assert!(outputs.contains("10.0.0.6:2385") && !outputs.contains("127.0.0.1"), "{outputs}");
}
