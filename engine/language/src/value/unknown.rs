//! Values that are known only after apply.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Text, Type, Value};

/// An unknown value and its refinements.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Unknown {
    /// The type; [`Type::Any`] if it is not known either.
    pub ty: Type,
    /// True if the value is certainly not null.
    pub not_null: bool,
    /// What the value is waiting for.
    pub cause: Option<UnknownCause>,
    /// The known prefix of a string that a template will produce. May be empty.
    pub beginning: Text,
}

/// Why a value is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum UnknownCause {
    /// It depends on this attribute of an object, such as `pki_ca.etcd.crt`.
    Attribute(Text),
    /// It depends on this sensitive variable, which an offline plan was not given.
    Withheld(Text),
}

impl fmt::Display for UnknownCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UnknownCause::Attribute(address) => f.write_str(address),
            UnknownCause::Withheld(name) => write!(f, "var.{name}"),
        }
    }
}

impl Unknown {
    /// Returns an unknown value of which only the type is known.
    pub fn of(ty: Type) -> Unknown {
        Unknown { ty, not_null: false, cause: None, beginning: Text::default() }
    }

    /// Marks the value as not null.
    pub(crate) fn never_null(self) -> Unknown {
        Unknown { not_null: true, ..self }
    }

    /// Takes the cause from the first of `values` that has one, unless a cause is already set.
    pub fn because<'v>(self, values: impl IntoIterator<Item = &'v Value>) -> Unknown {
        let cause = values.into_iter().find_map(Value::waits_for);
        Unknown { cause: self.cause.or(cause), ..self }
    }

    /// Converts this into a [`Value`].
    pub fn value(self) -> Value {
        Value::Unknown(Arc::new(self))
    }
}

impl Value {
    /// Returns true if the number of elements is unknown. That includes sets with unknown elements,
    /// which may turn out to be duplicates.
    pub(crate) fn has_unknown_length(&self) -> bool {
        let is_set = matches!(self.bare(), Value::Set(set) if set.items.len() > 1);
        self.is_unknown() || (is_set && !self.is_wholly_known())
    }

    /// Returns true if this is not null and cannot turn out to be null.
    pub(crate) fn is_never_null(&self) -> bool {
        match self.bare() {
            Value::Unknown(unknown) => unknown.not_null,
            bare => !bare.is_null(),
        }
    }

    /// Creates an unknown value of the given type.
    pub fn unknown(ty: Type) -> Value {
        Unknown::of(ty).value()
    }

    /// Creates an unknown value of the given type that cannot be null.
    pub fn unknown_not_null(ty: Type) -> Value {
        Unknown::of(ty).never_null().value()
    }

    /// Creates the value of a sensitive variable that is set, but was not given to this run.
    pub fn withheld(name: &Text, ty: Type) -> Value {
        let cause = Some(UnknownCause::Withheld(name.clone()));
        Unknown { cause, ..Unknown::of(ty).never_null() }.value()
    }

    /// Returns true if the value, or a part of it, is made from a [withheld](Value::withheld) one.
    pub fn is_withheld(&self) -> bool {
        matches!(self.waits_for(), Some(UnknownCause::Withheld(_)))
    }

    /// Returns the cause of the first unknown part of this value that has one.
    pub fn waits_for(&self) -> Option<UnknownCause> {
        match self.bare() {
            Value::Unknown(unknown) => unknown.cause.clone(),
            bare => bare.parts().find_map(Value::waits_for),
        }
    }
}
