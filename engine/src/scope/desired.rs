//! Determines the desired objects of a configuration before all data sources have been read.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Extent, ImportedObject, PlanOptions, Targeting};
use crate::addr::{InstanceAddr, Mode};
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::{
    Configured, EvalMode, Evaluator, Inputs, InstanceAt, InstanceHandler, NodeRef, Tables, visible,
};
use crate::observed::Observed;
use crate::provider::Resource;
use crate::state::{State, Status};
use crate::value::Value;

/// The objects and data sources of a configuration, as far as they are known.
pub(crate) struct Desired {
    pub objects: BTreeMap<InstanceAddr, Value>,
    /// The objects to import, with the attributes derived from their import IDs.
    pub imports: BTreeMap<InstanceAddr, Value>,
    pub data: BTreeMap<InstanceAddr, Configured>,
    /// The addresses of instances by their nodes. Only a partial plan needs them.
    pub places: BTreeMap<NodeRef, InstanceAddr>,
    pub tables: Arc<Tables>,
}

struct Collector<'a> {
    state: &'a State,
    observed: &'a Observed,
    inputs: &'a Inputs,
    options: &'a PlanOptions,
    desired: Desired,
    is_partial: bool,
}

impl Collector<'_> {
    /// Records a resource, and returns the best available guess of its value.
    fn managed(&mut self, instance: &InstanceAt<'_>, configured: &Configured) -> Value {
        let addr = &instance.addr;
        self.desired.objects.insert(addr.clone(), configured.typed.clone());
        let Some(resource) = self.inputs.registry.find_resource(&addr.block.kind) else {
            return configured.typed.clone();
        };
        let value = match self.state.objects.get(addr) {
            // A partly created object lacks values, so objects derived from them would be missed.
            Some(stored) if stored.status == Status::Creating => None,
            Some(stored) => {
                stored.record.value_like(resource.schema().ty(), Some(&configured.typed)).ok()
            }
            None => self.import(instance, configured, &**resource),
        };
        value.unwrap_or_else(|| configured.typed.clone())
    }

    /// Records the import of an object, if it has one. Returns the object once it has been read.
    fn import(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Option<Value> {
        let addr = &instance.addr;
        let Some(id) = self.options.import_id(instance) else {
            return self.recover(addr, configured, resource);
        };
        let attrs = resource.import(id, &configured.typed).ok()?;
        self.desired.imports.insert(addr.clone(), attrs);
        let seen = self.observed.objects.get(addr)?;
        let imported = ImportedObject::find(id, addr, configured, resource, Some(seen)).ok()?;
        Some(imported.seen)
    }

    /// Like [`Collector::import`], for an object of a lost state.
    fn recover(
        &mut self,
        addr: &InstanceAddr,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Option<Value> {
        let lost_state = self.options.lost_state.as_ref()?;
        let attrs = lost_state.attrs(addr, configured, resource).ok()??;
        // An import is looked up only once, so it waits for the wave that knows its location.
        if !resource.look(&attrs).is_empty() {
            self.desired.imports.insert(addr.clone(), attrs);
        }
        let observed = self.observed.objects.get(addr);
        Some(lost_state.find(addr, configured, resource, observed).ok()??.seen)
    }

    fn data(&mut self, instance: &InstanceAt<'_>, configured: &Configured) -> Value {
        self.desired.data.insert(instance.addr.clone(), configured.clone());
        let read = self.observed.data.get(&instance.addr);
        if let Some((_, result)) = read.filter(|(config, _)| *config == configured.typed) {
            return result.clone();
        }
        let source = self.inputs.registry.find_data_source(&instance.addr.block.kind);
        source.map_or_else(|| configured.typed.clone(), |source| source.unread(&configured.typed))
    }
}

impl InstanceHandler for Collector<'_> {
    fn decide(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        _: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        let value = match instance.addr.block.mode {
            Mode::Managed => self.managed(instance, configured),
            Mode::Data => self.data(instance, configured),
        };
        if !self.is_partial {
            return Ok((value, false));
        }
        // A partial plan needs to know which objects the unknown values depend on.
        self.desired.places.insert(NodeRef::Instance(instance.place), instance.addr.clone());
        Ok((visible(&value, &instance.addr), false))
    }
}

/// Returns the objects and data sources as far as the configuration alone determines them.
pub fn configured_values(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
) -> Vec<(InstanceAddr, Value)> {
    let state = State::default();
    let observed = Observed::default();
    let options = PlanOptions::default();
    let desired = Desired::find(inputs, config_graph, &state, &observed, &options);
    let data = desired.data.iter().filter_map(|(addr, configured)| {
        let source = inputs.registry.find_data_source(&addr.block.kind)?;
        Some((addr.clone(), source.unread(&configured.typed)))
    });
    data.chain(desired.objects).collect()
}

impl Desired {
    /// Evaluates the configuration with the observations collected so far.
    pub fn find(
        inputs: &Inputs,
        config_graph: &ConfigGraph,
        state: &State,
        observed: &Observed,
        options: &PlanOptions,
    ) -> Desired {
        let mut evaluator = Evaluator::new(inputs, config_graph, EvalMode::Lenient)
            .reusing(observed.evaluation.as_deref());
        let desired = Desired {
            objects: BTreeMap::new(),
            imports: BTreeMap::new(),
            data: BTreeMap::new(),
            places: BTreeMap::new(),
            tables: Arc::new(evaluator.tables.clone()),
        };
        let is_partial = options.extent != Extent::All || !observed.failed.is_empty();
        let mut collector = Collector { state, observed, inputs, options, desired, is_partial };
        evaluator.run(&mut collector, &mut Diagnostics::default());
        Desired { tables: Arc::new(evaluator.tables), ..collector.desired }
    }

    /// Removes the objects that a plan does not cover.
    pub fn keep(&mut self, targeting: &Targeting) {
        if targeting.is_partial() {
            self.objects.retain(|addr, _| targeting.covers(addr));
            self.imports.retain(|addr, _| targeting.covers(addr));
            self.data.retain(|addr, _| targeting.covers(addr));
        }
    }
}
