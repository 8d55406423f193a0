//! Sends SIGKILL to the binary on real hosts, at journal writes and in between. A rerun must reach
//! the same result as an uninterrupted run, and the next plan must be empty.
//!
//! `QUORATE_LAB_KILLS=12 tests/run-lab killed` kills that many runs; otherwise three.

use std::time::Duration;

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::workspace::{Killed, Workspace};

/// The changes that are made to a cluster, one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Create,
    Update,
    Destroy,
}

impl Stage {
    const ALL: [Stage; 3] = [Stage::Create, Stage::Update, Stage::Destroy];

    fn command(self) -> [&'static str; 2] {
        [if self == Stage::Destroy { "destroy" } else { "apply" }, "-auto-approve"]
    }

    fn prepare(self, workspace: &Workspace) {
        if self == Stage::Update {
            workspace.with_argument(r#"log-level = "debug""#);
        }
    }

    /// Returns the result of the stage: the objects, and the files on each host.
    fn end(self, workspace: &Workspace) -> (Vec<String>, [Vec<String>; 3]) {
        match self {
            Stage::Destroy => HOSTS.iter().for_each(|(host, ..)| cluster::wait_for_exit(host)),
            Stage::Create | Stage::Update => {
                workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);
                Client::new().assert_healthy();
            }
        }
        (workspace.objects(), HOSTS.map(|(host, ..)| paths(host)))
    }
}

/// Lists the files that are stable while a member runs. Excludes directories, because those created
/// just before a connection is lost remain, empty (docs/internals/durability.md).
fn paths(host: &str) -> Vec<String> {
    let places = "/etc/default /etc/etcd /etc/systemd/system /opt /usr/local/bin";
    let found = lab::on(host, &format!("find {places} ! -type d 2>/dev/null | sort; true"));
    found.lines().map(str::to_owned).collect()
}

/// The result of an uninterrupted stage.
struct Baseline {
    run: Killed,
    end: (Vec<String>, [Vec<String>; 3]),
}

fn undisturbed() -> [Baseline; 3] {
    lab::reset();
    let workspace = Workspace::new();
    Stage::ALL.map(|stage| {
        stage.prepare(&workspace);
        let run = workspace.kill_when(&stage.command(), |_, _| false);
        let (count, took) = (run.boundaries, run.took.as_secs_f64());
        println!("{stage:?}: {count} changes of journal and state in {took:.1} s");
        Baseline { run, end: stage.end(&workspace) }
    })
}

fn kill_count() -> usize {
    std::env::var("QUORATE_LAB_KILLS").ok().and_then(|count| count.parse().ok()).unwrap_or(3)
}

/// `interrupts` kills one run on real hosts, and the tests in memory kill them at every step.
#[test]
#[ignore = "needs the lab"]
fn killed_runs_converge_to_the_same_result() {
    let baselines = undisturbed();
    let (mut runs, mut killed) = (0, 0);
    while runs < kill_count() {
        lab::reset();
        let workspace = Workspace::new();
        for (stage, baseline) in Stage::ALL.iter().zip(&baselines) {
            stage.prepare(&workspace);
            // These sequences spread any number of samples evenly.
            let boundary = 1 + runs * 7 % baseline.run.boundaries;
            let instant = baseline.run.took * (runs as u32 * 618 % 1000) / 1000;
            let due = |seen: usize, elapsed: Duration| match runs % 2 {
                0 => seen >= boundary,
                _ => elapsed >= instant,
            };
            let run = workspace.kill_when(&stage.command(), due);
            runs += 1;
            killed += usize::from(run.killed);
            println!(
                "{stage:?}: killed {} after {} changes, {:.1} s",
                run.killed,
                run.boundaries,
                run.took.as_secs_f64()
            );
            workspace.run(&stage.command()).expect_exit(0);
            assert_eq!(stage.end(&workspace), baseline.end, "{stage:?}");
        }
    }
    println!("{runs} runs, {killed} killed before completion, no loss");
    assert!(killed * 2 > runs, "only {killed} of {runs} runs were killed before completion");
}

/// A run that ends between deleting a member's unit and reloading systemd leaves the unit loaded,
/// if it has failed, as after the SIGKILL of a restore, or if another unit refers to it.
#[test]
#[ignore = "needs the lab"]
fn unit_that_is_loaded_but_has_no_file_is_removed() {
    lab::reset();
    let workspace = Workspace::single_service("");
    workspace.run(&["apply", "-auto-approve"]).expect_exit(0);
    lab::on(
        "h1",
        "systemd-run -p After=etcd.service sleep 600
         systemctl disable --now etcd
         rm /etc/systemd/system/etcd.service",
    );
    let load_state = || lab::on("h1", "systemctl show -p LoadState --value etcd");
    assert_eq!(load_state(), "loaded\n");

    workspace.run(&["destroy", "-auto-approve"]).expect_exit(0);
    assert_eq!(load_state(), "not-found\n");
}
