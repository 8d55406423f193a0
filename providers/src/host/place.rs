//! Attributes shared by files and directories: host, path, mode and ownership.

use std::collections::BTreeSet;

use quorate_engine::provider::schema::{Attr, Role};
use quorate_engine::value::Value;
use quorate_engine::world::{Account, Host, Op, Reply, Step};

use crate::attrs;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, Names, attributes};
use crate::rules::{no_account, no_mode, no_path, octal};

attributes! {
    /// A path on a host, with mode and ownership. [`moved`] decides if a new `host` replaces it.
    pub(super) struct Place {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The absolute path.
        required path: String [validated_by(no_path).replaces()],
        /// The permission bits in octal.
        optional mode: String [validated_by(no_mode).same_when(is_same_mode)] = "0644",
        /// The owning user.
        optional owner: Given<String> [validated_by(no_account)] = "root".to_owned(),
        /// The owning group.
        optional group: Given<String> [validated_by(no_account)] = "root".to_owned(),
    }
}

attributes! {
    /// The missing parent directories that were created for an object.
    pub(super) struct Parents {
        /// The parent directories that this resource created. Destroy removes them if empty.
        computed created_directories: Given<Option<Vec<String>>> [bookkeeping()],
    }
}

/// Returns the attributes of [`Place`], with `mode` as the default mode.
pub(super) fn schema(mode: &str) -> Vec<Attr> {
    let default = |attr: Attr| match attr.name {
        Names::<Place>::mode => Attr { role: Role::Optional(mode.into()), ..attr },
        _ => attr,
    };
    Place::schema().into_iter().map(default).collect()
}

impl Place {
    /// The permission bits.
    pub fn bits(&self) -> Option<u32> {
        octal(&self.mode)
    }

    /// Returns the permission bits, owner and group, if all are known.
    pub fn access(&self) -> Option<(u32, String, String)> {
        Some((self.bits()?, self.owner.known.clone()?, self.group.known.clone()?))
    }

    /// True if both have the same permission bits, owner and group.
    pub fn is_like(&self, other: &Place) -> bool {
        self.access() == other.access()
    }
}

/// Returns the reason to replace an object that moves to another machine. Renaming a host or
/// changing its connection settings only updates the state.
pub(super) fn moved(prior: Option<&Value>, wanted: &Value) -> Option<String> {
    prior.is_some_and(|prior| is_moved(prior, wanted)).then(|| "host".to_owned())
}

fn is_same_mode(a: &Value, b: &Value) -> bool {
    let bits = |mode: &Value| mode.as_str().and_then(octal);
    a == b || (bits(a).is_some() && bits(a) == bits(b))
}

/// Returns the observed mode, owner and group. Equivalent values keep their configured spelling.
pub(super) fn seen_attrs(
    attrs: &Value,
    seen: u32,
    owner: &Account,
    group: &Account,
) -> [(&'static str, Value); 3] {
    let known = Place::of(attrs);
    let mode = known.mode().filter(|mode| octal(mode) == Some(seen));
    let called = |written: Option<String>, account: &Account| {
        let written = written.filter(|written| account.matches(written));
        written.unwrap_or_else(|| account.name.to_string())
    };
    [
        Place::mode(mode.unwrap_or_else(|| format!("{seen:04o}"))),
        Place::owner(called(known.owner(), owner)),
        Place::group(called(known.group(), group)),
    ]
}

/// Records the parent directories that the steps created, according to the replies.
pub(super) fn finish(after: Value, path: &str, replies: &[Vec<Reply>]) -> Value {
    if Parents::of(&after).created_directories().is_some() {
        return after;
    }
    // The set removes duplicates and sorts parents before their children.
    let parents: BTreeSet<&str> = made(replies).filter(|made| *made != path).collect();
    let parents: Vec<String> = parents.into_iter().map(str::to_owned).collect();
    attrs::with(&after, [Parents::created_directories(Some(parents))])
}

/// Returns the directories that the steps created.
pub(super) fn made(replies: &[Vec<Reply>]) -> impl Iterator<Item = &str> {
    let made = replies.iter().flatten().filter_map(|reply| match reply {
        Reply::Written { made } => Some(made.iter().map(String::as_str)),
        _ => None,
    });
    made.flatten()
}

/// Removes the directories that were created for an object, innermost first.
pub(crate) fn remove_created_dirs(prior: &Value, host: &Host) -> Vec<Step> {
    let made = Parents::of(prior).created_directories().into_iter().flatten().rev();
    made.map(|path| Step::on(host, Op::RemoveDir { path })).collect()
}

/// True if the object's host is now a different machine.
pub fn is_moved(prior: &Value, proposed: &Value) -> bool {
    let Some(before) = Place::of(prior).host() else { return false };
    let Some(after) = Place::of(proposed).host() else { return false };
    !before.is_same_machine(&after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_spelling_is_not_drift() {
        let alice = Account { name: "alice".into(), id: Some("1000".into()) };
        for (written, seen) in [
            (["0644", "alice", "1000"], ["0644", "alice", "1000"]),
            (["644", "1000", "alice"], ["644", "1000", "alice"]),
            (["0600", "bob", "1001"], ["0644", "alice", "alice"]),
        ] {
            let names = ["mode", "owner", "group"];
            let object = Value::object(names.into_iter().zip(written.map(Value::from)));
            let found = seen_attrs(&object, 0o644, &alice, &alice).map(|(_, value)| value);
            assert_eq!(found, seen.map(Value::from), "{written:?}");
        }
    }
}
