//! The versions of Quorate that wrote and applied a state.
//!
//! The built-in modules and the code that generates a member's files are part of the binary. Two
//! versions that took turns would restart the members back and forth, and the older one would drop
//! the fields that it does not know. So the version of a state only ever increases, even with
//! `state push -force`.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{State, StoreError};

/// A version of Quorate, ordered by <https://semver.org>. The default is the running version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct QuorateVersion(semver::Version);

impl QuorateVersion {
    /// Returns the version of this binary.
    pub fn running() -> QuorateVersion {
        let version = env!("CARGO_PKG_VERSION").parse();
        QuorateVersion(version.expect("Cargo accepts only semantic versions"))
    }

    /// Returns true if this version is later than the running one.
    pub fn is_newer(&self) -> bool {
        self.0.cmp_precedence(&QuorateVersion::running().0).is_gt()
    }

    /// Returns true if this version is earlier than the running one.
    pub fn is_older(&self) -> bool {
        self.0.cmp_precedence(&QuorateVersion::running().0).is_lt()
    }

    /// Fails if this version, which wrote the state at `place`, is later than the running one.
    pub(super) fn check_not_newer(&self, place: &str) -> Result<(), StoreError> {
        if self.is_newer() {
            return Err(StoreError::NewerQuorate {
                place: place.to_owned(),
                version: self.clone(),
            });
        }
        Ok(())
    }
}

impl Default for QuorateVersion {
    fn default() -> QuorateVersion {
        QuorateVersion::running()
    }
}

impl fmt::Display for QuorateVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl State {
    /// Returns the version that last applied the whole configuration, if it is older than the
    /// running one. A plan may then have changes that the configuration does not cause.
    pub fn upgraded_from(&self) -> Option<&QuorateVersion> {
        let last = self.applied_by.as_ref().unwrap_or(&self.written_by);
        last.is_older().then_some(last)
    }

    /// Returns the state as the running version writes it.
    pub(super) fn with_running_version(self) -> State {
        // A command such as `snapshot verify` writes the state without applying the new modules.
        let applied_by = self.upgraded_from().cloned();
        State { written_by: QuorateVersion::running(), applied_by, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> QuorateVersion {
        QuorateVersion(text.parse().unwrap())
    }

    #[test]
    fn versions_are_compared_by_number_and_without_build_metadata() {
        let semver::Version { major, minor, patch, .. } = QuorateVersion::running().0;
        assert!(version(&format!("{major}.{minor}.{}", patch + 1)).is_newer());
        assert!(version(&format!("{major}.{}.0-rc.1", minor + 10)).is_newer());
        assert!(version(&format!("{major}.{minor}.{patch}-0")).is_older());
        let rebuilt = version(&format!("{}+debian1", QuorateVersion::running()));
        assert!(!rebuilt.is_newer() && !rebuilt.is_older());
    }

    #[test]
    fn upgrade_is_remembered_across_writes() {
        let old = State { written_by: version("0.0.1"), ..State::default() };
        let written = old.with_running_version().with_running_version();
        assert_eq!(written.written_by, QuorateVersion::running());
        assert_eq!(written.upgraded_from(), Some(&version("0.0.1")));
        assert_eq!(State::default().with_running_version(), State::default());
    }
}
