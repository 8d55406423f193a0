//! The files that the declared flags name, and those that these files name in turn.
//!
//! A file goes into the repository only if it is known to have no secret. In a list of secret
//! formats, each omission would publish one.

use std::collections::BTreeSet;

use quorate_engine::world::{Host, Look};
use quorate_transport::path::{objection, parent};
use serde_json::Value as Json;

use super::read_if_exists;
use super::settings::Draft;
use crate::kube_formats::container::Container;
use crate::kube_formats::{encryption, flag_files};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::is_kubeadm_file;

/// The kinds of configuration that have no field for a secret. They name other files for that.
const PUBLIC_KINDS: [&str; 9] = [
    "AdmissionConfiguration",
    "AuthenticationConfiguration",
    "AuthorizationConfiguration",
    "Configuration",
    "EgressSelectorConfiguration",
    "PodSecurityConfiguration",
    "Policy",
    "TracingConfiguration",
    "WebhookAdmissionConfiguration",
];
/// The fields of those and of a kubeconfig that name a file.
const FILE_FIELDS: [&str; 10] = [
    "caBundle",
    "certificate-authority",
    "client-certificate",
    "client-key",
    "clientCert",
    "clientKey",
    "kubeConfigFile",
    "kubeconfig",
    "path",
    "tokenFile",
];
/// The names of the CA bundles that the operating system updates.
const SYSTEM_BUNDLES: [&str; 2] = ["/ca-certificates.crt", "/ca-bundle.crt"];
/// A compromised node could make the chain of files endless.
const MAX_FILES: usize = 100;

/// A file of the control plane nodes.
#[derive(Debug, PartialEq)]
pub enum AdoptedFile {
    /// The repository gets this content.
    Public(String),
    /// The first apply seals it in the state.
    Captured,
}

impl AdoptedFile {
    fn of(text: String) -> AdoptedFile {
        let document: Json = quorate_engine::yaml::read(&text).unwrap_or_default();
        let has_public_kind = PUBLIC_KINDS.iter().any(|kind| document["kind"] == *kind);
        // Only the first document was parsed, and a key can hide in a comment.
        let has_more = text.contains("\n---") || text.contains("PRIVATE KEY");
        // The scheduler once had a `Policy` too, whose extenders can embed a key.
        let has_key_field = text.to_lowercase().contains("keydata");
        let is_public =
            (has_public_kind && !has_more && !has_key_field) || has_only_certificates(&text);
        if is_public { AdoptedFile::Public(text) } else { AdoptedFile::Captured }
    }

    /// Returns the content for the module's `files`.
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            AdoptedFile::Public(text) => Some(text),
            AdoptedFile::Captured => None,
        }
    }
}

fn has_only_certificates(text: &str) -> bool {
    let mut blocks = text.split_terminator("-----END CERTIFICATE-----").map(str::trim);
    let is_certificate = |block: &str| {
        let body = block.strip_prefix("-----BEGIN CERTIFICATE-----");
        block.is_empty() || body.is_some_and(|body| !body.contains('-'))
    };
    !text.trim().is_empty() && blocks.all(is_certificate)
}

/// Adds the files on `host` to the `draft`. Returns the paths of those that the module cannot have.
pub(crate) async fn add(
    look: &dyn Look,
    host: &Host,
    draft: &mut Draft,
) -> Result<Vec<String>, String> {
    let declared = draft.declared()?;
    let mut unmanaged = BTreeSet::new();
    for component in Component::ALL {
        let container = declared.container(component);
        let named = flag_files::inputs(&container).into_iter();
        let mut pending: Vec<String> =
            named.filter(|file| file.flag != encryption::FLAG).map(|file| file.path).collect();
        while let Some(in_container) = pending.pop() {
            if is_provided(&in_container) {
                continue;
            }
            let Some(path) = host_path(&container, &in_container) else {
                unmanaged.insert(in_container);
                continue;
            };
            if is_provided(&path) || draft.files.contains_key(&path) {
                continue;
            }
            let Some(text) = read_if_exists(look, host, &path).await? else { continue };
            if draft.files.len() == MAX_FILES {
                return Err(format!("its flags lead to more than {MAX_FILES} files"));
            }
            pending.extend(files_named_in(&text, parent(&in_container)));
            draft.files.insert(path, AdoptedFile::of(text));
        }
    }
    Ok(unmanaged.into_iter().collect())
}

/// Returns true if a new node gets a file from kubeadm, the module or its operating system.
fn is_provided(path: &str) -> bool {
    is_kubeadm_file(path) || SYSTEM_BUNDLES.iter().any(|name| path.ends_with(name))
}

fn host_path(container: &Container, path: &str) -> Option<String> {
    container.on_host(path).filter(|path| objection(path).is_none())
}

/// Returns the paths in a configuration or a kubeconfig, which is in `directory`.
fn files_named_in(text: &str, directory: &str) -> Vec<String> {
    let mut paths = Vec::new();
    let mut pending: Vec<Json> = vec![quorate_engine::yaml::read(text).unwrap_or_default()];
    while let Some(value) = pending.pop() {
        match value {
            Json::Array(elements) => pending.extend(elements),
            Json::Object(fields) => {
                let named = FILE_FIELDS.iter().filter_map(|name| fields.get(*name)?.as_str());
                for path in named.filter(|path| !path.is_empty()) {
                    let is_absolute = path.starts_with('/');
                    paths.push(if is_absolute {
                        path.to_owned()
                    } else {
                        format!("{directory}/{path}")
                    });
                }
                pending.extend(fields.into_values());
            }
            _ => {}
        }
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_captured_unless_it_is_known_to_be_public() {
        let certificate = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n";
        for (text, is_public) in [
            ("kind: Policy\nrules: [{resources: [secrets]}]", true),
            (&certificate.repeat(2), true),
            (&format!("{certificate}-----BEGIN PRIVATE KEY-----\n"), false),
            (&format!("{certificate}password\n"), false),
            ("kind: Config\nusers: [{user: {token: a}}]", false),
            ("kind: Policy\n---\ntoken: a", false),
            ("token,admin,1", false),
            ("", false),
        ] {
            assert_eq!(AdoptedFile::of(text.to_owned()).text().is_some(), is_public, "{text}");
        }
    }

    #[test]
    fn nested_and_relative_paths_are_followed() {
        let text = "plugins: [{path: limits.yaml}, {configuration: {kubeConfigFile: /a/hook}}]";
        let mut paths = files_named_in(text, "/in");
        paths.sort();
        assert_eq!(paths, ["/a/hook", "/in/limits.yaml"]);
    }

    #[test]
    fn scheduler_configuration_is_never_copied_to_the_repository() {
        for kind in ["KubeSchedulerConfiguration", "Policy"] {
            let text = format!("kind: {kind}\nextenders:\n- tlsConfig: {{ keyData: LS0tLS1C }}\n");
            assert_eq!(AdoptedFile::of(text), AdoptedFile::Captured);
        }
    }
}
