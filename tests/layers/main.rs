//! Holds the layers that docs/internals/architecture.md describes. Cargo rules out cycles between
//! crates, but nothing else rules them out between modules.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

#[test]
fn engine_stages_import_only_earlier_ones() {
    let layers = "diag world quorum provider state evaluation observed scope plan event observe \
                  preflight prepare apply";
    assert_layers("engine", &[], layers);
}

#[test]
fn providers_import_only_lower_layers() {
    let layers = "advice builtin_block lint release_catalog rules seal tables units attrs \
                  state_recipients import_id backend tls kube_formats etcd_api host modules \
                  kubelet pki kubeadm etcd waits downloads service_clients registry";
    assert_layers("providers", &[], layers);
}

#[test]
fn etcd_resources_import_only_lower_layers() {
    let layers = "spec activity wait runner topology plan files_only resource safety";
    assert_layers("providers", &["etcd"], layers);
}

#[test]
fn kubernetes_modules_import_only_lower_layers() {
    let layers = "spec commands api encryption observe turn resource status checks plan safety \
                  recovery adoption credentials requests";
    assert_layers("providers", &["kubeadm"], layers);
}

#[test]
fn kubernetes_resources_import_only_lower_layers() {
    let layers =
        "readiness external_etcd cluster join node_config manifest kube_proxy user key_rotation";
    assert_layers("providers", &["kubeadm", "resource"], layers);
}

#[test]
fn operations_import_only_earlier_ones() {
    let layers =
        "backup state_copies contents adopt health restore defrag rolling clients registry";
    assert_layers("operations", &[], layers);
}

#[test]
fn cli_modules_import_only_lower_layers() {
    let layers = "registry wording files review view ui args process trust hosts keys backend \
                  state_copies run reference commands main";
    assert_layers(".", &[], layers);
}

#[test]
fn review_modules_import_only_lower_layers() {
    let layers = "detail field groups row schemas resource_type pem value text_diff value_diff \
                  objects action causes attributes member_release new_cluster removed_machines \
                  settings access folded sections object_diff pieces headline ca_rotation \
                  kube_proxy kubernetes rollout node_reports offline unreached earlier_data \
                  sealed_keys data_loss preparation timeline creation changes new_quorate \
                  node_changes apps control_plane rollback overview summary";
    assert_layers(".", &["review"], layers);
}

/// `review` re-exports items of its modules for the views. An import of such an item would hide
/// its layer from the test above.
#[test]
fn review_modules_import_nothing_through_their_parent() {
    let directory = root().join("src/review");
    for file in rust_files(&directory) {
        let relative = file.strip_prefix(root().join("src")).unwrap().to_str().unwrap();
        for import in imports(&fs::read_to_string(&file).unwrap(), &module_of(relative)) {
            if let [parent, name, ..] = &import[..]
                && parent == "review"
            {
                let path = directory.join(name);
                let is_module = path.is_dir() || path.with_extension("rs").is_file();
                assert!(is_module, "{relative} must import {name} from the module that defines it");
            }
        }
    }
}

#[test]
fn crates_depend_only_on_lower_ones() {
    let crates = ["engine/language", "engine", "transport", "providers", "operations", "simulator"];
    for (index, directory) in crates.iter().enumerate() {
        let manifest = fs::read_to_string(root().join(directory).join("Cargo.toml")).unwrap();
        // Cargo accepts a cycle through a dev-dependency, and compiles the crate twice.
        for higher in &crates[index + 1..] {
            assert!(!manifest.contains(&format!("quorate-{higher}")), "{directory} uses {higher}");
        }
    }
}

#[test]
fn finds_grouped_relative_and_inline_imports() {
    let source = "use crate::{apply, state::{self, State}};\n\
                  use super::super::observe::Wave;\n\
                  /// See [`crate::prepare`].\n\
                  fn f() { crate::event::emit(); }\n\
                  #[cfg(test)]\nmod tests { use crate::scope; }";
    let found = imports(source, &["plan", "planner"]);
    let modules: Vec<&str> = found.iter().map(|path| &*path[0]).collect();
    assert_eq!(modules, ["apply", "state", "state", "observe", "event"]);
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Asserts that `layers` names all children of the module `parent`, and that none of them imports
/// a later one outside of its tests.
fn assert_layers(directory: &str, parent: &[&str], layers: &str) {
    let layers: Vec<&str> = layers.split_whitespace().collect();
    let source_root = root().join(directory).join("src");
    let mut existing = BTreeSet::new();
    let mut upward = Vec::new();
    for file in rust_files(&source_root) {
        let relative = file.strip_prefix(&source_root).unwrap().to_str().unwrap();
        let module = module_of(relative);
        if module.iter().any(|name| *name == "tests" || name.ends_with("_tests")) {
            continue;
        }
        let Some([layer, ..]) = module.strip_prefix(parent) else { continue };
        existing.insert((*layer).to_owned());
        let higher: Vec<_> = layers.iter().skip_while(|name| *name != layer).skip(1).collect();
        for import in imports(&fs::read_to_string(&file).unwrap(), &module) {
            let import: Vec<&str> = import.iter().map(String::as_str).collect();
            if let Some([imported, ..]) = import.strip_prefix(parent)
                && higher.contains(&imported)
            {
                upward.push(format!("{relative} imports {}", import.join("::")));
            }
        }
    }
    let listed: BTreeSet<String> = layers.into_iter().map(str::to_owned).collect();
    assert_eq!(existing, listed, "every module of {directory} needs a place in the layers");
    assert!(upward.is_empty(), "in {directory}:\n{}", upward.join("\n"));
}

/// Returns the path of the module in a file, which is given relative to `src`.
fn module_of(file: &str) -> Vec<&str> {
    let mut module: Vec<&str> = file.trim_end_matches(".rs").split('/').collect();
    module.pop_if(|name| ["mod", "lib"].contains(name));
    module
}

fn rust_files(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries.flat_map(|entry| rust_files(&entry.unwrap().path())).collect();
    }
    let is_rust = path.extension().is_some_and(|extension| extension == "rs");
    if is_rust { vec![path.to_owned()] } else { Vec::new() }
}

/// Returns the paths in the crate that the source of `module` names, from the crate's root.
fn imports(source: &str, module: &[&str]) -> Vec<Vec<String>> {
    static IGNORED: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?m)^ *//.*|^#\[cfg\(test\)\]\n(pub\S* )?mod tests \{(?s:.*)").unwrap()
    });
    static TREE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?-u)\b(crate|super)::[\w:]*(\{[\w\s:,{}*]*\})?").unwrap());
    let code = IGNORED.replace_all(source, "");
    let paths = TREE.find_iter(&code).flat_map(|tree| expand(tree.as_str()));
    paths.map(|path| resolve(&path, module)).collect()
}

/// Expands `a::{b, c}` to `a::b` and `a::c`.
fn expand(tree: &str) -> Vec<String> {
    let mut prefixes = Vec::new();
    let mut paths = Vec::new();
    for piece in tree.split_inclusive(['{', ',', '}']) {
        let name = piece.trim_end_matches(['{', ',', '}']).split_whitespace().next();
        if piece.ends_with('{') {
            prefixes.push(name.unwrap_or_default());
            continue;
        }
        paths.extend(name.map(|name| prefixes.concat() + name));
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

fn resolve(path: &str, module: &[&str]) -> Vec<String> {
    let mut resolved = module.to_vec();
    for segment in path.split("::") {
        match segment {
            "crate" => resolved.clear(),
            "super" => resolved.truncate(resolved.len().saturating_sub(1)),
            name => resolved.push(name),
        }
    }
    resolved.into_iter().map(str::to_owned).collect()
}
