//! The state is where the settings say, and a failure to find it is never an empty state.

use std::fs;

use super::s3::{self, STATE, request};
use super::{Machine, Server};

const APPLY: &str = "apply -auto-approve";
const IS_CONVERGED: &str = "plan -detailed-exitcode";

fn edit(machine: &Machine, from: &str, to: &str) {
    let main = fs::read_to_string(machine.file("main.hcl")).unwrap();
    assert!(main.contains(from), "{main}");
    fs::write(machine.file("main.hcl"), main.replace(from, to)).unwrap();
}

fn applied(server: &Server) -> Machine {
    let machine = s3::machine(server, 1);
    machine.succeeds("init");
    machine.succeeds(APPLY);
    machine
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn state_is_in_its_bucket_and_a_misplaced_one_is_named() {
    // Quorate 0.1.0 took the first part of the key for the bucket.
    const FORMER: &str = "/prod/etcd.json";
    let server = s3::start();
    request(&server, "PUT", "/prod", "").unwrap();
    applied(&server);
    let state = request(&server, "GET", STATE, "").unwrap();
    assert_eq!(request(&server, "GET", FORMER, ""), None);

    request(&server, "PUT", FORMER, &state).unwrap();
    request(&server, "DELETE", STATE, "").unwrap();
    let found_at = format!("there is a state at http://127.0.0.1:{}{FORMER}", server.port);
    let (clone, without_bucket) = (s3::machine(&server, 1), s3::machine(&server, 1));
    edit(&without_bucket, "\"states\"", "\"never-created\"");
    for machine in [&clone, &without_bucket] {
        for command in ["plan -offline", "init"] {
            let message = machine.fails(command);
            assert!(message.contains(&found_at), "{command}: {message}");
        }
    }

    request(&server, "PUT", STATE, &state).unwrap();
    clone.succeeds("init");
    clone.succeeds(IS_CONVERGED);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn endpoint_of_the_block_wins_and_a_state_at_that_of_the_variable_is_named() {
    let (server, other) = (s3::start(), s3::start());
    let with_variable = |block: &Server, variable: &Server| {
        let mut machine = s3::machine(block, 1);
        let url = format!("http://127.0.0.1:{}", variable.port);
        machine.environment.push(("AWS_ENDPOINT_URL_S3", url));
        edit(&machine, "retry_max", "use_path_style = true\nretry_max");
        machine
    };
    let machine = with_variable(&server, &other);
    machine.succeeds("init");
    machine.succeeds(APPLY);
    machine.succeeds(IS_CONVERGED);
    assert_eq!(request(&other, "GET", STATE, ""), None);

    let message = with_variable(&other, &server).fails("plan -offline");
    assert!(message.contains("took the endpoint from AWS_ENDPOINT_URL_S3"), "{message}");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn missing_bucket_is_not_an_empty_state() {
    let server = s3::start();
    let machine = s3::machine(&server, 1);
    machine.succeeds("init");
    assert!(
        machine.fails("state pull").contains("There is no state at s3://states/prod/etcd.json")
    );
    request(&server, "DELETE", "/states", "").unwrap();
    for command in ["init", "plan", "plan -offline", "state pull", "state list"] {
        let message = machine.fails(command);
        assert!(message.contains("/states does not exist"), "{command}: {message}");
    }
}
