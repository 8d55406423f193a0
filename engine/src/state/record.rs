//! Attributes as stored in the state, without unknown values or plaintext secrets.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use zeroize::Zeroizing;

use super::attributes::Attributes;
use super::encode;
use crate::diag::Diagnostic;
use crate::provider::{Env, SecretDigest};
use crate::value::{Text, Type, Value};

/// Attributes without unknown values or plaintext secrets, as guaranteed by the constructors.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub(super) attributes: Attributes,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) secrets: Vec<SealedSecret>,
}

/// A sensitive value: its path, a digest for comparisons, and the ciphertext.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SealedSecret {
    path: Vec<Text>,
    #[serde(flatten)]
    digest: SecretDigest,
    sealed: String,
    #[serde(skip)]
    comparisons: Comparisons,
}

/// The values that have been compared with a secret, and whether they matched. The digest is slow
/// on purpose, and each stage of a plan makes the same comparison. Clones share the results.
#[derive(Clone, Default)]
struct Comparisons(Arc<Mutex<Vec<(Value, bool)>>>);

/// The comparisons are no part of the state.
impl PartialEq for Comparisons {
    fn eq(&self, _: &Comparisons) -> bool {
        true
    }
}

/// The values are secrets.
impl fmt::Debug for Comparisons {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Comparisons").finish_non_exhaustive()
    }
}

/// Why a value cannot be stored.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum RecordError {
    /// A part is still unknown.
    #[error("the value of {0:?} is not known")]
    Unknown(String),
    /// A sensitive part cannot be encrypted.
    #[error("cannot encrypt the sensitive value of {path:?}")]
    Unsealed {
        /// The path of the part.
        path: String,
        /// The reason.
        diagnostic: Box<Diagnostic>,
    },
    /// This version cannot read the stored form.
    #[error("the attributes in the state do not match the resource type's schema")]
    Shape,
}

/// Why a secret cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The secret cannot be decrypted with the available keys.
    #[error("{}", .0.detail)]
    Decrypt(Box<Diagnostic>),
    /// The stored value has an unexpected format.
    #[error(transparent)]
    Shape(#[from] RecordError),
}

/// Decrypts a sealed secret.
pub type Open<'a> = dyn Fn(&str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>> + 'a;

impl Record {
    /// Creates the record of a value of this type, encrypting its secrets.
    pub fn new(value: &Value, ty: &Type, env: &dyn Env) -> Result<Record, RecordError> {
        let mut secrets = Vec::new();
        let plain = extract(value, &mut Vec::new(), &mut |path, secret| {
            secrets.push(SealedSecret::new(path, secret, env)?);
            Ok(())
        })?;
        let attributes = encode::encode(&plain, ty).ok_or(RecordError::Shape)?;
        Ok(Record { attributes: attributes.into(), secrets })
    }

    /// Creates the record of an object that is still being created. Unknown parts become null.
    pub(crate) fn partial(value: &Value, ty: &Type, env: &dyn Env) -> Result<Record, RecordError> {
        Record::new(&known_part(value), ty, env)
    }

    /// Returns the value, with an unknown sensitive value for each secret.
    pub fn value(&self, ty: &Type) -> Result<Value, RecordError> {
        self.value_like(ty, None)
    }

    /// Returns the value, with secrets taken from `like` where the digests match. This lets a plan
    /// detect a changed secret without decrypting the old one.
    pub(crate) fn value_like(&self, ty: &Type, like: Option<&Value>) -> Result<Value, RecordError> {
        let plain = self.attributes.decode(ty).ok_or(RecordError::Shape)?;
        Ok(self.secrets.iter().fold(plain, |value, secret| secret.put_into(value, ty, like)))
    }

    /// Returns the digest of each secret, with the names that lead to it.
    pub(crate) fn secret_digests(&self) -> Vec<(&[Text], &SecretDigest)> {
        self.secrets.iter().map(|secret| (&secret.path[..], &secret.digest)).collect()
    }

    /// Returns the value with all secrets decrypted. They remain marked as sensitive.
    ///
    /// # Errors
    /// Fails if a secret cannot be decrypted or decoded.
    pub fn opened(&self, ty: &Type, open: &Open<'_>) -> Result<Value, OpenError> {
        let plain = self.attributes.decode(ty).ok_or(RecordError::Shape)?;
        self.secrets.iter().try_fold(plain, |value, secret| {
            let bytes = open(&secret.sealed).map_err(OpenError::Decrypt)?;
            let json = serde_json::from_slice(&bytes).map_err(|_| RecordError::Shape)?;
            let decrypted = encode::decode(&json, &Type::Any).ok_or(RecordError::Shape)?;
            Ok(replaced(&value, &secret.path, &decrypted.sensitive()))
        })
    }

    /// Replaces each part of the attributes for which `new` returns a replacement. Returns `None`
    /// if nothing was replaced.
    pub(super) fn with_parts(&self, new: &NewPart<'_>) -> Option<Record> {
        let mut attributes = self.attributes().clone();
        let changed = replace_parts(&mut attributes, new);
        changed.then(|| Record { attributes: attributes.into(), secrets: self.secrets.clone() })
    }

    /// Returns the attributes as JSON, with null for each secret.
    pub fn attributes(&self) -> &Json {
        self.attributes.json()
    }

    /// Returns the ciphertext of each secret.
    pub fn sealed(&self) -> impl Iterator<Item = &str> {
        self.secrets.iter().map(|secret| secret.sealed.as_str())
    }
}

type NewPart<'a> = dyn Fn(&Json) -> Option<Json> + 'a;

fn replace_parts(json: &mut Json, new: &NewPart<'_>) -> bool {
    if let Some(new) = new(json) {
        *json = new;
        return true;
    }
    // Every part must be visited, so this cannot stop at the first change.
    match json {
        Json::Array(items) => items.iter_mut().fold(false, |any, i| replace_parts(i, new) | any),
        Json::Object(map) => map.values_mut().fold(false, |any, v| replace_parts(v, new) | any),
        _ => false,
    }
}

type OnSecret<'a> = dyn FnMut(&[Text], &Value) -> Result<(), RecordError> + 'a;

/// Returns the value with null for each secret, and calls `secret` for each of them.
fn extract(
    value: &Value,
    path: &mut Vec<Text>,
    secret: &mut OnSecret<'_>,
) -> Result<Value, RecordError> {
    match value {
        Value::Unknown(_) => Err(RecordError::Unknown(path.join("."))),
        Value::Sensitive(inner) => {
            if !inner.is_wholly_known() {
                return Err(RecordError::Unknown(path.join(".")));
            }
            secret(path, inner)?;
            Ok(Value::Null(inner.type_of()))
        }
        other => other.try_with_parts(|name, part| {
            path.push(name.into());
            let plain = extract(part, path, secret);
            path.pop();
            plain
        }),
    }
}

fn known_part(value: &Value) -> Value {
    match value {
        Value::Unknown(unknown) => Value::Null(unknown.ty.clone()),
        Value::Object(_) => value.with_parts(|_, part| known_part(part)),
        Value::Sensitive(inner) => known_part(inner).sensitive(),
        value if value.is_wholly_known() => value.clone(),
        value => Value::Null(value.type_of()),
    }
}

impl SecretDigest {
    /// Returns true if the recorded secret is this string.
    pub fn matches_text(&self, text: &str) -> bool {
        self.matches(&bytes_of(&text.into()))
    }
}

impl SealedSecret {
    fn new(path: &[Text], secret: &Value, env: &dyn Env) -> Result<Self, RecordError> {
        let bytes = bytes_of(secret);
        let salt = env.salt();
        let sealed = env
            .seal(&bytes)
            .map_err(|diagnostic| RecordError::Unsealed { path: path.join("."), diagnostic })?;
        Ok(SealedSecret {
            path: path.to_vec(),
            digest: SecretDigest::of(&bytes, &salt),
            sealed,
            comparisons: Comparisons::default(),
        })
    }

    fn matches(&self, value: &Value) -> bool {
        let mut comparisons = self.comparisons.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, is_match)) = comparisons.iter().find(|(compared, _)| compared == value) {
            return *is_match;
        }
        let is_match = self.digest.matches(&bytes_of(value));
        comparisons.push((value.clone(), is_match));
        is_match
    }

    fn put_into(&self, value: Value, ty: &Type, like: Option<&Value>) -> Value {
        let mut candidates: Vec<&Value> = Vec::new();
        if let Some(like) = like {
            // Compare the secret with the value at the same path in `like`. If that is missing or
            // unknown and typed `any`, the secret may be a copy, so try every secret in `like`.
            match like.part(&self.path) {
                Some(own) if own.is_wholly_known() || own.is_withheld() => candidates.push(own),
                _ if type_at(ty, &self.path) == Type::Any => secrets_in(like, &mut candidates),
                _ => {}
            }
        }
        let (withheld, known): (Vec<&Value>, Vec<&Value>) =
            candidates.into_iter().partition(|value| value.is_withheld());
        let same = known.into_iter().find(|value| self.matches(value.bare()));
        // A withheld value cannot be compared. It is assumed to be unchanged.
        let secret = match same.or(withheld.first().copied()) {
            Some(value) => value.bare().clone(),
            None => Value::unknown(type_at(ty, &self.path)),
        };
        replaced(&value, &self.path, &secret.sensitive())
    }
}

/// Adds all known and withheld secrets in a value to `found`.
fn secrets_in<'a>(value: &'a Value, found: &mut Vec<&'a Value>) {
    match value {
        Value::Sensitive(inner) if inner.is_wholly_known() || inner.is_withheld() => {
            found.push(value)
        }
        Value::Sensitive(_) => {}
        _ => value.parts().for_each(|part| secrets_in(part, found)),
    }
}

/// Serializes a secret for encryption and comparison.
fn bytes_of(value: &Value) -> Zeroizing<Vec<u8>> {
    let json = encode::encode(&value.revealed(), &Type::Any).unwrap_or(Json::Null);
    Zeroizing::new(json.to_string().into_bytes())
}

fn type_at(ty: &Type, path: &[Text]) -> Type {
    path.iter().fold(ty.clone(), |ty, name| encode::part_type(&ty, name))
}

fn replaced(value: &Value, path: &[Text], with: &Value) -> Value {
    let Some((first, rest)) = path.split_first() else { return with.clone() };
    value.with_parts(|name, part| match name == &**first {
        true => replaced(part, rest, with),
        false => part.clone(),
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) struct StubEnv;

    impl Env for StubEnv {
        fn now(&self) -> i64 {
            0
        }

        fn seal(&self, _: &[u8]) -> Result<String, Box<Diagnostic>> {
            Ok("sealed".to_owned())
        }

        fn salt(&self) -> [u8; 16] {
            [7; 16]
        }

        fn unseal(&self, _: &str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>> {
            Ok(Zeroizing::default())
        }
    }

    fn ty() -> Type {
        Type::object([("path", Type::String), ("content", Type::String)])
    }

    fn object(content: Value) -> Value {
        Value::object([("path", Value::from("/x")), ("content", content)])
    }

    #[test]
    fn stored_record_contains_no_plaintext_secret() {
        let value = object(Value::from("hunter2").sensitive());
        let record = Record::new(&value, &ty(), &StubEnv).unwrap();
        let stored = serde_json::to_string(&record).unwrap();
        assert!(!stored.contains("hunter2"), "{stored}");
        assert!(!format!("{record:?}").contains("hunter2"));
    }

    #[test]
    fn secret_is_matched_by_digest_without_decryption() {
        let same = object(Value::from("hunter2").sensitive());
        let other = object(Value::from("hunter3").sensitive());
        let record = Record::new(&same, &ty(), &StubEnv).unwrap();
        assert_eq!(record.value_like(&ty(), Some(&same)).unwrap(), same);
        let blind = record.value_like(&ty(), Some(&other)).unwrap();
        assert!(blind.attr("content").unwrap().is_unknown());
        assert!(record.value(&ty()).unwrap().has_sensitive());
    }

    #[test]
    fn unknown_values_are_rejected_except_in_partial_records() {
        let value = object(Value::unknown(Type::String));
        let refused = Record::new(&value, &ty(), &StubEnv);
        assert_eq!(refused, Err(RecordError::Unknown("content".to_owned())));
        let partial = Record::partial(&value, &ty(), &StubEnv).unwrap();
        assert!(partial.value(&ty()).unwrap().attr("content").unwrap().is_null());
    }
}
