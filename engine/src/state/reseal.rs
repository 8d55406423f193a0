//! Re-encrypts all secrets in a state for a new set of recipients.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use serde_json::Value as Json;

use super::{Record, State};
use crate::diag::Diagnostic;
use crate::resource::Registry;

/// Decrypts a ciphertext and encrypts it again.
pub type Reseal<'a> = dyn FnMut(&str) -> Result<String, Box<Diagnostic>> + 'a;

/// A re-encrypted state.
#[derive(Debug)]
pub struct Resealed {
    /// The state, with the next serial.
    pub state: State,
    /// The number of re-encrypted sensitive values.
    pub values: usize,
    /// The number of re-encrypted sealed attributes, such as a CA key.
    pub texts: usize,
}

/// Re-encrypts all secrets in a state. The digests that a plan compares do not change.
///
/// Copies of a ciphertext in outputs and in state-only objects are replaced too. Objects that copy
/// a ciphertext to a host are left unchanged until the next plan updates them.
///
/// # Errors
/// Fails on the first secret that cannot be decrypted or encrypted.
pub fn reseal(
    state: &State,
    registry: &Registry,
    reencrypt: &mut Reseal<'_>,
) -> Result<Resealed, Box<Diagnostic>> {
    let mut next = State { serial: state.serial + 1, ..state.clone() };
    let mut values = 0;
    let records = next.objects.values_mut().map(|stored| &mut stored.record);
    let records = records.chain(next.outputs.values_mut().map(|output| &mut output.record));
    for secret in records.flat_map(|record| &mut record.secrets) {
        secret.sealed = reencrypt(&secret.sealed)?;
        values += 1;
    }
    let mut texts = BTreeMap::new();
    for text in sealed_attributes(state, registry) {
        if let Entry::Vacant(new) = texts.entry(text) {
            new.insert(reencrypt(text)?);
        }
    }
    let new_text = |part: &Json| texts.get(part.as_str()?).cloned().map(Json::String);
    let replace_texts = |record: &mut Record| {
        if let Some(replaced) = record.with_parts(&new_text) {
            *record = replaced;
        }
    };
    for (addr, stored) in &mut next.objects {
        let value = stored.value(addr, registry);
        if value.is_none_or(|value| registry.look(addr, &value).is_empty()) {
            replace_texts(&mut stored.record);
        }
    }
    next.outputs.values_mut().for_each(|output| replace_texts(&mut output.record));
    Ok(Resealed { state: next, values, texts: texts.len() })
}

/// Returns all ciphertexts in a state.
pub fn sealed_texts<'s>(state: &'s State, registry: &Registry) -> impl Iterator<Item = &'s str> {
    let records = state.objects.values().map(|stored| &stored.record);
    let records = records.chain(state.outputs.values().map(|output| &output.record));
    records.flat_map(Record::sealed).chain(sealed_attributes(state, registry))
}

/// Returns the ciphertexts in the sealed attributes of all objects.
fn sealed_attributes<'s>(state: &'s State, registry: &Registry) -> impl Iterator<Item = &'s str> {
    state.objects.iter().flat_map(move |(addr, stored)| {
        let resource = registry.find_resource(&addr.block.kind).into_iter();
        let sealed = resource.flat_map(|resource| &resource.schema().attrs);
        let sealed = sealed.filter(|attr| attr.is_sealed);
        sealed.filter_map(move |attr| stored.record.attributes.get(attr.name)?.as_str())
    })
}

#[cfg(test)]
mod tests {
    use super::super::record::tests::StubEnv;
    use super::super::{Status, Stored, StoredOutput};
    use super::*;
    use crate::value::{Type, Value};

    fn state() -> State {
        let secret = Value::object([("password", Value::from("hunter2").sensitive())]);
        let record = Record::new(&secret, &Type::Any, &StubEnv).unwrap();
        let object = Stored {
            record: record.clone(),
            schema_version: 1,
            status: Status::Ready,
            depends_on: Default::default(),
            origin: Default::default(),
            member: None,
            target: Default::default(),
        };
        let mut state = State { lineage: "l".into(), serial: 7, ..State::default() };
        state.objects.insert("terraform_data.a".parse().unwrap(), object);
        state.outputs.insert("o".into(), StoredOutput { record, sensitive: true });
        state
    }

    #[test]
    fn resealed_secrets_are_counted_and_keep_their_digest() {
        let old = state();
        let mut reencrypt = |sealed: &str| Ok(format!("{sealed} again"));
        let new = reseal(&old, &Registry::default(), &mut reencrypt).unwrap();
        assert_eq!((new.values, new.texts, new.state.serial), (2, 0, 8));
        let record = &new.state.outputs["o"].record;
        let secret = Value::object([("password", Value::from("hunter2").sensitive())]);
        assert_eq!(record.value_like(&Type::Any, Some(&secret)).unwrap(), secret);
        assert!(serde_json::to_string(record).unwrap().contains("sealed again"));
    }

    #[test]
    fn reseal_fails_if_any_secret_cannot_be_decrypted() {
        let mut reencrypt = |_: &str| Err(Box::new(Diagnostic::error("No", "no")));
        assert!(reseal(&state(), &Registry::default(), &mut reencrypt).is_err());
    }
}
