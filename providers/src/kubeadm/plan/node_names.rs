//! Has the state record the names of the nodes that a plan removes, and warns about their
//! certificates.

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::{MachineAction, NodeNames};

use super::{NodePlanner, kind};
use crate::attrs;
use crate::kubeadm::status::RemovedNode;

impl NodePlanner<'_> {
    /// Must follow the description of all removals.
    pub(super) fn record_node_names(&mut self) {
        let mut names = NodeNames { declared: self.declared_names(), removed: Vec::new() };
        let mut leaving = BTreeSet::new();
        for (job, disruption) in &self.result.disruptions {
            let Some(object) = disruption.objects.first() else { continue };
            if disruption.action != MachineAction::Remove {
                continue;
            }
            let original = object.split_lost_host().map(|(_, original)| original);
            let module = original.map_or_else(|| object.module.clone(), |original| original.module);
            let record = RemovedNode::address(&module, &disruption.name);
            // Its successor reports under that name.
            if !names.declared.contains(&record) {
                names.removed.push((*job, record));
            }
            // The plan that gave up the host has warned.
            if !object.is_on_lost_host() {
                leaving.insert(disruption.name.as_str());
            }
        }
        if !leaving.is_empty() {
            self.result.warnings.push(certificate_warning(&Vec::from_iter(leaving).join(", ")));
        }
        self.result.node_names = names;
    }

    fn declared_names(&self) -> Vec<InstanceAddr> {
        let mut records = Vec::new();
        for join in self.plan.objects.iter().filter(|object| kind(object) == "kubeadm_join") {
            let name = join.after.and_then(|after| attrs::text(after, "node_name"));
            records.extend(name.map(|name| RemovedNode::address(&join.addr.module, name)));
        }
        records
    }
}

fn certificate_warning(names: &str) -> Diagnostic {
    let detail = format!(
        "Kubernetes cannot revoke the kubelet certificate of {names}. Whoever has a copy can \
         register that node again, and get pods and their Secrets."
    );
    let help = help!(
        "`{}` fails if a removed name comes back. If you distrust the machine, see \
         docs/compromised-worker.md.",
        Quorate::Status
    );
    Diagnostic::warning("Certificate of a removed node stays valid", detail).help(help)
}
