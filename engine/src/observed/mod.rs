//! The host observations that a plan is based on.

pub mod clock_skew;
pub mod returned_host;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clock_skew::ClockSkew;
use returned_host::ReturnedHost;
use serde::{Deserialize, Serialize};

use crate::addr::InstanceAddr;
use crate::advice::help;
use crate::diag::Diagnostic;
use crate::evaluation::Tables;
use crate::provider::host_checks::{ControlPlaneCondition, EarlierData};
use crate::provider::{Registry, Seen};
use crate::quorum::{ObservedMember, host_address};
use crate::value::{Text, Value};
use crate::world::{Host, Machine, WorldError};

/// The observations of hosts and objects.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Observed {
    /// The objects in the state, and existing objects at the locations of new ones.
    pub objects: BTreeMap<InstanceAddr, Seen>,
    /// What already exists at the new location of each object that moves.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub destinations: BTreeMap<InstanceAddr, Seen>,
    /// The objects that would move to another name of one of their own files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aliases: BTreeMap<InstanceAddr, Alias>,
    /// Data sources, with the configuration that they were read with and the result.
    pub data: BTreeMap<InstanceAddr, (Value, Value)>,
    /// The previous address of each object that was renamed.
    pub renamed: BTreeMap<InstanceAddr, InstanceAddr>,
    /// The members of all clusters.
    pub members: BTreeMap<InstanceAddr, ObservedMember>,
    /// The members that were not contacted because they are outside the plan's scope. They count
    /// as unreachable.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub skipped_members: BTreeSet<InstanceAddr>,
    /// The lost hosts that have responded, by their keys in the state.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub returned: BTreeMap<Text, ReturnedHost>,
    /// What earlier clusters have left on the hosts of the clusters that the plan bootstraps.
    pub earlier_data: Vec<EarlierData>,
    /// The condition of the control planes in the state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub control_planes: Vec<ControlPlaneCondition>,
    /// What the provider has read about the machines that the plan disrupts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survey: Option<serde_json::Value>,
    /// Warnings and findings, each with the object it refers to.
    #[serde(skip)]
    pub remarks: Vec<(InstanceAddr, Diagnostic)>,
    /// The hosts whose clocks differ too much from the local clock.
    #[serde(skip)]
    pub clock_skew: ClockSkew,
    /// The hosts that the refresh has queried.
    #[serde(skip)]
    pub contacted: BTreeSet<Host>,
    /// The hosts that `-exclude` forbids to contact.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub excluded: BTreeSet<Host>,
    /// The unreachable workers that the operator has cordoned.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub in_repair: BTreeSet<Host>,
    /// True if no host was read, and everything is derived from the state.
    #[serde(skip)]
    pub is_assumed: bool,
    /// The results of the last wave's evaluation of the configuration. They only save time: a plan
    /// is the same without them, as when a saved plan is made again.
    #[serde(skip)]
    pub evaluation: Option<Arc<Tables>>,
    /// Hosts that could not be read.
    #[serde(with = "pairs")]
    pub failed: BTreeMap<Host, WorldError>,
}

/// Serializes a map as a list of pairs, because JSON keys must be strings.
mod pairs {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serializer};

    use crate::world::{Host, WorldError};

    pub fn serialize<S: Serializer>(
        map: &BTreeMap<Host, WorldError>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(map)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<Host, WorldError>, D::Error> {
        Vec::<(Host, WorldError)>::deserialize(deserializer).map(BTreeMap::from_iter)
    }
}

/// Two paths that name the same file, through a link or a bind mount.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Alias {
    /// The path in the state.
    pub old_path: String,
    /// The configured path.
    pub new_path: String,
}

impl Observed {
    /// Returns true if a host is unreachable or excluded.
    pub(crate) fn is_missing(&self, host: &Host) -> bool {
        self.failed.contains_key(host) || self.excluded.contains(host)
    }

    /// Returns the members whose current or configured hosts the refresh has queried.
    pub(crate) fn members_on_contacted_hosts(&self) -> BTreeSet<InstanceAddr> {
        let mut members = BTreeSet::new();
        for (addr, member) in &self.members {
            let ends = member.existing.iter().chain(&member.configured);
            if ends.filter_map(Host::of_object).any(|host| self.contacted.contains(&host)) {
                members.insert(addr.clone());
            }
        }
        members
    }

    /// Returns true if the refresh has found an object on another host than the `configured` one.
    pub(crate) fn is_on_other_host(&self, addr: &InstanceAddr, configured: &Value) -> bool {
        let Some(Seen::Present(seen)) = self.objects.get(addr) else { return false };
        let Some(configured_host) = host_address(configured) else { return false };
        host_address(seen).is_some_and(|host| host != configured_host)
    }

    /// Returns the machines of the hosts that were read, if they report a machine id.
    pub fn machines(&self, registry: &Registry) -> Vec<Machine> {
        let machine = |(addr, (config, result)): (&InstanceAddr, &(Value, Value))| {
            let id = result.attr("machine_id")?.as_str()?;
            let source = registry.find_data_source(&addr.block.kind)?;
            let machine = Machine::new(&source.look(config).first()?.host, id.into());
            Some(Machine { facts: source.lasting_facts(result), ..machine })
        };
        self.data.iter().filter_map(machine).collect()
    }

    /// Returns one error per kind of host failure, merging the help lines (such as commands) of all
    /// affected hosts.
    pub fn host_errors(&self) -> Vec<Diagnostic> {
        let mut host_errors: Vec<(Diagnostic, Vec<&str>)> = Vec::new();
        for (host, error) in &self.failed {
            let group = host_errors.iter_mut().find(|(first, _)| first.summary == error.summary);
            let Some((first, others)) = group else {
                host_errors.push((error.diagnostic(), Vec::new()));
                continue;
            };
            others.push(&host.name);
            let help = first.help.get_or_insert_default();
            for line in error.help.iter().flat_map(|help| help.lines()) {
                if !help.lines().contains(&line) {
                    *help += help!("\n{}", line);
                }
            }
        }
        let summarize = |(mut cause, others): (Diagnostic, Vec<&str>)| {
            if !others.is_empty() {
                cause
                    .detail
                    .push_str(&format!("\nThe same error occurred for {}.", others.join(", ")));
            }
            cause
        };
        host_errors.into_iter().map(summarize).collect()
    }
}
