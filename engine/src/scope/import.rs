//! Imports existing objects into a plan.

use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::evaluation::Configured;
use crate::provider::sensitive::propagate;
use crate::provider::{Resource, Seen};
use crate::value::{Text, Value};

/// An imported object.
pub(crate) struct ImportedObject {
    /// The import ID.
    pub id: Text,
    /// The observed attributes. Attributes that cannot be observed are unknown.
    pub seen: Value,
}

impl ImportedObject {
    /// Returns the object observed under an import ID.
    ///
    /// # Errors
    /// Fails if the ID is invalid, or the object does not exist or cannot be imported.
    pub fn find(
        id: &Text,
        addr: &InstanceAddr,
        configured: &Configured,
        resource: &dyn Resource,
        observed: Option<&Seen>,
    ) -> Result<ImportedObject, Diagnostic> {
        let refused = |refusal| configured.refused(refusal, addr);
        let attrs = resource.import(id, &configured.typed).map_err(refused)?;
        let without_query = resource.look(&attrs).is_empty().then(|| resource.seen(&attrs, &[]));
        let seen = match observed.cloned().or(without_query) {
            Some(Seen::Present(seen)) => seen,
            Some(Seen::Absent) => return Err(not_found(id, addr).at(configured.places.header)),
            None => return Err(not_observed(id, addr).at(configured.places.header)),
        };
        let seen = resource.complete_import(filled(&seen, &attrs)).map_err(refused)?;
        Ok(ImportedObject::new(id.clone(), seen, configured, resource))
    }

    /// Returns the import of an object that its type has completed.
    pub(super) fn new(
        id: Text,
        seen: Value,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> ImportedObject {
        let seen = resource.schema().without_write_only(seen);
        ImportedObject { id, seen: propagate(resource.schema(), &configured.typed, seen) }
    }

    /// Returns the object for the state. Unknown attributes become null.
    pub fn prior(&self) -> Value {
        self.seen.with_parts(|_, value| {
            if value.is_wholly_known() { value.clone() } else { Value::Null(value.type_of()) }
        })
    }

    /// Returns true if everything that is known of the object is as `planned`.
    pub fn matches(&self, planned: &Value) -> bool {
        filled(&self.seen, planned) == *planned
    }
}

/// Fills the unknown attributes of `object` with those of `from`.
pub(super) fn filled(object: &Value, from: &Value) -> Value {
    let attrs = object.entries().into_iter().flatten().map(|(name, value)| {
        let filled = if value.is_wholly_known() { value } else { from.attr(name).unwrap_or(value) };
        (name.clone(), filled.clone())
    });
    Value::object(attrs.collect::<Vec<_>>())
}

fn not_found(id: &Text, addr: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "While attempting to import an existing object to \"{addr}\", no object was found with \
         the id {id:?}."
    );
    let help = "Only existing objects can be imported. Check the id and the configured host, or \
                remove the import so that apply creates the object.";
    Diagnostic::error("Cannot import non-existent object", detail)
        .about(addr.to_string())
        .help(help)
}

fn not_observed(id: &Text, addr: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "Cannot import {addr} from {id:?}, because its host was not queried or is not known \
         until apply."
    );
    Diagnostic::error("Cannot import an object that was not read", detail)
        .about(addr.to_string())
        .help("Make sure that the host is known at plan time.")
}

/// Reports an import whose target is not declared in the configuration.
pub(crate) fn undeclared(addr: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "The configuration for the given import target {addr} does not exist. All target instances \
         must have an associated configuration to be imported."
    );
    let place = if addr.module.0.is_empty() {
        "the root module".to_owned()
    } else {
        addr.module.path().to_string()
    };
    let help = match &addr.key {
        Some(key) => format!(
            "Before importing, add the key {key} to the count or for_each of {} in {place}.",
            addr.block
        ),
        None => format!(
            "Before importing, declare the resource in {place}: resource {:?} {:?} {{ ... }}",
            addr.block.kind, addr.block.name
        ),
    };
    Diagnostic::error("Configuration for import target does not exist", detail).help(help)
}
