//! Adds, removes, renames and replaces members under write load. The simulation makes the same
//! changes with every etcd minor version.

use crate::cluster::{self, Client};
use crate::lab;
use crate::traffic::Traffic;
use crate::workspace::{WITH_ETCD_3_4, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
const HOSTS: [&str; 5] = ["h1", "h2", "h3", "h4", "h5"];

/// A cluster whose first member is never removed and receives the writes.
struct Scenario {
    workspace: Workspace,
    id: u64,
    /// The configured members, as name and host number.
    members: Vec<(String, usize)>,
}

fn address(host: usize) -> String {
    format!("10.77.0.1{host}")
}

fn members_hcl(members: &[(String, usize)]) -> String {
    let members: Vec<String> =
        members.iter().map(|(name, host)| format!("{name} = {:?}", address(*host))).collect();
    format!("members = {{ {} }}\n", members.join(", "))
}

fn named(members: &[(&str, usize)]) -> Vec<(String, usize)> {
    members.iter().map(|(name, host)| ((*name).to_owned(), *host)).collect()
}

impl Scenario {
    fn begin(workspace: Workspace) -> Scenario {
        lab::lab(&["up", "5"]);
        lab::lab(&[&["reset"], &HOSTS[..]].concat());
        let three = named(&[("infra0", 1), ("infra1", 2), ("infra2", 3)]);
        let members = named(&[("infra0", 1)]);
        workspace.edit(&members_hcl(&three), &members_hcl(&members));
        workspace.run(&APPLY).expect_exit(0);
        let id = Client::new().assert_one_cluster(&[&address(1)]);
        Scenario { workspace, id, members }
    }

    fn declare(&mut self, members: &[(&str, usize)]) {
        let next = named(members);
        self.workspace.edit(&members_hcl(&self.members), &members_hcl(&next));
        self.members = next;
        println!("-- {members:?}");
    }

    /// Applies this member list under write load. Asserts that the cluster ID is unchanged, no
    /// write is lost, and the next plan is empty.
    fn apply_members(&mut self, members: &[(&str, usize)]) {
        self.declare(members);
        let client = Client::new();
        let traffic = Traffic::begin(&client, &[&address(1)]);
        self.workspace.run(&APPLY).expect_exit(0);
        traffic.end(&client).assert_no_disruption();
        self.assert_healthy();
        self.workspace.run(&PLAN).expect_exit(0);
    }

    fn assert_healthy(&self) {
        let addresses: Vec<String> = self.members.iter().map(|(_, host)| address(*host)).collect();
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        let client = Client::new();
        client.wait_until_healthy();
        assert_eq!(client.assert_one_cluster(&addresses), self.id);
        let list = cluster::combined_output(&client.run(&address(1), &["member", "list"]));
        assert_eq!(list.matches(", false").count(), addresses.len(), "{list}");
    }
}

fn check_membership_changes(workspace: Workspace) {
    let mut scenario = Scenario::begin(workspace);
    let three = [("infra0", 1), ("infra1", 2), ("infra2", 3)];
    let five = [three[0], three[1], three[2], ("infra3", 4), ("infra4", 5)];
    scenario.apply_members(&three);
    scenario.apply_members(&five);
    scenario.apply_members(&three);
    // Rename a running member. Its name cannot move to another machine, so replace it as advised.
    scenario.apply_members(&[three[0], ("etcd1", 2), three[2]]);
    scenario.declare(&[three[0], ("etcd1", 4), three[2]]);
    let refusal = scenario.workspace.run(&APPLY).expect_exit(1).err;
    assert!(refusal.contains(&format!("+ etcd2 = {:?}", address(4))), "{refusal}");
    scenario.apply_members(&[three[0], ("etcd2", 4), three[2]]);
    // The name of a permanently lost host can.
    lab::lab(&["off", "h3"]);
    scenario.apply_members(&[three[0], ("etcd2", 4), ("infra2", 5)]);
    lab::lab(&["boot", "h3"]);
    lab::lab(&["reset", "h3"]);
    // A member that lost its data must not start: its vote could elect a leader that is behind.
    lab::on("h5", "rm -rf /var/lib/etcd/member; pkill -KILL -x etcd");
    crate::kubernetes::until("the guard stops etcd", || {
        lab::succeeds_on("h5", "grep -rq 'member count is unequal' /var/log/pods")
    });
    lab::on("h5", "test ! -e /var/lib/etcd/member/wal");
    scenario.workspace.run(&APPLY).expect_exit(0);
    scenario.assert_healthy();
    lab::power_cycle(&["h1", "h4", "h5"]);
    scenario.assert_healthy();
    scenario.workspace.run(&PLAN).expect_exit(0);
}

/// These run etcd 3.4, the oldest supported version.
#[test]
#[ignore = "needs the lab"]
fn static_pods_come_and_go() {
    let workspace = Workspace::static_pods();
    workspace.edit("1.34.3", WITH_ETCD_3_4);
    check_membership_changes(workspace);
}

/// Repeatedly swaps a member, killing Quorate five journal writes later each time, until it
/// finishes first. `QUORATE_LAB_STEP=1` kills it at every write.
#[test]
#[ignore = "needs the lab"]
fn killed_while_members_change() {
    let mut scenario = Scenario::begin(Workspace::new());
    let [first, second, third, other] =
        [("infra0", 1), ("infra1", 2), ("infra2", 3), ("infra3", 4)];
    scenario.apply_members(&[first, second, third]);
    let client = Client::new();
    let traffic = Traffic::begin(&client, &[&address(1), &address(2)]);
    let step = std::env::var("QUORATE_LAB_STEP").map_or(5, |step| step.parse().unwrap());
    for (boundary, last) in (step..).step_by(step).zip([other, third].into_iter().cycle()) {
        scenario.declare(&[first, second, last]);
        let run = scenario.workspace.kill_when(&APPLY, |seen, _| seen >= boundary);
        println!("killed {}, at change {boundary} of the journal", run.killed);
        scenario.workspace.run(&APPLY).expect_exit(0);
        scenario.assert_healthy();
        scenario.workspace.run(&PLAN).expect_exit(0);
        if !run.killed {
            break;
        }
    }
    traffic.end(&client).assert_no_disruption();
}
