//! What a removed member or control plane node keeps on its disk, and whether etcd rejects it.

use std::collections::BTreeMap;

use quorate_engine::addr::ModuleInstance;
use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::scope::Goal;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_providers::host::files;
use quorate_providers::pki;

use super::groups::grouped;
use super::objects::{previous, text};
use super::resource_type::ResourceType;
use super::schemas::is_member;

/// What a plan does with a module's `revoke_on_removal`.
#[derive(Clone, Copy, PartialEq)]
pub enum Switch {
    /// The cluster is created with it.
    Created,
    TurnedOn,
    TurnedOff,
}

/// Returns the modules in which a plan changes `revoke_on_removal`.
pub fn revocation_switches(plan: &Plan) -> BTreeMap<&ModuleInstance, Switch> {
    let mut switches = BTreeMap::new();
    let lists =
        plan.objects.iter().filter(|object| ResourceType::of(&object.addr) == ResourceType::PkiCrl);
    for (module, lists) in grouped(lists.map(|list| (&list.addr.module, list))) {
        let members = plan.objects.iter().filter(|object| object.addr.module == *module);
        let members: Vec<&PlannedObject> = members.filter(|it| is_member(&it.addr)).collect();
        // Only the list of a member that stays shows a change of the input.
        let has_staying_member = |list: &&&PlannedObject| {
            let mut same_key = members.iter().filter(|member| member.addr.key == list.addr.key);
            same_key.any(|member| previous(member).is_some() && member.change.after().is_some())
        };
        let revokes = |side: Option<&Value>| side.is_some_and(pki::revokes_on_removal);
        for list in lists.iter().filter(has_staying_member) {
            match (revokes(previous(list)), revokes(list.change.after())) {
                (false, true) => switches.insert(module, Switch::TurnedOn),
                (true, false) => switches.insert(module, Switch::TurnedOff),
                _ => None,
            };
        }
        let is_new = members.iter().all(|member| previous(member).is_none());
        if is_new && lists.iter().any(|list| revokes(list.change.after())) {
            switches.insert(module, Switch::Created);
        }
    }
    switches
}

/// Lists the data, snapshots and keys that stay on each machine that a member or a control plane
/// node leaves.
pub fn left_on_disk(plan: &Plan) -> Vec<String> {
    // `destroy` says what it keeps for the whole cluster.
    if plan.options.goal != Goal::Converge {
        return Vec::new();
    }
    let leaving: Vec<Leaving<'_>> = plan.objects.iter().filter_map(Leaving::of).collect();
    let mut kept = Vec::new();
    for member in leaving.iter().filter(|it| is_member(&it.object.addr)) {
        kept.push((&member.host, "etcd's data".to_owned()));
        if let Some(directory) = snapshot_directory(plan, &member.object.addr.module) {
            kept.push((&member.host, format!("its snapshots in {directory}")));
        }
    }
    for node in leaving.iter().filter(|it| it.is_control_plane_node() && !it.is_cleaned_up()) {
        kept.push((&node.host, "the keys of Kubernetes (its CA's too)".to_owned()));
    }
    for certificate in leaving.iter().filter(|it| !it.is_cleaned_up()) {
        let is_on_removed_machine = leaving.iter().any(|other| {
            other.host == certificate.host
                && (is_member(&other.object.addr) || other.is_control_plane_node())
        });
        if ResourceType::of(&certificate.object.addr) == ResourceType::PkiCertificate
            && is_on_removed_machine
            && let Some(path) = text(certificate.before, "key_path")
        {
            kept.push((&certificate.host, format!("the key {path}")));
        }
    }
    let line = |(host, what): (&Host, Vec<String>)| match what.split_last() {
        Some((last, others)) if !others.is_empty() => {
            format!("{host} keeps {} and {last}", others.join(", "))
        }
        _ => format!("{host} keeps {}", what.concat()),
    };
    grouped(kept).into_iter().map(line).collect()
}

/// An object that a plan removes from its host, or moves to another.
struct Leaving<'p> {
    object: &'p PlannedObject,
    before: &'p Value,
    host: Host,
}

impl<'p> Leaving<'p> {
    fn of(object: &'p PlannedObject) -> Option<Leaving<'p>> {
        let before = object.change.before()?;
        if object.change.after().is_some_and(|after| !files::is_moved(before, after)) {
            return None;
        }
        // An earlier plan has reported a lost host, and no etcd runs on a directory host.
        if object.addr.is_on_lost_host() || files::is_on_directory_host(before) {
            return None;
        }
        // A `removed` block leaves a whole cluster running.
        let is_process =
            is_member(&object.addr) || ResourceType::of(&object.addr) == ResourceType::KubeadmJoin;
        if is_process && object.change.action() == Action::Forget {
            return None;
        }
        Some(Leaving { object, before, host: Host::of_object(before)? })
    }

    /// Returns false if the host is lost, or if the object was imported.
    fn is_cleaned_up(&self) -> bool {
        self.object.change.steps().iter().any(|step| step.host.as_ref() == Some(&self.host))
    }

    fn is_control_plane_node(&self) -> bool {
        ResourceType::of(&self.object.addr) == ResourceType::KubeadmJoin
            && self.before.attr("control_plane").and_then(Value::as_bool) == Some(true)
            && self.before.attr("wiped").and_then(Value::as_bool) != Some(true)
    }
}

/// Returns the directory in which the members of a module have kept their snapshots.
fn snapshot_directory<'p>(plan: &'p Plan, module: &ModuleInstance) -> Option<&'p str> {
    let mut objects = plan.objects.iter().filter(|object| object.addr.module == *module);
    let cluster = previous(
        objects.find(|object| ResourceType::of(&object.addr) == ResourceType::EtcdCluster)?,
    )?;
    let scheduled = cluster.attr("snapshots").and_then(|snapshots| text(snapshots, "directory"));
    scheduled.or_else(|| text(cluster, "snapshot_before_changes"))
}
