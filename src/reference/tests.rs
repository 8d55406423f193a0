use std::path::Path;
use std::sync::Arc;

use quorate_engine::evaluation::Inputs;
use quorate_engine::evaluation::validate::validate;

use super::*;

const RESOURCES: &str = "# Resources and data sources

This page is generated from the schemas. It has the types that you may want to declare yourself. The
others are the parts of the [built-in modules](modules.md), and are only listed.
`quorate explain TYPE` prints the entry of any type. To import an existing object, use an `import`
block.

";
const MODULES: &str = "# Built-in modules

This page is generated from the modules' variables and outputs. `quorate explain MODULE` prints one
entry.
The examples simulate hosts in local directories. Omit `transport` to connect to hosts over SSH.

";

/// The beginnings of the names of the types that only make sense as a part of a built-in module.
const MODULE_PARTS: [&str; 3] = ["container_runtime", "etcd_", "kube"];

fn is_module_part(entry: &Entry) -> bool {
    entry.name.ends_with("_release") || MODULE_PARTS.iter().any(|part| entry.name.starts_with(part))
}

fn page(head: &str, entries: &[Entry]) -> String {
    let (parts, entries): (Vec<&Entry>, Vec<&Entry>) =
        entries.iter().partition(|entry| is_module_part(entry));
    let mut page = head.to_owned();
    for entry in &entries {
        let anchor = entry.name.replace(['.', ':'], "");
        page += &format!("- [{}](#{anchor}): {}\n", entry.name, entry.about);
    }
    for part in parts {
        page += &format!("- `{}`: {}\n", part.name, part.about);
    }
    for entry in entries {
        page += &format!("\n{entry}");
    }
    page
}

/// Returns the modules. The two for etcd share most of their fields, which only the first keeps.
fn modules_without_repeats() -> Vec<Entry> {
    let mut modules = modules();
    let systemd = modules.iter().find(|entry| entry.name == "builtin:etcd-systemd").unwrap();
    let shared: Vec<String> =
        arguments(systemd).chain(&systemd.results).map(Field::to_string).collect();
    let pod = modules.iter_mut().find(|entry| entry.name == "builtin:etcd-static-pod").unwrap();
    for fields in pod.arguments.iter_mut().map(|(_, fields)| fields).chain([&mut pod.results]) {
        let names = fields.extract_if(.., |field| shared.contains(&field.to_string()));
        let name = Vec::from_iter(names.map(|field| field.name)).join("`, `");
        if !name.is_empty() {
            let about = "As in [etcd-systemd](#builtinetcd-systemd).".to_owned();
            fields.push(Field { name, form: String::new(), about });
        }
    }
    modules
}

/// `SNAPSHOTS=overwrite` writes the pages.
#[test]
fn reference_pages_are_up_to_date() {
    for (name, page) in [
        ("resources", page(RESOURCES, &types())),
        ("modules", page(MODULES, &modules_without_repeats())),
    ] {
        let path = format!("{}/docs/reference/{name}.md", env!("CARGO_MANIFEST_DIR"));
        snapbox::assert_data_eq!(page, snapbox::Data::read_from(Path::new(&path), None).raw());
    }
}

fn arguments(entry: &Entry) -> impl Iterator<Item = &Field> {
    entry.arguments.iter().flat_map(|(_, fields)| fields)
}

#[test]
fn etcd_modules_differ_only_in_the_listed_inputs_and_outputs() {
    let modules = modules();
    let [systemd, pod] = ["builtin:etcd-systemd", "builtin:etcd-static-pod"].map(|name| {
        let entry = modules.iter().find(|entry| entry.name == name).unwrap();
        let (topic, everyday) = &entry.arguments[0];
        assert!(*topic == "Everyday inputs" && everyday.len() <= 12, "{name}");
        [arguments(entry).collect(), entry.results.iter().collect::<Vec<_>>()]
    });
    let only_in = |fields: &[&Field], other: &[&Field]| {
        let is_unique =
            |field: &&&Field| other.iter().all(|shared| shared.to_string() != field.to_string());
        fields.iter().filter(is_unique).map(|field| &*field.name).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        only_in(&systemd[0], &pod[0]),
        "etcd_mirror packages package_versions install_dir binaries_dir binary_version \
         extra_envs unit_settings user settings_file \
         ca_file cert_file key_file member_certificates peer_cert_file peer_key_file peer_ca_file \
         peer_certificate_authorities adopted_peer_ca peer_ca_certificate_pem peer_ca_chain_pem \
         peer_ca_private_key_pem peer_ca_sign_command stacked control_planes"
    );
    assert_eq!(
        only_in(&pod[0], &systemd[0]),
        "kubernetes_version control_planes certificates_dir name image extra_envs manifests_dir \
         manage_kubelet cgroup_driver tolerate_cgroup_v1"
    );
    assert_eq!(only_in(&systemd[1], &pod[1]), "");
    assert_eq!(
        only_in(&pod[1], &systemd[1]),
        "ca_file apiserver_etcd_client_cert_file apiserver_etcd_client_key_file"
    );
}

#[test]
fn everything_is_described_and_has_an_example() {
    for entry in types().iter().chain(&modules()) {
        assert!(!entry.example.is_empty(), "{}", entry.name);
        for field in arguments(entry).chain(&entry.results) {
            let is_sentence = field.about.ends_with('.') && !field.about.starts_with("Whether");
            assert!(is_sentence, "{} {}: {}", entry.name, field.name, field.about);
        }
    }
}

#[test]
fn examples_form_a_valid_configuration() {
    let texts = EXAMPLES.iter().map(|(name, text)| (format!("{name}.hcl"), *text));
    assert_valid(texts.chain([("existing-ca.crt".to_owned(), "")]).collect());
}

/// Asserts that `quorate validate` reports nothing for a configuration without variables.
pub(crate) fn assert_valid(files: MemoryFiles) {
    let mut sources = Sources::default();
    let mut diagnostics = Diagnostics::default();
    let config = load(".", &files, &builtin_modules(), &mut sources, &mut diagnostics).unwrap();
    let variables = Default::default();
    let files = Arc::new(files);
    let inputs =
        Inputs { config: Arc::new(config), variables, registry: registry(), files, now: 0 };
    assert!(
        validate(&inputs, &mut diagnostics).is_ok() && diagnostics.is_empty(),
        "{diagnostics:#?}"
    );
}
