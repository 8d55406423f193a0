//! Tests what a plan finds out about a machine before it becomes a node.

use quorate_engine::scope::PlanOptions;
use quorate_engine::value::Value;
use quorate_engine::world::{Inventory, PackageManager, Requirement, Resolver, RunningContainerd};
use quorate_providers::tls::Certificate;
use quorate_transport::fake::{Fake, HostFault};

use crate::control_plane::read;
use crate::fresh_hosts::{CONTAINERD, FIRST, VERSION, config, converge, machines};
use crate::nodes::{set_fact, status};
use crate::{Bench, text};

const CA: &str = "/etc/kubernetes/pki/ca.crt";
const TWO: [(&str, usize); 2] = [FIRST, ("cp1", 2)];
const DAY: i64 = 86_400;

async fn assert_refused(bench: &Bench, hcl: &str, parts: &[&str]) -> String {
    let refused = bench.attempt(hcl, PlanOptions::default(), false).await.err().unwrap();
    for part in parts {
        assert!(refused.contains(part), "{part:?} is not in:\n{refused}");
    }
    refused
}

async fn warnings(bench: &Bench, hcl: &str) -> String {
    text(&bench.plan(hcl).await.diagnostics)
}

fn report_files(host: &Fake, names: &[&str]) {
    let path = |name: &&str| match name.starts_with('/') {
        true => Value::from(*name),
        false => format!("/etc/kubernetes/{name}").into(),
    };
    let files = Value::tuple(names.iter().map(path));
    set_fact(host, "readiness", Value::object([("kubernetes_files", files)]));
}

#[tokio::test(start_paused = true)]
async fn only_the_first_plan_warns_about_a_release_that_is_out_of_support() {
    let (mut bench, _, _) = machines().await;
    let hcl = config(&[FIRST], r#"kubernetes_version = "1.31.4""#);
    assert!(warnings(&bench, &hcl).await.contains(r#"Set `kubernetes_version = "1.37.3"`"#));
    let hcl = config(&[FIRST], VERSION);
    assert!(!warnings(&bench, &hcl).await.contains("out of support"));
    converge(&bench, &hcl).await;
    bench.advance_clock(301 * DAY);
    assert!(!warnings(&bench, &hcl).await.contains("out of support"));
}

#[tokio::test(start_paused = true)]
async fn one_error_has_all_that_a_machine_lacks() {
    let (bench, hosts, _) = machines().await;
    hosts[1].world().inventory = Some(Inventory {
        cpus: Some(1),
        memory_mib: Some(900),
        package_manager: Some(PackageManager::Dnf),
        missing_tools: vec!["sysctl".to_owned()],
        missing_modules: vec!["br_netfilter".to_owned()],
        ..Inventory::default()
    });
    let parts = [
        "infra1 is not ready to run Kubernetes:\n  - it has 1 CPU",
        "900 MiB",
        "`dnf install procps-ng`",
        "`dnf install kernel-modules-extra-$(uname -r)`",
    ];
    assert_refused(&bench, &config(&[FIRST], VERSION), &parts).await;
    assert_eq!(hosts[1].world().done, []);
}

#[tokio::test(start_paused = true)]
async fn size_is_required_only_of_a_new_control_plane_node_unless_it_is_waived() {
    let small = Inventory { cpus: Some(1), is_selinux_enforcing: true, ..Inventory::default() };
    let (bench, hosts, _) = machines().await;
    hosts[1].world().inventory = Some(small.clone());
    let waived = config(&[FIRST], &format!("{VERSION}\nignore_preflight_errors = [\"NumCPU\"]"));
    assert!(warnings(&bench, &waived).await.contains("SELinux is enforcing on infra1"));
    converge(&bench, &waived).await;

    hosts[1].world().files.remove(CONTAINERD);
    let repair = config(&[FIRST], VERSION);
    assert!(text(&bench.apply(&repair).await.diagnostics).contains("it has 1 CPU"));
}

#[tokio::test(start_paused = true)]
async fn users_runtime_is_refused_with_all_its_changes() {
    let (bench, hosts, _) = machines().await;
    let cni_bin_dirs = vec!["/usr/lib/cni".to_owned()];
    let containerd = Some(RunningContainerd { cni_bin_dirs, ..RunningContainerd::default() });
    hosts[3].world().inventory = Some(Inventory { containerd, ..Inventory::default() });
    let runtime = [("name", "containerd".into()), ("cgroup_driver", "cgroupfs".into())];
    set_fact(&hosts[3], "container_runtime", Value::object(runtime));
    let hcl = config(&[FIRST, ("cp1", 3)], VERSION);
    // containerd 2 tells the kubelet its driver.
    for (version, is_driver_a_fault) in [("1.6.20~ds1", true), ("2.2.1", false)] {
        set_fact(&hosts[3], "containerd_version", version.into());
        let refused = assert_refused(&bench, &hcl, &[r#"`bin_dir = "/opt/cni/bin"`"#]).await;
        assert_eq!(refused.contains("`SystemdCgroup = true`"), is_driver_a_fault, "{refused}");
        assert!(!refused.contains("lacks the standard CNI plugins"), "{refused}");
    }
    let (without_versions, _) = hcl.split_once("containerd_version").unwrap();
    let without_versions = format!("{without_versions}}}").replace("infra1", "infra0");
    assert_refused(&bench, &without_versions, &["lacks the standard CNI plugins"]).await;
    let waived = format!("{VERSION}\nignore_preflight_errors = [\"CRI\"]");
    bench.plan(&config(&[FIRST, ("cp1", 3)], &waived)).await;
}

#[tokio::test(start_paused = true)]
async fn firewall_is_named_with_the_machines_and_the_port() {
    let (bench, hosts, _) = machines().await;
    converge(&bench, &config(&[FIRST], VERSION)).await;
    for (source, target, row) in [
        (2, "10.0.1.1:6443", "from infra2 to port 6443 of infra1"),
        (1, "10.0.1.2:6443", "from infra1 to port 6443 of infra2"),
        (1, "10.0.1.2:10250", "from infra1 to port 10250 of infra2"),
    ] {
        let connection = Requirement::Reachable(target.parse().unwrap());
        hosts[source].world().unmet.insert(connection, "the connection was rejected");
        assert_refused(&bench, &config(&TWO, VERSION), &[row, "firewalld and ufw"]).await;
        hosts[source].world().unmet.clear();
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_is_off_is_not_taken_for_a_firewall() {
    let (bench, hosts, simulation) = machines().await;
    converge(&bench, &config(&TWO, VERSION)).await;
    simulation.kill("infra2");
    hosts[2].fault(0, HostFault::Unreachable);
    let connection = Requirement::Reachable("10.0.1.2:6443".parse().unwrap());
    hosts[4].world().unmet.insert(connection, "No route to host");
    let planned = bench.plan(&config(&[FIRST, ("cp1", 2), ("cp2", 4)], VERSION)).await;
    assert!(planned.steps.iter().any(|step| step.contains("kubeadm join")));
}

#[tokio::test(start_paused = true)]
async fn earlier_installation_is_named_and_never_taken_for_the_cluster() {
    let (bench, hosts, _) = machines().await;
    let stacked = ["admin.conf", "manifests/kube-apiserver.yaml", "manifests/etcd.yaml"];
    let of_etcd = ["pki/etcd/ca.key", "/var/lib/etcd/member"];
    report_files(&hosts[1], &[&stacked[..], &of_etcd].concat());
    let parts = ["infra1 has an earlier kubeadm installation", "adopt", "all its data"];
    let hcl = config(&[FIRST], VERSION);
    assert_refused(&bench, &hcl, &parts).await;

    hosts[1].put("/etc/kubernetes/pki/etcd/ca.crt", 0o644, b"another CA");
    let refused = assert_refused(&bench, &hcl, &parts).await;
    assert!(!refused.contains("import"), "{refused}");
    assert_eq!(hosts[1].world().done, []);
}

#[tokio::test(start_paused = true)]
async fn own_files_are_no_leftovers() {
    // The files of a member, and those of an interrupted run.
    for names in [
        &["manifests/etcd.yaml", "pki/etcd/ca.key", "/var/lib/etcd/member"][..],
        &["admin.conf", "quorate-init.yaml"],
    ] {
        let (bench, hosts, _) = machines().await;
        report_files(&hosts[1], names);
        bench.plan(&config(&[FIRST], VERSION)).await;
    }

    let (bench, hosts, _) = machines().await;
    converge(&bench, &config(&[FIRST], VERSION)).await;
    report_files(&hosts[2], &["admin.conf"]);
    assert_refused(&bench, &config(&TWO, VERSION), &["infra2 has an earlier"]).await;
    hosts[2].put(CA, 0o644, read(&hosts[1], CA).as_bytes());
    bench.plan(&config(&TWO, VERSION)).await;
}

#[tokio::test(start_paused = true)]
async fn status_reports_a_containerd_that_is_out_of_support() {
    let (bench, _, simulation) = machines().await;
    converge(&bench, &config(&[FIRST], VERSION)).await;
    let recommendation = async || {
        let mut all = status(&bench).await.recommendations.into_iter();
        all.find(|found| found.name == "runtime_end_of_life")
            .map(|found| found.diagnostic.detail.clone())
    };
    assert_eq!(recommendation().await, None);
    let old = ("cp0", "/status/nodeInfo/containerRuntimeVersion", "containerd://1.6.20~ds1".into());
    simulation.kubernetes(|kubernetes| kubernetes.forged.push(old));
    let found = recommendation().await.unwrap();
    assert!(found.contains("containerd 1.6, whose support ended on 2025-08-23: cp0"), "{found}");
}

#[tokio::test(start_paused = true)]
async fn status_reports_a_containerd_with_known_bugs() {
    let (bench, _, simulation) = machines().await;
    converge(&bench, &config(&[FIRST], VERSION)).await;
    let old = ("cp0", "/status/nodeInfo/containerRuntimeVersion", "containerd://2.3.7".into());
    simulation.kubernetes(|kubernetes| kubernetes.forged.push(old));
    let all = status(&bench).await.recommendations;
    let found = all.iter().find(|found| found.name == "runtime_advisories").unwrap();
    assert!(found.diagnostic.detail.contains("on cp0 lacks this fix:\n  2.3.8: On Ubuntu 26.04"));
}

fn confirming(fingerprints: &[&str]) -> String {
    config(&[FIRST], &format!("{VERSION}\nexisting_ca_fingerprints = {fingerprints:?}"))
}

#[tokio::test(start_paused = true)]
async fn ca_that_no_state_has_needs_its_key() {
    let (bench, hosts, _) = machines().await;
    let now = bench.env.now;
    hosts[1].world().put_certificate(CA, now - DAY..now + DAY);
    let hcl = config(&[FIRST], VERSION);
    assert_refused(&bench, &hcl, &["infra1 has /etc/kubernetes/pki/ca.crt without its key"]).await;
}

#[tokio::test(start_paused = true)]
async fn ca_that_no_state_has_is_used_only_once_its_fingerprint_is_confirmed() {
    let (bench, hosts, _) = machines().await;
    hosts[1].world().put_kubernetes_ca();
    report_files(&hosts[1], &["pki/ca.key", "pki/sa.key", "pki/front-proxy-ca.key"]);
    let pem = hosts[1].world().text(CA).unwrap().to_owned();
    let fingerprint = Certificate::from_pem(&pem).unwrap().fingerprint();
    for hcl in [config(&[FIRST], VERSION), confirming(&[&"0".repeat(64)])] {
        assert_refused(&bench, &hcl, &["unconfirmed CA", &fingerprint]).await;
    }

    // A second certificate in the file would be trusted too.
    let now = bench.env.now;
    hosts[1].world().put_certificate("/tmp/other.crt", now - DAY..now + DAY);
    let other = hosts[1].world().text("/tmp/other.crt").unwrap().to_owned();
    hosts[1].put(CA, 0o600, format!("{pem}{other}").as_bytes());
    assert_refused(&bench, &confirming(&[&fingerprint]), &["unconfirmed CA"]).await;
    hosts[1].put(CA, 0o600, pem.as_bytes());

    let pairs: Vec<&str> = (0..64).step_by(2).map(|at| &fingerprint[at..at + 2]).collect();
    converge(&bench, &confirming(&[&pairs.join(":").to_uppercase()])).await;
    assert_eq!(hosts[1].world().text(CA), Some(&*pem));
    assert_eq!(bench.apply(&config(&[FIRST], VERSION)).await.steps, Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn confirmed_ca_that_no_node_has_is_not_replaced_by_a_new_one() {
    let (bench, _, _) = machines().await;
    assert_refused(&bench, &confirming(&[&"0".repeat(64)]), &["Confirmed CA is on no node"]).await;
}

#[tokio::test(start_paused = true)]
async fn service_account_key_that_was_left_behind_is_refused() {
    let (bench, hosts, _) = machines().await;
    report_files(&hosts[1], &["pki/sa.key"]);
    let hcl = config(&[FIRST], VERSION);
    assert_refused(&bench, &hcl, &["infra1 has /etc/kubernetes/pki/sa.key, but no CA"]).await;
}

#[tokio::test(start_paused = true)]
async fn configuration_of_another_cni_is_named_if_one_is_declared() {
    let (bench, hosts, _) = machines().await;
    let cni_configurations =
        ["10-flannel.conflist", "10-calico.conflist"].map(str::to_owned).into();
    hosts[1].world().inventory = Some(Inventory { cni_configurations, ..Inventory::default() });
    let cni = r#"manifests = { cni = "{apiVersion: v1, kind: Namespace, metadata: {name: a}}" }"#;
    for (input, is_named) in [("", false), (cni, true)] {
        let found = warnings(&bench, &config(&[FIRST], &format!("{VERSION}\n{input}"))).await;
        assert_eq!(found.contains("\"10-calico.conflist\" in /etc/cni/net.d"), is_named, "{found}");
    }
}

pub(crate) fn set_distribution(host: &Fake, id: &str) {
    let os = [("id", id.into()), ("version", "10.0".into()), ("name", id.into())];
    set_fact(host, "os", Value::object(os));
}

#[tokio::test(start_paused = true)]
async fn extra_kernel_modules_of_red_hat_are_installed_through_the_proxy() {
    let (bench, hosts, _) = machines().await;
    let missing_modules = vec!["br_netfilter".to_owned()];
    hosts[1].world().inventory = Some(Inventory { missing_modules, ..Inventory::default() });
    let proxy = "proxy = { https_proxy = \"http://proxy:3128\" }\nrunc_version";
    let hcl = config(&[FIRST], VERSION).replace("runc_version", proxy);
    set_distribution(&hosts[1], "ubuntu");
    assert_refused(&bench, &hcl, &["lacks the module br_netfilter"]).await;

    set_distribution(&hosts[1], "rocky");
    converge(&bench, &hcl).await;
    let done: Vec<String> = hosts[1].world().done.iter().map(ToString::to_string).collect();
    let position = |text: &str| done.iter().position(|step| step.contains(text)).unwrap();
    assert!(["proxy.env", "install kernel-modules-extra", "modprobe"].map(position).is_sorted());
}

#[tokio::test(start_paused = true)]
async fn missing_cgroup_controller_refuses_only_a_new_node_and_a_small_disk_none() {
    let (bench, hosts, _) = machines().await;
    let hcl = config(&[FIRST], VERSION);
    let machine = |controllers: &str, disk_mib| {
        let cgroup_controllers = Some(controllers.split(' ').map(str::to_owned).collect());
        Some(Inventory { cgroup_controllers, disk_mib: Some(disk_mib), ..Inventory::default() })
    };
    hosts[1].world().inventory = machine("cpuset cpu io pids", 30_000);
    assert_refused(&bench, &hcl, &["cgroup controller memory", "`cgroup_enable=memory`"]).await;
    for (disk_mib, is_small) in [(30_000, false), (7_800, true)] {
        hosts[1].world().inventory = machine("cpuset cpu io memory pids", disk_mib);
        assert_eq!(warnings(&bench, &hcl).await.contains("Disk is small"), is_small);
    }
    converge(&bench, &hcl).await;

    hosts[1].world().inventory = machine("cpuset cpu io pids", 30_000);
    hosts[1].world().files.remove(CONTAINERD);
    assert!(text(&bench.apply(&hcl).await.diagnostics).contains("cgroup controller memory"));
}

pub(crate) fn set_dns_servers(host: &Fake, servers: &[&str]) {
    let servers = servers.iter().map(|server| server.parse().unwrap()).collect();
    let resolver = Resolver { path: "/etc/resolv.conf", servers };
    host.world().inventory = Some(Inventory { resolver, ..Inventory::default() });
}

/// <https://github.com/kubernetes/kubeadm/issues/1292>
#[tokio::test(start_paused = true)]
async fn dns_server_on_the_loopback_address_refuses_only_a_new_node() {
    let (bench, hosts, _) = machines().await;
    let hcl = config(&[FIRST], VERSION);
    set_dns_servers(&hosts[1], &["127.0.0.1", "::1"]);
    assert_refused(&bench, &hcl, &["/etc/resolv.conf on infra1 names 127.0.0.1", "`resolvConf`"])
        .await;
    for input in [
        r#"kubelet_configuration = { resolvConf = "/etc/upstream.conf" }"#,
        r#"node_registration = { cp0 = { kubelet_flags = { resolv-conf = "/etc/upstream.conf" } } }"#,
        r#"skip_phases = ["addon/coredns"]"#,
    ] {
        let found = warnings(&bench, &config(&[FIRST], &format!("{VERSION}\n{input}"))).await;
        assert!(!found.contains("127.0.0.1"), "{input}: {found}");
    }
    set_dns_servers(&hosts[1], &["127.0.0.1", "10.0.0.2"]);
    assert!(warnings(&bench, &hcl).await.contains("names 127.0.0.1"));
    converge(&bench, &hcl).await;

    set_dns_servers(&hosts[1], &["127.0.0.1"]);
    hosts[1].world().files.remove(CONTAINERD);
    converge(&bench, &hcl).await;
}
