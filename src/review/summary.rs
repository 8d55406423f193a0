//! The summary that precedes a prompt: what a plan does to each cluster, and what it loses.

use std::collections::BTreeSet;

use quorate_engine::addr::{InstanceAddr, ModuleInstance};
use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::provider::host_checks::EarlierData;
use quorate_engine::quorum::{ClusterCondition, MemberChangeKind, Rollout};
use quorate_engine::scope::Extent;
use quorate_engine::state::RecipientChange;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Op, UnitVerb};
use quorate_operations::clients::locked_out;
use quorate_providers::attrs;
use quorate_providers::kubeadm::status::Kubernetes;
use serde::Serialize;

use super::access::{self, Access};
use super::changes::{Change, ChangeKind, changes, settings_outside_clusters};
use super::control_plane::{self, KubernetesSummary};
use super::creation::Creation;
use super::field::{Field, plain_lines};
use super::groups::grouped;
use super::objects::{cluster_name, is_kubeadm};
use super::offline::Offline;
use super::overview::Overview;
use super::removed_machines::left_on_disk;
use super::rollback::{Rollback, RollbackKind};
use super::rollout;
use super::schemas::is_member;
use super::sealed_keys::SealedKeys;
use super::settings::Comparison;
use super::timeline::Timeline;
use super::unreached::{excluded, held_back};
use super::{ca_rotation, data_loss, earlier_data, folded, new_quorate, node_reports, preparation};
use crate::wording::invocation::Invocation;
use crate::wording::text::{count, some_of};

const REMOVAL_NEEDS_QUORUM: &str = "No member can be removed without quorum. If a majority is \
                                    permanently lost, see docs/disaster-recovery.md.";

const FILES_ONLY: &str = "only files in local directories, where no etcd runs";

/// The summary of a plan. Its JSON form is described in `docs/reference/formats.md`.
#[derive(Serialize)]
pub struct Summary {
    clusters: Vec<ClusterSummary>,
    kubernetes: Vec<KubernetesSummary>,
    other_changes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    creation: Option<Creation>,
    order: Timeline,
    rollback: Rollback,
    safeguards: Vec<String>,
    warnings: Vec<String>,
    held_back: Vec<String>,
    access: Vec<Access>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    locked_out: Vec<String>,
    set_aside: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    left_on_disk: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    overwritten: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stranded_volumes: Vec<String>,
    #[serde(serialize_with = "plain_lines")]
    deleted: Vec<Help>,
    forgotten_keys: Vec<SealedKeys>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offline: Option<Offline>,
    recipients: RecipientChange,
    /// True if no etcd runs for any member in the plan, so that there is no data to speak of.
    #[serde(skip)]
    is_files_only: bool,
}

#[derive(Serialize)]
struct ClusterSummary {
    name: String,
    condition: String,
    /// True on directory hosts, where there is no downtime to speak of.
    #[serde(skip)]
    is_files_only: bool,
    #[serde(serialize_with = "plain_lines")]
    in_progress: Vec<Help>,
    changes: Vec<Change>,
    /// True if any member joins, restarts or leaves.
    #[serde(skip)]
    has_rollout: bool,
    downtime: Option<String>,
    earlier_data: Vec<EarlierData>,
}

impl Summary {
    /// Summarizes a plan with the titles of its warnings.
    pub fn of<'a>(plan: &Plan, warnings: impl IntoIterator<Item = &'a str>) -> Summary {
        let members = plan.objects.iter().map(|object| &object.addr).filter(|addr| is_member(addr));
        // A former member on a lost host is no cluster that the plan could destroy.
        let members = members.filter(|addr| !addr.is_on_lost_host());
        let modules: BTreeSet<&ModuleInstance> =
            members.chain(&plan.involved_members).map(|addr| &addr.module).collect();
        let warnings: BTreeSet<&str> = warnings.into_iter().collect();
        let mut held_back = held_back(&plan.unreached);
        held_back.extend(plan.exclusion.iter().flat_map(excluded));
        // The lines above advise removing a lost member, which etcd cannot do without quorum.
        if !held_back.is_empty() && plan.conditions.values().any(lacks_quorum) {
            held_back.push(REMOVAL_NEEDS_QUORUM.to_owned());
        }
        held_back.extend(node_reports::held_back(plan));
        let comparisons = Comparison::all(plan);
        let OutsideEtcd { of_kubernetes, mut rest } = OutsideEtcd::of(plan, &modules);
        let mut kubernetes = KubernetesSummary::all(plan, &of_kubernetes, &comparisons);
        let mut clusters = Vec::new();
        for module in &modules {
            let Some(cluster) = ClusterSummary::of(plan, module, &comparisons) else { continue };
            if cluster.downtime.is_some() && !cluster.changes.is_empty() {
                let clients = kubernetes_clients(plan, module);
                let affected = kubernetes.iter_mut().filter(|user| clients.contains(user.name()));
                affected.for_each(KubernetesSummary::add_downtime_of_etcd);
            }
            clusters.push(cluster);
        }
        let creation = Creation::of(plan, clusters.iter().any(ClusterSummary::is_new));
        let mut other_changes = lost_host_changes(plan);
        let prepared = preparation::take_changes(plan, &mut rest);
        // The field `Hosts` has the details of that.
        if creation.is_none() {
            other_changes.extend(prepared);
        }
        if !modules.is_empty() || !kubernetes.is_empty() {
            other_changes.extend(changes_outside_clusters(&rest));
        }
        let rest: BTreeSet<&InstanceAddr> = rest.iter().map(|object| &object.addr).collect();
        let outside: Vec<&Comparison<'_>> = comparisons
            .iter()
            .filter(|comparison| rest.contains(&comparison.object.addr))
            .collect();
        other_changes.extend(settings_outside_clusters(&outside));
        let order = Timeline::of(plan);
        let access = access::of(plan, &comparisons);
        let of_etcd = clusters.iter().flat_map(|cluster| &cluster.changes);
        let all = of_etcd.chain(kubernetes.iter().flat_map(|cluster| &cluster.changes));
        let kinds = all.map(|change| change.kind).collect();
        Summary {
            clusters,
            kubernetes,
            other_changes,
            creation,
            rollback: Rollback::of(plan, &comparisons, &kinds, &access, &order),
            order,
            safeguards: rollout::safeguards(&plan.safeguards),
            warnings: warnings.into_iter().map(str::to_owned).collect(),
            held_back,
            access,
            locked_out: locked_out(plan).into_iter().map(str::to_owned).collect(),
            set_aside: data_loss::set_aside(plan),
            left_on_disk: left_on_disk(plan),
            overwritten: data_loss::overwritten(plan),
            stranded_volumes: data_loss::stranded_volumes(&plan.disruptions),
            deleted: data_loss::deleted(plan),
            forgotten_keys: SealedKeys::forgotten_by(plan),
            offline: plan.offline.as_ref().map(Offline::of),
            recipients: plan.recipients.clone().unwrap_or_default(),
            is_files_only: plan.conditions.is_empty() && is_files_only(&plan.objects),
        }
    }

    /// Returns who gains and who loses access, the grants first.
    pub fn access(&self) -> &[Access] {
        &self.access
    }

    /// Returns the steps in order.
    pub fn order(&self) -> &Timeline {
        &self.order
    }

    /// Returns how to undo the plan.
    pub fn rollback(&self) -> &Rollback {
        &self.rollback
    }

    /// Returns the last line of a plan that cannot be undone.
    pub fn last_line(&self) -> Option<&'static str> {
        let is_final = self.rollback.kind == RollbackKind::Impossible && !self.is_files_only;
        is_final.then_some("This change cannot be undone.")
    }

    /// Returns all assumptions of an offline plan, of which [`Summary::fields`] has the gist.
    pub fn assumptions(&self) -> Vec<Field> {
        self.offline.iter().flat_map(Offline::details).collect()
    }

    /// Returns the changes, downtime and data loss of all clusters together.
    pub fn overview(&self) -> Overview {
        let data_loss = self.losses(&Invocation::default());
        let mut overview = Overview { data_loss, ..Overview::default() };
        for cluster in &self.clusters {
            let subject = if self.clusters.len() > 1 { Some(cluster.name.as_str()) } else { None };
            overview.add(subject, &cluster.changes, cluster.downtime.as_deref());
        }
        for cluster in &self.kubernetes {
            let subject = if self.kubernetes.len() > 1 { cluster.name() } else { "Kubernetes" };
            overview.add(Some(subject), &cluster.changes, cluster.downtime.as_deref());
            overview.has_unknown_downtime |= cluster.has_unknown_downtime();
        }
        overview.changes.extend(self.other_changes.clone());
        overview.changes.extend(self.held_back.iter().map(|line| format!("Held back: {line}")));
        overview
    }

    /// Describes the data and the keys that are deleted, or that clients no longer see.
    fn losses(&self, invocation: &Invocation) -> Vec<String> {
        let deleted = self
            .deleted
            .iter()
            .map(|what| invocation.text(help!("Permanently deleted: {}", what.clone())));
        let mut losses: Vec<String> = deleted.collect();
        losses.extend(self.stranded_volumes.clone());
        losses.extend(self.overwritten.clone());
        for keys in &self.forgotten_keys {
            losses.push(format!(
                "The state loses {}. Unless you have a copy, run this before you apply:",
                keys.description
            ));
            losses.push(format!("  {}", invocation.text(keys.export_command.clone())));
        }
        if self.clusters.iter().any(|cluster| !cluster.earlier_data.is_empty()) {
            losses.push("The old data is kept, but clients will not see it".to_owned());
        }
        losses
    }

    /// Returns the fields to show, the most important last. There are none if a real plan affects
    /// no cluster and no access, deletes no data, reaches all hosts and excludes nothing.
    pub fn fields(&self, invocation: &Invocation) -> Vec<Field> {
        let mut fields: Vec<Field> = self.offline.iter().map(Offline::field).collect();
        fields.extend(self.clusters.iter().flat_map(|cluster| cluster.fields(invocation)));
        let mut losses = self.losses(invocation);
        let old_data: Vec<String> = (self.clusters.iter())
            .flat_map(|cluster| earlier_data::lines(&cluster.earlier_data, invocation))
            .collect();
        let mut access: Vec<String> = self.access.iter().map(Access::line).collect();
        if !self.locked_out.is_empty() {
            let advice = help!(
                "Give each locked-out client a new certificate with `{}`",
                Quorate::CertIssue
            );
            access.push(invocation.text(advice));
        }
        let has_changes = self.clusters.iter().any(|cluster| !cluster.changes.is_empty())
            || self.kubernetes.iter().any(|cluster| !cluster.changes.is_empty());
        if has_changes || !self.other_changes.is_empty() {
            if access.is_empty() {
                access.push("No change".to_owned());
            }
            if losses.is_empty() && !self.is_files_only {
                losses.push("None".to_owned());
            }
            fields.extend(self.kubernetes_fields());
            fields.push(("Other", self.other_changes.clone()));
            // Where no etcd runs, nothing can go down, and nothing is backed up.
            if !self.is_files_only {
                fields.extend(self.rollout_fields(invocation));
            }
            fields.push(("Safeguards", self.safeguards.clone()));
            if !self.warnings.is_empty() {
                fields.push(("Warnings", vec![self.warnings.join("; ")]));
            }
        }
        fields.extend([
            ("Held back", self.held_back.clone()),
            ("Access", access),
            ("Set aside", self.set_aside.clone()),
            ("On disk", self.left_on_disk.clone()),
            ("Old data", old_data),
            ("Data loss", losses),
        ]);
        fields.retain(|(_, lines)| !lines.is_empty());
        // The clusters that a plan creates have no condition between their changes.
        fields.dedup_by(|(label, lines), (previous, earlier)| {
            let is_same = label == previous;
            if is_same {
                earlier.append(lines);
            }
            is_same
        });
        fields
    }

    fn kubernetes_fields(&self) -> Vec<Field> {
        let mut fields = Vec::new();
        for cluster in &self.kubernetes {
            let [condition, changes] = cluster.fields();
            if !cluster.is_new() || self.kubernetes.len() > 1 {
                fields.push(condition);
            }
            fields.push(changes);
        }
        fields
    }

    /// Returns the fields about how the changes of all clusters happen.
    fn rollout_fields(&self, invocation: &Invocation) -> [Field; 7] {
        let nothing = Creation::default();
        let creation = self.creation.as_ref().unwrap_or(&nothing);
        let rollback = self.rollback.description.iter().map(|line| invocation.text(line.clone()));
        [
            ("Permanent", creation.permanent.clone()),
            ("Hosts", creation.hosts.clone()),
            ("Order", [self.order.lines(), creation.order.clone()].concat()),
            ("Keys", creation.keys.clone()),
            ("Backups", creation.backups.clone()),
            ("Downtime", self.downtime()),
            ("Rollback", rollback.collect()),
        ]
    }

    fn downtime(&self) -> Vec<String> {
        let of_etcd = self.clusters.iter().filter_map(|it| Some((&*it.name, it.downtime_line()?)));
        let of_kubernetes = self.kubernetes.iter().flat_map(|cluster| {
            cluster.downtime_lines(&self.order).into_iter().map(|line| (cluster.name(), line))
        });
        let is_ambiguous = self.clusters.len() > 1 || self.kubernetes.len() > 1;
        let line = |(name, line)| if is_ambiguous { format!("{name}: {line}") } else { line };
        of_etcd.chain(of_kubernetes).map(line).collect()
    }
}

impl ClusterSummary {
    /// Summarizes the cluster of a module, unless there is nothing to say about it.
    fn of(
        plan: &Plan,
        module: &ModuleInstance,
        comparisons: &[Comparison<'_>],
    ) -> Option<ClusterSummary> {
        let objects: Vec<&PlannedObject> =
            plan.objects.iter().filter(|object| is_in(object, module)).collect();
        let members: Vec<&PlannedObject> =
            objects.iter().copied().filter(|object| is_member(&object.addr)).collect();
        let probed = plan.conditions.iter().find(|(addr, _)| addr.module == *module);
        let probed = probed.map(|(_, condition)| condition);
        let rollouts: Vec<&Rollout> =
            plan.rollouts.iter().filter(|rollout| changes_module(plan, rollout, module)).collect();

        let is_complete = plan.options.extent == Extent::All && plan.unreached.is_empty();
        let comparisons: Vec<&Comparison<'_>> = comparisons
            .iter()
            .filter(|comparison| is_in(comparison.object, module))
            .filter(|comparison| !is_kubeadm(comparison.object))
            .collect();
        let mut changes = changes(&objects, &members, &comparisons, probed, is_complete);
        changes.extend(new_quorate::change(plan, &members));
        let has_change = |kind| changes.iter().any(|change| change.kind == kind);
        let rotates_ca = has_change(ChangeKind::RotateCa);
        // A plan that continues a rotation lists the step among its changes instead.
        let in_progress =
            if rotates_ca { Vec::new() } else { unfinished_rotations(&members, &objects) };
        let is_involved = plan.involved_members.iter().any(|member| member.module == *module);
        // "No changes" must not hide that the next failure may cost the quorum.
        let mut skipped = plan.unreached.iter().flat_map(|host| &host.objects);
        let lacks_member = skipped.any(|addr| addr.module == *module && is_member(addr));
        let needs_condition = is_involved || (lacks_member && probed.is_some());
        if !needs_condition && changes.is_empty() && in_progress.is_empty() {
            return None;
        }

        let is_files_only = is_files_only(members.iter().copied());
        let (mut condition, is_down) =
            if is_files_only { (FILES_ONLY.to_owned(), false) } else { condition(probed) };
        let is_running = matches!(probed, Some(ClusterCondition::Running(_)));
        if is_running && plan.offline.is_some() {
            condition.push_str(" (assumed)");
        }
        let changes_outside_rollout = |member: &&PlannedObject| {
            member.change.member_changes().is_empty() && !member.change.steps().is_empty()
        };
        let downtime = if is_files_only {
            None
        } else if has_change(ChangeKind::Destroy) {
            Some("Permanent: all etcd members stop".to_owned())
        } else if is_down {
            Some("etcd may be unavailable until its members recover".to_owned())
        } else if rotates_ca && is_running && members.iter().all(changes_outside_rollout) {
            // An expired CA is replaced on all members together.
            Some("All members restart at once".to_owned())
        } else if is_running && members.iter().any(|member| restarts_outside_rollout(member)) {
            // An expired peer CA is replaced, or an interrupted replacement is resumed.
            Some("Members restart without waiting for quorum".to_owned())
        } else {
            let during_restarts = rollouts.iter().copied().find_map(rollout::downtime);
            during_restarts.or_else(|| pause_for_lost_hosts(&members, &rollouts))
        };
        let name = cluster_name(module);
        let earlier_data = plan.earlier_data.iter().filter(|found| found.member.module == *module);
        let earlier_data = earlier_data.cloned().collect();
        Some(ClusterSummary {
            name,
            condition,
            is_files_only,
            in_progress,
            changes,
            has_rollout: !rollouts.is_empty(),
            downtime,
            earlier_data,
        })
    }

    fn is_new(&self) -> bool {
        self.changes.iter().any(|change| change.kind == ChangeKind::Create)
    }

    /// Returns its line in the field `Downtime`, unless nothing changes for a running cluster.
    fn downtime_line(&self) -> Option<String> {
        if self.changes.is_empty() || self.is_files_only {
            return None;
        }
        if self.is_new() && self.downtime.is_none() {
            return None;
        }
        Some(self.downtime.as_deref().unwrap_or(rollout::no_downtime(self.has_rollout)).to_owned())
    }

    fn fields(&self, invocation: &Invocation) -> [Field; 3] {
        let mut condition = vec![format!("{}: {}", self.name, self.condition)];
        // Its changes say that it does not exist yet.
        if self.is_new() && !self.is_files_only {
            condition.clear();
        }
        [
            ("etcd", condition),
            (
                "Unfinished",
                self.in_progress.iter().map(|line| invocation.text(line.clone())).collect(),
            ),
            ("Changes", self.changes.iter().map(|change| change.description.clone()).collect()),
        ]
    }
}

/// Returns true if there are members among `objects`, and all are on directory hosts.
fn is_files_only<'p>(objects: impl IntoIterator<Item = &'p PlannedObject>) -> bool {
    let members = objects.into_iter().filter(|object| is_member(&object.addr));
    let transports: BTreeSet<Option<&str>> = members
        .filter_map(PlannedObject::host)
        .map(|host| host.attr("transport")?.as_str())
        .collect();
    transports == BTreeSet::from([Some("directory")])
}

fn lacks_quorum(condition: &ClusterCondition) -> bool {
    let ClusterCondition::Running(cluster) = condition else { return false };
    cluster.voters_up() < cluster.quorum()
}

/// Returns true if a member restarts to load other CAs, but takes no turn in a rollout.
fn restarts_outside_rollout(member: &PlannedObject) -> bool {
    let Some(before) = member.change.before() else { return false };
    let Some(after) = member.change.after() else { return false };
    let loads_other_cas = before.attr("restarted_for") != after.attr("restarted_for");
    let has_steps = !member.change.steps().is_empty();
    loads_other_cas && has_steps && member.change.member_changes().is_empty()
}

/// Warns that the removal of a member on a lost host can pause writes. etcd waits for its blocked
/// write to that host, and holds a lock that all Raft messages need (`RemovePeer` in
/// rafthttp/transport.go). A host that is up resets the connection instead.
fn pause_for_lost_hosts(members: &[&PlannedObject], rollouts: &[&Rollout]) -> Option<String> {
    let stages = rollouts.iter().flat_map(|rollout| &rollout.stages);
    let leaves = stages.filter(|stage| stage.change.kind == MemberChangeKind::Leave);
    let leaving: Vec<&str> = leaves.map(|stage| &*stage.change.member).collect();
    let mut names = members.iter().filter_map(|member| name_if_left_on_lost_host(member));
    let name = names.find(|name| leaving.contains(name))?;
    Some(format!("Writes can pause for seconds if the host of {name} has just failed"))
}

/// Returns the name of a member that is destroyed without a step on its host. Only a lost host
/// keeps a plan from stopping a member.
fn name_if_left_on_lost_host(member: &PlannedObject) -> Option<&str> {
    let before = member.change.before()?;
    let host = Host::of_object(before)?;
    if member.change.steps().iter().any(|step| step.host.as_ref() == Some(&host)) {
        return None;
    }
    before.attr("name")?.as_str()
}

/// Returns true if a rollout changes a member of this module.
fn changes_module(plan: &Plan, rollout: &Rollout, module: &ModuleInstance) -> bool {
    let mut owners = rollout.stages.iter().filter_map(|stage| plan.objects.get(stage.owner.object));
    owners.any(|owner| owner.addr.module == *module)
}

/// Describes the CA rotations that have begun, as the first member that stays records them.
fn unfinished_rotations(members: &[&PlannedObject], objects: &[&PlannedObject]) -> Vec<Help> {
    let mut staying = members.iter().filter(|member| member.change.after().is_some());
    let Some(member) = staying.find_map(|member| member.change.before()) else { return Vec::new() };
    let existing: Vec<&Value> =
        objects.iter().filter_map(|object| object.change.before()).collect();
    ca_rotation::in_progress(member, &existing)
}

/// Returns true for an object of the cluster's module, or of one that it calls. The root module
/// calls all modules, so only its own objects count.
fn is_in(object: &PlannedObject, module: &ModuleInstance) -> bool {
    if module.0.is_empty() {
        return object.addr.module == *module;
    }
    object.addr.module.0.starts_with(&module.0)
}

/// Describes a cluster at plan time, and returns true if it may not be serving its clients.
fn condition(probed: Option<&ClusterCondition>) -> (String, bool) {
    use ClusterCondition::*;
    let problem = match probed {
        // `-target`, `-exclude` or a `removed` block keeps members out of the plan.
        None => {
            return ("unknown, because this plan does not manage all members".to_owned(), false);
        }
        Some(NotBootstrapped) => return ("does not exist yet".to_owned(), false),
        Some(Running(cluster)) => {
            return (rollout::health_of(cluster), cluster.voters_up() < cluster.quorum());
        }
        Some(Bootstrapping(_)) => "its bootstrap is unfinished".to_owned(),
        Some(Unknown(names)) => format!("unknown, with {} unreachable", some_of(names)),
        Some(Down(_)) => "no voting member responds".to_owned(),
        Some(QueryFailed { member, .. }) => {
            format!("unknown, because the query to {member} failed")
        }
        Some(SplitBrain(_)) => "split brain: the members belong to different clusters".to_owned(),
        Some(MemberListMismatch(_)) => "the members report different member lists".to_owned(),
        Some(Restoring) => "is being restored".to_owned(),
    };
    (problem, true)
}

/// The changed objects that belong to no etcd cluster and to no lost host.
#[derive(Default)]
struct OutsideEtcd<'p> {
    /// Each with the name of its Kubernetes cluster.
    of_kubernetes: Vec<(String, &'p PlannedObject)>,
    rest: Vec<&'p PlannedObject>,
}

impl<'p> OutsideEtcd<'p> {
    fn of(plan: &'p Plan, etcd_modules: &BTreeSet<&ModuleInstance>) -> OutsideEtcd<'p> {
        let kubeadm = plan.objects.iter().filter(|object| is_kubeadm(object));
        let kubernetes_modules = kubeadm.map(|object| &object.addr.module).collect();
        let mut outside = OutsideEtcd::default();
        for object in &plan.objects {
            if object.is_unchanged() || object.addr.is_on_lost_host() {
                continue;
            }
            if !is_kubeadm(object) && etcd_modules.iter().any(|module| is_in(object, module)) {
                continue;
            }
            match control_plane::cluster_of(plan, &kubernetes_modules, object) {
                Some(name) => outside.of_kubernetes.push((name, object)),
                None => outside.rest.push(object),
            }
        }
        outside
    }
}

/// Returns the names of the Kubernetes clusters that store their data in the etcd of a module.
fn kubernetes_clients(plan: &Plan, etcd: &ModuleInstance) -> BTreeSet<String> {
    let members = plan.objects.iter().filter(|object| object.addr.module == *etcd);
    let urls: BTreeSet<&str> =
        members.filter_map(|member| attrs::text(member.change.before()?, "client_url")).collect();
    let mut names = BTreeSet::new();
    for object in plan.objects.iter().filter(|object| is_kubeadm(object)) {
        let Some(before) = object.change.before() else { continue };
        if attrs::texts(before, "endpoints").iter().any(|url| urls.contains(url.as_str())) {
            names.insert(Kubernetes::name_of(&object.addr.module));
        }
    }
    names
}

/// Describes what happens to each lost host.
fn lost_host_changes(plan: &Plan) -> Vec<String> {
    let objects = plan.objects.iter().filter_map(|object| {
        let (address, _) = object.addr.split_lost_host()?;
        Some((address, object))
    });
    let mut lines = Vec::new();
    for (address, objects) in grouped(objects) {
        lines.push(match objects.iter().any(|object| !object.change.steps().is_empty()) {
            true => format!("Clean up the lost host {address}, which has returned"),
            false => format!("Stop watching for the lost host {address}"),
        });
    }
    lines
}

/// Names each unit that these objects start, restart or stop, and counts the other objects.
fn changes_outside_clusters(objects: &[&PlannedObject]) -> Vec<String> {
    let mut interruptions = BTreeSet::new();
    let mut counted = Vec::new();
    for &object in objects {
        let steps = object.change.steps().into_iter();
        let own: Vec<(String, &str)> = steps
            .filter_map(|step| Some((interruption(&step.op)?, &*step.host.as_ref()?.name)))
            .collect();
        if own.is_empty() {
            counted.push(object);
        }
        interruptions.extend(own);
    }
    let mut lines = Vec::new();
    for (interruption, hosts) in grouped(interruptions) {
        lines.push(format!("{interruption} on {}", some_of(hosts)));
    }
    if !counted.is_empty() {
        let resources = count(counted.len(), "resource");
        lines.push(format!("{resources} outside of the clusters: {}", folded::actions(&counted)));
    }
    lines
}

fn interruption(op: &Op) -> Option<String> {
    match op {
        Op::Unit { name, verb: UnitVerb::Restart } => Some(format!("Restart {name}")),
        Op::Unit { name, verb: UnitVerb::Start } => Some(format!("Start {name}")),
        Op::Unit { name, verb: UnitVerb::Stop } => Some(format!("Stop {name}")),
        _ => None,
    }
}
