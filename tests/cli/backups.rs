//! Finding and reading Quorate's encrypted snapshots: as files, on this computer, and in a bucket
//! that has moved.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use quorate_operations::backup::archive;
use quorate_operations::backup::snapshot_file::{IfDamaged, OpenSnapshot};
use quorate_providers::seal::{Sealer, Unsealer};
use serde_json::{Value as Json, json};

use super::Workspace;
use super::compatibility::fixture;
use super::hardening::{CLUSTER, SNAPSHOT};
use super::saved::{path, refused, succeeds, text};
use super::unreachable_hosts::applied;

/// The backup of 0.1.0, and the cluster ID in its name.
const RECORDED: &str = "etcd-20270104T205424Z-1c009d17d66d7d00-r751.db.gz.age";
const RECORDED_ID: &str = "1c009d17d66d7d00";
const AS_RECORDED: &str = "QUORATE_IDENTITY=identity.txt";
const IDENTITY: &str = "../home/.config/quorate/identity.txt";
const STATE: &str = "quorate.state.json";

fn state(workspace: &Workspace) -> Json {
    fs::read_to_string(path(workspace, STATE)).unwrap().parse().unwrap()
}

fn identity(workspace: &Workspace, file: &str) -> Unsealer {
    Unsealer::with_identities(&fs::read_to_string(path(workspace, file)).unwrap()).unwrap()
}

/// Returns an archive of a snapshot without Kubernetes objects. `location` has the fields of the
/// manifest that say where it belongs.
fn archive_for(identity: &Unsealer, mut location: Json) -> Vec<u8> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(SNAPSHOT).unwrap();
    let snapshot = OpenSnapshot::open(file, "test".into(), IfDamaged::Refuse).unwrap();
    location["sha256"] = json!(snapshot.sha256);
    let manifest = serde_json::from_value(location).unwrap();
    let sealer = Sealer::for_recipients(identity.recipients()).unwrap();
    let mut output = Vec::new();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(archive::write(&snapshot, &manifest, &sealer, &mut output)).unwrap();
    output
}

fn local_archive(identity: &Unsealer) -> Vec<u8> {
    archive_for(identity, json!({ "url": "", "cluster_id": "", "revision": 1 }))
}

/// Puts a backup from January of `year` on this computer.
fn keep(workspace: &Workspace, cluster_id: &str, year: u32, content: &[u8]) -> PathBuf {
    let dir = path(workspace, &format!("../home/.local/share/quorate/backups/{cluster_id}"));
    fs::create_dir_all(&dir).unwrap();
    let file = dir.join(format!("etcd-{year}0101T000000Z-{cluster_id}-r{year}.db.gz.age"));
    fs::write(&file, content).unwrap();
    file
}

fn plaintext_files(workspace: &Workspace) -> usize {
    let files = fs::read_dir(path(workspace, ".quorate")).unwrap();
    files.filter(|file| file.as_ref().unwrap().path().extension() == Some("db".as_ref())).count()
}

#[test]
fn backup_of_0_1_0_is_read_as_a_local_file() {
    let workspace = applied(CLUSTER);
    fs::copy(fixture("identity.txt"), path(&workspace, "identity.txt")).unwrap();
    // The content decides, and not the name.
    for name in [RECORDED, "renamed.db"] {
        fs::copy(fixture(RECORDED), path(&workspace, name)).unwrap();
        let shown = succeeds(&workspace, &format!("{AS_RECORDED} quorate snapshot show {name}"));
        assert!(shown.contains("configmaps"), "{shown}");
    }
    succeeds(&workspace, &format!("{AS_RECORDED} quorate snapshot diff {RECORDED} renamed.db"));
    // Only the decrypted content shows what kind of keys the prefix has.
    let export = format!("quorate snapshot export {RECORDED} -prefix=/registry/namespaces/");
    let why = refused(&workspace, &format!("{AS_RECORDED} {export}"), 1);
    assert!(why.contains("has only Kubernetes"), "{why}");

    for command in ["snapshot show", "snapshot verify", "restore"] {
        let why = refused(&workspace, &format!("quorate {command} {RECORDED}"), 1);
        assert!(why.contains("Cannot decrypt snapshot"), "{command}: {why}");
    }
    let whole = local_archive(&identity(&workspace, IDENTITY));
    fs::write(path(&workspace, "whole.age"), &whole).unwrap();
    let verified = text(&workspace.run("quorate snapshot verify whole.age"));
    assert!(verified.contains("Starting a temporary etcd"), "{verified}");
    fs::write(path(&workspace, "cut.age"), &whole[..whole.len() - 1]).unwrap();
    for command in ["snapshot show", "snapshot verify", "restore"] {
        let why = refused(&workspace, &format!("quorate {command} cut.age"), 3);
        assert!(why.contains("cut.age is truncated"), "{command}: {why}");
    }
    assert_eq!(plaintext_files(&workspace), 0);
}

#[test]
fn only_the_backups_of_this_cluster_are_found() {
    let workspace = applied(CLUSTER);
    let content = local_archive(&identity(&workspace, IDENTITY));
    let lineage = state(&workspace)["lineage"].as_str().unwrap().to_owned();
    for (cluster_id, year, owner) in [
        ("aa", 2020, format!("{lineage} module.etcd.etcd_cluster.this")),
        ("bb", 2021, format!("{lineage} module.other.etcd_cluster.this")),
        ("cc", 2022, "another-state module.etcd.etcd_cluster.this".to_owned()),
    ] {
        let file = keep(&workspace, cluster_id, year, &content);
        fs::write(file.with_file_name("owner"), owner).unwrap();
    }
    for command in ["list", "show latest"] {
        let output = succeeds(&workspace, &format!("quorate snapshot {command}"));
        assert!(output.contains("-aa-r2020"), "{output}");
        assert!(!output.contains("-bb-") && !output.contains("-cc-"), "{output}");
    }
}

/// Sets an attribute wherever it occurs in a state.
fn set_everywhere(json: &mut Json, name: &str, value: &Json) {
    match json {
        Json::Array(items) => items.iter_mut().for_each(|item| set_everywhere(item, name, value)),
        Json::Object(fields) => {
            for (key, field) in fields {
                match key == name {
                    true => field.clone_from(value),
                    false => set_everywhere(field, name, value),
                }
            }
        }
        _ => {}
    }
}

/// Returns the variables for the recorded cluster's operator, whose `ssh` reaches nothing.
pub fn with_lost_machines(workspace: &Workspace) -> String {
    let ssh = path(workspace, "ssh");
    fs::write(&ssh, "#!/bin/sh\necho 'ssh: connect to host: No route to host' >&2\nexit 255\n")
        .unwrap();
    fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();
    format!("PATH={} {AS_RECORDED}", path(workspace, "").display())
}

#[test]
fn latest_of_kubernetes_has_objects_even_if_a_restore_has_superseded_its_cluster() {
    let workspace = applied("");
    let mut state = fs::read_to_string(fixture(STATE)).unwrap().parse().unwrap();
    set_everywhere(&mut state, "snapshots_s3", &Json::Null);
    state["clusters"][0]["superseded"] = json!(["aa"]);
    fs::write(path(&workspace, STATE), state.to_string()).unwrap();
    fs::copy(fixture("identity.txt"), path(&workspace, "identity.txt")).unwrap();
    let show = format!("{} quorate snapshot show latest", with_lost_machines(&workspace));

    keep(&workspace, RECORDED_ID, 2021, &local_archive(&identity(&workspace, "identity.txt")));
    let why = refused(&workspace, &show, 1);
    assert!(why.contains("Kubernetes objects") && why.contains("Snapshot not found"), "{why}");

    keep(&workspace, "aa", 2020, &fs::read(fixture(RECORDED)).unwrap());
    let shown = succeeds(&workspace, &show);
    assert!(shown.contains("-aa-r2020") && shown.contains("configmaps"), "{shown}");
}

/// Starts a server that handles each connection with `serve`, and returns its URL.
fn server(serve: impl Fn(TcpStream) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().flatten().for_each(serve));
    url
}

/// Answers a request to a bucket that has one small object.
fn serve_object(mut connection: TcpStream, key: &str, object: &[u8]) {
    let lines = BufReader::new(&connection).lines().map(Result::unwrap);
    let request: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let size = object.len();
    let listing = format!(
        "<ListBucketResult><Contents><Key>{key}</Key><Size>{size}</Size>\
         <LastModified>2020-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>"
    );
    let is_listing = request[0].contains("list-type");
    let body = if is_listing { listing.as_bytes() } else { object };
    let status = match request.iter().any(|line| line.starts_with("range:")) {
        true => format!("206 Partial Content\r\nContent-Range: bytes 0-{}/{size}", size - 1),
        false => "200 OK".to_owned(),
    };
    let headers =
        "ETag: \"1\"\r\nLast-Modified: Wed, 01 Jan 2020 00:00:00 GMT\r\nConnection: close";
    let length = body.len();
    write!(connection, "HTTP/1.1 {status}\r\n{headers}\r\nContent-Length: {length}\r\n\r\n")
        .unwrap();
    if !request[0].starts_with("HEAD") {
        connection.write_all(body).unwrap();
    }
}

#[test]
#[cfg(feature = "remote-state")]
fn corrected_endpoint_is_used_and_the_dead_one_blocks_nothing() {
    const KEY: &str = "p/etcd-20200101T000000Z-aa-r5.db.gz.age";
    let with_endpoint = |endpoint: &str| {
        let recipients = format!(r#"recipients = ["age1{}"]"#, "q".repeat(58));
        let s3 = format!(r#"bucket = "b", prefix = "p", endpoint = "{endpoint}", {recipients}"#);
        CLUSTER.replace("{}", &format!("{{ s3 = {{ {s3} }} }}"))
    };
    let dead = server(drop);
    let workspace = applied(&with_endpoint(&dead));
    let url = format!("s3://b/{KEY}");
    let location = json!({ "endpoint": dead, "url": url, "cluster_id": "aa", "revision": 5 });
    let object = archive_for(&identity(&workspace, IDENTITY), location);
    let moved = server(move |connection| serve_object(connection, KEY, &object));
    fs::write(path(&workspace, "main.hcl"), with_endpoint(&moved)).unwrap();

    let run = |command: &str| {
        workspace.run(&format!("AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=s quorate {command}"))
    };
    for command in ["snapshot list", "snapshot show latest", &format!("snapshot show {url}")] {
        let output = run(command);
        assert!(output.status.success() && text(&output).contains(KEY), "{}", text(&output));
        assert_eq!(text(&output).contains("Former bucket skipped"), !command.contains(&url));
    }
    for snapshot in ["latest", &url] {
        let output = text(&run(&format!("restore {snapshot}")));
        assert!(output.contains(&format!("Downloading {url}")), "{output}");
        assert!(!output.contains("was uploaded as"), "{output}");
    }
}
