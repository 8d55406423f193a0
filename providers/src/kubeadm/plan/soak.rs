//! Prepares the nodes whose components enter a soak period, or are rolled back from one.
//!
//! Their turns are those of any other setting. This adds what an upgrade has before its first
//! restart: the images, the trial of the settings, and kubeadm's own checks.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::{ObjectChange, Protection};

use super::upgrade::node::NodeUpgrade;
use super::{NodePlanner, kind};
use crate::kubeadm::resource::node_config;
use crate::kubeadm::resource::node_config::soak::release_switch;
use crate::kubeadm::resource::node_config::versions::NodeVersions;
use crate::kubeadm::spec::component::Component;

impl NodePlanner<'_> {
    /// Adds those steps for the nodes of a `kubeadm_cluster`.
    pub(super) fn prepare_release_switches(&mut self, cluster: &ObjectChange<'_>) {
        let Some(configured) = cluster.after else { return };
        let mut is_soaking = false;
        let mut entering = Vec::new();
        for object in &self.plan.objects {
            if object.addr.module != cluster.addr.module || kind(object) != "kubeadm_node" {
                continue;
            }
            let Some((before, after)) = object.before.zip(object.after) else { continue };
            let Some(versions) = NodeVersions::of(before) else { continue };
            is_soaking |= versions.is_soaking();
            let Some((job, planned)) = object.apply else { continue };
            let Some(switch) = planned.steps.iter().find_map(release_switch) else { continue };
            let node =
                match NodeUpgrade::of(versions, switch.to.clone(), [before, after], configured) {
                    Ok(node) => node,
                    Err(why) => return self.result.errors.push(unprepared(&switch.to, &why)),
                };
            if switch.emulated.is_some() {
                entering.push((node_config::precedence(before), job, node));
            } else {
                // The kubelet may have deleted the old images. Each node gets them in its own turn,
                // so that one without them keeps no earlier one from being rolled back.
                let before = node.ensure_images(&Component::ALL.map(Component::name));
                self.result.protections.push((job, Protection { before, ..Protection::default() }));
            }
        }
        // That is the order of their turns.
        entering.sort_by_key(|(precedence, ..)| *precedence);
        let Some((_, first_job, first)) = entering.first() else { return };
        for (_, job, node) in &entering {
            self.stage(node, *job, *first_job, None);
        }
        if !is_soaking {
            let before = Vec::from_iter(first.kubeadm_preflight());
            self.result
                .protections
                .push((*first_job, Protection { before, ..Protection::default() }));
        }
    }
}

fn unprepared(release: &str, why: &str) -> Diagnostic {
    let detail = format!("The settings for {release} are not known: {why}. Nothing was changed.");
    Diagnostic::error("Cannot change the release of the control plane", detail)
        .help("Apply the other changes first.")
}

/// Warns that an upgrade to `release` ends the soak period.
pub(super) fn completion_warning(release: &str) -> Diagnostic {
    let detail = format!(
        "This plan ends the soak period. Once an API server runs {release} without emulation, the \
         old release may be unable to read what it stores."
    );
    let help = "From then on, the only way back is to reinstall all nodes, and restore a snapshot.";
    Diagnostic::warning("Completing the upgrade cannot be undone", detail).help(help)
}
