//! Restore summaries and errors: the source of the data, the writes that are lost, and the API
//! servers that are stopped.

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::apply::Progress;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Action, PlannedObject};
use quorate_engine::quorum::lineage::{ClusterRecord, Standing};
use quorate_engine::world::Host;
use quorate_operations::backup::dating::Dating;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::backup::source::SnapshotSource;
use quorate_operations::restore::{Origin, Preview, Proposal, Survey};
use quorate_providers::etcd::KnownMember;
use quorate_providers::kubeadm::status::api_servers::ApiServer;

use super::Terminal;
use crate::process::context::Stop;
use crate::review::{Availability, Field, grouped, held_back};
use crate::run::maintenance::printer;
use crate::wording::invocation::Invocation;
use crate::wording::text::{count, rfc3339, some_of};

const ROLLBACK: &str = "Only by another restore, from a snapshot of the data that is replaced";

impl Terminal<'_> {
    /// Prints what the operator is about to approve.
    pub fn print_proposal(&mut self, proposal: &Proposal<'_>, found: &Survey) -> Result<(), Stop> {
        let name = &self.cluster.name.to_string();
        let fields = match *proposal {
            Proposal::ReadSurvivors { space, .. } => inspection(name, space),
            Proposal::Replace { origin, member, steps, preview } => {
                if self.args.verbose {
                    self.context.ui.line(format_args!("\nThese steps restore {}:", member.name))?;
                    steps.iter().map(Progress::Started).for_each(printer(self.context));
                }
                let (mut changes, caution, loss) = self.origin(origin, found);
                changes
                    .extend(self.version_change(member).into_iter().chain(new_ca(preview, found)));
                changes.extend(crate::review::kubernetes_changes(preview.plan()));
                let outage = format!("etcd is unavailable until {} has started.", member.name);
                let mut cautions = foreign_data(found);
                cautions.extend(last_restore(found).into_iter().chain(caution));
                vec![
                    ("Changes", changes),
                    ("Order", self.member_rows(member, preview, found)),
                    ("Other", self.other_changes(preview)?),
                    ("Held back", held_back(&preview.plan().unreached)),
                    ("Downtime", vec![format!("{outage} {}", downtime(found))]),
                    ("Rollback", vec![ROLLBACK.to_owned()]),
                    ("Caution", cautions),
                    ("Data loss", [vec![loss], self.diff_command(origin, found)].concat()),
                ]
            }
            Proposal::Rejoin { record, preview } => {
                rejoin(name, record, found, self.other_changes(preview)?)
            }
            Proposal::Abandon => abandon(name, &self.context.ui.invocation),
        };
        let condition = match found.members.serving().is_empty() {
            _ if found.members.is_split() => "split brain",
            true => "no member is serving",
            false => "serving",
        };
        let cluster = ("etcd", vec![format!("{name}: {condition}")]);
        Ok(self.context.ui.summarize(&[vec![cluster], fields].concat())?)
    }

    /// Counts the changes of objects other than members, or prints them with `-verbose`.
    fn other_changes(&mut self, preview: &Preview) -> Result<Vec<String>, Stop> {
        let registry = &self.work.session.inputs.registry;
        let others = preview
            .plan()
            .objects
            .iter()
            .filter(|object| registry.membership(&object.addr).is_none());
        let changed: Vec<_> = others.filter(|object| !object.change.steps().is_empty()).collect();
        if self.args.verbose {
            for object in changed {
                self.context.ui.line(format_args!("\n{}:", object.addr))?;
                object
                    .change
                    .steps()
                    .into_iter()
                    .map(Progress::Started)
                    .for_each(printer(self.context));
            }
        } else if !changed.is_empty() {
            let deleted =
                changed.iter().filter(|object| object.change.action() == Action::Delete).count();
            let rest = count(changed.len() - deleted, "resource");
            return Ok(vec![format!(
                "{rest} to add or change, {deleted} to destroy (see -verbose)"
            )]);
        }
        Ok(Vec::new())
    }

    /// Describes the data, any doubt about it, and the writes that are lost with it.
    fn origin(&self, origin: Origin<'_>, found: &Survey) -> (Vec<String>, Option<String>, String) {
        let name = &self.cluster.name;
        let (title, rows, caution, loss) = match origin {
            Origin::Snapshot(snapshot) => {
                let from = self.source.as_ref().map(ToString::to_string).unwrap_or_default();
                let saved = snapshot.saved.map_or_else(|| "at an unknown time".to_owned(), rfc3339);
                let mut rows = vec![
                    format!("Revision {}, saved {saved}", snapshot.revision),
                    format!("SHA-256 {}", snapshot.sha256),
                ];
                if let Dating::KnownSince(time) = self.dating {
                    rows.push(format!("Known since {}", rfc3339(time)));
                }
                let loss = "All current data is replaced: every write that is not in the snapshot is lost.";
                (format!("Restore {name} from {from}"), rows, self.caution(snapshot), loss)
            }
            Origin::Survivor(survivor, standing, snapshot) => {
                let caution = match standing {
                    Standing::Superseded => Some(
                        "The last restore left this member out. Its data predates that restore, so \
                         all writes to the restored cluster are lost.",
                    ),
                    Standing::Foreign => Some(
                        "This member has the data of a cluster that the state does not record, so \
                         all writes to the recorded cluster are lost.",
                    ),
                    Standing::Current | Standing::Empty | Standing::Unknown => None,
                };
                let loss = "Writes that only the lost members had will be lost, and possibly the \
                            last writes before the failure.";
                let from = format!("the data of {survivor}, at revision {}", snapshot.revision);
                (format!("Restore {name} from {from}"), vec![], caution.map(Help::from), loss)
            }
            Origin::Interrupted(record) => {
                let loss = "The restored member keeps the restored data, and any writes to it. The \
                            data of the other members is replaced.";
                (format!("Resume the restore of {name} from {}", record.since), vec![], None, loss)
            }
        };
        // The summary never claims that no write is lost: equal revisions do not prove equal
        // histories.
        let comparison = match found.members.revision() {
            Some(revision) => format!(" Reachable members are at revision {revision}."),
            None => String::new(),
        };
        let loss = format!("{loss}{comparison} The current data is renamed, not deleted.");
        (
            [vec![title], rows].concat(),
            caution.map(|caution| self.context.ui.invocation.text(caution)),
            loss,
        )
    }

    /// Names the command that lists the lost writes. It needs a cluster to compare with, but not
    /// the state lock, so it works while the prompt waits.
    fn diff_command(&self, origin: Origin<'_>, found: &Survey) -> Vec<String> {
        let (Origin::Snapshot(_), Some(source)) = (origin, &self.source) else { return Vec::new() };
        if found.members.serving().len() != 1 {
            return Vec::new();
        }
        vec![
            "To see what would be lost, run:".to_owned(),
            self.context
                .ui
                .invocation
                .text(help!("  {}", Quorate::SnapshotDiff.with(source.to_string()))),
        ]
    }

    fn caution(&self, snapshot: &Snapshot) -> Option<Help> {
        match self.source {
            Some(SnapshotSource::Bucket(_)) if matches!(self.dating, Dating::KnownSince(_)) => {
                Some(help!(
                    "Anyone who could write to the bucket before this snapshot became known could \
                     have created it."
                ))
            }
            Some(SnapshotSource::Bucket(_)) => Some(help!(
                "This snapshot is not known. Anyone who can write to the bucket could have created \
                 it just now. After an attack, choose one that was known before."
            )),
            _ if !snapshot.has_checksum => Some(help!(
                "This file has no checksum because it was copied from a member's data directory. \
                 It may lack the latest writes or be damaged. Check it with `{}`.",
                Quorate::SnapshotVerify
            )),
            _ => None,
        }
    }

    /// Returns what happens to each member.
    fn member_rows(&self, first: &KnownMember, preview: &Preview, found: &Survey) -> Vec<String> {
        let others = preview.members.iter().filter(|member| member.name != first.name);
        let is_kept = |old: &&KnownMember| preview.members.iter().any(|new| new.addr == old.addr);
        let dropped = self.cluster.members.iter().filter(|old| !is_kept(old));
        let (left_out, removed): (Vec<_>, Vec<_>) =
            dropped.partition(|old| found.members.unreached.contains(&old.host));
        let survival = |voters| Availability::of_healthy_etcd(voters).describe_etcd();
        let mut rows = vec![format!("1. {} starts alone   {}", first.name, survival(1))];
        let mut voters = 1;
        for (member, number) in others.zip(2..) {
            voters += usize::from(!member.is_learner);
            rows.push(format!("{number}. {} joins          {}", member.name, survival(voters)));
        }
        for (label, members) in [("Removed", removed), ("Unreachable and left out", left_out)] {
            if !members.is_empty() {
                let names = some_of(members.iter().map(|member| &member.name));
                rows.push(format!("{label}: {names}"));
            }
        }
        rows
    }

    fn version_change(&self, restored: &KnownMember) -> Option<String> {
        let new = restored.release?;
        let mut releases = self.cluster.members.iter().filter_map(|member| member.release);
        let old = releases.find(|old| *old != new)?;
        Some(match new < old {
            true => format!("This rolls etcd back from {old} to {new}."),
            false => format!("This changes etcd from {old} to {new}."),
        })
    }
}

/// Names the clients that the restored cluster rejects, if it gets a new CA.
fn new_ca(preview: &Preview, found: &Survey) -> Option<String> {
    let is_generated = |object: &&PlannedObject| {
        let certificate = object.change.after().and_then(|ca| ca.attr("certificate_pem"));
        &*object.addr.block.kind == "pki_ca" && certificate.is_some_and(|pem| pem.is_unknown())
    };
    preview.plan().objects.iter().find(is_generated)?;
    let servers = match &*names(found.api_servers.iter().map(|server| &server.host)) {
        "" => "any Kubernetes API server".to_owned(),
        hosts => format!("the API servers on {hosts}"),
    };
    Some(format!(
        "etcd gets a new CA, so every client needs the new CA certificate and a new \
         certificate of its own: {servers}, and all clients of `quorate cert issue`."
    ))
}

/// Names the data that the state does not know. Approving the restore is the consent to give it up,
/// so the operator must learn of it first.
fn foreign_data(found: &Survey) -> Vec<String> {
    let record = found.record.as_ref();
    let Some(recorded) = record.and_then(ClusterRecord::current) else { return Vec::new() };
    let mut members = Vec::new();
    for member in &found.members.members {
        if let Some(id) = member.foreign_cluster(record) {
            members.push((id, &member.known.name));
        }
    }
    let describe = |(id, names)| {
        format!(
            "etcd cluster {id} is on {}, but the state records {recorded}. Check that you have the \
             newest state: someone may have restored since.",
            some_of(names)
        )
    };
    grouped(members).into_iter().map(describe).collect()
}

/// Keeps the operator from repeating a restore whose output was lost.
fn last_restore(found: &Survey) -> Option<String> {
    // The machines have been lost since, so that restore is no reason to cancel this one.
    if !found.members.have_data() {
        return None;
    }
    let last = found.record.as_ref()?.last_restore()?;
    Some(format!("This cluster was already restored at {}.", last.since))
}

fn downtime(found: &Survey) -> String {
    match &*names(found.api_servers.iter().map(|server| &server.host)) {
        "" => "No API server was found on the hosts. Stop any API server that uses this cluster \
               before you continue."
            .to_owned(),
        servers => format!(
            "These API servers are stopped once the new data is ready: {servers}. Stop any others \
             that use this cluster before you continue."
        ),
    }
}

fn inspection(cluster: &str, space: &[(Host, u64, u64)]) -> Vec<Field> {
    let row = |(host, needed, free): &(Host, u64, u64)| {
        let needed = needed / 1_000_000;
        let free = free / 1_000_000;
        format!("{host} temporarily needs up to {needed} MB, has {free} MB free")
    };
    let title = format!("Inspect the data of the surviving members of {cluster}, on a copy");
    vec![("Changes", vec![title]), ("Disk space", space.iter().map(row).collect())]
}

fn rejoin(cluster: &str, record: &ClusterRecord, found: &Survey, other: Vec<String>) -> Vec<Field> {
    let rows = found.members.members.iter().map(|member| {
        let what =
            if member.must_rejoin(record) { "  is stopped, and its data is renamed" } else { "" };
        format!("{}  {}{what}", member.known.name, member.status())
    });
    let backup = "The stopped members rejoin if they are configured. A snapshot of their data is \
                  saved locally first. To keep that data instead, restore the snapshot afterward.";
    let id = record.current().cloned().unwrap_or_default();
    let title = format!("Keep cluster {id}, which the state records for {cluster}");
    let servers = found.api_servers_to_restart(record);
    let downtime = match &*names(servers.iter().map(|server| &server.host)) {
        "" => "None for the cluster that is kept.".to_owned(),
        hosts => format!("These API servers are down while the members stop: {hosts}."),
    };
    let other_clients = "Afterward, restart any other API server that uses a stopped member.";
    vec![
        ("Changes", vec![title]),
        ("Members", rows.collect()),
        ("Other", other),
        ("Downtime", vec![format!("{downtime} {other_clients}")]),
        ("Rollback", vec![ROLLBACK.to_owned()]),
        ("Data loss", vec![backup.to_owned()]),
    ]
}

fn abandon(cluster: &str, invocation: &Invocation) -> Vec<Field> {
    let effect = help!(
        "The unfinished restore will be abandoned, and the API servers that it stopped will be \
         started. Afterward, run `{}` to start any member that it stopped.",
        Quorate::Apply
    );
    let title = format!("{cluster} is serving, and no member needs a restore");
    vec![("Changes", vec![title, invocation.text(effect)])]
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

/// Keeps the operator from repeating a restore because of an error that followed it.
pub fn only_apply_remains(apply_command: &str) -> Diagnostic {
    let detail = "The restored cluster serves, but errors have left other changes undone. Do not \
                  repeat the restore, which would discard the writes made since.";
    let help = format!("Fix the cause, then run: {apply_command}");
    Diagnostic::warning("The restore is complete", detail).help(help)
}
