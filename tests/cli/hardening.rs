//! What hosts, `ssh` and the terminal get from a run.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::saved::{path, refused, succeeds, text};
use super::unreachable_hosts::applied;

pub const CLUSTER: &str = r#"module "etcd" {
  source         = "builtin:etcd-systemd"
  transport      = "directory"
  packages       = []
  binary_version = "3.5.36"
  key_algorithm  = "ECDSA-P256"
  snapshots      = {}
  members        = { infra0 = "10.0.0.6" }
}
"#;
pub const SNAPSHOT: &[u8] =
    include_bytes!("../../operations/src/backup/snapshot_file/testdata/150-keys.db");

#[test]
fn file_that_replaced_a_certificate_is_not_saved_in_the_plan() {
    let workspace = applied(CLUSTER);
    fs::write(path(&workspace, "hosts/infra0/etc/etcd/member.crt"), "root:shadow-hash").unwrap();
    succeeds(&workspace, "quorate plan -out=saved");
    assert!(!succeeds(&workspace, "quorate show -json saved").contains("shadow-hash"));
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
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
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
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn warnings_precede_the_prompt() {
    let workspace = applied(CLUSTER);
    let cas = "certificate_authorities = [\"etcd-ca\", \"next\"]\nsnapshots ";
    fs::write(path(&workspace, "main.hcl"), CLUSTER.replace("snapshots ", cas)).unwrap();
    // Only a terminal gets a prompt.
    let script = r#"echo no | script -qc "$0 apply -target=module.etcd" /dev/null"#;
    let mut terminal = std::process::Command::new("sh");
    terminal.args(["-c", script, env!("CARGO_BIN_EXE_quorate")]);
    terminal.env("XDG_CONFIG_HOME", path(&workspace, "../home/.config"));
    let asked = text(&terminal.current_dir(path(&workspace, ".")).output().unwrap());
    let (before_prompt, _) = asked.split_once("Enter a value").expect(&asked);
    assert!(before_prompt.contains("Resource targeting"), "{asked}");
}

#[test]
fn confined_run_needs_consent_for_the_bucket_and_hosts_in_the_state() {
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
    let grants = "bucket=https://s3.us-east-1.amazonaws.com/b/p,root_dir=hosts";
    let why = refused(&workspace, "QUORATE_CONFINE=. quorate plan -offline", 1);
    assert!(why.contains("No changes") && why.contains(grants), "{why}");
    succeeds(
        &workspace,
        &format!("QUORATE_CONFINE=. QUORATE_ALLOW={grants} quorate plan -offline"),
    );
    let why = refused(&workspace, "QUORATE_CONFINE=. quorate snapshot save", 3);
    assert!(why.contains("root_dir=hosts") && why.contains("consent"), "{why}");
}
