//! The rotation of the Kubernetes keys, on the README's cluster with two workers.

use std::time::Duration;

use quorate_engine::scope::PlanOptions;
use quorate_engine::state::Overwrite;
use quorate_providers::kubeadm::CLUSTER;
use quorate_providers::kubeadm::resource::key_rotation;
use quorate_providers::tls::bundle;
use serde_json::json;

use super::desired::Desired;
use super::run::{Ending, Run, Trace};
use crate::control_plane::read;
use crate::fixture::Fixture;
use crate::machines::kills::Kill;
use crate::machines::{NONE, assert_fails};
use crate::{registry_with_builtins, sweep, text};

const CA: &str = "/etc/kubernetes/pki/ca.crt";
const FRONT_PROXY_CA: &str = "/etc/kubernetes/pki/front-proxy-ca.crt";
const TOKEN_KEYS: &str = "/etc/kubernetes/pki/sa.pub";
const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";

impl Run {
    /// Checks that all nodes and ConfigMaps have the declared generations, and no others.
    pub fn check_keys(&self) -> Result<(), String> {
        let file = |node: &str, path| read(&self.cluster.host(node), path);
        let first = self.desired.machines[0];
        let cas = file(first, CA);
        let keys = self.cluster.simulation.keys(|keys| keys.clone());
        let published = keys.published.clone();
        let mut copies = vec![published.clients, published.cluster_info, published.roots];
        copies.extend(self.desired.nodes().into_iter().map(|node| file(node, CA)));
        if let Some(index) = copies.iter().position(|it| bundle::digest(it) != bundle::digest(&cas))
        {
            return Err(format!("the CAs differ | copy {index}"));
        }
        let mut bundles = vec![cas.clone(), published.front_proxies];
        for node in &self.desired.machines {
            bundles.extend([FRONT_PROXY_CA, TOKEN_KEYS].map(|path| file(node, path)));
        }
        let generations = self.desired.authorities.len();
        if bundles.iter().any(|bundle| bundle.matches("BEGIN").count() != generations) {
            return Err("other generations are trusted than declared".to_owned());
        }
        let is_first_removed = !self.desired.authorities.contains(&"kubernetes-ca".to_owned());
        if is_first_removed && bundle::holds(&cas, &self.first_cas.clients) {
            return Err("the first CA is trusted again".to_owned());
        }
        match keys.broken_link(&self.desired.nodes()) {
            Some(link) => Err(format!("a program has the wrong keys | {link}")),
            None => Ok(()),
        }
    }

    async fn after_steps(count: usize) -> Run {
        let mut run = Run::new(true, Trace::default());
        for _ in 0..count {
            run.take_step().await;
        }
        run
    }

    async fn take_step(&mut self) {
        self.desired = self.desired.next_rotation_step();
        assert_eq!(self.apply_desired().await, Ending::Complete);
        self.assert_converged().await;
    }

    async fn apply_desired(&self) -> Ending {
        self.apply(&self.desired.hcl(), &PlanOptions::default(), None).await.unwrap()
    }

    async fn assert_converged(&self) {
        assert_eq!(self.cluster.bench.plan(&self.desired.hcl()).await.changes, NONE);
        self.check_converged().unwrap();
    }

    /// Returns what `status` says about the rotation.
    fn advice(&self) -> String {
        let (locked, registry) = (self.cluster.bench.lock(), registry_with_builtins());
        let object = |kind| locked.state().values_of(kind, &registry).remove(0);
        format!(
            "{:?}",
            key_rotation::next_step(&object(CLUSTER), Some(&object(key_rotation::KIND)))
        )
    }

    fn named(&self, names: &[&str]) -> Desired {
        let authorities = names.iter().map(|name| (*name).to_owned()).collect();
        Desired { authorities, ..self.desired.clone() }
    }

    async fn assert_refused(&self, desired: &Desired, parts: &[&str]) {
        assert_fails(self.cluster.apply(&desired.hcl()).await, parts);
    }
}

#[tokio::test(start_paused = true)]
async fn each_step_is_one_apply_and_the_last_one_proves_itself() {
    let mut run = Run::after_steps(2).await;
    let planned = run.cluster.bench.plan(&run.desired.next_rotation_step().hcl()).await;
    let proofs = planned.steps.iter().filter(|step| step.contains("prove that"));
    assert_eq!(proofs.count(), 3 + 5, "{:#?}", planned.steps);
    assert!(text(&planned.diagnostics).contains("The kubeconfigs of ada stop working"));
    run.take_step().await;
    let cluster = run.cluster.bench.lock().state().values_of(CLUSTER, &registry_with_builtins());
    let conclusion = format!("{:?}", key_rotation::conclusion(&cluster[0]));
    assert!(conclusion.contains("a token from kubernetes-ca. "), "{conclusion}");
    for _ in 0..3 {
        run.take_step().await;
    }
}

#[tokio::test(start_paused = true)]
async fn step_that_is_killed_anywhere_is_resumed() {
    let mut before = Run::after_steps(0).await;
    for _ in 0..3 {
        let cluster = &before.cluster;
        let fixture =
            Fixture::of(&cluster.bench, cluster.fakes.clone(), cluster.simulation.clone());
        for round_trip in sweep::steps(7) {
            let mut run = Run::of(&fixture, before.desired.next_rotation_step(), Trace::default());
            run.first_cas = before.first_cas.clone();
            let kill = Some(Kill { round_trip, delay: Duration::ZERO });
            let ending = run.apply(&run.desired.hcl(), &PlanOptions::default(), kill).await;
            if ending.unwrap() == Ending::Complete {
                assert!(round_trip > 7, "too few runs were killed");
                break;
            }
            println!("{:?}, {kill:?}", run.desired.authorities);
            // After the last round trip, the step has ended and only the final checks are killed.
            if !run.cluster.bench.plan(&run.desired.hcl()).await.changes.is_empty() {
                run.assert_refused(&run.desired.next_rotation_step(), &["Previous step"]).await;
            }
            run.converge(&[]).await.unwrap();
        }
        before.take_step().await;
    }
}

#[tokio::test(start_paused = true)]
async fn step_whose_end_has_failed_is_ended_again() {
    let mut run = Run::after_steps(0).await;
    for _ in 0..3 {
        run.desired = run.desired.next_rotation_step();
        run.cluster.simulation.keys(|keys| keys.holds_add_ons = true);
        let ending = run.apply_desired().await;
        run.cluster.simulation.keys(|keys| keys.holds_add_ons = false);
        // The second step restarts no add-on.
        if ending != Ending::Complete {
            run.assert_refused(&run.desired.next_rotation_step(), &["has not ended"]).await;
            let steps = run.cluster.bench.plan(&run.desired.hcl()).await.steps.join("\n");
            assert!(steps.contains("restart the pods of kube-proxy"), "{steps}");
            assert_eq!(steps.contains("prove that"), run.desired.authorities.len() == 1);
        }
        assert_eq!(ending == Ending::Complete, run.desired.authorities[1..] == ["kubernetes-ca"]);
        run.converge(&[]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn first_two_steps_are_undone() {
    let mut run = Run::after_steps(2).await;
    for names in [&["kubernetes-ca", "kubernetes-can"][..], &["kubernetes-ca"]] {
        run.desired = run.named(names);
        assert_eq!(run.apply_desired().await, Ending::Complete);
        run.assert_converged().await;
    }
}

#[tokio::test(start_paused = true)]
async fn worker_that_misses_steps_holds_up_none_and_catches_up() {
    for (first, count) in [(0, 1), (1, 1), (2, 1), (0, 2), (1, 2), (0, 3)] {
        println!("off for {count} steps, after {first}");
        let mut run = Run::after_steps(first).await;
        run.cluster.power_off("worker0");
        for _ in 0..count {
            run.desired = run.desired.next_rotation_step();
            assert_eq!(run.apply_desired().await, Ending::Complete);
        }
        assert_eq!(run.advice().contains("has not reached worker0"), first + count == 3);
        run.cluster.power_on("worker0");
        let planned = run.cluster.bench.plan(&run.desired.hcl()).await;
        let is_proven = planned.steps.iter().any(|step| step.contains("prove that the kubelet"));
        assert_eq!(is_proven, first + count == 3, "{:#?}", planned.steps);
        assert_eq!(run.apply_desired().await, Ending::Complete);
        run.assert_converged().await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_step_begins_without_a_control_plane_node() {
    for count in 0..3 {
        let mut run = Run::after_steps(count).await;
        let cas = read(&run.cluster.host("cp0"), CA);
        run.cluster.power_off("cp2");
        run.desired = run.desired.next_rotation_step();
        let planned = run.cluster.bench.plan(&run.desired.hcl()).await;
        assert!(!planned.is_complete);
        assert_eq!(planned.steps, NONE);
        run.apply_desired().await;
        assert_eq!(read(&run.cluster.host("cp0"), CA), cas);
        run.cluster.power_on("cp2");
        run.converge(&[]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn unsafe_changes_are_refused() {
    let mut run = Run::after_steps(0).await;
    let next = r#"certificate_authorities = ["kubernetes-ca", "new"]"#;
    run.assert_refused(&run.named(&["new"]), &["in one step", next]).await;
    run.assert_refused(&run.named(&["new", "kubernetes-ca"]), &["in one step", next]).await;
    let upgraded = Desired { release: 1, ..run.desired.next_rotation_step() };
    run.assert_refused(&upgraded, &["Cannot combine a rotation with an upgrade"]).await;

    run.take_step().await;
    run.assert_refused(&upgraded, &["Cannot upgrade Kubernetes during a rotation"]).await;
    run.assert_refused(&run.named(&["kubernetes-can"]), &["in one step"]).await;

    run.take_step().await;
    let reverted = run.desired.clone();
    run.take_step().await;
    run.assert_refused(&reverted, &["Cannot trust removed keys"]).await;
    run.assert_refused(&run.named(&["kubernetes-ca"]), &["Cannot trust removed keys"]).await;
}

#[tokio::test(start_paused = true)]
async fn second_step_names_the_pods_and_tokens_that_would_break() {
    let mut run = Run::after_steps(1).await;
    let pod = |name: &str, node: &str, time: &str| {
        json!({
            "metadata": {
                "namespace": "default", "name": format!("{name}-0"), "creationTimestamp": time,
                "ownerReferences": [{ "kind": "StatefulSet", "name": name, "controller": true }],
            },
            "spec": { "nodeName": node },
            "status": { "containerStatuses": [{ "state": { "running": { "startedAt": time } } }] },
        })
    };
    let (early, late) = ("1970-01-01T00:00:01Z", "2027-01-01T00:00:00Z");
    let pods = [pod("db", "worker0", early), pod("new", "cp0", late), pod("off", "worker1", early)];
    run.cluster.simulation.objects(|objects| objects.system_pods = pods.into());
    run.cluster.power_off("worker1");
    run.desired = run.desired.next_rotation_step();
    let Ending::Refused(refusal) = run.apply_desired().await else { panic!("it was accepted") };
    assert!(refusal.contains("- default: db-0\n"), "{refusal}");
    assert!(refusal.contains("kubectl -n default rollout restart statefulset/db"), "{refusal}");

    run.cluster.simulation.objects(|objects| objects.system_pods.remove(0));
    assert_eq!(run.apply_desired().await, Ending::Complete);

    let metadata = json!({ "namespace": "ci", "name": "deployer" });
    let secret = json!({ "metadata": metadata, "data": { "token": "b2xk" } });
    run.cluster.simulation.keys(|keys| keys.token_secrets.push(secret));
    let planned = run.cluster.bench.plan(&run.desired.next_rotation_step().hcl()).await;
    let warnings = text(&planned.diagnostics);
    assert!(warnings.contains("stop working in this step: ci/deployer"), "{warnings}");
    assert!(warnings.contains("kubectl -n ci patch secret deployer -p"), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn nodes_join_and_are_renewed_between_the_steps() {
    for count in 1..=3 {
        let run = Run::after_steps(count).await;
        run.cluster.reinstall("cp1");
        run.cluster.host("worker0").world().files.remove(KUBELET_CONF);
        assert_eq!(run.apply_desired().await, Ending::Complete);
        run.assert_converged().await;

        let node = r#"module.kubernetes.kubeadm_node.control_plane["cp0"]"#.parse().unwrap();
        let renew = PlanOptions { replace: [node].into(), ..PlanOptions::default() };
        assert_eq!(run.apply(&run.desired.hcl(), &renew, None).await, Ok(Ending::Complete));
        run.assert_converged().await;
    }
}

#[tokio::test(start_paused = true)]
async fn snapshot_from_before_brings_no_old_ca_back() {
    for (count, is_rebuild) in [(1, true), (2, false), (2, true), (3, false), (3, true)] {
        let run = Run::after_steps(count).await;
        if is_rebuild {
            run.desired.machines.iter().for_each(|name| run.cluster.reinstall(name));
        }
        run.cluster.simulation.keys(|keys| keys.published = run.first_cas.clone());
        run.cluster.rebuild_shared(&run.desired.hcl(), &[]).await.unwrap();
        run.check_keys().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn old_keys_that_return_are_removed_again() {
    let mut run = Run::after_steps(0).await;
    let old_files = run.cluster.host("cp1").world().files.clone();
    for _ in 0..3 {
        run.take_step().await;
    }
    for (path, file) in old_files {
        if path.starts_with("/etc/kubernetes/") && !path.contains("etcd") {
            run.cluster.host("cp1").world().put(&path, file);
        }
    }
    run.cluster.settle();
    run.cluster.apply(&run.desired.hcl()).await.unwrap();
    run.assert_converged().await;
}

#[tokio::test(start_paused = true)]
async fn state_from_before_the_last_rotation_gives_no_node_its_keys() {
    let mut run = Run::after_steps(3).await;
    let (copy, declared) = (run.cluster.bench.lock().state().clone(), run.desired.clone());
    for _ in 0..3 {
        run.take_step().await;
    }
    let cas = read(&run.cluster.host("cp0"), CA);
    run.cluster.bench.lock().push(copy, Overwrite::Forced).unwrap();
    for desired in [declared.clone(), declared.next_rotation_step()] {
        println!("{:?}", run.cluster.apply(&desired.hcl()).await);
        for node in desired.nodes() {
            assert_eq!(read(&run.cluster.host(node), CA), cas, "{node}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rotation_goes_on_after_the_state_was_lost() {
    for count in [2, 3] {
        let mut run = Run::after_steps(count).await;
        run.cluster.bench.lose_state();
        Box::pin(run.cluster.bench.import(&run.desired.hcl())).await.unwrap();
        run.converge(&[]).await.unwrap();
        run.cluster.simulation.keys(|keys| keys.published = run.first_cas.clone());
        run.cluster.rebuild_shared(&run.desired.hcl(), &[]).await.unwrap();
        run.check_keys().unwrap();
        run.take_step().await;
    }
}
