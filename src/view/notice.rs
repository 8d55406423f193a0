//! Plan warnings, which are stored in a saved plan and shown in every output format.

use std::fmt;

use quorate_engine::diag::Diagnostic;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::review::grouped;
use crate::wording::text::some_of;

/// Where and when a saved plan was created.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The cluster's directory, relative to the repository root.
    pub directory: String,
    /// The serial of the state that the plan is based on.
    pub serial: u64,
    /// The creation time in RFC 3339.
    pub time: String,
}

/// `clusters/prod, state serial 7, planned 2026-01-01T00:00:00Z`
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, state serial {}, planned {}", self.directory, self.serial, self.time)
    }
}

/// One warning of a plan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Notice {
    /// A short summary.
    pub title: String,
    /// The full explanation.
    pub detail: String,
    /// The affected objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
}

impl Notice {
    /// `terraform_data.a: Resource targeting is in effect. The plan …`
    pub fn sentence(&self) -> String {
        let about = if self.addresses.is_empty() { "" } else { ": " };
        let title = self.title.trim_end_matches('.');
        format!("{}{about}{title}. {}", some_of(&self.addresses), self.detail)
    }
}

/// Returns the distinct warnings of a plan, each with all affected objects.
pub fn notices<'a>(diagnostics: impl IntoIterator<Item = &'a Diagnostic>) -> Vec<Notice> {
    let addresses = diagnostics
        .into_iter()
        .map(|warning| ((warning.summary, &warning.detail), warning.address.clone()));
    let notices = grouped(addresses).into_iter().map(|((title, detail), mut addresses)| {
        addresses.dedup();
        let addresses = addresses.into_iter().flatten().collect();
        Notice { title: title.to_owned(), detail: detail.clone(), addresses }
    });
    notices.collect()
}

/// Returns the warnings that were saved with a plan.
pub fn saved(review: &Json) -> Vec<Notice> {
    serde_json::from_value(review["notices"].clone()).unwrap_or_default()
}
