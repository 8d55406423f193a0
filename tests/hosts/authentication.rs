//! Every command works after `etcdctl auth enable`, by certificate name or with a password.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_engine::world::Reply;
use quorate_simulator::unknown_user_denials;
use quorate_transport::Hosts;
use quorate_transport::connection::{Connection, Transport};

use crate::clients::assert_etcdctl_is_transparent;
use crate::cluster::{Client, combined_output};
use crate::guides::{APPLY, PLAN};
use crate::lab::{self, HOSTS};
use crate::workspace::{VERSION, Workspace};

/// The password of the etcd user root. Its middle part is searched for.
const PASSWORD: &str = r#"$( hunter2 '"\n"#;

/// How Quorate authenticates.
#[derive(Clone, Copy, Debug, PartialEq)]
enum By {
    Certificate,
    Password,
    /// Without `--client-cert-auth`, even status requests need a token. This is also how etcd 3.6.0
    /// to 3.6.11 treat a certificate without the role root.
    PasswordOnly,
}

/// The etcd release of members under systemd, or `None` for static pods. CI runs the first row.
const ROWS: [(Option<&str>, By); 5] = [
    (Some(VERSION), By::Certificate),
    (Some("3.4.23"), By::Password),
    (Some("3.5.36"), By::Certificate),
    (Some("3.7.4"), By::PasswordOnly),
    (None, By::Certificate),
];

/// A cluster with authentication, and a client for its user root.
struct AuthenticatedCluster {
    workspace: Workspace,
    client: Client,
    by: By,
}

impl AuthenticatedCluster {
    fn create(release: Option<&str>, by: By) -> AuthenticatedCluster {
        lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
        let workspace = release.map_or_else(Workspace::static_pods, Workspace::services);
        workspace.with_inputs("snapshots = {}");
        if by == By::PasswordOnly {
            let off = "extra_args = { client-cert-auth = \"false\" }\n  \
                       override_flags = [\"client-cert-auth\"]";
            workspace.with_inputs(off);
        }
        workspace.run(&APPLY).expect_exit(0);
        let cluster = AuthenticatedCluster { workspace, client: Client::new(), by };
        cluster.as_root(&["user", "add", &format!("root:{PASSWORD}")]);
        for command in ["user grant-role root root", "put before x", "auth enable"] {
            cluster.as_root(&Vec::from_iter(command.split(' ')));
        }
        cluster
    }

    fn as_root(&self, args: &[&str]) -> String {
        let login = ["--user=root", "--password", PASSWORD, "--command-timeout=30s"];
        let output = self.client.run(HOSTS[0].2, &[&login, args].concat());
        assert!(output.status.success(), "{args:?}: {}", combined_output(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs the `etcdctl` commands in a message.
    fn follow(&self, message: &str) {
        let commands = message.lines().filter_map(|line| line.split_once("etcdctl --user=root "));
        let commands: Vec<Vec<&str>> =
            commands.map(|(_, args)| args.split(' ').collect()).collect();
        assert!(!commands.is_empty(), "{message}");
        commands.iter().for_each(|args| drop(self.as_root(args)));
    }

    /// Checks the reports without permissions, then gives Quorate and the snapshot job access.
    fn grant_access(&mut self) {
        let workspace = &self.workspace;
        let plan = workspace.run(&PLAN).expect_exit(3).err;
        let status = workspace.run(&["status", "-detailed-exitcode"]);
        for report in [&plan, &status.err] {
            assert!(report.contains("Missing etcd permissions"), "{report}");
        }
        assert_ne!(status.code, Some(0));
        workspace.run(&["snapshot", "save", "etcd.db"]).expect_exit(3);
        match self.by {
            By::Certificate => return self.follow(&plan),
            By::Password => {}
            By::PasswordOnly => {
                let refused = workspace.run(&["restore", "-confirm=module.etcd"]).expect_exit(3);
                assert!(refused.errors().contains("Missing etcd permissions"), "{}", refused.err);
            }
        }
        self.workspace.set_env("QUORATE_ETCD_PASSWORD", "wrong");
        let wrong = self.workspace.run(&PLAN).expect_exit(3).err;
        assert!(wrong.contains("password of the etcd user root"), "{wrong}");
        self.workspace.set_env("QUORATE_ETCD_PASSWORD", PASSWORD);
        self.workspace.set_env("QUORATE_VAR_password", PASSWORD);
        self.workspace.set_env("QUORATE_LOG", "trace");
        self.workspace.set_env("QUORATE_LOG_PATH", "quorate.log");
        self.workspace.add("variable \"password\" {\n  sensitive = true\n}\n");
        let login = "snapshots = { user = \"root\" }\n  snapshot_password = var.password";
        self.workspace.edit("snapshots = {}", login);
    }

    /// Restarts all members, which moves the leader, and runs the commands that change no member.
    fn check_maintenance(&self) {
        let workspace = &self.workspace;
        let flag = "{ for name, _ in local.members : name => { snapshot-count = \"5000\" } }";
        workspace.with_inputs(&format!("member_extra_args = {flag}"));
        workspace.run(&APPLY).expect_exit(0);
        lab::on("h2", "systemctl start etcd-snapshot.service");
        let status = workspace.run(&["status", "-hashkv"]).expect_exit(0);
        assert!(!status.err.contains("Data not compared"), "{}", status.err);
        workspace.run(&["snapshot", "save", "etcd.db"]).expect_exit(0);
        // The hash of the restored keys needs the role root.
        let verified = workspace.run(&["snapshot", "verify", "latest"]).expect_exit(0);
        assert!(verified.out.contains("Proven"), "{}", verified.err);
        workspace.run(&["defrag", "-auto-approve"]).expect_exit(0);
        assert_eq!(workspace.run(&["etcdctl", "get", "before"]).out, "before\nx\n");
    }

    /// Replaces infra2 with a member on another host.
    fn check_replacement(&self, is_systemd: bool) {
        let workspace = &self.workspace;
        workspace.edit("infra2 = \"10.77.0.13\"", "infra3 = \"10.77.0.14\"");
        if is_systemd && self.by == By::Certificate {
            // The new member has its own certificate name, so its snapshot job is denied.
            workspace.run(&APPLY).expect_exit(3);
            self.follow(&workspace.run(&["plan"]).err);
        }
        workspace.run(&APPLY).expect_exit(0);
        let members = self.as_root(&["member", "list"]);
        assert!(members.contains("infra3") && !members.contains("infra2"), "{members}");
    }

    fn check_adoption(&self) {
        let mut adopter = Workspace::empty();
        if self.by != By::Certificate {
            adopter.set_env("QUORATE_ETCD_PASSWORD", PASSWORD);
        }
        adopter.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
        adopter.run(&APPLY).expect_exit(0);
        adopter.run(&PLAN).expect_exit(0);
    }

    /// Restores from a snapshot, and then from the only surviving member.
    fn check_restores(&self) {
        let workspace = &self.workspace;
        let restore = ["restore", "-confirm=module.etcd", &lab::etcdutl_flag()];
        // Only Debian's package lacks etcdutl.
        let is_packaged = lab::succeeds_on("h1", "test -e /usr/bin/etcd");
        let restore = &restore[..if is_packaged { 3 } else { 2 }];
        workspace.run(&["snapshot", "save", "new.db"]).expect_exit(0);
        self.as_root(&["put", "after", "x"]);
        workspace.run(&[restore, &["new.db"]].concat()).expect_exit(0);
        assert_eq!(self.as_root(&["get", "after", "c"]), "before\nx\n");
        self.as_root(&["put", "again", "x"]);
        lab::lab(&["reset", "h2", "h4"]);
        workspace.run(&[restore, &["-exclude-survivor=infra1,infra3"]].concat()).expect_exit(0);
        assert_eq!(self.as_root(&["get", "after", "c"]), "again\nx\nbefore\nx\n");
        workspace.run(&APPLY).expect_exit(0);
    }

    /// Checks the output, the working directory, the journal and the arguments of etcdctl.
    fn check_password_is_hidden(&self) {
        self.workspace.run(&["plan", "-out=saved.plan"]).expect_exit(0);
        let mut watcher = self.workspace.spawn(&["etcdctl", "watch", "a"]);
        let started = "for _ in $(seq 300); do pidof etcdctl && exit; sleep .1; done; false";
        lab::on("h1", started);
        let on_host =
            lab::on("h1", "cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\\0' ' '; journalctl");
        watcher.kill().and_then(|()| watcher.wait()).unwrap();
        for (place, text) in self.workspace.everything().into_iter().chain([("h1".into(), on_host)])
        {
            assert!(!text.contains("hunter2"), "the password is in {place}");
        }
    }
}

#[test]
#[ignore = "needs the lab"]
fn commands_work_with_authentication() {
    for (index, (release, by)) in ROWS.into_iter().enumerate() {
        let row = format!("authentication: {} by {by:?}", release.unwrap_or("static pods"));
        if !lab::is_wanted(&row, index == 0) {
            continue;
        }
        let mut cluster = AuthenticatedCluster::create(release, by);
        cluster.grant_access();
        cluster.check_maintenance();
        // These checks are slow, so they run once for each way to authenticate and each runner.
        if release != Some("3.5.36") && lab::is_step_selected(&format!("{row}, recovery")) {
            assert_etcdctl_is_transparent(&cluster.workspace, 3);
            cluster.check_replacement(release.is_some());
            cluster.check_adoption();
            cluster.check_restores();
        }
        if by != By::Certificate {
            cluster.check_password_is_hidden();
        }
        cluster.workspace.run(&PLAN).expect_exit(0);
    }
}

/// Starts etcd on loopback in the working directory, enables authentication, prints a line, and
/// stops etcd at the end of the input. `$1` is the directory of the binaries, and `$2` the URL.
const LOCAL_ETCD: &str = r#"
    new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    $new -subj /CN=ca -keyout ca.key -out ca.crt
    $new -subj /CN=nobody -keyout own.key -out own.crt -CA ca.crt -CAkey ca.key \
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false
    "$1/etcd" --listen-client-urls="$2" --advertise-client-urls="$2" --client-cert-auth \
        --listen-peer-urls=unix://peer:1 --cert-file=own.crt --key-file=own.key \
        --trusted-ca-file=ca.crt &
    trap 'kill $!; wait' EXIT
    for command in 'user add root:x' 'user grant-role root root' 'auth enable'; do
        "$1/etcdctl" --endpoints="$2" --cacert=ca.crt --cert=own.crt --key=own.key \
            --dial-timeout=30s --command-timeout=30s $command >&2
    done
    echo; cat"#;

#[tokio::test]
#[ignore = "needs the lab"]
async fn simulated_denials_match_real_etcd() {
    let url = "https://127.0.0.1:23791";
    for version in ["3.4.23", "3.5.1", "3.5.16", "3.5.36", "3.6.17", "3.7.4"] {
        if !lab::is_wanted(&format!("denials of {version}"), version == "3.6.17") {
            continue;
        }
        let dir = tempfile::tempdir().unwrap();
        let binaries = Path::new(&lab::env("LAB_ETCD")).join(version);
        let mut etcd = Command::new("sh");
        etcd.args(["-ec", LOCAL_ETCD, "sh"]).arg(binaries).arg(url).current_dir(&dir);
        let mut etcd = etcd.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        std::io::Read::read_exact(etcd.stdout.as_mut().unwrap(), &mut [0]).unwrap();

        let local = Connection { transport: Transport::Local, ..Connection::default() };
        let caller = Hosts::default().connect(&local.host()).unwrap();
        let files = ["ca.crt", "own.crt", "own.key"];
        let files = files.map(|name| dir.path().join(name).display().to_string());
        let channel = caller.channel(url, &files).await.unwrap().unwrap();
        for (method, message, simulated) in unknown_user_denials(version) {
            let real = channel.unary(method, message, Duration::from_secs(30)).await;
            let is_denial = |reply: &Reply| {
                matches!(reply, Reply::Rejected { message, .. }
                    if message.contains("user") || message.contains("permission"))
            };
            assert!(!matches!(real, Reply::Failed(_)), "{version} {method}: {real:?}");
            assert_eq!(Some(real).filter(is_denial), simulated, "{version} {method}");
        }
        drop(channel);
        etcd.wait().unwrap();
    }
}
