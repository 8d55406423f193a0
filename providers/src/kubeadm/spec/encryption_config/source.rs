//! How the configuration declares its encryption keys.

use quorate_engine::provider::Refusal;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::cipher;
use super::layout::{EncryptionKey, single_providers};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::kube_formats::encryption::{Encryption, items};
use crate::kubeadm::spec::declared::DeclaredAttrs;
use crate::kubeadm::spec::declared_file::DeclaredFile;

/// The declared keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum KeySource {
    /// `encryption_keys`.
    Names(Vec<String>),
    /// The user's own configuration, from `files`.
    File(DeclaredFile),
}

impl KeySource {
    /// Returns the attribute that has the keys.
    pub fn attr(&self) -> &'static str {
        match self {
            KeySource::Names(_) => Names::<DeclaredAttrs>::encryption_keys,
            KeySource::File(_) => Names::<DeclaredAttrs>::control_plane_files,
        }
    }

    /// Returns the user's own configuration, if its content is known.
    pub fn config(&self) -> Option<Json> {
        let KeySource::File(file) = self else { return None };
        Some(Encryption::parse(String::new(), file.text()?).config)
    }

    /// Checks what is known of the keys. No message quotes the file.
    pub fn check(&self) -> Result<(), Refusal> {
        let problem = match self {
            KeySource::Names(names) => problem_of_names(names),
            KeySource::File(DeclaredFile::Plain(_)) => Some(
                "The keys of the encryption configuration would be stored in plaintext. Pass it in \
                 a sensitive variable, or wrap it in sensitive()."
                    .to_owned(),
            ),
            KeySource::File(_) => self.config().and_then(|config| problem_of_config(&config)),
        };
        problem.map_or(Ok(()), |detail| Err(attrs::invalid(self.attr(), detail)))
    }
}

pub(crate) fn problem_of_names(names: &[String]) -> Option<String> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    for (index, name) in names.iter().enumerate() {
        if name.is_empty() || !name.chars().all(is_allowed) {
            return Some(format!("{name:?} must consist of letters, digits, '.', '_' and '-'."));
        }
        if names[..index].contains(name) {
            return Some(format!("{name:?} is listed twice."));
        }
    }
    None
}

/// The nodes get only what is understood, so a misspelled provider must not vanish unnoticed.
fn problem_of_config(config: &Json) -> Option<String> {
    if items(&config["resources"]).next().is_none() {
        return Some(
            "The file of `encryption-provider-config` must be an EncryptionConfiguration of \
             apiserver.config.k8s.io/v1 with `resources`."
                .to_owned(),
        );
    }
    let mut entries = items(&config["resources"]);
    let number = entries.position(|entry| !is_valid_entry(entry))? + 1;
    Some(format!(
        "Entry {number} of the encryption configuration needs `resources` and `providers`. Each \
         provider must be identity, kms, aescbc, aesgcm or secretbox, and each key needs a name \
         and a base64 secret of a valid length."
    ))
}

fn is_valid_entry(entry: &Json) -> bool {
    if !entry["resources"][0].is_string() || !entry["providers"][0].is_object() {
        return false;
    }
    items(&entry["providers"]).all(|provider| {
        let singles = single_providers(&serde_json::json!({ "providers": [provider] }));
        let is_valid =
            |single: &Json| EncryptionKey::of(single).is_some() && cipher::is_valid(single);
        !singles.is_empty() && singles.iter().all(is_valid)
    })
}
