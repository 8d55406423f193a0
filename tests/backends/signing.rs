//! An attacker who can write the backend cannot change a signed state unnoticed.

use std::fs;

use super::http::Gitlab;
use super::{IDENTITY, Machine, SIGNING_KEY};

const APPLY: &str = "apply -auto-approve";
const IS_CONVERGED: &str = "plan -detailed-exitcode";
const REJECTED: &str = "Cannot verify the state";

const FILE: &str = r#"
data "host" "a" { root = "hosts/a" }
resource "host_file" "a" {
  host    = data.host.a
  path    = "/managed"
  content = "text"
}
"#;

/// Returns a machine that has applied a configuration with a file on a directory host.
fn applied(gitlab: &Gitlab) -> Machine {
    let machine = gitlab.machine(1);
    fs::write(machine.file("file.hcl"), FILE).unwrap();
    machine.succeeds("init");
    machine.succeeds(APPLY);
    machine
}

fn without_signature(state: &str) -> String {
    state.lines().filter(|line| !line.contains("\"signature\"")).collect::<Vec<_>>().join("\n")
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn no_command_uses_or_signs_a_forged_state() {
    let gitlab = Gitlab::start();
    let machine = applied(&gitlab);
    machine.succeeds("plan -out=saved");
    let victim = machine.file("hosts/a/victim");
    fs::write(&victim, "text").unwrap();
    // A run that resumes an open run writes the state.
    let open = r#""runs": {"open": {"id": "", "who": "", "pid": 1, "operation": "", "since": "",
            "directory": ""}}, "outputs""#;
    let forged = gitlab.stored("state").replace("/managed", "/victim");
    let forged = forged.replacen("\"outputs\"", open, 1);
    for forged in [without_signature(&forged), forged] {
        gitlab.store(&forged);
        for command in [
            "plan",
            "plan -lock=false",
            APPLY,
            "apply saved",
            "apply -renew-only -auto-approve",
            "destroy -auto-approve",
            "restore -confirm=x",
            "defrag -auto-approve",
            "reboot -auto-approve",
            "snapshot save",
            "status",
            "etcdctl version",
            "cert issue app",
            "output",
            "show",
            "state pull",
            "state rm host_file.a",
            "state reseal",
        ] {
            let message = machine.fails(command);
            assert!(message.contains(REJECTED), "{command}: {message}");
        }
        machine.succeeds("init");
        assert_eq!(gitlab.stored("state"), forged);
        assert!(victim.exists());
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn forged_state_is_replaced_by_an_earlier_version_or_a_forced_push() {
    let gitlab = Gitlab::start();
    let machine = applied(&gitlab);
    let valid = gitlab.stored("state");
    fs::write(machine.file("copy.json"), machine.succeeds("state pull")).unwrap();
    let forged = valid.replace("/managed", "/victim");
    gitlab.store(&forged);
    assert!(machine.fails("state push copy.json").contains(REJECTED));
    gitlab.store(&valid);
    machine.succeeds(IS_CONVERGED);
    gitlab.store(&forged);
    machine.succeeds("state push -force copy.json");
    machine.succeeds(IS_CONVERGED);
    assert_eq!(fs::read_to_string(machine.file("quorate.damaged")).unwrap(), forged);
    let serials: Vec<u64> = gitlab.stored("serials").lines().map(|n| n.parse().unwrap()).collect();
    assert!(serials.is_sorted_by(|a, b| a < b), "{serials:?}");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn state_of_another_location_is_rejected_unless_it_is_migrated() {
    let (staging, prod) = (Gitlab::start(), Gitlab::start());
    let (machine, other) = (applied(&staging), prod.machine(1));
    other.succeeds("init");
    prod.store(&staging.stored("state"));
    assert!(other.fails("plan").contains("for another location"));
    prod.store("");
    fs::copy(other.file("main.hcl"), machine.file("main.hcl")).unwrap();
    machine.succeeds("init -force-copy");
    assert!(other.succeeds("state list").contains("host_file.a"));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn run_without_the_identity_plans_but_changes_nothing() {
    let gitlab = Gitlab::start();
    let machine = applied(&gitlab);
    // Leave an open run whose journal is lost.
    gitlab.inject_fault("before 1");
    machine.fails("state mv terraform_data.x[0] terraform_data.x[9]");
    gitlab.clear_fault();
    for file in ["quorate.journal", IDENTITY] {
        fs::remove_file(machine.file(file)).unwrap();
    }
    let before = gitlab.stored("state");
    assert!(machine.succeeds("plan").contains("Earlier run did not finish"));
    for command in ["destroy -auto-approve", "destroy -auto-approve -lock=false"] {
        assert!(machine.fails(command).contains("Cannot decrypt quorate.signing-key"));
    }
    assert!(machine.file("hosts/a/managed").exists());
    assert_eq!(gitlab.stored("state"), before);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn checkout_without_the_key_file_does_not_remove_the_signature() {
    let gitlab = Gitlab::start();
    applied(&gitlab);
    let other = gitlab.machine_without_keys(1);
    other.succeeds("init");
    for command in [APPLY, "state reseal"] {
        assert!(other.fails(command).contains("No signing key"));
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn remote_state_is_never_used_without_a_key() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine_without_keys(1);
    machine.succeeds("init -input=false");
    assert!(machine.fails(APPLY).contains("No signing key"));
    machine.succeeds("init");
    machine.succeeds(APPLY);
    let unsigned = without_signature(&gitlab.stored("state"));
    gitlab.store(&unsigned);
    fs::remove_file(machine.file(SIGNING_KEY)).unwrap();
    machine.succeeds("init");
    for command in ["plan", "status", "state reseal", APPLY] {
        assert!(machine.fails(command).contains("No signing key"), "{command}");
    }
    fs::write(machine.file("reviewed.json"), unsigned).unwrap();
    machine.succeeds("state push -force reviewed.json");
    machine.succeeds(IS_CONVERGED);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn plan_never_signs_a_journal_into_the_state() {
    let gitlab = Gitlab::start();
    let machine = applied(&gitlab);
    gitlab.inject_fault("before 1");
    machine.fails("state mv terraform_data.x[0] terraform_data.x[9]");
    gitlab.clear_fault();
    let before = gitlab.stored("state");
    assert!(machine.succeeds("plan").contains("terraform_data.x[9]"));
    assert_eq!(gitlab.stored("state"), before);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn reseal_invalidates_the_previous_key_and_earlier_versions() {
    let gitlab = Gitlab::start();
    let (machine, removed) = (applied(&gitlab), gitlab.machine(1));
    removed.succeeds("init");
    let earlier = gitlab.stored("state");
    fs::rename(machine.file(IDENTITY), machine.file("old.txt")).unwrap();
    machine.succeeds("init");
    // An interrupted run is closed in the same write.
    gitlab.inject_fault("before 1");
    removed.fails("state mv terraform_data.x[0] terraform_data.x[9]");
    gitlab.clear_fault();
    fs::rename(removed.file("quorate.journal"), machine.file("quorate.journal")).unwrap();
    machine.succeeds("state reseal -from=old.txt");
    machine.succeeds("state mv terraform_data.x[9] terraform_data.x[0]");

    fs::write(removed.file("earlier.json"), &earlier).unwrap();
    removed.succeeds("state push -force earlier.json");
    assert!(machine.fails("plan").contains(REJECTED));
    gitlab.store(&earlier);
    assert!(machine.fails("plan").contains(REJECTED));
    fs::copy(machine.file(SIGNING_KEY), removed.file(SIGNING_KEY)).unwrap();
    assert!(removed.fails(APPLY).contains("not encrypted for your identity"));
}

/// strace kills the command at each of its renames and removals of a local file.
#[test]
#[ignore = "needs servers; tests/run-backends"]
fn interrupted_reseal_is_completed_by_the_next_one() {
    let gitlab = Gitlab::start();
    let machine = applied(&gitlab);
    for calls in ["/^rename", "/^unlink"] {
        for nth in 1.. {
            let reseal = machine.command("state reseal");
            let mut strace = std::process::Command::new("strace");
            strace.args([
                "-fqq",
                "-o/dev/null",
                &format!("-einject={calls}:signal=KILL:when={nth}"),
            ]);
            strace.envs(reseal.get_envs().filter_map(|(name, value)| Some((name, value?))));
            strace.arg(reseal.get_program()).args(reseal.get_args()).current_dir(machine.file(""));
            let output = strace.output().unwrap();
            if output.status.code().is_some() {
                assert!(output.status.success() && nth > 1, "{}", super::text(&output));
                break;
            }
            let lock: serde_json::Value = serde_json::from_str(&gitlab.stored("lock")).unwrap();
            machine.succeeds(&format!("force-unlock -force {}", lock["ID"].as_str().unwrap()));
            machine.succeeds("state reseal");
            machine.succeeds(IS_CONVERGED);
            assert!(!machine.file("quorate.signing-key.new").exists());
        }
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn damaged_key_file_is_an_error() {
    let gitlab = Gitlab::start();
    let machine = applied(&gitlab);
    let key = fs::read_to_string(machine.file(SIGNING_KEY)).unwrap();
    let other_public_key = key.replace("\"public_key\": \"", "\"public_key\": \"A");
    for text in ["", &other_public_key] {
        fs::write(machine.file(SIGNING_KEY), text).unwrap();
        assert!(machine.fails(APPLY).contains("Cannot use the signing key"));
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn state_older_than_the_backup_is_written_only_by_a_forced_push() {
    let gitlab = Gitlab::start();
    let machine = applied(&gitlab);
    let earlier = gitlab.stored("state");
    machine.succeeds("state mv host_file.a host_file.moved");
    machine.succeeds("state mv host_file.moved host_file.a");
    let kept = || ["quorate.backup", SIGNING_KEY].map(|name| fs::read(machine.file(name)).unwrap());
    let before = kept();
    gitlab.roll_back(&earlier);
    let unlocked = "apply -auto-approve -lock=false";
    for command in ["state reseal", "plan", APPLY, unlocked, "state rm host_file.a"] {
        let message = machine.fails(command);
        assert!(message.contains("State is outdated"), "{command}: {message}");
    }
    assert_eq!(gitlab.stored("state"), earlier);

    fs::write(machine.file("copy.json"), machine.succeeds("state pull")).unwrap();
    machine.succeeds("state push -force copy.json");
    assert_eq!(kept(), before);
    machine.succeeds(IS_CONVERGED);
    let printed = machine.succeeds("state reseal");
    let serial = gitlab.stored("serials").lines().last().unwrap().to_owned();
    assert!(printed.contains(&format!("as serial {serial}.")), "{printed}");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn state_can_be_migrated_back_over_its_older_copy() {
    let (first, second) = (Gitlab::start(), Gitlab::start());
    let machine = applied(&first);
    let original = fs::read(machine.file("main.hcl")).unwrap();
    fs::copy(second.machine(1).file("main.hcl"), machine.file("main.hcl")).unwrap();
    machine.succeeds("init -force-copy");
    machine.succeeds("state mv host_file.a host_file.moved");
    machine.succeeds("state mv host_file.moved host_file.a");
    fs::write(machine.file("main.hcl"), original).unwrap();
    machine.succeeds("init -force-copy");
    machine.succeeds(IS_CONVERGED);
}
