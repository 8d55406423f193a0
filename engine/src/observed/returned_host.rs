//! Decides whether the machine at a lost host's address is the one that was lost.
//!
//! The member is identified by the IDs in its WAL, because a removed member exits at once and
//! cannot be queried. Other files are deleted only if the machine ID matches too. They are not read
//! first: the record has no secrets, so it cannot tell which contents must not be shown.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::addr::InstanceAddr;
use crate::provider::Remains;
use crate::value::Text;

/// What a machine at the address of a lost host reports.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReturnedHost {
    /// Its machine ID, if it has one.
    pub machine_id: Option<Text>,
    /// What is left of each former member.
    pub members: BTreeMap<InstanceAddr, Remains>,
}

/// What a plan may do on a host that has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// A former member serves a second cluster, which only `quorate restore` may stop.
    Serving,
    /// A former member may be there. The host is left alone, and stays in the state.
    Unidentified,
    /// The host has a new installation or another cluster. It is forgotten, and not changed.
    Unrelated,
    /// The host has our member, but no machine ID proves that the rest is ours. The member may be
    /// retired and a new one may take its place, but nothing else is deleted.
    SameMember,
    /// It is the machine that was lost, so everything in its record may be removed.
    SameMachine,
}

impl Verdict {
    /// Returns true if former members may be retired, and new objects may overwrite the old ones.
    pub fn allows_reuse(self) -> bool {
        matches!(self, Verdict::SameMember | Verdict::SameMachine)
    }
}

impl ReturnedHost {
    /// Compares the host with the machine ID that was `recorded` for it.
    pub(crate) fn verdict(&self, recorded: Option<&Text>) -> Verdict {
        let has = |remains| self.members.values().any(|found| *found == remains);
        // Clients may be writing to it, whatever the machine ID says.
        if has(Remains::Serving) {
            return Verdict::Serving;
        }
        if has(Remains::Unknown) {
            return Verdict::Unidentified;
        }
        // The same machine may have been given to another cluster, whose files have our paths.
        if has(Remains::Foreign) {
            return if has(Remains::Idle) { Verdict::Unidentified } else { Verdict::Unrelated };
        }
        let is_same_machine = match (recorded, &self.machine_id) {
            (Some(recorded), Some(found)) => Some(recorded == found),
            _ => None,
        };
        match is_same_machine {
            Some(true) => Verdict::SameMachine,
            // A regenerated machine ID does not make the member harmless.
            _ if has(Remains::Idle) => Verdict::SameMember,
            // The member is still in the state, or an interrupted apply has retired it.
            None if self.members.is_empty() => Verdict::SameMember,
            Some(false) | None => Verdict::Unrelated,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Remains::{Foreign, Idle, Nothing, Serving, Unknown};
    use super::Verdict::{SameMachine, SameMember, Unidentified, Unrelated};
    use super::*;

    fn verdict(members: &[Remains], recorded: Option<&str>, found: Option<&str>) -> Verdict {
        let addr = |index| format!("etcd_service.member[{index}]").parse().unwrap();
        let members = members.iter().enumerate().map(|(index, remains)| (addr(index), *remains));
        let host = ReturnedHost { machine_id: found.map(Text::from), members: members.collect() };
        host.verdict(recorded.map(Text::from).as_ref())
    }

    #[test]
    fn only_the_same_machine_without_a_foreign_or_serving_member_is_cleaned_up() {
        // The columns are: the same machine ID, another one, and a missing one.
        let table: [(&[Remains], [Verdict; 3]); 9] = [
            (&[], [SameMachine, Unrelated, SameMember]),
            (&[Nothing], [SameMachine, Unrelated, Unrelated]),
            (&[Idle], [SameMachine, SameMember, SameMember]),
            (&[Foreign], [Unrelated; 3]),
            (&[Unknown], [Unidentified; 3]),
            (&[Serving], [Verdict::Serving; 3]),
            (&[Idle, Foreign], [Unidentified; 3]),
            (&[Idle, Unknown], [Unidentified; 3]),
            (&[Idle, Serving], [Verdict::Serving; 3]),
        ];
        for (members, [same, other, missing]) in table {
            assert_eq!(verdict(members, Some("a"), Some("a")), same, "{members:?}");
            assert_eq!(verdict(members, Some("a"), Some("b")), other, "{members:?}");
            for (recorded, found) in [(None, Some("a")), (Some("a"), None), (None, None)] {
                assert_eq!(verdict(members, recorded, found), missing, "{members:?}");
            }
        }
    }
}
