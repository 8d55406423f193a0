//! The limits on an attacker who can write a state that is not signed. `tests/backends/signing.rs`
//! covers signed states.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use quorate_providers::tls::Certificate;
use serde_json::{Value as Json, json};

use super::Workspace;
use super::saved::{path, refused, succeeds, text};
use super::unreachable_hosts::applied;

const CLUSTER: &str = r#"module "etcd" {
  source         = "builtin:etcd-systemd"
  transport      = "directory"
  packages       = []
  binary_version = "3.5.36"
  key_algorithm  = "ECDSA-P256"
  snapshots      = {}
  members        = { infra0 = "10.0.0.6" }
}
"#;
const CA: &str = "module.etcd.pki_ca.this[\"etcd-ca\"]";
const CERTIFICATE: &str = "module.etcd.pki_certificate.member[\"infra0\"]";
const FILE: &str = "module.etcd.host_file.trusted_cas[\"infra0\"]";
const MEMBER: &str = "module.etcd.etcd_service.member[\"infra0\"]";
const FOREIGN_CA: &str = include_str!("../../providers/tests/x509/fixtures/kubeadm-1.20.2/ca.crt");
pub const SNAPSHOT: &[u8] =
    include_bytes!("../../providers/src/etcd/backup/snapshot_file/testdata/150-keys.db");

fn edit_objects(workspace: &Workspace, edit: impl FnOnce(&mut Json)) {
    let file = path(workspace, "quorate.state.json");
    let mut state: Json = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    edit(&mut state["objects"]);
    fs::write(file, state.to_string()).unwrap();
}

/// Adds a file that is only in the state, on a host with other connection settings.
fn add_orphan(workspace: &Workspace, file: &str, settings: &Json) {
    edit_objects(workspace, |objects| {
        let mut orphan = objects[FILE].clone();
        orphan["depends_on"] = json!([]);
        orphan["attributes"]["path"] = json!(file);
        orphan["attributes"]["created_directories"] = json!([]);
        for (name, value) in settings.as_object().unwrap() {
            orphan["attributes"]["host"][name] = value.clone();
        }
        objects["host_file.orphan"] = orphan;
    });
}

#[test]
fn certificate_appended_to_a_ca_is_not_trusted() {
    let workspace = applied(CLUSTER);
    edit_objects(&workspace, |objects| {
        let pem = &mut objects[CA]["attributes"]["certificate_pem"];
        *pem = json!(format!("{}{FOREIGN_CA}", pem.as_str().unwrap()));
    });
    let why = refused(&workspace, "quorate apply -auto-approve", 1);
    assert!(why.contains("Unexpected CA certificate in the state"), "{why}");
    let trusted = fs::read_to_string(path(&workspace, "hosts/infra0/etc/etcd/ca.crt")).unwrap();
    assert!(!trusted.contains(FOREIGN_CA));
}

#[test]
fn renewal_signs_no_name_that_only_the_state_has() {
    let sans = json!(["marker.example", "peer.etcd.invalid"]);
    for (name, value) in [("common_name", json!("root")), ("sans", sans)] {
        let workspace = applied(CLUSTER);
        let file = path(&workspace, "hosts/infra0/etc/etcd/member.crt");
        let before = fs::read(&file).unwrap();
        edit_objects(&workspace, |objects| {
            objects[CERTIFICATE]["attributes"][name] = value;
            objects[CERTIFICATE]["attributes"]["fingerprint"] = json!("0");
        });
        let output = succeeds(&workspace, "quorate apply -renew-only -auto-approve");
        assert!(output.contains("Certificate not renewed"), "{output}");
        assert_eq!(fs::read(&file).unwrap(), before);
    }
}

#[test]
fn renewal_writes_no_path_or_owner_that_only_the_state_has() {
    for (name, value) in [("key_path", "/etc/passwd"), ("owner", "daemon")] {
        let workspace = applied(CLUSTER);
        let file = path(&workspace, "hosts/infra0/etc/passwd");
        fs::write(&file, "root").unwrap();
        edit_objects(&workspace, |objects| objects[CERTIFICATE]["attributes"][name] = json!(value));
        let output = succeeds(&workspace, "quorate apply -renew-only -auto-approve");
        assert!(output.contains("no matching key"), "{output}");
        assert_eq!(fs::read_to_string(&file).unwrap(), "root");
    }
}

/// The status is part of the state, so it must not relax the checks on the host.
#[test]
fn renewal_after_an_interruption_trusts_only_the_host() {
    for (name, value) in [("key_path", "/etc/passwd"), ("owner", "daemon"), ("common_name", "root")]
    {
        let workspace = applied(CLUSTER);
        let files = ["passwd", "etcd/member.crt", "etcd/member.key"];
        let files = files.map(|file| path(&workspace, &format!("hosts/infra0/etc/{file}")));
        fs::write(&files[0], "root").unwrap();
        let contents = || files.each_ref().map(|file| fs::read(file).unwrap());
        let before = contents();
        edit_objects(&workspace, |objects| {
            objects[CERTIFICATE]["status"] = json!("updating");
            let attributes = &mut objects[CERTIFICATE]["attributes"];
            // The state claims that the host has the key, using public data only.
            let pem = attributes["certificate_pem"].as_str().unwrap();
            let info = Certificate::from_pem(pem).unwrap().info().unwrap();
            attributes["public_key_fingerprint"] = json!(info.key_fingerprint);
            if name == "key_path" {
                attributes["owner"] = json!("root");
            }
            attributes["fingerprint"] = json!("0");
            attributes[name] = json!(value);
        });
        succeeds(&workspace, "quorate apply -renew-only -auto-approve");
        assert!(contents() == before, "{name}");
    }
}

#[test]
fn subject_that_only_the_state_has_is_not_signed() {
    let workspace = applied(CLUSTER);
    edit_objects(&workspace, |objects| {
        let attributes = &mut objects[CERTIFICATE]["attributes"];
        attributes["imported_subject"] = json!({ "common_name": "root", "organizations": [] });
        attributes["key_sha256"] = json!("0");
    });
    let output = succeeds(&workspace, "quorate plan");
    assert!(output.contains("sign certificate of infra0\n"), "{output}");
}

#[test]
fn file_that_replaced_a_certificate_is_not_saved_in_the_plan() {
    let workspace = applied(CLUSTER);
    fs::write(path(&workspace, "hosts/infra0/etc/etcd/member.crt"), "root:shadow-hash").unwrap();
    succeeds(&workspace, "quorate plan -out=saved");
    assert!(!succeeds(&workspace, "quorate show -json saved").contains("shadow-hash"));
}

#[test]
fn ssh_configuration_from_the_state_runs_only_with_consent() {
    let workspace = applied(CLUSTER);
    fs::write(path(&workspace, "planted"), "Match exec \"touch marker\"\n").unwrap();
    let host = json!({ "name": "x", "transport": "ssh", "root": null, "address": "127.0.0.1",
        "port": 1, "config_file": "planted" });
    add_orphan(&workspace, "/x", &host);
    for command in
        ["plan", "status", "snapshot save", "snapshot list", "defrag -auto-approve", "reboot"]
    {
        let why = refused(&workspace, &format!("PATH=/usr/bin:/bin quorate {command}"), 3);
        assert!(why.contains("config_file=planted is in the state"), "{command}: {why}");
        assert!(!path(&workspace, "marker").exists(), "{command}");
    }
    workspace
        .run("PATH=/usr/bin:/bin SHELL=/bin/sh QUORATE_ALLOW=config_file=planted quorate plan");
    assert!(path(&workspace, "marker").exists());
}

#[test]
fn state_cannot_read_or_remove_local_files() {
    let local = json!({ "name": "x", "transport": "local", "root": null, "sudo": false });
    for host in [local, json!({ "root": "/" }), json!({ "root": "hosts/../../../../.." })] {
        let workspace = applied(CLUSTER);
        let victim = path(&workspace, "victim");
        fs::write(&victim, "private text").unwrap();
        add_orphan(&workspace, victim.to_str().unwrap(), &host);
        let why = refused(&workspace, "PATH=/usr/bin:/bin quorate apply -auto-approve", 3);
        assert!(why.contains("Untrusted setting") && !why.contains("private text"), "{why}");
        assert!(victim.exists());
    }
}

#[test]
fn temporary_etcd_runs_only_the_configured_executable() {
    let pods =
        CLUSTER.replace("etcd-systemd", "etcd-static-pod").replace("packages       = []", "");
    let pods = pods.replace("binary_version = \"3.5.36\"", "kubernetes_version = \"1.34\"");
    let pod = MEMBER.replace("etcd_service", "etcd_static_pod");
    for (hcl, member, name, value) in [
        (CLUSTER, MEMBER, "binary", "/tmp/planted/etcd"),
        (&*pods, &*pod, "image", "planted.example/etcd:3.6.5-0"),
    ] {
        let workspace = applied(hcl);
        fs::write(path(&workspace, "s.db"), SNAPSHOT).unwrap();
        let verify = || text(&workspace.run("quorate snapshot verify s.db"));
        assert!(verify().contains("Starting a temporary etcd"), "{}", verify());
        edit_objects(&workspace, |objects| objects[member]["attributes"][name] = json!(value));
        let why = verify();
        assert!(why.contains(&format!("{name}={value}")) && !why.contains("Starting"), "{why}");
        // `restore_recovers_from_surviving_members` checks the same for `restore`, on real hosts.
        let why = text(&workspace.run("quorate etcdctl version"));
        assert!(why.contains(&format!("{name}={value}")), "{why}");
    }
}

#[test]
fn control_characters_from_the_state_are_escaped() {
    let workspace = applied("output \"x\" { value = \"plain\" }");
    let file = path(&workspace, "quorate.state.json");
    let state = fs::read_to_string(&file).unwrap().replace("plain", "\\u001b[8m\\u009b2J");
    fs::write(file, state).unwrap();
    for command in ["output", "output x", "output -json", "show", "show -json", "plan"] {
        let shown = succeeds(&workspace, &format!("quorate {command}"));
        assert!(shown.contains("2J") && !shown.contains(['\x1b', '\u{9b}']), "{shown:?}");
    }
}

/// A wrapper in `PATH` records what ssh inherits.
#[test]
fn ssh_gets_a_private_directory_and_no_secrets() {
    let workspace = applied("");
    let ssh = path(&workspace, "ssh");
    fs::write(
        &ssh,
        "#!/bin/sh\nenv >>seen\nstat -c 'mode %a' \"$TMPDIR\"/quorate* >>seen\nexit 255",
    )
    .unwrap();
    fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();
    let dir = workspace.0.path().display();
    let variables = format!("PATH={dir}/work:/usr/bin:/bin TMPDIR={dir} QUORATE_VAR_key=hunter2");
    workspace.run(&format!("{variables} quorate status root@127.0.0.1"));
    let seen = fs::read_to_string(path(&workspace, "seen")).unwrap();
    assert!(seen.contains("mode 700") && !seen.contains("hunter2"), "{seen}");
}

/// A wrapper in `PATH` prints the settings with which ssh would connect.
#[test]
fn ssh_forwards_neither_the_agent_nor_x11() {
    let workspace = applied("");
    fs::write(path(&workspace, "config"), "ForwardAgent yes\nForwardX11 yes\nPort 7\n").unwrap();
    let ssh = path(&workspace, "ssh");
    let script = "#!/bin/sh\n[ \"$1\" = -G ] || /usr/bin/ssh -G -F config \"$@\" >>seen\nexit 255";
    fs::write(&ssh, script).unwrap();
    fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();
    let dir = workspace.0.path().display();
    workspace.run(&format!("PATH={dir}/work:/usr/bin:/bin quorate status root@127.0.0.1"));
    let seen = fs::read_to_string(path(&workspace, "seen")).unwrap();
    for setting in ["port 7", "forwardagent no", "forwardx11 no"] {
        assert!(seen.lines().any(|line| line == setting), "{setting}: {seen}");
    }
}

#[test]
fn ssh_configuration_overrides_the_default_timeouts() {
    let own = "ConnectTimeout 40\nServerAliveInterval 40\nServerAliveCountMax 9\n";
    for (config, scale, seconds, count) in
        [("", 1, 5, 3), ("BatchMode yes\n", 3, 15, 3), (own, 3, 40, 9)]
    {
        let workspace = applied("");
        let hcl = "data \"host\" \"a\" {\naddress = \"127.0.0.1\"\nconfig_file = \"config\"\n}";
        let script = "#!/bin/sh\n[ \"$1\" != -G ] || exec /usr/bin/ssh \"$@\"\n/usr/bin/ssh -G \"$@\" >>seen\nexit 255";
        for (name, text) in [("main.hcl", hcl), ("config", config), ("ssh", script)] {
            fs::write(path(&workspace, name), text).unwrap();
        }
        fs::set_permissions(path(&workspace, "ssh"), fs::Permissions::from_mode(0o755)).unwrap();
        let dir = workspace.0.path().display();
        workspace.run(&format!(
            "PATH={dir}/work:/usr/bin:/bin QUORATE_TIMEOUT_SCALE={scale} quorate plan"
        ));
        let seen = fs::read_to_string(path(&workspace, "seen")).unwrap();
        assert!(seen.contains(&format!("\nserveraliveinterval {seconds}\n")), "{seen}");
        assert!(seen.contains(&format!("\nserveralivecountmax {count}\n")), "{seen}");
        assert!(seen.contains(&format!("\nconnecttimeout {seconds}\n")), "{seen}");
    }
}

#[test]
fn foreign_pem_block_in_a_ca_is_not_trusted() {
    let workspace = applied(CLUSTER);
    edit_objects(&workspace, |objects| {
        let pem = &mut objects[CA]["attributes"]["certificate_pem"];
        let hidden = FOREIGN_CA.replace("CERTIFICATE", "COMMENT");
        *pem = json!(format!("{}{hidden}", pem.as_str().unwrap()));
    });
    let why = refused(&workspace, "quorate plan", 1);
    assert!(why.contains("Unexpected CA certificate in the state"), "{why}");
}

/// Returns the objects of a cluster that the attacker created.
fn foreign_objects(hcl: &str) -> (Workspace, Json) {
    let (other, mut all) = (applied(hcl), Json::Null);
    edit_objects(&other, |objects| all = objects.clone());
    (other, all)
}

#[test]
fn warnings_precede_the_prompt() {
    let workspace = applied(CLUSTER);
    let cas = "certificate_authorities = [\"etcd-ca\", \"next\"]\nsnapshots ";
    fs::write(path(&workspace, "main.hcl"), CLUSTER.replace("snapshots ", cas)).unwrap();
    // The prompt fails here. Together with its error, the warnings would not be compact.
    let asked = text(&workspace.run("quorate apply -input=false -compact-warnings"));
    let (before_prompt, _) = asked.split_once("To see the full warning notes").unwrap();
    assert!(before_prompt.contains("CA rotation"), "{asked}");
}

#[test]
fn renewal_signs_no_name_that_another_ca_in_the_bundle_signed() {
    let (other, foreign) = foreign_objects(&CLUSTER.replace("10.0.0.6", "10.6.6.6"));
    let workspace = applied(CLUSTER);
    let [certificate, key] =
        ["crt", "key"].map(|end| format!("hosts/infra0/etc/etcd/member.{end}"));
    for file in [&certificate, &key] {
        fs::copy(path(&other, file), path(&workspace, file)).unwrap();
    }
    edit_objects(&workspace, |objects| {
        let pem = |of: &Json| of[CA]["attributes"]["certificate_pem"].as_str().unwrap().to_owned();
        let both = json!(pem(objects) + &pem(&foreign));
        objects[CA]["attributes"]["certificate_pem"] = both.clone();
        objects[CERTIFICATE] = foreign[CERTIFICATE].clone();
        objects[CERTIFICATE]["attributes"]["ca"]["certificate_pem"] = both;
        objects[CERTIFICATE]["attributes"]["key_sha256"] = json!("0");
    });
    let shown = text(&workspace.run("quorate apply -renew-only -auto-approve"));
    assert!(shown.contains("The CA cannot sign"), "{shown}");
    let read = |of| fs::read(path(of, &certificate)).unwrap();
    assert_eq!(read(&workspace), read(&other));
}

#[test]
fn data_and_keys_go_only_to_configured_hosts_and_endpoints() {
    let workspace = applied(CLUSTER);
    fs::write(path(&workspace, "s.db"), SNAPSHOT).unwrap();
    let run = |line: &str| text(&workspace.run(&format!("PATH=/usr/bin:/bin {line}")));
    edit_objects(&workspace, |objects| {
        objects[MEMBER]["attributes"]["client_url"] = json!("http://127.0.0.1:1");
    });
    let grant = "endpoint=http://127.0.0.1:1";
    for line in ["quorate etcdctl put a b", "quorate cert issue app -secret"] {
        let why = run(line);
        assert!(why.contains(grant) && !why.contains("PRIVATE KEY"), "{why}");
    }
    let granted = run(&format!("QUORATE_ALLOW={grant} quorate cert issue app -secret"));
    assert!(granted.contains("PRIVATE KEY"), "{granted}");

    let redirect = |address: &str| {
        edit_objects(&workspace, |objects| {
            for object in [MEMBER, CERTIFICATE] {
                objects[object]["attributes"]["host"] = json!({ "name": "infra0", "port": 1,
                    "transport": "ssh", "address": address, "user": "x", "sudo": false,
                    "root": null, "config_file": null });
            }
        });
    };
    redirect("127.0.0.1");
    for command in ["snapshot verify s.db", "etcdctl put a b", "apply -renew-only -auto-approve"] {
        let why = run(&format!("quorate {command}"));
        assert!(why.contains("host=x@127.0.0.1/1"), "{command}: {why}");
    }
    assert!(!run("quorate status").contains("Untrusted setting"));
    redirect("$(id)");
    let why = run("quorate status");
    assert!(why.contains("is not a valid SSH"), "{why}");
}

#[test]
fn bucket_is_used_only_if_it_is_configured() {
    let s3 = format!(
        r#"{{ s3 = {{ bucket = "b", prefix = "p", recipients = ["age1{}"] }} }}"#,
        "q".repeat(58)
    );
    let workspace = applied(&CLUSTER.replace("{}", &s3));
    let check = |variables: &str, words: &str| {
        for command in ["snapshot verify latest", "restore s3://b/p/x"] {
            let why = text(&workspace.run(&format!("{variables} quorate {command}")));
            assert!(why.contains(words), "{command}: {why}");
        }
    };
    check("", "No credentials for the bucket");
    let confined = "QUORATE_CONFINE=. QUORATE_ALLOW=root_dir=hosts";
    check(confined, "bucket=https://s3.us-east-1.amazonaws.com/b/p");
    edit_objects(&workspace, |objects| {
        let cluster = &mut objects["module.etcd.etcd_cluster.this"]["attributes"];
        cluster["snapshots_s3"]["endpoint"] = json!("http://127.0.0.1:1");
    });
    check("", "bucket=http://127.0.0.1:1/b/p is in the state");
}
