//! Runs the same tests against every transport that needs no network.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{
    Act as _, Content, Expect, Host, Look as _, Op, Query, Reply, StepResults, Tracker,
    WantContent, WorldError,
};

use super::Hosts;
use super::batching::HostBatcher;
use super::machine::{Answers, Machine, Stream};
use crate::connection::{Connection, Transport};

/// Returns a host in a temporary directory.
fn host(transport: Transport, root: &std::path::Path) -> Host {
    let connection = Connection {
        name: "h1".into(),
        transport,
        address: None,
        port: None,
        user: None,
        sudo: false,
        root: (transport != Transport::Fake).then(|| root.display().to_string()),
        config_file: None,
    };
    connection.host()
}

fn hosts() -> Hosts {
    let fakes = super::fake::Fakes::default();
    fakes.host("h1");
    Hosts::with_fakes(fakes, None)
}

/// A connection that counts its round trips.
struct Counted(Arc<dyn Machine>, AtomicUsize);

impl Counted {
    fn open(hosts: &Hosts, host: &Host) -> Arc<Counted> {
        let counted = Arc::new(Counted(hosts.open(host).unwrap(), AtomicUsize::new(0)));
        hosts.all_batchers().insert(host.clone(), Ok(Arc::new(HostBatcher::new(counted.clone()))));
        counted
    }

    fn round_trips(&self) -> usize {
        self.1.load(Ordering::Relaxed)
    }
}

#[async_trait::async_trait]
impl Machine for Counted {
    async fn ask(&self, queries: &[Query]) -> Result<Answers, WorldError> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.ask(queries).await
    }

    async fn act(&self, objects: &[Vec<Op>], trackers: &[Tracker]) -> Vec<StepResults> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.act(objects, trackers).await
    }

    async fn dial(&self, host: &str, port: u16) -> std::io::Result<Box<dyn Stream>> {
        self.0.dial(host, port).await
    }
}

/// Returns the user and group of this process, so that the tests do not need root.
fn me() -> (String, String) {
    let name = |flag| {
        let output = std::process::Command::new("id").arg(flag).output().unwrap();
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    (name("-un"), name("-gn"))
}

fn write(path: &str, mode: u32, bytes: &[u8], expect: Expect) -> Op {
    let (owner, group) = me();
    Op::WriteFile {
        path: path.into(),
        mode,
        owner,
        group,
        content: Content::Plain(Arc::from(bytes)),
        expect,
    }
}

fn file(path: &str) -> Query {
    Query::File { path: path.into(), content: WantContent::Always }
}

const ALL: [Transport; 3] = [Transport::Directory, Transport::Local, Transport::Fake];
const REAL: [Transport; 2] = [Transport::Directory, Transport::Local];

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn directory_is_set_aside_once_its_process_has_exited() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("var/lib/etcd/member");
    std::fs::create_dir_all(&directory).unwrap();
    let database = std::fs::File::create(directory.join("db")).unwrap();
    database.lock().unwrap();
    let exit = async {
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        assert!(directory.exists(), "it was renamed while it was in use");
        database.unlock().unwrap();
    };

    let (hosts, host) = (hosts(), host(Transport::Local, root.path()));
    let set_aside = Op::SetAside { path: "/var/lib/etcd/member".into(), what: String::new() };
    let (acted, ()) = tokio::join!(hosts.act(&host, vec![set_aside]), exit);
    assert!(acted.failed.is_none(), "{:?}", acted.failed);
    assert!(!directory.exists());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn written_files_are_read_back() {
    for transport in ALL {
        let root = tempfile::tempdir().unwrap();
        let hosts = hosts();
        let host = host(transport, root.path());
        let bytes: Vec<u8> = (0..=255).cycle().take(70_000).collect();
        let ops = vec![
            write("/etc/a b/it's.bin", 0o640, &bytes, Expect::AbsentOrSame),
            write("/etc/empty", 0o755, b"", Expect::AbsentOrSame),
        ];
        let acted = hosts.act(&host, ops).await;
        assert!(acted.failed.is_none(), "{transport:?} {:?}", acted.failed);
        let made =
            |paths: &[&str]| Reply::Written { made: paths.iter().map(|p| p.to_string()).collect() };
        assert_eq!(acted.replies, [made(&["/etc", "/etc/a b"]), made(&[])], "{transport:?}");
        let queries = vec![
            file("/etc/a b/it's.bin"),
            Query::File {
                path: "/etc/empty".into(),
                content: WantContent::UnlessSha256(sha256_hex(b"")),
            },
            file("/etc/none"),
            file("/none/none"),
            Query::Directory { path: "/etc".into() },
            Query::File { path: "/etc/a b/it's.bin".into(), content: WantContent::Never },
        ];
        let replies = hosts.ask(&host, queries).await.unwrap();
        let Reply::File(read) = &replies[0] else { panic!("{transport:?} {replies:?}") };
        assert_eq!((read.mode, read.content.as_deref()), (0o640, Some(&*bytes)), "{transport:?}");
        assert_eq!((&read.owner.name, &read.group.name), (&me().0, &me().1));
        assert_eq!(read.sha256, sha256_hex(&bytes));
        let Reply::File(empty) = &replies[1] else { panic!("{replies:?}") };
        assert_eq!((empty.mode, empty.content.as_deref()), (0o755, None));
        assert_eq!(replies[2..4], [Reply::Absent, Reply::Absent]);
        assert!(
            matches!(replies[4], Reply::Directory { mode: 0o755, entries: 2, .. }),
            "{replies:?}"
        );
        assert!(matches!(&replies[5], Reply::File(read) if read.content.is_none()));
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn listing_reports_files_and_free_space() {
    let root = tempfile::tempdir().unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    let ops = vec![write("/a b/two words.db", 0o600, b"12345", Expect::AbsentOrSame)];
    assert!(hosts.act(&host, ops).await.failed.is_none());
    let listing = |path: &str| Query::Listing { path: path.into() };
    let queries = vec![listing("/none"), listing("/a b"), file("/none")];
    let replies = hosts.ask(&host, queries).await.unwrap();
    assert_eq!((&replies[0], &replies[2]), (&Reply::Absent, &Reply::Absent));
    let Reply::Listing { files, free } = &replies[1] else { panic!("{replies:?}") };
    assert_eq!((&*files[0].name, files[0].size, files.len()), ("two words.db", 5, 1));
    assert!(files[0].modified > 1_700_000_000 && *free > 0, "{replies:?}");
    assert_eq!(files[0].head, b"12345");
    hosts.act(&host, vec![write("/keys/a.key", 0o600, b"secret", Expect::AbsentOrSame)]).await;
    let replies = hosts.ask(&host, vec![listing("/keys")]).await.unwrap();
    assert!(matches!(&replies[0], Reply::Listing { files, .. } if files[0].head.is_empty()));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn names_include_subdirectories() {
    let root = tempfile::tempdir().unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    std::fs::create_dir_all(root.path().join("data/two words")).unwrap();
    let queries = ["/none", "/data", "/data/two words"];
    let queries = queries.map(|path| Query::Names { path: path.into() });
    let replies = hosts.ask(&host, queries.into()).await.unwrap();
    let names = vec!["two words".to_owned()];
    assert_eq!(replies, [Reply::Absent, Reply::Names(names), Reply::Names(Vec::new())]);
}

/// Root can read any directory, so a `find` that fails after one entry stands for a damaged disk.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn failed_listing_is_an_error() {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use super::script::{Answer, Scripts, arguments, ask};
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("data")).unwrap();
    let prefix = root.path().display().to_string();
    let scripts = Scripts {
        name: "h1".to_owned(),
        root: prefix,
        binaries: Arc::default(),
        files: Default::default(),
        compressor: Arc::default(),
    };
    let queries = ["/data", "/none"].map(|path| Query::Names { path: path.into() });
    let [option, boot] = arguments(false);
    let mut sh = Command::new("sh");
    sh.args([option, format!("find() {{ printf 'member\\0'; false; }}; {boot}")]);
    let sh = sh.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    sh.stdin.as_ref().unwrap().write_all(&ask::request(&scripts, &queries).input).unwrap();
    let output = sh.wait_with_output().unwrap().stdout.into();

    let replies = ask::parse(&scripts, &queries, &Answer { output, ..Answer::default() }).unwrap();
    assert_eq!(replies[0].as_ref().unwrap_err().summary, "Cannot list a directory");
    assert_eq!(replies[1].as_ref().unwrap(), &Reply::Absent);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn certificates_are_read_without_the_keys_beside_them() {
    let mut world = super::fake::World::default();
    let root = tempfile::tempdir().unwrap();
    let host = host(Transport::Local, root.path());
    let read = async |path: &str, text: &str| {
        std::fs::write(root.path().join(&path[1..]), text).unwrap();
        let query = Query::Certificates { path: path.into() };
        let replies = hosts().ask(&host, vec![query]).await.unwrap();
        let [Reply::Value(pem)] = &replies[..] else { panic!("{replies:?}") };
        pem.as_str().unwrap().to_owned()
    };
    for path in ["/a.crt", "/a.conf", "/a.pem"] {
        world.put_certificate(path, 0..1000);
        let pem = read(path, world.text(path).unwrap()).await;
        assert!(pem.starts_with("-----BEGIN CERTIFICATE-----"), "{path}");
        assert_eq!(Reply::Value(pem.into()), world.certificates(path), "{path}");
    }
    let kubeconfig = world.text("/a.conf").unwrap();
    for key in ["'client-certificate-data':\n      ", "client-certificate-data: >- # new\n      "] {
        let respelled = kubeconfig.replace("client-certificate-data: ", key);
        assert_ne!(respelled, kubeconfig);
        assert_eq!(
            Reply::Value(read("/c.conf", &respelled).await.into()),
            world.certificates("/a.conf")
        );
    }
    let truncated = "-----BEGIN CERTIFICATE-----\nMII-----BEGIN PRIVATE KEY-----\nsecret\n";
    assert!(!read("/b.pem", truncated).await.contains("secret"));
    assert_eq!(read("/b.conf", "token: secret").await, "");
    let missing = vec![Query::Certificates { path: "/none".into() }];
    assert_eq!(hosts().ask(&host, missing).await.unwrap(), [Reply::Absent]);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn file_names_cannot_forge_replies() {
    use std::os::unix::ffi::OsStrExt as _;
    let root = tempfile::tempdir().unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    std::fs::create_dir(root.path().join("data")).unwrap();
    for name in [&b"x\nq 1 4242\n"[..], b"\xff"] {
        let name = std::ffi::OsStr::from_bytes(name);
        std::fs::write(root.path().join("data").join(name), "").unwrap();
    }
    let queries =
        vec![Query::Listing { path: "/data".into() }, Query::Locked { path: "/x".into() }];
    let replies = hosts.ask(&host, queries).await.unwrap();
    assert!(matches!(&replies[0], Reply::Listing { files, .. } if files.len() == 2), "{replies:?}");
    assert_eq!(replies[1], Reply::Processes(Vec::new()));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn expectations_are_checked_before_anything_is_in_place() {
    for transport in ALL {
        let root = tempfile::tempdir().unwrap();
        let hosts = hosts();
        let host = host(transport, root.path());
        hosts.act(&host, vec![write("/b", 0o644, b"foreign", Expect::Anything)]).await;
        let ops = |expect: Expect| {
            vec![
                write("/a", 0o600, b"new", Expect::AbsentOrSame),
                write("/b", 0o644, b"new", expect),
            ]
        };
        let refused = [Expect::AbsentOrSame, Expect::Sha256(sha256_hex(b"other"))];
        for expect in refused {
            let acted = hosts.act(&host, ops(expect)).await;
            assert_eq!(acted.replies, [], "{transport:?}");
            let error = acted.failed.unwrap();
            assert_eq!(error.summary, "File changed since the plan", "{transport:?} {error:?}");
            assert!(error.detail.contains("/b"), "{}", error.detail);
        }
        let replies = hosts.ask(&host, vec![file("/a")]).await.unwrap();
        assert_eq!(replies, [Reply::Absent], "{transport:?}");
        let gone = write("/c", 0o644, b"new", Expect::Sha256(sha256_hex(b"old")));
        assert!(hosts.act(&host, vec![gone]).await.failed.is_some(), "{transport:?}");
        for expect in [Expect::Sha256(sha256_hex(b"foreign")), Expect::AbsentOrSame] {
            let acted = hosts.act(&host, ops(expect)).await;
            assert!(acted.failed.is_none(), "{transport:?} {:?}", acted.failed);
        }
        if transport != Transport::Fake {
            let mut left: Vec<_> = std::fs::read_dir(root.path()).unwrap().collect();
            left.retain(|entry| {
                let name = entry.as_ref().unwrap().file_name();
                !["a", "b", ".quorate-owners"].contains(&name.to_str().unwrap())
            });
            assert!(left.is_empty(), "{transport:?} {left:?}");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn directories_are_created_and_removed() {
    for transport in ALL {
        let root = tempfile::tempdir().unwrap();
        let hosts = hosts();
        let host = host(transport, root.path());
        let (owner, group) = me();
        let ops = vec![
            Op::MakeDir { path: "/var/lib/etcd".into(), mode: 0o700, owner, group },
            write("/var/lib/etcd/member/wal", 0o600, b"x", Expect::AbsentOrSame),
            Op::RemoveDir { path: "/var/lib/etcd".into() },
        ];
        let acted = hosts.act(&host, ops).await;
        assert!(acted.failed.is_none(), "{transport:?} {:?}", acted.failed);
        let made = ["/var", "/var/lib", "/var/lib/etcd"].map(String::from).to_vec();
        assert_eq!(acted.replies[0], Reply::Written { made }, "{transport:?}");
        let look = || vec![Query::Directory { path: "/var/lib/etcd".into() }];
        let replies = hosts.ask(&host, look()).await.unwrap();
        assert!(
            matches!(replies[0], Reply::Directory { mode: 0o700, .. }),
            "{transport:?} {replies:?}"
        );
        let ops = vec![
            Op::RemoveTree { path: "/var/lib/etcd".into(), what: "data".into() },
            Op::RemoveDir { path: "/var/lib".into() },
            Op::RemoveDir { path: "/var/none".into() },
            Op::RemoveFile { path: "/var/none".into(), expect: Expect::Anything },
        ];
        let acted = hosts.act(&host, ops).await;
        assert_eq!(acted.replies, vec![Reply::Done; 4], "{transport:?} {:?}", acted.failed);
        assert_eq!(hosts.ask(&host, look()).await.unwrap(), [Reply::Absent]);
    }
}

/// The directory may be missing, and nothing is left behind in its parent.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn missing_directory_is_created_and_existing_one_is_kept() {
    use std::os::unix::fs::PermissionsExt as _;
    let root = tempfile::tempdir().unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    let (owner, group) = me();
    let make = |path: &str| Op::MakeMissingDir { path: path.into(), owner: owner.clone() };
    let log = Op::MakeDir { path: "/log".into(), mode: 0o711, owner: owner.clone(), group };
    let acted = hosts.act(&host, vec![log, make("/log"), make("/srv/wal")]).await;
    assert!(acted.failed.is_none(), "{:?}", acted.failed);
    let mode = |path| root.path().join(path).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!([mode("log"), mode("srv/wal")], [0o711, 0o755]);
}

/// Checks that removing what a killed run has already removed succeeds.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn removing_files_in_missing_directory_succeeds() {
    for transport in ALL {
        let root = tempfile::tempdir().unwrap();
        let hosts = hosts();
        let host = host(transport, root.path());
        let remove = |path: &str| Op::RemoveFile { path: path.into(), expect: Expect::Anything };
        let ops = vec![
            remove("/no/dir/a"),
            remove("/no/dir/b"),
            Op::RemoveDir { path: "/no/dir".into() },
            remove("/none/c"),
        ];
        let acted = hosts.act(&host, ops).await;
        assert_eq!(acted.replies, vec![Reply::Done; 4], "{transport:?} {:?}", acted.failed);
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn kind_of_a_failure_does_not_depend_on_its_wording() {
    let root = tempfile::tempdir().unwrap();
    let host = host(Transport::Local, root.path());
    for (script, seconds, summary) in [
        ("exec sleep 60", 1, "Command timed out"),
        ("echo The command timed out; exit 1", 60, "Step failed on a host"),
        ("echo A user other than root can replace it; exit 77", 60, "Step failed on a host"),
    ] {
        let argv = ["sh", "-c", script].map(str::to_owned).into();
        let run = Op::Run { argv, limit: std::time::Duration::from_secs(seconds), what: None };
        assert_eq!(hosts().act(&host, vec![run]).await.failed.unwrap().summary, summary);
    }
    // Only root distrusts the links of other users.
    if me().0 != "root" {
        return;
    }
    let link = root.path().join("link");
    std::fs::write(root.path().join("file"), "").unwrap();
    std::os::unix::fs::symlink(".", &link).unwrap();
    std::os::unix::fs::chown(root.path(), Some(12345), None).unwrap();
    let read = hosts().ask(&host, vec![file("/link/file")]).await.unwrap_err();
    let written = hosts().act(&host, vec![write("/link/new", 0o600, b"", Expect::Anything)]).await;
    assert_eq!(
        [read.summary, written.failed.unwrap().summary],
        ["Path is not controlled by root"; 2]
    );
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn odd_paths_are_refused() {
    for transport in ALL {
        let root = tempfile::tempdir().unwrap();
        let hosts = hosts();
        let host = host(transport, root.path());
        for path in ["/../x", "x", "/a/../../x", "/a\nb"] {
            let acted = hosts.act(&host, vec![write(path, 0o644, b"", Expect::Anything)]).await;
            assert_eq!(acted.failed.unwrap().summary, "Path refused", "{transport:?} {path}");
            assert_eq!(
                hosts.ask(&host, vec![file(path)]).await.unwrap_err().summary,
                "Path refused"
            );
        }
        let tree = Op::RemoveTree { path: "/var".into(), what: "all".into() };
        assert_eq!(hosts.act(&host, vec![tree]).await.failed.unwrap().summary, "Path refused");
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn writing_over_a_directory_fails() {
    for transport in REAL {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("d")).unwrap();
        let hosts = hosts();
        let host = host(transport, root.path());
        let acted = hosts.act(&host, vec![write("/d", 0o644, b"", Expect::Anything)]).await;
        assert!(acted.failed.is_some(), "{transport:?}");
        assert!(hosts.ask(&host, vec![file("/d")]).await.is_err(), "{transport:?}");
        let left = std::fs::read_dir(root.path()).unwrap().count();
        assert_eq!(left, 1, "{transport:?}");
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn file_is_written_twice_in_one_round_trip() {
    for transport in REAL {
        let root = tempfile::tempdir().unwrap();
        let first = Expect::Sha256(quorate_engine::digest::sha256_hex(b"first"));
        let ops = vec![
            write("/a", 0o644, b"first", Expect::AbsentOrSame),
            write("/a", 0o644, b"second", first),
        ];
        let acted = hosts().act(&host(transport, root.path()), ops).await;
        assert!(acted.failed.is_none(), "{transport:?} {:?}", acted.failed);
        assert_eq!(std::fs::read_to_string(root.path().join("a")).unwrap(), "second");
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn links_are_replaced_and_not_followed() {
    for transport in REAL {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        let victim = outside.path().join("victim");
        std::fs::write(&victim, "kept").unwrap();
        std::os::unix::fs::symlink(&victim, root.path().join("link")).unwrap();
        let hosts = hosts();
        let host = host(transport, root.path());
        let acted = hosts.act(&host, vec![write("/link", 0o644, b"new", Expect::Anything)]).await;
        assert!(acted.failed.is_none(), "{transport:?} {:?}", acted.failed);
        assert_eq!(std::fs::read_to_string(&victim).unwrap(), "kept");
        assert_eq!(std::fs::read_to_string(root.path().join("link")).unwrap(), "new");
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn default_acl_gives_no_access_to_new_files() {
    use std::os::unix::fs::PermissionsExt as _;
    let root = tempfile::tempdir().unwrap();
    // The kernel's encoding (`posix_acl_xattr.h`) of u::rwx,u:12345:rwx,g::rwx,m::rwx,o::rwx.
    let entries = [(1, u32::MAX), (2, 12345), (4, u32::MAX), (16, u32::MAX), (32, u32::MAX)];
    let entries = entries.map(|(tag, id)| [[tag, 0, 7, 0], id.to_le_bytes()].concat());
    let acl = [vec![2, 0, 0, 0], entries.concat()].concat();
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(root.path(), "system.posix_acl_default", &acl, flags).unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    let files = [("/pki/a.key", 0o600), ("/pki/b.key", 0o640), ("/pki/c.crt", 0o644)];
    let ops = files.map(|(path, mode)| write(path, mode, b"secret", Expect::AbsentOrSame));
    assert!(hosts.act(&host, ops.into()).await.failed.is_none());
    let mode = |path: &str| root.path().join(path).metadata().unwrap().permissions().mode() & 0o777;
    for (path, wanted) in files {
        assert_eq!(mode(&path[1..]), wanted, "{path}");
        let path = root.path().join(&path[1..]);
        let mut acl = [0; 99];
        assert!(rustix::fs::getxattr(&path, "system.posix_acl_access", &mut acl).is_err());
    }
    assert_eq!(mode("pki"), 0o755);
}

/// The attack runs while the script waits for the content of the file.
#[test]
fn file_renamed_onto_a_staged_file_keeps_its_owner_and_mode() {
    use std::io::Write as _;
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
    use std::process::{Command, Stdio};
    let root = tempfile::tempdir().unwrap();
    let victim = std::fs::File::create(root.path().join("ca.key")).unwrap();
    victim.set_permissions(std::fs::Permissions::from_mode(0o600)).unwrap();
    let access = || victim.metadata().map(|found| (found.uid(), found.mode())).unwrap();
    let before = access();
    let mut op = write("/member.key", 0o755, b"content", Expect::Anything);
    if let (0, Op::WriteFile { owner, .. }) = (before.0, &mut op) {
        *owner = "daemon".to_owned();
    }
    let name = "h1".to_owned();
    let prefix = root.path().display().to_string();
    let scripts = super::script::Scripts {
        name,
        root: prefix,
        binaries: Arc::default(),
        files: Default::default(),
        compressor: Arc::default(),
    };
    let (pods, compressed) = Default::default();
    let input = super::script::act::request(&scripts, &[vec![op]], &pods, &compressed).input;
    let (script, content) = input.split_at(input.len() - "content.\n".len());
    let mut sh = Command::new("sh");
    sh.args(super::script::arguments(false)).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut sh = sh.spawn().unwrap();
    sh.stdin.as_ref().unwrap().write_all(script).unwrap();
    while std::fs::read_dir(root.path()).unwrap().count() < 2 {
        assert!(sh.try_wait().unwrap().is_none());
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    std::fs::rename(root.path().join("ca.key"), root.path().join(".member.key.quorate")).unwrap();
    sh.stdin.take().unwrap().write_all(content).unwrap();
    sh.wait().unwrap();
    assert_eq!(access(), before);
    assert_eq!(std::fs::read(root.path().join("member.key")).unwrap(), b"content");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn staging_directory_is_reused_only_if_it_is_private() {
    use std::os::unix::fs::PermissionsExt as _;
    for (mode, is_private) in [(0o700, true), (0o777, false)] {
        let root = tempfile::tempdir().unwrap();
        let staging = root.path().join(".key.quorate.d");
        std::fs::create_dir(&staging).unwrap();
        std::fs::write(staging.join(".key.quorate"), "left behind").unwrap();
        if !is_private {
            std::fs::write(staging.join("keeps the directory from being removed"), "").unwrap();
        }
        std::fs::set_permissions(&staging, std::fs::Permissions::from_mode(mode)).unwrap();
        let hosts = hosts();
        let host = host(Transport::Local, root.path());
        let acted = hosts.act(&host, vec![write("/key", 0o600, b"new", Expect::Anything)]).await;
        assert_eq!(acted.failed.is_none(), is_private, "{:?}", acted.failed);
        assert_eq!([root.path().join("key").exists(), !staging.exists()], [is_private; 2]);
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn write_that_expects_a_file_creates_none() {
    for transport in ALL {
        let root = tempfile::tempdir().unwrap();
        let hosts = hosts();
        let host = host(transport, root.path());
        let replace = || vec![write("/key", 0o600, b"new", Expect::Present)];
        let error = hosts.act(&host, replace()).await.failed.unwrap();
        assert_eq!(error.summary, "File changed since the plan", "{transport:?}");
        hosts.act(&host, vec![write("/key", 0o600, b"old", Expect::AbsentOrSame)]).await;
        assert!(hosts.act(&host, replace()).await.failed.is_none(), "{transport:?}");
    }
}

#[tokio::test]
async fn directory_transport_does_not_escape_its_root() {
    let root = tempfile::tempdir().unwrap();
    let outside = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(outside.path(), root.path().join("out")).unwrap();
    std::fs::write(outside.path().join("x"), "secret").unwrap();
    let hosts = hosts();
    let host = host(Transport::Directory, root.path());
    assert!(hosts.ask(&host, vec![file("/out/x")]).await.is_err());
    let acted = hosts.act(&host, vec![write("/out/y", 0o644, b"", Expect::Anything)]).await;
    assert_eq!(acted.failed.unwrap().summary, "Path refused");
    assert!(!outside.path().join("y").exists());
    let (owner, group) = me();
    let make = Op::MakeDir { path: "/out".into(), mode: 0o711, owner, group };
    assert_eq!(hosts.act(&host, vec![make]).await.failed.unwrap().summary, "Path refused");
    let mode = std::fs::metadata(outside.path()).unwrap().permissions();
    assert_ne!(std::os::unix::fs::PermissionsExt::mode(&mode) & 0o777, 0o711);
}

#[tokio::test]
async fn directory_transport_records_owners_unknown_locally() {
    let root = tempfile::tempdir().unwrap();
    let hosts = hosts();
    let host = host(Transport::Directory, root.path());
    let op = Op::WriteFile {
        path: "/etc/x".into(),
        mode: 0o640,
        owner: "etcd-user".into(),
        group: "etcd-group".into(),
        content: Content::Plain(Arc::from(&b"x"[..])),
        expect: Expect::AbsentOrSame,
    };
    hosts.act(&host, vec![op]).await;
    let replies = Hosts::default().ask(&host, vec![file("/etc/x")]).await.unwrap();
    let Reply::File(read) = &replies[0] else { panic!("{replies:?}") };
    assert_eq!(
        (&*read.owner.name, &*read.group.name, read.mode),
        ("etcd-user", "etcd-group", 0o640)
    );
    let remove = Op::RemoveFile { path: "/etc/x".into(), expect: Expect::Anything };
    hosts.act(&host, vec![remove]).await;
    assert!(!root.path().join(".quorate-owners").exists());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn one_failing_object_does_not_stop_the_others() {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("taken"), "foreign").unwrap();
    let hosts = Arc::new(hosts());
    let host = host(Transport::Local, root.path());
    let objects = [
        vec![write("/one", 0o644, b"1", Expect::AbsentOrSame)],
        vec![
            write("/below/two", 0o644, &[7; 100_000], Expect::AbsentOrSame),
            write("/taken", 0o644, b"2", Expect::AbsentOrSame),
        ],
        vec![
            Op::RemoveFile { path: "/taken".into(), expect: Expect::Sha256("0".repeat(64)) },
            write("/never", 0o644, &[8; 100_000], Expect::AbsentOrSame),
        ],
        vec![write("/three", 0o644, b"3", Expect::AbsentOrSame)],
    ];
    let counted = Counted::open(&hosts, &host);
    let acts = objects.map(|ops| {
        let hosts = hosts.clone();
        let host = host.clone();
        tokio::spawn(async move { hosts.act(&host, ops).await })
    });
    let mut failed = Vec::new();
    for act in acts {
        failed.push(act.await.unwrap().failed.is_some());
    }
    assert_eq!(failed, [false, true, true, false]);
    assert!((1..=2).contains(&counted.round_trips()), "{}", counted.round_trips());
    let read = |name: &str| std::fs::read_to_string(root.path().join(name)).ok();
    assert_eq!(read("three").as_deref(), Some("3"));
    assert_eq!(read("taken").as_deref(), Some("foreign"));
    assert_eq!((read("never"), read("below/two")), (None, None));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn readers_are_found_by_arguments_environment_and_config_file() {
    let hosts = hosts();
    let mut host = host(Transport::Local, std::path::Path::new(""));
    host.connection = host.connection.replace("\"root\":\"\"", "\"root\":null").into();
    let document = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&document, "tls:\n  key-file: '/told/c' # was /told/d\n").unwrap();
    let mut command = std::process::Command::new("bash");
    command.args(["-c", "read", "--cert-file=/told/a", "--config-file"]).arg(document.path());
    let mut child =
        command.env("CA", "/told/b").stdin(std::process::Stdio::piped()).spawn().unwrap();
    let paths = ["/told/a", "/told/b", "/told/c", "/told/d", "/told"];
    let queries = paths.map(|path| Query::Readers { executable: "bash".into(), path: path.into() });
    let replies = hosts.ask(&host, queries.into()).await;
    child.wait().unwrap();
    let expected = [1, 1, 1, 0, 0].map(|count| Reply::Processes(vec![child.id(); count]));
    assert_eq!(replies.unwrap(), expected);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn process_of_another_user_is_no_reader_and_gets_no_file_read_as_root() {
    use std::os::unix::process::CommandExt as _;
    if me().0 != "root" {
        return;
    }
    let hosts = hosts();
    let mut host = host(Transport::Local, std::path::Path::new(""));
    host.connection = host.connection.replace("\"root\":\"\"", "\"root\":null").into();
    let files = [(); 4].map(|()| tempfile::NamedTempFile::new().unwrap());
    let [own, roots, hidden, config] = files.each_ref().map(|file| file.path().to_str().unwrap());
    std::fs::write(config, hidden).unwrap();
    let give = |path| std::os::unix::fs::chown(path, Some(12345), None).unwrap();
    [own, hidden].into_iter().for_each(give);
    let mut command = std::process::Command::new("bash");
    command.args(["-c", "read", own, roots, "--config-file", config]).uid(12345).gid(12345);
    let mut child = command.stdin(std::process::Stdio::piped()).spawn().unwrap();
    let query = |path: &str| Query::Readers { executable: "bash".into(), path: path.into() };
    let readers = |count| Reply::Processes(vec![child.id(); count]);
    let replies = hosts.ask(&host, [own, roots, hidden].map(query).into()).await;
    assert_eq!(replies.unwrap(), [1, 0, 0].map(readers));
    give(config);
    assert_eq!(hosts.ask(&host, vec![query(hidden)]).await.unwrap(), [readers(1)]);
    child.wait().unwrap();
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn this_machine_has_facts_and_processes() {
    let hosts = hosts();
    let mut host = host(Transport::Local, std::path::Path::new(""));
    host.connection = host.connection.replace("\"root\":\"\"", "\"root\":null").into();
    let mut child = std::process::Command::new("sleep").arg("61.875").spawn().unwrap();
    let process = |words: &[&str]| Query::Process {
        arguments: words.iter().map(|word| word.to_string()).collect(),
        since: None,
    };
    let since = |path: &str| Query::Process {
        arguments: vec!["61.875".to_owned()],
        since: Some(path.to_owned()),
    };
    let later = tempfile::NamedTempFile::new().unwrap();
    let soon = std::time::SystemTime::now() + std::time::Duration::from_secs(60);
    later.as_file().set_modified(soon).unwrap();
    let queries = vec![
        Query::Facts,
        process(&["61.875"]),
        process(&["61.875", "sleep"]),
        process(&["61.87"]),
        process(&["61.875", "walk"]),
        since("/proc/self/cmdline-is-not-there"),
        since("/bin/sh"),
        since(later.path().to_str().unwrap()),
        Query::Executable { name: "sleep".to_owned() },
        Query::Locked { path: later.path().to_str().unwrap().to_owned() },
        Query::Locked { path: "/bin/sh".to_owned() },
    ];
    later.as_file().lock().unwrap();
    let counted = Counted::open(&hosts, &host);
    let replies = hosts.ask(&host, queries).await;
    child.kill().unwrap();
    let _ = child.wait();
    let replies = replies.unwrap();
    assert_eq!(replies[1], Reply::Processes(vec![child.id()]));
    assert_eq!(replies[2], Reply::Processes(vec![child.id()]));
    assert_eq!(replies[3..5], [Reply::Processes(vec![]), Reply::Processes(vec![])]);
    assert_eq!(replies[5], Reply::Processes(vec![]), "there is no such file");
    assert_eq!(replies[6], Reply::Processes(vec![child.id()]), "the process is newer than /bin/sh");
    assert_eq!(replies[7], Reply::Processes(vec![]), "the process is older than the file");
    let Reply::Processes(programs) = &replies[8] else { panic!("{replies:?}") };
    assert!(programs.contains(&child.id()));
    assert_eq!(replies[9], Reply::Processes(vec![std::process::id()]));
    assert_eq!(replies[10], Reply::Processes(vec![]));
    let Reply::Value(facts) = &replies[0] else { panic!("{replies:?}") };
    for fact in ["hostname", "arch", "cgroup_version", "clock_ms"] {
        assert!(facts.attr(fact).is_some_and(|value| !value.is_null()), "{fact} of {facts:?}");
    }
    assert_eq!(counted.round_trips(), 1);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn disk_and_owner_of_a_directory_are_reported() {
    use std::os::unix::fs::DirBuilderExt as _;
    let root = tempfile::tempdir().unwrap();
    std::fs::DirBuilder::new().mode(0o700).create(root.path().join("wal")).unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    let owner = |user: &str| Query::OtherOwner { path: "/wal".into(), user: user.into() };
    let queries = vec![Query::Disk { path: "/not/yet".into() }, owner(&me().0), owner("54321")];
    let replies = hosts.ask(&host, queries).await.unwrap();
    assert!(matches!(replies[0], Reply::Disk(disk) if disk.free > 0), "{replies:?}");
    assert_eq!(replies[1..], [Reply::Absent, Reply::Value(me().0.into())]);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn local_script_gets_neither_the_environment_nor_the_terminal() {
    assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some(), "cargo sets this variable");
    let root = tempfile::tempdir().unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    let own = std::fs::read_to_string("/proc/self/stat").unwrap();
    let session = own.rsplit_once(") ").unwrap().1.split(' ').nth(3).unwrap();
    let script = r#"[ -z "$CARGO_MANIFEST_DIR" ] && [ "$(cut -d' ' -f6 /proc/$$/stat)" != "$0" ]"#;
    let argv = ["sh", "-c", script, session].map(String::from).into();
    let run = Op::Run { argv, limit: std::time::Duration::from_secs(10), what: None };
    assert!(hosts.act(&host, vec![run]).await.failed.is_none());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn hard_link_follows_no_directory_link_that_another_user_can_replace() {
    use std::os::unix::fs::{PermissionsExt as _, symlink};
    let root = tempfile::tempdir().unwrap();
    let [private, shared] = ["private", "shared"].map(|name| root.path().join(name));
    [&private, &shared].iter().for_each(|dir| std::fs::create_dir(dir).unwrap());
    std::fs::set_permissions(&shared, std::fs::Permissions::from_mode(0o777)).unwrap();
    std::fs::write(private.join("key"), "secret").unwrap();
    symlink(&private, shared.join("pki")).unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    let link = |dir| vec![Op::Link { path: format!("{dir}/key"), link: format!("{dir}/copy") }];
    // Only root needs the protection.
    let is_root = std::os::unix::fs::MetadataExt::uid(&private.metadata().unwrap()) == 0;
    assert_eq!(hosts.act(&host, link("/shared/pki")).await.failed.is_some(), is_root);
    assert!(hosts.act(&host, link("/private")).await.failed.is_none());
    assert_eq!(std::fs::read_to_string(private.join("copy")).unwrap(), "secret");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn digest_is_cached_only_for_an_unchanged_binary_that_only_root_can_change() {
    use std::os::unix::fs::PermissionsExt as _;
    if me().0 != "root" {
        return;
    }
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("run")).unwrap();
    let cache = root.path().join("run/quorate.digests");
    let host = host(Transport::Local, root.path());
    let [old, new] = [1, 2].map(|byte| vec![byte; 2 << 20]);
    let files = [("a binary", 0o755), ("shared", 0o775), ("secret", 0o600), ("recent", 0o755)];
    for (name, mode) in files {
        if name == "recent" {
            std::thread::sleep(std::time::Duration::from_secs(2));
        }
        let path = root.path().join(name);
        std::fs::write(&path, &old).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    }
    let digests = async || {
        let hosts = hosts();
        let query =
            |(name, _)| Query::File { path: format!("/{name}"), content: WantContent::Never };
        let replies = hosts.ask(&host, files.map(query).into()).await.unwrap();
        hosts.close().await;
        let digest = |reply| if let Reply::File(file) = reply { file.sha256 } else { panic!() };
        replies.into_iter().map(digest).collect::<Vec<_>>()
    };
    let hashed = &*sha256_hex(&old);
    assert_eq!(digests().await, [hashed; 4]);
    let cached = &*"c".repeat(64);
    let mark = |digest: &str| {
        let marked = std::fs::read_to_string(&cache).unwrap().replace(digest, cached);
        std::fs::write(&cache, marked).unwrap();
    };
    mark(hashed);
    assert_eq!(digests().await, [cached, hashed, hashed, hashed]);

    let binary = root.path().join("a binary");
    let modified = binary.metadata().unwrap().modified().unwrap();
    std::fs::write(&binary, &new).unwrap();
    std::fs::File::open(&binary).unwrap().set_modified(modified).unwrap();
    assert_eq!(digests().await[0], sha256_hex(&new));

    // An upload is verified, so the next plan need not hash it.
    let source = root.path().join("source");
    std::fs::write(&source, vec![3; 2 << 20]).unwrap();
    let upload = super::local::local_file(&source).unwrap();
    let mut op = write("/a binary", 0o755, b"", Expect::Anything);
    if let Op::WriteFile { content, .. } = &mut op {
        *content = Content::File(upload.clone());
    }
    assert!(hosts().act(&host, vec![op]).await.failed.is_none());
    mark(&upload.sha256);
    assert_eq!(digests().await[0], cached);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn local_file_is_uploaded_unless_it_has_changed() {
    let root = tempfile::tempdir().unwrap();
    let source = tempfile::NamedTempFile::new().unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, root.path());
    let bytes: Vec<u8> = (0..251).cycle().take(600_000).collect();
    std::fs::write(&source, &bytes).unwrap();
    let mut op = write("/binary", 0o755, b"", Expect::Anything);
    if let Op::WriteFile { content, .. } = &mut op {
        *content = Content::File(super::local::local_file(source.path()).unwrap());
    }
    assert!(hosts.act(&host, vec![op.clone()]).await.failed.is_none());
    for changed in [vec![0; 600_000], vec![0; 10]] {
        std::fs::write(&source, changed).unwrap();
        assert!(hosts.act(&host, vec![op.clone()]).await.failed.is_some());
        assert_eq!(std::fs::read(root.path().join("binary")).unwrap(), bytes);
    }
    assert!(super::local::local_file("/dev/zero".as_ref()).is_err());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn tracker_follows_the_steps_and_the_upload_of_a_running_script() {
    let dir = tempfile::tempdir().unwrap();
    let hosts = hosts();
    let host = host(Transport::Local, dir.path());
    let path = dir.path().join("source");
    std::fs::write(&path, b"content").unwrap();
    let sha256 = quorate_engine::digest::sha256_hex(b"content");
    let file = quorate_engine::world::LocalFile { path, size: 7, sha256 };
    let mut upload = write("/a", 0o644, b"", Expect::Anything);
    let Op::WriteFile { content, .. } = &mut upload else { panic!("not a write") };
    *content = Content::File(file.clone());
    let argv = vec!["sleep".to_owned(), "2".to_owned()];
    let ops = vec![upload, Op::Run { argv, limit: std::time::Duration::from_secs(30), what: None }];
    let (tracker, mut position) = tokio::sync::watch::channel(Default::default());
    tokio::select! {
        acted = hosts.act_tracked(&host, ops, tracker) => panic!("not tracked: {acted:?}"),
        reached = position.wait_for(|position| position.done == 1) => {
            assert_eq!(reached.unwrap().upload, Some((file, 7)));
        }
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn file_that_is_read_again_has_its_current_content() {
    let root = tempfile::tempdir().unwrap();
    let host = host(Transport::Local, root.path());
    let hosts = hosts();
    for text in ["first", "first", "", "second", "first"] {
        std::fs::write(root.path().join("file"), text).unwrap();
        let query = |content| Query::File { path: "/file".to_owned(), content };
        let queries = vec![query(WantContent::Always), query(WantContent::Never)];
        let replies = hosts.ask(&host, queries).await.unwrap();
        let [Reply::File(always), Reply::File(never)] = &replies[..] else { panic!("{replies:?}") };
        assert_eq!(always.content.as_deref(), Some(text.as_bytes()));
        assert_eq!(never.content, None);
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn compressed_executable_arrives_among_other_files() {
    let root = tempfile::tempdir().unwrap();
    let source = tempfile::NamedTempFile::new().unwrap();
    let bytes: Vec<u8> = (0..251).cycle().take(3 << 20).collect();
    std::fs::write(&source, &bytes).unwrap();
    let file = super::local::local_file(source.path()).unwrap();
    let upload = |path: &str, mode: u32| {
        let mut op = write(path, mode, b"", Expect::Anything);
        let Op::WriteFile { content, .. } = &mut op else { panic!("not a write") };
        *content = Content::File(file.clone());
        op
    };
    assert!(super::compression::candidate(&upload("/snapshot", 0o600)).is_none());
    let compressed = super::compression::Compressor::default().compress(&[&file]).await;
    assert!(compressed[&file.sha256].size < file.size / 10);

    let ops = vec![upload("/a", 0o755), write("/b", 0o644, b"b", Expect::Anything)];
    let acted = hosts().act(&host(Transport::Local, root.path()), ops).await;
    assert_eq!(acted.failed, None);
    assert_eq!(std::fs::read(root.path().join("a")).unwrap(), bytes);
    assert_eq!(std::fs::read(root.path().join("b")).unwrap(), b"b");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn inventory_has_the_size_of_the_machine_and_its_missing_tools() {
    let root = tempfile::tempdir().unwrap();
    let tools = ["sh", "no-such-tool"].map(str::to_owned).into();
    let query = Query::Inventory { tools, modules: Vec::new() };
    let replies = hosts().ask(&host(Transport::Local, root.path()), vec![query]).await.unwrap();
    let [Reply::Inventory(inventory)] = &replies[..] else { panic!("{replies:?}") };
    assert!(inventory.cpus >= Some(1) && inventory.memory_mib >= Some(1), "{inventory:?}");
    assert!(inventory.disk_mib >= Some(1), "{inventory:?}");
    assert_eq!(inventory.missing_tools, ["no-such-tool"]);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn proxy_gets_the_login_and_its_status_is_returned() {
    use std::io::{BufRead as _, BufReader, Write as _};

    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = ("127.0.0.1".to_owned(), listener.local_addr().unwrap().port());
    let server = std::thread::spawn(move || {
        let (stream, _) = listener.accept().unwrap();
        let lines = BufReader::new(&stream).lines().map(Result::unwrap);
        let request: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        (&stream).write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").unwrap();
        request
    });
    let authorization = Some(Content::Secret(std::sync::Arc::new(b"Basic YTpi".to_vec().into())));
    let query = Query::Tunnel { proxy, authorization, to: "registry.test:443".to_owned() };
    let root = tempfile::tempdir().unwrap();
    let replies = hosts().ask(&host(Transport::Local, root.path()), vec![query]).await.unwrap();
    assert_eq!(replies, [Reply::Http { status: 403, body: [].into() }]);
    let expected = [
        "CONNECT registry.test:443 HTTP/1.1",
        "Host: registry.test:443",
        "Proxy-Authorization: Basic YTpi",
    ];
    assert_eq!(server.join().unwrap(), expected);
}
