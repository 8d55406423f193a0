//! Installs a release on fresh machines and creates a first cluster with it.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::lab::{self, HOSTS};

/// The workstation of a new user.
const WORKSTATION: &str = "h4";

/// Puts a file on a host.
fn copy(file: &Path, host: &str, to: &str) {
    let mut copy = lab::operator("scp");
    copy.args(["-q", "-F", &lab::env("LAB_SSH_CONFIG")]).arg(file).arg(format!("{host}:{to}"));
    assert!(copy.status().unwrap().success(), "{file:?}");
}

/// Packages the binary under test.
fn release(dir: &Path) -> impl Fn(&str) -> PathBuf {
    let mut package = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("package"));
    package.env("QUORATE_BINARY", env!("CARGO_BIN_EXE_quorate"));
    package.env("CARGO_TARGET_DIR", dir).stdout(Stdio::null());
    assert!(package.status().unwrap().success());
    let made = dir.join("package");
    move |ending| {
        let mut files = std::fs::read_dir(&made).unwrap().map(|entry| entry.unwrap().path());
        files.find(|file| file.to_str().unwrap().ends_with(ending)).unwrap()
    }
}

fn run_readme_commands() {
    lab::on(WORKSTATION, "mkdir -p -m 700 /root/.ssh /root/prod");
    copy(Path::new(&lab::env("LAB_KEY")), WORKSTATION, "/root/.ssh/id_ed25519");
    copy(Path::new(&lab::env("LAB_KNOWN_HOSTS")), WORKSTATION, "/root/.ssh/known_hosts");
    let on_workstation = |line: &str| lab::on(WORKSTATION, &format!("cd /root/prod && {line}"));
    let members = HOSTS.map(|(_, member, address)| format!("{member}=root@{address}")).join(" ");
    let printed = on_workstation(&format!("quorate init {members}"));
    assert!(printed.contains("Created main.hcl: kubelet runs etcd 3."), "{printed}");
    on_workstation("quorate fmt -check");
    on_workstation("quorate plan");
    let printed = on_workstation("quorate apply -auto-approve");
    assert!(printed.contains("/root/.config/quorate/identity.txt"), "{printed}");
    let printed = on_workstation("quorate status");
    HOSTS.iter().for_each(|(_, member, _)| assert!(printed.contains(member), "{printed}"));
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "needs the lab"]
    fn a_release_installs_on_fresh_machines_and_makes_a_first_cluster() {
        lab::reset();
        lab::lab(&["reset", WORKSTATION]);
        let dir = tempfile::tempdir().unwrap();
        let release = release(dir.path());
        for (host, ending, install, share) in [
            (
                "h1",
                ".tar.gz",
                "tar -xzf /tmp/release --strip-components=1 -C /usr/local",
                "/usr/local/share",
            ),
            (WORKSTATION, ".deb", "dpkg --install /tmp/release", "/usr/share"),
        ] {
            copy(&release(ending), host, "/tmp/release");
            lab::on(host, install);
            let printed = lab::on(host, "quorate version");
            assert_eq!(printed, concat!("Quorate v", env!("CARGO_PKG_VERSION"), "\n"));
            let completion = format!("{share}/bash-completion/completions/quorate");
            lab::on(host, &format!("bash -c '. {completion} && complete -p quorate'"));
            lab::on(host, &format!("test -s {share}/man/man1/quorate-apply.1.gz"));
        }
        run_readme_commands();
    }
}
