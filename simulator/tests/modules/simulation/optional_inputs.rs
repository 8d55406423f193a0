//! The optional inputs of the etcd modules: scheduled snapshots, the firewall, the restriction of
//! the peer port, and revocations.

use std::collections::BTreeSet;

use super::Rng;

/// The name that members with `restrict_peers` require in the certificates of their peers.
pub(super) const PEER_NAME: &str = "peer.etcd.invalid";

const SNAPSHOT_JOBS: [SnapshotJob; 3] = [
    SnapshotJob::DAILY,
    SnapshotJob { schedule: "hourly", keep: 7 },
    SnapshotJob { schedule: "daily", keep: 30 },
];
const CLIENTS: [&[&str]; 3] = [&[], &["10.9.0.0/24"], &["10.9.0.0/24", "10.8.0.1"]];
const RESTRICTIONS: [Restriction; 3] =
    [Restriction::Off, Restriction::On, Restriction::ModuleDefault];

/// The value of `snapshots`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SnapshotJob {
    pub schedule: &'static str,
    pub keep: usize,
}

impl SnapshotJob {
    /// The job that `quorate init` configures.
    pub const DAILY: SnapshotJob = SnapshotJob { schedule: "daily", keep: 7 };
}

/// The value of `restrict_peers`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Restriction {
    #[default]
    Off,
    On,
    /// Not set, as after `quorate init`. It is on if `etcd-systemd` has created all trusted CAs.
    ModuleDefault,
}

/// The values of the optional inputs. By default, every feature is off.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct OptionalInputs {
    pub snapshots: Option<SnapshotJob>,
    pub clients: Option<&'static [&'static str]>,
    pub restrict_peers: Restriction,
    /// Whether `sans` has [`PEER_NAME`], as it must while the restriction is being turned off.
    pub has_peer_name_in_sans: bool,
    pub revoked_serials: BTreeSet<String>,
    pub revoke_on_removal: bool,
}

impl OptionalInputs {
    /// Returns random inputs for a new cluster.
    pub fn random(rng: &mut Rng) -> OptionalInputs {
        OptionalInputs {
            snapshots: (rng.below(3) == 0).then_some(SnapshotJob::DAILY),
            clients: (rng.below(3) == 0).then(|| rng.pick(&CLIENTS)),
            restrict_peers: rng.pick(&RESTRICTIONS),
            revoke_on_removal: rng.below(2) == 0,
            ..OptionalInputs::default()
        }
    }

    /// Renders the arguments of the module, except for `sans`.
    pub fn hcl(&self) -> String {
        let mut lines = Vec::new();
        if let Some(SnapshotJob { schedule, keep }) = self.snapshots {
            lines.push(format!("snapshots = {{ schedule = {schedule:?}, keep = {keep} }}"));
        }
        if let Some(clients) = self.clients {
            lines.push(format!("clients = {clients:?}"));
        }
        match self.restrict_peers {
            Restriction::Off => lines.push("restrict_peers = false".to_owned()),
            Restriction::On => lines.push("restrict_peers = true".to_owned()),
            Restriction::ModuleDefault => {}
        }
        if !self.revoked_serials.is_empty() {
            let serials: Vec<&String> = self.revoked_serials.iter().collect();
            lines.push(format!("revoked_serials = {serials:?}"));
        }
        if self.revoke_on_removal {
            lines.push("revoke_on_removal = true".to_owned());
        }
        lines.join("\n ")
    }

    /// Returns true if the members have a revocation list.
    pub fn has_revocation_list(&self) -> bool {
        self.revoke_on_removal || !self.revoked_serials.is_empty()
    }

    /// Sets, changes or unsets `snapshots`, and returns a description.
    pub fn edit_snapshots(&mut self, rng: &mut Rng) -> String {
        self.snapshots = next_value(self.snapshots, &SNAPSHOT_JOBS, rng);
        format!("snapshots = {:?}", self.snapshots)
    }

    /// Sets, changes or unsets `clients`, and returns a description.
    pub fn edit_clients(&mut self, rng: &mut Rng) -> String {
        self.clients = next_value(self.clients, &CLIENTS, rng);
        format!("clients = {:?}", self.clients)
    }

    /// Changes `restrict_peers`, and returns a description.
    pub fn edit_restriction(&mut self, rng: &mut Rng) -> String {
        self.restrict_peers = other_than(Some(self.restrict_peers), &RESTRICTIONS, rng);
        self.has_peer_name_in_sans = false;
        format!("restrict_peers = {:?}", self.restrict_peers)
    }
}

/// Unsets an input that is set, a third of the time. Otherwise, gives it another value.
fn next_value<T: Copy + PartialEq>(current: Option<T>, values: &[T], rng: &mut Rng) -> Option<T> {
    if current.is_some() && rng.below(3) == 0 {
        return None;
    }
    Some(other_than(current, values, rng))
}

fn other_than<T: Copy + PartialEq>(current: Option<T>, values: &[T], rng: &mut Rng) -> T {
    let others: Vec<T> = values.iter().copied().filter(|value| Some(*value) != current).collect();
    rng.pick(&others)
}
