//! Finds the objects of a lost state on their hosts, without `import` blocks.

use std::collections::BTreeMap;

use super::import::{ImportedObject, filled};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::evaluation::Configured;
use crate::provider::{Resource, Seen};
use crate::value::Value;

/// Makes a plan import each configured object that exists, and change no host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostState {
    /// The attributes that only the state had, and that the object's own queries cannot read, such
    /// as the certificate of a CA. They take the place of the configured ones.
    pub clues: BTreeMap<InstanceAddr, Value>,
}

impl LostState {
    /// The import ID of the objects that no `import` block names.
    pub const IMPORT_ID: &str = "(lost state)";

    /// Returns the attributes with which an object is looked up, or `None` if it needs no import.
    pub(crate) fn attrs(
        &self,
        addr: &InstanceAddr,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Result<Option<Value>, Diagnostic> {
        let clues = self.clues.get(addr).unwrap_or(&Value::NULL);
        let config = configured.typed.with_parts(|name, value| {
            let clue = clues.attr(name);
            clue.unwrap_or(value).clone()
        });
        resource.recover(&config).map_err(|refusal| configured.refused(refusal, addr))
    }

    /// Returns the object as it was `observed`, or `None` if it is absent or needs no import.
    pub(crate) fn find(
        &self,
        addr: &InstanceAddr,
        configured: &Configured,
        resource: &dyn Resource,
        observed: Option<&Seen>,
    ) -> Result<Option<ImportedObject>, Diagnostic> {
        let Some(attrs) = self.attrs(addr, configured, resource)? else { return Ok(None) };
        let without_query = resource.look(&attrs).is_empty().then(|| resource.seen(&attrs, &[]));
        let Some(Seen::Present(seen)) = observed.or(without_query.as_ref()) else {
            return Ok(None);
        };
        let seen = resource.complete_recovery(filled(seen, &attrs));
        let seen = seen.map_err(|refusal| configured.refused(refusal, addr))?;
        Ok(Some(ImportedObject::new(Self::IMPORT_ID.into(), seen, configured, resource)))
    }
}
