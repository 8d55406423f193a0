//! Host failures promptly produce an error that names the host and step, and leave an accurate
//! state.

use crate::cluster::Client;
use crate::golden::{check, transcript};
use crate::lab::{self, HOSTS, lab};
use crate::workspace::{Run, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];

/// Checks that a plan fails when a host is inaccessible.
fn plan_fails(workspace: &Workspace, name: &str, args: &[&str]) {
    let run = workspace.run(args).expect_exit(3);
    assert!(run.err.contains("infra2"), "{}", run.err);
    assert!(!run.out.contains("resource \"etcd_service\""), "a member is planned:\n{}", run.out);
    check(name, &error_transcript(workspace, args, &run));
    assert!(workspace.objects().is_empty());
}

#[test]
#[ignore = "needs the lab"]
fn plan_reports_ssh_and_sudo_failures() {
    lab::reset();
    let workspace = Workspace::new();

    lab(&["off", "h3"]);
    plan_fails(&workspace, "unreachable.txt", &PLAN);
    lab(&["boot", "h3"]);
    lab(&["ready", "h3"]);

    lab::on("h3", "mv /root/.ssh/authorized_keys /root/aside");
    plan_fails(&workspace, "refused.txt", &PLAN);
    lab::on("h3", "mv /root/aside /root/.ssh/authorized_keys");

    lab(&["nosudo", "h3"]);
    let as_ops = [&PLAN[..], &["-var", "user=ops"]].concat();
    plan_fails(&workspace, "no-sudo.txt", &as_ops);
    lab(&["sudo", "h3", "password"]);
    plan_fails(&workspace, "sudo-password.txt", &as_ops);
    lab(&["sudo", "h3", "free"]);

    lab::on("h3", "chage -d 0 root");
    plan_fails(&workspace, "password-expired.txt", &PLAN);
    lab::on("h3", "echo root:new | chpasswd");

    lab(&["rekey", "h3"]);
    plan_fails(&workspace, "host-key.txt", &PLAN);
    lab(&["trust", "h3"]);
    workspace.run(&PLAN).expect_exit(2);
}

/// Asserts that every error names this member and no other.
fn blames(run: &Run, member: &str) {
    let errors = run.errors();
    assert!(!errors.is_empty());
    for error in errors.split_inclusive("╵\n") {
        assert!(error.contains(&format!("│ {member}")), "{error}");
        assert_eq!(HOSTS.iter().filter(|(_, name, _)| error.contains(name)).count(), 1, "{error}");
    }
}

/// Returns a transcript of the errors only.
fn error_transcript(workspace: &Workspace, args: &[&str], run: &Run) -> String {
    let quiet = Run { code: run.code, out: String::new(), err: run.errors() };
    transcript(workspace, args, &quiet)
}

#[test]
#[ignore = "needs the lab"]
fn apply_reports_host_failures_and_resumes() {
    lab::reset();
    let workspace = Workspace::new();

    lab(&["fulldisk", "h2", "/etc/etcd"]);
    let full = workspace.run(&APPLY).expect_exit(3);
    blames(&full, "infra1");
    check("full-disk.txt", &error_transcript(&workspace, &APPLY, &full));
    workspace.assert_state_tracks(&full);
    lab(&["fulldisk", "h2", "/etc/etcd", "off"]);

    lab(&["reset", "h3"]);
    let step = Some("  infra2: write /etc/default/etcd");
    let cut =
        workspace.run_until(&APPLY, step, |_| drop(lab(&["link", "h3", "down"]))).expect_exit(3);
    blames(&cut, "infra2");
    println!("{}", cut.errors());
    workspace.assert_state_tracks(&cut);
    lab(&["link", "h3", "up"]);
    lab(&["ready", "h3"]);

    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
    Client::new().assert_healthy();
}
