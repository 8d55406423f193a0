//! The plan file format: a header line with the format version and a digest, then the document.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::digest::sha256_hex;

/// The kind of a plan file, which is the first word of its first line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A plan with its inputs.
    Applicable,
    /// An offline plan, without inputs.
    Offline,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Kind::Applicable => "quorate-plan",
            Kind::Offline => "quorate-offline-plan",
        }
    }
}

/// The plan file format version that this release writes and reads.
pub(super) const VERSION: u64 = 6;

/// Why a plan file cannot be used. Each message completes a sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanFileError {
    /// The file is not a plan file.
    #[error("it is not a saved plan")]
    NotAPlan,
    /// The file has an offline plan, which can only be shown.
    #[error("it was made with -offline, from assumptions about the hosts, and can only be shown")]
    Offline,
    /// The file uses a different format version.
    #[error(
        "it has format version {0}, but this version of Quorate reads version {VERSION}. Apply it \
         with the version that created it, or plan again"
    )]
    Version(u64),
    /// The file is truncated.
    #[error("it is truncated: found {found} of {expected} bytes")]
    Truncated {
        /// The actual size in bytes.
        found: usize,
        /// The expected size in bytes.
        expected: usize,
    },
    /// The file was modified after it was written.
    #[error("it was altered after it was written: its digest does not match")]
    Altered,
    /// The file is complete but cannot be parsed.
    #[error("its {0} cannot be read")]
    Malformed(&'static str),
}

pub(super) fn wrap(kind: Kind, document: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut bytes = serde_json::to_vec(document)?;
    let header = format!("{} {VERSION} {} {}\n", kind.word(), bytes.len(), sha256_hex(&bytes));
    bytes.splice(..0, header.into_bytes());
    bytes.push(b'\n');
    Ok(bytes)
}

/// Returns the kind of a plan file, or `None` for any other file.
pub(super) fn kind(bytes: &[u8]) -> Option<Kind> {
    let word = bytes.split(|byte| *byte == b' ').next()?;
    [Kind::Applicable, Kind::Offline].into_iter().find(|kind| kind.word().as_bytes() == word)
}

/// Parses the document of a plan file of either kind.
pub(super) fn unwrap<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, PlanFileError> {
    let end = bytes.iter().take(200).position(|byte| *byte == b'\n');
    let line = std::str::from_utf8(&bytes[..end.unwrap_or(bytes.len().min(200))]);
    let mut words = line.unwrap_or_default().split(' ').skip(1);
    if kind(bytes).is_none() {
        return Err(PlanFileError::NotAPlan);
    }
    let version = words.next().and_then(|word| word.parse().ok()).ok_or(PlanFileError::NotAPlan)?;
    if version != VERSION {
        return Err(PlanFileError::Version(version));
    }
    let expected: usize =
        words.next().and_then(|word| word.parse().ok()).ok_or(PlanFileError::Altered)?;
    let Some(end) = end else { return Err(PlanFileError::Truncated { found: 0, expected }) };
    let body = &bytes[end + 1..];
    if body.len() < expected {
        return Err(PlanFileError::Truncated { found: body.len(), expected });
    }
    let (body, rest) = body.split_at(expected);
    if rest != b"\n" || words.next() != Some(&sha256_hex(body)) {
        return Err(PlanFileError::Altered);
    }
    serde_json::from_slice(body).map_err(|_| PlanFileError::Malformed("document"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    #[test]
    fn rejects_every_truncation_and_altered_byte() {
        let whole = wrap(Kind::Applicable, &json!({ "a": [1, "two"], "b": null })).unwrap();
        assert_eq!(unwrap(&whole), Ok(json!({ "a": [1, "two"], "b": null })));
        for end in 0..whole.len() {
            assert!(unwrap::<Json>(&whole[..end]).is_err(), "cut at {end}");
        }
        for at in 0..whole.len() {
            let mut altered = whole.clone();
            altered[at] ^= 1;
            assert!(unwrap::<Json>(&altered).is_err(), "altered at {at}");
        }
        let longer = [&whole[..], b"x"].concat();
        assert_eq!(unwrap::<Json>(&longer), Err(PlanFileError::Altered));
    }

    #[test]
    fn reports_the_specific_error() {
        let whole = String::from_utf8(wrap(Kind::Applicable, &json!({ "a": 1 })).unwrap()).unwrap();
        let newer = whole.replacen(&format!(" {VERSION} "), " 7 ", 1);
        assert_eq!(unwrap::<Json>(newer.as_bytes()), Err(PlanFileError::Version(7)));
        assert_eq!(unwrap::<Json>(b"resource \"a\" \"b\" {}\n"), Err(PlanFileError::NotAPlan));
        assert_eq!(unwrap::<Json>(b""), Err(PlanFileError::NotAPlan));
        let cut = &whole.as_bytes()[..whole.len() - 3];
        assert_eq!(unwrap::<Json>(cut), Err(PlanFileError::Truncated { found: 5, expected: 7 }));
        let altered = whole.replace("{\"a\":1}", "{\"a\":2}");
        assert_eq!(unwrap::<Json>(altered.as_bytes()), Err(PlanFileError::Altered));
    }
}
