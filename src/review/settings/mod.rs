//! Finds the settings that a plan changes, with their old and new values.
//!
//! A new object has no old values. On a host that joins, it is compared with the same object on
//! another host, so that a new member lists nothing but what sets it apart.

mod derived;
mod setting;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::{BlockAddr, InstanceAddr, Key};
use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::provider::schema::Role;
use quorate_engine::scope::Goal;
use quorate_engine::value::{Text, Value};
use quorate_providers::builtin_block::{BuiltinBlock, is_in_snapshot_job};
use quorate_providers::kube_formats::fields;

use super::objects::{host_label, is_member_or_node, previous};
use super::resource_type::ResourceType;
use super::schemas::schema;
use super::value_diff::names;

pub use setting::{Elements, Setting};

/// The attributes that contain a Kubernetes document as YAML.
pub const KUBERNETES_DOCUMENTS: [&str; 3] =
    ["cluster_configuration", "kubelet_configuration", "kubelet_patch"];

/// What an object is compared with.
#[derive(Clone, Copy)]
pub enum Baseline<'p> {
    /// Its own attributes before the plan.
    Own(&'p Value),
    /// The attributes that another instance of its block had before the plan.
    Sibling(&'p InstanceAddr, &'p Value),
    /// The defaults of its type.
    Defaults,
}

/// A changed object, and the settings in which it differs from its baseline.
pub struct Comparison<'p> {
    pub object: &'p PlannedObject,
    pub baseline: Baseline<'p>,
    /// True if a built-in module decides the object's content, and the user only some inputs.
    pub is_generated: bool,
    /// True if the object is deleted, and no other instance of its block stays.
    pub removes_block: bool,
    /// The differences, without those that only follow from another change.
    pub settings: Vec<Setting>,
    /// True if an input of a generated file follows a change of a member or a node.
    pub follows_machines: bool,
}

impl<'p> Comparison<'p> {
    /// Compares each object that a plan creates, updates or deletes.
    pub fn all(plan: &'p Plan) -> Vec<Comparison<'p>> {
        // Neither a renewal nor `destroy` applies a configuration.
        if plan.options.goal != Goal::Converge {
            return Vec::new();
        }
        let blocks = Blocks::of(plan);
        let members = derived::Members::of(plan);
        let mut comparisons = Vec::new();
        for object in plan.objects.iter().filter(|object| is_compared(object)) {
            // The name of a block proves nothing, because anyone can choose it.
            let is_generated = plan.builtin.contains_key(&object.addr)
                && BuiltinBlock::of(&object.addr) != Some(BuiltinBlock::HostPreparation);
            let mut comparison = Comparison {
                object,
                baseline: blocks.baseline(object, is_generated),
                is_generated,
                removes_block: !blocks.staying.contains(&block_of(&object.addr)),
                settings: Vec::new(),
                follows_machines: false,
            };
            let mut settings = comparison.own_attributes(&members);
            if comparison.is_new() && comparison.resource_type() == ResourceType::KubeadmJoin {
                settings = without_old_values(settings);
            }
            let (followed, own): (Vec<Setting>, Vec<Setting>) =
                comparison.module_inputs(plan).into_iter().partition(|it| members.explain(it));
            settings.extend(own);
            comparison.follows_machines = !followed.is_empty();
            comparison.settings = settings;
            comparisons.push(comparison);
        }
        comparisons
    }

    /// Compares an object of a built-in module with the defaults of its type, even if the plan only
    /// imports it.
    pub fn with_defaults(plan: &'p Plan, object: &'p PlannedObject) -> Comparison<'p> {
        let mut comparison = Comparison {
            object,
            baseline: Baseline::Defaults,
            is_generated: true,
            removes_block: false,
            settings: Vec::new(),
            follows_machines: false,
        };
        comparison.settings = comparison.own_attributes(&derived::Members::of(plan));
        comparison
    }

    /// Returns the resource type.
    pub fn resource_type(&self) -> ResourceType {
        ResourceType::of(&self.object.addr)
    }

    /// Returns the name of the resource type.
    pub fn kind(&self) -> &'p str {
        &self.object.addr.block.kind
    }

    /// Returns the attributes of the baseline.
    pub fn old(&self) -> Option<&'p Value> {
        match self.baseline {
            Baseline::Own(old) | Baseline::Sibling(_, old) => Some(old),
            Baseline::Defaults => None,
        }
    }

    /// Returns the attributes after the plan, unless the object is deleted.
    pub fn after(&self) -> Option<&'p Value> {
        self.object.change.after()
    }

    /// Returns true if the state does not have the object yet.
    pub fn is_new(&self) -> bool {
        !matches!(self.baseline, Baseline::Own(_))
    }

    /// Returns the differing attributes, without those that only follow from another change.
    fn own_attributes(&self, members: &derived::Members<'_>) -> Vec<Setting> {
        let mut settings = self.attributes();
        settings.retain(|setting| !derived::is_derived(self, setting, members));
        settings
    }

    fn attributes(&self) -> Vec<Setting> {
        let Some(after) = self.after() else { return Vec::new() };
        let mut settings = Vec::new();
        for attr in schema(self.kind()).iter().flat_map(|schema| schema.attrs.iter()) {
            let old = match (&attr.role, self.old()) {
                (Role::Computed, _) => continue,
                _ if attr.is_write_only => continue,
                (_, Some(old)) => part(old, attr.name),
                (Role::Optional(default), None) => Some(default.clone()),
                (_, None) => None,
            };
            let mut sides = [old, part(after, attr.name)];
            if KUBERNETES_DOCUMENTS.contains(&attr.name) {
                let as_fields = |yaml: Value| document_fields(attr.name, &yaml).unwrap_or(yaml);
                sides = sides.map(|side| side.map(as_fields));
            }
            let [old, new] = &sides;
            settings.extend(Setting::between(attr.name, old.as_ref(), new.as_ref()));
        }
        settings
    }

    /// Compares the inputs that a built-in module names for a generated file. The state has no
    /// sensitive input, so one counts as changed whenever its file does.
    fn module_inputs(&self, plan: &Plan) -> Vec<Setting> {
        let addr = &self.object.addr;
        if self.after().is_none() && !self.removes_block {
            return Vec::new();
        }
        let recorded = match self.baseline {
            Baseline::Sibling(sibling, _) => plan.previously_reviewed.get(sibling),
            Baseline::Own(_) | Baseline::Defaults => plan.previously_reviewed.get(addr),
        };
        let recorded = recorded.into_iter().flatten();
        let old = Value::object(recorded.map(|(name, json)| (name.clone(), Value::from(json))));
        let review = plan.builtin.get(addr);
        if review.is_some_and(|review| review.is_sensitive() || review.is_unknown()) {
            return Setting::between("inputs", Some(&old), review);
        }
        let plain = plan.reviewed_values(addr);
        let mut settings = Vec::new();
        for name in names([Some(&old), review]) {
            // Both sides pass through JSON, which does not tell a list from a tuple.
            let new = plain.get(name).map(Value::from).or_else(|| part(review?, name));
            settings.extend(Setting::between(name, old.attr(name), new.as_ref()));
        }
        settings
    }
}

/// Keeps what a new node declares. The nodes of a cluster differ on purpose, so the taints and the
/// flags of another one are not something that this one loses.
fn without_old_values(settings: Vec<Setting>) -> Vec<Setting> {
    let declared = settings.into_iter().filter(|setting| setting.new.is_some());
    declared.map(|setting| Setting { old: None, ..setting }).collect()
}

fn part(object: &Value, name: &str) -> Option<Value> {
    Some(object.attr(name)?.clone().sensitive_if(object.is_sensitive()))
}

fn is_compared(object: &PlannedObject) -> bool {
    if object.addr.is_on_lost_host() || schema(&object.addr.block.kind).is_none() {
        return false;
    }
    // Such an import only records what the host already has.
    if object.importing.is_some() && object.host().is_some() && object.change.steps().is_empty() {
        return false;
    }
    !matches!(object.change.action(), Action::NoOp | Action::Read | Action::Forget)
}

/// Turns a Kubernetes document into a map from the paths of its fields to their values.
fn document_fields(attribute: &str, yaml: &Value) -> Option<Value> {
    if yaml.is_sensitive() {
        return None;
    }
    let mut fields = match attribute {
        "kubelet_patch" => fields::of_patch(yaml.as_str()?)?,
        _ => fields::of_declared(yaml.as_str()?)?,
    };
    volumes::merge(&mut fields);
    let fields = fields.into_iter().map(|(path, value)| {
        let value = Value::string(value).sensitive_if(fields::may_be_secret(&path));
        (path, value)
    });
    Some(Value::object(fields))
}

/// The module calls and the name that the instances of a block on all hosts have in common.
type Block = (Vec<(Text, Option<Key>)>, BlockAddr);

fn block_of(addr: &InstanceAddr) -> Block {
    let mut calls = addr.module.0.to_vec();
    // The snapshot job is a module with an instance for each host.
    if is_in_snapshot_job(addr)
        && let Some((_, key)) = calls.last_mut()
    {
        *key = None;
    }
    (calls, addr.block.clone())
}

/// The objects of a plan by block.
#[derive(Default)]
struct Blocks<'p> {
    existing: BTreeMap<Block, Baseline<'p>>,
    staying: BTreeSet<Block>,
    joining_hosts: BTreeSet<String>,
}

impl<'p> Blocks<'p> {
    fn of(plan: &'p Plan) -> Blocks<'p> {
        let mut blocks = Blocks::default();
        for object in &plan.objects {
            let block = block_of(&object.addr);
            if object.change.after().is_some() {
                blocks.staying.insert(block.clone());
            }
            if let Some(old) = previous(object) {
                blocks.existing.insert(block, Baseline::Sibling(&object.addr, old));
            } else if is_member_or_node(object) {
                blocks.joining_hosts.extend(host_label(object));
            }
        }
        blocks
    }

    fn baseline(&self, object: &'p PlannedObject, is_generated: bool) -> Baseline<'p> {
        if let Some(old) = previous(object) {
            return Baseline::Own(old);
        }
        // The instances of a block without a host, such as two CAs, are not copies of each other.
        let Some(host) = host_label(object) else { return Baseline::Defaults };
        // Unless the host joins, one more copy of a handwritten file or unit is a change itself.
        if !is_generated && !self.joining_hosts.contains(&host) {
            return Baseline::Defaults;
        }
        // The new host may be trusted less than those that have the secret, as a worker is.
        if !is_generated && object.change.after().is_some_and(Value::has_sensitive) {
            return Baseline::Defaults;
        }
        self.existing.get(&block_of(&object.addr)).copied().unwrap_or(Baseline::Defaults)
    }
}
