//! `quorate etcdctl`, and real clients with certificates from `quorate cert issue`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Output, Stdio};

use crate::cluster::combined_output;
use crate::guides::{APPLY, PLAN};
use crate::lab;
use crate::workspace::{RELEASE_DIR, Workspace, signal};

fn etcdctl(workspace: &Workspace, args: &[&str], input: &[u8]) -> Output {
    let mut command = workspace.command(&[&["etcdctl"], args].concat());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap()
}

/// Asserts that input, output and exit status pass through unchanged, that an interrupt stops the
/// remote process, and that nothing stays on h1.
pub fn assert_etcdctl_is_transparent(workspace: &Workspace, members: usize) {
    let key = "a 'key' \"$(with)\"\nquotes";
    let value: Vec<u8> = (0..=255).cycle().take(1 << 20).collect();
    let put = etcdctl(workspace, &["put", key], &value);
    assert_eq!(combined_output(&put), "OK\n");
    let get = etcdctl(workspace, &["get", key, "--print-value-only"], b"");
    assert!(get.stdout == [&value[..], b"\n"].concat(), "{} bytes", get.stdout.len());

    for (flags, count) in [("--debug=false", members), ("--endpoints=https://10.77.0.11:2379", 1)] {
        let run = workspace.run(&["etcdctl", flags, "endpoint", "status", "-wjson"]).expect_exit(0);
        assert_eq!(run.out.matches("\"Endpoint\"").count(), count, "{}", run.out);
    }
    let run = workspace.run(&["etcdctl", "get"]).expect_exit(128);
    assert!(run.out.is_empty() && run.err.contains("needs one argument"), "{}", run.err);
    let run = workspace.run(&["etcdctl", "lock", "a", "touch", "/marker"]);
    assert!(run.code != Some(0) && !lab::succeeds_on("h1", "test -e /marker"), "{}", run.err);

    let mut holder = workspace.spawn(&["etcdctl", "lock", "a"]);
    let mut output = BufReader::new(holder.stdout.take().unwrap());
    assert!(output.read_line(&mut String::new()).unwrap() > 0, "the lock was not acquired");
    signal("-TERM", holder.id());
    assert_eq!(holder.wait().unwrap().code(), Some(4));
    let is_locked = || !etcdctl(workspace, &["get", "--prefix", "a/"], b"").stdout.is_empty();
    assert!((0..100).any(|_| !is_locked()), "etcdctl still holds the lock");
    let leftovers = "ls /run; cat /proc/mounts; ctr -n k8s.io snapshots ls";
    assert_eq!(lab::on("h1", &format!("({leftovers}) | grep quorate-etcdctl; true")), "");
}

/// Returns true if a port of h1 answers a client with the certificate in the directory `app`.
fn accepts_client(workspace: &Workspace, url: &str) -> bool {
    let request = "import ssl, sys, urllib.request
tls = ssl.create_default_context(cafile='app/ca.crt')
tls.load_cert_chain('app/tls.crt', 'app/tls.key')
urllib.request.urlopen(sys.argv[1], context=tls)";
    let mut python = lab::operator("python3");
    python.args(["-c", request, url]).env("no_proxy", "*").current_dir(workspace.work());
    python.output().unwrap().status.success()
}

#[test]
#[ignore = "needs the lab"]
fn etcdctl_and_issued_certificate_work_behind_a_bastion() {
    lab::reset();
    let workspace = Workspace::new().single_member();
    let direct = lab::env("LAB_SSH_CONFIG");
    let settings =
        format!("Host 10.77.0.11\n  ProxyJump h2\n{}", fs::read_to_string(&direct).unwrap());
    fs::write(workspace.work().join("ssh_config"), settings).unwrap();
    workspace.edit(&direct, "ssh_config");
    workspace.edit("var.user", "\"ops\"");
    workspace.run(&APPLY).expect_exit(0);
    lab::on("h1", "journalctl -u ssh | grep -q 'Accepted publickey for ops from 10.77.0.12'");
    assert_etcdctl_is_transparent(&workspace, 1);
    lab::on("h1", "journalctl -t quorate | grep '@.* runs .quorate etcdctl put.$'");

    workspace.run(&["etcdctl", "snapshot", "save", "etcd.db"]).expect_exit(0);
    assert!(workspace.work().join("etcd.db").metadata().unwrap().len() > 1 << 20);
    lab::on("h1", "journalctl -t quorate _UID=0 | grep '@.* runs .quorate snapshot save.$'");
    let history = workspace.run(&["history"]).expect_exit(0).out;
    assert!(history.ends_with("etcdctl snapshot save etcd.db\n"), "{history}");

    workspace.run(&["cert", "issue", "app"]).expect_exit(0);
    assert!(accepts_client(&workspace, "https://10.77.0.11:2379/version"));
    assert!(!accepts_client(&workspace, "https://10.77.0.11:2380/version"));
    workspace.run(&PLAN).expect_exit(0);

    for (attack, repair) in [("chown etcd", "chown root"), ("chmod g+w", "chmod g-w")] {
        for path in [&format!("{RELEASE_DIR}/etcdctl"), "/opt"] {
            lab::on("h1", &format!("{attack} {path}"));
            let run = workspace.run(&["etcdctl", "version"]).expect_exit(3);
            assert!(run.err.contains("other than root can replace"), "{}", run.err);
            lab::on("h1", &format!("{repair} {path}"));
        }
    }

    workspace.shell(r"sed -i 's,/member.key,/\\u001b[2J,' quorate.state.json");
    let err = workspace.run(&["etcdctl", "get", "a"]).err;
    assert!(err.contains("?[2J") && !err.contains('\x1b'), "{err:?}");
}
