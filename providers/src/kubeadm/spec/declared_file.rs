//! The content of one of the `files` of a control plane.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use quorate_engine::digest::sha256_hex;
use quorate_engine::value::Value;
use quorate_engine::world::Content;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// A file's content.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum DeclaredFile {
    Plain(String),
    Sensitive {
        /// Queries and steps never have it. The state reveals it only while it is unchanged.
        #[serde(skip)]
        text: Option<Zeroizing<String>>,
    },
}

impl DeclaredFile {
    /// Reads a map from paths to contents. Omits a plain content that is null or unknown.
    pub fn all_in(files: &Value) -> BTreeMap<String, DeclaredFile> {
        let mut found = BTreeMap::new();
        for (path, content) in files.entries().into_iter().flatten() {
            let text = content.as_str().map(str::to_owned);
            let file = match text {
                _ if content.is_null() => continue,
                _ if content.is_sensitive() || files.is_sensitive() => {
                    DeclaredFile::Sensitive { text: text.map(Zeroizing::new) }
                }
                Some(text) => DeclaredFile::Plain(text),
                None => continue,
            };
            found.insert(path.to_string(), file);
        }
        found
    }

    /// Returns the paths whose content is null.
    pub fn captured_in(files: &Value) -> Vec<String> {
        let entries = files.entries().into_iter().flatten();
        entries.filter(|(_, content)| content.is_null()).map(|(path, _)| path.to_string()).collect()
    }

    /// Returns true if only an apply can tell the paths or the contents of `files`. A secret that
    /// the state hides, or that an offline plan is not given, needs no apply.
    pub fn await_apply(files: &Value) -> bool {
        let is_hidden = |content: &Value| {
            content.is_sensitive() && (content.is_withheld() || content.waits_for().is_none())
        };
        files.is_unknown()
            || files.parts().any(|content| content.is_unknown() && !is_hidden(content))
    }

    pub fn text(&self) -> Option<&str> {
        match self {
            DeclaredFile::Plain(text) => Some(text),
            DeclaredFile::Sensitive { text } => text.as_ref().map(|text| text.as_str()),
        }
    }

    pub fn digest(&self) -> Option<String> {
        Some(sha256_hex(self.text()?.as_bytes()))
    }

    /// Returns the content for a step.
    pub fn content(&self) -> Content {
        match self {
            DeclaredFile::Plain(text) => Content::Plain(text.as_bytes().into()),
            DeclaredFile::Sensitive { text: Some(text) } => secret(text),
            DeclaredFile::Sensitive { text: None } => Content::Unknown,
        }
    }
}

/// Returns a content that no plan shows.
pub(crate) fn secret(text: &str) -> Content {
    Content::Secret(Arc::new(text.as_bytes().to_vec().into()))
}

impl fmt::Debug for DeclaredFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.content().fmt(formatter)
    }
}
