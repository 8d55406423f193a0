//! The modules that a configuration has stopped managing.
//!
//! A `removed` block takes only whole modules, and never destroys. The planner and the verifier
//! treat its objects as out of scope, so it is no special case in membership.

use crate::addr::{InstanceAddr, ModulePath};
use crate::config::Config;

/// The modules that `removed` blocks name, by their absolute paths.
#[derive(Debug, Default)]
pub(crate) struct RemovedModules(Vec<ModulePath>);

impl RemovedModules {
    pub fn of(config: &Config) -> RemovedModules {
        let mut paths = Vec::new();
        for (path, module) in &config.modules {
            paths.extend(module.removed.iter().map(|removed| path.join(&removed.from)));
        }
        RemovedModules(paths)
    }

    pub fn iter(&self) -> impl Iterator<Item = &ModulePath> {
        self.0.iter()
    }

    /// Returns true if an object belongs to one of the modules.
    pub fn contains(&self, addr: &InstanceAddr) -> bool {
        self.iter().any(|module| module.contains(addr))
    }
}
