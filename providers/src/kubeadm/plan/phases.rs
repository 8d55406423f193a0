//! The order in which a plan changes the nodes.
//!
//! Each phase begins when the one before it has ended. The scheduler departs from this order only
//! where the members of etcd or the configuration's dependencies demand another. So a node whose
//! name or machine is reused leaves before the join.

use quorate_engine::provider::machines::{MachineTurn, ObjectChange, Round};
use quorate_engine::world::Host;

use super::{NodePlanner, first_snapshot, kind};
use crate::kubeadm::resource::{cluster, key_rotation, user};
use crate::kubeadm::turn::order::Precedence;

impl<'a> NodePlanner<'a> {
    /// Plans every phase, from the first to the last.
    pub(super) fn plan_phases(&mut self) {
        // Services: the components need a runtime and a kubelet that work.
        self.each(&["container_runtime"], Self::restart_runtime);
        self.each(&["systemd_service"], Self::restart_service);
        self.each(&["kubelet_dropin"], Self::reconfigure_standalone_kubelet);
        self.replace_remaining_packages();

        // Etcd: new CAs, and the endpoints without which an API server would lose etcd.
        self.each(&["etcd_service", "kubeadm_external_etcd"], Self::follow_etcd);

        // Joins take nothing away, so they need no turns, and all run at once.
        self.describe_joins();
        self.each(&["kubeadm_node"], Self::check_pod_network);
        self.each(&[cluster::KIND], Self::check_pod_ranges);

        // Settings and keys: the new nodes can serve while the others restart.
        self.each(&[cluster::KIND], Self::begin_rotation_step);
        self.each(&["kubeadm_node"], Self::change_settings);
        self.each(&[cluster::KIND], Self::prepare_release_switches);

        // Registration: a node gets its Node object back with the settings that it should have.
        self.each(&["kubeadm_join"], Self::register_again);

        // Stage, components and kubelets: the new release may need the new runtime.
        self.each(&[cluster::KIND], Self::upgrade_nodes);
        self.each(&[cluster::KIND], Self::name_other_workers);

        // Leave: evicted pods need the other nodes, and a blocked drain should hold up nothing.
        self.each(&[user::KIND], Self::change_user);
        self.each(&[cluster::KIND], Self::remove_control_plane_nodes);
        self.each(&["kubeadm_join"], Self::remove_node);
        self.record_node_names();

        // The end of a rotation's step: no node that has left can bring old keys back.
        self.each(&[key_rotation::KIND], Self::end_rotation_step);

        // Manifests. The earlier prerequisite wins, so they do not wait for the first snapshot.
        self.result.prerequisites.extend(first_snapshot::prerequisites(self.plan));
        self.order_manifests();
    }

    fn each(&mut self, kinds: &[&str], plan: impl Fn(&mut Self, &'a ObjectChange<'a>)) {
        for object in self.plan.objects.iter().filter(|object| kinds.contains(&kind(object))) {
            plan(self, object);
        }
    }
}

/// The phases in which nodes take turns, earliest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Services,
    Etcd,
    Settings,
    Registration,
    Stage,
    Components,
    Kubelets,
    Leave,
}

/// How many nodes a phase changes at the same time.
enum Width {
    /// A failure on one node must reach no other.
    One,
    /// Workers go in batches of their pool's `max_unavailable`, and other machines one at a time.
    Pool,
    /// Nothing stops, so only `-parallelism` is a bound.
    All,
}

impl Phase {
    fn width(self) -> Width {
        match self {
            Phase::Stage => Width::All,
            Phase::Services | Phase::Settings | Phase::Kubelets => Width::Pool,
            Phase::Etcd | Phase::Registration | Phase::Components | Phase::Leave => Width::One,
        }
    }
}

/// A job, and its place in the order.
pub(super) struct Turn {
    pub place: Place,
    pub turn: MachineTurn,
}

/// Where a job belongs. Jobs with equal places keep the order in which they were planned.
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub phase: Phase,
    /// The host of the worker that the job changes. Within a phase, workers come last, so that none
    /// delays a machine of another kind.
    pub worker: Option<Host>,
    pub precedence: Precedence,
}

impl Place {
    /// Returns the place of a job in a phase that treats all machines alike.
    pub fn anywhere_in(phase: Phase) -> Place {
        Place { phase, worker: None, precedence: Precedence::Healthy }
    }

    fn order(&self) -> impl Ord + use<> {
        (self.phase, self.worker.is_some(), self.precedence)
    }
}

impl NodePlanner<'_> {
    /// Returns the place of a machine's job in a phase.
    pub(super) fn place(&self, phase: Phase, host: &Host, precedence: Precedence) -> Place {
        let is_worker = self.node_on(host).is_some_and(|(_, node)| !node.is_control_plane);
        Place { phase, worker: is_worker.then(|| host.clone()), precedence }
    }

    pub(super) fn add_turn(&mut self, place: Place, turn: MachineTurn) {
        self.turns.push(Turn { place, turn });
    }

    /// Sorts the turns, and divides each phase into rounds of its width.
    pub(super) fn form_rounds(&mut self) {
        let mut turns = std::mem::take(&mut self.turns);
        turns.sort_by_key(|turn| turn.place.order());
        // A broken or half-changed worker proves little, so the healthy ones get their own canary.
        for alike in turns.chunk_by(|first, next| first.place.order() == next.place.order()) {
            let Some(Turn { place, .. }) = alike.first() else { continue };
            let each = alike.iter().map(|turn| vec![turn.turn.clone()]);
            match place.phase.width() {
                Width::All => self.result.rounds.push(Round { machines: each.collect() }),
                Width::Pool if place.worker.is_some() => self.add_batches(alike),
                Width::Pool | Width::One => {
                    self.result.rounds.extend(each.map(|own| Round { machines: vec![own] }));
                }
            }
        }
    }

    fn add_batches(&mut self, turns: &[Turn]) {
        let mut workers: Vec<(&Host, Vec<MachineTurn>)> = Vec::new();
        for Turn { place, turn } in turns {
            let Some(host) = &place.worker else { continue };
            match workers.iter_mut().find(|(other, _)| *other == host) {
                Some((_, own)) => own.push(turn.clone()),
                None => workers.push((host, vec![turn.clone()])),
            }
        }
        for batch in self.pools.batches(workers, |(host, _)| host) {
            self.result.widest_batch = self.result.widest_batch.max(batch.len());
            let machines = batch.into_iter().map(|(_, turns)| turns).collect();
            self.result.rounds.push(Round { machines });
        }
    }
}
