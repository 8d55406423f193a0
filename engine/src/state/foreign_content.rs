//! Recognizes content at the address of a remote state that Quorate has not written.
//!
//! Such content means that the address or the credentials are wrong. It must not pass for a damaged
//! or forged state, whose remedy is to overwrite it.

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{Backend, Snapshot, StoreError};

/// Reads a backend like [`Backend::read`], but refuses what is not even a damaged state.
///
/// # Errors
/// Fails with [`StoreError::ForeignContent`] for such content on a server.
pub fn read_own(backend: &dyn Backend) -> Result<Option<Snapshot>, StoreError> {
    let snapshot = backend.read()?;
    if backend.is_remote()
        && let Some(content) = snapshot.as_ref().and_then(|found| foreign_content(&found.text))
    {
        return Err(StoreError::ForeignContent { place: backend.location(), content });
    }
    Ok(snapshot)
}

/// Describes a text, unless it is a state of Quorate or the remains of one.
pub fn foreign_content(text: &[u8]) -> Option<&'static str> {
    #[derive(Deserialize)]
    struct TerraformState {
        #[serde(rename = "terraform_version")]
        _version: IgnoredAny,
    }
    let text = text.trim_ascii_start();
    if text.starts_with(b"<") {
        return Some("a web page");
    }
    let has = |member: &[u8]| text.windows(member.len()).any(|window| window == member);
    if serde_json::from_slice::<TerraformState>(text).is_ok() {
        return Some("a Terraform state");
    }
    if text.starts_with(b"{") && (has(b"\"signature\"") || has(b"\"objects\"")) {
        return None;
    }
    Some("unknown content")
}

#[cfg(test)]
mod tests {
    use super::super::{State, render};
    use super::*;

    #[test]
    fn only_a_state_or_its_remains_are_not_foreign() {
        assert_eq!(foreign_content(&render(&State::default()).unwrap()), None);
        for (text, content) in [
            ("{\n  \"signature\": \"trunc", None),
            ("\n<!DOCTYPE html><title>Sign in</title>", Some("a web page")),
            (r#"{"terraform_version": "1.9.0", "a": {"objects": 1}}"#, Some("a Terraform state")),
            (r#"{"message": "Please sign in"}"#, Some("unknown content")),
            ("Please sign in", Some("unknown content")),
        ] {
            assert_eq!(foreign_content(text.as_bytes()), content, "{text}");
        }
    }
}
