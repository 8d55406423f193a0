//! Dates an object in a bucket by the state's record, which no writer of the bucket can backdate.

use quorate_engine::state::KnownBackup;

/// Since when an object's content is known to exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dating {
    /// `snapshot verify` has restored this content, first at this Unix time.
    KnownSince(i64),
    /// At this Unix time, `snapshot verify` has restored other content under the object's name.
    ReplacedAfter(i64),
    /// The object may have been written just now.
    Unknown,
}

impl Dating {
    /// Dates an object by the SHA-256 of its snapshot. `known` is the record of its name.
    pub fn by_content(known: Option<&KnownBackup>, sha256: &str) -> Dating {
        known.map_or(Dating::Unknown, |known| Dating::of(known, known.sha256 == sha256))
    }

    /// Dates an object by the digest of its start, which has age's header. Other content behind the
    /// same header does not decrypt, unless its author also wrote the object that was recorded.
    /// [`Dating::by_content`] detects that too.
    pub fn by_head(known: &KnownBackup, head_sha256: &str) -> Dating {
        Dating::of(known, known.head_sha256 == head_sha256)
    }

    fn of(known: &KnownBackup, is_same: bool) -> Dating {
        if is_same { Dating::KnownSince(known.since) } else { Dating::ReplacedAfter(known.since) }
    }
}
