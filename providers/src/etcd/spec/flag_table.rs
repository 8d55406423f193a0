//! The flags that each etcd release supports, parsed from `flags.txt`.
//!
//! The table is extracted from the binaries, because the changelogs and `--help` omit some flags,
//! and list others that make etcd exit.

use std::sync::LazyLock;

use crate::etcd::spec::version::EtcdRelease;

static TABLE: LazyLock<Vec<Flag>> =
    LazyLock::new(|| lines().filter_map(Flag::parse).collect::<Vec<_>>());

/// A flag and the releases that support it.
#[derive(Debug)]
pub(super) struct Flag {
    /// The name, without leading dashes.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The replacement flag, such as `feature-gates=InitialCorruptCheck=true`.
    pub successor: Option<&'static str>,
    /// The releases that have the flag, as ranges of (first release, last minor version).
    releases: Vec<(EtcdRelease, u32)>,
}

/// The type of a flag's value, as enforced by Go's flag parser and etcd's validation.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// No value: etcd prints something and exits.
    Action,
    Bool,
    /// A byte count. A negative value means no limit.
    Bytes,
    Duration,
    /// Feature gates, each with true or false.
    Gates(Vec<&'static str>),
    Int,
    /// Comma-separated values, which are a list in a YAML file.
    List,
    /// Listen URLs, which must not contain hostnames.
    Listen,
    /// File paths or stream names.
    Logs,
    OneOf(Vec<&'static str>),
    Path,
    /// A number of hours or revisions, or a duration.
    Retention,
    Text,
    Uint,
    Urls,
}

/// Looks up a flag in `release`, or its newest definition if the release is unknown.
pub(super) fn flag(release: Option<EtcdRelease>, name: &str) -> Option<&'static Flag> {
    let mut flags = history(name);
    match release {
        Some(release) => flags.find(|flag| flag.exists_in(release)),
        None => flags.last(),
    }
}

/// Returns every definition of a flag across releases, oldest first.
pub(super) fn history(name: &str) -> impl Iterator<Item = &'static Flag> {
    TABLE.iter().filter(move |flag| flag.name == name)
}

/// Returns the names of all flags that a release supports.
pub(super) fn names(release: Option<EtcdRelease>) -> impl Iterator<Item = &'static str> {
    let exists = move |flag: &&Flag| release.is_none_or(|release| flag.exists_in(release));
    TABLE.iter().filter(exists).map(|flag| flag.name)
}

/// Returns `release` if the table covers its minor version.
pub(super) fn known(release: EtcdRelease) -> Option<EtcdRelease> {
    (release.major == 3 && (4..=7).contains(&release.minor)).then_some(release)
}

/// Returns a flag's value type, or `None` if no etcd release has the flag.
pub(super) fn kind(name: &str) -> Option<&'static Kind> {
    flag(None, name).map(|flag| &flag.kind)
}

/// Returns the flags of all etcd releases.
pub(super) fn flag_names() -> impl Iterator<Item = &'static str> {
    names(None)
}

impl Flag {
    /// Returns the first release that supports the flag.
    pub fn since(&self) -> EtcdRelease {
        self.releases.first().map_or(EtcdRelease::v3(0, 0), |(first, _)| *first)
    }

    fn exists_in(&self, release: EtcdRelease) -> bool {
        self.releases.iter().any(|(first, last)| release >= *first && release.minor <= *last)
    }

    fn parse(line: &'static str) -> Option<Self> {
        let mut words = line.split(' ');
        Some(Self {
            name: words.next()?,
            releases: words.next()?.split(',').map(releases).collect::<Option<_>>()?,
            kind: Kind::parse(words.next()?)?,
            successor: words.next(),
        })
    }
}

/// Parses a release range, such as `5`, `4.10+` or `4-6`.
fn releases(text: &str) -> Option<(EtcdRelease, u32)> {
    let (first, last) = match text.split_once('-') {
        Some((first, last)) => (first, Some(last.parse().ok()?)),
        None => (text.trim_end_matches('+'), text.ends_with('+').then_some(u32::MAX)),
    };
    let (minor, patch) = first.split_once('.').unwrap_or((first, "0"));
    let minor = minor.parse().ok()?;
    Some((EtcdRelease::v3(minor, patch.parse().ok()?), last.unwrap_or(minor)))
}

impl Kind {
    fn parse(word: &'static str) -> Option<Self> {
        let words = |list: &'static str| list.split('|').collect();
        Some(match word {
            "action" => Self::Action,
            "bool" => Self::Bool,
            "bytes" => Self::Bytes,
            "duration" => Self::Duration,
            "int" => Self::Int,
            "list" => Self::List,
            "listen" => Self::Listen,
            "logs" => Self::Logs,
            "path" => Self::Path,
            "retention" => Self::Retention,
            "text" => Self::Text,
            "uint" => Self::Uint,
            "urls" => Self::Urls,
            _ => match word.strip_prefix("gates:") {
                Some(gates) => Self::Gates(words(gates)),
                None => Self::OneOf(words(word)),
            },
        })
    }
}

fn lines() -> impl Iterator<Item = &'static str> {
    include_str!("lint/flags.txt").lines().filter(|line| !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_line() {
        assert_eq!(TABLE.len(), lines().count());
        assert!(TABLE.is_sorted_by_key(|flag| flag.name));
        let alone = TABLE.iter().filter(|flag| matches!(&flag.kind, Kind::OneOf(w) if w.len() < 2));
        let alone: Vec<_> = alone.map(|flag| flag.name).collect();
        assert_eq!(
            alone,
            ["discovery-fallback", "logger"],
            "any other single-value enum is a misspelled kind"
        );
    }

    #[test]
    fn flags_exist_only_within_their_release_ranges() {
        for (name, patches) in [
            (
                "max-concurrent-streams",
                [(4, 19, false), (4, 20, true), (5, 4, false), (6, 0, true)],
            ),
            ("debug", [(4, 0, true), (4, 30, true), (5, 0, false), (7, 0, false)]),
            (
                "experimental-enable-v2v3",
                [(4, 0, true), (5, 36, true), (6, 0, false), (7, 0, false)],
            ),
            ("max-learners", [(4, 0, false), (5, 36, false), (6, 0, true), (7, 4, true)]),
        ] {
            for (minor, patch, exists) in patches {
                let release = EtcdRelease::v3(minor, patch);
                assert_eq!(flag(Some(release), name).is_some(), exists, "{name} in {release}");
            }
        }
    }
}
