//! Refuses a configuration that takes one release from two sources.
//!
//! All blocks that name a release share its directory and its entries in the lock file, and the
//! first to fetch it fills both. A plan shows the mirror of the block whose files it uploads. So an
//! unused block with another mirror could supply the binaries, without a trace in the review.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use quorate_engine::diag::Diagnostic;

use crate::downloads::Release;

/// The source of each release that a run has read, by the name of the release.
#[derive(Default)]
pub(super) struct Sources(Mutex<BTreeMap<String, String>>);

impl Sources {
    /// Records the source of a release.
    ///
    /// # Errors
    /// Fails if the run has read the same release from another source.
    pub fn record(&self, release: &Release) -> Result<(), Diagnostic> {
        let source = release.mirror.as_deref().unwrap_or(release.product.upstream());
        let mut sources = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let first = sources.entry(release.name()).or_insert_with(|| source.to_owned());
        if first == source {
            return Ok(());
        }
        let detail = format!(
            "The configuration takes {} {} both from {first} and from {source}. A release has one \
             set of checksums, so a plan could not show whose binaries the hosts get. No host was \
             changed.",
            release.product, release.version
        );
        let help = "Give all modules and data sources that use this version the same mirror.";
        Err(Diagnostic::error("Release has two sources", detail).help(help))
    }
}
