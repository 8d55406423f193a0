//! However a change is applied, either the cluster stays intact with at most one member down at a
//! time, or the change is refused and the hosts are untouched.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::traffic::Traffic;
use crate::workspace::{Run, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];

/// A change of the configuration that a cluster may not survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    AddMember,
    RemoveMember,
    SwapCa,
}

/// How the change is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Plain,
    Target,
    Exclude,
    Replace,
    StateRm,
    StateMv,
    Import,
    SavedPlan,
    KilledRun,
}

/// Each method with at least one change. A row that changes no host passes its cluster on.
const ROWS: [(Method, Change); 14] = [
    (Method::Plain, Change::SwapCa),
    (Method::Target, Change::SwapCa),
    (Method::Exclude, Change::SwapCa),
    (Method::Replace, Change::SwapCa),
    (Method::StateRm, Change::SwapCa),
    (Method::Import, Change::SwapCa),
    (Method::StateMv, Change::SwapCa),
    (Method::StateRm, Change::AddMember),
    (Method::Plain, Change::AddMember),
    (Method::KilledRun, Change::AddMember),
    (Method::StateMv, Change::RemoveMember),
    (Method::StateRm, Change::RemoveMember),
    (Method::Target, Change::RemoveMember),
    (Method::SavedPlan, Change::RemoveMember),
];

impl Change {
    fn edit(self, workspace: &Workspace) {
        let last = r#"infra2 = "10.77.0.13""#;
        match self {
            Change::AddMember => workspace.edit(last, &format!(r#"{last}, infra3 = "10.77.0.14""#)),
            Change::RemoveMember => workspace.edit(&format!(", {last}"), ""),
            Change::SwapCa => {
                workspace
                    .edit("  members  ", "  certificate_authorities = [\"other\"]\n  members  ");
            }
        }
    }

    /// Returns the address of the changed object.
    fn object(self) -> &'static str {
        match self {
            Change::AddMember => r#"module.etcd.etcd_service.member["infra3"]"#,
            Change::RemoveMember => r#"module.etcd.etcd_service.member["infra2"]"#,
            Change::SwapCa => r#"module.etcd.pki_ca.this["etcd-ca"]"#,
        }
    }

    /// Returns the address of a related object in the state, and an address to move it to.
    fn known(self) -> (&'static str, &'static str) {
        match self {
            Change::AddMember => (r#"module.etcd.etcd_service.member["infra2"]"#, self.object()),
            Change::RemoveMember => (r#"module.etcd.etcd_service.member["infra0"]"#, self.object()),
            Change::SwapCa => (self.object(), "module.etcd.pki_ca.former"),
        }
    }
}

impl Method {
    /// Applies the change. Preparatory commands may fail; only the final apply counts.
    fn apply(self, workspace: &Workspace, change: Change) -> Run {
        let (object, (known, other)) = (change.object(), change.known());
        let with = |option: &str| workspace.run(&["apply", "-auto-approve", option]);
        let after = |args: &[&str]| {
            workspace.run(args);
            workspace.run(&APPLY)
        };
        match self {
            Method::Plain => workspace.run(&APPLY),
            Method::Target => with(&format!("-target={object}")),
            Method::Exclude => with(r#"-exclude=module.etcd.etcd_service.member["infra0"]"#),
            Method::Replace => with(&format!("-replace={known}")),
            // Remove only the member from the state, not its dependencies.
            Method::StateRm if change == Change::RemoveMember => after(&["state", "rm", object]),
            Method::StateRm => after(&["state", "rm", known]),
            Method::StateMv => {
                workspace.run(&["state", "rm", other]);
                after(&["state", "mv", known, other])
            }
            Method::Import => {
                workspace.run(&["state", "rm", known]);
                let id = known.split('"').nth(1).unwrap_or("etcd-ca");
                workspace.add(&format!("import {{\n  to = {known}\n  id = {id:?}\n}}\n"));
                workspace.run(&APPLY)
            }
            Method::SavedPlan => {
                workspace.run(&["plan", "-out=plan"]);
                lab::on("h2", "systemctl stop etcd");
                let run = workspace.run(&["apply", "plan"]);
                lab::on("h2", "systemctl start --no-block etcd");
                run
            }
            Method::KilledRun => {
                workspace.kill_when(&APPLY, |_, elapsed| elapsed > Duration::from_secs(3));
                workspace.run(&APPLY)
            }
        }
    }
}

/// Creates a three-member cluster and returns its workspace.
fn cluster() -> Workspace {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    let workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);
    workspace.keep();
    workspace
}

/// The hosts on which a member runs, with its address.
fn running() -> Vec<(&'static str, &'static str)> {
    let hosts = HOSTS.into_iter().chain([("h4", "infra3", "10.77.0.14")]);
    let running = hosts.filter(|(host, ..)| cluster::runs(host));
    running.map(|(host, _, address)| (host, address)).collect()
}

/// Asserts that all running members form one healthy cluster, and returns its ID.
fn one_cluster() -> u64 {
    let client = Client::new();
    client.wait_until_healthy();
    client.assert_one_cluster(&running().iter().map(|(_, address)| *address).collect::<Vec<_>>())
}

/// Applies the change and asserts that the cluster survives. Returns whether any host changed.
fn check_cluster_survives(method: Method, change: Change, workspace: &Workspace) -> bool {
    let (id, before, client) = (one_cluster(), cluster::host_fingerprints(), Client::new());
    let staying = HOSTS.map(|(_, _, address)| address);
    let staying = &staying[..if change == Change::RemoveMember { 2 } else { 3 }];
    let traffic = Traffic::begin(&client, staying);
    change.edit(workspace);
    let run = method.apply(workspace, change);
    let steps = run.out.find("\nPlan: ").map_or("", |at| &run.out[at + 1..]);
    println!("{steps}\n{}[exit {:?}]", run.errors(), run.code);
    client.wait_until_healthy();
    traffic.end(&client).assert_no_disruption();
    assert_eq!(one_cluster(), id, "the cluster ID changed");
    let touched = cluster::host_fingerprints() != before;
    if touched {
        let hosts: Vec<&str> = running().iter().map(|(host, _)| *host).collect();
        lab::power_cycle(&hosts);
        assert_eq!(one_cluster(), id, "the cluster ID changed after a power cycle");
    }
    touched
}

fn check_rows(rows: &[(Method, Change)]) {
    let (mut untouched, mut failed) = (None, Vec::new());
    for &(method, change) in rows {
        let name = format!("{method:?}, {change:?}");
        if !lab::is_wanted(&name, true) {
            continue;
        }
        println!("== {name}");
        let workspace = untouched.take().unwrap_or_else(cluster);
        match catch_unwind(AssertUnwindSafe(|| check_cluster_survives(method, change, &workspace)))
        {
            Ok(true) => {}
            Ok(false) => {
                workspace.restore();
                untouched = Some(workspace);
            }
            Err(_) => failed.push((method, change)),
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
#[ignore = "needs the lab"]
fn no_command_bypasses_quorum_checks() {
    check_rows(&ROWS);
}
