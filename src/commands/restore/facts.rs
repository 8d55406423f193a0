//! Shows what a restore means beyond its plan: where the data are from, what is lost, and what else
//! stops.

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::{Restore, RestoreRecord};
use quorate_engine::world::Host;
use quorate_providers::etcd::restore::{Before, MemberBefore};
use quorate_providers::kubeadm::api_servers::ApiServer;

use super::{Found, Origin, Restoring};
use crate::context::Stop;
use crate::text::rfc3339;

impl Restoring<'_> {
    /// Shows the snapshot, what is lost by it, and what else stops.
    pub fn put_snapshot(&mut self, origin: &Origin, found: &Found) -> Result<(), Stop> {
        let Origin { snapshot, earlier, .. } = origin;
        let mut page = self.context.ui.page();
        page.apart(format!("Restore {} from {}", self.cluster.name, snapshot.path.display()))?;
        page.apart(format!("  revision  {}", snapshot.revision))?;
        let saved = snapshot.saved.map_or_else(|| "not known".to_owned(), rfc3339);
        page.line(format!("  saved     {saved}"))?;
        page.line(format!("  SHA-256   {}", snapshot.sha256))?;
        page.gap()?;
        if !snapshot.has_checksum {
            page.prose(
                "This file has no checksum, since it is from the data folder of a member. It may lack the last writes, and nothing \
                 proves that it is whole: `quorate snapshot verify` reads all of it.",
            )?;
        }
        if let Some(earlier) = earlier {
            page.prose(&format!(
                "This goes on with the restore that began at {}. Members that have their data since then keep them.",
                earlier.since
            ))?;
        }
        let lost = lost(origin, found.before.revision());
        page.prose(&format!("{lost} The present data of the members are renamed, not deleted."))?;
        let servers = names(found.api_servers.iter().map(|server| &server.host));
        page.prose(&match servers.is_empty() {
            true => "No API server was found on the hosts in the state. If one uses this cluster, stop it first.".to_owned(),
            false => format!(
                "API servers stop first and start last: {servers}. If others use this cluster, stop them first."
            ),
        })?;
        if !found.before.unreached.is_empty() {
            page.prose(&format!(
                "These hosts do not answer, and are left out: {}. Switch them off first: if their members still run, they may \
                 go on as a second cluster. When the machines are back, \"quorate plan\" shows how they join again.",
                names(&found.before.unreached)
            ))?;
        }
        Ok(())
    }

    /// Shows the cluster that a restore made, and the members that are of another one.
    pub fn put_two_clusters(
        &mut self,
        record: &RestoreRecord,
        before: &Before,
    ) -> Result<(), Stop> {
        let mut page = self.context.ui.page();
        page.apart(format!(
            "Bring together {}, restored from {} at {}",
            self.cluster.name,
            record.restore.snapshot.path.display(),
            record.since
        ))?;
        page.gap()?;
        let (foreign, own): (Vec<_>, Vec<_>) =
            before.members.iter().partition(|member| member.is_foreign(record));
        let help = match foreign.is_empty() {
            true => {
                "All members have the data of the snapshot already. What was written since stays, and this only brings the restore to \
                 its end. To go back to the snapshot once more, run the command again afterwards."
            }
            false => {
                "What the members know that join is saved here first. To go on with that instead, restore that file afterwards."
            }
        };
        for (members, what) in [(own, "stay"), (foreign, "join without their data")] {
            for member in members {
                page.line(format!("  {}  {}  {what}", member.name, status(member)))?;
            }
        }
        page.gap()?;
        Ok(page.prose(help)?)
    }

    /// Says that the members are as they were.
    pub fn put_unchanged(&mut self, servers: &[ApiServer]) -> Result<(), Stop> {
        let mut page = self.context.ui.page();
        page.apart(format!("{} serves, and no member waits for other data", self.cluster.name))?;
        page.gap()?;
        Ok(page.prose(&match servers.is_empty() {
            true => "A restore was begun and not finished. It is given up.".to_owned(),
            false => format!(
                "A restore was begun and not finished. It is given up, and the API servers that it has stopped start again: {}.",
                names(servers.iter().map(|server| &server.host))
            ),
        })?)
    }

    /// Says which clients have to restart, where revisions cannot be left out. They would take
    /// later changes for those that they have seen.
    pub fn put_same_revisions(
        &mut self,
        restore: &Restore,
        servers: &[ApiServer],
    ) -> Result<Option<Diagnostic>, Stop> {
        if restore.raises_revisions {
            return Ok(None);
        }
        let clients = match servers.is_empty() {
            true => "Restart all clients that watch the cluster.".to_owned(),
            false => format!(
                "When the cluster is whole, restart kube-controller-manager and kube-scheduler on {}, kubelet on each node, and \
                 every other client that watches the cluster.",
                names(servers.iter().map(|server| &server.host))
            ),
        };
        let detail = "This release of etcd cannot leave out the revisions that clients have seen since the snapshot. They would take \
                      the next changes for those.";
        let help = format!("{clients} Or give the command a later etcdutl: -etcdutl=FILE.");
        self.context.ui.page().prose(&format!("{detail} {help}"))?;
        Ok(Some(Diagnostic::warning("Clients have to be restarted", detail).help(help)))
    }
}

fn lost(origin: &Origin, now: Option<u64>) -> String {
    let last = origin.snapshot.revision;
    match now {
        _ if origin.is_rescued => {
            "Changes that only the lost members knew are lost, and perhaps the last ones before they failed."
                .to_owned()
        }
        Some(now) if now > last => {
            format!("The members are at revision {now}: what was written after revision {last} is lost.")
        }
        Some(now) => format!("The members are at revision {now}, so no later change is lost."),
        None => format!("No member answers. What was written after revision {last} is lost."),
    }
}

fn names<'h>(hosts: impl IntoIterator<Item = &'h Host>) -> String {
    hosts.into_iter().map(Host::to_string).collect::<Vec<_>>().join(", ")
}

fn status(member: &MemberBefore) -> String {
    match &member.says {
        Some(says) => format!("cluster {} at revision {}", says.cluster, says.revision),
        None => "does not answer".to_owned(),
    }
}

/// The answer where no member can get the data of the snapshot.
pub fn nobody_begins_again() -> Diagnostic {
    let detail = "No member would get the data of the snapshot: what they need is on hosts that do not answer. Nothing has \
                  been touched.";
    let help = "Bring back these hosts, or take their members out of the configuration, and run the command again.";
    Diagnostic::world("Nobody would begin again", detail).help(help)
}

/// The answer where a cluster is well, or where nobody can know which of two is meant.
pub fn nothing_is_lost(before: &Before) -> Diagnostic {
    if before.is_divided() {
        let each =
            before.members.iter().map(|member| format!("{}: {}", member.name, status(member)));
        let detail = format!(
            "The members are two clusters, and the state does not say which one is to go on:\n{}",
            each.collect::<Vec<_>>().join("\n")
        );
        let help = "Save each one that has a quorum with `quorate snapshot save -host=HOST`. Then restore the snapshot that \
                    counts: quorate restore FILE";
        return Diagnostic::world("Two clusters", detail).help(help);
    }
    let detail = "Most members answer, so nothing is lost.";
    let help =
        "\"quorate apply\" brings back the others. To go back to a snapshot: quorate restore FILE";
    Diagnostic::error("The cluster has a quorum", detail).help(help)
}

/// Refuses to write data where a running member would find its disk full.
pub fn has_room(before: &Before, size: u64) -> Result<(), Diagnostic> {
    // The snapshot and the data that are made of it, and two files of the log.
    let needed = 2 * size + 200_000_000;
    let members = before.members.iter();
    let room = members.filter_map(|member| Some((member.host.clone(), needed, member.free?)));
    may_write(&room.collect::<Vec<_>>())
}

/// Refuses where a host has fewer bytes left than are to be written beside the data: host, needed,
/// free.
pub fn may_write(room: &[(Host, u64, u64)]) -> Result<(), Diagnostic> {
    let small: Vec<String> = (room.iter())
        .filter(|(_, needed, free)| free < needed)
        .map(|(host, needed, free)| {
            format!("{host} has {} of {} MB", free / 1_000_000, needed / 1_000_000)
        })
        .collect();
    if small.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "A copy is made beside the present data of a member, and {}. Nothing was changed, and the data are as they were.",
        small.join(", ")
    );
    let help = "Free space on the disk of the data folder. Folders called member-TIME in it are former data, which no process uses.";
    Err(Diagnostic::world("No room for the data", detail).help(help))
}

/// Says why API servers stay stopped, where there are any.
pub fn still_stopped(servers: &[ApiServer], again: &str) -> Option<Diagnostic> {
    let detail = format!(
        "The API servers on {} stay stopped until the cluster is whole, so that they do not serve half of it.",
        names(servers.iter().map(|server| &server.host))
    );
    let help = format!("This goes on where the run has ended, and starts them at the end: {again}");
    let warning = Diagnostic::warning("API servers are stopped", detail).help(help);
    (!servers.is_empty()).then_some(warning)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_without_room_for_a_copy_is_found_out_before() {
        let host = Host { name: "infra0".into(), connection: "{}".into() };
        assert!(may_write(&[(host.clone(), 30_000_000, 30_000_000)]).is_ok());
        let refused = may_write(&[(host, 230_000_000, 30_000_000)]).unwrap_err();
        assert!(refused.detail.contains("infra0 has 30 of 230 MB"), "{}", refused.detail);
        assert!(refused.detail.contains("Nothing was changed"), "{}", refused.detail);
    }
}
