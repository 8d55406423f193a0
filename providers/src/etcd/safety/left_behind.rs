//! Finds the certificates that removed members and control plane nodes leave behind, and the lists
//! that must gain them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::{ConfigAddr, InstanceAddr, Key, ModuleInstance};
use quorate_engine::plan::{ScheduledObject, ScheduledPlan};
use quorate_engine::provider::revocations::{
    RecordedCertificates, Revocation, Revocations, SERIAL,
};
use quorate_engine::state::rfc3339;
use quorate_engine::value::Value;
use quorate_engine::world::Host;

use super::model::{EXTERNAL_ETCD, Index, Model};
use super::process::{Setup, is_for_api_server, is_on};
use crate::etcd::topology::clients::is_member;
use crate::host::files;
use crate::tls::bundle;
use crate::{attrs, pki};

const CERTIFICATE: &str = "pki_certificate";

/// Returns what a plan revokes.
pub fn revocations(plan: &ScheduledPlan<'_>, recorded: &RecordedCertificates<'_>) -> Revocations {
    let mut revocations = Revocations { records: records(plan, recorded), ..Default::default() };
    let objects = plan.objects.iter();
    let held: BTreeSet<&str> = objects.filter_map(|it| attrs::text(it.after?, SERIAL)).collect();
    let mut in_effect: BTreeSet<&Revocation> =
        recorded.revocations.iter().chain(&revocations.records).collect();
    in_effect.retain(|revocation| revocation.is_in_effect(&held));

    for object in plan.objects.iter().filter(|object| object.kind() == "pki_crl") {
        let Some(list) = object.after else { continue };
        let of_module = in_effect.iter().filter(|it| it.module == object.addr.module);
        let Some(update) = pki::list_update(object.addr, list, of_module.copied()) else {
            continue;
        };
        if object.is_planned {
            revocations.updates.push(update);
        } else {
            revocations.postponed.extend(update.step.host.map(|host| host.name.to_string()));
        }
    }
    revocations
}

/// The members of one module, which has at least one after the plan.
struct Cluster<'p> {
    module: &'p ModuleInstance,
    /// How the members ran that the plan removes, or moves to another machine.
    leaving: Vec<Setup<'p>>,
    /// How the members and the API servers run after the plan.
    planned: Vec<Setup<'p>>,
    /// The blocks that have the members' own certificates.
    member_blocks: BTreeSet<ConfigAddr>,
    /// The CA bundles of the members, before and after the plan.
    bundles: Vec<&'p str>,
    /// True if the configuration has the cluster's API servers, or has had them until this plan.
    has_api_servers: bool,
}

/// What a plan does with the files of a certificate.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    /// They are gone already, as from a machine that was reinstalled.
    Vanished,
    /// They are deleted, or their host is lost.
    Removed,
    /// They stay on their host, because they were imported or are outside the plan's scope.
    Untouched,
}

/// A `pki_certificate` that a plan does not keep where it is.
struct Candidate<'p> {
    object: &'p ScheduledObject<'p>,
    recorded: &'p Value,
    host: Host,
    fate: Fate,
}

fn records(plan: &ScheduledPlan<'_>, recorded: &RecordedCertificates<'_>) -> BTreeSet<Revocation> {
    let certificates = || plan.objects.iter().filter(|object| object.kind() == CERTIFICATE);
    let candidates: Vec<Candidate<'_>> =
        certificates().filter_map(|object| Candidate::of(plan, recorded, object)).collect();
    if candidates.is_empty() {
        return BTreeSet::new();
    }
    let index = Index::of(plan);
    let models = Model::of(plan, &index);
    let now = rfc3339(plan.now);

    let mut records = BTreeSet::new();
    for cluster in Cluster::all(plan, recorded, &models) {
        let left: Vec<&Candidate<'_>> =
            candidates.iter().filter(|candidate| cluster.leaves(candidate, &index)).collect();
        // One certificate can be on several hosts, as after kubeadm's guide to external etcd.
        let staying =
            certificates().filter(|object| !left.iter().any(|it| it.object.addr == object.addr));
        let kept: BTreeSet<&str> =
            staying.filter_map(|object| attrs::text(object.after?, SERIAL)).collect();
        let mut record = |host: &Host, addr: &InstanceAddr, current: Option<&str>| {
            let name = addr.instance().to_string();
            let mut serials = BTreeSet::new();
            for issued in recorded.issued.iter().filter(|issued| issued.not_after >= now) {
                if issued.name == name || Some(issued.serial.as_str()) == current {
                    serials.insert(issued.serial.clone());
                }
            }
            serials.retain(|serial| !kept.contains(serial.as_str()));
            if !serials.is_empty() {
                let module = cluster.module.clone();
                records.insert(Revocation { module, host: Some(host.name.to_string()), serials });
            }
        };
        for candidate in &left {
            record(&candidate.host, candidate.object.addr, attrs::text(candidate.recorded, SERIAL));
        }
        for member in &cluster.leaving {
            for addr in former_objects(plan, recorded, cluster.module, member) {
                record(&member.host, &addr, None);
            }
        }
    }
    records
}

/// Returns the certificates that a member has had in objects which no longer exist. A member that
/// was converted from kubeadm's static pod still has those of the pod on its disk.
fn former_objects(
    plan: &ScheduledPlan<'_>,
    recorded: &RecordedCertificates<'_>,
    module: &ModuleInstance,
    member: &Setup<'_>,
) -> BTreeSet<InstanceAddr> {
    let name = attrs::text(member.attrs, "name");
    let mut former = BTreeSet::new();
    for issued in recorded.issued.iter().filter(|issued| !issued.is_client) {
        let Ok(addr) = issued.name.parse::<InstanceAddr>() else { continue };
        let Some(Key::Name(key)) = &addr.key else { continue };
        // Only the modules are known to key a member's own certificates by its name.
        let is_of_module = matches!(&*addr.block.name, "stacked" | "member_peer");
        if !is_of_module || addr.module != *module || key.split('/').next() != name {
            continue;
        }
        if !plan.objects.iter().any(|object| *object.addr == addr) {
            former.insert(addr);
        }
    }
    former
}

/// Returns the blocks of the certificates that `members` present after a plan.
fn presented_blocks(plan: &ScheduledPlan<'_>, members: &[Setup<'_>]) -> BTreeSet<ConfigAddr> {
    let mut blocks = BTreeSet::new();
    for object in plan.objects.iter().filter(|object| object.kind() == CERTIFICATE) {
        if object.after.is_some_and(|after| members.iter().any(|member| member.presents(after))) {
            blocks.insert(object.addr.config());
        }
    }
    blocks
}

impl<'p> Candidate<'p> {
    fn of(
        plan: &ScheduledPlan<'_>,
        recorded: &'p RecordedCertificates<'_>,
        object: &'p ScheduledObject<'p>,
    ) -> Option<Candidate<'p>> {
        if let Some(vanished) = recorded.vanished.get(object.addr) {
            let host = Host::of_object(vanished)?;
            return Some(Candidate { object, recorded: vanished, host, fate: Fate::Vanished });
        }
        let before = object.before?;
        if object.is_planned && object.after.is_some_and(|after| !files::is_moved(before, after)) {
            return None;
        }
        let host = Host::of_object(before)?;
        let is_removed = object.destroy.is_some() || (plan.is_lost)(&host);
        let fate = if is_removed { Fate::Removed } else { Fate::Untouched };
        Some(Candidate { object, recorded: before, host, fate })
    }
}

impl<'p> Cluster<'p> {
    /// The members are grouped by module, like their lists. That includes those on directory hosts,
    /// which are in no model.
    fn all(
        plan: &'p ScheduledPlan<'p>,
        recorded: &'p RecordedCertificates<'_>,
        models: &[Model<'p>],
    ) -> Vec<Cluster<'p>> {
        let mut by_module: BTreeMap<&ModuleInstance, Vec<&ScheduledObject<'_>>> = BTreeMap::new();
        for member in plan.objects.iter().filter(|object| is_member(object.kind())) {
            by_module.entry(&member.addr.module).or_default().push(member);
        }
        by_module.retain(|_, members| members.iter().any(|member| member.after.is_some()));

        let mut clusters = Vec::new();
        for (module, members) in by_module {
            let mut leaving = Vec::new();
            let mut planned = Vec::new();
            for member in members {
                let before = member.before.or_else(|| recorded.vanished.get(member.addr));
                if let Some(before) = before
                    && member.after.is_none_or(|after| files::is_moved(before, after))
                {
                    leaving.extend(Setup::of_member(before));
                }
                planned.extend(member.after.and_then(Setup::of_member));
            }
            let setups = leaving.iter().chain(&planned);
            let bundles = setups.filter_map(|setup| setup.loaded_bundle).collect();

            let member_blocks = presented_blocks(plan, &planned);

            let mut has_api_servers = false;
            for model in models {
                if model.observed.members.keys().any(|member| member.module == *module) {
                    has_api_servers |= model.clients.iter().any(|it| it.kind() == EXTERNAL_ETCD);
                }
                planned.extend(model.api_servers().filter_map(|server| server.planned.clone()));
            }
            clusters.push(Cluster {
                module,
                leaving,
                planned,
                member_blocks,
                bundles,
                has_api_servers,
            });
        }
        clusters
    }

    /// Returns true if a certificate gives access to this cluster, and nothing needs it after the
    /// plan.
    fn leaves(&self, candidate: &Candidate<'_>, index: &Index<'_>) -> bool {
        let certificate = candidate.recorded;
        if candidate.fate != Fate::Vanished && self.is_needed(certificate) {
            return false;
        }
        if is_for_api_server(certificate) {
            return self.leaves_api_server(candidate, index);
        }
        if self.leaving.iter().any(|member| member.presents(certificate)) {
            return true;
        }
        if self.is_of_abandoned_machine(candidate) {
            return true;
        }
        // The object goes on with a new certificate, on this machine or on another.
        let is_reissued = candidate.fate == Fate::Vanished || candidate.object.apply.is_some();
        let mut members = self.planned.iter();
        is_reissued
            && candidate.object.addr.module == *self.module
            && candidate.object.after.is_some_and(|after| members.any(|it| it.presents(after)))
    }

    /// Returns true if a machine got a member's certificate, but leaves the configuration without a
    /// member, as after an apply that stopped early. It may have kept a copy of the key.
    fn is_of_abandoned_machine(&self, candidate: &Candidate<'_>) -> bool {
        let addr = candidate.object.addr;
        let is_for_member =
            addr.module == *self.module && self.member_blocks.contains(&addr.config());
        let stays = self.planned.iter().any(|setup| is_on(Some(candidate.recorded), &setup.host));
        is_for_member && !stays && candidate.fate != Fate::Untouched
    }

    fn is_needed(&self, certificate: &Value) -> bool {
        self.planned.iter().any(|setup| setup.presents(certificate))
    }

    fn leaves_api_server(&self, candidate: &Candidate<'_>, index: &Index<'_>) -> bool {
        // kubeadm's guide has the user copy this certificate from a member to the control plane.
        // Only a configuration that has the API servers shows that none of them uses such a copy.
        if !self.has_api_servers {
            return false;
        }
        let ca = candidate.recorded.attr("ca").and_then(|ca| attrs::text(ca, "certificate_pem"));
        let is_trusted =
            ca.is_some_and(|ca| self.bundles.iter().any(|bundle| bundle::holds(bundle, ca)));
        if !is_trusted {
            return false;
        }
        match candidate.fate {
            Fate::Vanished | Fate::Removed => true,
            // An API server that the configuration has dropped may still run with these files.
            Fate::Untouched => index.is_reset(&candidate.host),
        }
    }
}
