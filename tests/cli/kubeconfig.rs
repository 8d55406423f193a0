//! `quorate kubernetes kubeconfig`, on the recorded cluster, none of whose machines exists here.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_providers::tls::{Certificate, CertificateInfo};
use serde_json::{Value as Json, json};

use super::Workspace;
use super::compatibility::fixture;
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

pub const KUBECONFIG: &str = "USER=ada QUORATE_IDENTITY=identity.txt quorate kubernetes kubeconfig";

/// Makes every host in a state this machine, with its files below `root`.
fn use_local_hosts(value: &mut Json, root: &Path) {
    if value.get("transport").is_some_and(|transport| transport == "ssh") {
        value["transport"] = "local".into();
        value["root"] = root.to_str().unwrap().into();
        value["sudo"] = false.into();
    }
    for child in value.as_object_mut().into_iter().flat_map(|object| object.values_mut()) {
        use_local_hosts(child, root);
    }
}

/// Gives a workspace the recorded state with an edit, and its identity.
pub fn use_recorded_state(workspace: &Workspace, edit: impl FnOnce(&mut Json)) {
    let mut state: Json =
        serde_json::from_slice(&fs::read(fixture("quorate.state.json")).unwrap()).unwrap();
    fs::create_dir_all(path(workspace, "node")).unwrap();
    use_local_hosts(&mut state, &path(workspace, "node"));
    edit(&mut state);
    fs::write(path(workspace, "quorate.state.json"), state.to_string()).unwrap();
    fs::copy(fixture("identity.txt"), path(workspace, "identity.txt")).unwrap();
}

fn certificate_in(workspace: &Workspace, file: &str) -> CertificateInfo {
    let text = fs::read_to_string(path(workspace, file)).unwrap();
    let config: Json = quorate_engine::yaml::read(&text).unwrap();
    let encoded = config["users"][0]["user"]["client-certificate-data"].as_str().unwrap();
    let pem = String::from_utf8(BASE64_STANDARD.decode(encoded).unwrap()).unwrap();
    Certificate::from_pem(&pem).unwrap().info().unwrap()
}

#[test]
fn kubeconfig_is_an_administrators_only_without_users() {
    let workspace = applied("");
    use_recorded_state(&workspace, |_| {});
    let output = succeeds(&workspace, &format!("{KUBECONFIG} admin -valid-for=2d"));
    assert!(output.contains("It cannot be revoked"), "{output}");
    let certificate = certificate_in(&workspace, "admin");
    assert_eq!(certificate.subject, "O=kubeadm:cluster-admins, CN=ada@desk");
    assert_eq!((certificate.not_after - certificate.not_before).whole_days(), 2);
    assert_eq!(fs::metadata(path(&workspace, "admin")).unwrap().permissions().mode() & 0o77, 0);

    let refusal = |line: &str, status| refused(&workspace, line, status);
    assert!(refusal(&format!("{KUBECONFIG} new -user=ada"), 1).contains("It has no users"));
    assert!(refusal(&format!("{KUBECONFIG} new -valid-for=0s"), 1).contains("between 1m and"));
    let without_identity = refusal("quorate kubernetes kubeconfig new", 3);
    assert!(without_identity.contains("Neither the state nor"), "{without_identity}");

    // An edit that is half done keeps nobody from the cluster.
    fs::write(path(&workspace, "main.hcl"), "module \"kubernetes\" {\nsource = 1\n}\n").unwrap();
    succeeds(&workspace, &format!("{KUBECONFIG} during-an-edit"));

    let module = "module \"kubernetes\" {\nsource = \"builtin:control-plane\"\netcd = {}\n\
                  nodes = {}\nusers = { ada = \"view\" }\n}\n";
    fs::write(path(&workspace, "main.hcl"), module).unwrap();
    assert!(refusal(&format!("{KUBECONFIG} new"), 1).contains("sets `users`"));
    assert!(!path(&workspace, "new").exists());
}

#[test]
fn kubeconfig_of_a_user_has_the_recorded_username() {
    let workspace = applied("");
    use_recorded_state(&workspace, |state| {
        for name in ["ada", "bob"] {
            let username = format!("{name}-0123456789ab");
            state["objects"][format!("module.kubernetes.kubernetes_user.this[{name:?}]")] = json!({
                "status": "ready",
                "schema_version": 0,
                "attributes": { "name": name, "cluster_role": "view", "username": username },
            });
        }
    });
    let output = succeeds(&workspace, &format!("{KUBECONFIG} own"));
    assert!(output.contains(r#"-replace='module.kubernetes.kubernetes_user.this["ada"]'"#));
    assert_eq!(certificate_in(&workspace, "own").subject, "CN=ada-0123456789ab");
    succeeds(&workspace, &format!("{KUBECONFIG} other -user=bob"));
    assert_eq!(certificate_in(&workspace, "other").subject, "CN=bob-0123456789ab");
}
