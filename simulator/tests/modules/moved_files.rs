//! Tests a file that moves to another host or path.

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_simulator::fake_hosts;
use quorate_transport::fake::{Fakes, HostFault};

use crate::cluster::{HOSTS, MEMBERS, healthy_host, simulated};
use crate::members::{self, ALL, running_services, with_systemd};
use crate::{Bench, file};

fn hcl(host: &str, path: &str, content: &str) -> String {
    format!(
        r#"{HOSTS}
        resource "host_file" "moved" {{
          host    = data.host.fake["{host}"]
          path    = "{path}"
          content = "{content}"
        }}"#
    )
}

/// Returns hosts that have an unmanaged file at `/taken`.
fn hosts() -> (Bench, Fakes) {
    let (fakes, _) = simulated();
    for (name, _) in MEMBERS {
        healthy_host(&fakes, name).put("/taken", 0o644, b"foreign");
    }
    (Bench::with(fake_hosts(fakes.clone())), fakes)
}

/// Writes `/file` on infra0, but loses the connection before the result arrives.
async fn interrupt_write(bench: &Bench, fakes: &Fakes) {
    fakes.host("infra0").fault(0, HostFault::Drop);
    let (_, outcome) = bench.try_run(&hcl("infra0", "/file", "new"), Goal::Converge, true).await;
    assert!(!outcome.unwrap().is_complete());
    assert_eq!(fakes.host("infra0").world().text("/file"), Some("new"));
}

async fn assert_moves_are_refused(bench: &Bench) {
    for host in ["infra0", "infra1"] {
        let plan = bench.attempt(&hcl(host, "/taken", "new"), PlanOptions::default(), false).await;
        let error = plan.err().unwrap_or_default();
        assert!(error.contains(&format!("{host}: /taken")), "{host}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn move_onto_an_unmanaged_file_is_refused_in_every_status() {
    let (bench, fakes) = hosts();
    interrupt_write(&bench, &fakes).await;
    assert_moves_are_refused(&bench).await;

    bench.apply(&hcl("infra0", "/file", "old")).await;
    assert_moves_are_refused(&bench).await;

    interrupt_write(&bench, &fakes).await;
    assert_moves_are_refused(&bench).await;

    bench.apply(&hcl("infra0", "/file", "new")).await;
    fakes.host("infra0").world().files.remove("/file");
    assert_moves_are_refused(&bench).await;
}

#[tokio::test(start_paused = true)]
async fn interrupted_creation_leaves_nothing_on_its_old_host() {
    let (bench, fakes) = hosts();
    interrupt_write(&bench, &fakes).await;
    bench.apply(&hcl("infra1", "/file", "new")).await;
    assert_eq!(fakes.host("infra0").world().text("/file"), None);
    assert_eq!(fakes.host("infra1").world().text("/file"), Some("new"));
}

#[tokio::test(start_paused = true)]
async fn move_after_an_interrupted_update_keeps_a_file_that_appears_after_the_plan() {
    for (host, is_old_file_gone) in [("infra0", false), ("infra1", false), ("infra1", true)] {
        let (bench, fakes) = hosts();
        bench.apply(&hcl("infra0", "/file", "old")).await;
        interrupt_write(&bench, &fakes).await;
        if is_old_file_gone {
            fakes.host("infra0").world().files.remove("/file");
        }
        let destination = fakes.host(host);
        *bench.before_apply.lock().unwrap() = Some(Box::new(move || {
            destination.put("/late", 0o644, b"foreign");
        }));
        let (_, outcome) = bench.try_run(&hcl(host, "/late", "new"), Goal::Converge, true).await;
        assert!(!outcome.unwrap().is_complete());
        assert_eq!(fakes.host(host).world().text("/late"), Some("foreign"));

        let retry = bench.attempt(&hcl(host, "/late", "new"), PlanOptions::default(), false).await;
        assert!(retry.err().unwrap_or_default().contains("/late"));
    }
}

#[tokio::test(start_paused = true)]
async fn move_is_stale_if_its_host_fails_after_the_plan() {
    let (bench, fakes) = hosts();
    bench.apply(&hcl("infra0", "/file", "old")).await;
    let host = fakes.host("infra0");
    *bench.before_apply.lock().unwrap() = Some(Box::new(move || {
        host.fault(0, HostFault::Unreachable);
    }));
    let result = bench.attempt(&hcl("infra0", "/moved", "old"), PlanOptions::default(), true).await;
    let error = result.err().unwrap();
    assert!(error.contains("Plan is stale"), "{error}");
}

/// Returns a cluster of services on directory hosts, with these module inputs.
fn services_with(bench: &Bench, inputs: &str) -> String {
    let hosts = bench.dir.path().join("hosts");
    let inputs = format!("root_dir = \"{}\"\n{inputs}\nmembers =", hosts.display());
    file("modules/etcd-systemd/example.hcl").replace("members =", &inputs)
}

async fn refusal_of(bench: &Bench, inputs: &str) -> String {
    let hcl = services_with(bench, inputs);
    bench.attempt(&hcl, PlanOptions::default(), false).await.err().unwrap()
}

#[tokio::test]
async fn file_moves_to_another_name_of_itself_only_by_way_of_a_third_path() {
    let bench = Bench::new();
    bench.apply(&services_with(&bench, "")).await;
    std::os::unix::fs::symlink("etcd", bench.dir.path().join("hosts/infra0/etc/link")).unwrap();
    let ca = "ca_file = \"/etc/link/ca.crt\"";
    let key_pair = "cert_file = \"/etc/link/member.crt\"\nkey_file = \"/etc/link/member.key\"";
    for inputs in [ca, key_pair] {
        let error = refusal_of(&bench, inputs).await;
        assert!(error.contains("on infra0 are the same file"), "{error}");
    }

    bench.apply(&services_with(&bench, "ca_file = \"/etc/etcd/third.crt\"")).await;
    bench.apply(&services_with(&bench, ca)).await;
    assert!(bench.read("infra0/etc/link/ca.crt").contains("BEGIN CERTIFICATE"));
}

#[tokio::test(start_paused = true)]
async fn certificate_moves_only_with_its_key() {
    let (bench, ..) = running_services(3).await;
    let services = |inputs: &str| with_systemd(&members::hcl(&ALL[..3], inputs));
    let paths = ["cert_file = \"/etc/etcd/new.crt\"", "key_file = \"/etc/etcd/new.key\""];
    for path in paths {
        let error =
            bench.attempt(&services(path), PlanOptions::default(), false).await.err().unwrap();
        assert!(error.contains("gets a new key when it moves"), "{error}");
    }
    bench.apply(&services(&paths.join("\n"))).await;
}
