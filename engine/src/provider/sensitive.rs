//! Propagates sensitivity from the inputs of an object to everything that is derived from them.
//!
//! Resource types read plain strings, so the marks are restored here. Only attributes declared with
//! [`Attr::may_be_sensitive`] accept a sensitive value, because the others identify the object in
//! steps and messages.
//!
//! If every attribute accepted one, an encrypted path or host could not be shown for approval, or
//! destroyed without the age identity.

use std::sync::Arc;

use zeroize::Zeroizing;

use super::schema::{Attr, Role, Schema};
use super::{Planned, Rollback};
use crate::diag::Diagnostic;
use crate::value::Value;
use crate::world::{Content, Op, Step};

/// The text that replaces a secret in a message.
const REDACTED: &str = "(sensitive value)";
/// Secrets shorter than this, such as `true`, occur in unrelated text and match only in quotes.
const MIN_UNQUOTED_LEN: usize = 6;

/// Returns true if the attribute is rendered from the inputs of its object.
pub(crate) fn is_derived(attr: &Attr) -> bool {
    attr.may_be_sensitive && attr.role == Role::Computed
}

/// Marks the attributes of `object` that are sensitive in `source`, and those derived from them.
pub(crate) fn propagate(schema: &Schema, source: &Value, object: Value) -> Value {
    if !source.has_sensitive() {
        return object;
    }
    object.with_parts(|name, value| {
        let was_sensitive = source.attr(name).is_some_and(Value::has_sensitive);
        let is_secret = was_sensitive || schema.attr(name).is_some_and(is_derived);
        value.clone().sensitive_if(is_secret && !value.has_sensitive() && !value.is_null())
    })
}

/// Marks the content of every file that a change writes as secret.
pub(crate) fn hide_contents(planned: &mut Planned) {
    hide_contents_of(&mut planned.steps, planned.rollback.as_mut());
}

/// Like [`hide_contents`], for the steps of one job.
pub(crate) fn hide_contents_of(steps: &mut [Step], rollback: Option<&mut Rollback>) {
    let undo = rollback.into_iter().flat_map(|rollback| &mut rollback.steps);
    for step in steps.iter_mut().chain(undo) {
        if let Op::WriteFile { content, .. } = &mut step.op
            && let Content::Plain(bytes) = content
        {
            *content = Content::Secret(Arc::new(Zeroizing::new(bytes.to_vec())));
        }
    }
}

/// The sensitive strings in a value, longest first.
#[derive(Default)]
pub(crate) struct Secrets(Vec<String>);

impl Secrets {
    /// Collects the sensitive strings and their list items, which messages may quote separately.
    pub fn of(value: &Value) -> Secrets {
        let mut found = Vec::new();
        collect(value, false, &mut found);
        found.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        Secrets(found)
    }

    /// Replaces each secret in a message, and the value of each secret option `name=value`.
    pub fn redact(&self, text: &str) -> String {
        let options = self.0.iter().filter_map(|secret| secret.split_once('='));
        let values = options.map(|(_, value)| value).filter(|value| !value.is_empty());
        let secrets = self.0.iter().map(String::as_str).chain(values);
        secrets.fold(text.to_owned(), |text, secret| match secret.len() {
            MIN_UNQUOTED_LEN.. => text.replace(secret, REDACTED),
            _ => ['`', '"'].iter().fold(text, |text, quote| {
                text.replace(&format!("{quote}{secret}{quote}"), REDACTED)
            }),
        })
    }

    /// Replaces each secret in a diagnostic.
    pub fn redact_diagnostic(&self, diagnostic: Diagnostic) -> Diagnostic {
        let help = diagnostic.help.map(|help| help.redacted(|text| self.redact(text)));
        Diagnostic { detail: self.redact(&diagnostic.detail), help, ..diagnostic }
    }

    /// Returns true if a secret path or URL occurs in the steps or public attributes of a change.
    pub fn are_exposed_by(&self, planned: &Planned) -> bool {
        let public = || {
            let steps = serde_json::to_string(&(&planned.steps, &planned.rollback));
            // The debug format of a value omits its sensitive parts.
            format!("{} {:?}", steps.unwrap_or_default(), planned.after)
        };
        let is_location = |secret: &&String| secret.contains('/') && secret.len() > 1;
        self.0.iter().filter(is_location).any(|secret| public().contains(secret))
    }
}

fn collect(value: &Value, is_inside_secret: bool, found: &mut Vec<String>) {
    let is_secret = is_inside_secret || value.is_sensitive();
    if is_secret && let Some(text) = value.as_str() {
        let list_items = text.split(',').filter(|list_item| *list_item != text);
        let escaped = text.escape_debug().to_string();
        let forms = list_items.chain([text, &escaped]).filter(|form| !form.is_empty());
        found.extend(forms.map(str::to_owned));
    }
    value.parts().for_each(|part| collect(part, is_secret, found));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_of_an_option_in_a_secret_list_is_redacted() {
        let secrets = Secrets::of(&Value::from("jwt,priv-key=/etc/k,ttl=5m").sensitive_if(true));
        assert_eq!(secrets.redact("It refers to /etc/k."), "It refers to (sensitive value).");
    }
}
