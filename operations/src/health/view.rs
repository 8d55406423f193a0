//! Everything that the checks know about the running clusters.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::IssuedCertificate;
use quorate_engine::quorum::lineage::{Consent, DataAction, Denial, Standing, permit};
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_providers::etcd::topology::former_member::Returned;
use quorate_providers::etcd::topology::observation::{Expiry, Observation};
use quorate_providers::etcd_api::Status;
use quorate_providers::kubeadm::recovery::ObservedControlPlane;
use quorate_providers::kubeadm::status::Kubernetes;

use super::diagnosis::{Clocks, ClusterMetrics};
use super::evidence::Evidence;
use super::hashkv::Hashes;
use super::peer_links::HostFirewalls;
use super::problem::Problem;
use super::process_checks::OutdatedNode;
use super::start_checks::Unstartable;
use super::status::{ClusterStatus, MemberHost};

/// The members and their hosts. A plan leaves the fields after `now` empty: they take further
/// round trips.
#[derive(Default)]
pub(super) struct View<'a> {
    /// All members, including those whose hosts are unreachable.
    pub hosts: &'a [MemberHost],
    /// The members whose hosts are reachable.
    pub observations: &'a [Observation],
    /// The `etcd_cluster` objects in the state.
    pub recorded: &'a [Value],
    /// The former members on lost hosts that have been seen again.
    pub returned: Vec<Returned<'a>>,
    /// The Kubernetes clusters, with what their nodes have reported.
    pub kubernetes: &'a [Kubernetes],
    /// The nodes whose processes lack a change to their files.
    pub outdated_nodes: Vec<OutdatedNode<'a>>,
    /// The current Unix time.
    pub now: i64,
    /// True if the hosts do not come from a state, as in `status HOST`.
    pub lacks_state: bool,
    /// The clusters, as the members see each other.
    pub clusters: &'a [ClusterStatus],
    /// What the members' hosts know about why they are unhealthy.
    pub evidence: Vec<Evidence<'a>>,
    /// The firewalls of the hosts whose members cannot connect to each other.
    pub firewalls: Vec<HostFirewalls>,
    pub metrics: Vec<ClusterMetrics<'a>>,
    /// The etcd client certificates of the API servers, except those in `observations`.
    pub api_servers: Vec<(Host, Result<Expiry, String>)>,
    /// The `pki_certificate` objects in the state.
    pub certificates: &'a [Value],
    /// The `pki_ca` objects in the state.
    pub authorities: &'a [Value],
    /// The newest certificate of each client of `cert issue`.
    pub clients: &'a [IssuedCertificate],
    pub control_planes: Vec<ObservedControlPlane>,
    pub clocks: Clocks,
    pub hashes: Vec<Hashes>,
    /// The members that run, but could not start again.
    pub unstartable: Vec<Unstartable<'a>>,
    /// Why programs on the Kubernetes nodes could not start again.
    pub unstartable_nodes: Vec<Diagnostic>,
}

impl View<'_> {
    /// Runs a check on each member whose host is reachable.
    pub fn each_host(&self, check: impl Fn(&Observation) -> Option<Problem>) -> Vec<Problem> {
        let problem = |observed: &Observation| {
            Some(check(observed)?.of(&observed.member.name).seen_by(&observed.member))
        };
        self.observations.iter().filter_map(problem).collect()
    }

    /// Runs a check on the member of each cluster that is most up to date.
    pub fn each_cluster<P: IntoIterator<Item = Problem>>(
        &self,
        check: impl Fn(&Observation, &Status) -> P,
    ) -> Vec<Problem> {
        let mut responding = Vec::new();
        for observed in self.observations {
            if let Ok(status) = &observed.state.api.status {
                responding.push((observed, status));
            }
        }
        responding.sort_by_key(|(observed, status)| {
            (observed.state.api.list.is_ok(), status.leader.is_some(), status.header.revision)
        });
        // The most up-to-date member of a cluster comes last, and so replaces the others.
        let mut newest = BTreeMap::new();
        for (observed, status) in responding {
            newest.insert(&status.header.cluster_id, (observed, status));
        }
        let mut problems = Vec::new();
        for (observed, status) in newest.into_values() {
            for problem in check(observed, status) {
                problems.push(problem.seen_by(&observed.member));
            }
        }
        problems
    }

    /// Runs a check on the metrics of each cluster.
    pub fn each_scrape<P: IntoIterator<Item = Problem>>(
        &self,
        check: impl Fn(&ClusterMetrics<'_>) -> P,
    ) -> Vec<Problem> {
        self.metrics.iter().flat_map(check).collect()
    }

    /// Returns true if a member is healthy as seen from its peers, or else from its own host.
    pub fn is_serving(&self, member: &MemberHost) -> bool {
        let mut listed = self.clusters.iter().flat_map(|cluster| &cluster.members);
        listed.any(|listed| listed.runs_on(member) && listed.is_healthy)
            || self.observation(member).is_some_and(|observed| observed.state.api.proves_quorum())
    }

    /// Returns the peers of a member that have a leader, each with its status.
    pub fn serving_peers(&self, member: &MemberHost) -> Vec<(&MemberHost, &Status)> {
        let mut serving = Vec::new();
        for Observation { member: peer, state, .. } in self.observations {
            if let Some(status) = state.api.following()
                && peer.is_peer_of(member)
            {
                serving.push((peer, status));
            }
        }
        serving
    }

    /// Returns why `apply` would refuse to add a member to the cluster that its peers serve.
    /// Returns `None` if it would not, or if a split brain is the greater problem.
    pub fn denial_to_join(&self, member: &MemberHost) -> Option<Denial> {
        let mut denials = Vec::new();
        for (_, status) in self.serving_peers(member) {
            let serving = member.standing(&status.header.cluster_id);
            let action = DataAction::ChangeMembership;
            match permit(Standing::Empty, serving, action, Consent::Missing) {
                Ok(_) => return None,
                Err(denial) => denials.push(denial),
            }
        }
        denials.into_iter().min()
    }

    /// Returns what a member's host reports, or `None` if it is unreachable.
    pub fn observation(&self, member: &MemberHost) -> Option<&Observation> {
        self.observations.iter().find(|observed| observed.member.location() == member.location())
    }
}
