//! `status` says why a member is unhealthy, and a plan fails without quorum.

use std::time::Duration;

use quorate_engine::diag::Fault;
use quorate_engine::scope::{Extent, PlanOptions};
use quorate_engine::world::{
    EndedRun, Ending, Firewall, Host, Look, OpenFiles, Query, Reply, RunningProcess, Runs, Stall,
    WorldError,
};

use crate::Bench;
use crate::hosts::three_members;
use crate::members::{ALL, hcl};
use crate::status::{assert_advice_needs_no_state, status};

const CRC_MISMATCH: &str = r#"{"level":"fatal","msg":"failed to read WAL, cannot be repaired","error":"walpb: crc mismatch"}"#;
const STOPPING: &str = r#"{"level":"fatal","msg":"listener failed","error":"server is stopping"}"#;
const REMOVED: &str = r#"{"level":"warn","msg":"server error","error":"the member has been permanently removed from the cluster"}"#;

/// Returns the name and the text of each finding about a member.
async fn findings_of(bench: &Bench, member: &str) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    for finding in status(bench, &*bench.hosts).await.findings {
        if finding.member.as_deref() == Some(member) {
            let help = finding.diagnostic.help.unwrap_or_default().plain();
            found.push((finding.name, format!("{}\n{help}", finding.diagnostic.detail)));
        }
    }
    found
}

/// Asserts that a member has exactly this finding, with these words. Returns its text.
async fn assert_cause(bench: &Bench, member: &str, name: &str, words: &[&str]) -> String {
    let found = findings_of(bench, member).await;
    let [(found_name, text)] = &found[..] else { panic!("{found:#?}") };
    assert_eq!(*found_name, name, "{text}");
    assert!(words.iter().all(|words| text.contains(words)), "{words:?} are not all in:\n{text}");
    assert_advice_needs_no_state(bench).await;
    text.clone()
}

fn crash_loop(ending: Ending, log: &[&str]) -> Runs {
    let log = log.iter().map(|line| (*line).to_owned()).collect();
    let last = Some(EndedRun { ending, ago: Duration::from_secs(3), log });
    Runs { unit_state: "active".to_owned(), last, is_looping: true, ..Runs::default() }
}

fn running_for(seconds: u64, runs: Runs) -> Runs {
    let process = Some(RunningProcess { age: Duration::from_secs(seconds), stall: None });
    Runs { process, ..runs }
}

#[tokio::test(start_paused = true)]
async fn crash_loop_reads_the_same_while_the_process_runs() {
    let (bench, fakes, simulation) = three_members().await;
    simulation.set_crashing("infra1", true);
    let host = fakes.host("infra1");
    for (ending, log, name, words) in [
        (Ending::Status(1), &[CRC_MISMATCH][..], "member_exited", ["crc mismatch", "-replace"]),
        (Ending::Clean, &[REMOVED], "member_exited", ["permanently removed", "status 0"]),
        (Ending::Status(1), &["exec format error"], "member_exited", ["exec format", "status 1"]),
        (Ending::Status(1), &[REMOVED, STOPPING], "member_exited", ["removed", "status 1"]),
        (Ending::OutOfMemory, &[], "member_killed", ["out of memory", "memory limit"]),
        (Ending::StoppedByKubelet, &[], "member_killed", ["by the kubelet", "liveness"]),
    ] {
        host.world().runs = Some(crash_loop(ending.clone(), log));
        let between_runs = assert_cause(&bench, "infra1", name, &words).await;
        assert!(between_runs.contains("can connect to infra2 with its peer certificate"));
        host.world().runs = Some(running_for(1, crash_loop(ending, log)));
        assert_eq!(assert_cause(&bench, "infra1", name, &words).await, between_runs);
    }
}

#[tokio::test(start_paused = true)]
async fn healthy_member_is_reported_only_while_it_keeps_being_killed() {
    let (bench, fakes, _) = three_members().await;
    let killed = crash_loop(Ending::OutOfMemory, &[]);
    for (runs, expected) in [
        (running_for(2, killed.clone()), 1),
        (running_for(400, killed.clone()), 0),
        (running_for(2, Runs { is_looping: false, ..killed }), 0),
        (running_for(2, crash_loop(Ending::Status(1), &[CRC_MISMATCH])), 0),
    ] {
        fakes.host("infra1").world().runs = Some(runs.clone());
        assert_eq!(findings_of(&bench, "infra1").await.len(), expected, "{runs:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn silent_member_has_its_stall_or_its_repeated_error() {
    let (bench, fakes, simulation) = three_members().await;
    simulation.overload(["infra1".to_owned()]);
    let reset = |port| {
        format!(r#"{{"level":"warn","msg":"lost","error":"read tcp 10.0.0.7:{port}: reset"}}"#)
    };
    let log = [40001, 40002, 40003].map(reset).into();
    // The error of a run that is long past must not advise a rebuild.
    let runs = Runs { log, ..running_for(900, crash_loop(Ending::Status(1), &[CRC_MISMATCH])) };
    fakes.host("infra1").world().runs = Some(runs.clone());
    let words = ["repeatedly logged: lost: read tcp 10.0.0.7:*: reset", "wrong MTU"];
    let text = assert_cause(&bench, "infra1", "member_down", &words).await;
    for outdated in ["-replace", "exited with status 1", "quorate apply"] {
        assert!(!text.contains(outdated), "{text}");
    }

    let process =
        runs.process.map(|process| RunningProcess { stall: Some(Stall::Blocked), ..process });
    fakes.host("infra1").world().runs = Some(Runs { process, ..runs });
    assert_cause(&bench, "infra1", "member_hangs", &["blocked on I/O"]).await;
}

/// The line has the form of https://github.com/kubernetes/kubernetes/issues/115824.
#[tokio::test(start_paused = true)]
async fn quoted_error_keeps_the_image_and_the_cause() {
    let image = r#"\\\"registry.k8s.io/pause:3.10\\\""#;
    let pod = r#"\"etcd-infra1_kube-system(be69a5714b126fc40592ba1fb7db799b)\""#;
    let line = format!(
        "E0217 03:23:40.234490 127710 pod_workers.go:965] \"Error syncing pod, skipping\" \
         err=\"failed to \\\"CreatePodSandbox\\\" for {pod} with CreatePodSandboxError: \\\"Failed \
         to create sandbox for pod {pod}: rpc error: code = Unknown desc = failed to get sandbox \
         image {image}: failed to pull image {image}: failed to pull and unpack image {image}: \
         failed to resolve reference {image}: failed to do request: dial tcp: lookup \
         registry.k8s.io: no such host\\\"\" pod=\"kube-system/etcd-infra1\""
    );
    let (bench, fakes, simulation) = three_members().await;
    simulation.set_crashing("infra1", true);
    let host = fakes.host("infra1");
    host.world().log = vec![line.clone()];
    host.world().runs = Some(Runs { kubelet_line: Some(line), ..Runs::default() });
    let words = [
        "failed to get sandbox image registry.k8s.io/pause:3.10: failed to do request: dial tcp: \
         lookup registry.k8s.io: no such host",
    ];
    let text = assert_cause(&bench, "infra1", "member_exited", &words).await;
    assert_eq!(text.matches("kubelet logged").count(), 1, "{text}");
}

/// Asserts that a plan has no changes, and a finding that makes it exit with status 3.
async fn assert_empty_plan_fails(bench: &Bench, summary: &str) {
    let planned = bench.plan(&hcl(&ALL[..3], "")).await;
    assert_eq!(planned.steps, [""; 0]);
    let finding = planned.diagnostics.iter().find(|finding| finding.summary == summary);
    assert_eq!(finding.map(|finding| finding.fault), Some(Fault::External), "{}", planned.warnings);
}

#[tokio::test(start_paused = true)]
async fn blocked_peer_port_is_named_with_the_command_for_the_firewall() {
    let (bench, fakes, simulation) = three_members().await;
    let chain = "INPUT".to_owned();
    fakes.host("infra0").world().firewalls = vec![Firewall::Firewalld];
    fakes.host("infra1").world().firewalls =
        vec![Firewall::Iptables { tool: "iptables".to_owned(), chain }];
    ALL[..3].iter().for_each(|(name, _)| simulation.set_peer_port_blocked(name, true));
    let words = [
        "infra0 runs, but cannot connect to infra1 or infra2 on port 2380.",
        "As root on infra0:\n  firewall-cmd --add-port=2380/tcp",
        "As root on infra1:\n  iptables -I INPUT -p tcp --dport 2380 -j ACCEPT",
    ];
    assert_cause(&bench, "infra0", "peer_unreachable", &words).await;
    assert_empty_plan_fails(&bench, "No reachable member has quorum").await;
}

#[tokio::test(start_paused = true)]
async fn stopped_peers_are_not_blamed_on_a_firewall() {
    let (bench, _, simulation) = three_members().await;
    ["infra1", "infra2"].iter().for_each(|name| simulation.set_crashing(name, true));
    let words = ["infra0 runs, but has no leader", "cannot connect to infra1 on port 2380"];
    assert_cause(&bench, "infra0", "member_down", &words).await;
    assert_cause(&bench, "infra1", "member_down", &["infra1 is not running"]).await;
}

#[tokio::test(start_paused = true)]
async fn plan_fails_if_all_members_time_out() {
    let (bench, _, simulation) = three_members().await;
    simulation.overload(ALL[..3].iter().map(|(name, _)| (*name).to_owned()));
    assert_empty_plan_fails(&bench, "Quorum cannot be confirmed").await;
}

/// Hosts whose members report a leader in their metrics, whatever their condition.
struct StaleLeaderGauge<'a>(&'a dyn Look);

#[async_trait::async_trait]
impl Look for StaleLeaderGauge<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        let mut replies = self.0.ask(host, queries.clone()).await?;
        for (query, reply) in queries.iter().zip(&mut replies) {
            if matches!(query, Query::Http { url } if url.ends_with("/metrics")) {
                let body = b"etcd_server_has_leader 1\n".as_slice().into();
                *reply = Reply::Http { status: 200, body };
            }
        }
        Ok(replies)
    }
}

#[tokio::test(start_paused = true)]
async fn leader_gauge_of_stalled_members_proves_no_quorum() {
    let (bench, _, simulation) = three_members().await;
    simulation.overload(ALL[..3].iter().map(|(name, _)| (*name).to_owned()));
    let findings = status(&bench, &StaleLeaderGauge(&*bench.hosts)).await.findings;
    assert!(findings.iter().any(|finding| finding.name == "quorum_lost"), "{findings:#?}");
}

/// Returns the titles of the findings about quorum that fail a plan of this extent.
async fn quorum_failures(bench: &Bench, extent: Extent) -> Vec<&'static str> {
    let options = PlanOptions { extent, ..PlanOptions::default() };
    let (planned, _) = bench.attempt(&hcl(&ALL[..3], ""), options, false).await.unwrap();
    let failures = planned.diagnostics.iter().filter(|finding| finding.fault == Fault::External);
    failures.map(|finding| finding.summary).filter(|title| title.contains("uorum")).collect()
}

#[tokio::test(start_paused = true)]
async fn partial_plan_fails_only_if_no_member_is_known_to_serve() {
    let (bench, _, simulation) = three_members().await;
    let member = r#"module.etcd.etcd_static_pod.member["infra0"]"#;
    let only_infra0 = Extent::Only(vec![member.parse().unwrap()]);
    let host = |name| format!("data.host.fake[{name:?}]").parse().unwrap();
    let without_other_hosts = Extent::Except(vec![host("infra1"), host("infra2")]);

    simulation.set_crashing("infra0", true);
    assert_eq!(quorum_failures(&bench, only_infra0.clone()).await, [""; 0]);
    assert_eq!(quorum_failures(&bench, without_other_hosts).await, ["Quorum cannot be confirmed"]);
    simulation.set_crashing("infra1", true);
    assert_eq!(quorum_failures(&bench, only_infra0).await, ["No reachable member has quorum"]);
}

#[tokio::test(start_paused = true)]
async fn data_of_a_stopped_member_is_identified() {
    let (bench, fakes, simulation) = three_members().await;
    simulation.set_crashing("infra1", true);
    for (ids, words) in [
        ("abc 1", "the data of cluster abc, which the state does not record"),
        ("damaged", "data whose cluster ID cannot be read"),
    ] {
        fakes.host("infra1").put("/var/lib/etcd/member/id", 0o600, ids.as_bytes());
        let found = findings_of(&bench, "infra1").await;
        let is_reported =
            found.iter().any(|(name, text)| *name == "unknown_data" && text.contains(words));
        assert!(is_reported, "{found:#?}");
    }
}

/// <https://github.com/etcd-io/etcd/issues/2928>
#[tokio::test(start_paused = true)]
async fn member_without_file_descriptors_names_the_client_that_has_them() {
    let (bench, fakes, simulation) = three_members().await;
    let connections = vec![(361, [10, 0, 0, 99].into()), (4, [10, 0, 0, 6].into())];
    let open_files = Some(OpenFiles { limit: 512, connections });
    fakes.host("infra1").world().runs =
        Some(running_for(900, Runs { open_files, ..Runs::default() }));
    assert_eq!(findings_of(&bench, "infra1").await, []);
    simulation.overload(["infra1".to_owned()]);
    let words = ["limit of 512 open files", "It has 365, of them 361 with 10.0.0.99, 4 with"];
    assert_cause(&bench, "infra1", "member_out_of_files", &words).await;
}
