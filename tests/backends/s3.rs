use std::io::Write as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::proxy::{Cut, Proxy};
use super::{Machine, Server};

/// The ID and the secret of MinIO's default key. The other server accepts any key.
pub(super) const KEY: &str = "minioadmin";

/// Starts a server with the bucket `states`: MinIO if `tests/run-backends` names it, or else moto.
pub(super) fn start() -> Server {
    let Some(minio) = std::env::var_os("QUORATE_MINIO") else { return start_as(&[]) };
    let data = tempfile::tempdir().unwrap();
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let mut command = Command::new(minio);
    command.args(["server", "--quiet", "--address", &format!("127.0.0.1:{port}")]);
    // It would otherwise look for updates, and open its console on all interfaces.
    command.env_clear().envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
    command.arg(data.path().join("data")).env("HOME", data.path());
    let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let mut server = Server { process, port, _data: Some(data) };
    while request(&server, "PUT", "/states", "").is_none() {
        assert!(server.process.try_wait().unwrap().is_none(), "MinIO has exited");
        std::thread::sleep(Duration::from_millis(100));
    }
    server
}

/// Starts moto, with the faults that `s3_server.py` describes.
pub(super) fn start_as(arguments: &[&str]) -> Server {
    let python = std::env::var("QUORATE_S3_PYTHON").expect("tests/run-backends sets it");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/backends/s3_server.py");
    let mut command = Command::new(python);
    command.arg(script).args(arguments);
    Server::start(command)
}

pub(super) fn machine(server: &Server, count: usize) -> Machine {
    machine_at(server.port, count)
}

fn machine_at(port: u16, count: usize) -> Machine {
    let main = format!(
        r#"quorate {{
  backend "s3" {{
    bucket         = "states"
    key            = "prod/etcd.json"
    region         = "us-east-1"
    endpoint       = "http://127.0.0.1:{port}"
    retry_max      = 1
  }}
}}
resource "terraform_data" "x" {{
  count = {count}
}}
"#
    );
    let secret = [("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", KEY)];
    Machine::new(&main, &secret)
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn lifecycle_over_s3() {
    let server = start();
    let (first, second) = (machine(&server, 3), machine(&server, 3));
    first.succeeds("init");
    first.succeeds("apply -auto-approve");
    first.succeeds("plan -detailed-exitcode");
    assert_eq!(first.succeeds("state list").lines().count(), 3);
    second.succeeds("init");
    second.succeeds("plan -detailed-exitcode");
    assert!(!super::any_file_contains(first.dir.path(), KEY));
    second.succeeds("destroy -auto-approve");
    assert_eq!(first.succeeds("state list").lines().count(), 0);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn concurrent_applies_lose_no_changes() {
    let server = start();
    let (first, second) = (machine(&server, 20), machine(&server, 20));
    first.succeeds("init");
    second.succeeds("init");
    let line = "apply -auto-approve -lock-timeout=60s";
    let running = first.command(line).stdout(std::process::Stdio::null()).spawn().unwrap();
    let waited = second.run(line);
    assert!(waited.status.success(), "{}", super::text(&waited));
    assert!(running.wait_with_output().unwrap().status.success());
    assert_eq!(first.succeeds("state list").lines().count(), 20);
    first.succeeds("plan -detailed-exitcode");
}

/// Sends a request without Quorate. Returns the body of the response, unless that is an error.
pub(super) fn request(server: &Server, method: &str, path: &str, body: &str) -> Option<String> {
    let mut curl = Command::new("curl");
    curl.args(["-sf", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "-X", method]);
    curl.args(["-u", &format!("{KEY}:{KEY}"), "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
    curl.args(["-H", "Content-Type: application/octet-stream", "--data-binary", "@-"]);
    curl.arg(format!("http://127.0.0.1:{}{path}", server.port));
    let mut process = curl.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    process.stdin.take().unwrap().write_all(body.as_bytes()).unwrap();
    let output = process.wait_with_output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn stale_lock_names_its_holder_and_is_released_by_id() {
    let server = start();
    let machine = machine(&server, 2);
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    let lock = r#"{"id":"dead","who":"bob@desk","pid":7,"operation":"apply","since":"then",
        "directory":"/w"}"#;
    request(&server, "PUT", "/states/prod/etcd.json.lock", lock).unwrap();
    let message = machine.fails("plan");
    assert!(
        message.contains("by bob@desk") && message.contains("The lock ID is dead"),
        "{message}"
    );
    assert!(machine.fails("force-unlock -force other").contains("Cannot unlock the state"));
    machine.succeeds("force-unlock -force dead");
    machine.succeeds("plan -detailed-exitcode");
}

/// The path of the state. A run writes it twice: at the start and at the end.
pub(super) const STATE: &str = "/states/prod/etcd.json";

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn failed_start_marker_write_changes_nothing() {
    let server = start();
    let proxy = Proxy::to(server.port);
    let machine = machine_at(proxy.port, 3);
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    let before = machine.succeeds("state pull");
    proxy.cut(STATE, 0, Cut::Half);
    let message = machine.fails("destroy -auto-approve");
    assert!(message.contains("Cannot access the state"), "{message}");
    proxy.clear_fault();
    assert_eq!(machine.succeeds("state list").lines().count(), 3);
    machine.succeeds("plan -detailed-exitcode");
    assert!(!machine.file("quorate.journal").exists());
    let ids = |text: &str| text.matches("\"id\"").count();
    assert_eq!(ids(&machine.succeeds("state pull")), ids(&before));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn writes_succeed_when_responses_are_lost() {
    let server = start();
    let proxy = Proxy::to(server.port);
    let machine = machine_at(proxy.port, 3);
    machine.succeeds("init");
    for path in [STATE, "/states/prod/etcd.json.lock"] {
        proxy.cut(path, 0, Cut::Answer);
        machine.succeeds("apply -auto-approve");
        machine.succeeds("destroy -auto-approve");
    }
    assert!(!machine.file("quorate.journal").exists());
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn store_without_conditional_writes_is_rejected() {
    let server = start_as(&["careless"]);
    let machine = machine(&server, 1);
    let message = machine.fails("init");
    assert!(
        message.contains("State locking does not work") && message.contains("If-None-Match"),
        "{message}"
    );
    assert!(machine.fails("plan").contains("Backend initialization required"));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn failed_final_write_loses_no_changes() {
    let server = start();
    let proxy = Proxy::to(server.port);
    let machine = machine_at(proxy.port, 3);
    machine.succeeds("init");
    proxy.cut(STATE, 1, Cut::Half);
    machine.fails("apply -auto-approve");
    assert!(machine.file("quorate.journal").exists(), "the journal is kept");
    proxy.clear_fault();
    let other = self::machine(&server, 3);
    other.succeeds("init");
    assert_eq!(machine.succeeds("state list").lines().count(), 3);
    machine.succeeds("plan -detailed-exitcode");
    machine.succeeds("apply -auto-approve");
    assert!(!machine.file("quorate.journal").exists(), "the journal is merged into the state");
    other.succeeds("plan -detailed-exitcode");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn quirk_of_bare_etags_is_handled_and_a_store_that_replaces_nothing_is_rejected() {
    let server = start_as(&["bare-etags"]);
    let machine = machine(&server, 2);
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    machine.succeeds("destroy -auto-approve");

    let server = start_as(&["never-matches"]);
    let message = self::machine(&server, 1).fails("init");
    assert!(message.contains("refuses \"If-Match\""), "{message}");
    assert_eq!(request(&server, "GET", "/states/prod/etcd.json.lock", ""), None);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn quirk_of_an_outage_and_a_rate_limit_is_waited_out() {
    let server = start_as(&["overloaded"]);
    let machine = machine(&server, 2);
    let main = std::fs::read_to_string(machine.file("main.hcl")).unwrap();
    std::fs::write(machine.file("main.hcl"), main.replace("retry_max", "# retry_max")).unwrap();
    machine.succeeds("init");
    machine.succeeds("apply -auto-approve");
    machine.succeeds("plan -detailed-exitcode");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn quirk_of_a_read_only_key_or_an_endless_reply_is_reported() {
    let server = start_as(&[]);
    let mut machine = machine(&server, 1);
    machine.environment.push(("AWS_ACCESS_KEY_ID", "reader".to_owned()));
    assert!(machine.succeeds("init").contains("Backend is read-only"));
    machine.succeeds("plan -offline");
    for key in ["endless-200", "endless-404"] {
        machine.environment.push(("AWS_ACCESS_KEY_ID", key.to_owned()));
        let message = machine.fails("plan -offline");
        assert!(message.contains("the response is larger than 128 MiB"), "{key}: {message}");
    }
}
