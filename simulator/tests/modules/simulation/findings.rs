//! Runs the checks of `status`, and follows their advice.

use quorate_engine::advice::{AdvisedCommand, Argument, Help, Quorate};
use quorate_engine::diag::Diagnostic;
use quorate_operations::health::checks::Finding;
use quorate_operations::health::report::{Request, report};

use super::run::{ApplyResult, ApplyStatus, Run};
use crate::hosts::member_hosts;

/// Returns the ID in a command that removes a member with etcdctl.
pub fn removed_member(command: &AdvisedCommand) -> Option<&str> {
    let Argument::Word(id) = command.arguments.last()? else { return None };
    (*command == Quorate::Etcdctl.with_all(["member", "remove", id])).then_some(id)
}

impl Run {
    /// Does what each finding advises on a converged cluster. Fails if a finding remains.
    pub async fn follow_findings(&mut self) -> Result<(), String> {
        let mut findings = self.findings().await;
        if findings.is_empty() || self.has_diverged_states {
            return Ok(());
        }
        for Finding { name, diagnostic, .. } in &findings {
            self.log(format!("  as advised: {name}"));
            let help = diagnostic.help.clone().unwrap_or_default();
            let advises = |wanted| help.commands().any(|command| command.subcommand == wanted);
            if let Some(id) = help.commands().find_map(removed_member) {
                self.simulation.remove_by_hand(id);
            } else if advises(Quorate::StateRm) {
                let host = diagnostic.detail[1..2].parse().unwrap();
                self.abandoned.insert(host);
            } else if help.plain().contains("`keep_existing_config`") {
                self.desired.keep_existing_config.clear();
            } else if !advises(Quorate::Apply) {
                return Err(format!("a finding has no step to follow | {diagnostic:?}"));
            }
        }
        self.converge().await?;
        findings = self.findings().await;
        findings
            .first()
            .map_or(Ok(()), |of| Err(format!("the advice of a finding does not help | {of:?}")))
    }

    /// Runs `status` if a failed apply advises it and no other step. Returns the finding of a split
    /// brain, which no repetition of the apply would resolve.
    pub async fn split_brain_behind(&self, result: &ApplyResult) -> Option<Diagnostic> {
        if result.status != ApplyStatus::Partial || result.next().is_some() {
            return None;
        }
        let advice = result.diagnostics.iter().filter_map(|diagnostic| diagnostic.help.as_ref());
        if !advice.flat_map(Help::commands).any(|command| command.subcommand == Quorate::Status) {
            return None;
        }
        let mut findings = self.findings().await.into_iter();
        Some(findings.find(|finding| finding.name == "split_brain")?.diagnostic)
    }

    pub async fn findings(&self) -> Vec<Finding> {
        let former_members = self.bench.lock().state().former_members(&crate::registry());
        let (hosts, now) = (member_hosts(&self.bench), self.bench.env.now);
        report(&*self.bench.hosts, Request { hosts, former_members, now, ..<_>::default() })
            .await
            .findings
    }
}
