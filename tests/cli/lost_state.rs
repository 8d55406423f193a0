//! `state recover` imports a cluster whose state and identity are both lost.

use std::fs;

use super::saved::{path, refused, succeeds};
use super::{Workspace, cases};

const CLUSTER: &str = include_str!("../../examples/local-directories/main.hcl");

#[test]
fn cluster_is_imported_only_after_its_name_is_confirmed() {
    let lost = Workspace::of(&cases().join("none"));
    fs::write(path(&lost, "main.hcl"), CLUSTER).unwrap();
    succeeds(&lost, "quorate init");
    succeeds(&lost, "quorate apply -auto-approve");

    let clone = Workspace::of(&cases().join("none"));
    fs::write(path(&clone, "main.hcl"), CLUSTER).unwrap();
    succeeds(&clone, "quorate init");
    fs::rename(path(&lost, "hosts"), path(&clone, "hosts")).unwrap();
    for (options, reason) in
        [("", "-confirm=module.etcd"), ("-confirm=module.other", "but the cluster is module.etcd")]
    {
        let why = refused(&clone, &format!("quorate state recover {options}"), 1);
        assert!(why.contains(reason), "{why}");
        assert!(!path(&clone, "quorate.state.json").exists());
    }

    let output = succeeds(&clone, "quorate state recover -confirm=module.etcd");
    assert!(output.contains(r#"certificate_authorities = ["etcd-ca", "etcd-ca-2"#), "{output}");
    succeeds(&clone, "quorate plan -detailed-exitcode");
    let history = succeeds(&clone, "quorate history");
    assert!(history.contains("state recover"), "{history}");
}
