//! Who can decrypt the secrets in a state, according to its history.
//!
//! A ciphertext does not name its recipients, so each run that may encrypt records them. One list
//! for the whole state would be wrong after an interrupted run, which leaves secrets for both.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::State;

/// A set of age public keys. It is empty if the `seal` block lists none.
pub type Recipients = BTreeSet<String>;

/// The difference between the recipients of a state and those in the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecipientChange {
    /// The configured recipients that cannot decrypt every secret yet.
    pub added: Recipients,
    /// The recipients that are no longer configured, but can still decrypt a secret.
    pub removed: Recipients,
}

impl State {
    /// Returns the recipients of each run since all secrets were last re-encrypted, oldest first.
    pub fn used_recipients(&self) -> impl Iterator<Item = &Recipients> {
        let last_reseal = self.history.iter().rposition(|run| run.has_resealed);
        self.history.iter().skip(last_reseal.unwrap_or(0)).flat_map(|run| &run.recipients)
    }

    /// Returns the public keys that the state was last known to be encrypted for while the `seal`
    /// block listed none.
    pub fn default_recipients(&self) -> Option<&Recipients> {
        let last_reseal = self.history.iter().rposition(|run| run.has_resealed);
        let runs = self.history.iter().skip(last_reseal.unwrap_or(0));
        runs.map(|run| &run.default_recipients).rfind(|keys| !keys.is_empty())
    }

    /// Returns everyone who has ever been a recipient.
    pub fn all_recipients(&self) -> Recipients {
        self.history.iter().flat_map(|run| &run.recipients).flatten().cloned().collect()
    }

    /// Returns true before the first apply.
    pub fn is_unused(&self) -> bool {
        self.objects.is_empty() && self.used_recipients().next().is_none()
    }

    /// Returns what re-encrypting the state for `configured` would change, if anything.
    pub fn recipient_change(&self, configured: &Recipients) -> Option<RecipientChange> {
        let mut change = RecipientChange::default();
        for used in self.used_recipients() {
            change.added.extend(configured.difference(used).cloned());
            change.removed.extend(used.difference(configured).cloned());
        }
        if change == RecipientChange::default() { None } else { Some(change) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::RunRecord;

    fn set(names: &str) -> Recipients {
        names.chars().map(String::from).collect()
    }

    /// Each word is a run, with a letter for each recipient. `!` marks a reseal.
    fn state(runs: &str) -> State {
        let run = |word: &str| RunRecord {
            recipients: Some(set(word.trim_end_matches('!'))),
            has_resealed: word.ends_with('!'),
            ..RunRecord::default()
        };
        State { history: runs.split_whitespace().map(run).collect(), ..State::default() }
    }

    #[test]
    fn change_covers_every_run_since_the_last_reseal() {
        for (runs, configured, expected) in [
            ("", "ab", None),
            ("ab ab", "ab", None),
            ("ab", "ac", Some(("c", "b"))),
            // An interrupted apply has encrypted some secrets for the new recipients.
            ("ab ac", "ac", Some(("c", "b"))),
            ("ab ac", "ab", Some(("b", "c"))),
            ("ab ac! ac", "ac", None),
        ] {
            let expected = expected.map(|(added, removed)| RecipientChange {
                added: set(added),
                removed: set(removed),
            });
            assert_eq!(state(runs).recipient_change(&set(configured)), expected, "{runs}");
        }
    }
}
