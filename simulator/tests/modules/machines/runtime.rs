//! Changes of the container runtime, and of the kubelet of a member.

use quorate_engine::scope::Goal;
use quorate_engine::world::{Requirement, StartRequirement};
use quorate_simulator::RUNTIME_CONFIG;
use quorate_transport::fake::HostFault;

use super::{CONTAINERD, Cluster, MACHINES, NONE, assert_fails, descriptions, with_runtime};
use crate::fresh_hosts::CONTAINERD as BINARY;
use crate::members::{ALL, hcl, running};

#[tokio::test(start_paused = true)]
async fn typo_is_rolled_back_on_the_first_host_and_reaches_no_other() {
    for (content, cause) in [("broken", "the unit failed"), ("no-cri", "CRI plugin")] {
        let cluster = Cluster::running().await;
        assert_fails(cluster.apply(&with_runtime(content)).await, &[cause, "was rolled back"]);
        let is_changed = cluster.on_all(|world| !world.done.is_empty());
        assert_eq!(is_changed, [false, true, false, false, false]);
        cluster.assert_runtimes_have("old");
        cluster.assert_undisturbed();
        assert_eq!(cluster.bench.plan(&with_runtime("old")).await.steps, NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn file_that_moves_is_rolled_back_at_both_paths() {
    let cluster = Cluster::running().await;
    let moved = with_runtime("new").replace("config.toml", "other.toml");
    let planned = cluster.bench.plan(&moved).await.steps;
    let of_files = planned.iter().take_while(|step| !step.contains("daemon-reload")).count();
    cluster.host("cp0").fault(of_files / 4, HostFault::Fail);
    assert_fails(cluster.apply(&moved).await, &["was rolled back"]);
    cluster.assert_runtimes_have("old");
    assert_eq!(
        cluster.on_all(|world| world.files.contains_key("/etc/containerd/other.toml")),
        [false; 5]
    );
}

#[tokio::test(start_paused = true)]
async fn setting_reaches_a_broken_worker_before_a_healthy_one_and_drains_none() {
    let cluster = Cluster::running().await;
    cluster.simulation.workload(|workload| workload.is_budget_exhausted = true);
    cluster.host("worker1").unit(CONTAINERD, "failed", "enabled", &[]);
    let planned = cluster.bench.apply(&with_runtime("new")).await;
    let expected = [1, 2, 4, 3].map(|index| format!("{} restarts containerd", MACHINES[index]));
    assert_eq!(descriptions(&planned.disruptions), expected);
    cluster.assert_runtimes_have("new");
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn failed_change_of_a_members_kubelet_is_rolled_back() {
    let (bench, hosts, _) = running(3).await;
    let files = || Vec::from_iter(hosts.iter().map(|host| host.world().files.clone()));
    let before = files();
    for host in &hosts {
        host.world().missing_images.insert("registry.k8s.io/etcd:3.6.4-0".to_owned());
    }
    let changed = hcl(&ALL[..3], "tolerate_cgroup_v1 = true");
    let (_, outcome) = bench.try_run(&changed, Goal::Converge, true).await;
    let outcome = format!("{outcome:?}");
    assert!(outcome.contains("was rolled back"), "{outcome}");
    assert!(files() == before);
}

#[tokio::test(start_paused = true)]
async fn runtime_must_keep_the_cgroup_driver_of_the_kubelet() {
    let cluster = Cluster::running().await;
    let driver = Requirement::Start(StartRequirement::RuntimeDriver("systemd".to_owned()));
    cluster.host("cp0").world().unmet.insert(driver, "its driver is cgroupfs");
    assert_fails(cluster.apply(&with_runtime("new")).await, &["its driver is cgroupfs"]);
    cluster.host("cp0").world().unmet.clear();
    cluster.assert_runtimes_have("old");
}

#[tokio::test(start_paused = true)]
async fn runtime_package_reaches_no_other_host_after_a_failure() {
    let with_version = |version: &str, runtime: &str| {
        let versions = format!("package_versions = {{ containerd = {version:?} }}");
        let inputs = format!("packages = [\"containerd\"]\n{versions}\nruntime =");
        with_runtime(runtime).replace("runtime =", &inputs)
    };
    let cluster = Cluster::create(&with_version("1.7", "old")).await;
    assert_eq!(cluster.bench.plan(&with_version("2.0", "old")).await.disruptions.len(), 4);
    assert_fails(cluster.apply(&with_version("2.0", "broken")).await, &["the unit failed"]);
    assert_eq!(cluster.on_all(|world| !world.done.is_empty()), [false, true, false, false, false]);
}

/// Returns the configuration with these inputs of `host-preparation`, and without `runtime`.
fn prepared_with(inputs: &str) -> String {
    with_runtime("old").replace("runtime =", &format!("{inputs}\n# runtime ="))
}

#[tokio::test(start_paused = true)]
async fn nodes_keep_a_runtime_whose_input_is_deleted() {
    const NODES: &str = "remain Kubernetes nodes: cp0, cp1, worker0, worker1";
    let cluster = Cluster::running().await;
    let forget = "state rm 'module.prepared.host_file.runtime'";
    let deletion = format!("would delete {RUNTIME_CONFIG}");
    assert_fails(cluster.apply(&prepared_with("")).await, &[&deletion, NODES, forget]);
    let stopped = with_runtime("old")
        + r#"
        resource "systemd_service" "off" {
          host    = data.host.node["worker1"]
          name    = "kubelet.service"
          running = false
        }"#;
    assert_fails(cluster.apply(&stopped).await, &["would stop kubelet", "nodes: worker1."]);
    assert_eq!(cluster.fakes.steps(), 0);

    let cluster = Cluster::create(&prepared_with(r#"packages = ["containerd.io"]"#)).await;
    let forget = "state rm 'module.prepared.host_package.this'";
    assert_fails(cluster.apply(&prepared_with("")).await, &["uninstall containerd", NODES, forget]);
}

fn with_package(name: &str, version: &str) -> String {
    prepared_with(&format!(
        "packages = [{name:?}]\npackage_versions = {{ {name:?} = {version:?} }}"
    ))
}

#[tokio::test(start_paused = true)]
async fn package_is_proven_on_one_node_at_a_time_even_after_a_failure() {
    for (package, old, new, program) in [
        ("containerd.io", "2.1.4-1", "2.2.0-1", "containerd"),
        ("kubelet", "1.34.1", "1.34.2", "kubelet"),
    ] {
        let cluster = Cluster::create(&with_package(package, old)).await;
        let hcl = with_package(package, new);
        let expected: Vec<_> =
            MACHINES[1..].iter().map(|name| format!("{name} restarts {program}")).collect();
        assert_eq!(descriptions(&cluster.bench.plan(&hcl).await.disruptions), expected);

        // The step after the installation fails, in this run and in the next.
        for earlier_steps in [1, 0] {
            cluster.host("cp0").fault(earlier_steps, HostFault::Fail);
            assert_fails(cluster.apply(&hcl).await, &["No later node has got the package"]);
            let has_new = cluster.on_all(|world| world.packages.values().any(|found| found == new));
            assert_eq!(has_new, [false, true, false, false, false]);
        }
        assert_eq!(descriptions(&cluster.bench.apply(&hcl).await.disruptions), expected);
        assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn kubelet_package_gets_a_new_minor_version_after_the_api_servers_and_a_drain() {
    let cluster = Cluster::create(&with_package("kubelet", "1.33.4-1.1")).await;
    let ahead = cluster.apply(&with_package("kubelet", "1.35.*")).await;
    assert_fails(ahead, &["would get kubelet 1.35, but the API server on cp0 has 1.34.1"]);
    let planned = cluster.bench.apply(&with_package("kubelet", "1.34.1-1.1")).await;
    let first = "cp0 is drained (0 pods) and upgrades its kubelet to 1.34.1";
    assert_eq!(descriptions(&planned.disruptions)[0], first);
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn new_release_reaches_one_node_at_a_time_and_a_bad_one_only_the_first() {
    let with_release = |inputs: &str| {
        prepared_with(&format!(
            "runc_version = \"1.6.1\"\ncni_plugins_version = \"1.10.0\"\n{inputs}"
        ))
    };
    let old = with_release(r#"containerd_version = "2.3.8""#);
    let cluster = Cluster::create(&old).await;
    let binaries = || cluster.on_all(|world| world.text(BINARY).map(str::to_owned));
    let before = binaries();
    let bad = with_release("containerd_version = \"2.4.3\"\nruntime_mirror = \"broken\"");
    assert_fails(cluster.apply(&bad).await, &["the unit failed", "was rolled back"]);
    assert_eq!(cluster.on_all(|world| !world.done.is_empty()), [false, true, false, false, false]);
    assert_eq!(binaries(), before);
    cluster.assert_undisturbed();
    assert_eq!(cluster.bench.plan(&old).await.steps, NONE);

    let new = with_release(r#"containerd_version = "2.4.3""#);
    let expected = [1, 2, 3, 4].map(|index| format!("{} restarts containerd", MACHINES[index]));
    assert_eq!(descriptions(&cluster.bench.apply(&new).await.disruptions), expected);
    assert!(binaries().iter().flatten().all(|binary| binary.contains("v2.4.3")));
    cluster.assert_undisturbed();
    assert_eq!(cluster.bench.plan(&new).await.changes, NONE);
}

const DROP_IN: &str = "/etc/containerd/conf.d/quorate-gpu.toml";
const HOSTS_FILE: &str = "/etc/containerd/certs.d/r.example_5000_/hosts.toml";

/// Returns the configuration with Quorate's containerd, and these inputs.
fn managed_with(inputs: &str) -> String {
    let releases = "containerd_version = \"2.3.8\"\nrunc_version = \"1.6.1\"\ncni_plugins_version = \"1.10.0\"";
    prepared_with(&format!("{releases}\n{inputs}"))
}

fn with_drop_in(value: &str) -> String {
    managed_with(&format!("runtime_drop_ins = {{ gpu = \"key = '{value}'\" }}"))
}

fn with_password(password: &str) -> String {
    let login = format!("username = \"ada\", password = {password:?}");
    managed_with(&format!("registries = {{ \"r.example:5000\" = {{ {login} }} }}"))
}

impl Cluster {
    fn nodes_with(&self, path: &str, text: &str) -> usize {
        let found = self.on_all(|world| world.text(path).is_some_and(|it| it.contains(text)));
        found.into_iter().filter(|has_text| *has_text).count()
    }
}

#[tokio::test(start_paused = true)]
async fn drop_in_reaches_one_node_at_a_time_and_a_broken_one_only_the_first() {
    let cluster = Cluster::create(&managed_with("")).await;
    let failed = cluster.apply(&with_drop_in("broken")).await;
    assert_fails(failed, &["the unit failed", "was rolled back"]);
    assert_eq!(cluster.on_all(|world| !world.done.is_empty()), [false, true, false, false, false]);
    assert_eq!(cluster.nodes_with(DROP_IN, ""), 0);
    assert_eq!(cluster.bench.plan(&managed_with("")).await.changes, NONE);

    assert_eq!(cluster.bench.apply(&with_drop_in("good")).await.disruptions.len(), 4);
    assert_eq!(cluster.bench.plan(&with_drop_in("good")).await.changes, NONE);
    // A rollback also returns the drop-in that the change has removed.
    let renamed = with_drop_in("broken").replace("gpu =", "other =");
    assert_fails(cluster.apply(&renamed).await, &["was rolled back"]);
    assert_eq!(cluster.nodes_with(DROP_IN, "good"), 4);

    assert_eq!(cluster.bench.apply(&managed_with("")).await.disruptions.len(), 4);
    assert_eq!(cluster.nodes_with(DROP_IN, ""), 0);
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn drop_in_of_an_interrupted_run_is_removed_with_its_input() {
    let cluster = Cluster::create(&managed_with("")).await;
    let steps = cluster.bench.plan(&with_drop_in("good")).await.steps;
    assert!(!steps.is_empty());
    // The connection drops after one more step each time, until the file is there.
    for earlier_steps in 0..steps.len() {
        cluster.host("cp0").fault(earlier_steps, HostFault::Drop);
        assert!(cluster.apply(&with_drop_in("good")).await.is_err());
        if cluster.nodes_with(DROP_IN, "") == 1 {
            break;
        }
    }
    assert_eq!(cluster.nodes_with(DROP_IN, ""), 1);
    cluster.bench.apply(&managed_with("")).await;
    assert_eq!(cluster.nodes_with(DROP_IN, ""), 0);
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn password_changes_without_a_restart_and_stops_at_the_first_failed_trial() {
    // These are `ada:first` and `ada:second`.
    let (first, second) = ("YWRhOmZpcnN0", "YWRhOnNlY29uZA==");
    let cluster = Cluster::create(&with_password("first")).await;
    let starts = || cluster.on_all(|world| world.starts.get(CONTAINERD).copied());
    let starts_before = starts();
    assert_eq!(cluster.nodes_with(HOSTS_FILE, first), 4);
    assert_eq!(cluster.host("cp0").world().files[HOSTS_FILE].mode, 0o600);
    assert_eq!(cluster.bench.plan(&with_password("first")).await.changes, NONE);

    // The trial follows the one file that it reads.
    cluster.host("cp0").fault(1, HostFault::Fail);
    assert_fails(cluster.apply(&with_password("wrong")).await, &["try the new settings"]);
    assert_eq!(cluster.nodes_with(HOSTS_FILE, first), 4);

    assert_eq!(cluster.bench.apply(&with_password("second")).await.disruptions.len(), 0);
    cluster.host("worker0").put(HOSTS_FILE, 0o600, b"edited");
    assert_eq!(cluster.bench.apply(&with_password("second")).await.changes.len(), 1);
    assert_eq!(cluster.nodes_with(HOSTS_FILE, second), 4);

    let smaller = with_password("second").replace(r#", worker1 = "10.0.1.4""#, "");
    cluster.bench.apply(&smaller).await;
    assert_eq!(cluster.host("worker1").world().text(HOSTS_FILE), None);
    cluster.bench.apply(&managed_with("").replace(r#", worker1 = "10.0.1.4""#, "")).await;
    assert_eq!(cluster.nodes_with(HOSTS_FILE, ""), 0);
    assert_eq!(starts(), starts_before);
}

#[tokio::test(start_paused = true)]
async fn handwritten_settings_of_a_registry_are_set_aside() {
    let cluster = Cluster::create(&managed_with("")).await;
    cluster.host("cp0").put(HOSTS_FILE, 0o644, b"the operator's");
    cluster.bench.apply(&with_password("first")).await;
    let hidden = HOSTS_FILE.replace("hosts.toml", ".hosts.toml-TIME");
    assert_eq!(cluster.nodes_with(&hidden, "the operator's"), 1);
}

#[tokio::test(start_paused = true)]
async fn host_file_in_conf_d_is_refused_unless_the_hosts_already_have_it() {
    const PATH: &str = "/etc/containerd/conf.d/own.toml";
    let file = |content: &str| {
        format!(
            r#"
            resource "host_file" "own" {{
              for_each = data.host.node
              host     = each.value
              path     = "{PATH}"
              content  = "{content}"
            }}"#
        )
    };
    let cluster = Cluster::create(&managed_with("")).await;
    let refused = cluster.apply(&(managed_with("") + &file("broken"))).await;
    assert_fails(refused, &["host_file.own would write", "`runtime_drop_ins`"]);

    // An earlier release has accepted the file. This one does while the runtime is the user's.
    let cluster = Cluster::create(&(prepared_with("") + &file("old"))).await;
    let unchanged = managed_with("") + &file("old");
    cluster.bench.apply(&unchanged).await;
    cluster.host("cp0").world().files.remove(PATH);
    cluster.bench.apply(&unchanged).await;
    assert_eq!(cluster.nodes_with(PATH, "old"), 4);
    assert_fails(cluster.apply(&(managed_with("") + &file("new"))).await, &["`runtime_drop_ins`"]);
}
