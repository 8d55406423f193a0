//! Tests how the inputs of the `etcd-static-pod` module appear in the manifests.

use std::fs;

use super::{Directory, golden};

const MEMBERS: &str = r#"
  source             = "builtin:etcd-static-pod"
  kubernetes_version = "1.33"
  transport          = "directory"
  key_algorithm      = "ECDSA-P256"
  members            = { a = "10.0.0.6", b = "10.0.0.7", c = "10.0.0.8" }
"#;

const SERVER_CERTIFICATE: &str = "/etc/kubernetes/pki/etcd/server.crt";

fn module(name: &str, inputs: &str) -> String {
    format!("module \"{name}\" {{{MEMBERS}{inputs}}}\n")
}

fn manifest(dir: &Directory, member: &str, pod: &str) -> String {
    let path = format!("hosts/{member}/etc/kubernetes/manifests/{pod}.yaml");
    fs::read_to_string(dir.path(&path)).unwrap()
}

#[test]
fn settings_reach_the_members() {
    let dir = Directory::applied(&module(
        "etcd",
        r#"
  sans               = ["10.0.0.100"]
  metrics_urls       = ["http://127.0.0.1:2381", "http://0.0.0.0:2381"]
  listen_on_loopback = true
  extra_args         = { log-level = "warn", client-cert-auth = "false" }
  member_extra_args  = { b = { log-level = "debug" } }
  override_flags     = ["client-cert-auth"]
  extra_envs         = { GOMAXPROCS = 2 }
"#,
    ));
    for (member, level) in [("a", "warn"), ("b", "debug")] {
        let manifest = manifest(&dir, member, "etcd");
        for line in [
            "--listen-metrics-urls=http://127.0.0.1:2381,http://0.0.0.0:2381\n",
            "--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.",
            "--client-cert-auth=false\n",
            "name: GOMAXPROCS\n",
            &format!("--log-level={level}\n"),
        ] {
            assert!(manifest.contains(line), "{line}{manifest}");
        }
    }
    let shown = dir.quorate(&["state", "show", "module.etcd.pki_certificate.server[\"a\"]"]);
    assert!(shown.contains("10.0.0.100"), "{shown}");
}

#[test]
fn a_second_etcd_runs_on_the_same_hosts() {
    let etcd = module("etcd", "");
    let events = "  name = \"etcd-events\"\n  client_port = 2382\n  peer_port = 2383\n";
    let both = |inputs: &str| format!("{etcd}{}", module("events", inputs));
    let dir = Directory::applied(&both(&format!("{events}  metrics_port = 2384\n")));
    let text = manifest(&dir, "a", "etcd-events");
    for line in [
        "  name: etcd-events\n",
        "component: etcd-events\n",
        "--data-dir=/var/lib/etcd-events\n",
        "--listen-client-urls=https://10.0.0.6:2382\n",
        "--listen-metrics-urls=http://127.0.0.1:2384\n",
        "c=https://10.0.0.8:2383\n",
    ] {
        assert!(text.contains(line), "{line}{text}");
    }
    assert!(manifest(&dir, "a", "etcd").contains("--data-dir=/var/lib/etcd\n"));
    assert!(dir.quorate(&["plan"]).contains("found no"));

    let dir = Directory::new(&both(""));
    golden("two-clusters-one-place", &dir.quorate(&["plan"]));
    dir.write("main.hcl", &both(events));
    let refused = dir.quorate(&["plan"]);
    assert!(
        refused.contains("A second etcd cluster on the same hosts needs different ports"),
        "{refused}"
    );
}

/// `-renew-only` ignores pending configuration changes.
#[test]
fn renew_only_uses_the_settings_in_the_state() {
    let dir = Directory::applied(&module("etcd", ""));
    let key = "hosts/b/etc/kubernetes/pki/etcd/peer.key";
    let exposed = fs::read_to_string(dir.path(key)).unwrap();
    fs::set_permissions(dir.path(key), std::os::unix::fs::PermissionsExt::from_mode(0o644))
        .unwrap();
    dir.write("main.hcl", &module("other", "  sans = [\"etcd.example.org\"]\n"));
    let before = manifest(&dir, "a", "etcd");
    golden("renew-only", &dir.quorate(&["plan", "-renew-only", "-out=plan.bin"]));
    dir.quorate(&["apply", "plan.bin"]);
    assert_ne!(fs::read_to_string(dir.path(key)).unwrap(), exposed);
    assert_eq!(manifest(&dir, "a", "etcd"), before);
    golden("renewed", &dir.quorate(&["plan", "-renew-only"]));
}

/// The address of one host now points to another member's machine.
#[test]
fn renew_only_skips_a_host_with_another_members_certificate() {
    let dir = Directory::applied(&module("etcd", ""));
    let [own, other] = ["b", "c"].map(|host| format!("hosts/{host}/etc/kubernetes/pki/etcd"));
    for file in ["peer.crt", "peer.key"] {
        fs::copy(dir.path(&format!("{other}/{file}")), dir.path(&format!("{own}/{file}"))).unwrap();
    }
    let plan = dir.quorate(&["plan", "-renew-only"]);
    assert!(plan.contains("No certificate needs to be renewed"), "{plan}");
}

#[test]
fn commands_recipients_images_and_firewall_sources_are_never_folded() {
    const RECIPIENT: &str = "age1dl8zdxlexhqmvc98cnmj0zd2kg0hkvld0n2reh4vwgtszrg05y9qplm039";
    let inputs = format!(
        r#"
  image     = "mirror.example.org/etcd:3.5.24-0"
  clients   = ["10.9.0.0/16"]
  snapshots = {{
    copy = "true\nssh elsewhere"
    s3   = {{ bucket = "other", prefix = "p", recipients = ["{RECIPIENT}"] }}
  }}
"#
    );
    let earlier = module("etcd", "clients = [\"10.8.0.0/16\"]\nsnapshots = {}\n");
    for (dir, removed) in [(Directory::new(&earlier), 0), (Directory::applied(&earlier), 1)] {
        dir.write("main.hcl", &module("etcd", &inputs));
        for plan in [&["plan", "-out=p"][..], &["show", "-markdown", "p"]].map(|of| dir.quorate(of))
        {
            for part in ["mirror.example.org/etcd", "10.9.0.0/16", "ssh elsewhere", RECIPIENT] {
                assert!(plan.contains(part), "{part}: {plan}");
            }
            assert_eq!(plan.matches("saddr 10.8.0.0/16").count(), removed, "{plan}");
            assert!(!plan.contains("rclone copyto"), "{plan}");
        }
        let verbose = dir.quorate(&["show", "-verbose", "p"]);
        assert!(verbose.contains("rclone copyto") && !verbose.contains("builtin:"), "{verbose}");
    }
}

#[test]
fn sensitive_inputs_are_masked_when_folded() {
    let job = r#"
        module "job" {
          source     = "builtin:etcd-snapshots"
          host       = module.etcd.hosts["a"]
          client_url = "https://10.0.0.6:2379"
          ca_file    = "/ca.crt"
          cert_file  = "/tls.crt"
          key_file   = "/tls.key"
          copy       = sensitive("true\necho hunter")
        }
    "#;
    let plan = Directory::new(&(module("etcd", "") + job)).quorate(&["plan"]);
    assert!(plan.contains("copy = (sensitive value)") && !plan.contains("hunter"), "{plan}");
}

#[test]
fn json_summary_has_the_kind_of_each_change() {
    let dir = Directory::applied(&module("etcd", ""));
    for (inputs, flag, kind) in [
        ("etcd_version = \"3.5.36\"", "-lock", "upgrade"),
        ("extra_args = { log-level = \"warn\" }", "-lock", "reconfigure"),
        ("certificate_authorities = [\"etcd-ca\", \"next\"]", "-lock", "rotate_ca"),
        ("", "-destroy", "destroy"),
    ] {
        dir.write("main.hcl", &module("etcd", &format!("{inputs}\n")));
        let printed = dir.quorate(&["plan", flag, "-out=p"]);
        let plan: serde_json::Value =
            serde_json::from_str(&dir.quorate(&["show", "-json", "p"])).unwrap();
        assert_eq!(plan["summary"]["clusters"][0]["changes"][0]["kind"], kind, "{printed}");
        // These hosts have no data, and `destroy` keeps the CA key.
        assert_eq!(plan["summary"]["deleted"], serde_json::json!([]), "{printed}");
    }
}

#[test]
fn status_of_directory_hosts_points_to_the_demo() {
    let status = Directory::applied(&module("etcd", "")).quorate(&["status"]);
    assert!(status.contains("./quickstart") && !status.contains("unreachable"), "{status}");
}

/// Returns the output of a command as one line.
fn unwrapped(dir: &Directory, args: &[&str]) -> String {
    dir.quorate(args).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn snapshot_settings_show_their_old_values_and_what_a_lower_limit_prunes() {
    let with = |keep: u32, keep_days: u32, copy: &str| {
        let recipient = format!("age1{}", "q".repeat(58));
        let bucket = format!(r#"bucket = "b", prefix = "p", recipients = ["{recipient}"]"#);
        let s3 = format!("{{ {bucket}, keep_days = {keep_days} }}");
        module("etcd", &format!("snapshots = {{ keep = {keep}, copy = {copy:?}, s3 = {s3} }}\n"))
    };
    let dir = Directory::applied(&with(7, 30, "cp - /old"));
    dir.write("main.hcl", &with(2, 10, "cp - /new"));
    let lowered = unwrapped(&dir, &["plan"]);
    for expected in [
        r#"~ copy = "cp - /old" -> "cp - /new" ~ keep = 7 -> 2 ~ keep_days = 30 -> 10"#,
        "Permanently deleted: the oldest 5 of up to 7 snapshots per host on a, b, c",
        "Permanently deleted: the snapshots in s3://b/p that are 10 to 30 days old",
    ] {
        assert!(lowered.contains(expected), "{lowered}");
    }

    dir.write("main.hcl", &with(9, 40, "cp - /old"));
    let raised = unwrapped(&dir, &["plan"]);
    assert!(raised.contains("keep = 7 -> 9") && !raised.contains("Data loss"), "{raised}");
}

#[test]
fn sensitive_copy_command_is_not_kept_as_an_old_value() {
    let example = include_str!("../../modules/etcd-snapshots/example.hcl");
    let (settings, _) = example.split_once("  copy ").unwrap();
    let with = |keep: u32| format!("{settings}keep = {keep}\ncopy = sensitive(\"hunter2\")\n}}\n");
    let dir = Directory::applied(&with(7));
    assert!(!fs::read_to_string(dir.path("quorate.state.json")).unwrap().contains("hunter2"));
    dir.write("main.hcl", &with(6));
    let plan = unwrapped(&dir, &["plan"]);
    assert!(plan.contains("the oldest 1 of up to 7") && !plan.contains("hunter2"), "{plan}");
}

#[test]
fn imported_certificate_lists_only_the_names_that_change() {
    let with_name = |name: &str| module("etcd", &format!("sans = [\"10.0.0.13\", \"{name}\"]\n"));
    let dir = Directory::applied(&with_name("old.example"));
    let address = r#"module.etcd.pki_certificate.server["a"]"#;
    dir.quorate(&["state", "rm", address]);
    let import = format!("import {{\nto = {address}\nid = \"{SERVER_CERTIFICATE}\"\n}}\n");
    dir.write("main.hcl", &(with_name("new.example") + &import));
    let printed = dir.quorate(&["plan", "-out=p"]);
    assert!(printed.contains("1 to import"), "{printed}");
    let plan: serde_json::Value =
        serde_json::from_str(&dir.quorate(&["show", "-json", "p"])).unwrap();
    let access = plan["summary"]["access"].as_array().unwrap();
    let lines = Vec::from_iter(access.iter().map(|line| line["description"].as_str().unwrap()));
    let expected = [
        "Certificates are also valid for new.example",
        "New certificates are not valid for old.example",
    ];
    assert_eq!(lines, expected);
}
