//! The input `certificate_authorities`, and the three steps in which it may change.
//! (kubernetes.io: "Manual Rotation of CA Certificates")
//!
//! Each name stands for a [generation](super::generations) of keys. All of them are trusted, and
//! the first one signs. Everything must trust a generation before it signs, and nothing may still
//! have a certificate or a token from one that is removed. So each change is an apply of its own.

use std::collections::BTreeSet;

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::value::Value;

use super::keys::{PKI, SIGNING_CA};
use crate::attrs;
use crate::attrs::typed::{Names, attributes};

/// The name of the input, and of the attribute.
pub const INPUT: &str = Names::<AuthorityAttrs>::certificate_authorities;
/// The name of the keys with which a cluster starts.
pub const DEFAULT_NAME: &str = "kubernetes-ca";
/// The first words of each line about a step.
pub const HEADLINE: &str = "Kubernetes CA rotation";
/// A name becomes a part of a CA's common name, which has at most 64 characters.
const MAX_NAME_LEN: usize = 48;

attributes! {
    /// The generations of keys.
    pub(crate) struct AuthorityAttrs {
        /// The names of the generations of keys that the cluster trusts. The first one signs. Null
        /// stands for `["kubernetes-ca"]`.
        optional certificate_authorities: Option<Vec<String>> [validated_by(no_names)] = None,
    }
}

fn no_names(value: &Value) -> Option<String> {
    let names = value.elements()?.iter().map(Value::as_str).collect::<Option<Vec<_>>>()?;
    if !(1..=2).contains(&names.len()) || BTreeSet::from_iter(&names).len() < names.len() {
        return Some("there must be one name, or two different ones during a rotation".to_owned());
    }
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    let is_valid =
        |name: &str| (1..=MAX_NAME_LEN).contains(&name.len()) && name.chars().all(is_allowed);
    let invalid = names.into_iter().find(|name| !is_valid(name))?;
    Some(format!("{invalid:?} must have up to {MAX_NAME_LEN} letters, digits and - _ ."))
}

/// Returns the names that an object declares or records.
pub fn names_of(object: &Value) -> Vec<String> {
    let declared = AuthorityAttrs::of(object).certificate_authorities();
    declared.unwrap_or_else(|| vec![DEFAULT_NAME.to_owned()])
}

/// Returns true if an object has other names than the default one.
pub(crate) fn is_declared(object: &Value) -> bool {
    !attrs::is_empty(object, INPUT)
}

/// A step of a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationStep {
    /// A new generation is trusted, and signs nothing.
    Trust,
    /// The other generation signs.
    Sign,
    /// The generation that does not sign is no longer trusted.
    Remove,
}

impl RotationStep {
    /// Returns the step that leads from one list to the other, if one step does.
    pub fn between(before: &[String], after: &[String]) -> Option<RotationStep> {
        match (before, after) {
            ([old], [first, _]) if old == first => Some(RotationStep::Trust),
            ([old, new], [first, second]) if (new, old) == (first, second) => {
                Some(RotationStep::Sign)
            }
            ([signer, _], [only]) if signer == only => Some(RotationStep::Remove),
            _ => None,
        }
    }

    /// Returns 1, 2 or 3.
    pub fn number(self) -> u8 {
        match self {
            RotationStep::Trust => 1,
            RotationStep::Sign => 2,
            RotationStep::Remove => 3,
        }
    }

    /// Describes the step between two lists, in the words that a rotation of etcd's CA has.
    pub fn describe(self, before: &[String], after: &[String]) -> String {
        let name = |name: Option<&String>| name.cloned().unwrap_or_default();
        let what = match self {
            RotationStep::Trust => format!("also trust {}", name(after.last())),
            RotationStep::Sign => format!("switch the issuer to {}", name(after.first())),
            RotationStep::Remove => {
                format!("reject all certificates and tokens from {}", name(before.last()))
            }
        };
        format!("{HEADLINE}, step {} of 3: {what}", self.number())
    }
}

/// Returns the list after the first step on the way to the `wanted` one.
fn next_list(current: &[String], wanted: &[String]) -> Vec<String> {
    match current {
        [old, new] if wanted.first() == Some(new) => vec![new.clone(), old.clone()],
        [signer, _] => vec![signer.clone()],
        _ => {
            let new = wanted.iter().find(|name| !current.contains(name));
            current.iter().chain(new).cloned().collect()
        }
    }
}

/// Refuses a change of the names that is more than one step.
pub(crate) fn skipped_step(current: &[String], wanted: &[String]) -> Diagnostic {
    let detail = format!(
        "The cluster has {INPUT} = {current:?}. With {wanted:?}, nodes and pods would get \
         certificates that they do not trust yet, or keep ones that are no longer trusted. Nothing \
         was changed."
    );
    let next = next_list(current, wanted);
    let help = format!(
        "Change the list in three steps and apply each: append the new name, move it to the \
         front, then remove the old name. The next step is:\n  {INPUT} = {next:?}"
    );
    Diagnostic::error("Cannot rotate the keys in one step", detail)
        .help(help)
        .next(NextStep::ApplyFirst { argument: INPUT, value: next })
}

/// Adds the advice to apply with the `current` names first.
pub fn apply_first(error: Diagnostic, current: &[String], then: &str) -> Diagnostic {
    let help = format!("First apply with {INPUT} = {current:?}{then}.");
    error.help(help).next(NextStep::ApplyFirst { argument: INPUT, value: current.to_vec() })
}

/// Returns true if a flag of a component, or a setting of the kubelet, names a file that decides
/// which certificates and tokens are issued or accepted, and that a rotation would not replace.
pub(crate) fn names_own_key_file(name: &str, path: &str) -> bool {
    const NAMES: [&str; 11] = [
        "client-ca-file",
        "clientCAFile",
        "cluster-signing-cert-file",
        "cluster-signing-key-file",
        "kubelet-certificate-authority",
        "requestheader-client-ca-file",
        "root-ca-file",
        "service-account-key-file",
        "service-account-private-key-file",
        "service-account-signing-endpoint",
        "service-account-signing-key-file",
    ];
    if NAMES.contains(&name) {
        return !is_rotated_file(path);
    }
    // The controller manager rejects the flags of single signers beside that for all of them.
    name.starts_with("cluster-signing-") && name.ends_with("-file")
}

/// Returns true for a file that a rotation replaces.
pub(crate) fn is_rotated_file(path: &str) -> bool {
    PKI.contains(&path) || path == SIGNING_CA
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(letters: &str) -> Vec<String> {
        letters.chars().map(String::from).collect()
    }

    #[test]
    fn advised_steps_lead_from_any_list_to_any_other() {
        let lists = ["a", "b", "c", "ab", "ba", "ac", "ca", "bc", "cb"].map(list);
        for wanted in &lists {
            for start in &lists {
                let mut current = start.clone();
                for _ in 0..6 {
                    if current == *wanted || RotationStep::between(&current, wanted).is_some() {
                        current.clone_from(wanted);
                        break;
                    }
                    let next = next_list(&current, wanted);
                    assert!(RotationStep::between(&current, &next).is_some(), "{current:?}");
                    current = next;
                }
                assert_eq!(current, *wanted, "from {start:?}");
            }
        }
    }

    #[test]
    fn step_never_signs_with_an_untrusted_generation_or_removes_the_signer() {
        use RotationStep::*;
        for (before, after, step) in [
            ("a", "ab", Some(Trust)),
            ("ab", "ba", Some(Sign)),
            ("ba", "b", Some(Remove)),
            ("a", "b", None),
            ("a", "ba", None),
            ("ab", "b", None),
            ("ab", "ac", None),
        ] {
            assert_eq!(RotationStep::between(&list(before), &list(after)), step, "{after}");
        }
    }
}
