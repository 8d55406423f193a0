//! A sensitive value is either rejected, or reaches only the files of its host.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use quorate_engine::addr::Mode;
use quorate_engine::config::{MemoryFiles, load};
use quorate_engine::diag::Diagnostics;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::schema::Role;
use quorate_engine::source::Sources;
use quorate_engine::value::Type;
use quorate_providers::modules::{DESCRIPTIONS, builtin_modules};

use super::Workspace;
use super::saved::{path, refused, succeeds, text};

const MARKER: &str = "hunter2";
const VARIABLE: &str = "variable \"secret\" {\n  type = string\n  sensitive = true\n}\n";
/// A configuration with a secret in each attribute of [`ACCEPTED`], except for the CA key,
/// `member_settings`, which is not stored, and the runtime, which needs downloads.
const CONFIGURATION: &str = include_str!("configs/sensitive.hcl");
const ACCEPTED: [&str; 17] = [
    "container_runtime.drop_ins",
    "container_runtime.registries",
    "container_runtime.restart_on",
    "etcd_service.extra_args",
    "etcd_static_pod.extra_args",
    "etcd_static_pod.extra_envs",
    "host_file.content",
    "kubeadm_cluster.control_plane_files",
    "kubeadm_external_etcd.member_settings",
    "kubeadm_join.cluster",
    "kubeadm_node.cluster",
    "kubeadm_node.control_plane_files",
    "kubernetes_key_rotation.cluster",
    "pki_ca.private_key_pem",
    "systemd_service.restart_on",
    "terraform_data.input",
    "terraform_data.triggers_replace",
];

fn workspace(hcl: &str) -> Workspace {
    let workspace = Workspace::of(Path::new("nowhere"));
    fs::write(path(&workspace, "main.hcl"), "").unwrap();
    succeeds(&workspace, "quorate init");
    fs::write(path(&workspace, "main.hcl"), hcl).unwrap();
    workspace
}

/// Returns an expression of the type with the secret in every string, or `None` if it has none.
fn marked(ty: &Type) -> Option<String> {
    Some(match ty {
        Type::String | Type::Any => "var.secret".to_owned(),
        Type::List(item) | Type::Set(item) => format!("[{}]", marked(item)?),
        Type::Map(item) => format!("{{ key = {} }}", marked(item)?),
        Type::Object(attrs) if attrs.values().any(|attr| marked(&attr.ty).is_some()) => {
            let attrs = attrs.iter().map(|(name, attr)| {
                format!("{name} = {}", marked(&attr.ty).unwrap_or_else(|| "null".to_owned()))
            });
            format!("{{ {} }}", attrs.collect::<Vec<_>>().join(", "))
        }
        _ => return None,
    })
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

/// Plans with a trace log. If that succeeds, applies the plan and prints it and the state in every
/// format. Asserts that the marker is in no output or file, and returns the plan's output.
fn assert_no_leak(workspace: &Workspace, secret: &str) -> String {
    let run = |command: &str| {
        let line = format!("QUORATE_VAR_secret={secret} QUORATE_LOG=trace quorate {command}");
        let output = workspace.run(&line);
        let configuration = fs::read_to_string(path(workspace, "main.hcl")).unwrap();
        assert!(!text(&output).contains(MARKER), "{line}\n{configuration}\n{}", text(&output));
        output
    };
    let planned = run("plan -verbose -out=saved");
    if planned.status.success() {
        for format in ["-verbose", "-json", "-markdown", "-html"] {
            assert!(run(&format!("show {format} saved")).status.success());
        }
        let commands = ["plan -json", "apply -json saved", "show", "show -json", "state pull"];
        for command in commands.into_iter().chain(["output", "plan -destroy"]) {
            let output = run(command);
            assert!(output.status.success(), "{command}\n{}", text(&output));
        }
    }
    for file in files_below(&path(workspace, "")) {
        let has_marker = String::from_utf8_lossy(&fs::read(&file).unwrap()).contains(MARKER);
        let is_private = fs::metadata(&file).unwrap().permissions().mode() & 0o077 == 0;
        let is_on_host = file.starts_with(path(workspace, "hosts"));
        assert!(!has_marker || (is_on_host && is_private), "{}", file.display());
    }
    text(&planned).replace("\n│ ", " ")
}

#[test]
fn secret_in_any_attribute_of_any_schema_is_rejected_or_hidden() {
    let mut registry = quorate_operations::registry();
    quorate_engine::provider::terraform_data::register(&mut registry);
    let resources = registry.resource_kinds().map(|kind| ("resource", Mode::Managed, kind));
    let kinds = resources.chain(registry.data_kinds().map(|kind| ("data", Mode::Data, kind)));
    let (workspace, mut accepted) = (workspace(""), BTreeSet::new());
    for (block, mode, kind) in kinds {
        let attrs = registry.schema(mode, kind).unwrap().attrs.iter();
        for attr in attrs.filter(|attr| attr.role != Role::Computed) {
            let Some(value) = marked(&attr.ty) else { continue };
            let hcl = format!("{VARIABLE}{block} {kind:?} \"x\" {{\n{} = {value}\n}}", attr.name);
            fs::write(path(&workspace, "main.hcl"), hcl).unwrap();
            if !assert_no_leak(&workspace, MARKER).contains("cannot be sensitive") {
                accepted.insert(format!("{kind}.{}", attr.name));
            }
        }
    }
    assert_eq!(Vec::from_iter(accepted), ACCEPTED);
}

/// Returns a module's example with one input replaced.
fn with_input(example: &str, module: &str, name: &str, value: &str) -> String {
    let source = format!("\"builtin:{module}\"\n");
    let (before, body) = example.split_once(&source).unwrap();
    let old = regex::Regex::new(&format!(r"(?ms)^  {name} += (\{{\n.*?^  \}}|[^\n]*)\n")).unwrap();
    format!("{VARIABLE}{before}{source}  {name} = {value}\n{}", old.replace(body, ""))
}

#[test]
fn secret_in_any_input_of_any_module_is_rejected_or_hidden() {
    // One member per cluster is enough, and much faster.
    let others = regex::Regex::new(r#",?\s+infra[12] = "10\.0\.0\.[78]""#).unwrap();
    for (module, _, example) in DESCRIPTIONS {
        let example = &*others.replace_all(example, "");
        let files: MemoryFiles = [("main.hcl", example)].into_iter().collect();
        let (sources, diagnostics) = (&mut Sources::default(), &mut Diagnostics::default());
        let config = load(".", &files, &builtin_modules(), sources, diagnostics).unwrap();
        let own = config.modules.values().find(|found| found.dir.ends_with(module)).unwrap();
        for (name, variable) in &own.variables {
            let Some(value) = marked(&variable.ty) else { continue };
            // Inputs that are validated as paths get further with the second form.
            let workspace = workspace(&with_input(example, module, name, &value));
            if !assert_no_leak(&workspace, MARKER).contains("cannot be sensitive") {
                assert_no_leak(&workspace, &format!("/{MARKER}"));
            }
        }
    }
}

#[test]
fn accepted_secret_is_applied_converges_and_can_be_changed() {
    let workspace = workspace(CONFIGURATION);
    for secret in ["hunter2-one", "hunter2-two"] {
        assert!(assert_no_leak(&workspace, secret).contains("(sensitive value)"));
        succeeds(
            &workspace,
            &format!("QUORATE_VAR_secret={secret} quorate plan -detailed-exitcode"),
        );
        let stored = ["quorate.state.json", "saved"];
        let stored =
            stored.map(|file| fs::read_to_string(path(&workspace, file)).unwrap()).concat();
        for file in [
            "pod/etc/kubernetes/manifests/etcd.yaml",
            "service/etc/default/etcd",
            "other/etc/token",
        ] {
            let content = fs::read_to_string(path(&workspace, "hosts").join(file)).unwrap();
            assert!(content.contains(secret), "{file}");
            // A digest would allow guessing the secret.
            assert!(!stored.contains(&sha256_hex(content.as_bytes())), "{file}");
        }
    }
    // This command has no variables, so the settings stay sealed.
    fs::write(path(&workspace, "s.db"), super::hardening::SNAPSHOT).unwrap();
    let verified = text(&workspace.run("quorate snapshot verify s.db"));
    assert!(verified.contains("Starting a temporary etcd"), "{verified}");
    let settings = path(&workspace, "hosts/service/etc/default/etcd");
    fs::write(&settings, "ETCD_NAME=hunter2-drifted\n").unwrap();
    assert_no_leak(&workspace, "hunter2-two");
    assert!(fs::read_to_string(&settings).unwrap().contains("hunter2-two"));
    succeeds(&workspace, "QUORATE_VAR_secret=hunter2-two quorate destroy -auto-approve");
    assert!(!settings.exists());
}

#[test]
fn secret_flag_is_not_quoted_by_errors_or_steps() {
    for (flag, summary) in [
        ("log-level", "(sensitive value)"),
        ("listen-metrics-urls", "Sensitive value would be shown"),
    ] {
        let flags = format!("{{ {flag} = \"http://127.0.0.1:${{length(var.secret)}}381\" }}");
        let flags = format!("{flags}\n  override_flags = [{flag:?}]");
        let workspace =
            workspace(&CONFIGURATION.replace("{ initial-cluster-token = var.secret }", &flags));
        let why = refused(&workspace, "QUORATE_VAR_secret=hunter2 quorate plan", 1);
        assert!(why.contains(summary) && !why.contains(":7381"), "{why}");
    }
}
