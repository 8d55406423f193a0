//! Validates and plans every example, and applies the example of each module, with the `directory`
//! transport.

use std::path::Path;

use crate::{Bench, file};

/// Returns the sorted names of the configuration directories in `dir`.
fn all(dir: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(dir);
    let dirs = std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<String> = dirs.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    names
}

/// Switches the hosts to the `directory` transport.
fn in_dirs(hcl: &str, hosts: &Path) -> String {
    let dir = |name: &str| format!("root = \"{}/{name}\"", hosts.display());
    let version =
        if hcl.contains("etcd-static-pod") { "kubernetes_version = \"1.34\"" } else { "" };
    let nodes = r#"for_each = toset(["cp0", "cp1", "worker0"])"#;
    let nodes = format!(
        "data \"host\" \"node\" {{\n{nodes}\nname = each.key\n{}\n}}\n",
        dir("${each.key}")
    );
    hcl.replace(
        "module \"kubernetes\" {",
        &(nodes + "module \"kubernetes\" {\nhosts = data.host.node"),
    )
    .replace("host_user = \"root\"", &format!("transport          = \"directory\"\n  {version}"))
    .replace(
        "= each.value\n  user    = \"root\"",
        &format!("= each.value\n  {}", dir("${each.key}")),
    )
    .replace("user    = \"root\"", &dir("other"))
}

#[tokio::test]
async fn every_example_is_planned() {
    // `gitops` is a repository of several configurations and has its own test. `three-machines`
    // and `virtual-ip` are applied by `machines::shared`.
    for name in all("examples")
        .iter()
        .filter(|name| !["gitops", "three-machines", "virtual-ip"].contains(&name.as_str()))
    {
        let bench = Bench::new();
        let hcl = file(&format!("examples/{name}/main.hcl"));
        let hcl = in_dirs(&hcl, &bench.dir.path().join("hosts"));
        let planned = bench.plan(&hcl).await;
        assert!(planned.changes.len() > 10, "{name}: {:#?}", planned.changes);
    }
}

#[tokio::test]
async fn every_module_applies_converges_and_destroys() {
    for name in quorate_providers::modules::builtin_modules().keys() {
        let bench = Bench::new();
        let hcl = file(&format!("modules/{name}/example.hcl"));
        let hosts = bench.dir.path().join("hosts");
        let hcl = hcl
            .replace("transport = \"directory\"", "transport          = \"directory\"")
            .replace("\"hosts/", &format!("\"{}/", hosts.display()));
        bench.apply(&hcl).await;
        assert_eq!(bench.plan(&hcl).await.changes, [""; 0], "{name}");
        bench.run(&hcl, quorate_engine::scope::Goal::Destroy, true).await;
        let left = crate::paths_below(&hosts);
        assert!(left.iter().all(|path| hosts.join(path).is_dir()), "{name}: {left:?}");
    }
}

#[test]
fn modules_are_valid_while_the_members_are_unknown() {
    for name in ["etcd-static-pod", "etcd-systemd"] {
        for more in ["", "snapshots = {}\nclients = []\netcd_version = \"3.6.17\""] {
            Bench::new().assert_valid(&format!(
                "variable \"members\" {{\n}}\nmodule \"etcd\" {{\nsource = \"builtin:{name}\"\n\
                 members = var.members\n{more}\n}}\n"
            ));
        }
    }
}
