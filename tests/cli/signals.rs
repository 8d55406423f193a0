//! A signal that arrives while an SSH connection is being opened leaves no temporary files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

const CONFIG: &str = r#"
data "host" "a" {
  name    = "a"
  address = "192.0.2.1"
}
resource "host_file" "motd" {
  host    = data.host.a
  path    = "/etc/motd"
  content = "hello"
}
"#;

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn no_signal_leaves_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    for name in ["bin", "tmp"] {
        fs::create_dir(path(name)).unwrap();
    }
    fs::write(path("main.hcl"), CONFIG).unwrap();
    // Simulate a slow SSH connection.
    fs::write(path("bin/ssh"), "#!/bin/sh\nexec sleep 3\n").unwrap();
    fs::set_permissions(path("bin/ssh"), fs::Permissions::from_mode(0o755)).unwrap();
    let left = || fs::read_dir(path("tmp")).unwrap().count();
    // Override the signal dispositions inherited from the test runner.
    let begin = |command: &str, signals: &str| {
        let child = Command::new("/usr/bin/env")
            .args([signals, env!("CARGO_BIN_EXE_quorate")])
            .args(command.split(' '))
            .current_dir(dir.path())
            .env("TMPDIR", path("tmp"))
            .env("PATH", format!("{}:/usr/bin:/bin", path("bin").display()))
            .spawn()
            .unwrap();
        let begun = Instant::now();
        while left() == 0 {
            assert!(begun.elapsed() < Duration::from_secs(20), "{command} did not connect");
            std::thread::sleep(Duration::from_millis(10));
        }
        child
    };
    let send = |signal: &str, child: &Child| {
        let id = child.id().to_string();
        assert!(Command::new("kill").args(["-s", signal, &id]).status().unwrap().success());
    };
    for (signal, command) in
        [("TERM", "plan"), ("INT", "apply -auto-approve"), ("HUP", "status a"), ("QUIT", "plan")]
    {
        let mut child = begin(command, &format!("--default-signal={signal}"));
        send(signal, &child);
        assert_eq!(child.wait().unwrap().code(), Some(4), "{signal}");
        assert_eq!(left(), 0, "{signal}");
    }
    // With `nohup` a command outlives its terminal.
    let mut child = begin("plan", "--ignore-signal=HUP");
    send("HUP", &child);
    std::thread::sleep(Duration::from_millis(500));
    assert!(child.try_wait().unwrap().is_none(), "exited on SIGHUP");
    send("TERM", &child);
    assert_eq!(child.wait().unwrap().code(), Some(4));
}
