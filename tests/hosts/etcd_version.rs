//! Moves a cluster from Debian's package to `etcd_version`, and rejects or rolls back bad releases.

use std::fs;

use crate::cluster::{Client, host_fingerprints};
use crate::guides::{APPLY, PLAN};
use crate::lab::{self, HOSTS};
use crate::traffic::Traffic;
use crate::workspace::{VERSION, Workspace};

/// Runs `quorate init` for the three hosts, and returns its standard error.
fn init(workspace: &Workspace, option: &[&str], code: i32) -> String {
    let members = HOSTS.map(|(_, member, address)| format!("{member}=root@{address}"));
    let args = [&["init"], option, &members.each_ref().map(String::as_str)].concat();
    workspace.run(&args).expect_exit(code).err
}

/// Returns the names of the recommendations of `status`, and asserts that it has no findings.
fn recommendations(workspace: &Workspace) -> Vec<String> {
    let status = workspace.run(&["status", "-json", "-detailed-exitcode"]).expect_exit(0);
    let status: serde_json::Value = serde_json::from_str(&status.out).unwrap();
    let all = status["recommendations"].as_array().unwrap().iter();
    let names = all.map(|entry| entry["name"].as_str().unwrap().to_owned());
    // That one depends on the date.
    names.filter(|name| name != "outdated_releases").collect()
}

/// Asserts that each host runs this version as the user etcd, and has no other version.
fn assert_installed(version: &str) {
    let script = "p=/proc/$(systemctl show -P MainPID etcd); stat -c %U $p; tr '\\0' '\\n' <$p/cmdline \
                  | head -n 1; ls /opt | grep etcd; etcdctl version | head -n 1";
    let dir = format!("etcd-v{version}");
    for (host, ..) in HOSTS {
        let expected = format!("etcd\n/opt/{dir}/etcd\n{dir}\netcdctl version: {version}\n");
        assert_eq!(lab::on(host, script), expected);
    }
}

/// Applies a change while clients write, and returns the standard error.
fn apply_under_load(workspace: &Workspace, code: i32) -> String {
    let client = Client::new();
    let traffic = Traffic::begin(&client, &HOSTS.map(|(_, _, address)| address));
    let run = workspace.run(&APPLY).expect_exit(code);
    traffic.end(&client).assert_no_disruption();
    client.assert_healthy();
    run.err
}

/// Creates a cluster from Debian's package, and checks the package holds.
fn packaged() -> Workspace {
    lab::reset();
    lab::on("h1", "apt-get update");
    let workspace = Workspace::empty();
    init(&workspace, &["-etcd-package"], 0);
    workspace.edit("  extra_args =", "  # extra_args =");
    workspace.edit("  snapshots =", "  # INPUTS\n  # snapshots =");
    let plan = workspace.run(&PLAN).expect_exit(2);
    assert!(plan.out.contains("apt currently offers etcd-server 3.4."), "{}", plan.out);
    assert!(plan.err.contains("etcd version is end-of-life"), "{}", plan.err);
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(recommendations(&workspace), ["end_of_life", "no_backups", "no_compaction"]);

    for (host, ..) in HOSTS {
        assert_eq!(lab::on(host, "apt-mark showhold"), "etcd-client\netcd-server\n");
    }
    lab::on("h1", "apt-mark unhold etcd-server");
    let repaired = workspace.run(&APPLY).expect_exit(0);
    assert!(repaired.out.contains("apt-mark hold etcd-server"), "{}", repaired.out);
    workspace
}

/// Adds a custom build to the mirror in the working directory. Its tools do nothing.
fn publish(workspace: &Workspace, version: &str, etcd: &str) {
    fs::write(workspace.work().join("etcd"), etcd).unwrap();
    workspace.shell(&format!(
        "name=etcd-v{version}-linux-$(dpkg --print-architecture)
         mkdir -p mirror/v{version}/$name && mv etcd mirror/v{version}/$name && cd mirror/v{version}
         echo '#!/bin/sh' | tee $name/etcdctl >$name/etcdutl
         tar -czf $name.tar.gz $name && sha256sum $name.tar.gz >SHA256SUMS"
    ));
}

/// Tries three broken builds on a cluster that runs etcd 3.5.36.
fn check_broken_builds(workspace: &Workspace) {
    let build = |version: &str| {
        format!(
            "#!/bin/sh\n[ \"$1\" = --version ] && exec echo 'etcd Version: {version}'\n\
             echo 'panic: broken build'; exit 1\n"
        )
    };
    // The tools are installed, but the members keep their processes and their configuration.
    let fingerprints = || {
        let is_tool = |line: &&str| line.contains("/etcdctl") || line.contains("/etcdutl");
        host_fingerprints().concat().lines().filter(|line| !is_tool(line)).collect::<String>()
    };
    let before = fingerprints();
    publish(workspace, "3.5.37", &build("3.5.36"));
    workspace.edit("3.5.36", "3.5.37");
    let failed = apply_under_load(workspace, 3);
    assert!(failed.contains("etcd Version: 3.5.36"), "{failed}");
    publish(workspace, "3.5.38", "\x7fELF for another architecture");
    workspace.edit("3.5.37", "3.5.38");
    let failed = apply_under_load(workspace, 3);
    assert!(failed.contains("--version"), "{failed}");
    assert_eq!(fingerprints(), before);

    // A build that does not start is rolled back, on the first member.
    publish(workspace, "3.5.39", &build("3.5.39"));
    workspace.edit("3.5.38", "3.5.39");
    let failed = apply_under_load(workspace, 3);
    assert!(failed.contains("The change was rolled back"), "{failed}");
    let has_tried = |host| lab::succeeds_on(host, "journalctl -u etcd | grep -q 'broken build'");
    assert_eq!(HOSTS.into_iter().filter(|(host, ..)| has_tried(host)).count(), 1);
    workspace.edit("3.5.39", "3.5.36");
    workspace.run(&APPLY).expect_exit(0);
    assert_installed("3.5.36");
}

#[test]
#[ignore = "needs the lab"]
fn package_moves_to_a_release_and_broken_builds_cause_no_outage() {
    let workspace = packaged();
    // Removing the package must not stop the service, and the user stays the same.
    workspace.shell(&format!("cp -rs {} mirror", lab::mirror()));
    workspace.edit("# INPUTS", "etcd_mirror = \"mirror\"\n  etcd_version = \"3.5.36\"\n  # INPUTS");
    apply_under_load(&workspace, 0);
    assert_installed("3.5.36");
    assert_eq!(lab::on("h1", "test ! -e /usr/bin/etcd && apt-mark showhold"), "");

    // The members would restart, and then reject every write.
    let quota = "extra_args = { quota-backend-bytes = \"10000\" }";
    workspace.edit("# INPUTS", quota);
    let refused = workspace.run(&APPLY).expect_exit(1);
    assert!(refused.err.contains("Database exceeds the space quota"), "{}", refused.err);
    workspace.edit(quota, "# INPUTS");

    check_broken_builds(&workspace);

    workspace.edit("3.5.36", VERSION);
    workspace.edit("# extra_args =", "extra_args =");
    workspace.edit("# snapshots =", "snapshots =");
    apply_under_load(&workspace, 0);
    assert_installed(VERSION);
    assert_eq!(recommendations(&workspace), [""; 0]);

    // The keys and the data get another owner.
    workspace.edit("# INPUTS", "user = \"store\"");
    apply_under_load(&workspace, 0);
    assert_eq!(lab::on("h1", "stat -c %U /etc/etcd/member.key"), "store\n");
    workspace.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn init_and_apply_need_no_package_manager() {
    lab::reset();
    for (host, ..) in HOSTS {
        lab::on(
            host,
            "systemctl stop kubelet; rm -f /usr/bin/apt* /usr/bin/dpkg* $(which kubelet)",
        );
    }
    let workspace = Workspace::empty();
    // The lab's network has no route to GitHub.
    let refused = init(&workspace, &[], 3);
    assert!(refused.contains("Cannot download etcd") && refused.contains("-etcd-package"));
    assert!(!workspace.work().join("main.hcl").exists());

    init(&workspace, &[&format!("-etcd-mirror={}", lab::mirror())], 0);
    workspace.run(&["fmt", "-check"]).expect_exit(0);
    workspace.run(&APPLY).expect_exit(0);
    assert_installed(VERSION);
    assert_eq!(recommendations(&workspace), [""; 0]);
    workspace.run(&PLAN).expect_exit(0);
}
