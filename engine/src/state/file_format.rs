//! Reads and writes the state file format, which is versioned JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

use super::{QuorateVersion, State, StoreError, Stored};
use crate::addr::InstanceAddr;

/// The version of the format of state files and journals.
pub(super) const VERSION: u64 = 4;

#[derive(Serialize)]
struct File<'s> {
    version: u64,
    #[serde(flatten)]
    state: &'s State,
}

/// Serializes a state.
///
/// # Errors
/// Fails if the state cannot be written as JSON.
pub fn render(state: &State) -> std::io::Result<Vec<u8>> {
    let file = File { version: VERSION, state };
    let mut text = serde_json::to_vec_pretty(&file)?;
    text.push(b'\n');
    Ok(text)
}

/// Parses a state. `location` is used in error messages.
///
/// # Errors
/// Fails if the input is empty or is not a state of this format version.
pub fn parse(text: &[u8], location: &str) -> Result<State, StoreError> {
    #[derive(Deserialize)]
    struct Head {
        version: Option<u64>,
        #[serde(default)]
        quorate_version: QuorateVersion,
    }
    let corrupt = |reason| StoreError::Corrupt { path: location.into(), reason, backup: None };
    let malformed = |error: serde_json::Error| corrupt(error.to_string());
    // A signature covers the stored bytes, and is verified before this.
    let text = crate::text::decode(text).map_err(|error| corrupt(error.to_string()))?;
    if text.trim_ascii().is_empty() {
        return Err(corrupt("the file is empty".to_owned()));
    }
    let head: Head = serde_json::from_str(&text).map_err(malformed)?;
    match head.version {
        Some(VERSION) => serde_json::from_str(&text).or_else(|error| {
            // What a newer Quorate wrote is not corrupt, and must not be replaced by a backup.
            head.quorate_version.check_not_newer(location)?;
            Err(malformed(error))
        }),
        Some(version) if version > VERSION => {
            Err(StoreError::Newer { path: location.into(), version })
        }
        Some(version) => Err(corrupt(format!("format version {version} was never released"))),
        None => Err(corrupt("it has no version".to_owned())),
    }
}

/// Reads the objects of a state. The instances of a block have the same dependencies, so they share
/// one copy to save memory.
pub(super) fn objects<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<InstanceAddr, Stored>, D::Error> {
    let mut objects = BTreeMap::<InstanceAddr, Stored>::deserialize(deserializer)?;
    let mut previous = Arc::default();
    for stored in objects.values_mut() {
        if stored.depends_on == previous {
            stored.depends_on = Arc::clone(&previous);
        } else {
            previous = Arc::clone(&stored.depends_on);
        }
    }
    Ok(objects)
}

#[cfg(test)]
mod tests {
    use super::super::Status;
    use super::*;

    fn example() -> Vec<u8> {
        let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../state-examples");
        std::fs::read(dir.join(format!("v{VERSION}.json"))).unwrap()
    }

    #[test]
    fn example_round_trips() {
        let state = parse(&example(), "s").unwrap();
        assert_eq!((state.serial, state.objects.len(), state.outputs.len()), (7, 3, 2));
        assert_eq!(state.objects.keys().filter(|addr| addr.deposed.is_some()).count(), 1);
        assert!(state.runs.open.is_some());
        let in_flight = state.objects.values().filter(|o| o.status == Status::Updating);
        assert_eq!(in_flight.flat_map(|object| object.depends_on.iter()).count(), 1);
        assert_eq!(parse(&render(&state).unwrap(), "s").unwrap(), state);
    }

    #[test]
    fn example_matches_rendered_output() {
        let text = example();
        let written = render(&parse(&text, "s").unwrap()).unwrap();
        let json = |text: &[u8]| serde_json::from_slice::<serde_json::Value>(text).unwrap();
        assert_eq!(json(&written), json(&text));
    }

    #[test]
    fn invalid_state_is_rejected_with_reason() {
        for (text, reason) in [
            (" \n", "the file is empty"),
            ("{", "EOF while parsing"),
            ("{}", "it has no version"),
            (r#"{"version": 3}"#, "format version 3 was never released"),
            (r#"{"version": 9}"#, "s has format version 9, but this release supports version 4"),
            (r#"{"version": 4}"#, "missing field"),
            (r#"{"version": 4, "quorate_version": "99.0.0"}"#, "was written by Quorate 99.0.0"),
        ] {
            let error = parse(text.as_bytes(), "s").unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
