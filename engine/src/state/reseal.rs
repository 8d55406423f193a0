//! Re-encrypts all secrets in a state for a new set of recipients.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{Record, State, armor};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::provider::Registry;

/// Decrypts an armored age ciphertext and encrypts it again.
pub type Reseal<'a> = dyn FnMut(&str) -> Result<String, Box<Diagnostic>> + 'a;

/// A re-encrypted state.
#[derive(Debug)]
pub struct Resealed {
    /// The state, with the next serial.
    pub state: State,
    /// The number of re-encrypted sealed attributes, such as a CA key.
    pub keys: usize,
    /// The number of other re-encrypted ciphertexts, such as sensitive values.
    pub values: usize,
    /// The number of ciphertexts that could not be decrypted and stay as they are. None of them is
    /// a sealed attribute or a sensitive value of an object or output.
    pub unreadable: usize,
}

/// Re-encrypts every ciphertext in a state. The digests that a plan compares do not change.
///
/// It searches the serialized state instead of visiting its records, so that it also finds copies,
/// and the secrets in any kind of record that is added later. Equal ciphertexts stay equal. A copy
/// in a file on a host is replaced in the state, and the next plan updates the file. A ciphertext
/// from the configuration is also re-encrypted if it can be decrypted, until the next apply records
/// the original again. (Visiting each record by its schema skipped the Kubernetes keys.)
///
/// # Errors
/// Fails if a sealed attribute or a sensitive value cannot be decrypted or encrypted.
pub fn reseal(
    state: &State,
    registry: &Registry,
    reencrypt: &mut Reseal<'_>,
) -> Result<Resealed, Box<Diagnostic>> {
    let mut replacements = BTreeMap::new();
    for old in sealed_texts(state, registry).collect::<BTreeSet<_>>() {
        replacements.insert(old.to_owned(), reencrypt(old)?);
    }

    // Any other ciphertext may be an outdated copy of a key, so it is re-encrypted too. It may also
    // be a file that the user has encrypted for someone else, so a failure is not an error.
    let mut unreadable = BTreeSet::new();
    let json = serde_json::to_string(state).map_err(invalid_json)?;
    let mut json = armor::replace_all(&json, |old| {
        if let Some(new) = replacements.get(old) {
            return Some(new.clone());
        }
        let Ok(new) = reencrypt(old) else {
            unreadable.insert(old.to_owned());
            return None;
        };
        replacements.insert(old.to_owned(), new.clone());
        Some(new)
    });

    // `base64encode` hides the armor, so look for its result for each key.
    let keys: BTreeSet<&str> = sealed_attributes(state, registry).map(|(_, key)| key).collect();
    for (old, new) in &replacements {
        if keys.contains(old.as_str()) {
            json = json.replace(&STANDARD.encode(old), &STANDARD.encode(new));
        }
    }

    let resealed: State = serde_json::from_str(&json).map_err(invalid_json)?;
    Ok(Resealed {
        state: State { serial: state.serial + 1, ..resealed },
        keys: keys.len(),
        values: replacements.len() - keys.len(),
        unreadable: unreadable.len(),
    })
}

fn invalid_json(error: serde_json::Error) -> Box<Diagnostic> {
    Box::new(Diagnostic::bug("Cannot re-encrypt the state", format!("Invalid JSON: {error}.")))
}

/// Returns the ciphertexts of all sensitive values and sealed attributes, in objects and outputs.
pub fn sealed_texts<'s>(state: &'s State, registry: &Registry) -> impl Iterator<Item = &'s str> {
    let records = state.objects.values().map(|stored| &stored.record);
    let records = records.chain(state.outputs.values().map(|output| &output.record));
    let keys = sealed_attributes(state, registry).map(|(_, key)| key);
    records.flat_map(Record::sealed).chain(keys)
}

/// Returns the ciphertext of each sealed attribute, with the address of its object. These are the
/// keys that the configuration cannot supply again, such as a CA key.
pub fn sealed_attributes<'s>(
    state: &'s State,
    registry: &Registry,
) -> impl Iterator<Item = (&'s InstanceAddr, &'s str)> {
    state.objects.iter().flat_map(move |(addr, stored)| {
        let resource = registry.find_resource(&addr.block.kind).into_iter();
        let attrs = resource.flat_map(|resource| &resource.schema().attrs);
        let sealed = attrs.filter(|attr| attr.is_sealed);
        let texts = sealed.filter_map(|attr| stored.record.attributes().get(attr.name)?.as_str());
        texts.map(move |text| (addr, text))
    })
}
