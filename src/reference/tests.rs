use std::path::Path;
use std::sync::Arc;

use quorate_engine::evaluation::Inputs;
use quorate_engine::evaluation::validate::validate;

use super::*;

const RESOURCES: &str = "# Resources and data sources

This page is generated from the schemas. `quorate explain TYPE` prints one entry.
To import an existing object, use an `import` block.

";
const MODULES: &str = "# Built-in modules

This page is generated from the modules' variables and outputs. `quorate explain MODULE` prints one
entry.
The examples simulate hosts in local directories. Omit `transport` to connect to hosts over SSH.

";

fn page(head: &str, entries: &[Entry]) -> String {
    let link = |entry: &Entry| {
        let anchor = entry.name.replace(['.', ':'], "");
        format!("- [{}](#{anchor}): {}\n", entry.name, entry.about)
    };
    let contents: String = entries.iter().map(link).collect();
    let all: Vec<String> = entries.iter().map(Entry::to_string).collect();
    format!("{head}{contents}\n{}", all.join("\n"))
}

/// `SNAPSHOTS=overwrite` writes the pages.
#[test]
fn reference_pages_are_up_to_date() {
    for (name, page) in
        [("resources", page(RESOURCES, &types())), ("modules", page(MODULES, &modules()))]
    {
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
