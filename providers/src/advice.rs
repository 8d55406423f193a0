//! Every remediation that a message suggests for an etcd member or its data. Operators follow these
//! during incidents, so `tests/hosts/advice.rs` tests each one on real hosts.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Argument, Help, Quorate, help};

/// The page for clusters without a state, on which only `status HOST` and `snapshot save` work.
pub const REPAIR_GUIDE: &str = "docs/adopt.md#repair-a-cluster-before-you-adopt-it";

/// The edit that converts kubeadm's stacked members.
pub const CONVERT: &str = "Convert the members to systemd: remove `stacked = true` from the etcd \
                           module, and apply. See docs/adopt-kubernetes.md.";

/// The advice to upgrade a cluster without a state.
pub fn upgrade_by_hand() -> Help {
    help!(
        "Upgrade the members one at a time, and skip no minor version. After `{}`, Quorate can do \
         that.",
        Quorate::Adopt.with("HOST")
    )
}

/// A remediation, in complete sentences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advice {
    /// The member with this ID was added but never started.
    NeverStarted(String),
    /// A member was added but never started, and the others have no quorum without it.
    NeverStartedWithoutQuorum,
    /// The learner with this ID has started, but is not in the configuration.
    UnknownLearner(String),
    /// A member's data is unreadable, or records a newer cluster version than its etcd has.
    DamagedData,
    /// etcd's startup check has stopped a member. Has its hash, revision and compact revision.
    DataDiffers(Option<(u32, u64, i64)>),
    /// The database has reached its quota.
    FullDatabase,
    /// A member's data differs from that of the other members.
    InconsistentData,
    /// There is no quorum; these members are down.
    NoQuorum(Vec<String>),
    /// The addresses of all hosts have changed, but the members still use the old ones.
    AddressesChanged,
    /// The host of the member with this ID may be permanently lost.
    PossiblyLost(String),
    /// The member list has a different peer URL for this ID than the member is configured with.
    PeerUrlMismatch(String, String),
    /// A member has a name that the modules do not accept.
    UnsupportedName,
}

impl Advice {
    /// Returns the remediation for an operator who has no configuration and no state.
    pub fn without_state(&self) -> Help {
        let by_hand = format!("as {REPAIR_GUIDE} describes");
        match self {
            Advice::NeverStarted(id) => {
                help!("To remove it, run `etcdctl member remove {id}`, {by_hand}.")
            }
            Advice::NeverStartedWithoutQuorum => help!(
                "It cannot be removed without quorum. Start it with the settings that `etcdctl \
                 member add` printed, or recover from the loss of quorum {by_hand}."
            ),
            Advice::DamagedData => help!(
                "Its data is damaged, or too new for its etcd. While the other members are \
                 healthy, remove it {by_hand}."
            ),
            // Only this member's host has its hash, so `status -hashkv HOST` could not break a tie.
            Advice::DataDiffers(Some((hash, revision, _))) => help!(
                "Its data differs from a peer's, and either may be wrong. Its hash is {hash}. Run \
                 `etcdctl endpoint hashkv --rev={revision}` on each other member, and remove the \
                 one that differs from a majority, {by_hand}."
            ),
            Advice::DataDiffers(None) => help!(
                "Its data differs from a peer's, and either may be wrong. If `{}` on another \
                 member's host finds that all others agree, remove this member {by_hand}.",
                Quorate::Status.with("-hashkv").with(Argument::Host("HOST".into()))
            ),
            Advice::FullDatabase => help!(
                "Adopt the cluster with `{}`, which the alarm does not prevent. Quorate can then \
                 compact and defragment it.",
                Quorate::Adopt.with("HOST")
            ),
            Advice::InconsistentData => help!(
                "Run `{}` to find the member whose data differs, and remove it {by_hand}. Then run \
                 `etcdctl alarm disarm`.",
                Quorate::Status.with("-hashkv").with(Argument::Host("HOST".into()))
            ),
            // Only `adopt` gives these, so they assume no state.
            Advice::PossiblyLost(_) | Advice::PeerUrlMismatch(..) | Advice::UnsupportedName => {
                self.help()
            }
            // Only a plan gives these, and it has a state.
            Advice::UnknownLearner(_) | Advice::NoQuorum(_) | Advice::AddressesChanged => {
                self.help()
            }
        }
    }

    /// Returns the remediation for an operator who has the state.
    pub fn help(&self) -> Help {
        match self {
            Advice::NeverStarted(id) => {
                help!(
                    "To remove it, run `{}`.",
                    Quorate::Etcdctl.with_all(["member", "remove"]).with(id.to_string())
                )
            }
            Advice::NeverStartedWithoutQuorum => help!(
                "It cannot be removed without quorum. Start it, or any other member that is down. \
                 If you cannot, run `{}` to recover etcd from the members that have the data.",
                Quorate::Restore
            ),
            Advice::UnknownLearner(id) => help!(
                "Find out who uses this learner. Then promote it with `{}`, or remove it with \
                 `{}`.",
                Quorate::Etcdctl.with_all(["member", "promote"]).with(id.to_string()),
                Quorate::Etcdctl.with_all(["member", "remove"]).with(id.to_string())
            ),
            Advice::DamagedData => help!(
                "Its data is damaged, or too new for its etcd. While the other members are \
                 healthy, rebuild it from their data"
            ),
            Advice::DataDiffers(_) => help!(
                "Its data differs from a peer's, and either may be wrong. Rebuild the member that \
                 `{}` names, or this one if all others agree. If a majority exits in this way, \
                 stop the members that run instead, and rebuild those.",
                Quorate::Status.with("-hashkv")
            ),
            Advice::FullDatabase => help!(
                "Run `{}`, which compacts the history of all keys, defragments one member at a \
                 time, and disarms the alarm. To see what fills the database, run `{}` first.",
                Quorate::Defrag,
                Quorate::SnapshotShow
            ),
            Advice::InconsistentData => help!(
                "Run `{}` to find the member whose data differs, and rebuild it. Then run `{}`.",
                Quorate::Status.with("-hashkv"),
                Quorate::Etcdctl.with_all(["alarm", "disarm"])
            ),
            Advice::NoQuorum(down) if down.is_empty() => help!(
                "All members respond, but there is no leader. Check that they can reach each other \
                 on the peer port. Only if that cannot be repaired, run `{}`.",
                Quorate::Restore
            ),
            Advice::NoQuorum(down) => help!(
                "Start one of the members that are down: {}. `{}` without changes to the members \
                 does that. Members cannot be added or removed without quorum. Do not delete any \
                 member's data. If a configured member has never run, create it first, by passing \
                 its address to `-target`. If a majority has permanently lost its hosts or its \
                 data, run `{}` to recover the cluster from the remaining members.",
                down.join(", "),
                Quorate::Apply,
                Quorate::Restore
            ),
            Advice::PossiblyLost(id) => help!(
                "If the member is permanently lost and a majority of the other members is healthy, \
                 run `etcdctl member remove {id}` and try again. Otherwise, start it. For \
                 etcdctl's TLS flags, and for a lost majority, see {REPAIR_GUIDE}."
            ),
            Advice::PeerUrlMismatch(id, url) => help!(
                "Update the member list with `etcdctl member update {id} --peer-urls={url}` and \
                 try again. This restarts no member."
            ),
            Advice::UnsupportedName => help!(
                "Rename it with --name in its manifest or ETCD_NAME in its settings, and restart \
                 it while the other members are healthy. It keeps its member ID and its data."
            ),
            Advice::AddressesChanged => help!(
                "Restore the old addresses in the configuration, and add them to the hosts \
                 alongside the new ones, for example with `ip address add 10.0.0.6/24 dev eth0`. \
                 Once the members respond, change all but one address in the configuration, and \
                 apply. Point all clients outside this configuration to the new URLs, change the \
                 last address, and apply. Then remove the old addresses from the hosts."
            ),
        }
    }
}

/// Ends a sentence that advises rebuilding a member: with the command, if it is in the state.
pub fn rebuild_command(member: Option<&InstanceAddr>) -> Help {
    let Some(addr) = member else { return ".".into() };
    help!(":\n  {}", Quorate::Apply.with(Argument::Replace(addr.to_string())))
}
