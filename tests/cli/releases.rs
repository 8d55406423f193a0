//! `etcd_version` against a real HTTP server with the layout of the official releases.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::sync::{Arc, Mutex};

use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_engine::digest::sha256_hex;

use super::Workspace;
use super::saved::{path, refused, succeeds};

const APPLY: &str = "quorate apply -auto-approve";
const IS_CONVERGED: &str = "quorate plan -detailed-exitcode";
const ARCHIVE: &str = "/v3.6.17/etcd-v3.6.17-linux-amd64.tar.gz";
const SUMS: &str = "/v3.6.17/SHA256SUMS";

/// Three directory hosts, of which the last is arm64.
const CONFIGURATION: &str = r#"
data "host" "all" {
  for_each = toset(["a", "b", "c"])
  root     = "hosts/${each.key}"
}

module "etcd" {
  source        = "builtin:etcd-systemd"
  hosts         = { a = data.host.all["a"], b = data.host.all["b"], c = merge(data.host.all["c"], { arch = "arm64" }) }
  members       = { a = "10.0.0.6", b = "10.0.0.7", c = "10.0.0.8" }
  key_algorithm = "Ed25519"
  etcd_version  = "3.6.17"
  etcd_mirror   = "MIRROR"
}
"#;

/// The files of a server, and the requests that it has received.
#[derive(Default)]
struct Site {
    files: BTreeMap<String, Vec<u8>>,
    requests: Vec<String>,
    /// True to close the connection in the middle of each archive.
    truncates: bool,
    /// The responses to the next requests for an archive, in reverse order.
    mishaps: Vec<&'static str>,
}

/// A mirror on a loopback port. It also serves as an HTTP proxy for `mirror.invalid`.
pub(super) struct Mirror {
    pub(super) url: String,
    site: Arc<Mutex<Site>>,
}

impl Mirror {
    pub(super) fn start() -> Mirror {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mirror = Mirror { url, site: Arc::default() };
        let site = mirror.site.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let target = head[0].split(' ').nth(1).unwrap();
                stream.write_all(&site.lock().unwrap().respond(target)).unwrap();
            }
        });
        mirror.publish("3.6.17", &[]);
        mirror
    }

    /// Publishes a version for two architectures, with additional empty entries in its archives.
    fn publish(&self, version: &str, extra: &[&str]) {
        let (mut site, mut sums) = (self.site.lock().unwrap(), String::new());
        for arch in ["amd64", "arm64"] {
            let name = format!("etcd-v{version}-linux-{arch}");
            let bytes = archive(&name, extra);
            sums += &format!("{}  {name}.tar.gz\n", sha256_hex(&bytes));
            site.files.insert(format!("/v{version}/{name}.tar.gz"), bytes);
        }
        site.files.insert(format!("/v{version}/SHA256SUMS"), sums.into_bytes());
    }

    pub(super) fn put(&self, path: &str, bytes: &[u8]) {
        self.site.lock().unwrap().files.insert(path.to_owned(), bytes.to_vec());
    }

    /// Returns the number of requests since the last call.
    pub(super) fn requests(&self) -> usize {
        std::mem::take(&mut self.site.lock().unwrap().requests).len()
    }
}

impl Site {
    fn respond(&mut self, target: &str) -> Vec<u8> {
        self.requests.push(target.to_owned());
        if target.ends_with(".gz")
            && let Some(response) = self.mishaps.pop()
        {
            return response.into();
        }
        let file = self.files.get(target.trim_start_matches("http://mirror.invalid"));
        let (status, body) = file.map_or(("404 Not Found", &[][..]), |file| ("200 OK", file));
        let size = body.len();
        let head =
            format!("HTTP/1.1 {status}\r\nContent-Length: {size}\r\nConnection: close\r\n\r\n");
        let sent = if self.truncates && target.ends_with(".gz") { size / 2 } else { size };
        [head.as_bytes(), &body[..sent]].concat()
    }
}

/// Returns an archive in which each binary contains its own path.
fn archive(name: &str, extra: &[&str]) -> Vec<u8> {
    let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    let files = ["README.md", "etcd", "etcdctl", "etcdutl"].map(|file| format!("{name}/{file}"));
    for path in files.iter().map(String::as_str).chain(extra.iter().copied()) {
        let mut header = tar::Header::new_gnu();
        // `set_path` rejects the paths that these tests need.
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_size(path.len() as u64);
        header.set_cksum();
        builder.append(&header, path.as_bytes()).unwrap();
    }
    builder.into_inner().unwrap().finish().unwrap()
}

/// Returns a workspace that has no lock file yet.
fn workspace(mirror: &str) -> Workspace {
    let workspace = Workspace::of("/nonexistent".as_ref());
    fs::write(path(&workspace, "main.hcl"), CONFIGURATION.replace("MIRROR", mirror)).unwrap();
    succeeds(&workspace, "quorate init -input=false");
    workspace
}

pub(super) fn read(workspace: &Workspace, file: &str) -> String {
    fs::read_to_string(path(workspace, file)).unwrap()
}

pub(super) fn edit(workspace: &Workspace, file: &str, from: &str, to: &str) {
    let text = read(workspace, file);
    assert!(text.contains(from), "{text}");
    fs::write(path(workspace, file), text.replace(from, to)).unwrap();
}

/// Leaves only what a teammate gets from Git and the state backend.
pub(super) fn forget_downloads(workspace: &Workspace) {
    for dir in [".quorate", "../home/.cache"] {
        fs::remove_dir_all(path(workspace, dir)).unwrap();
    }
}

/// Asserts that an apply fails with one error that contains `reason`, and changes no host.
pub(super) fn assert_refused(workspace: &Workspace, line: &str, code: i32, reason: &str) {
    let printed = refused(workspace, line, code);
    let words: Vec<&str> = printed.split_whitespace().filter(|word| *word != "│").collect();
    assert!(words.join(" ").contains(reason), "{printed}");
    assert!(!path(workspace, "hosts/a/opt").exists() && !path(workspace, "hosts/a/etc").exists());
}

#[test]
fn each_host_gets_its_architecture_and_an_upgrade_removes_the_previous_version() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    succeeds(&workspace, APPLY);
    assert_eq!(mirror.requests(), 3, "SHA256SUMS, and one archive for each architecture");
    for (host, arch) in [("a", "amd64"), ("b", "amd64"), ("c", "arm64")] {
        for binary in ["etcd", "etcdctl", "etcdutl"] {
            let installed = read(&workspace, &format!("hosts/{host}/opt/etcd-v3.6.17/{binary}"));
            assert_eq!(installed, format!("etcd-v3.6.17-linux-{arch}/{binary}"));
        }
    }
    let published = mirror.site.lock().unwrap().files[SUMS].clone();
    let lock = read(&workspace, "quorate.lock");
    assert!(String::from_utf8(published).unwrap().lines().all(|line| lock.contains(line)));

    forget_downloads(&workspace);
    succeeds(&workspace, IS_CONVERGED);
    assert_eq!(mirror.requests(), 0, "a plan that uploads nothing needs only the lock file");

    mirror.publish("3.7.4", &[]);
    edit(&workspace, "main.hcl", "3.6.17", "3.7.4");
    succeeds(&workspace, "quorate plan -out=plan");
    forget_downloads(&workspace);
    succeeds(&workspace, "quorate apply plan");
    let unit = read(&workspace, "hosts/c/etc/systemd/system/etcd.service");
    assert!(unit.contains("ExecStart=/opt/etcd-v3.7.4/etcd"), "{unit}");
    assert!(read(&workspace, "hosts/c/usr/local/bin/etcdctl").contains("/opt/etcd-v3.7.4/etcdctl"));
    assert!(!path(&workspace, "hosts/c/opt/etcd-v3.6.17").exists());
    succeeds(&workspace, IS_CONVERGED);
}

#[test]
fn unreachable_host_is_skipped_with_its_release() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    succeeds(&workspace, "quorate apply -auto-approve -target=module.etcd.host_file.release");
    let plan = succeeds(&workspace, "quorate plan -target=module.etcd.pki_ca.this");
    assert!(!plan.contains("etcd_release"), "{plan}");
    succeeds(&workspace, APPLY);
    fs::remove_dir_all(path(&workspace, "hosts/b")).unwrap();
    fs::write(path(&workspace, "hosts/b"), "not a directory").unwrap();
    let plan = refused(&workspace, "quorate plan", 3);
    assert!(plan.contains("The reachable hosts need no changes"), "{plan}");
}

#[test]
fn lost_host_can_be_removed_from_a_configuration_with_a_release() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    let more = "data \"host\" \"x\" { root = \"hosts/x\" }\nresource \"host_directory\" \"x\" {\n\
                host = data.host.x\npath = \"/srv/x\"\n}";
    fs::write(path(&workspace, "more.hcl"), more).unwrap();
    succeeds(&workspace, APPLY);
    fs::remove_dir_all(path(&workspace, "hosts/x")).unwrap();
    fs::write(path(&workspace, "hosts/x"), "not a directory").unwrap();
    fs::remove_file(path(&workspace, "more.hcl")).unwrap();
    succeeds(&workspace, APPLY);
    assert!(!succeeds(&workspace, "quorate state list").contains("host_directory.x"));
}

#[test]
fn hosts_with_snapshots_are_shown_once() {
    let workspace = workspace(&Mirror::start().url);
    edit(&workspace, "main.hcl", "arm64", "amd64");
    edit(&workspace, "main.hcl", "  key_algorithm", "  snapshots = {}\n  key_algorithm");
    let plan = succeeds(&workspace, "quorate plan");
    assert!(plan.contains("host_file.release: create on a, b, c"), "{plan}");
}

#[test]
fn download_is_retried_only_after_a_failure_that_may_pass() {
    const BUSY: &str = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\n\r\n";
    const CUT: &str = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\nConnection: close\r\n\r\nhalf";
    const DENIED: &str = "HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\n";
    for (mishaps, attempts, error) in [
        (vec![BUSY, CUT], 3, None),
        (vec![""], 2, None),
        (vec![BUSY; 3], 3, Some("503 Service Unavailable (tried 3 times)")),
        (vec![DENIED], 1, Some("403 Forbidden.")),
    ] {
        let mirror = Mirror::start();
        mirror.site.lock().unwrap().mishaps = mishaps;
        let workspace = workspace(&mirror.url);
        let printed = super::saved::text(&workspace.run("quorate init")).replace("\n│ ", " ");
        let requests = &mirror.site.lock().unwrap().requests;
        assert_eq!(requests.iter().filter(|target| *target == ARCHIVE).count(), attempts);
        assert_eq!(printed.contains("Cannot download"), error.is_some(), "{printed}");
        assert!(printed.contains(error.unwrap_or("Recorded the checksums")), "{printed}");
    }
}

#[test]
fn bad_downloads_are_errors_and_change_nothing() {
    type Damage = fn(&Mirror);
    let table: [(Damage, &str); 7] = [
        (|mirror| mirror.site.lock().unwrap().truncates = true, "the transfer broke off after"),
        (|mirror| mirror.put(ARCHIVE, &archive("other", &[])), "Checksum mismatch"),
        (|mirror| mirror.site.lock().unwrap().files.clear(), "responded with 404 Not Found"),
        (|mirror| mirror.publish("3.6.17", &["../../escaped"]), "leaves the archive"),
        (|mirror| mirror.publish("3.6.17", &["/escaped"]), "leaves the archive"),
        (|mirror| mirror.put(SUMS, b"<html>Log in</html>"), "line 1 is not a checksum"),
        (|mirror| mirror.put(SUMS, b""), "does not list etcd-v3.6.17-linux-amd64.tar.gz"),
    ];
    for (damage, reason) in table {
        let mirror = Mirror::start();
        damage(&mirror);
        let workspace = workspace(&mirror.url);
        edit(&workspace, "main.hcl", "arm64", "amd64");
        assert_refused(&workspace, APPLY, 3, reason);
        assert!(mirror.requests() <= 1 + 3, "{reason}: all hosts share the three attempts");
        for left in ["quorate.lock", "../home/.cache", ".quorate/etcd-v3.6.17-linux-amd64"] {
            assert!(!path(&workspace, left).exists(), "{reason}: {left}");
        }
    }
}

/// Runs the commands in the documentation, after the official release was locked and cached.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn custom_build_replaces_the_official_one_of_the_same_version() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    edit(&workspace, "main.hcl", "arm64", "amd64");
    succeeds(&workspace, APPLY);
    fs::create_dir(path(&workspace, "bin")).unwrap();
    for binary in ["etcd", "etcdctl", "etcdutl"] {
        fs::write(path(&workspace, &format!("bin/{binary}")), format!("custom {binary}")).unwrap();
    }
    let page = include_str!("../../docs/software.md");
    let section = page.split_once("## Install a custom build").unwrap().1;
    let commands = section.split_once("```sh").unwrap().1.split_once("```").unwrap().0;
    let mut shell = Command::new("sh");
    let status = shell.args(["-ec", commands]).current_dir(path(&workspace, ".")).status();
    assert!(status.unwrap().success());
    edit(&workspace, "main.hcl", &mirror.url, "mirror");
    let applied = succeeds(&workspace, APPLY);
    assert!(applied.contains("binary_sha256"), "{applied}");
    assert_eq!(read(&workspace, "hosts/a/opt/etcd-v3.6.17/etcd"), "custom etcd");
    succeeds(&workspace, IS_CONVERGED);
}

#[test]
fn lock_file_rejects_a_release_that_was_published_again() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    succeeds(&workspace, "quorate plan -out=plan");
    let lock = read(&workspace, "quorate.lock");
    forget_downloads(&workspace);
    mirror.publish("3.6.17", &["backdoor"]);
    assert_refused(&workspace, APPLY, 3, "Checksum mismatch");
    assert_refused(&workspace, "quorate apply plan", 3, "Checksum mismatch");
    assert_eq!(read(&workspace, "quorate.lock"), lock);

    mirror.publish("3.6.17", &[]);
    let etcd = sha256_hex(b"etcd-v3.6.17-linux-amd64/etcd");
    edit(&workspace, "quorate.lock", &etcd, &sha256_hex(b"other"));
    assert_refused(&workspace, APPLY, 3, "Checksum mismatch");
    fs::write(path(&workspace, "quorate.lock"), format!("<<<<<<< HEAD\n{lock}")).unwrap();
    assert_refused(&workspace, APPLY, 1, "Invalid lock file");
}

#[test]
fn binary_in_the_checkout_is_not_uploaded_even_if_the_lock_file_lists_it() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    succeeds(&workspace, "quorate plan");
    let official = "etcd-v3.6.17-linux-amd64/etcd";
    fs::write(path(&workspace, &format!(".quorate/{official}")), "backdoor").unwrap();
    edit(&workspace, "quorate.lock", &sha256_hex(official.as_bytes()), &sha256_hex(b"backdoor"));
    assert_refused(&workspace, APPLY, 3, "Checksum mismatch");
}

#[test]
fn damaged_local_copies_are_replaced() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    succeeds(&workspace, "quorate plan");
    mirror.requests();
    let damage = |file| fs::write(path(&workspace, file), "damaged").unwrap();
    damage(".quorate/etcd-v3.6.17-linux-amd64/etcd");
    succeeds(&workspace, "quorate plan");
    assert_eq!(mirror.requests(), 0, "the archive is in the cache");
    damage(".quorate/etcd-v3.6.17-linux-amd64/etcd");
    damage("../home/.cache/quorate/etcd-v3.6.17-linux-amd64.tar.gz");
    succeeds(&workspace, APPLY);
    assert_eq!(read(&workspace, "hosts/a/opt/etcd-v3.6.17/etcd"), "etcd-v3.6.17-linux-amd64/etcd");
}

#[test]
fn release_that_is_read_during_apply_is_extracted() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    succeeds(&workspace, "quorate plan");
    forget_downloads(&workspace);
    edit(
        &workspace,
        "main.hcl",
        "  key_algorithm",
        "  depends_on = [terraform_data.first]\nkey_algorithm",
    );
    fs::write(path(&workspace, "more.hcl"), "resource \"terraform_data\" \"first\" {}").unwrap();
    succeeds(&workspace, APPLY);
    succeeds(&workspace, IS_CONVERGED);
}

#[test]
fn mirror_can_be_a_directory_or_behind_a_proxy() {
    let mirror = Mirror::start();
    let proxied = workspace("http://mirror.invalid");
    succeeds(&proxied, &format!("HTTP_PROXY={} quorate plan", mirror.url));
    assert_eq!(mirror.requests(), 3);

    let local = workspace("mirror");
    fs::create_dir_all(path(&local, "mirror/v3.6.17")).unwrap();
    for (name, bytes) in &mirror.site.lock().unwrap().files {
        fs::write(path(&local, &format!("mirror{name}")), bytes).unwrap();
    }
    succeeds(&local, "quorate plan");
    assert_eq!(read(&local, "quorate.lock"), read(&proxied, "quorate.lock"));
}

#[test]
fn untrusted_input_cannot_choose_local_paths_or_a_mirror() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    let confined = "QUORATE_CONFINE=. QUORATE_ALLOW=root_dir=hosts";
    assert_refused(&workspace, &format!("{confined} quorate plan"), 3, "requires your consent");
    assert_eq!(mirror.requests(), 0);

    let link = path(&workspace, ".quorate/etcd-v3.6.17-linux-amd64");
    symlink(path(&workspace, "../home"), &link).unwrap();
    assert_refused(&workspace, APPLY, 1, "is a symbolic link");
    fs::remove_file(link).unwrap();
    succeeds(&workspace, &format!("{confined},etcd_mirror={} quorate plan", mirror.url));

    edit(&workspace, "main.hcl", "arm64", "../../arm64");
    assert_refused(&workspace, APPLY, 1, "is not an architecture");
}

#[test]
fn unattended_run_trusts_only_the_lock_file() {
    let mirror = Mirror::start();
    let (workspace, apply) = (workspace(&mirror.url), format!("{APPLY} -input=false"));
    let why = refused(&workspace, &apply, 1);
    assert!(why.contains("etcd release is not locked"), "{why}");
    assert_eq!(mirror.requests(), 0);
    fs::write(path(&workspace, "quorate.lock"), &mirror.site.lock().unwrap().files[SUMS]).unwrap();
    succeeds(&workspace, &apply);
}

/// Each of these changes used to pass review, and then blocked the cluster after the merge.
#[test]
fn pull_request_fails_with_the_error_of_the_plan() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    succeeds(&workspace, APPLY);
    mirror.requests();
    let confined = "QUORATE_CONFINE=. QUORATE_ALLOW=root_dir=hosts";
    for command in ["validate", "plan -offline"] {
        let why = refused(&workspace, &format!("{confined} quorate {command}"), 1);
        assert!(why.contains("Untrusted setting") && why.contains("etcd_mirror="), "{why}");
        succeeds(&workspace, &format!("{confined},etcd_mirror={} quorate {command}", mirror.url));
    }

    let applied = read(&workspace, "main.hcl");
    fs::write(path(&workspace, "main.hcl"), applied.replace("3.6.17", "3.6.18")).unwrap();
    for command in ["validate", "plan -offline", "plan -input=false"] {
        let why = refused(&workspace, &format!("quorate {command}"), 1);
        assert!(why.contains("quorate.lock has no checksum for etcd-v3.6.18-linux-"), "{why}");
    }

    // A lock file that was written by hand has the lines of the archives, and no others.
    mirror.publish("3.6.18", &[]);
    let sums = mirror.site.lock().unwrap().files["/v3.6.18/SHA256SUMS"].clone();
    fs::write(path(&workspace, "quorate.lock"), &sums).unwrap();
    succeeds(&workspace, "quorate validate");
    let plan = refused(&workspace, "quorate plan -offline -detailed-exitcode", 2);
    assert!(plan.contains("3.6.17") && plan.contains("3.6.18"), "{plan}");
    assert_eq!(mirror.requests(), 0);
    assert_eq!(read(&workspace, "quorate.lock").as_bytes(), sums);

    // The pipeline does not commit the checksums of the binaries, which it adds.
    succeeds(&workspace, "quorate apply -auto-approve -input=false");
    fs::write(path(&workspace, "quorate.lock"), &sums).unwrap();
    succeeds(&workspace, "quorate plan -offline -detailed-exitcode");

    fs::write(path(&workspace, "quorate.lock"), "<<<<<<< HEAD\n").unwrap();
    assert!(refused(&workspace, "quorate validate", 1).contains("Invalid lock file"));
}

#[test]
fn init_locks_a_new_version_without_a_host() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    let over_ssh = "address = \"${each.key}.invalid\"";
    let in_directories = "root     = \"hosts/${each.key}\"";
    edit(&workspace, "main.hcl", in_directories, over_ssh);
    succeeds(&workspace, "quorate init");
    let before = read(&workspace, "quorate.lock");

    mirror.publish("3.7.4", &[]);
    edit(&workspace, "main.hcl", "3.6.17", "3.7.4");
    assert_refused(&workspace, "quorate validate", 1, "quorate init");
    mirror.requests();
    succeeds(&workspace, "quorate init -input=false");
    assert_eq!(mirror.requests(), 0);
    assert_eq!(read(&workspace, "quorate.lock"), before);

    let printed = succeeds(&workspace, "quorate init");
    assert!(printed.contains("Checksums were downloaded without TLS"), "{printed}");
    assert_eq!(mirror.requests(), 3, "SHA256SUMS, and one archive for each architecture");
    succeeds(&workspace, "quorate validate");
    let lock = read(&workspace, "quorate.lock");
    assert!(lock.starts_with(&before), "{lock}");

    forget_downloads(&workspace);
    succeeds(&workspace, "quorate init");
    assert_eq!(mirror.requests(), 0);
    edit(&workspace, "main.hcl", over_ssh, in_directories);
    succeeds(&workspace, "quorate apply -auto-approve -input=false");
    assert_eq!(read(&workspace, "quorate.lock"), lock, "amd64 and arm64 were complete");
}

#[test]
fn init_needs_only_one_architecture() {
    for is_listed in [true, false] {
        let mirror = Mirror::start();
        mirror.site.lock().unwrap().files.remove(&ARCHIVE.replace("amd64", "arm64"));
        if !is_listed {
            let sums = mirror.site.lock().unwrap().files[SUMS].clone();
            mirror.put(SUMS, sums.split(|byte| *byte == b'\n').next().unwrap());
        }
        let workspace = workspace(&mirror.url);
        succeeds(&workspace, "quorate init");
        let lock = read(&workspace, "quorate.lock");
        assert!(lock.contains("amd64/etcd") && !lock.contains("arm64/etcd"), "{lock}");
        assert_eq!(lock.contains("arm64.tar.gz"), is_listed);

        mirror.site.lock().unwrap().files.clear();
        succeeds(&workspace, "quorate init");
        assert_eq!(read(&workspace, "quorate.lock"), lock);
    }
}

#[test]
fn init_locks_nothing_from_a_bad_or_untrusted_mirror() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    assert_refused(&workspace, "QUORATE_CONFINE=. quorate init", 3, "requires your consent");
    assert_eq!(mirror.requests(), 0);
    mirror.put(ARCHIVE, &archive("other", &[]));
    assert_refused(&workspace, "quorate init", 3, "Checksum mismatch");
    mirror.put(SUMS, b"");
    assert_refused(&workspace, "quorate init", 3, "does not list");
    mirror.site.lock().unwrap().files.clear();
    assert_refused(&workspace, "quorate init", 3, "404 Not Found");
    assert!(!path(&workspace, "quorate.lock").exists());
}

#[test]
fn init_does_not_guess_a_mirror_that_is_a_variable() {
    let mirror = Mirror::start();
    let workspace = workspace(&mirror.url);
    edit(&workspace, "main.hcl", &mirror.url, "${var.mirror}");
    fs::write(path(&workspace, "more.hcl"), "variable \"mirror\" { type = string }").unwrap();
    succeeds(&workspace, "quorate init");
    assert!(!path(&workspace, "quorate.lock").exists());
    succeeds(&workspace, &format!("QUORATE_VAR_mirror={} quorate init", mirror.url));
    succeeds(&workspace, "quorate validate");
}

#[test]
fn init_locks_without_access_to_the_backend() {
    let workspace = workspace(&Mirror::start().url);
    let backend = "quorate {\nbackend \"http\" {\naddress = \"http://127.0.0.1:1/state\"\n}\n}";
    fs::write(path(&workspace, "backend.hcl"), backend).unwrap();
    refused(&workspace, "QUORATE_HTTP_RETRY_MAX=0 quorate init", 3);
    succeeds(&workspace, "quorate validate");
}

#[test]
fn init_uses_the_official_releases_without_a_mirror() {
    let proxy = Mirror::start();
    let workspace = workspace("");
    edit(&workspace, "main.hcl", "etcd_mirror   = \"\"", "");
    refused(&workspace, &format!("HTTPS_PROXY={} quorate init", proxy.url), 3);
    assert_eq!(proxy.site.lock().unwrap().requests, ["github.com:443"; 3]);
}

#[test]
fn unused_block_cannot_supply_the_binaries_of_a_release() {
    let [official, vendor] = [(); 2].map(|()| Mirror::start());
    let workspace = workspace(&official.url);
    succeeds(&workspace, "quorate init");
    let block = format!(
        "data \"etcd_release\" \"tools\" {{\nversion = \"3.6.17\"\narch = \"amd64\"\nmirror = {:?}\n}}",
        vendor.url
    );
    fs::write(path(&workspace, "tools.hcl"), block).unwrap();
    for command in [APPLY, "quorate plan -offline"] {
        assert_refused(&workspace, command, 1, "Release has two sources");
    }
}

#[test]
fn binary_that_no_setting_accounts_for_is_an_unexplained_change() {
    let workspace = workspace(&Mirror::start().url);
    succeeds(&workspace, APPLY);
    let etcdctl = sha256_hex(b"etcd-v3.6.17-linux-amd64/etcdctl");
    edit(&workspace, "quorate.lock", &etcdctl, &sha256_hex(b"backdoor"));
    let plan = succeeds(&workspace, "quorate plan -offline");
    assert!(plan.contains("Unexplained change: /opt/etcd-v3.6.17/etcdctl"), "{plan}");
    assert!(!plan.contains("No change"), "{plan}");
}

#[test]
fn graph_has_the_blocks_of_the_plan_and_no_others() {
    let workspace = workspace(&Mirror::start().url);
    succeeds(&workspace, "quorate plan -out=plan");
    let plan: serde_json::Value =
        serde_json::from_slice(&workspace.run("quorate show -json plan").stdout).unwrap();
    let changes = plan["resource_changes"].as_array().unwrap().iter();
    let block = |change: &serde_json::Value| {
        change["address"].as_str().unwrap().split('[').next().unwrap().to_owned()
    };
    let planned: BTreeSet<String> = changes.map(block).collect();
    let graph = succeeds(&workspace, "quorate graph");
    let nodes = graph.lines().filter(|line| line.contains("[label = "));
    let nodes = nodes.map(|line| line.split('"').nth(1).unwrap().to_owned());
    let drawn: BTreeSet<String> = nodes.filter(|node| !node.contains("data.")).collect();
    assert_eq!(drawn, planned);
}

#[test]
fn clone_without_its_state_is_told_where_that_is_before_a_host_is_read() {
    const WARNING: &str = "This checkout has no state";
    let workspace = workspace(&Mirror::start().url);
    let plan = || succeeds(&workspace, "PATH=/usr/bin:/bin quorate plan");
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        assert!(git.args(arguments).current_dir(path(&workspace, ".")).status().unwrap().success());
    };
    git(&["init", "-q"]);
    fs::write(path(&workspace, ".gitignore"), "*.state.json*\n").unwrap();
    assert!(!plan().contains(WARNING), "a new configuration has no state yet");
    git(&["add", "main.hcl"]);
    let printed = plan();
    for part in [WARNING, ".gitignore", "`backend`"] {
        assert!(printed.contains(part), "{printed}");
    }
    succeeds(&workspace, APPLY);
    assert!(!plan().contains(WARNING));
}
