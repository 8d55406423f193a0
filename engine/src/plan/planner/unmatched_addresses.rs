//! Reports imports, and addresses on the command line, that match no object.

use std::collections::BTreeSet;

use super::Planner;
use crate::addr::{InstanceAddr, shell_quoted};
use crate::advice::{Help, Quorate, help};
use crate::config_graph::Node;
use crate::diag::{Diagnostic, Diagnostics};
use crate::evaluation::Evaluator;
use crate::plan::{Change, PlannedObject};
use crate::scope::{Target, import};
use crate::state::refactor::Prior;
use crate::suggest::did_you_mean;

/// The maximum number of instances to suggest.
const MAX_SUGGESTIONS: usize = 5;

impl Planner<'_> {
    /// Checks that all objects to import are declared.
    pub(super) fn check_imports(&self, evaluator: &Evaluator<'_>, diagnostics: &mut Diagnostics) {
        let import_requests = evaluator.import_requests(diagnostics);
        if import_requests.is_empty() {
            return;
        }
        let objects = self.plan.objects.iter().zip(&self.sources);
        let declared = objects.filter(|(_, source)| source.instance.is_some());
        let declared: BTreeSet<&InstanceAddr> = declared.map(|(object, _)| &object.addr).collect();
        for (addr, request) in &import_requests {
            let node = self.config_graph.find(&Node::Block(addr.module.path(), addr.block.clone()));
            // A partial plan does not know all instances that are declared.
            if node.is_some() && !self.targeting.is_partial() && !declared.contains(addr) {
                diagnostics.push(import::undeclared(addr).at(request.span));
            }
        }
    }

    /// Refuses a `-replace`, `-target` or `-exclude` address that matches nothing, or only the old
    /// name of a renamed object. The plan would otherwise ignore the option without saying so, and
    /// could change an object that the user meant to exclude.
    pub(super) fn check_cli_addresses(&mut self, prior: &Prior<'_>, diagnostics: &mut Diagnostics) {
        for addr in &self.options.replace {
            let Some(object) = self.plan.objects.iter().find(|object| object.addr == *addr) else {
                let error = self.unreached(addr).unwrap_or_else(|| self.nothing_to_replace(addr));
                diagnostics.push(error);
                continue;
            };
            if matches!(object.change, Change::Delete { .. } | Change::Forget { .. }) {
                let detail = format!("{addr} is not configured, so it will only be destroyed.");
                self.plan.warnings.push(Diagnostic::warning("Object is not replaced", detail));
            }
        }
        for (to, from) in &self.observed.renamed {
            let has_only_old_name = |target: &Target| target.contains(from) && !target.contains(to);
            if self.options.targets().iter().any(has_only_old_name) {
                let detail = format!("{from} has been renamed to {to} in the configuration.");
                let error = Diagnostic::error("Target was renamed", detail);
                diagnostics.push(error.help("Use the new address in this option."));
                // A renamed module would repeat this error for each of its objects.
                break;
            }
        }
        let stored: Vec<_> = self.state.all_objects().map(|(addr, _)| addr).collect();
        for target in self.options.targets() {
            // The old address of a renamed object was refused above, and needs no second error.
            let mut objects = self.visited.iter().chain(&stored).chain(prior.moved_from.values());
            let mut blocks = self.config_graph.nodes.iter().filter_map(Node::block);
            let has_match = blocks.any(|block| target.touches(&block))
                || objects.any(|addr| target.contains(addr));
            if !has_match {
                let detail = format!("{target} is not in the configuration or the state.");
                diagnostics.push(Diagnostic::error("Target matches nothing", detail));
            }
        }
        self.plan.warnings.extend(self.options.warning());
    }

    /// Reports a `-replace` address that is right, but that the plan skips for a missing host.
    fn unreached(&self, addr: &InstanceAddr) -> Option<Diagnostic> {
        let host = &self.plan.unreached.iter().find(|host| host.objects.contains(addr))?.host;
        let detail = format!("The plan skips {addr}, because {host} is unreachable or left out.");
        let help = format!("Repeat the command once {host} works, or leave out that -replace.");
        Some(Diagnostic::error("Object cannot be replaced now", detail).help(help))
    }

    /// Reports a `-replace` address that matches no object, with suggestions.
    fn nothing_to_replace(&self, addr: &InstanceAddr) -> Diagnostic {
        let detail = format!("The option -replace={addr} does not match any object in this plan.");
        let objects = &self.plan.objects;
        let moved = objects.iter().find(|object| object.moved_from.as_ref() == Some(addr));
        let same_block = |object: &&PlannedObject| {
            object.addr.block == addr.block && object.addr.module == addr.module
        };
        let siblings = objects.iter().filter(same_block).take(MAX_SUGGESTIONS);
        let options: Vec<_> =
            siblings.map(|sibling| format!("  -replace={}", shell_quoted(&sibling.addr))).collect();
        let names: Vec<String> = objects.iter().map(|object| object.addr.to_string()).collect();
        let help = match (moved, options.is_empty()) {
            (Some(object), _) => format!("It has moved to {}.", object.addr).into(),
            (None, false) => help!("Specify the instances to replace:\n{}", options.join("\n")),
            (None, true) => did_you_mean(&addr.to_string(), &names)
                .map(Help::from)
                .unwrap_or_else(|| help!("\"{}\" lists all addresses.", Quorate::StateList)),
        };
        Diagnostic::error("Object not found", detail).help(help)
    }
}
