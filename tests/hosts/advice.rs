//! Follows the remediation advice in each message, and checks that the cluster ends up healthy with
//! an empty plan.

use std::process::Output;
use std::time::{Duration, Instant};

use quorate_providers::advice::Advice;

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::workspace::{Workspace, signal};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
const INFRA2: &str = r#"-replace=module.etcd.etcd_service.member["infra2"]"#;

struct Scenario {
    workspace: Workspace,
    client: Client,
}

impl Scenario {
    /// etcd refuses some requests for a while after a member has started.
    fn etcdctl(&self, args: &[&str]) -> String {
        let until = Instant::now() + Duration::from_secs(30);
        loop {
            let output = self.client.run(HOSTS[0].2, args);
            if output.status.success() {
                return String::from_utf8(output.stdout).unwrap();
            }
            assert!(Instant::now() < until, "{args:?}: {}", cluster::combined_output(&output));
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    /// Returns the hex ID of the member whose `member list` line contains `word`.
    fn id_of(&self, word: &str) -> String {
        let list = self.etcdctl(&["member", "list"]);
        let line = list.lines().find(|line| line.contains(word)).unwrap();
        line.split(',').next().unwrap().to_owned()
    }

    /// Asserts that a command prints this advice, ignoring line wrapping.
    fn assert_advises(&self, args: &[&str], advice: &Advice) {
        let run = self.workspace.run(args);
        let words =
            |text: &str| text.split(|c: char| c.is_whitespace() || c == '│').collect::<String>();
        let printed = words(&format!("{}{}", run.out, run.err));
        assert!(
            printed.contains(&words(&advice.help().plain())),
            "{advice:?}\n{}\n{}",
            run.out,
            run.err
        );
    }

    fn assert_converged(&self) {
        self.client.wait_until_healthy();
        self.client.assert_one_cluster(&HOSTS.map(|(_, _, address)| address));
        assert!(self.put("whole", "yes").status.success());
        self.workspace.run(&PLAN).expect_exit(0);
    }

    fn put(&self, key: &str, value: &str) -> Output {
        self.client.run(HOSTS[0].2, &["put", key, value])
    }

    fn never_started(&self) {
        self.etcdctl(&["member", "add", "old", "--learner", "--peer-urls=https://10.77.0.99:2380"]);
        let id = self.id_of("10.77.0.99");
        self.assert_advises(&PLAN, &Advice::NeverStarted(id.clone()));
        self.etcdctl(&["member", "remove", &id]);
    }

    /// Quorate is killed before it promotes a learner, and the working directory is restored from a
    /// copy that predates that member.
    fn unknown_learner(&self) {
        self.workspace.keep();
        let last = r#"infra2 = "10.77.0.13""#;
        self.workspace.edit(last, &format!(r#"{last}, infra3 = "10.77.0.14""#));
        self.workspace
            .run_until(&APPLY, Some("  infra0: promote infra3"), |pid| signal("-KILL", pid));
        self.workspace.restore();
        let id = self.id_of("10.77.0.14");
        self.assert_advises(&["plan", INFRA2], &Advice::UnknownLearner(id.clone()));
        self.etcdctl(&["member", "remove", &id]);
        lab::lab(&["reset", "h4"]);
        self.workspace.run(&[&APPLY[..], &[INFRA2]].concat()).expect_exit(0);
    }

    fn damaged_data(&self) {
        lab::on(
            "h3",
            "systemctl stop etcd
             truncate -s 8192 /var/lib/etcd/member/snap/db
             systemctl start --no-block etcd
             timeout 60 sh -c 'until journalctl -u etcd | grep -q \"fatal error\"; do sleep 0.5; done'",
        );
        self.assert_advises(&["status"], &Advice::DamagedData);
        self.workspace.run(&[&APPLY[..], &[INFRA2]].concat()).expect_exit(0);
    }
}

/// Other tests cover the advice for quorum loss (`restore_recovers_from_two_of_five_members`)
/// and, in the simulation, for changed addresses.
#[test]
#[ignore = "needs the lab"]
fn following_advice_repairs_the_cluster() {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    let workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);
    let scenario = Scenario { workspace, client: Client::new() };
    let all = [
        Advice::NeverStarted(String::new()),
        Advice::UnknownLearner(String::new()),
        Advice::DamagedData,
    ];
    for advice in all {
        println!("-- {advice:?}");
        match advice {
            Advice::NeverStarted(_) => scenario.never_started(),
            Advice::UnknownLearner(_) => scenario.unknown_learner(),
            Advice::DamagedData => scenario.damaged_data(),
            // `defrag_recovers_a_full_database` covers this.
            Advice::FullDatabase => {}
            // It advises a restore, like `NoQuorum`.
            Advice::NeverStartedWithoutQuorum => {}
            // `data_faults` covers this.
            Advice::DataDiffers(_) => {}
            // Divergent member data cannot be provoked here. Other tests, including those of
            // `adopt`, cover the rest.
            Advice::InconsistentData | Advice::NoQuorum(_) | Advice::AddressesChanged => {}
            Advice::PossiblyLost(_) | Advice::PeerUrlMismatch(..) | Advice::UnsupportedName => {}
        }
        scenario.assert_converged();
    }
}
