//! What a plan must not do while it starts an upgrade.
//!
//! None of this applies once a node has begun. The upgrade cannot be withdrawn then, so a refusal
//! would stand in the way of the repair that lets it finish.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{ScheduledObject, ScheduledPlan};
use quorate_engine::world::{Op, ReleaseSwitch};

use crate::attrs;
use crate::kube_formats::version::KubernetesVersion;
use crate::kubeadm::commands::node::sets_up_node;
use crate::kubeadm::resource::cluster::{Captured, ControlPlaneAttrs, KIND as CLUSTER};
use crate::kubeadm::resource::join::is_worker;
use crate::kubeadm::resource::node_config::soak::release_switch;
use crate::kubeadm::resource::node_config::version_checks::{self, parse};
use crate::kubeadm::resource::node_config::versions::{NodeVersions, UpgradeGoal};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::registration::Registration;

type Object<'p> = &'p ScheduledObject<'p>;

/// An upgrade that the configuration asks for, and that no node has begun.
pub(crate) struct UpgradeStart<'p> {
    /// The address of the `kubeadm_cluster`.
    pub cluster: &'p InstanceAddr,
    /// What the control plane runs.
    pub from: Origin,
    /// The declared version.
    pub to: KubernetesVersion,
    /// True if the upgrade begins with a soak period.
    is_soak: bool,
    /// The objects of the cluster's module.
    objects: Vec<Object<'p>>,
}

/// What a control plane runs before an upgrade.
pub(crate) struct Origin {
    /// The version that it behaves like.
    pub version: KubernetesVersion,
    /// The inputs with which it stays as it is, for advice.
    pub inputs: String,
}

impl<'p> UpgradeStart<'p> {
    /// Returns the upgrades that a plan would start. That follows from the versions, and not from
    /// the steps: a node that joins gets the declared version even if the upgrade is postponed.
    pub fn all(plan: &'p ScheduledPlan<'p>) -> Vec<UpgradeStart<'p>> {
        let running = converging_clusters(plan).into_iter().filter(|cluster| !sets_up(cluster));
        running.filter_map(|cluster| UpgradeStart::of(plan, cluster)).collect()
    }

    fn of(plan: &'p ScheduledPlan<'p>, cluster: Object<'p>) -> Option<UpgradeStart<'p>> {
        let goal = UpgradeGoal::of(cluster.after?)?;
        let mut objects: Vec<Object<'p>> = plan.objects.iter().collect();
        objects.retain(|object| object.addr.module == cluster.addr.module);
        let nodes: Vec<_> = objects.iter().copied().filter_map(node_versions).collect();
        let from = version_before_start(nodes.iter(), goal)?;
        let is_soak = matches!(goal, UpgradeGoal::Soak(_));
        Some(UpgradeStart { cluster: cluster.addr, from, to: goal.release(), is_soak, objects })
    }

    /// Refuses the start if a node is not fit for it, or if the plan changes the nodes or has
    /// `etcd_changes`, which are in the order in which to make them.
    pub fn check(&self, etcd_changes: Vec<String>) -> Result<(), Diagnostic> {
        let (of_workers, of_others): (Vec<_>, Vec<_>) = self
            .node_changes()
            .into_iter()
            .partition(|(join, _)| join.before.is_none() && join.after.is_some_and(is_worker));
        let mut other_changes = self.edits_of_nodes();
        other_changes.extend(etcd_changes);
        let is_only_workers = of_others.is_empty() && other_changes.is_empty();
        let first_worker = of_workers.first().map(|(join, _)| join.addr.to_string());
        let of_nodes = of_others.into_iter().chain(of_workers).map(|(_, change)| change);
        self.check_alone(of_nodes.chain(other_changes).collect()).map_err(|error| {
            match first_worker {
                // With its address, a worker that joins again is left out, and the upgrade starts.
                Some(address) if is_only_workers => error.about(address),
                _ => error,
            }
        })?;
        self.check_control_plane_is_covered()?;
        self.check_skew()
    }

    /// The rollback is a rebuild from the snapshot, which needs the nodes, the CAs and the etcd
    /// version of that moment.
    fn check_alone(&self, changes: Vec<String>) -> Result<(), Diagnostic> {
        if changes.is_empty() {
            return Ok(());
        }
        let UpgradeStart { from, to, .. } = self;
        let detail = format!(
            "Besides upgrading Kubernetes to {to}, the plan would:{}\nNothing was changed.",
            crate::kubeadm::resource::node_config::version_checks::list(&changes)
        );
        let help = format!(
            "First apply these changes with {}. Then upgrade in a second apply.",
            from.inputs
        );
        let summary = "Cannot combine a Kubernetes upgrade with other changes";
        Err(Diagnostic::error(summary, detail).help(help))
    }

    fn node_changes(&self) -> Vec<(Object<'p>, String)> {
        let mut changes = Vec::new();
        for join in self.objects.iter().filter(|object| object.kind() == "kubeadm_join") {
            let verb = match (join.before, join.after) {
                (_, None) => "remove",
                (None, _) if sets_up(join) => "add",
                (Some(_), _) if sets_up(join) => "replace",
                _ => continue,
            };
            changes.push((*join, format!("{verb} the node {}", node_name(join))));
        }
        changes
    }

    /// Describes the edits to the configuration that would change nodes that stay. A repair or a
    /// renewal is no edit: it must not be refused, so it runs and postpones the upgrade.
    fn edits_of_nodes(&self) -> Vec<String> {
        let mut edits = Vec::new();
        // A soak period starts in the same restart as new settings, and one revert undoes both.
        if self.is_soak {
            return edits;
        }
        // An apply has already failed at this upgrade, so the edit may be the correction.
        if self.objects.iter().any(|object| object.addr == self.cluster && object.is_resumed) {
            return edits;
        }
        for object in self.objects.iter().filter(|object| changes_host(object)) {
            let Some((before, after)) = object.before.zip(object.after) else { continue };
            let edited = match object.kind() {
                "kubeadm_node" if Declared::of(before).ok() != Declared::of(after).ok() => {
                    "settings"
                }
                "kubeadm_join" if !attrs::same(before, after, &["taints"]) => "taints",
                "kubeadm_join"
                    if Registration::of(before).all_labels()
                        != Registration::of(after).all_labels() =>
                {
                    "labels"
                }
                _ => continue,
            };
            edits.push(format!("change the {edited} of {}", node_name(object)));
        }
        edits
    }

    /// A node that is left out may be down, and would keep the cluster half upgraded.
    fn check_control_plane_is_covered(&self) -> Result<(), Diagnostic> {
        let mut problems = Vec::new();
        for object in self.objects.iter().filter(|object| is_left_out(object)) {
            problems.push(format!("{} is unreachable or excluded", node_name(object)));
        }
        check_healthy(&problems, &self.from)
    }

    /// Includes a worker that is off, with the version that the state records.
    fn check_skew(&self) -> Result<(), Diagnostic> {
        let kubelets: Vec<(&str, String)> = self
            .objects
            .iter()
            .filter_map(|object| Some((node_name(object), node_versions(object)?.kubelet?)))
            .collect();
        let kubelets = kubelets.iter().map(|(name, version)| (*name, version.as_str()));
        version_checks::check_skew(kubelets, self.from.version, self.to)
    }
}

/// Returns what a control plane with these `nodes` runs, if it is behind the `goal` and no node has
/// begun the upgrade.
pub(crate) fn version_before_start<'n>(
    nodes: impl Iterator<Item = &'n NodeVersions>,
    goal: UpgradeGoal,
) -> Option<Origin> {
    let mut running = Vec::new();
    let mut is_soaking = false;
    for node in nodes {
        if node.is_underway(goal) {
            return None;
        }
        is_soaking |= node.is_soaking();
        running.extend(parse(node.components.as_deref()));
    }
    // Advice to return to any other version would be refused as a downgrade.
    let version = running.into_iter().max_by_key(|version| (version.minor(), version.patch()))?;
    let inputs = match goal {
        UpgradeGoal::Soak(_) => {
            format!("`kubernetes_version = \"{version}\"` and no `emulated_version`")
        }
        UpgradeGoal::Complete(_) if is_soaking => format!("`emulated_version = \"{version}\"`"),
        UpgradeGoal::Complete(_) => format!("`kubernetes_version = \"{version}\"`"),
    };
    goal.release().is_ahead_of(version).then_some(Origin { version, inputs })
}

/// Refuses to start an upgrade from the version `from` while the control plane has `problems`. Each
/// node stops in turn, and a gate could not tell an old fault from one of the new release.
pub(crate) fn check_healthy(problems: &[String], from: &Origin) -> Result<(), Diagnostic> {
    if problems.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "An upgrade starts only if every control plane node works:{}\nNothing was changed.",
        crate::kubeadm::resource::node_config::version_checks::list(problems)
    );
    let help = help!(
        "Run `{}` for the causes. To repair or replace a node with an apply, keep {} until that \
         is done.",
        Quorate::Status,
        from.inputs.as_str()
    );
    Err(Diagnostic::error("Control plane is not healthy enough to upgrade", detail).help(help))
}

/// Refuses the rollback of a soak period while a control plane node cannot be read. It may be the
/// only one that shows that the new release has run without emulation.
pub(crate) fn check_rollbacks<'p>(plan: &'p ScheduledPlan<'p>) -> Vec<Diagnostic> {
    let mut errors = Vec::new();
    for cluster in plan.objects.iter().filter(|object| object.kind() == CLUSTER) {
        let module = plan.objects.iter().filter(|object| object.addr.module == cluster.addr.module);
        let steps = module.clone().flat_map(|object| object.steps());
        let mut switches = steps.filter_map(|(_, step)| release_switch(step));
        let Some(rollback) = switches.find(|switch| switch.emulated.is_none()) else { continue };
        let unread = Vec::from_iter(module.filter(|object| is_left_out(object)).map(node_name));
        if unread.is_empty() {
            continue;
        }
        let ReleaseSwitch { from, to, .. } = rollback;
        let detail = format!(
            "These control plane nodes are unreachable or excluded, and may have run {from} \
             without emulation: {}. Nothing was changed.",
            unread.join(", ")
        );
        let help = format!(
            "Start them, or remove them from `nodes`. To make other changes first, keep \
             `kubernetes_version = \"{from}\"` and `emulated_version = \"{to}\"`."
        );
        let error = Diagnostic::error("Cannot roll back without all control plane nodes", detail);
        errors.push(error.help(help));
    }
    errors
}

/// Returns true for the `kubeadm_node` of a control plane node that the plan has not read.
fn is_left_out(object: &ScheduledObject<'_>) -> bool {
    !object.is_planned
        && node_versions(object).is_some_and(|versions| versions.components.is_some())
}

/// Refuses to rebuild a lost control plane with a version that cannot use the data in etcd.
pub(crate) fn check_rebuilds<'p>(plan: &'p ScheduledPlan<'p>) -> Vec<Diagnostic> {
    let rebuilt = converging_clusters(plan).into_iter().filter(|cluster| sets_up(cluster));
    let error = |cluster: Object<'p>| Some(rebuild_error(cluster)?.about(cluster.addr.to_string()));
    rebuilt.filter_map(error).collect()
}

fn rebuild_error(cluster: &ScheduledObject<'_>) -> Option<Diagnostic> {
    let wanted = declared_version(cluster)?;
    let captured = parse(Some(&Captured::of(cluster.before?).summary()?.version))?;
    if wanted.minor() >= captured.minor() {
        return version_checks::check_no_skip("the state", captured, wanted).err();
    }
    let detail = format!(
        "The control plane would be rebuilt with Kubernetes {wanted}, but it last ran {captured}, \
         whose data etcd may have. Nothing was changed."
    );
    let help = help!(
        "Set `kubernetes_version = \"{captured}\"`. To return to {wanted}, run `{}` with a \
         snapshot from before the upgrade.",
        Quorate::Restore.with("FILE")
    );
    Some(Diagnostic::error("Kubernetes cannot be downgraded", detail).help(help))
}

/// Returns the `kubeadm_cluster` objects that the plan brings to their declared version.
fn converging_clusters<'p>(plan: &'p ScheduledPlan<'p>) -> Vec<Object<'p>> {
    // A restore upgrades no node, and has compared the versions with its snapshot.
    if plan.is_part_of_restore {
        return Vec::new();
    }
    plan.objects.iter().filter(|object| object.kind() == CLUSTER && object.is_planned).collect()
}

fn declared_version(cluster: &ScheduledObject<'_>) -> Option<KubernetesVersion> {
    parse(ControlPlaneAttrs::of(cluster.after?).kubernetes_version().as_deref())
}

fn sets_up(object: &ScheduledObject<'_>) -> bool {
    object.steps().any(|(_, step)| sets_up_node(step))
}

fn changes_host(object: &ScheduledObject<'_>) -> bool {
    object.steps().any(|(_, step)| !matches!(step.op, Op::Await { .. }))
}

fn node_versions(object: &ScheduledObject<'_>) -> Option<NodeVersions> {
    if object.kind() != "kubeadm_node" {
        return None;
    }
    NodeVersions::of(object.before?)
}

fn node_name<'p>(object: &ScheduledObject<'p>) -> &'p str {
    let attributes = object.after.or(object.before);
    attributes.and_then(|node| attrs::text(node, "node_name")).unwrap_or_default()
}
