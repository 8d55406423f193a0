//! Determines the desired objects of a configuration before all data sources have been read.

use std::collections::BTreeMap;

use super::{Extent, ImportedObject, PlanOptions, Targeting};
use crate::addr::{InstanceAddr, Mode};
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::{
    Configured, EvalMode, Evaluator, Inputs, InstanceAt, InstanceHandler, NodeRef, Tables, visible,
};
use crate::observed::Observed;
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
    pub tables: Tables,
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
    fn managed(&mut self, at: &InstanceAt<'_>, configured: &Configured) -> Value {
        self.desired.objects.insert(at.addr.clone(), configured.typed.clone());
        let stored = self.state.objects.get(&at.addr);
        let resource = self.inputs.registry.find_resource(&at.addr.block.kind);
        let import_id = self.options.import_id(at).filter(|_| stored.is_none());
        let imported = import_id.zip(resource).and_then(|(id, resource)| {
            let attrs = resource.import(id, &configured.typed).ok()?;
            self.desired.imports.insert(at.addr.clone(), attrs);
            let seen = self.observed.objects.get(&at.addr)?;
            ImportedObject::find(id, &at.addr, configured, &**resource, Some(seen)).ok()
        });
        // A partially created object lacks values, so objects derived from them would be missed.
        let created = stored.filter(|stored| stored.status != Status::Creating);
        let value = created.zip(resource).and_then(|(stored, resource)| {
            stored.record.value_like(resource.schema().ty(), Some(&configured.typed)).ok()
        });
        let value = value.or(imported.map(|imported| imported.seen));
        value.unwrap_or_else(|| configured.typed.clone())
    }

    fn data(&mut self, at: &InstanceAt<'_>, configured: &Configured) -> Value {
        self.desired.data.insert(at.addr.clone(), configured.clone());
        let read = self.observed.data.get(&at.addr);
        if let Some((_, result)) = read.filter(|(config, _)| *config == configured.typed) {
            return result.clone();
        }
        let source = self.inputs.registry.find_data_source(&at.addr.block.kind);
        source.map_or_else(|| configured.typed.clone(), |s| s.unread(&configured.typed))
    }
}

impl InstanceHandler for Collector<'_> {
    fn decide(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        _: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        let value = match at.addr.block.mode {
            Mode::Managed => self.managed(at, configured),
            Mode::Data => self.data(at, configured),
        };
        if !self.is_partial {
            return Ok((value, false));
        }
        // A partial plan needs to know which objects the unknown values depend on.
        self.desired.places.insert(NodeRef::Instance(at.place), at.addr.clone());
        Ok((visible(&value, &at.addr), false))
    }
}

/// Returns the objects and data sources as far as the configuration alone determines them.
pub fn configured_values(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
) -> Vec<(InstanceAddr, Value)> {
    let (state, observed, options) =
        (State::default(), Observed::default(), PlanOptions::default());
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
        let mut evaluator = Evaluator::new(inputs, config_graph, EvalMode::Lenient);
        let (objects, imports, data, places) = Default::default();
        let desired = Desired { objects, imports, data, places, tables: evaluator.tables.clone() };
        let is_partial = options.extent != Extent::All || !observed.failed.is_empty();
        let mut collector = Collector { state, observed, inputs, options, desired, is_partial };
        evaluator.run(&mut collector, &mut Diagnostics::default());
        Desired { tables: evaluator.tables, ..collector.desired }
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
