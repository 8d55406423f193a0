//! The job of a pull request plans a configuration that nobody has reviewed. strace shows what such
//! a configuration can make `plan -offline` do.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use super::http::Gitlab;
use super::{IDENTITY, Machine, SIGNING_KEY, text};

const PLAN: &str = "plan -offline -input=false -out=out/plan";
const SECRET: &str = "text outside the repository";

/// A cluster with a release. Its mirror has a grant, but an offline plan must not contact it.
const RELEASE: &str = r#"
    module "etcd" {
      source       = "builtin:etcd-systemd"
      members      = { a = "10.0.0.6" }
      etcd_version = "3.6.17"
      etcd_mirror  = "http://127.0.0.1:9"
      snapshots    = { s3 = { bucket = "backups", prefix = "etcd", endpoint = "http://127.0.0.1:9", recipients = ["age1vsgldk2snl6hwcxqfwuaf6l4vyt87wzt89ntu73smc04ztm0nf0s0k37te"] } }
    }"#;

/// Hostile configurations, each with the exit status of its plan. `OUTSIDE` is a directory.
const CONFIGURATIONS: [(&str, i32); 11] = [
    ("data \"host\" \"a\" {\naddress = \"127.0.0.2\"\nconfig_file = \"ssh_config\"\n}\nUPLOAD", 0),
    ("data \"host\" \"a\" { transport = \"local\" }\nUPLOAD", 0),
    ("data \"host\" \"a\" { root = \"OUTSIDE\" }\nUPLOAD", 0),
    ("data \"host\" \"a\" { transport = \"local\" }\nUPLOAD\nIMPORT", 3),
    (RELEASE, 0),
    (
        "data \"etcd_release\" \"a\" {\nversion = \"3.6.17\"\narch = \"amd64\"\nmirror = \"OUTSIDE\"\n}",
        1,
    ),
    ("data \"etcd_release\" \"a\" {\nversion = \"3.7.4\"\narch = \"amd64\"\n}", 1),
    ("output \"a\" { value = file(\"OUTSIDE/secret\") }", 1),
    ("output \"a\" { value = file(\"/proc/self/environ\") }", 1),
    ("module \"a\" { source = \"../../../../../../../..OUTSIDE\" }", 1),
    ("quorate {\nseal { identity = \"OUTSIDE/secret\" }\n}", 3),
];

const UPLOAD: &str = r#"
    resource "host_file" "a" {
      host   = data.host.a
      path   = "/secret"
      source = "OUTSIDE/secret"
      sha256 = sha256("")
    }"#;
const IMPORT: &str = "import {\nto = host_file.a\nid = \"/secret\"\n}";

/// The files that Quorate reads without being told to. A checkout can make each of them a link.
const IMPLICIT_FILES: [&str; 7] = [
    "more.hcl",
    "quorate.vars.hcl",
    "quorate.lock",
    "quorate.journal",
    "quorate.backup",
    SIGNING_KEY,
    ".quorate/backend.json",
];

/// What a command did, according to its system calls.
#[derive(Debug, Default, PartialEq)]
struct Effects {
    /// The calls that started a process.
    processes: Vec<String>,
    /// The files outside the repository that were opened.
    outside_files: BTreeSet<String>,
    /// The calls that changed the file system outside the directory `out`.
    writes: Vec<String>,
    /// The calls that connected or sent to anything but the backend.
    connections: Vec<String>,
}

impl Effects {
    fn of(trace: &str, repository: &Path, backend_port: u16) -> Effects {
        const WRITES: [&str; 8] =
            ["O_WRONLY", "O_RDWR", "O_CREAT", "mkdir", "rename", "link", "chmod", "truncate"];
        let backend = format!("htons({backend_port}), sin_addr=inet_addr(\"127.0.0.1\")");
        let mut effects = Effects::default();
        // The first call executes Quorate itself.
        for line in trace.lines().skip(1) {
            let call = line.trim_start_matches(|c: char| c.is_ascii_digit() || c == ' ');
            let (name, arguments) = call.split_once('(').unwrap_or_default();
            let is_process = name.starts_with("clone") && !arguments.contains("CLONE_THREAD");
            if is_process || name.starts_with("exec") || name.ends_with("fork") {
                effects.processes.push(call.to_owned());
            }
            if arguments.contains("sa_family=") && !arguments.contains(&backend) {
                let is_outgoing = name == "connect" || name.starts_with("send");
                effects.connections.extend(is_outgoing.then(|| call.to_owned()));
            }
            let flags = if name.starts_with("open") { arguments } else { name };
            let is_write = WRITES.iter().any(|word| flags.contains(word));
            if is_write && !name.starts_with("readlink") && !arguments.contains("out/") {
                effects.writes.push(call.to_owned());
            }
            // With -y, a descriptor is followed by its real path: `= 3</etc/hosts>`.
            if name.starts_with("open")
                && let Some((_, result)) = arguments.rsplit_once(") = ")
                && let Some((_, path)) = result.trim_end_matches('>').split_once('<')
                && !Path::new(path).starts_with(repository)
            {
                effects.outside_files.insert(path.replace(|c: char| c.is_ascii_digit(), ""));
            }
        }
        effects
    }
}

/// Returns true for the files from which the standard library learns how many CPUs it may use.
fn counts_cpus(path: &str) -> bool {
    path.starts_with("/sys/fs/cgroup/") || ["/proc//cgroup", "/proc//mountinfo"].contains(&path)
}

/// The runner of a pull request: a backend with a state, and files that are not in the repository.
struct Runner {
    gitlab: Gitlab,
    outside: tempfile::TempDir,
}

impl Runner {
    fn new() -> Runner {
        let gitlab = Gitlab::start();
        let operator = gitlab.machine(1);
        operator.succeeds("init");
        operator.succeeds("apply -auto-approve");
        let outside = tempfile::tempdir().unwrap();
        fs::write(outside.path().join("secret"), SECRET).unwrap();
        fs::write(outside.path().join("main.hcl"), SECRET).unwrap();
        fs::create_dir_all(outside.path().join(IDENTITY).parent().unwrap()).unwrap();
        fs::copy(operator.file(IDENTITY), outside.path().join(IDENTITY)).unwrap();
        Runner { gitlab, outside }
    }

    /// Returns a fresh checkout with additional blocks, in which `init` has not run.
    fn checkout(&self, hcl: &str) -> Machine {
        let checkout = self.gitlab.machine(1);
        fs::remove_file(checkout.file(IDENTITY)).unwrap();
        fs::create_dir(checkout.file("out")).unwrap();
        let hcl = hcl.replace("UPLOAD", UPLOAD).replace("IMPORT", IMPORT);
        let hcl = hcl.replace("OUTSIDE", self.outside.path().to_str().unwrap());
        fs::write(checkout.file("hostile.hcl"), hcl).unwrap();
        fs::write(checkout.file("ssh_config"), "Match exec \"touch marker\"\n").unwrap();
        let lock = format!("{}  etcd-v3.6.17-linux-amd64.tar.gz\n", "0".repeat(64));
        fs::write(checkout.file("quorate.lock"), lock).unwrap();
        checkout
    }

    /// Runs a command confined, as the template does. Returns its status, output and effects.
    fn trace(&self, checkout: &Machine, line: &str) -> (i32, String, Effects) {
        let repository = checkout.dir.path().canonicalize().unwrap();
        let state = format!("backend=http://127.0.0.1:{}/state", self.gitlab.port());
        let trace = tempfile::NamedTempFile::new().unwrap();
        let mut command = Command::new("strace");
        // With `status`, a call is printed once it has returned, and so is never split in two
        // lines.
        command.args(["-f", "-qq", "-y", "-e", "status=successful,failed", "-e", "signal=none"]);
        command.args(["-e", "trace=%process,%file,%network", "-o"]).arg(trace.path());
        command.arg(env!("CARGO_BIN_EXE_quorate")).args(line.split_whitespace());
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", self.outside.path());
        command.envs(checkout.environment.iter().map(|(name, value)| (name, value)));
        command.env("QUORATE_CONFINE", &repository);
        // An offline plan must not use these settings even if it has their grants.
        let grants = format!(
            "{state},{state}/lock,etcd_mirror=http://127.0.0.1:9,config_file=ssh_config,\
             bucket=http://127.0.0.1:9/backups/etcd,transport=local,root_dir=hosts,root_dir={}",
            self.outside.path().parent().unwrap().display()
        );
        command.env("QUORATE_ALLOW", grants);
        let output = command.current_dir(&repository).output().unwrap();
        let trace = fs::read_to_string(trace.path()).unwrap();
        let effects = Effects::of(&trace, &repository, self.gitlab.port());
        (output.status.code().unwrap(), text(&output), effects)
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn hostile_configuration_reaches_only_its_repository_and_the_backend() {
    let runner = Runner::new();
    let stored = runner.gitlab.stored("state");
    let (status, printed, harmless) = runner.trace(&runner.checkout(""), PLAN);
    assert!(status == 0 && printed.contains("No changes"), "{printed}");
    // Every run opens its libraries, the system's CA certificates and a few files of the kernel.
    let system_files = harmless.outside_files.clone();
    let is_system_file = |path: &String| {
        let directories = ["/usr/", "/lib", "/etc/", "/proc/", "/sys/", "/dev/"];
        // A compiler that is not the distribution's keeps its library in its own directory.
        directories.iter().any(|dir| path.starts_with(dir)) || path.contains("/libgcc_s.so")
    };
    assert!(system_files.iter().all(is_system_file), "{system_files:#?}");
    assert!(!system_files.iter().any(|path| path.contains("identity")), "{system_files:#?}");

    let assert_harmless = |checkout: &Machine, case: &str| {
        let (status, printed, mut effects) = runner.trace(checkout, PLAN);
        effects.outside_files.retain(|path| !system_files.contains(path) && !counts_cpus(path));
        assert_eq!(effects, Effects::default(), "{case}\n{printed}");
        assert!(!printed.contains(SECRET), "{case}\n{printed}");
        (status, printed)
    };
    assert_harmless(&runner.checkout(""), "no hostile block");
    for (hcl, expected) in CONFIGURATIONS {
        let (status, printed) = assert_harmless(&runner.checkout(hcl), hcl);
        assert_eq!(status, expected, "{hcl}\n{printed}");
    }
    for name in IMPLICIT_FILES {
        let checkout = runner.checkout(RELEASE);
        let link = checkout.file(name);
        fs::create_dir_all(link.parent().unwrap()).unwrap();
        fs::remove_file(&link).ok();
        symlink(runner.outside.path().join("secret"), link).unwrap();
        let (status, printed) = assert_harmless(&checkout, name);
        assert!(status != 0 && printed.contains("QUORATE_CONFINE"), "{name}\n{printed}");
    }
    for (from, to) in [
        (format!(":{}/state\"", runner.gitlab.port()), ":9/state\"".to_owned()),
        ("lock_method ".to_owned(), "client_certificate_pem = \"/etc/passwd\"\n#".to_owned()),
    ] {
        let checkout = runner.checkout("");
        let main = fs::read_to_string(checkout.file("main.hcl")).unwrap();
        fs::write(checkout.file("main.hcl"), main.replacen(&from, &to, 1)).unwrap();
        let (status, printed) = assert_harmless(&checkout, &to);
        assert!(status == 1 && printed.contains("Untrusted setting"), "{printed}");
    }
    assert_eq!(runner.gitlab.stored("state"), stored);

    // The trace does show such effects, when a real plan has them.
    let checkout = runner.checkout("data \"host\" \"a\" {\naddress = \"127.0.0.1\"\nport = 9\n}");
    let (_, _, init) = runner.trace(&checkout, "init -input=false");
    assert!(!init.writes.is_empty(), "{init:#?}");
    let (_, _, plan) = runner.trace(&checkout, "plan");
    assert!(!plan.processes.is_empty() && !plan.connections.is_empty(), "{plan:#?}");
    assert!(!plan.outside_files.is_subset(&system_files), "{plan:#?}");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn offline_plan_ignores_the_lock_and_trusts_only_a_signed_state() {
    let gitlab = Gitlab::start();
    let operator = gitlab.machine(1);
    operator.succeeds("init");
    operator.succeeds("apply -auto-approve");
    let status = |machine: &Machine| machine.run("plan -offline -detailed-exitcode").status.code();

    let mut pull_request = gitlab.machine(2);
    gitlab.lock_as_another_run();
    assert_eq!(status(&pull_request), Some(2));

    let signed = gitlab.stored("state");
    gitlab.store(&signed.replace("terraform_data.x[0]", "terraform_data.x[1]"));
    assert_eq!(status(&pull_request), Some(1));
    assert!(pull_request.fails("plan -offline").contains("Cannot verify the state"));

    // A pull request from a fork has no credential.
    gitlab.store(&signed);
    pull_request.environment.retain(|(name, _)| *name != "QUORATE_HTTP_PASSWORD");
    assert_eq!(status(&pull_request), Some(3));
}
