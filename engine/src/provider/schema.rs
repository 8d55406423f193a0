//! Schemas define the attributes of resource types and data sources.

use crate::value::{Text, Type, Value};

/// The attributes of a resource or data source type.
#[derive(Debug)]
pub struct Schema {
    /// The type's name: `pki_ca`.
    pub kind: &'static str,
    /// The schema version, incremented when the meaning of stored attributes changes.
    pub version: u32,
    /// The description, in one sentence.
    pub doc: &'static str,
    /// The attributes.
    pub attrs: Vec<Attr>,
    ty: Type,
}

/// One attribute.
#[derive(Clone, Debug)]
pub struct Attr {
    /// The attribute name.
    pub name: &'static str,
    /// The name as an object key, shared by all objects of the type.
    pub key: Text,
    /// The stored type. Extra attributes of a configured object are accepted but not stored, so a
    /// whole `data.host` can be passed as `host`.
    pub ty: Type,
    /// The source of the value.
    pub role: Role,
    /// True if changing the value forces replacement instead of an in-place update.
    pub replaces: bool,
    /// True if the value is only an input, such as a key to adopt. It reads as null from the state.
    pub is_write_only: bool,
    /// True if only the resource type reads the value, such as the digest of a file that it wrote.
    pub is_internal: bool,
    /// True if the value is ciphertext from [`Env::seal`](crate::provider::Env::seal). Resealing
    /// the state for other recipients changes the ciphertext but not the object.
    pub is_sealed: bool,
    /// See [`Attr::irreplaceable`].
    pub irreplaceable_keys: Option<&'static str>,
    /// True if an input accepts sensitive values, or if a computed value is rendered from them.
    pub may_be_sensitive: bool,
    /// Returns true if two values are equivalent, in which case the object keeps its current value.
    pub same: fn(&Value, &Value) -> bool,
    /// Validates a value of the correct type. Returns the problem, worded to complete a sentence.
    pub validator: fn(&Value) -> Option<String>,
    /// The description, in one sentence.
    pub doc: &'static str,
}

/// The source of an attribute's value.
#[derive(Debug, Clone, PartialEq)]
pub enum Role {
    /// The configuration must set the value.
    Required,
    /// The configuration may set the value. This default applies if it is omitted or null.
    Optional(Value),
    /// The configuration may set the value. Otherwise the resource type computes it.
    OptionalComputed,
    /// The resource type always computes the value.
    Computed,
}

impl Attr {
    /// Returns a required attribute.
    pub fn required(name: &'static str, ty: Type, doc: &'static str) -> Attr {
        Attr {
            name,
            key: name.into(),
            ty,
            role: Role::Required,
            replaces: false,
            is_write_only: false,
            is_internal: false,
            is_sealed: false,
            irreplaceable_keys: None,
            may_be_sensitive: false,
            same: Value::eq,
            validator: |_| None,
            doc,
        }
    }

    /// An optional attribute with its default.
    pub fn optional(name: &'static str, ty: Type, default: Value, doc: &'static str) -> Attr {
        Attr { role: Role::Optional(default), ..Attr::required(name, ty, doc) }
    }

    /// An attribute that the resource type fills in if the configuration does not.
    pub fn defaulted(name: &'static str, ty: Type, doc: &'static str) -> Attr {
        Attr { role: Role::OptionalComputed, ..Attr::required(name, ty, doc) }
    }

    /// An attribute that only the resource type sets.
    pub fn computed(name: &'static str, ty: Type, doc: &'static str) -> Attr {
        Attr { role: Role::Computed, ..Attr::required(name, ty, doc) }
    }

    /// Replaces the object when the value changes.
    pub fn replaces(self) -> Attr {
        Attr { replaces: true, ..self }
    }

    /// Marks a value that the resource type keeps for its own comparisons. Plans do not show it.
    pub fn bookkeeping(self) -> Attr {
        Attr { is_internal: true, ..self }
    }

    /// Marks a volatile value, such as the health of a member. The resource type and the
    /// verifier can read it, but a difference is not a change.
    pub fn volatile(self) -> Attr {
        self.bookkeeping().same_when(|_, _| true)
    }

    /// Marks a value as sealed ciphertext.
    pub fn sealed(self) -> Attr {
        Attr { is_sealed: true, ..self }
    }

    /// Marks keys that only `quorate destroy` may delete, because data cannot be recovered without
    /// them. `name` completes a sentence: `the Kubernetes keys`.
    pub fn irreplaceable(self, name: &'static str) -> Attr {
        Attr { irreplaceable_keys: Some(name), ..self }
    }

    /// Lets an input be sensitive. A computed value becomes sensitive whenever an input is.
    pub fn may_be_sensitive(self) -> Attr {
        Attr { may_be_sensitive: true, ..self }
    }

    /// Treats two values as equal if `same` returns true for them, such as "0644" and "644".
    pub fn same_when(self, same: fn(&Value, &Value) -> bool) -> Attr {
        Attr { same, ..self }
    }

    /// Rejects values for which `validator` returns a problem, worded to complete a sentence.
    pub fn validated_by(self, validator: fn(&Value) -> Option<String>) -> Attr {
        Attr { validator, ..self }
    }

    /// Returns why a value is invalid, without revealing a sensitive value.
    pub fn validation_error(&self, value: &Value) -> Option<String> {
        let hidden = value.has_sensitive();
        if hidden && !self.may_be_sensitive {
            let problem = "it is shown in plans and stored in plaintext, so it cannot be \
                           sensitive. If the value is not a secret, wrap it in nonsensitive()";
            return Some(problem.to_owned());
        }
        let problem = (self.validator)(value.bare())?;
        Some(if hidden { "the sensitive value is not valid".to_owned() } else { problem })
    }

    /// Ignores order and duplicates when comparing lists.
    pub fn unordered(self) -> Attr {
        self.same_when(|a, b| match (a, b) {
            (Value::List(a), Value::List(b)) => {
                let set = |list: &[Value]| Value::set(Type::Any, list.iter().cloned());
                set(&a.items) == set(&b.items)
            }
            (a, b) => a == b,
        })
    }

    /// Keeps the value out of the state.
    pub fn write_only(self) -> Attr {
        Attr { is_write_only: true, ..self }
    }
}

impl Schema {
    /// The schema of a type.
    pub fn new(kind: &'static str, version: u32, doc: &'static str, attrs: Vec<Attr>) -> Schema {
        let ty = Type::object(attrs.iter().map(|attr| (attr.key.clone(), attr.ty.clone())));
        Schema { kind, version, doc, attrs, ty }
    }

    /// Returns true if two objects of this type are equivalent.
    pub fn is_same(&self, a: &Value, b: &Value) -> bool {
        let is_same = |attr: &Attr| match (a.attr(attr.name), b.attr(attr.name)) {
            (Some(a), Some(b)) => a == b || (attr.same)(a, b),
            (a, b) => a == b,
        };
        a == b || self.attrs.iter().all(is_same)
    }

    /// Sets write-only attributes to null, because the state must never keep them.
    pub fn without_write_only(&self, value: Value) -> Value {
        let stays = |attr: &Attr| !attr.is_write_only && value.attr(attr.name).is_some();
        let whole = matches!(&value, Value::Object(attrs) if attrs.len() == self.attrs.len());
        if whole && self.attrs.iter().all(stays) {
            return value;
        }
        let attrs = self.attrs.iter().map(|attr| {
            let kept = value.attr(attr.name).cloned().unwrap_or(Value::Null(attr.ty.clone()));
            let kept = if attr.is_write_only { Value::Null(attr.ty.clone()) } else { kept };
            (attr.key.clone(), kept)
        });
        Value::object(attrs)
    }

    /// Finds an attribute by name.
    pub fn attr(&self, name: &str) -> Option<&Attr> {
        self.attrs.iter().find(|attr| attr.name == name)
    }

    /// The object type of stored attributes.
    pub fn ty(&self) -> &Type {
        &self.ty
    }
}
