//! What the turn of a node means for its pods: whether it is drained, and what that does to apps.

use std::collections::BTreeSet;

use quorate_engine::provider::machines::{Disruption, Drain, Loss, MachineAction, NoDrain};

use super::turns::KubernetesRollout;
use crate::kube_formats::taint::CONTROL_PLANE_TAINT;
use crate::kubeadm::api::drain::cordon::{Cordon, Obstacle, Ready, Scheduling};
use crate::kubeadm::api::drain::{self, Afterward, Draining, Outlook, first_few};
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::turn::guards::Guards;

impl KubernetesRollout {
    /// Describes what happens to the pods of a node whose change stops them, and adds the drain.
    pub(super) fn stop_pods(&self, node: &NodeHost, turn: &mut Disruption, guards: &mut Guards) {
        let is_removal = turn.action == MachineAction::Remove;
        let draining = Draining {
            node: self.survey.registered_name(node).to_owned(),
            afterward: if is_removal { Afterward::Removal } else { Afterward::Uncordon },
            given_up: self.given_up_apps(node),
        };
        let outlook = self.outlook(node, &draining);
        let obstacle = self.why_not_drained(node);
        // A pod that is not evicted starts again after a reboot, with its volumes.
        if obstacle.is_none() || is_removal {
            turn.lost = self.losses(node, &draining);
        }
        if let Some(why) = obstacle {
            turn.drain = Drain::Skipped(why);
            if why == NoDrain::OnlySchedulable {
                turn.apps = outlook.as_ref().map(Outlook::without_drain);
            }
            return;
        }
        turn.drain = Drain::Planned {
            pods: self.survey.pods(node).map(|pods| pods.to_evict.len()),
            blockers: self.blockers(node, outlook.as_ref()),
        };
        turn.apps = outlook.as_ref().map(Outlook::with_drain);

        let Some(via) = self.via() else { return };
        let limit = self.cluster.drain_timeout(node);
        guards.drain = Some(drain::step(via, &draining, limit));
        guards.await_pinned =
            outlook.and_then(|outlook| drain::await_pinned_pods(via, &outlook, limit));
    }

    /// Returns `None` if the pods of the node or their apps could not be read.
    fn outlook<'a>(&'a self, node: &NodeHost, draining: &'a Draining) -> Option<Outlook<'a>> {
        self.survey.pods(node)?;
        let apps = self.survey.apps.as_ref()?;
        let disrupted = self.survey.selected.iter().map(String::as_str).collect();
        Some(Outlook { apps, draining, disrupted, leaving: &self.leaving })
    }

    /// Returns the apps for which the drain of a node does not wait, because they have stopped an
    /// earlier drain and would do so again. Otherwise a tenant could block a rollout for good.
    fn given_up_apps(&self, node: &NodeHost) -> BTreeSet<String> {
        let mut given_up = BTreeSet::new();
        for (name, scheduling) in &self.survey.registered {
            for (app, obstacle) in &scheduling.stalls {
                // A pod that fits nowhere else has come back to its node, so its app looks healthy.
                // That says nothing about the app's pods on other nodes.
                let would_recur =
                    name == self.survey.registered_name(node) && *obstacle != Obstacle::NotReady;
                let surveyed = self.survey.apps.as_ref().and_then(|apps| apps.get(app));
                if would_recur || surveyed.is_some_and(|app| app.is_degraded()) {
                    given_up.insert(app.clone());
                }
            }
        }
        given_up
    }

    fn losses(&self, node: &NodeHost, draining: &Draining) -> Vec<Loss> {
        let mut losses = match self.survey.pods(node) {
            Some(pods) => pods.losses(),
            None => vec![Loss::UnlistedPods],
        };
        if draining.afterward != Afterward::Removal {
            return losses;
        }
        let Some(volumes) = &self.survey.local_volumes else {
            losses.push(Loss::UnlistedVolumes);
            return losses;
        };
        for volume in volumes.iter().filter(|volume| volume.node == draining.node) {
            losses.push(Loss::LocalVolume(format!("{} ({})", volume.name, volume.claim)));
        }
        losses
    }

    /// Says what would keep the drain of a node waiting, each as a clause.
    fn blockers(&self, node: &NodeHost, outlook: Option<&Outlook<'_>>) -> Vec<String> {
        let mut blockers = self.survey.pods(node).map(drain::Pods::blockers).unwrap_or_default();
        let Some(outlook) = outlook else { return blockers };
        blockers.extend(outlook.holds());
        let needing_room = outlook.needing_room();
        if !needing_room.is_empty() && !self.has_room_now(node) {
            let peers = self.peers(node).map(|(name, _)| name.clone()).collect();
            blockers.push(format!(
                "no other node takes pods now ({}), which {} would need",
                first_few(peers),
                first_few(needing_room)
            ));
        }
        blockers
    }

    fn why_not_drained(&self, node: &NodeHost) -> Option<NoDrain> {
        if self.cluster.unusable.contains(&node.name) {
            return Some(NoDrain::Lost);
        }
        if !self.has_api_server_for(node) {
            return Some(NoDrain::NoApiServer);
        }
        let Some(own) = self.survey.scheduling(node) else { return Some(NoDrain::NotRegistered) };
        if own.ready == Ready::Unknown {
            return Some(NoDrain::Lost);
        }
        // A peer that is off or cordoned counts too. The operator can bring it back, which is
        // better than breaking a budget.
        if !self.has_successor(node) && self.peers(node).next().is_none() {
            return Some(NoDrain::OnlySchedulable);
        }
        None
    }

    /// Control plane nodes are repaired before the workers' turns. Otherwise, a run that resumes
    /// while the only API server is still starting would reboot all workers without a drain.
    fn has_api_server_for(&self, node: &NodeHost) -> bool {
        if node.is_control_plane { self.has_api_server() } else { self.via().is_some() }
    }

    /// Returns the other nodes that stay, and that would take the pods of a node if they were up.
    fn peers<'a>(
        &'a self,
        node: &'a NodeHost,
    ) -> impl Iterator<Item = (&'a String, &'a Scheduling)> {
        let own_name = self.survey.registered_name(node);
        let others = self.survey.registered.iter().filter(move |(name, _)| *name != own_name);
        others
            .filter(|(name, _)| !self.leaving.contains(*name))
            .filter(|(_, other)| other.taints.iter().all(|taint| self.is_tolerated(node, taint)))
    }

    /// Returns true if the pods of a node may run on one with this taint.
    fn is_tolerated(&self, node: &NodeHost, taint: &str) -> bool {
        if self.survey.scheduling(node).is_some_and(|own| own.taints.contains(taint)) {
            return true;
        }
        let Some(pods) = self.survey.pods(node) else { return false };
        // CoreDNS tolerates that one, which makes no room for the other pods.
        if taint == CONTROL_PLANE_TAINT { pods.all_tolerate(taint) } else { pods.tolerate(taint) }
    }

    fn has_room_now(&self, node: &NodeHost) -> bool {
        self.has_successor(node) || self.peers(node).any(|(name, peer)| self.takes_pods(name, peer))
    }

    fn has_successor(&self, node: &NodeHost) -> bool {
        self.joining.iter().any(|other| self.can_succeed(other, node))
    }

    /// Returns true if a joining node takes the pods of another one.
    fn can_succeed(&self, joining: &NodeHost, node: &NodeHost) -> bool {
        if joining.host.address() == node.host.address() {
            return false;
        }
        if !node.is_control_plane {
            return !joining.is_control_plane;
        }
        // Only a removal waits for the joins, and not for one that needs the node's name.
        self.leaving.contains(&node.name)
            && joining.name != node.name
            && self.cluster.untainted.contains(&joining.name)
    }

    fn takes_pods(&self, name: &str, node: &Scheduling) -> bool {
        // Kubernetes can take minutes to notice a dead node.
        if self.cluster.unusable.contains(name) || node.cordon == Some(Cordon::Operator) {
            return false;
        }
        if node.cordon.is_none() && node.ready == Ready::True {
            return true;
        }
        let mut repaired =
            self.cluster.nodes.iter().filter(|known| self.repaired.contains(&known.name));
        repaired.any(|known| self.survey.registered_name(known) == name && self.is_broken(known))
    }
}
