//! Installs the release packages on fresh machines, and runs the release workflow's smoke test.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::lab::{self, HOSTS};

/// The workstation of a new user.
const WORKSTATION: &str = "h4";
/// The host that stands in for a hosted runner of GitHub.
const RUNNER: &str = "h1";

/// Puts a file or a directory on a host.
fn copy(file: &Path, host: &str, to: &str) {
    let mut copy = lab::operator("scp");
    copy.args(["-qr", "-F", &lab::env("LAB_SSH_CONFIG")]).arg(file).arg(format!("{host}:{to}"));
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

fn assert_installed(host: &str, prefix: &str) {
    let printed = lab::on(host, "quorate version");
    assert_eq!(printed, concat!("Quorate v", env!("CARGO_PKG_VERSION"), "\n"));
    let completion = format!("{prefix}/share/bash-completion/completions/quorate");
    lab::on(host, &format!("bash -c '. {completion} && complete -p quorate'"));
    lab::on(host, &format!("test -s {prefix}/share/man/man1/quorate-apply.1.gz"));
}

/// `docs::first_contact` follows all of `docs/etcd.md` with this package.
fn check_debian_package(package: &Path) {
    copy(package, WORKSTATION, "/tmp/quorate.deb");
    lab::on(WORKSTATION, "dpkg --install /tmp/quorate.deb");
    assert_installed(WORKSTATION, "/usr");

    lab::on(WORKSTATION, "mkdir -p -m 700 /root/.ssh /root/prod");
    copy(Path::new(&lab::env("LAB_KEY")), WORKSTATION, "/root/.ssh/id_ed25519");
    copy(Path::new(&lab::env("LAB_KNOWN_HOSTS")), WORKSTATION, "/root/.ssh/known_hosts");
    let members = HOSTS.map(|(_, member, address)| format!("{member}=root@{address}")).join(" ");
    let printed = lab::on(WORKSTATION, &format!("quorate -C /root/prod init {members}"));
    assert!(printed.contains("Created main.hcl: kubelet runs etcd 3."), "{printed}");
    lab::on(WORKSTATION, "quorate -C /root/prod fmt -check");
}

fn check_smoke_test(archive: &Path) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run-smoke");
    copy(&script, RUNNER, "/srv/run-smoke");
    copy(archive, RUNNER, "/srv/quorate.tar.gz");
    copy(Path::new(lab::mirror()), RUNNER, "/srv/mirror");
    lab::on(RUNNER, "chmod -R a+rX /srv/run-smoke /srv/quorate.tar.gz /srv/mirror");
    // What the script has to repair on GitHub's image.
    lab::on(RUNNER, "chmod 777 /opt /usr/local/bin /home/ops; systemctl stop ssh");
    let smoke_test = "CI=true XDG_CONFIG_HOME=/root/.config \
                      bash /srv/run-smoke /srv/quorate.tar.gz /srv/mirror";
    println!("{}", lab::on(RUNNER, &format!("runuser --login ops -c '{smoke_test}' </dev/null")));
    assert_installed(RUNNER, "/usr/local");
}

#[test]
#[ignore = "needs the lab"]
fn packages_install_and_the_archive_passes_the_smoke_test() {
    lab::lab(&["reset", "h1", "h2", "h3", WORKSTATION]);
    let dir = tempfile::tempdir().unwrap();
    let release = release(dir.path());
    check_debian_package(&release(".deb"));
    check_smoke_test(&release(".tar.gz"));
}
