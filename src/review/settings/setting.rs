//! One configured value that a plan changes, and how a summary prints it.

use std::collections::BTreeSet;
use std::fmt;

use quorate_engine::addr::quoted;
use quorate_engine::value::Value;
use similar::{ChangeTag, TextDiff};

use crate::review::pem;
use crate::review::value::{brief, is_multi_line};
use crate::review::value_diff::names;
use crate::wording::text::count;

/// The number of added lines, and of removed lines, that a summary quotes from a text.
const MAX_QUOTED_LINES: usize = 12;

/// An attribute, or one entry of it, with its old and new value. `None` means that it is not set.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The name of the attribute, or of the entry in the module's `local.review`.
    pub attribute: String,
    /// The path within the attribute, such as the name of a flag. Empty for the whole attribute.
    pub key: String,
    pub old: Option<Value>,
    pub new: Option<Value>,
}

/// The difference between two lists of strings.
pub struct Elements<'s> {
    pub added: Vec<&'s str>,
    pub removed: Vec<&'s str>,
}

impl Setting {
    /// Returns the differences between two values of an attribute, one for each entry of a map.
    pub fn between(attribute: &str, old: Option<&Value>, new: Option<&Value>) -> Vec<Setting> {
        Setting::below(attribute, &[], old, new)
    }

    fn below(
        attribute: &str,
        path: &[&str],
        old: Option<&Value>,
        new: Option<&Value>,
    ) -> Vec<Setting> {
        let [old, new] = [old, new].map(|side| side.filter(|value| is_set(attribute, value)));
        if old == new {
            return Vec::new();
        }
        let has_visible_keys = |value: &Value| value.entries().is_some() && !value.is_sensitive();
        if !old.into_iter().chain(new).all(has_visible_keys) {
            let attribute = attribute.to_owned();
            return vec![Setting {
                attribute,
                key: path.join("."),
                old: old.cloned(),
                new: new.cloned(),
            }];
        }
        let mut settings = Vec::new();
        for name in names([old, new]) {
            let [old, new] = [old, new].map(|side| side?.attr(name));
            settings.extend(Setting::below(attribute, &[path, &[&**name]].concat(), old, new));
        }
        settings
    }

    /// Returns true if either value is sensitive. Both are then hidden, because they are likely the
    /// same secret.
    pub fn is_sensitive(&self) -> bool {
        self.old.iter().chain(&self.new).any(Value::has_sensitive)
    }

    /// Returns the old value, if it is a string that may be shown.
    pub fn old_text(&self) -> Option<&str> {
        if self.is_sensitive() { None } else { self.old.as_ref()?.as_str() }
    }

    /// Returns the new value, if it is a known string that may be shown.
    pub fn new_text(&self) -> Option<&str> {
        if self.is_sensitive() { None } else { self.new.as_ref()?.as_str() }
    }

    /// Compares the values as lists, if all their elements are known strings that may be shown.
    pub fn elements(&self) -> Option<Elements<'_>> {
        if self.is_sensitive() {
            return None;
        }
        let old = strings(self.old.as_ref())?;
        let new = strings(self.new.as_ref())?;
        Some(Elements {
            added: new.difference(&old).copied().collect(),
            removed: old.difference(&new).copied().collect(),
        })
    }

    /// `user`, `--log-level`, `extra_envs.GOGC`
    pub fn name(&self) -> String {
        match (self.attribute.as_str(), self.key.as_str()) {
            (attribute, "") => attribute.to_owned(),
            ("extra_args", flag) => format!("--{flag}"),
            ("cluster_configuration", field) => field.to_owned(),
            // The input has this name in a pool, and in an entry of `node_registration`.
            ("kubelet_patch", field) => format!("kubelet_configuration.{field}"),
            ("control_plane_files", path) => format!("the file {path}"),
            (attribute, key) => format!("{attribute}.{key}"),
        }
    }

    /// `"info" -> "debug"`, or the changed lines of a longer text.
    pub fn values(&self) -> String {
        if let Some(lines) = self.changed_lines() {
            return lines;
        }
        let [old, new] = [&self.old, &self.new].map(|side| match side {
            None => "(unset)".to_owned(),
            Some(_) if self.is_sensitive() => "(sensitive value)".to_owned(),
            Some(value) => in_full(value),
        });
        format!("{old} -> {new}")
    }

    fn changed_lines(&self) -> Option<String> {
        let old = if self.old.is_some() { self.old_text()? } else { "" };
        let new = if self.new.is_some() { self.new_text()? } else { "" };
        if !is_multi_line(old) && !is_multi_line(new) {
            return None;
        }
        if pem::summary(old).is_some() || pem::summary(new).is_some() {
            return None;
        }
        let diff = TextDiff::from_lines(old, new);
        let mut parts = Vec::new();
        for (tag, verb) in [(ChangeTag::Insert, "add"), (ChangeTag::Delete, "remove")] {
            let changed = diff.iter_all_changes().filter(|change| change.tag() == tag);
            let mut lines: Vec<String> = changed.map(|line| quoted(line.value().trim())).collect();
            if lines.len() > MAX_QUOTED_LINES {
                let rest = lines.split_off(MAX_QUOTED_LINES);
                lines.push(format!("and {} (see the details)", count(rest.len(), "more line")));
            }
            if !lines.is_empty() {
                parts.push(format!("{verb} {}", lines.join(", ")));
            }
        }
        Some(parts.join("; "))
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name(), self.values())
    }
}

fn is_set(attribute: &str, value: &Value) -> bool {
    // An empty list takes kubeadm's taint away, so that pods run beside the control plane.
    if attribute == "taints" {
        return !value.is_null();
    }
    // A saved plan has only a placeholder for a sensitive value, and must read the same.
    if value.is_sensitive() {
        return true;
    }
    !value.is_null() && !value.elements().is_some_and(<[Value]>::is_empty)
}

fn strings(list: Option<&Value>) -> Option<BTreeSet<&str>> {
    let Some(list) = list else { return Some(BTreeSet::new()) };
    list.elements()?.iter().map(Value::as_str).collect()
}

/// Renders a value on one line. A list is never shortened, or padding could hide an element.
fn in_full(value: &Value) -> String {
    if let Some(text) = value.as_str() {
        return pem::summary(text).unwrap_or_else(|| quoted(text));
    }
    match value.elements() {
        Some(elements) => format!("[{}]", Vec::from_iter(elements.iter().map(in_full)).join(", ")),
        None => brief(value),
    }
}
