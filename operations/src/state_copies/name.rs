//! The name of a copy, which decides what it may replace.

use std::fmt;

use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::Registry;
use quorate_engine::state::{Recipients, State, sealed_attributes};
use serde::{Deserialize, Serialize};

const SUFFIX: &str = ".state";
/// The length of a UUID, which every lineage is that Quorate generates.
const MAX_LINEAGE: usize = 36;
const SERIES_DIGITS: usize = 12;

/// `LINEAGE-SERIAL-SERIES.state`. It has no character that is special in a path or a URL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct CopyName {
    /// The lineage of the state.
    pub lineage: String,
    /// The serial of the state.
    pub serial: u64,
    /// A digest of everything that a copy must have in order to replace this one.
    pub(super) series: String,
}

impl CopyName {
    /// Names the copy of a state for these recipients, which is signed for `public_key`.
    pub fn of(
        state: &State,
        registry: &Registry,
        recipients: &Recipients,
        public_key: Option<&str>,
    ) -> CopyName {
        // A snapshot needs the keys of its time, so a state with other keys starts a new series.
        // So does a copy that other people can decrypt, or that another key verifies: it would be
        // useless to those who rely on the earlier one.
        let mut keys: Vec<&str> = sealed_attributes(state, registry).map(|(_, key)| key).collect();
        keys.sort_unstable();
        let parts = serde_json::json!([state.lineage, keys, recipients, public_key]);
        let mut series = sha256_hex(parts.to_string().as_bytes());
        series.truncate(SERIES_DIGITS);
        let lineage = state.lineage.chars().filter(is_plain).take(MAX_LINEAGE).collect();
        CopyName { lineage, serial: state.serial, series }
    }

    /// Returns `None` for the name of any other file.
    pub fn parse(text: &str) -> Option<CopyName> {
        let (rest, series) = text.strip_suffix(SUFFIX)?.rsplit_once('-')?;
        let (lineage, serial) = rest.rsplit_once('-')?;
        if lineage.len() > MAX_LINEAGE || series.len() != SERIES_DIGITS {
            return None;
        }
        if !lineage.chars().chain(series.chars()).all(|letter| is_plain(&letter)) {
            return None;
        }
        let name = CopyName {
            lineage: lineage.into(),
            serial: serial.parse().ok()?,
            series: series.into(),
        };
        // A serial such as `007` would name another file than the one that was listed.
        (name.to_string() == text).then_some(name)
    }

    /// Returns true if nothing is lost by deleting `other` once this copy is stored beside it.
    pub fn replaces(&self, other: &CopyName) -> bool {
        self.series == other.series && self.serial > other.serial
    }
}

fn is_plain(letter: &char) -> bool {
    letter.is_ascii_alphanumeric() || *letter == '-'
}

impl fmt::Display for CopyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CopyName { lineage, serial, series } = self;
        write!(f, "{lineage}-{serial}-{series}{SUFFIX}")
    }
}

impl From<CopyName> for String {
    fn from(name: CopyName) -> String {
        name.to_string()
    }
}

impl TryFrom<String> for CopyName {
    type Error = &'static str;

    fn try_from(text: String) -> Result<CopyName, Self::Error> {
        CopyName::parse(&text).ok_or("not the name of a copy")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(lineage: &str, serial: u64, recipient: &str, key: Option<&str>) -> CopyName {
        let state = State { lineage: lineage.into(), serial, ..State::default() };
        CopyName::of(&state, &Registry::default(), &[recipient.to_owned()].into(), key)
    }

    #[test]
    fn copy_replaces_only_earlier_ones_of_its_lineage_recipients_and_signing_key() {
        let old = name("a", 1, "ada", Some("key"));
        for (new, replaces) in [
            (name("a", 2, "ada", Some("key")), true),
            (name("a", 1, "ada", Some("key")), false),
            (name("a", 0, "ada", Some("key")), false),
            (name("b", 2, "ada", Some("key")), false),
            (name("a/", 2, "ada", Some("key")), false),
            (name("a", 2, "bob", Some("key")), false),
            (name("a", 2, "ada", Some("other")), false),
            (name("a", 2, "ada", None), false),
        ] {
            assert_eq!(new.replaces(&old), replaces, "{new}");
        }
    }

    #[test]
    fn only_plain_names_are_parsed() {
        let name = name("../6b1b7a6e-6c54", 7, "ada", None);
        let text = name.to_string();
        assert!(text.starts_with("6b1b7a6e-6c54-7-"), "{text}");
        assert_eq!(CopyName::parse(&text), Some(name));
        for (from, to) in [("-7-", "-07-"), ("-7-", "-+7-"), ("6b1b", "../"), (".state", ".db")] {
            assert_eq!(CopyName::parse(&text.replacen(from, to, 1)), None, "{to}");
        }
    }
}
