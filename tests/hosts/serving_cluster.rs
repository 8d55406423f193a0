//! A Kubernetes cluster with the judge's workload, which the rows of a test share.
//!
//! h1 to h3 are the members infra0 to infra2, h4 and h5 the control plane nodes cp0 and cp1, and h6
//! and h7 are worker0 and worker1. The configuration is `tests/lab/cluster.hcl`.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use crate::workspace::Workspace;
use crate::{judge, lab};

/// A name, and a function that gets a healthy cluster and must leave it healthy.
pub type Row = (&'static str, fn(&ServingCluster));

/// The cluster. It belongs to the lab, with its state and its load balancer, and outlives the test.
pub struct ServingCluster {
    /// The configuration and the state.
    pub workspace: Workspace,
}

impl ServingCluster {
    /// Creates the cluster, or attaches to the one that the lab already has.
    pub fn start() -> ServingCluster {
        let workspace = Workspace::at(Path::new(&lab::env("LAB_DIR")).join("cluster"));
        script(&["up", env!("CARGO_BIN_EXE_quorate")]);
        ServingCluster { workspace }
    }

    /// Runs the selected rows, by default all, and checks the cluster after each.
    pub fn run_rows(rows: &[Row]) {
        for (name, row) in rows.iter().filter(|(name, _)| lab::is_wanted(name, true)) {
            let cluster = ServingCluster::start();
            let started = Instant::now();
            row(&cluster);
            cluster.assert_healthy();
            println!("{:6.2} s  row passed: {name}", started.elapsed().as_secs_f64());
        }
    }

    /// Sets one of the locals that `tests/lab/cluster` writes to an HCL expression.
    pub fn set(&self, local: &str, value: &str) {
        let path = self.workspace.work().join(format!("{local}.hcl"));
        assert!(path.exists(), "the configuration has no local named {local}");
        std::fs::write(path, format!("locals {{\n  {local} = {value}\n}}\n")).unwrap();
    }

    /// Restores the original configuration, without applying it.
    pub fn reset_configuration(&self) {
        script(&["configure"]);
    }

    /// See [`judge::kubectl`].
    pub fn kubectl(&self, words: &str) -> String {
        judge::kubectl(words)
    }

    /// See [`judge::try_kubectl`].
    pub fn try_kubectl(&self, words: &str) -> Result<String, String> {
        judge::try_kubectl(words)
    }

    /// See [`judge::assert_healthy`].
    pub fn assert_healthy(&self) {
        judge::assert_healthy();
    }
}

fn script(args: &[&str]) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/cluster");
    assert!(Command::new(script).args(args).status().unwrap().success(), "cluster {args:?}");
}
