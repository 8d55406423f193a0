//! Restore summaries and errors: the source of the data, the writes that are lost, and the API
//! servers that are stopped.

use quorate_engine::apply::Progress;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Action, Plan};
use quorate_engine::quorum::RestoreRecord;
use quorate_engine::world::{Host, LocalFile};
use quorate_providers::etcd::backup::source::SnapshotSource;
use quorate_providers::etcd::restore::{ObservedCluster, Preparation, RestoreSource, Survey};
use quorate_providers::kubeadm::api_servers::ApiServer;

use super::Terminal;
use crate::commands::maintenance::printer;
use crate::context::Stop;
use crate::review::plan_counts;
use crate::text::{clean, rfc3339};

impl Terminal<'_> {
    /// Prints the snapshot, the writes that will be lost and the API servers that will stop.
    pub fn print_snapshot(&mut self, source: &RestoreSource, found: &Survey) -> Result<(), Stop> {
        let RestoreSource { snapshot, earlier, .. } = source;
        let mut page = self.context.ui.page();
        let path = snapshot.path.display().to_string();
        let from = self.source.clone().unwrap_or(match &snapshot.host {
            Some(host) => SnapshotSource::Host { host: host.to_string(), path },
            None => SnapshotSource::File(path.into()),
        });
        let name = &self.cluster.name;
        page.line_after_gap(clean(&format!("Restore {name} from {from}")))?;
        page.gap()?;
        page.prose(&lost(source, found.members.revision()))?;
        page.line_after_gap(format!("  revision  {}", snapshot.revision))?;
        if !source.is_rescued {
            let saved = snapshot.saved.map_or_else(|| "unknown".to_owned(), rfc3339);
            page.line(format!("  saved     {saved}"))?;
            page.line(format!("  SHA-256   {}", snapshot.sha256))?;
        }
        page.gap()?;
        if matches!(from, SnapshotSource::Bucket(_)) {
            page.prose(
                "Anyone who can write to the bucket could have created this snapshot. Check that \
                 its time and revision are what you expect.",
            )?;
        }
        if let Some(host) = &snapshot.host {
            page.prose(&format!(
                "The member on {host} is restored in place, as a single-member cluster. The other \
                 members then join it as learners, one at a time."
            ))?;
        } else if !snapshot.has_checksum && !source.is_rescued {
            page.prose(
                "This file has no checksum because it was copied from a member's data directory. \
                 It may lack the latest writes or be damaged. Check it with `quorate snapshot \
                 verify`.",
            )?;
        }
        if let Some(earlier) = earlier {
            page.prose(&format!(
                "This resumes the restore that started at {}. Members that are already restored \
                 keep their data.",
                earlier.since
            ))?;
        }
        self.print_affected_hosts(found)
    }

    /// Prints the API servers that will stop, and the hosts that the restore leaves out.
    fn print_affected_hosts(&mut self, found: &Survey) -> Result<(), Stop> {
        let mut page = self.context.ui.page();
        let servers = names(found.api_servers.iter().map(|server| &server.host));
        page.prose(&match servers.is_empty() {
            true => "No API server was found on the hosts in the state. Stop any API server that \
                     uses this cluster before you continue."
                .to_owned(),
            false => format!(
                "These API servers are stopped once the new data is ready: {servers}. Stop any \
                 others that use this cluster before you continue."
            ),
        })?;
        if !found.members.unreached.is_empty() {
            page.prose(&format!(
                "These hosts are unreachable and excluded from the restore: {}. Power them off \
                 first: if their members are still running, they may form a second cluster. When \
                 the hosts are back, \"quorate plan\" shows how to rejoin the members that are \
                 still configured. Keep a host powered off if you removed it from `members`, because \
                 Quorate no longer queries it.",
                names(&found.members.unreached)
            ))?;
        }
        Ok(())
    }

    /// With `-verbose`, prints the steps of the first phase.
    pub fn print_preparation(&mut self, preparation: &Preparation) -> Result<(), Stop> {
        if self.args.verbose {
            self.context.ui.line("\nThese steps run first, while the cluster still serves:")?;
            preparation.steps().map(Progress::Started).for_each(printer(self.context));
        }
        Ok(())
    }

    /// Prints which members belong to the restored cluster and which must rejoin it.
    pub fn print_two_clusters(
        &mut self,
        record: &RestoreRecord,
        before: &ObservedCluster,
    ) -> Result<(), Stop> {
        let mut page = self.context.ui.page();
        page.line_after_gap(format!(
            "Rejoin members to {}, restored from {} at {}",
            self.cluster.name,
            record.restore.snapshot.path.display(),
            record.since
        ))?;
        page.gap()?;
        let (foreign, own): (Vec<_>, Vec<_>) =
            before.members.iter().partition(|member| member.is_foreign(record));
        let responds = foreign.iter().any(|member| member.endpoint_status.is_some());
        let help = match (foreign.is_empty(), responds) {
            (true, _) => {
                "All members are already restored. This only finishes the restore and keeps all \
                 writes made since. To restore the snapshot again, rerun the command afterwards."
            }
            (false, true) => {
                "A snapshot of the rejoining members is saved locally first. To keep their data \
                 instead, restore that snapshot afterwards."
            }
            (false, false) => {
                "No rejoining member is running, so no snapshot of their data is saved. Their \
                 databases remain on their hosts, as member-TIMESTAMP/snap/db."
            }
        };
        for (members, what) in [(own, "keeps its data"), (foreign, "rejoins without its data")] {
            for member in members {
                page.line(format!("  {}  {}  {what}", member.name, member.status()))?;
            }
        }
        page.gap()?;
        Ok(page.prose(help)?)
    }

    /// Explains that the unfinished restore changed no member and will be aborted.
    pub fn print_unchanged(&mut self, servers: &[ApiServer]) -> Result<(), Stop> {
        let mut page = self.context.ui.page();
        page.line_after_gap(format!(
            "{} is serving, and no member needs a restore",
            self.cluster.name
        ))?;
        page.gap()?;
        page.prose(&match servers.is_empty() {
            true => "The unfinished restore will be aborted.".to_owned(),
            false => format!(
                "The unfinished restore will be aborted, and the API servers that it stopped will \
                 be started again: {}.",
                names(servers.iter().map(|server| &server.host))
            ),
        })?;
        Ok(page.prose("Afterwards, run `quorate apply` to start any member that it stopped.")?)
    }

    /// Prints the plan's totals, or the whole plan with `-verbose`.
    pub fn print_plan(&mut self, plan: &Plan) -> Result<(), Stop> {
        if self.args.verbose {
            return self.work.reporter.report_plan(self.context, plan);
        }
        self.work.reporter.report_reviewed(self.context, plan);
        let mut page = self.context.ui.page();
        page.gap()?;
        for object in plan.objects.iter().filter(|o| o.change.action() == Action::Delete) {
            page.line(format!("  - destroy {}", object.addr))?;
        }
        Ok(page.prose(&format!("Plan: {}. Add -verbose to see every step.", plan_counts(plan)))?)
    }
}

/// Describes the lost writes. Even at the same revision, the snapshot may hold different data.
fn lost(source: &RestoreSource, now: Option<u64>) -> String {
    let loss = match source.is_rescued {
        true => {
            "Writes that only the lost members had will be lost, and possibly the last writes \
                 before the failure."
        }
        false => "All current data is replaced: every write that is not in the snapshot is lost.",
    };
    let now = now.map(|now| format!(" The members are at revision {now}.")).unwrap_or_default();
    format!("{loss}{now} The current data directories are renamed, not deleted.")
}

fn names<'h>(hosts: impl IntoIterator<Item = &'h Host>) -> String {
    hosts.into_iter().map(Host::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns a warning that these API servers remain stopped, if there are any.
pub fn still_stopped(servers: &[ApiServer], resume_command: &str) -> Option<Diagnostic> {
    let detail = format!(
        "The API servers on {} stay stopped until the restore is complete, so that they do not \
         serve from a partially restored cluster.",
        names(servers.iter().map(|server| &server.host))
    );
    let help =
        format!("To resume the restore and then start the API servers, run: {resume_command}");
    let warning = Diagnostic::warning("API servers are stopped", detail).help(help);
    (!servers.is_empty()).then_some(warning)
}

/// Returns the error for an interrupted restore whose snapshot cannot be read again.
pub fn snapshot_changed(LocalFile { path, sha256, .. }: &LocalFile) -> Diagnostic {
    let detail = format!(
        "The interrupted restore used {}, which is missing or has changed (SHA-256 {sha256}).",
        path.display()
    );
    let help = "Pass the same snapshot again: quorate restore SNAPSHOT. A different snapshot \
                restarts the restore on all members.";
    Diagnostic::error("Snapshot not found", detail).help(help)
}
