//! The clients of `cert issue` in CA rotations and in `status`, and the CAs that were removed.

use std::fs;

use serde_json::Value as Json;

use super::Workspace;
use super::client_certificates::{MEMBER_CAS, SYSTEMD, listed, serial, verify};
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

const APPLY: &str = "quorate apply -auto-approve";
const STEP_1: &str = r#"certificate_authorities = ["etcd-ca", "new"]"#;
const STEP_2: &str = r#"certificate_authorities = ["new", "etcd-ca"]"#;
const STEP_3: &str = r#"certificate_authorities = ["new"]"#;

fn configure(workspace: &Workspace, inputs: &str) {
    fs::write(path(workspace, "main.hcl"), SYSTEMD.replace("# more", inputs)).unwrap();
}

fn apply(workspace: &Workspace, inputs: &str) -> String {
    configure(workspace, inputs);
    succeeds(workspace, APPLY)
}

/// Returns a cluster after a whole rotation, which has locked out the client `app`.
fn rotated() -> Workspace {
    let workspace = applied(SYSTEMD);
    succeeds(&workspace, "quorate cert issue app");
    for step in [STEP_1, STEP_2, STEP_3] {
        apply(&workspace, step);
    }
    workspace
}

fn is_accepted(workspace: &Workspace, client: &str) -> bool {
    verify(workspace, "sslclient", MEMBER_CAS, &format!("{client}/tls.crt")).is_ok()
}

#[test]
fn summary_names_the_clients_that_the_last_step_locks_out() {
    let workspace = applied(SYSTEMD);
    for name in ["app", "web", "moved", "retired"] {
        succeeds(&workspace, &format!("quorate cert issue {name}"));
    }
    assert!(!apply(&workspace, STEP_1).contains("Locked out"));
    assert!(apply(&workspace, STEP_2).contains("Access      No change"));
    succeeds(&workspace, "quorate cert issue moved -out=moved2");
    let retired = serial(&workspace, "retired/tls.crt");
    configure(&workspace, &format!("{STEP_3}\nrevoked_serials = [{retired:?}]"));

    let line = "- Locked out, without a certificate from the new CA: app, web\n";
    for command in ["plan -out=saved", "plan -offline", "show saved"] {
        let printed = succeeds(&workspace, &format!("quorate {command}"));
        assert!(printed.contains(line), "{printed}");
    }

    // Following the advice leaves the plan valid.
    succeeds(&workspace, "quorate cert issue app -out=app2");
    assert!(succeeds(&workspace, "quorate plan").contains("new CA: web\n"));
    succeeds(&workspace, "quorate apply saved");
    assert!(is_accepted(&workspace, "app2") && !is_accepted(&workspace, "web"));
    let row = listed(&workspace, &serial(&workspace, "web/tls.crt"));
    assert!(row.ends_with("CN=etcd-ca  CA removed"), "{row}");
}

#[test]
fn revert_of_the_last_step_trusts_the_same_ca_again() {
    let workspace = rotated();
    assert!(!is_accepted(&workspace, "app"));
    // The removed CA follows its cluster.
    let renamed = |inputs| SYSTEMD.replace("# more", inputs).replace("\"etcd\"", "\"renamed\"");
    fs::write(path(&workspace, "main.hcl"), renamed(STEP_2)).unwrap();

    let printed = succeeds(&workspace, APPLY);
    assert!(printed.contains("trust the removed CA etcd-ca again"), "{printed}");
    assert!(printed.contains(" Removed CA is trusted again\n"), "{printed}");
    assert!(is_accepted(&workspace, "app"));
    succeeds(&workspace, "quorate plan -detailed-exitcode");
    let state = fs::read_to_string(path(&workspace, "quorate.state.json")).unwrap();
    assert_eq!(state.matches("BEGIN AGE ENCRYPTED FILE").count(), 1, "only the new CA has a key");

    fs::write(path(&workspace, "main.hcl"), renamed(STEP_3)).unwrap();
    assert!(succeeds(&workspace, APPLY).contains("new CA: app\n"));

    // A new cluster needs a CA that can sign.
    succeeds(&workspace, "quorate destroy -auto-approve");
    fs::write(path(&workspace, "main.hcl"), renamed("")).unwrap();
    assert!(!succeeds(&workspace, APPLY).contains("Removed CA"));
}

#[test]
fn forgotten_ca_is_never_trusted_again() {
    let workspace = rotated();
    fs::copy(path(&workspace, "quorate.state.json"), path(&workspace, "earlier.json")).unwrap();
    configure(&workspace, STEP_2);
    succeeds(&workspace, "quorate plan -out=revert");
    assert!(refused(&workspace, "quorate cert forget new", 1).contains("still trusted"));
    assert!(refused(&workspace, "quorate cert forget etcd-c", 1).contains("CA not found"));

    succeeds(&workspace, "quorate cert forget etcd-ca");

    assert!(succeeds(&workspace, "quorate history").contains("cert forget etcd-ca"));
    assert!(refused(&workspace, "quorate apply revert", 1).contains("removed CA etcd-ca"));
    succeeds(&workspace, "quorate state push -force earlier.json");
    assert!(succeeds(&workspace, "quorate cert forget etcd-ca").contains("already forgotten"));
    configure(&workspace, &format!("{STEP_2}\nca_certificate_pem = file(\"app/ca.crt\")"));
    assert!(refused(&workspace, APPLY, 1).contains("CA was forgotten"));
    let printed = apply(&workspace, STEP_2);
    assert!(printed.contains("Removed CA is not trusted again"), "{printed}");
    assert!(!is_accepted(&workspace, "app"));
}

#[test]
fn list_does_not_call_a_ca_removed_that_the_members_trust() {
    let workspace = applied(SYSTEMD);
    succeeds(&workspace, "quorate cert issue app");
    apply(&workspace, STEP_1);
    apply(&workspace, STEP_2);
    fs::copy(path(&workspace, "quorate.state.json"), path(&workspace, "earlier.json")).unwrap();
    apply(&workspace, STEP_3);
    succeeds(&workspace, "quorate cert forget etcd-ca");

    succeeds(&workspace, "quorate state push -force earlier.json");

    let row = listed(&workspace, &serial(&workspace, "app/tls.crt"));
    assert!(row.ends_with("not revoked"), "{row}");
}

#[test]
fn name_of_a_ca_that_issued_nothing_can_be_used_again() {
    let workspace = applied(SYSTEMD);
    for inputs in [STEP_1, "", STEP_1, STEP_2] {
        assert!(!apply(&workspace, inputs).contains("Removed CA"));
    }
}

/// Returns the details of the findings about clients.
fn expiring(workspace: &Workspace) -> Vec<String> {
    let status: Json =
        serde_json::from_slice(&workspace.run("quorate status -json").stdout).unwrap();
    let findings = status["findings"].as_array().unwrap().iter();
    let findings = findings.filter(|finding| finding["name"] == "client_certificate_expiring");
    findings.map(|finding| finding["detail"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn certificate_is_a_finding_before_and_after_its_expiry_until_it_is_replaced_or_revoked() {
    let workspace = applied(SYSTEMD);
    let issue = |arguments: &str| succeeds(&workspace, &format!("quorate cert issue {arguments}"));
    let next_second = || std::thread::sleep(std::time::Duration::from_secs(1));
    issue("retired -out=earlier -valid-for=1s");
    next_second();
    // With the five minutes by which it is backdated, two minutes are less than 30% of a lifetime.
    for arguments in ["retired -valid-for=1s", "app -valid-for=2m", "web -valid-for=2d"] {
        issue(arguments);
    }
    next_second();
    next_second();
    let [app, retired] = expiring(&workspace).try_into().unwrap();
    assert!(app.contains("client app expires "), "{app}");
    assert!(retired.contains("client retired expired "), "{retired}");

    issue("app -out=app2");
    let retired = serial(&workspace, "retired/tls.crt");
    apply(&workspace, &format!("revoked_serials = [{retired:?}]"));
    assert_eq!(expiring(&workspace), [""; 0]);

    // A client uses its newest certificate, even if an earlier one lasts longer.
    next_second();
    issue("app -out=app3 -valid-for=2m");
    assert_eq!(expiring(&workspace).len(), 1);
}
