//! Attacks by a local user, by etcd's own user, and by an application with a client certificate.

use crate::lab;
use crate::workspace::{RELEASE_DIR, VERSION, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const RESTORE: [&str; 2] = ["restore", "-confirm=module.etcd"];
const AS_LOCAL_USER: &str = "setpriv --reuid=65534 --regid=65534 --clear-groups";
const AS_ETCD: &str = "setpriv --reuid=etcd --regid=etcd --clear-groups";
const MEMBER: &str = "cert=/etc/etcd/member.crt,key=/etc/etcd/member.key";
/// An application's certificate, with names that let it pass etcd's check of the source address.
const APPLICATION: &str = r#"resource "pki_certificate" "app" {
  host        = data.host.member["infra0"]
  ca          = module.etcd.ca
  profile     = "custom"
  common_name = "app"
  sans        = ["localhost", "10.77.0.11"]
  cert_path   = "/srv/app.crt"
  key_path    = "/srv/app.key"
}
"#;

/// Configures systemd members on the first hosts, with additional module inputs.
fn systemd_cluster(members: usize, inputs: &str) -> Workspace {
    lab::reset();
    let workspace = Workspace::new();
    workspace.with_inputs(inputs);
    for (_, name, address) in &lab::HOSTS[members..] {
        workspace.edit(&format!(", {name} = {address:?}"), "");
    }
    workspace
}

fn save_snapshot(workspace: &Workspace) -> String {
    let path = workspace.path().join("snapshot.db").display().to_string();
    workspace.run(&["snapshot", "save", &path]).expect_exit(0);
    path
}

/// Returns true if a socat address on h1 answers an HTTP request for `path` with status 200.
fn serves(address: &str, path: &str) -> bool {
    let request = format!("(printf 'GET {path} HTTP/1.0\\r\\n\\r\\n'; sleep 0.3)");
    lab::succeeds_on("h1", &format!("{request} | socat -t 5 - {address} | grep -q '200 OK'"))
}

/// Kills a command while its temporary etcd runs on h1, and attacks every socket of that process.
fn assert_temporary_etcd_is_private(workspace: &Workspace, args: &[&str], unit: &str) {
    lab::lab(&["lat", "h1", "100"]);
    // Suspend etcd at once, so that the command cannot finish with it before it is killed.
    let signal = format!("systemctl kill {unit} --signal");
    let suspend = format!("until [ -d /run/{unit} ]; do sleep 0.02; done; {signal} STOP");
    let mut started = lab::begin("h1", &suspend);
    let started = std::cell::RefCell::new(&mut started);
    let is_running = |_, _| started.borrow_mut().try_wait().unwrap().is_some();
    assert!(workspace.kill_when(args, is_running).killed);
    lab::lab(&["lat", "h1", "0"]);
    lab::on("h1", &format!("{signal} CONT"));

    let own = format!("grep pid=$(systemctl show --value -p MainPID {unit}),");
    let wait = format!("until ss -Hltnp | {own}; do sleep 0.1; done >/dev/null; sleep 1");
    lab::on("h1", &format!("timeout 30 sh -c '{wait}'"));
    for line in lab::on("h1", &format!("ss -Hltnp | {own}")).lines() {
        let address = line.split_whitespace().nth(3).unwrap();
        let tls = format!("OPENSSL:{address},verify=0");
        let key_pair = format!("/run/{unit}.tls/client.pem");
        assert!(serves(&format!("{tls},cert={key_pair}"), "/metrics"), "{line}");
        lab::on("h1", &format!("! {AS_ETCD} test -r {key_pair}"));
        // No certificate of the cluster is accepted, so neither is one that has been revoked.
        for address in [format!("{tls},{MEMBER}"), tls, format!("TCP:{address}")] {
            assert!(!serves(&address, "/metrics") && !serves(&address, "/version"), "{line}");
        }
    }
    for line in lab::on("h1", &format!("ss -Hlxp | {own}")).lines() {
        let socket = format!("/run/{unit}/{}", line.split_whitespace().nth(4).unwrap());
        lab::on("h1", &format!("test -S {socket} && ! {AS_LOCAL_USER} test -e {socket}"));
    }
}

/// Replaces the restore directory with a link to /victim as soon as the file `$ARGV[0]` is in it.
const SWAP: &str = "chdir q(/var/lib/etcd); $dir = q(quorate-restore); alarm 60; \
                    select undef, undef, undef, 0.001 until grep -e, glob qq($dir/$ARGV[0]); \
                    rename $dir, qq(old$$); symlink q(/victim), $dir";

#[test]
#[ignore = "needs the lab"]
fn service_user_cannot_become_root() {
    let workspace = systemd_cluster(1, "");
    lab::on(
        "h1",
        &format!(
            "useradd --system etcd && install -d -o etcd -g etcd /var/lib/etcd
             mkdir -p /victim/data/member && echo precious | tee /victim/file >/victim/token
             printf '#!/bin/sh\\ntouch /victim/executed\\n' >/victim/etcdutl
             chmod 755 /victim/etcdutl && chmod 600 /victim/file
             for name in .syncs.quorate link; do {AS_ETCD} ln -s /victim/file /var/lib/etcd/$name; done"
        ),
    );
    let victim = || lab::on("h1", "find /victim -printf '%p %u %m %s\\n' | sort");
    let before = victim();
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(victim(), before, "bootstrap");

    let (snapshot, etcdutl) =
        (save_snapshot(&workspace), format!("-etcdutl={}/{VERSION}/etcdutl", lab::env("LAB_ETCD")));
    let restore = [&RESTORE[..], &[&snapshot, &etcdutl]].concat();
    for file in [".", "partial", "[0-9]*"] {
        let attacker = lab::begin("h1", &format!("{AS_ETCD} perl -e '{SWAP}' '{file}'"));
        workspace.run(&restore);
        assert!(attacker.wait_with_output().unwrap().status.success(), "{file} never appeared");
        assert_eq!(victim(), before, "restore, attacked at {file}");
        lab::on("h1", "rm -f /var/lib/etcd/quorate-restore");
    }
    workspace.run(&restore).expect_exit(0);

    workspace.with_inputs("user = \"ops\"");
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(victim(), before, "change of user");
}

#[test]
#[ignore = "needs the lab"]
fn root_trusts_no_binary_or_link_that_another_user_controls() {
    let inputs = "user = \"root\"\nextra_args = { wal-dir = \"/srv/wal/etcd\" }";
    let workspace = systemd_cluster(1, inputs);
    workspace.run(&APPLY).expect_exit(0);
    let snapshot = save_snapshot(&workspace);
    let refused = |args: &[&str]| {
        let run = workspace.run(args).expect_exit(3);
        assert!(run.err.contains("Inspect the path with `namei -l`"), "{}", run.err);
        assert!(!format!("{}{}", run.out, run.err).contains("precious"));
    };
    let victim = || lab::on("h1", "find /victim -printf '%p %u %m %s\\n' | sort");
    lab::on("h1", "mkdir /victim && echo precious >/victim/file && install -d -o daemon /srv/own");
    // Without this cluster's log behind the planted links, the plan would change nothing.
    lab::on("h1", "cd /srv/wal/etcd; for wal in *.wal; do head -c 4096 $wal >/victim/$wal; done");
    lab::on("h1", "touch /victim/.new.quorate");
    let before = victim();

    // Both ends of the link belong to root, but the link in between does not.
    let plant =
        "printf '#!/bin/sh\\ntouch /victim/executed\\n' >/srv/planted; chmod +x /srv/planted
        ln -s /srv/planted /srv/own/hop
        for name in etcd etcdctl; do mv $name $name.real; ln -s /srv/own/hop $name; done";
    let link = "for name in etcd etcdctl; do ln -sf $name.real $name; done";
    lab::on("h1", &format!("cd {RELEASE_DIR}; {plant}"));
    refused(&["snapshot", "verify", &snapshot]);
    workspace.run(&["etcdctl", "version"]).expect_exit(3);
    workspace.run(&["plan"]);
    // A restore would repair the mode of the release directory, but not that of its parent.
    lab::on("h1", &format!("cd {RELEASE_DIR}; {link}; chmod g+w /opt"));
    refused(&[&RESTORE[..], &[&snapshot]].concat());
    assert_eq!(victim(), before, "binaries");
    lab::on("h1", "chmod g-w /opt");

    // A certificate and a binary may be links that only root controls.
    lab::on("h1", "cd /etc/etcd; mv ca.crt /srv; ln -s ../../srv/ca.crt; chown -h daemon ca.crt");
    workspace.run(&["snapshot", "verify", &snapshot]).expect_exit(0);
    lab::on("h1", "cd /etc/etcd; chown daemon .; ln -sf /victim/file ca.crt");
    refused(&["plan"]);

    lab::on("h1", "cd /etc/etcd; mv /srv/ca.crt .; ln -s /victim/file .member.key.previous");
    let replace = "-replace=module.etcd.pki_certificate.member[\"infra0\"]";
    let run = workspace.run(&[&APPLY[..], &[replace]].concat()).expect_exit(0);
    assert!(run.out.contains(".member.key.previous"), "{}", run.out);
    assert_eq!(victim(), before, "key backup");

    lab::on("h1", "ln -s /victim /srv/own/pki");
    let file = "host = data.host.member[\"infra0\"]\npath = \"/proc/self/root/srv/own/pki/new\"";
    workspace.add(&format!("resource \"host_file\" \"x\" {{\n{file}\ncontent = \"\"\n}}\n"));
    refused(&[&APPLY[..], &["-target=host_file.x"]].concat());
    assert_eq!(victim(), before, "path through /proc");
    lab::on("h1", "ln -s /victim /srv/own/.new.quorate.d");
    let file = file.replace("/proc/self/root/srv/own/pki", "/srv/own");
    workspace.add(&format!("resource \"host_file\" \"x\" {{\n{file}\ncontent = \"\"\n}}\n"));
    workspace.run(&[&APPLY[..], &["-target=host_file.x"]].concat()).expect_exit(3);
    assert_eq!(victim(), before, "staging directory");
    workspace.add("");

    lab::on("h1", "cd /srv/wal; chown daemon .; mv etcd old; ln -s /victim etcd");
    workspace.edit("user = \"root\"\n", "");
    refused(&APPLY);
    assert_eq!(victim(), before, "change of user");

    // In another mount namespace, the victim has the path of the WAL directory.
    let plant = "unshare -m sh -c 'mount -t tmpfs none /srv/wal && mkdir /srv/wal/etcd &&
            mount --bind /victim /srv/wal/etcd && exec sleep 600' >/dev/null 2>&1 </dev/null &
        ln -sfn /proc/$!/root/srv/wal/etcd /srv/wal/etcd
        timeout 30 sh -c \"until grep -q wal/etcd /proc/$!/mountinfo; do sleep 0.1; done\"";
    lab::on("h1", plant);
    refused(&APPLY);
    assert_eq!(victim(), before, "mount namespace");
}

/// Asserts that h1 accepts the application's certificate on the client port only.
fn assert_peer_port_is_restricted(peer: &str) {
    let at = |port: u16, files: &str| format!("OPENSSL:10.77.0.11:{port},verify=0,{files}");
    let application = "cert=/srv/app.crt,key=/srv/app.key";
    assert!(serves(&at(2379, application), "/version") && serves(&at(2380, peer), "/members"));
    assert!(!serves(&at(2380, application), "/members"));
}

fn assert_exposure_is_low() {
    let report = lab::on("h1", "systemd-analyze security --no-pager etcd.service");
    let (_, score) = report.rsplit_once("etcd.service: ").unwrap();
    let score: f32 = score.split_whitespace().next().unwrap().parse().unwrap();
    println!("systemd-analyze security: {score}");
    assert!(score <= 3.0, "{report}");
}

#[test]
#[ignore = "needs the lab"]
fn new_member_is_sandboxed_and_rejects_applications_as_peers() {
    let inputs = r#"metrics_urls = ["http://127.0.0.1:381"]
        extra_args = { wal-dir = "/srv/wal/etcd", log-outputs = "stderr,/var/log/etcd/etcd.log" }"#;
    let workspace = systemd_cluster(1, inputs);
    workspace.add(APPLICATION);
    lab::on("h1", "mkdir /home/data && ln -s /home/data /var/lib/etcd");
    // Apply waits until the member is healthy, which it reports on the privileged port.
    let assert_runs_as = |user: &str| {
        workspace.run(&APPLY).expect_exit(0);
        let owner =
            lab::on("h1", "stat -c %U /proc/$(systemctl show --value -p MainPID etcd)/fd/..");
        assert_eq!(owner.trim(), user);
        lab::on("h1", "ls /home/data/member/snap/db /srv/wal/etcd/*.wal /var/log/etcd/etcd.log");
        assert_exposure_is_low();
    };
    assert_runs_as("etcd");
    assert_peer_port_is_restricted(MEMBER);
    workspace.with_inputs("user = \"root\"");
    assert_runs_as("root");
    // Existing clusters make this change when they get the new default.
    workspace.edit("user = \"root\"\n", "");
    assert_runs_as("etcd");
}

#[test]
#[ignore = "needs the lab"]
fn process_names_cannot_make_a_host_unmanageable() {
    let workspace = systemd_cluster(1, "");
    let listen = "open F, q(>/proc/self/comm); print F pack q(H*), $ARGV[0]; close F; \
                  socket S, 2, 1, 0; listen S, 1; sleep 60";
    lab::on("h1", "mkdir /tmp/a && mkfifo /tmp/a/cgroup");
    for name in [&b"\nlate x\n"[..], b"\xff", b"pid=../tmp/a,"] {
        let hex: String = name.iter().map(|byte| format!("{byte:02x}")).collect();
        lab::on(
            "h1",
            &format!("systemd-run --uid=65534 perl -e '{}' {hex}", listen.replace('$', "$$")),
        );
    }
    lab::on(
        "h1",
        "timeout 20 sh -c 'until [ $(ss -Hltnp | grep -acE \"late x|pid=../\") = 2 ]; do sleep 0.1; done'",
    );
    workspace.run(&["plan"]).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn local_user_cannot_forge_the_log_of_a_stopped_member() {
    let workspace = systemd_cluster(1, "");
    workspace.run(&APPLY).expect_exit(0);
    let id = lab::on("h1", "systemctl show --value -p InvocationID etcd; systemctl stop etcd");
    let status_after_logging = |as_user: &str| {
        // The ID of systemd's message that it could not execute a command.
        let kind = "MESSAGE_ID=641257651c1b4ec9a8624d7a40a9e1e7";
        let fields =
            format!("MESSAGE=panic: crc mismatch\\n{kind}\\nINVOCATION_ID={}\\n", id.trim());
        lab::on(
            "h1",
            &format!("printf '{fields}' | {as_user} logger --journald; journalctl --sync"),
        );
        let run = workspace.run(&["status"]);
        format!("{}{}", run.out, run.err)
    };
    let forged = status_after_logging(AS_LOCAL_USER);
    assert!(!forged.contains("crc mismatch"), "{forged}");
    // systemd reports a failed exec in this way, after it has changed to the unit's user.
    let genuine = status_after_logging(AS_ETCD);
    assert!(genuine.contains("crc mismatch"), "{genuine}");

    // The command that the response to a compromise compares with the history.
    let documented = "journalctl -t quorate _UID=0";
    assert!(include_str!("../../SECURITY.md").contains(documented));
    lab::on("h1", &format!("{AS_LOCAL_USER} logger -t quorate forged; journalctl --sync"));
    assert!(lab::on("h1", "journalctl -t quorate").contains("forged"));
    let runs = lab::on("h1", documented);
    assert!(runs.contains("quorate apply") && !runs.contains("forged"), "{runs}");
}

/// Stands in for code that a snapshot runs in `etcdutl`. Prints what it can do to the member.
const EXPLOIT: &str = r#"
    cat /etc/etcd/member.key >/dev/null && echo reads the key
    ls /var/lib/etcd/member >/dev/null && echo reads the data
    for process in $(grep -lx etcd /proc/[0-9]*/comm); do
        touch "${process%comm}root/var/lib/etcd/planted" && echo writes the data
    done
    echo finished"#;

#[test]
#[ignore = "needs the lab"]
fn snapshot_that_runs_code_in_its_verification_cannot_reach_the_member() {
    let workspace = systemd_cluster(1, "");
    workspace.run(&APPLY).expect_exit(0);
    let snapshot = save_snapshot(&workspace);
    lab::on(
        "h1",
        &format!(
            "umask 022; mkdir /run/systemd/system/quorate-snapshot.service.d
             printf '[Service]\nExecStartPre=/bin/sh /srv/exploit\n' \
                 >/run/systemd/system/quorate-snapshot.service.d/exploit.conf
             cat >/srv/exploit <<'END'\nexec 2>/dev/null{EXPLOIT}\nEND"
        ),
    );
    let unconfined = lab::on("h1", &format!("{AS_ETCD} sh /srv/exploit"));
    assert!(unconfined.starts_with("reads the key\nreads the data\n"), "{unconfined}");
    workspace.run(&["snapshot", "verify", &snapshot]).expect_exit(0);
    let log = "journalctl --sync; journalctl -o cat -u quorate-snapshot.service";
    let achieved = lab::on("h1", &format!("{log} | grep -E '^(reads|writes|finished)'"));
    assert_eq!(achieved, "finished\n");
    assert_eq!(lab::on("h1", "find /run /var/lib -maxdepth 2 -name 'quorate-snapshot*'"), "");
}

#[test]
#[ignore = "needs the lab"]
fn temporary_etcd_has_no_unauthenticated_listener() {
    let workspace = systemd_cluster(3, "");
    workspace.run(&APPLY).expect_exit(0);
    let snapshot = save_snapshot(&workspace);
    let verify = ["snapshot", "verify", &snapshot];
    assert_temporary_etcd_is_private(&workspace, &verify, "quorate-snapshot.service");
    let process = "cd /proc/$(systemctl show --value -p MainPID quorate-snapshot.service)";
    let sandbox = "echo $(grep -E 'CapBnd|NoNewPrivs' status)";
    let found = lab::on("h1", &format!("{process}; {sandbox}"));
    assert_eq!(found, "CapBnd: 0000000000000000 NoNewPrivs: 1\n");
    workspace.run(&verify).expect_exit(0);

    for host in ["h2", "h3"] {
        lab::on(host, "systemctl stop etcd && rm -r /var/lib/etcd/member");
    }
    let restore = [&RESTORE[..], &["-exclude-survivor=infra1,infra2"]].concat();
    assert_temporary_etcd_is_private(&workspace, &restore, "quorate-etcd.service");
    workspace.run(&restore).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn running_static_pods_are_restricted_on_request() {
    lab::reset();
    let workspace = Workspace::static_pods();
    workspace.add(APPLICATION);
    workspace.run(&APPLY).expect_exit(0);
    workspace.edit("kubernetes_version", "restrict_peers = true\nkubernetes_version");
    workspace.run(&APPLY).expect_exit(0);
    let peer = "/etc/kubernetes/pki/etcd/peer";
    assert_peer_port_is_restricted(&format!("cert={peer}.crt,key={peer}.key"));
    // A new member makes the cluster resource probe the peer ports.
    lab::lab(&["reset", "h4"]);
    workspace.edit("\"10.77.0.13\" }", "\"10.77.0.13\", infra3 = \"10.77.0.14\" }");
    workspace.run(&APPLY).expect_exit(0);
}
