//! The steps around a restart that leaves a member's own files as they are: by its kubelet, by
//! `quorate restart` or by a reboot.

use quorate_engine::provider::Refusal;
use quorate_engine::quorum::{
    Member, MemberChange, MemberChangeKind, ObservedCluster, ProbeResult,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Query, Step};

use super::membership::{ClusterAtTurn, before_restart, serving_peers};
use crate::attrs;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::data_dir;
use crate::etcd::spec::member::{self, Lifecycle};
use crate::etcd::topology::probe;
use crate::etcd::wait::{self, Identity, Probe};
use crate::etcd_api::Call;

/// A member in the state, with its entry in the member list of its running cluster.
pub struct ListedObject<'a> {
    /// The member's attributes in the state.
    pub object: &'a Value,
    /// What the member has reported about itself.
    pub probe: Option<&'a ProbeResult>,
    /// Its entry in the member list.
    pub listed: &'a Member,
    /// The cluster that lists it.
    pub cluster: &'a ObservedCluster,
}

impl ListedObject<'_> {
    /// Returns the restart, for the quorum check.
    pub fn change(&self) -> MemberChange {
        let Member { name, peer_url, .. } = self.listed;
        MemberChange::new(MemberChangeKind::Restart, name, peer_url)
    }

    /// Returns the quorum check and the leadership transfer.
    pub fn gate(&self) -> Result<Vec<Step>, Refusal> {
        let probe = self.queries()?;
        let Some(cluster) = ClusterAtTurn::of(self.cluster, None) else { return Ok(Vec::new()) };
        Ok(before_restart(&self.change(), self.listed, &probe, &cluster, Vec::new()))
    }

    /// Returns the step that checks the member's data directory.
    pub fn verify_data_dir(&self) -> Result<Step, Refusal> {
        Ok(self.queries()?.verify_data_dir())
    }

    /// Waits until the member is healthy, with the IDs and at least the revision that it had.
    pub fn until_healthy(&self) -> Result<Step, Refusal> {
        let queries = self.queries()?;
        let mut step = match self.probe {
            // A learner serves no linearizable reads.
            _ if !self.listed.is_voter => queries.until_responding(),
            Some(ProbeResult::Responding(view)) => {
                queries.until_restarted(None, Some(Identity::of(view)))
            }
            _ => queries.until_healthy(),
        };
        wait::set_timeouts(self.object, [&mut step]);
        Ok(step)
    }

    /// Builds the health queries without the member's settings, which may be sealed in the state.
    fn queries(&self) -> Result<Probe, Refusal> {
        let object = self.object;
        let host = attrs::host(object)?;
        let credentials = probe::credentials(object);
        let client_url = probe::client_url(object).unwrap_or_default();
        let as_peer = match probe::peer_credentials(object) {
            Some(peer) => peer.ask(&host, Call::PeerProbe, &self.listed.peer_url),
            None => credentials.ask(&host, Call::Status, &client_url),
        };
        let process = match systemd::unit_of(object) {
            Some(name) => Query::Unit { name: name.to_owned() },
            None => data_dir::lock(&member::data_dir(object)?),
        };
        let name = self.listed.name.to_string();
        let log = runner::of(object).log(object)?;
        let health_url = Lifecycle::of(object).health_url();
        let data_dir = member::data_dir(object)?;
        let peers = serving_peers(self.cluster, &name);
        Ok(Probe {
            name,
            client_url,
            host,
            credentials,
            process,
            log,
            health_url,
            as_peer,
            data_dir,
            peers,
        })
    }
}
