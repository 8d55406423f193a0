use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use super::proxy::{Cut, Proxy};
use super::{Machine, Server};

/// Starts the S3 server that `tests/run-backends` installs.
pub(super) fn start() -> Server {
    start_as(&[])
}

fn start_as(arguments: &[&str]) -> Server {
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
    use_path_style = true
    retry_max      = 1
  }}
}}
resource "terraform_data" "x" {{
  count = {count}
}}
"#
    );
    let secret = [("AWS_ACCESS_KEY_ID", "ada"), ("AWS_SECRET_ACCESS_KEY", "hunter2-s3")];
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
    assert!(!super::any_file_contains(first.dir.path(), "hunter2-s3"));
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

/// Writes an object directly, as if a crashed client had left it.
fn put(server: &Server, path: &str, text: &str) {
    let mut stream = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
    let (port, length) = (server.port, text.len());
    let head = format!(
        "PUT {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n"
    );
    stream.write_all(format!("{head}{text}").as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.contains(" 200 "), "{answer}");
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
    put(&server, "/states/prod/etcd.json.lock", lock);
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
const STATE: &str = "/states/prod/etcd.json";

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
