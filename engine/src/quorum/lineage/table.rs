//! The table that decides what may happen to a member's data.
//!
//! The same table appears in `docs/reference/members.md`. A test checks that the two match.

use self::Consent::Given;
use self::DataAction::{ChangeMembership, Restart, Restore, SetAside, Start};
use self::Standing::{Current, Empty, Foreign, Superseded, Unknown};

/// How data, or the cluster that serves it, relates to the state's record of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has the ID that the state records as current.
    Current,
    /// It has an ID from before a restore.
    Superseded,
    /// It has an ID that the state does not know. It may be newer than the state.
    Foreign,
    /// There is no data. For the cluster that serves: no member responds.
    Empty,
    /// Its ID cannot be read, or there is nothing to compare the ID with.
    Unknown,
}

/// Something that a command does with a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataAction {
    /// Starts a stopped member on its data.
    Start,
    /// Restarts a running member.
    Restart,
    /// Adds the member to the cluster that serves, or removes it from that cluster.
    ChangeMembership,
    /// Stops using the member's data, to rebuild or remove the member.
    SetAside,
    /// Puts restored data in the place of the member's data.
    Restore,
}

/// Whether the operator has explicitly given up a member's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// `-replace` names the member, or the operator approves a restore that lists it.
    Given,
    /// The action only follows from the configuration.
    Missing,
}

/// Why an action is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    /// The cluster that serves is not in the state.
    ForeignClusterServes,
    /// The cluster that serves is one that a restore has replaced.
    SupersededClusterServes,
    /// The data may have writes that the current cluster lacks.
    MayHaveOtherWrites,
    /// The data is not known to be current, and no current member responds.
    MayBeOutdated,
}

/// A rule of the table. An empty column matches any value.
struct Rule {
    actions: &'static [DataAction],
    data: &'static [Standing],
    serving: &'static [Standing],
    needs_consent: bool,
    verdict: Result<(), Denial>,
}

/// The rule that the others are variations of.
const PERMIT: Rule =
    Rule { actions: &[], data: &[], serving: &[], needs_consent: false, verdict: Ok(()) };

/// The rules. The first match wins. Without a match, the verdict is [`Denial::MayBeOutdated`].
const RULES: [Rule; 11] = [
    // A restart does not change which data serves. Certificates must be renewed in any cluster.
    Rule { actions: &[Restart], ..PERMIT },
    // A restore stops every member first, so it does not depend on the cluster that serves.
    Rule { actions: &[Restore], data: &[Current, Superseded, Empty], ..PERMIT },
    Rule { actions: &[Restore], needs_consent: true, ..PERMIT },
    // A host that is not a member may have the only copy of an unrelated cluster.
    Rule { actions: &[Restore], verdict: Err(Denial::MayHaveOtherWrites), ..PERMIT },
    // Either the state is outdated, or someone has bootstrapped a member by hand. Starting the
    // recorded cluster could cause a split brain, and joining the other one could lose its data.
    // Consent does not help, because only an import or a restore may change the record.
    Rule { serving: &[Foreign], verdict: Err(Denial::ForeignClusterServes), ..PERMIT },
    // The restored cluster must be able to start, even if the one that it replaced has returned.
    Rule { actions: &[Start], data: &[Current, Empty], ..PERMIT },
    // The restored data would be given up for the data that the restore replaced.
    Rule {
        actions: &[ChangeMembership, SetAside],
        serving: &[Superseded],
        verdict: Err(Denial::SupersededClusterServes),
        ..PERMIT
    },
    // Whether another copy of current data remains is checked with the quorum.
    Rule { actions: &[SetAside], data: &[Current, Empty], ..PERMIT },
    Rule { actions: &[ChangeMembership], ..PERMIT },
    // The operator gave this data up by approving the restore.
    Rule { actions: &[SetAside], data: &[Superseded], serving: &[Current], ..PERMIT },
    // Such data may come from a restore that this copy of the state does not know.
    Rule {
        actions: &[SetAside],
        data: &[Foreign, Unknown],
        serving: &[Current],
        needs_consent: true,
        ..PERMIT
    },
];

/// Decides whether an action may be taken on a member whose data has the standing `data`, while the
/// members that respond have the standing `serving`.
///
/// The answer covers only the identity of the data. Quorum is checked separately.
///
/// # Errors
/// Returns why the action is refused.
pub fn permit(
    data: Standing,
    serving: Standing,
    action: DataAction,
    consent: Consent,
) -> Result<(), Denial> {
    if let Some(rule) = RULES.iter().find(|rule| rule.applies(data, serving, action, consent)) {
        return rule.verdict;
    }
    // What remains would start or give up data that is not current.
    match serving {
        Current => Err(Denial::MayHaveOtherWrites),
        Superseded | Foreign | Empty | Unknown => Err(Denial::MayBeOutdated),
    }
}

impl Rule {
    fn applies(
        &self,
        data: Standing,
        serving: Standing,
        action: DataAction,
        consent: Consent,
    ) -> bool {
        if self.needs_consent && consent != Given {
            return false;
        }
        fits(self.actions, &action) && fits(self.data, &data) && fits(self.serving, &serving)
    }
}

fn fits<T: PartialEq>(column: &[T], value: &T) -> bool {
    column.is_empty() || column.contains(value)
}

#[cfg(test)]
mod tests {
    use super::Consent::Missing;
    use super::*;

    const STANDINGS: [Standing; 5] = [Current, Superseded, Foreign, Empty, Unknown];
    const ACTIONS: [DataAction; 5] = [Start, Restart, ChangeMembership, SetAside, Restore];

    fn combinations() -> Vec<(Standing, Standing, DataAction, Consent)> {
        let mut all = Vec::new();
        for data in STANDINGS {
            for serving in STANDINGS {
                for action in ACTIONS {
                    all.extend([Missing, Given].map(|consent| (data, serving, action, consent)));
                }
            }
        }
        all
    }

    /// Describes the verdicts without and with consent, as the documentation does.
    fn cell(data: Standing, serving: Standing, action: DataAction) -> &'static str {
        let without = permit(data, serving, action, Missing);
        match (without, permit(data, serving, action, Given)) {
            (Ok(()), Ok(())) => "yes",
            (Err(Denial::MayHaveOtherWrites), Ok(())) => "with consent",
            (_, with) if with != without => panic!("{action:?} of {data:?} beside {serving:?}"),
            (Err(Denial::ForeignClusterServes), _) => "no (1)",
            (Err(Denial::SupersededClusterServes), _) => "no (2)",
            (Err(Denial::MayHaveOtherWrites), _) => "no (3)",
            _ => "no (4)",
        }
    }

    /// The page has every verdict, so it is also the expected result of each combination. Rows of
    /// an action that do not depend on the member's data are merged.
    #[test]
    fn documented_table_has_every_combination() {
        let mut table = String::new();
        for action in ACTIONS {
            let name = match action {
                Start => "Start a stopped member",
                Restart => "Restart a running member",
                ChangeMembership => "Add or remove a member",
                SetAside => "Set its data aside",
                Restore => "Restore onto its host",
            };
            let cells = |data| STANDINGS.map(|serving| cell(data, serving, action)).join(" | ");
            if STANDINGS.iter().all(|data| cells(*data) == cells(Current)) {
                table += &format!("| {name} | any | {} |\n", cells(Current));
                continue;
            }
            for data in STANDINGS {
                let standing = format!("{data:?}").to_lowercase();
                table += &format!("| {name} | {standing} | {} |\n", cells(data));
            }
        }
        let page = include_str!("../../../../docs/reference/members.md");
        assert!(page.contains(&table), "docs/reference/members.md should have:\n{table}");
    }

    #[test]
    fn every_rule_decides_some_combination() {
        let mut used = [false; RULES.len()];
        for (data, serving, action, consent) in combinations() {
            let first = RULES.iter().position(|rule| rule.applies(data, serving, action, consent));
            first.into_iter().for_each(|index| used[index] = true);
        }
        assert_eq!(used, [true; RULES.len()]);
    }

    #[test]
    fn only_current_or_empty_data_ever_starts() {
        for (data, serving, _, consent) in combinations() {
            if permit(data, serving, Start, consent).is_ok() {
                assert!(matches!(data, Current | Empty), "{data:?} beside {serving:?}");
            }
        }
    }

    #[test]
    fn data_that_the_state_cannot_account_for_is_never_given_up_without_consent() {
        for data in [Foreign, Unknown] {
            for serving in STANDINGS {
                assert!(permit(data, serving, SetAside, Missing).is_err());
                assert!(permit(data, serving, Restore, Missing).is_err());
            }
        }
    }

    #[test]
    fn no_consent_moves_a_member_into_a_cluster_that_is_not_current() {
        for (data, _, _, consent) in combinations() {
            for serving in [Superseded, Foreign] {
                assert!(permit(data, serving, ChangeMembership, consent).is_err());
                assert!(permit(data, serving, SetAside, consent).is_err());
            }
        }
    }
}
