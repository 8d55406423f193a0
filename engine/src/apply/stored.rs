//! Builds the state entries of objects.

use super::missing_type;
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::plan::{PlannedObject, Source};
use crate::provider::{Env, Registry};
use crate::state::{Origin, Record, RecordError, Stored};
use crate::value::Value;

/// Returns the state entry of an imported object, or `None` if the object is not being imported.
pub(super) fn imported(
    object: &PlannedObject,
    source: &Source,
    registry: &Registry,
    env: &dyn Env,
) -> Result<Option<Stored>, Diagnostic> {
    if object.importing.is_none() {
        return Ok(None);
    }
    let Some(found) = object.change.before() else { return Ok(None) };
    let stored = stored(&object.addr, found, source, registry, env)?;
    Ok(Some(Stored { origin: Origin::Imported, ..stored }))
}

/// Returns the state entry of an object that is not being changed.
pub(super) fn stored(
    addr: &InstanceAddr,
    value: &Value,
    source: &Source,
    registry: &Registry,
    env: &dyn Env,
) -> Result<Stored, Diagnostic> {
    let resource = registry.find_resource(&addr.block.kind);
    let schema = resource.ok_or_else(|| missing_type(addr))?.schema();
    let record = Record::new(value, schema.ty(), env);
    let record = record.map_err(|error| object_store_error(addr, &error))?;
    Ok(Stored { depends_on: source.depends_on.clone(), ..Stored::new(record, schema.version) })
}

/// Explains why an object cannot be recorded.
pub(super) fn object_store_error(addr: &InstanceAddr, error: &RecordError) -> Diagnostic {
    store_error("Cannot store object in the state", &addr.to_string(), error)
        .about(addr.to_string())
}

/// Explains why an output cannot be recorded. The state keeps its previous value.
pub(super) fn output_store_error(name: &str, error: &RecordError) -> Diagnostic {
    store_error("Cannot store output in the state", &format!("The output {name:?}"), error)
}

fn store_error(summary: &'static str, what: &str, error: &RecordError) -> Diagnostic {
    let RecordError::Unsealed { diagnostic, .. } = error else {
        return Diagnostic::error(
            summary,
            format!("{what} cannot be recorded in the state: {error}."),
        );
    };
    let detail = format!(
        "{what} contains a sensitive value that cannot be encrypted for the state. {}",
        diagnostic.detail
    );
    Diagnostic { help: diagnostic.help.clone(), ..Diagnostic::error(summary, detail) }
}
