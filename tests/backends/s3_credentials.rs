//! The state and the snapshots find the operator's access key in the same places.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::Machine;
use super::s3::{self, KEY};

/// A cluster whose snapshots are in the bucket of the state.
const CLUSTER: &str = r#"module "etcd" {
  source         = "builtin:etcd-systemd"
  transport      = "directory"
  binary_version = "3.5.36"
  members        = { infra0 = "10.0.0.6" }
  snapshots      = { s3 = { bucket = "states", prefix = "p", endpoint = "URL", recipients = ["AGE"] } }
}"#;

/// Returns a machine without a key in its environment, and with this file in `~/.aws`.
fn machine(server: &super::Server, file: &str, text: &str) -> Machine {
    let mut machine = s3::machine(server, 0);
    machine.environment = vec![("AWS_PROFILE", "ops".to_owned())];
    let cluster = CLUSTER.replace("URL", &format!("http://127.0.0.1:{}", server.port));
    let cluster = cluster.replace("AGE", &format!("age1{}", "q".repeat(58)));
    machine.environment.push(("PATH", machine.file("bin").display().to_string()));
    fs::create_dir(machine.file(".aws")).unwrap();
    fs::write(machine.file(".aws").join(file), text).unwrap();
    fs::write(machine.file("cluster.hcl"), cluster).unwrap();
    machine
}

fn check_both_uses(machine: &Machine) {
    machine.succeeds("init");
    let listed = machine.succeeds("snapshot list");
    assert!(listed.contains("No snapshots"), "{listed}");
}

fn check_confined_run_has_no_key(machine: &mut Machine, port: u16) {
    machine.environment.push(("QUORATE_CONFINE", ".".to_owned()));
    machine.environment.push(("QUORATE_ALLOW", format!("backend=http://127.0.0.1:{port}")));
    let message = machine.fails("state list");
    assert!(message.contains("no AWS profile is read while QUORATE_CONFINE is set"), "{message}");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn key_of_a_profile_is_used_unless_the_run_is_confined() {
    let server = s3::start();
    let profile = format!("[ops]\naws_access_key_id = {KEY}\naws_secret_access_key = {KEY}\n");
    let mut machine = machine(&server, "credentials", &profile);
    check_both_uses(&machine);
    machine.environment.push(("AWS_PROFILE", "typo".to_owned()));
    assert!(machine.fails("plan").contains("there is no such profile"));
    machine.environment.pop();
    check_confined_run_has_no_key(&mut machine, server.port);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn aws_cli_provides_the_key_of_a_session_unless_the_run_is_confined() {
    let server = s3::start();
    let mut machine = machine(&server, "config", "[profile ops]\nsso_session = work\n");
    assert!(machine.fails("init").contains("needs version 2 of the AWS CLI"));
    let key = format!(r#"{{"Version": 1, "AccessKeyId": "{KEY}", "SecretAccessKey": "{KEY}"}}"#);
    let (cli, calls) = (machine.file("bin/aws"), machine.file("calls"));
    fs::create_dir(machine.file("bin")).unwrap();
    fs::write(&cli, format!("#!/bin/sh\necho \"$*\" >calls\necho '{key}'\n")).unwrap();
    fs::set_permissions(&cli, fs::Permissions::from_mode(0o755)).unwrap();
    check_both_uses(&machine);
    let expected = "configure export-credentials --format=process --profile=ops\n";
    assert_eq!(fs::read_to_string(&calls).unwrap(), expected);
    fs::remove_file(&calls).unwrap();
    check_confined_run_has_no_key(&mut machine, server.port);
    assert!(!calls.exists());
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn role_of_the_machine_is_used_if_no_profile_has_a_key() {
    let server = s3::start_as(&[]);
    let mut machine = machine(&server, "config", "[profile ops]\nregion = eu-west-1\n");
    machine
        .environment
        .push(("AWS_METADATA_ENDPOINT", format!("http://127.0.0.1:{}", server.port)));
    machine.environment.push(("AWS_EC2_METADATA_DISABLED", "false".to_owned()));
    check_both_uses(&machine);
}
