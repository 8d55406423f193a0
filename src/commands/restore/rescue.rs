//! Recovers a snapshot from the surviving members of a cluster that has lost quorum.

use quorate_engine::apply::Halt;
use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::RestoreRecord;
use quorate_engine::world::Host;
use quorate_providers::etcd::backup::snapshot_file::{Snapshot, remote};
use quorate_providers::etcd::restore::force_new_cluster::{Survivor, SurvivorStatus};
use quorate_providers::etcd::restore::{Cluster, KnownMember, ObservedCluster, check_disk_space};

use super::Terminal;
use crate::commands::maintenance::Maintenance;
use crate::context::Stop;
use crate::ui::READ_COPIES;

/// Starts a temporary etcd on a copy of each surviving member's data, and returns the database with
/// the highest revision. All other copies are removed, even on failure.
pub async fn copy_latest(
    run: &mut Terminal<'_>,
    maintenance: &mut Maintenance<'_>,
    before: &ObservedCluster,
    unfinished: Option<&RestoreRecord>,
) -> Result<Snapshot, Stop> {
    let state = maintenance.locked.state();
    crate::trust::check_state(run.context, state, &crate::commands::status::members(state))?;
    let survivors = survivors(run.cluster, before)?;
    let finished = state.restores.get(&*run.cluster.name.to_string()).filter(|last| last.is_over);
    let is_left_out = |last: &&RestoreRecord| {
        let mut members = run.cluster.members.iter();
        let is_source = |of: &KnownMember| survivors.iter().any(|s| s.host == of.host);
        members.all(|of| !is_source(of) || of.is_excluded_by(last))
    };
    run.context.diagnostics.extend_with(finished.filter(is_left_out).map(predates));
    // The data of these hosts replaces that of the cluster.
    let sources =
        run.cluster.members.iter().filter(|of| survivors.iter().any(|s| s.host == of.host));
    let sources: Vec<_> = sources.map(|member| member.object.clone()).collect();
    let inputs = Some(run.work.session.inputs.clone());
    crate::trust::check_destinations(run.context, inputs, &sources, None)?;
    let mut space = Vec::new();
    for survivor in &survivors {
        let (needed, free) = survivor.disk_space(maintenance.hosts).await?;
        space.push((survivor.host.clone(), needed, free));
    }
    check_disk_space(&space)?;
    print_summary(run, &space)?;
    run.is_approved(&READ_COPIES)?;
    let hosts: Vec<Host> = survivors.iter().map(|survivor| survivor.host.clone()).collect();
    maintenance.begin(&hosts).await?;
    let latest =
        latest(run, maintenance, &survivors, unfinished.map(|record| (record, before))).await;
    for survivor in survivors {
        let is_kept = latest.as_ref().is_ok_and(|latest| latest.host == survivor.host);
        let steps = [survivor.stop(), if is_kept { Vec::new() } else { survivor.remove() }];
        match maintenance.clean_up(run.context, &steps.concat()).await {
            Err(halt) if is_kept => return Err(halt.into()),
            Err(_) => run.context.diagnostics.push(left_behind(survivor)),
            Ok(()) => {}
        }
    }
    let (latest, hosts) = (latest?, maintenance.hosts);
    run.work.interrupts.end_changes();
    Ok(remote::inspect(hosts, &latest.host, &latest.database()).await.ok_or_else(unread)?)
}

fn survivors<'c>(
    cluster: &'c Cluster,
    before: &ObservedCluster,
) -> Result<Vec<&'c Survivor>, Stop> {
    let has_data = |host: &Host| before.members.iter().any(|m| m.has_data && m.host == *host);
    // `--force-new-cluster` cannot make a learner the only voter (etcd pull request 13213).
    let members = cluster.members.iter().filter(|of| !of.is_learner && has_data(&of.host));
    let survivors = members.map(|member| member.survivor.as_ref());
    let survivors: Result<Vec<&Survivor>, _> = survivors.collect();
    let survivors = survivors.map_err(|refusal| refusal.diagnostic.clone())?;
    if survivors.is_empty() {
        let detail = "None of the reachable hosts has the data of a voting member.";
        let help = "Bring a host with member data back online. If all are lost, restore from a \
                    snapshot: quorate restore FILE";
        return Err(Diagnostic::error("No surviving data", detail).help(help).into());
    }
    Ok(survivors)
}

fn print_summary(run: &mut Terminal<'_>, space: &[(Host, u64, u64)]) -> Result<(), Stop> {
    let mut page = run.context.ui.page();
    page.line_after_gap(format!(
        "Inspect the data of the surviving members of {}",
        run.cluster.name
    ))?;
    page.gap()?;
    for (host, needed, free) in space {
        let (needed, free) = (needed / 1_000_000, free / 1_000_000);
        page.line(format!("  {host}  temporarily needs up to {needed} MB, has {free} MB free"))?;
    }
    page.gap()?;
    Ok(page.prose(
        "On each host, the member's data is copied and opened by a temporary, isolated etcd. The \
         cluster is then restored from the copy with the highest revision.",
    )?)
}

/// Returns the member with the highest revision.
async fn latest<'s>(
    run: &mut Terminal<'_>,
    maintenance: &mut Maintenance<'_>,
    survivors: &[&'s Survivor],
    unfinished: Option<(&RestoreRecord, &ObservedCluster)>,
) -> Result<&'s Survivor, Stop> {
    let (hosts, interrupts) = (maintenance.hosts, run.work.interrupts);
    let mut all: Vec<(SurvivorStatus, &Survivor)> = Vec::new();
    for survivor in survivors.iter().copied() {
        let known = match maintenance.run(run.context, &survivor.start()).await {
            Ok(()) => tokio::select! {
                known = survivor.wait_for_status(hosts) => known,
                () = interrupts.stopped() => return Err(Stop::Interrupted),
            },
            Err(Halt::World(error)) => Err(error),
            Err(halt) => return Err(halt.into()),
        };
        let known = match known {
            Ok(known) => known,
            // Another survivor may have usable data.
            Err(error) => {
                run.context.diagnostics.push(error.diagnostic().as_warning());
                continue;
            }
        };
        let (name, revision) = (&survivor.name, known.revision);
        run.context.ui.line(format_args!("  {name} is at revision {revision}"))?;
        all.push((known, survivor));
    }
    if let Some((record, before)) = unfinished {
        let is_restored = |(status, _): &(SurvivorStatus, _)| *status.cluster == *record.service;
        if all.iter().any(is_restored) || !before.done(record).is_empty() {
            all.retain(is_restored);
        } else {
            run.context.diagnostics.push(predates(record));
        }
    }
    let (best, latest) = all.iter().max_by_key(|(status, _)| status.revision).ok_or_else(unread)?;
    match all.iter().find(|(status, _)| status.cluster != best.cluster) {
        Some((_, other)) => Err(different_clusters(latest, other).into()),
        None => Ok(latest),
    }
}

/// Warns that no survivor has the data of the last restore.
fn predates(record: &RestoreRecord) -> Diagnostic {
    let detail = format!(
        "No reachable member has the data of the restore that started at {}. Continuing undoes \
         that restore, and loses any writes made since.",
        record.since
    );
    let help = "Bring the restored member's host back, or power it off and restore the snapshot \
                again: quorate restore FILE";
    Diagnostic::warning("The surviving data predates the last restore", detail).help(help)
}

fn left_behind(survivor: &Survivor) -> Diagnostic {
    let detail = format!(
        "{} may still have a copy of the data of {} and a temporary etcd process. The process \
         exits within an hour.",
        survivor.host, survivor.name
    );
    Diagnostic::warning("Temporary copy not removed", detail)
        .help("The next `quorate restore` removes it.")
}

/// Returns the error for when no survivor's data could be read. The data may still be intact.
fn unread() -> Diagnostic {
    let detail = "The temporary etcd could not read the copy of any surviving member. The original \
                  data is unchanged.";
    let help = "Fix the causes given in the warnings and run the command again. Restore an older \
                snapshot only as a last resort, if the data is damaged.";
    Diagnostic::external("Cannot read the surviving data", detail).help(help)
}

fn different_clusters(one: &Survivor, other: &Survivor) -> Diagnostic {
    let detail = format!("{} and {} have data from different clusters.", one.name, other.name);
    let help = "One of them was offline while the cluster was restored from a snapshot. Power off \
                the host that clients did not use most recently, and run the command again.";
    Diagnostic::error("Members belong to different clusters", detail).help(help)
}
