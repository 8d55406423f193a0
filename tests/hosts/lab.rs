//! Helpers for the lab: hosts with fault injection, and an out-of-band console.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;

/// The host name, member name and address of each host.
pub const HOSTS: [(&str, &str, &str); 3] = [
    ("h1", "infra0", "10.77.0.11"),
    ("h2", "infra1", "10.77.0.12"),
    ("h3", "infra2", "10.77.0.13"),
];

/// A variable that `lab env` exports.
pub fn env(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set: use tests/run-lab"))
}

/// True if the lab runs Kubernetes 1.35 or later, as in `./check kubernetes`. Its kubelets must
/// be told to tolerate cgroup v1.
pub fn has_new_kubernetes() -> bool {
    let version = env("LAB_KUBERNETES");
    let minor: u32 = version.split('.').nth(1).unwrap().parse().unwrap();
    minor >= 35
}

/// Returns the version from which the tests upgrade to the lab's.
pub fn kubernetes_before_upgrade() -> String {
    std::env::var("LAB_PREVIOUS_KUBERNETES").unwrap_or_else(|_| "1.33.4".to_owned())
}

/// Runs a lab command and asserts that it succeeds.
pub fn lab(args: &[&str]) -> String {
    let output = try_lab(args);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "lab {args:?}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a lab command without checking its exit status.
fn try_lab(args: &[&str]) -> Output {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/lab");
    Command::new(script).args(args).output().unwrap()
}

/// Runs a script as root on a host's console.
pub fn on(host: &str, script: &str) -> String {
    lab(&["exec", host, "sh", "-c", script])
}

/// Starts a script as root on a host's console, without waiting for it.
pub fn begin(host: &str, script: &str) -> Child {
    let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/lab"));
    command.args(["exec", host, "sh", "-c", script]).stdin(Stdio::null());
    command.stdout(Stdio::piped()).spawn().unwrap()
}

/// True if the script succeeds on the host.
pub fn succeeds_on(host: &str, script: &str) -> bool {
    try_lab(&["exec", host, "sh", "-c", script]).status.success()
}

/// Makes every failure print the latest kubelet, etcd and journal logs of each host. With
/// `LAB_KEEP`, the first failure exits and preserves the hosts and the working directory.
pub fn explain_failures(dir: &Path) {
    let dir = dir.to_owned();
    std::panic::set_hook(Box::new(move |panic| {
        eprintln!("{panic}\n{}", String::from_utf8_lossy(&try_lab(&["logs"]).stdout));
        if std::env::var("LAB_KEEP").is_ok_and(|keep| !keep.is_empty()) {
            eprintln!("The configuration and the state are in {}.", dir.display());
            std::process::exit(101);
        }
    }));
}

/// Resets the first three hosts.
pub fn reset() {
    lab(&["reset", "h1", "h2", "h3"]);
}

/// Power-cycles these hosts at the same time.
pub fn power_cycle(hosts: &[&str]) {
    for command in ["off", "boot"] {
        hosts.iter().for_each(|host| drop(lab(&[command, host])));
    }
    lab(&[&["ready"], hosts].concat());
}

/// A command on the operator's side of the lab's network.
pub fn operator(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", env("LAB_NETNS"))).arg(program);
    command
}

/// Returns the path of the operator's `etcdctl`.
pub fn etcdctl() -> PathBuf {
    Path::new(&env("LAB_ETCD")).join("3.5.16/etcdctl")
}

/// Returns true if a table row is selected. By default the quick rows are. `QUORATE_LAB_ROWS`
/// selects the rows whose names contain its value, or every row if it is `all`.
pub fn is_wanted(row: &str, quick: bool) -> bool {
    let is_selected = is_selected(row, quick);
    // tests/run-lab reports a test that selects none of its rows as "not selected".
    println!("{}: {row}", if is_selected { "ROW SELECTED" } else { "ROW NOT SELECTED" });
    is_selected
}

/// Returns true if `QUORATE_LAB_ROWS` selects a slow, optional step of a test that runs anyway.
pub fn is_step_selected(step: &str) -> bool {
    let is_selected = is_selected(step, false);
    if !is_selected {
        println!("STEP NOT SELECTED: {step}");
    }
    is_selected
}

fn is_selected(row: &str, by_default: bool) -> bool {
    match std::env::var("QUORATE_LAB_ROWS") {
        Ok(part) => part == "all" || row.contains(&part),
        Err(_) => by_default,
    }
}

/// Makes tests/run-lab report the test as skipped because a prerequisite is missing.
///
/// # Panics
/// Panics under `QUORATE_LAB=require`.
pub fn skip(reason: &str) {
    let is_required = std::env::var("QUORATE_LAB").is_ok_and(|mode| mode == "require");
    assert!(!is_required, "QUORATE_LAB=require does not allow skipping this test: {reason}");
    println!("SKIPPED: {reason}");
}

/// Returns the cached `etcd_mirror` that has the lab's builds of etcd 3.5 and later.
pub fn mirror() -> &'static str {
    static MIRROR: LazyLock<String> = LazyLock::new(|| {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/mirror");
        let output = Command::new(script).stderr(Stdio::inherit()).output().unwrap();
        assert!(output.status.success(), "tests/lab/mirror failed");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    });
    &MIRROR
}

/// Returns the cached `kubernetes_mirror` that has this release.
pub fn kubernetes_mirror(version: &str) -> String {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/downloads");
    let output = Command::new(script).args(["binaries", version]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Lists the paths that a cluster uses on a host, except etcd's periodic Raft snapshots.
pub fn files(host: &str) -> Vec<String> {
    const PLACES: &str = "/etc/kubernetes /var/lib/etcd /etc/systemd/system \
                          /var/lib/kubelet/etcd-service-manager.yaml";
    let found = on(host, &format!("find {PLACES} ! -name '*.snap' 2>/dev/null; true"));
    let mut found: Vec<String> = found.lines().map(str::to_owned).collect();
    found.sort();
    found
}

/// Returns the flag that lets `restore` bump the revision on hosts with etcd 3.4.
pub fn etcdutl_flag() -> String {
    format!("-etcdutl={}/3.5.16/etcdutl", env("LAB_ETCD"))
}
