use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use quorate_providers::tls::Certificate;

use super::{Machine, Server, any_file_contains};

/// Enables one retry per request.
const RETRY: (&str, &str) = ("QUORATE_HTTP_RETRY_MAX", "1");

pub(super) struct Gitlab {
    server: Server,
    dir: tempfile::TempDir,
}

impl Gitlab {
    pub(super) fn start() -> Gitlab {
        let dir = tempfile::tempdir().unwrap();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/backends/http_server.py");
        let mut command = Command::new("python3");
        command.arg(script).arg(dir.path());
        Gitlab { server: Server::start(command), dir }
    }

    pub(super) fn port(&self) -> u16 {
        self.server.port
    }

    pub(super) fn lock_as_another_run(&self) {
        fs::write(self.dir.path().join("lock"), r#"{"ID": "another"}"#).unwrap();
    }

    /// Returns the content of a file on the server.
    pub(super) fn stored(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap_or_default()
    }

    /// Replaces the state on the server, bypassing Quorate.
    pub(super) fn store(&self, state: &str) {
        fs::write(self.dir.path().join("state"), state).unwrap();
    }

    /// Replaces the state with an earlier version, and deletes all other versions.
    pub(super) fn roll_back(&self, state: &str) {
        self.store(state);
        fs::write(self.dir.path().join("serials"), "").unwrap();
    }

    pub(super) fn inject_fault(&self, when: &str) {
        fs::write(self.dir.path().join("cut"), when).unwrap();
    }

    /// Queues canned responses, each for one request that is then not executed: `METHOD PATH
    /// STATUS`.
    fn answer(&self, lines: &[String]) {
        fs::write(self.dir.path().join("answers"), lines.join("\n")).unwrap();
    }

    pub(super) fn clear_fault(&self) {
        fs::remove_file(self.dir.path().join("cut")).unwrap();
    }

    pub(super) fn machine(&self, count: usize) -> Machine {
        self.machine_without_keys(count).with_keys()
    }

    pub(super) fn machine_without_keys(&self, count: usize) -> Machine {
        let port = self.server.port;
        let main = format!(
            r#"quorate {{
  backend "http" {{
    address        = "http://127.0.0.1:{port}/state"
    lock_address   = "http://127.0.0.1:{port}/state/lock"
    unlock_address = "http://127.0.0.1:{port}/state/lock"
    lock_method    = "POST"
    unlock_method  = "DELETE"
  }}
}}
resource "terraform_data" "x" {{
  count = {count}
}}
"#
        );
        let environment = [
            ("QUORATE_HTTP_USERNAME", "ada"),
            ("QUORATE_HTTP_PASSWORD", "hunter2-http"),
            (RETRY.0, "0"),
        ];
        Machine::without_keys(&main, &environment)
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn lifecycle_over_http() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(3);
    assert!(machine.fails("plan").contains("Backend initialization required"));
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    assert!(gitlab.stored("state").contains("terraform_data.x[2]"));
    assert!(!gitlab.dir.path().join("lock").exists(), "the lock is released");
    assert!(!machine.file("quorate.journal").exists());
    assert!(!machine.file("quorate.state.json").exists());
    machine.succeeds("plan -detailed-exitcode");
    assert_eq!(machine.succeeds("state list").lines().count(), 3);
    let other = gitlab.machine(3);
    other.succeeds("init");
    other.succeeds("plan -detailed-exitcode");
    other.succeeds("destroy -auto-approve");
    assert!(!any_file_contains(machine.dir.path(), "hunter2-http"), "no credential is kept");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn backend_without_a_lock_is_refused_unless_it_has_a_state() {
    let gitlab = Gitlab::start();
    let (locking, unlocked) = (gitlab.machine(1), gitlab.machine(1));
    let main = fs::read_to_string(unlocked.file("main.hcl")).unwrap();
    let lines = main.lines().filter(|line| !line.contains("lock_"));
    fs::write(unlocked.file("main.hcl"), Vec::from_iter(lines).join("\n")).unwrap();
    assert!(unlocked.fails("init").contains("Backend has no lock"));
    assert_eq!(gitlab.stored("state"), "");

    locking.succeeds("init");
    locking.succeeds("apply -auto-approve");
    unlocked.succeeds("init");
    unlocked.succeeds("plan -detailed-exitcode");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn next_command_recovers_from_an_interrupted_write() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(2);
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    let made = gitlab.stored("state");
    // A run first writes its start marker. If that write fails, no step has started.
    gitlab.inject_fault("before");
    machine.fails("destroy -auto-approve");
    gitlab.clear_fault();
    assert_eq!(machine.succeeds("state list").lines().count(), 2);
    machine.succeeds("plan -detailed-exitcode");
    machine.succeeds("destroy -auto-approve");
    assert_eq!(machine.succeeds("state list").lines().count(), 0);
    assert_ne!(gitlab.stored("state"), made);
    let serials: Vec<u64> = gitlab.stored("serials").lines().map(|n| n.parse().unwrap()).collect();
    assert!(serials.is_sorted_by(|a, b| a < b), "{serials:?}");
}

/// The journal does not count, because it is lost with a CI runner.
#[test]
#[ignore = "needs servers; tests/run-backends"]
fn certificate_reaches_its_host_only_after_the_server_has_its_record() {
    const CERTIFICATE: &str = r#"
        data "host" "a" { root = "hosts/a" }
        resource "pki_ca" "ca" { algorithm = "ECDSA-P256" }
        resource "pki_certificate" "client" {
          host      = data.host.a
          ca        = pki_ca.ca
          profile   = "healthcheck-client"
          algorithm = "ECDSA-P256"
        }"#;
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(0);
    fs::create_dir_all(machine.file("hosts/a")).unwrap();
    fs::write(machine.file("certificate.hcl"), CERTIFICATE).unwrap();
    machine.succeeds("init");
    let file = machine.file("hosts/a/etc/kubernetes/pki/etcd/healthcheck-client.crt");
    let mut errors = String::new();
    for successful_writes in 1..4 {
        machine.succeeds("apply -auto-approve");
        gitlab.inject_fault(&format!("before {successful_writes}"));
        errors += &machine.fails("apply -auto-approve -replace=pki_certificate.client");
        gitlab.clear_fault();
        let installed = Certificate::from_pem(&fs::read_to_string(&file).unwrap()).unwrap();
        let serial = installed.info().unwrap().serial;
        assert!(gitlab.stored("state").contains(&serial), "{successful_writes}");
    }
    assert!(errors.contains("Certificate not recorded"), "{errors}");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn writes_succeed_when_responses_are_lost() {
    let gitlab = Gitlab::start();
    let mut machine = gitlab.machine(2);
    machine.succeeds("init");
    // The connection drops after each write.
    gitlab.inject_fault("after");
    machine.succeeds("apply -auto-approve");
    gitlab.clear_fault();
    // A proxy loses one response, and the server rejects the retry.
    gitlab.inject_fault("lost 1");
    machine.environment.push((RETRY.0, RETRY.1.to_owned()));
    machine.succeeds("destroy -auto-approve");
    assert!(!machine.file("quorate.journal").exists());
    assert!(gitlab.stored("cut").is_empty());
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn rate_limited_requests_are_retried() {
    let gitlab = Gitlab::start();
    let mut machine = gitlab.machine(2);
    machine.succeeds("init");
    gitlab.answer(&["POST /state/lock 429".to_owned()]);
    assert!(machine.fails("plan").contains("too many requests"));
    machine.environment.push((RETRY.0, RETRY.1.to_owned()));
    let all = ["POST /state/lock", "GET /state", "POST /state", "DELETE /state/lock"];
    gitlab.answer(&all.map(|request| format!("{request} 429")));
    machine.succeeds("apply -auto-approve");
    assert_eq!(gitlab.stored("answers"), "");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn failed_unlock_suggests_force_unlock() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(1);
    machine.succeeds("init");
    let expired = || "DELETE /state/lock 401".to_owned();
    gitlab.answer(&[expired()]);
    machine.succeeds("plan");
    for command in ["plan", "apply -auto-approve", "state rm terraform_data.x[0]"] {
        // The command tries twice.
        gitlab.answer(&[expired(), expired()]);
        let message = machine.fails(command);
        assert!(
            message.contains("State still locked") && message.contains("401"),
            "{command}: {message}"
        );
        let lock: serde_json::Value = serde_json::from_str(&gitlab.stored("lock")).unwrap();
        let unlock_command = format!("force-unlock {}", lock["ID"].as_str().unwrap());
        assert!(message.contains(&unlock_command), "{command}: {message}");
        assert!(machine.fails("plan").contains("State locked"));
        machine.succeeds(&unlock_command.replace(' ', " -force "));
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn crashed_run_is_reported_and_its_lock_can_be_forced() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(1);
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    // Simulate a crashed run: its lock and start marker remain, and its journal is on another
    // machine.
    let lock = r#"{"ID":"dead","Operation":"apply","Who":"bob@desk","Created":"then","Path":"/w"}"#;
    fs::write(gitlab.dir.path().join("lock"), lock).unwrap();
    let message = machine.fails("plan");
    assert!(message.contains("is locked by bob@desk since then. The lock ID is dead"), "{message}");
    assert!(machine.fails("plan -lock-timeout=1s").contains("State locked"));
    machine.succeeds("plan -lock=false");
    machine.fails("force-unlock -force other");
    machine.succeeds("force-unlock -force dead");
    machine.succeeds("plan");
    gitlab.inject_fault("before 1");
    machine.fails("state rm terraform_data.x[0]");
    gitlab.clear_fault();
    fs::remove_file(machine.file("quorate.journal")).unwrap();
    let warning = "Earlier run did not finish";
    assert!(machine.succeeds("plan -detailed-exitcode").contains(warning));
    machine.succeeds("apply -auto-approve");
    assert!(!machine.succeeds("plan").contains(warning));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn state_migrates_and_push_rejects_older_serials() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine_without_keys(2);
    let remote = fs::read_to_string(machine.file("main.hcl")).unwrap();
    let local = &remote[remote.find("resource").unwrap()..];
    fs::write(machine.file("main.hcl"), local).unwrap();
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    fs::write(machine.file("main.hcl"), &remote).unwrap();
    assert!(machine.fails("init").contains("-migrate-state"));
    machine.succeeds("init -force-copy");
    machine.succeeds("plan -detailed-exitcode");
    let old = machine.succeeds("state pull");
    fs::write(machine.file("old.json"), &old).unwrap();
    machine.succeeds("destroy -auto-approve");
    assert!(
        machine.fails("state push old.json").contains("is not lower than the new state's serial")
    );
    let foreign = old.replace("\"lineage\": \"", "\"lineage\": \"x");
    fs::write(machine.file("foreign.json"), foreign).unwrap();
    assert!(
        machine.fails("state push foreign.json").contains("differs from the new state's lineage")
    );
    machine.succeeds("state push -force old.json");
    machine.succeeds("plan -detailed-exitcode");
    fs::write(machine.file("newer.json"), r#"{"version": 9}"#).unwrap();
    assert!(machine.fails("state push newer.json").contains("has format version 9"));
    let secret = machine.fails("init -backend-config=password=hunter2-http");
    assert!(secret.contains("QUORATE_HTTP_PASSWORD"), "{secret}");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn failed_final_write_loses_no_changes() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(3);
    machine.succeeds("init");
    gitlab.inject_fault("before 1");
    machine.fails("apply -auto-approve");
    assert!(machine.file("quorate.journal").exists(), "the journal is kept");
    gitlab.clear_fault();
    assert_eq!(machine.succeeds("state list").lines().count(), 3);
    machine.succeeds("plan -detailed-exitcode");
    machine.succeeds("apply -auto-approve");
    assert!(!machine.file("quorate.journal").exists(), "the journal is merged into the state");
    let stored: serde_json::Value = serde_json::from_str(&gitlab.stored("state")).unwrap();
    assert!(stored["runs"]["open"].is_null(), "{stored}");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn a_run_that_is_killed_is_continued_on_another_machine() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(3);
    machine.succeeds("init");
    // Hang after the start marker and the results have been written.
    gitlab.inject_fault("hang 2");
    let mut apply = machine.command("apply -auto-approve");
    let mut run = apply.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let until = Instant::now() + Duration::from_secs(60);
    while !gitlab.dir.path().join("hanging").exists() {
        assert!(Instant::now() < until, "the last write never begins");
        std::thread::sleep(Duration::from_millis(10));
    }
    run.kill().unwrap();
    run.wait().unwrap();
    gitlab.clear_fault();
    assert!(machine.fails("plan").contains("State locked"), "a backend cannot detect a killed run");
    let other = gitlab.machine(3);
    other.succeeds("init");
    let lock: serde_json::Value = serde_json::from_str(&gitlab.stored("lock")).unwrap();
    other.succeeds(&format!("force-unlock -force {}", lock["ID"].as_str().unwrap()));
    let message = other.succeeds("plan -detailed-exitcode");
    assert!(message.contains("Earlier run did not finish"), "{message}");
    assert_eq!(other.succeeds("state list").lines().count(), 3);
    other.succeeds("apply -auto-approve");
    assert!(other.succeeds("history").contains("unfinished"));
    machine.succeeds("plan -detailed-exitcode");
    assert!(!machine.file("quorate.journal").exists(), "the obsolete journal is deleted");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn unlocked_run_that_fails_after_a_crashed_run_is_resumed() {
    let gitlab = Gitlab::start();
    let (first, machine) = (gitlab.machine(1), gitlab.machine(3));
    first.succeeds("init");
    gitlab.inject_fault("before 2");
    first.fails("apply -auto-approve");
    gitlab.clear_fault();
    assert!(gitlab.stored("state").contains("\"recorded\""));
    machine.succeeds("init");
    gitlab.inject_fault("before 1");
    machine.fails("apply -auto-approve -lock=false");
    gitlab.clear_fault();
    machine.succeeds("apply -auto-approve");
    assert_eq!(machine.succeeds("state list").matches("terraform_data.x").count(), 3);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn concurrent_apply_waits_for_the_lock() {
    let gitlab = Gitlab::start();
    let (first, second) = (gitlab.machine(20), gitlab.machine(20));
    first.succeeds("init");
    second.succeeds("init");
    let line = "apply -auto-approve -lock-timeout=60s";
    let running = first.command(line).stdout(Stdio::null()).spawn().unwrap();
    second.succeeds(line);
    assert!(running.wait_with_output().unwrap().status.success());
    assert_eq!(first.succeeds("state list").lines().count(), 20);
    first.succeeds("plan -detailed-exitcode");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn redirected_write_is_a_failure() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(1);
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    gitlab.answer(&["POST /state 301".to_owned()]);
    assert!(machine.fails("state rm terraform_data.x[0]").contains("redirects are not followed"));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn wrong_answer_is_never_an_empty_or_a_damaged_state() {
    let terraform = r#"{"version": 4, "terraform_version": "1.9.0", "serial": 1, "resources": []}"#;
    for (file, content, expected) in [
        ("no-project", "", "the project does not exist"),
        ("endless", "", "the response is larger than 128 MiB"),
        ("state", "<html>Sign in</html>", "returned a web page"),
        ("state", terraform, "returned a Terraform state"),
    ] {
        let gitlab = Gitlab::start();
        let machine = gitlab.machine(1);
        machine.succeeds("init");
        fs::write(gitlab.dir.path().join(file), content).unwrap();
        let address = format!("http://127.0.0.1:{}/state", gitlab.port());
        for command in ["init", "plan", "plan -offline", "state pull"] {
            let message = machine.fails(command);
            assert!(message.contains(expected) && message.contains(&address), "{message}");
            assert!(!message.contains("-force"), "{command}: {message}");
        }
        assert!(gitlab.machine_without_keys(1).fails("init").contains(expected));
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn init_fails_if_the_lock_does_and_only_warns_of_a_reader() {
    let gitlab = Gitlab::start();
    let machine = gitlab.machine(1);
    gitlab.answer(&["POST /state/lock 404".to_owned()]);
    assert!(machine.fails("init").contains("Locking http://"));
    gitlab.answer(&["POST /state/lock 403".to_owned()]);
    assert!(machine.succeeds("init").contains("Backend is read-only"));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn outage_is_waited_out_by_default() {
    let gitlab = Gitlab::start();
    let mut machine = gitlab.machine(1);
    machine.environment.retain(|(name, _)| *name != RETRY.0);
    machine.environment.push(("QUORATE_HTTP_RETRY_WAIT_MIN", "0".to_owned()));
    machine.succeeds("init");
    gitlab.answer(&vec!["POST /state 503".to_owned(); 10]);
    machine.succeeds("apply -auto-approve");
    assert_eq!(gitlab.stored("answers"), "");
}
