//! The reader of all YAML, with Quorate's options and messages.
//!
//! The library's defaults refuse ordinary files, such as one with 33 comment lines in a row, and
//! its messages advise a programmer. So no other module calls it.

use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{DuplicateKeyPolicy, Error, MessageFormatter, Options, UserMessageFormatter};

/// The deepest nesting of maps and lists. It protects the stack.
const MAX_DEPTH: usize = 64;
/// The most keys and values in a text. It stops aliases that multiply each other.
const MAX_NODES: usize = 1_000_000;
/// The most bytes in all keys and values.
const MAX_BYTES: usize = 64 << 20;

/// Why a text cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}{}", .line.map(|line| format!(" (line {line})")).unwrap_or_default())]
pub struct YamlError {
    reason: String,
    /// The line at which reading has stopped, from 1.
    pub line: Option<usize>,
}

/// Reads one document of Kubernetes or etcd, in which `0644` is an octal number.
///
/// # Errors
/// Also fails on a repeated key, as the strict decoders of Kubernetes do.
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    let mut options = options();
    options.legacy_octal_numbers = true;
    serde_saphyr::from_str_with_options(text, options).map_err(|error| explain(&error))
}

/// Reads the documents of a manifest as kubectl does: `0644` is an octal number, the last of two
/// equal keys wins, and empty documents are skipped.
///
/// # Errors
/// Fails if a document is invalid.
pub fn read_manifest(text: &str) -> Result<Vec<Json>, YamlError> {
    let mut options = options();
    options.legacy_octal_numbers = true;
    options.duplicate_keys = DuplicateKeyPolicy::LastWins;
    serde_saphyr::from_multiple_with_options(text, options).map_err(|error| explain(&error))
}

/// Reads one document as Terraform's `yamldecode` does, in which `0644` is a decimal number.
///
/// Unlike Terraform, this refuses a repeated key: in an inventory, that would drop a host.
pub(crate) fn read_value(text: &str) -> Result<Json, YamlError> {
    // As null, a file that was emptied by accident would unset every setting that it had.
    if text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#')) {
        let reason = "it is empty, or has only comments; write {} for an empty map".to_owned();
        return Err(YamlError { reason, line: None });
    }
    serde_saphyr::from_str_with_options(text, options()).map_err(|error| explain(&error))
}

/// Reads any number of documents like [`read_value`].
pub(crate) fn read_values(text: &str) -> Result<Vec<Json>, YamlError> {
    serde_saphyr::from_multiple_with_options(text, options()).map_err(|error| explain(&error))
}

fn options() -> Options {
    serde_saphyr::options! {
        emit_comments: false,
        with_snippet: false,
        budget: serde_saphyr::budget! {
            max_depth: MAX_DEPTH,
            max_nodes: MAX_NODES,
            max_total_scalar_bytes: MAX_BYTES,
            // Each of these takes a node, so they need no lower limits of their own.
            max_documents: MAX_NODES,
            max_aliases: MAX_NODES,
            max_anchors: MAX_NODES,
            max_merge_keys: MAX_NODES,
            // The start and the end of a node and of its document.
            max_events: 4 * MAX_NODES,
            enforce_alias_anchor_ratio: false,
        },
    }
}

fn explain(error: &Error) -> YamlError {
    let line = error.location().and_then(|location| usize::try_from(location.line()).ok());
    YamlError { reason: reason(error), line }
}

fn reason(error: &Error) -> String {
    match error {
        Error::AliasError { error, .. } => reason(error),
        Error::DuplicateMappingKey { key: Some(key), .. } => {
            format!("a map has the key {key:?} twice; remove or rename one of the two")
        }
        Error::MultipleDocuments { .. } => {
            "it has a second document; remove the `---` that starts it, or split the file".into()
        }
        Error::Budget { breach: BudgetBreach::Depth { .. }, .. } => {
            format!("it is nested more than {MAX_DEPTH} levels deep")
        }
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => format!(
            "with its aliases expanded, it has more than {MAX_NODES} keys and values, or more \
             than {} MiB",
            MAX_BYTES >> 20
        ),
        Error::NonFiniteFloat { value, .. } => {
            format!("{value} is not a finite number; put it in quotes if it is text")
        }
        Error::NullIntoString { .. } => "null stands where text is needed, as in a key".into(),
        Error::BinaryNotUtf8 { .. } => "a !!binary value is not text".into(),
        _ => UserMessageFormatter.format_message(error).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn long_comments_and_many_aliases_are_read() {
        let comments = "  # old\n".repeat(300);
        let text = format!("a: &a\n{comments}  b: 1\nc: [{}]\n", "*a, ".repeat(300));
        let expected = json!({ "a": { "b": 1 }, "c": vec![json!({ "b": 1 }); 300] });
        assert_eq!(read_value(&text).unwrap(), expected);
        assert_eq!(read::<Json>(&text).unwrap(), expected);
        assert_eq!(read_manifest(&text).unwrap(), [expected]);
    }

    #[test]
    fn only_a_manifest_may_repeat_a_key() {
        let text = "a: 1\na: 2\n";
        assert_eq!(read_manifest(text).unwrap(), [json!({ "a": 2 })]);
        assert_eq!(read::<Json>(text).unwrap_err(), read_value(text).unwrap_err());
    }

    #[test]
    fn errors_are_in_the_words_of_the_user() {
        let deep = "- ".repeat(MAX_DEPTH + 1);
        let large = format!("a: &a {}\nb: [{}]", "x".repeat(1 << 20), "*a, ".repeat(100));
        for (text, expected) in [
            ("a: 1\na: 2", "the key \"a\" twice; remove or rename one of the two (line 2)"),
            ("a: 1\n---\n", "it has a second document"),
            ("a: 1\n---\nb: 2", "it has a second document"),
            ("", "it is empty"),
            ("# a\r\n\r\n", "it is empty"),
            ("a: .inf", "is not a finite number"),
            ("a:\n\tb: 1", "tabs"),
            (deep.as_str(), "nested more than 64 levels"),
            (large.as_str(), "more than 64 MiB"),
        ] {
            let error = read_value(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
