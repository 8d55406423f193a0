//! Tests the plan of one node, from text files of a situation and the expected plan.
//! `node_plans/README.md` describes the format.

use std::fs;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_simulator::API_SERVER;
use quorate_transport::fake::HostFault;

use super::upgrades::{NEW, OLD, at};
use super::{CONTAINERD, Cluster, MACHINES, shared};
use crate::cluster::healthy_host;
use crate::decisions::{listen, node_rows};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/modules/machines/node_plans/cases");
const SEPARATOR: &str = "----\n";

#[tokio::test(start_paused = true)]
async fn plans_are_as_expected_and_cover_the_decision_table() {
    let overwrites = std::env::var("SNAPSHOTS").is_ok_and(|action| action == "overwrite");
    let mut results = String::new();
    let mut failures = Vec::new();
    for entry in fs::read_dir(CASES).unwrap() {
        let path = entry.unwrap().path();
        // If a case panics, the last line of the output names it.
        println!("{}", path.display());
        let text = fs::read_to_string(&path).unwrap();
        let (input, expected) = text.split_once(SEPARATOR).unwrap();
        let actual = Box::pin(describe(input)).await;
        if overwrites {
            fs::write(&path, format!("{input}{SEPARATOR}{actual}")).unwrap();
        } else if actual != expected {
            failures.push(format!("{} expects:\n{expected}but got:\n{actual}", path.display()));
        }
        results += &actual;
    }
    for row in node_rows() {
        if !results.contains(&row) {
            failures.push(format!("No case reaches {row}."));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A cluster and its configuration, as the lines of a case have changed them.
struct Situation {
    cluster: Cluster,
    hcl: String,
}

async fn describe(input: &str) -> String {
    let mut situation = Situation { cluster: Cluster::before_upgrade().await, hcl: at(OLD) };
    for line in input.lines().filter(|line| !line.starts_with('#')) {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["plan", node] => return situation.plan(node, Goal::Converge).await,
            ["plan", node, "-renew-only"] => return situation.plan(node, Goal::RenewOnly).await,
            ref words => Box::pin(situation.change(words)).await,
        }
    }
    panic!("the case has no line `plan NODE`");
}

impl Situation {
    async fn change(&mut self, words: &[&str]) {
        let cluster = &self.cluster;
        match words {
            ["declare", "new-version"] => self.hcl = self.hcl.replace(OLD, NEW),
            ["declare", "old-version"] => self.hcl = self.hcl.replace(NEW, OLD),
            ["declare", "setting"] => self.hcl = self.hcl.replace(r#"v = "2""#, r#"v = "3""#),
            ["declare", "without", node] => {
                let number = MACHINES.iter().position(|name| name == node).unwrap();
                self.hcl = self.hcl.replace(&format!("{node} = \"10.0.1.{number}\", "), "");
            }
            ["declare", "with", "worker2"] => {
                healthy_host(&cluster.fakes, "worker2").unit(CONTAINERD, "active", "enabled", &[]);
                self.hcl = self.hcl.replace("worker0 =", r#"worker2 = "10.0.1.9", worker0 ="#);
            }
            ["shared-machines"] => {
                self.cluster = Cluster::shared().await;
                self.hcl = shared::config(&["cp0", "cp1", "cp2"]);
            }
            ["declare", "machines", names @ ..] => self.hcl = shared::config(names),
            ["lose", node] => cluster.power_off(node),
            ["return", node] => cluster.power_on(node),
            ["stop", node] => drop(cluster.host(node).world().files.remove(API_SERVER)),
            ["expire", node] => {
                let now = cluster.bench.env.now;
                let validity = now - 9..now + 9000;
                cluster.host(node).world().put_certificate("/etc/kubernetes/admin.conf", validity);
            }
            ["apply"] => cluster.apply(&self.hcl).await.unwrap(),
            ["interrupt", node, step] => {
                cluster.host(node).fault(step.parse().unwrap(), HostFault::Drop);
                cluster.apply(&self.hcl).await.unwrap_err();
            }
            ["fail-upgrade", node] => {
                let broken = ((*node).to_owned(), "kube-scheduler");
                cluster.simulation.kubernetes(|faults| faults.broken_by_upgrade.push(broken));
                cluster.apply(&self.hcl).await.unwrap_err();
                cluster.simulation.kubernetes(|faults| faults.broken_by_upgrade.clear());
            }
            _ => panic!("unknown line: {words:?}"),
        }
    }

    /// Returns the row that applies to a node, and what the plan says about it.
    async fn plan(&self, node: &str, goal: Goal) -> String {
        let (_listening, decisions) = listen();
        let hcl = if goal == Goal::RenewOnly { "" } else { &self.hcl };
        let attempt = self.cluster.bench.attempt(hcl, PlanOptions::from(goal), false);
        let (planned, _) = Box::pin(attempt).await.unwrap();

        let decisions: Vec<String> = decisions.try_iter().collect();
        let suffix = format!(" {node}");
        let last = decisions.iter().rev().find_map(|decision| decision.strip_suffix(&suffix));
        let mut lines = vec![last.unwrap_or("no decision").to_owned()];
        let turns = planned.disruptions.iter().map(|turn| format!("turn: {}", turn.description()));
        let notes = planned.notes.iter().map(|note| format!("note: {note}"));
        let warnings =
            planned.diagnostics.iter().map(|warning| format!("warning: {}", warning.detail));
        lines.extend(turns.chain(notes).chain(warnings).filter(|line| line.contains(node)));
        lines.join("\n") + "\n"
    }
}
