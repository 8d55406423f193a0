//! Refuses objects whose attributes have a meaning that this version does not know.

use super::State;
use crate::diag::Diagnostic;
use crate::provider::Registry;

impl State {
    /// Checks that no object has a later `schema_version` than its resource type. Its attributes
    /// might still decode, and a plan would then rest on a misreading of them.
    ///
    /// # Errors
    /// Names the first such object.
    pub fn check_schema_versions(&self, registry: &Registry) -> Result<(), Diagnostic> {
        for (addr, stored) in self.all_objects() {
            let Some(resource) = registry.find_resource(&addr.block.kind) else { continue };
            let supported = resource.schema().version;
            if stored.schema_version > supported {
                let detail = format!(
                    "{addr} has schema version {}, but this release supports version {supported}. \
                     The state was not used, and nothing was changed.",
                    stored.schema_version
                );
                let error = Diagnostic::error("State is from a newer Quorate", detail);
                return Err(
                    error.help("Use the Quorate version that wrote the state, or a newer one.")
                );
            }
        }
        Ok(())
    }
}
