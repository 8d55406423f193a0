//! The summary's field `Access`: who or what can newly read, write, decrypt or run something, and
//! who no longer can.
//!
//! The author of a change may want to hide it. So a setting counts as a change of access unless
//! [`routine`] lists it, and no list of addresses, holders, images or grants is shortened. Only
//! [`many_workers`] are counted.

mod certificates;
mod copied_keys;
mod firewall;
mod hosts;
mod imported_names;
mod initial;
mod key_rotation;
mod listeners;
mod manifests;
mod many_workers;
mod pod_network;
mod recipients;
mod resources;
mod revocations;
mod routine;
mod sentences;
mod state_values;
mod unexplained;
mod users;

use std::collections::BTreeSet;

use quorate_engine::plan::Plan;
use serde::Serialize;

use super::groups::grouped;
use super::objects::{cluster_name, host_of, is_kubeadm, previous};
use super::schemas::is_member;
use super::settings::Comparison;
use crate::review::resource_type::ResourceType;

pub use initial::is_flannel_of_init;
pub use routine::is_routine;

/// The direction of a change of access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// A person, host or program gains access.
    Grant,
    /// Quorate cannot tell the direction, so a reviewer must.
    Change,
    /// A person, host or program loses access.
    Revoke,
}

/// The means of an access. Policies match on these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessKind {
    /// An address on which etcd listens, or which it advertises.
    Listener,
    /// The sources that may connect to etcd, or send packets to pods.
    Firewall,
    /// A setting of etcd that is not known to be routine, such as a TLS flag.
    Authentication,
    /// A trusted CA.
    Ca,
    /// The holder of a certificate, or the names in it.
    Certificate,
    /// A revoked certificate.
    Revocation,
    /// An age recipient of the state, or what the recipients can decrypt.
    StateRecipient,
    /// An age recipient of uploaded snapshots.
    BackupRecipient,
    /// A key that signs the state.
    SigningKey,
    /// A bucket or directory that receives snapshots.
    BackupDestination,
    /// A user or secret of the snapshot job.
    Credential,
    /// A command or unit that runs, or the user and environment of etcd.
    Command,
    /// The source of an image, binary, package or kernel module.
    Software,
    /// A file or directory that the configuration defines itself.
    File,
    /// A machine, the connection to it, or its system settings.
    Host,
    /// A setting of Kubernetes that is not known to be routine.
    Kubernetes,
    /// A user of Kubernetes, with their role and their kubeconfigs.
    User,
    /// A host gets other bytes, and no setting says why.
    Unexplained,
}

/// One change of access.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Access {
    /// The direction.
    pub effect: Effect,
    /// The means.
    pub kind: AccessKind,
    /// A sentence for people.
    pub description: String,
}

impl Access {
    /// Returns an access that is gained.
    pub fn grant(kind: AccessKind, description: impl Into<String>) -> Access {
        Access { effect: Effect::Grant, kind, description: description.into() }
    }

    /// Returns a change whose direction is not known.
    pub fn change(kind: AccessKind, description: impl Into<String>) -> Access {
        Access { effect: Effect::Change, kind, description: description.into() }
    }

    /// Returns an access that is lost.
    pub fn revoke(kind: AccessKind, description: impl Into<String>) -> Access {
        Access { effect: Effect::Revoke, kind, description: description.into() }
    }

    /// Returns the description after the symbol of its effect.
    pub fn line(&self) -> String {
        let symbol = match self.effect {
            Effect::Grant => '+',
            Effect::Change => '~',
            Effect::Revoke => '-',
        };
        format!("{symbol} {}", self.description)
    }
}

/// Returns a plan's changes of access, the grants first.
pub fn of(plan: &Plan, comparisons: &[Comparison<'_>]) -> Vec<Access> {
    let members = plan.objects.iter().filter(|object| is_member(&object.addr));
    let members = members.filter(|member| member.change.after().is_some());
    let clusters: BTreeSet<_> = members.clone().map(|member| &member.addr.module).collect();
    let mut member_hosts: BTreeSet<&str> =
        members.clone().filter(|member| previous(member).is_some()).filter_map(host_of).collect();
    if member_hosts.is_empty() {
        member_hosts = members.filter_map(host_of).collect();
    }

    let mut found = Vec::new();
    for comparison in comparisons {
        let module = &comparison.object.addr.module;
        let cluster = clusters.iter().rfind(|cluster| module.0.starts_with(&cluster.0));
        let of_network = pod_network::access(plan, comparison);
        for mut access in of_object(plan, comparison).into_iter().chain(of_network) {
            if clusters.len() > 1
                && let Some(cluster) = cluster
            {
                access.description = format!("{}: {}", cluster_name(cluster), access.description);
            }
            found.push((access, host_of(comparison.object)));
        }
    }

    let listed: Vec<&Access> = found.iter().map(|(access, _)| access).collect();
    let mut unexplained = Vec::new();
    for comparison in comparisons {
        let access = unexplained::access(plan, comparison, comparisons, &listed);
        unexplained.extend(access.map(|access| (access, host_of(comparison.object))));
    }
    found.extend(unexplained);

    let mut all = recipients::access(plan);
    all.extend(state_values::access(plan));
    all.extend(hosts::access(plan));
    all.extend(revocations::access(plan));
    all.extend(certificates::locked_out_clients(plan));
    for (mut access, hosts) in grouped(found) {
        // What an object without a host shares, such as `kubeadm_cluster`, holds for all nodes.
        let hosts: Option<BTreeSet<&str>> = hosts.into_iter().collect();
        if let Some(hosts) = hosts.filter(|hosts| *hosts != member_hosts) {
            access.description += &format!(" (on {})", many_workers::names(hosts));
        }
        all.push(access);
    }
    all.sort_by_key(|access| (access.effect, access.kind));
    all
}

/// Describes all settings of Kubernetes after a plan that are not known to be routine.
pub fn kubernetes_access(plan: &Plan) -> Vec<String> {
    let mut lines = Vec::new();
    for object in plan.objects.iter().filter(|object| is_kubeadm(object)) {
        let comparison = &Comparison::with_defaults(plan, object);
        for setting in comparison.settings.iter().filter(|setting| !is_routine(comparison, setting))
        {
            let sentences = sentences::of(plan, comparison, setting).into_iter();
            lines.extend(sentences.map(|access| (access.description, host_of(comparison.object))));
        }
    }
    let with_hosts = |(line, hosts): (String, Vec<Option<&str>>)| match hosts
        .into_iter()
        .collect::<Option<BTreeSet<&str>>>()
    {
        Some(hosts) => format!("{line} (on {})", many_workers::names(hosts)),
        None => line,
    };
    grouped(lines).into_iter().map(with_hosts).collect()
}

fn of_object(plan: &Plan, comparison: &Comparison<'_>) -> Vec<Access> {
    if is_flannel_of_init(plan, comparison.object) {
        return Vec::new();
    }
    if let Some(lines) = manifests::access(comparison) {
        return lines;
    }
    if let Some(lines) = users::access(comparison.object) {
        return lines;
    }
    if let Some(whole) = resources::access(comparison) {
        return vec![whole];
    }
    let mut all = listeners::access(comparison);
    let has_listeners = !all.is_empty();
    for setting in &comparison.settings {
        if is_routine(comparison, setting) {
            continue;
        }
        if has_listeners && listeners::covers(setting) {
            continue;
        }
        all.extend(sentences::of(plan, comparison, setting));
    }
    if comparison.resource_type() == ResourceType::KubeadmCluster && comparison.is_new() {
        let description = "The recipients of the state can decrypt the keys of Kubernetes";
        all.push(Access::grant(AccessKind::StateRecipient, description));
    }
    all.extend(key_rotation::access(comparison.object));
    all.extend(firewall::access(plan, comparison));
    all.extend(certificates::trusted_cas(comparison));
    all.extend(certificates::new_holder(plan, comparison));
    all
}
