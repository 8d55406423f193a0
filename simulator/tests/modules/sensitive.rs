//! Tests running members whose settings contain a sensitive value. The secrets contain a slash, so
//! the engine refuses the plan if any step or query includes them.

use quorate_engine::scope::PlanOptions;

use crate::members::{ALL, NAMES, assert_converges, hcl, running, running_services, with_systemd};

fn token(secret: &str) -> String {
    format!("extra_args = {{ initial-cluster-token = sensitive({secret:?}) }}")
}

#[tokio::test(start_paused = true)]
async fn changed_secret_restarts_each_member_and_converges() {
    let yaml = "settings_file = \"/etc/etcd/etcd.yml\"";
    for (is_systemd, more, path, mode) in [
        (false, "", "/etc/kubernetes/manifests/etcd.yaml", 0o600),
        (true, "", "/etc/default/etcd", 0o600),
        (true, yaml, "/etc/etcd/etcd.yml", 0o640),
    ] {
        let (bench, hosts, simulation) =
            if is_systemd { running_services(3).await } else { running(3).await };
        let with = |members: usize, secret: &str| {
            let text = hcl(&ALL[..members], &format!("{more}\n{}", token(secret)));
            if is_systemd { with_systemd(&text) } else { text }
        };
        assert_converges(&bench, &simulation, &with(3, "hunter/1"), &NAMES[..3]).await;
        assert_converges(&bench, &simulation, &with(3, "hunter/2"), &NAMES[..3]).await;
        let file = hosts[0].world().files[path].clone();
        assert!(String::from_utf8(file.content).unwrap().contains("hunter/2"));
        assert_eq!(file.mode, mode, "{path}");
        assert_converges(&bench, &simulation, &with(4, "hunter/2"), &NAMES[..4]).await;
        assert_converges(&bench, &simulation, &with(3, "hunter/2"), &NAMES[..3]).await;
        let state = std::fs::read_to_string(bench.dir.path().join("state.json")).unwrap();
        assert!(!state.contains("hunter"), "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn member_that_rejects_a_secret_is_rolled_back_without_showing_it() {
    let (bench, hosts, simulation) = running(3).await;
    bench.apply(&hcl(&ALL[..3], &token("hunter/1"))).await;
    simulation.fail_start_on("infra1", "hunter/2");
    let changed = hcl(&ALL[..3], &token("hunter/2"));
    let (_, outcome) = bench.attempt(&changed, PlanOptions::default(), true).await.unwrap();
    let detail = &outcome.unwrap().failed[0].1.detail;
    assert!(detail.contains("was rolled back") && !detail.contains("hunter"), "{detail}");
    let manifest = hosts[1].world().files["/etc/kubernetes/manifests/etcd.yaml"].content.clone();
    assert!(String::from_utf8(manifest).unwrap().contains("hunter/1"));
}
