//! Two operators with a signed state on an HTTP backend. One of them becomes the attacker.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

use super::attacker::identity;
use crate::guides::APPLY;
use crate::lab;
use crate::workspace::Workspace;

/// The files that are committed to Git.
const COMMITTED: [&str; 4] = ["main.hcl", "backend.hcl", "seal.hcl", "quorate.signing-key"];

pub struct Team {
    /// The operator who responds.
    pub ada: Workspace,
    /// The operator whose machine is in the attacker's hands.
    pub eve: Workspace,
    server: Child,
    stored: tempfile::TempDir,
}

/// Returns the recipient of a workspace's identity.
pub fn recipient(workspace: &Workspace) -> String {
    let text = fs::read_to_string(identity(workspace)).unwrap();
    text.split_whitespace().find(|word| word.starts_with("age1")).unwrap().to_owned()
}

impl Team {
    /// Gives a workspace in which nothing was applied a remote state and a second recipient.
    pub fn of(mut ada: Workspace) -> Team {
        let stored = tempfile::tempdir().unwrap();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/backends/http_server.py");
        let mut python = lab::operator("python3");
        let mut server =
            python.arg(script).arg(stored.path()).stdout(Stdio::piped()).spawn().unwrap();
        let mut port = String::new();
        BufReader::new(server.stdout.take().unwrap()).read_line(&mut port).unwrap();
        let address = format!("http://127.0.0.1:{}/state", port.trim());
        let backend = format!(
            r#"quorate {{
                 backend "http" {{
                   address        = "{address}"
                   lock_address   = "{address}/lock"
                   unlock_address = "{address}/lock"
                   lock_method    = "POST"
                   unlock_method  = "DELETE"
                 }}
               }}"#
        );
        fs::write(ada.work().join("backend.hcl"), backend).unwrap();

        let mut eve = Workspace::new();
        for workspace in [&mut ada, &mut eve] {
            workspace.set_env("QUORATE_HTTP_USERNAME", "ada");
            workspace.set_env("QUORATE_HTTP_PASSWORD", "hunter2-http");
            workspace.shell("rm -rf .quorate");
        }
        let team = Team { ada, eve, server, stored };
        team.set_recipients(&[&team.ada, &team.eve]);
        team.ada.run(&["init"]).expect_exit(0);
        team
    }

    /// Creates the cluster, and gives Eve a checkout.
    pub fn create_cluster(&self) {
        self.ada.run(&APPLY).expect_exit(0);
        for name in COMMITTED {
            fs::copy(self.ada.work().join(name), self.eve.work().join(name)).unwrap();
        }
        self.eve.run(&["init"]).expect_exit(0);
    }

    pub fn set_recipients(&self, operators: &[&Workspace]) {
        let recipients: Vec<String> = operators.iter().copied().map(recipient).collect();
        let seal = format!("quorate {{\nseal {{ recipients = {recipients:?} }}\n}}\n");
        fs::write(self.ada.work().join("seal.hcl"), seal).unwrap();
    }

    /// Returns the signed state as the backend stores it.
    pub fn state(&self) -> String {
        fs::read_to_string(self.stored.path().join("state")).unwrap()
    }

    /// Returns a state that Eve has signed with the key that she knows.
    pub fn forged_state(&self) -> String {
        let current = self.state();
        let serials = fs::read(self.stored.path().join("serials")).unwrap();
        fs::write(self.eve.work().join("forged.json"), &current).unwrap();
        self.eve.run(&["state", "push", "-force", "forged.json"]).expect_exit(0);
        let forged = self.state();
        assert_ne!(forged, current);
        fs::write(self.stored.path().join("state"), current).unwrap();
        fs::write(self.stored.path().join("serials"), serials).unwrap();
        forged
    }

    /// Returns true if Ada's checkout would use this state, if the backend served it.
    pub fn accepts(&self, state: &str) -> bool {
        let current = self.state();
        fs::write(self.stored.path().join("state"), state).unwrap();
        let listed = self.ada.run(&["state", "list"]);
        fs::write(self.stored.path().join("state"), current).unwrap();
        let is_accepted = listed.code == Some(0);
        assert!(is_accepted || listed.err.contains("Cannot verify the state"), "{}", listed.err);
        is_accepted
    }
}

impl Drop for Team {
    fn drop(&mut self) {
        self.server.kill().unwrap();
        self.server.wait().unwrap();
    }
}
