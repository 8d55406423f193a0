//! The snapshots on the hosts of a cluster. systemd records when the timer last fired and whether
//! the scheduled snapshot succeeded.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{
    Host, ListedFile, Look, Query, Reply, WantContent, WorldError, join_all,
};
use quorate_providers::attrs;
use quorate_providers::etcd::resource::cluster::{ClusterAttrs, Snapshots};
use quorate_providers::etcd::topology::exchange::{ask_one, in_one_round_trip};
use quorate_providers::etcd_api::DataHash;
use quorate_providers::host::files::is_on_directory_host;
use quorate_transport::Hosts;

use super::snapshot_file::{is_complete, remote, timestamp_in_name};
use super::source::{CatalogEntry, SnapshotSource, Storage};

/// The directory of timer stamp files, whose mtime is when the timer last fired. (systemd.timer(5),
/// `Persistent=`)
const STAMPS: &str = "/var/lib/systemd/timers";
/// The file whose mtime is the time of the newest snapshot that the host has uploaded.
const LAST_UPLOAD: &str = ".last-upload";
/// The file whose mtime is the time of the job's first success.
const FIRST_SUCCESS: &str = ".first-success";

/// Where a cluster's snapshots are stored.
pub struct SnapshotLocation {
    /// The cluster ID, if the cluster is in the state and has scheduled snapshots.
    pub cluster_id: Option<String>,
    hosts: Vec<Host>,
    directory: String,
    unit: String,
    has_bucket: bool,
}

/// The snapshots on one host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostSnapshots {
    /// The snapshot files, oldest first.
    pub files: Vec<ListedFile>,
    /// The names of the files that hold the hashes of confirmed snapshots.
    hashes: Vec<String>,
    /// The Unix time since which the host saves scheduled snapshots.
    pub since: Option<i64>,
    /// The Unix time of the newest snapshot that the host has uploaded.
    pub uploaded: Option<i64>,
    /// Why the latest scheduled snapshot is missing, if it is.
    pub finding: Option<Diagnostic>,
}

impl SnapshotLocation {
    /// Reads the location from an `etcd_cluster` object.
    pub fn of(object: &Value) -> Option<SnapshotLocation> {
        let cluster = ClusterAttrs::of(object);
        let unscheduled = |directory| Snapshots { directory, unit: String::new() };
        let Snapshots { directory, unit } =
            cluster.snapshots().or(cluster.snapshot_before_changes().map(unscheduled))?;
        let members = object.attr("members")?.entries()?.values();
        let hosts: Vec<Host> = members
            .filter(|member| !is_on_directory_host(member))
            .filter_map(|member| attrs::host(member).ok())
            .collect();
        if hosts.is_empty() {
            return None;
        }
        let cluster_id = cluster.snapshots().and(cluster.cluster_id());
        let has_bucket = cluster.snapshots_s3().is_some();
        Some(SnapshotLocation { cluster_id, hosts, directory, unit, has_bucket })
    }

    /// Lists the snapshots on every host. An unreachable host yields an error.
    pub async fn look(&self, look: &dyn Look) -> Vec<Result<HostSnapshots, WorldError>> {
        join_all(self.hosts.iter().map(|host| self.look_at(look, host))).await
    }

    /// Returns the snapshots on all hosts with their revisions, and warnings about the hosts.
    pub async fn catalog(&self, hosts: &Hosts) -> (Vec<CatalogEntry>, Vec<Diagnostic>) {
        let mut entries = Vec::new();
        let mut warnings = Vec::new();
        for (host, found) in self.hosts.iter().zip(self.look(hosts).await) {
            match found {
                Ok(found) => {
                    entries.extend(self.entries(hosts, host, &found).await);
                    warnings.extend(found.finding);
                }
                Err(error) => warnings.push(error.diagnostic().as_warning()),
            }
        }
        (entries, warnings)
    }

    async fn entries(
        &self,
        hosts: &Hosts,
        host: &Host,
        found: &HostSnapshots,
    ) -> Vec<CatalogEntry> {
        let HostSnapshots { files, hashes, .. } = found;
        let paths: Vec<String> =
            files.iter().map(|file| format!("{}/{}", self.directory, file.name)).collect();
        let mut revisions = remote::revisions(hosts, host, &paths).await.into_iter();
        let entry = |(file, path): (&ListedFile, String)| CatalogEntry {
            saved: timestamp_in_name(path.as_ref()).unwrap_or(file.modified),
            source: SnapshotSource::Host { host: host.to_string(), path },
            size: file.size,
            revision: revisions.next().flatten(),
            is_truncated: !is_complete(&file.head, file.size),
            is_unconfirmed: !hashes.contains(&format!(".{}.hashkv", file.name)),
            storage: Storage::Host,
        };
        files.iter().zip(paths).map(entry).collect()
    }

    async fn look_at(&self, look: &dyn Look, host: &Host) -> Result<HostSnapshots, WorldError> {
        let listing = |path: &str| Query::Listing { path: path.to_owned() };
        let unit = |kind: &str| Query::Unit { name: format!("{}.{kind}", self.unit) };
        let read = in_one_round_trip(look, host, |ask| {
            let units =
                ["timer", "service"].map(|kind| self.cluster_id.as_ref().map(|_| ask(unit(kind))));
            ([&self.directory, STAMPS].map(|path| files(ask(listing(path)))), units)
        });
        let ([mut files, stamps], [timer, service]) = read.await?;
        let modified = |name| files.iter().find(|file| file.name == name).map(|file| file.modified);
        let since = modified(FIRST_SUCCESS);
        let uploaded = if self.has_bucket { modified(LAST_UPLOAD) } else { None };
        let names = files.iter().map(|file| file.name.clone());
        let hashes = names.filter(|name| name.ends_with(".hashkv")).collect();
        files.retain(|file| file.name.ends_with(".db"));
        files.sort_by_key(|file| file.modified);
        let stamp = format!("stamp-{}.timer", self.unit);
        let due = stamps.into_iter().find(|file| file.name == stamp);
        let last = files.iter().rfind(|file| file.name.starts_with("etcd-"));
        let missed = match (due, last) {
            (Some(due), Some(last)) => last.modified < due.modified,
            _ => false,
        };
        let finding = match (timer, service) {
            (Some(timer), Some(job)) => failure(missed, state(&timer), state(&job)).map(|why| {
                if files.is_empty() && !is_installed(&timer) {
                    missing_job(host)
                } else {
                    failure_finding(host, &self.unit, why)
                }
            }),
            _ => None,
        };
        Ok(HostSnapshots { files, hashes, since, uploaded, finding })
    }
}

/// Returns the hash that a majority reported just before a snapshot on a host, if any did.
pub async fn confirmed_hash(look: &dyn Look, host: &Host, snapshot: &str) -> Option<DataHash> {
    let (directory, name) = snapshot.rsplit_once('/')?;
    let path = format!("{directory}/.{name}.hashkv");
    let query = Query::File { path, content: WantContent::Always };
    let Ok(Reply::File(file)) = ask_one(look, host, query).await else {
        return None;
    };
    serde_json::from_slice(&file.content?).ok()
}

fn files(reply: Reply) -> Vec<ListedFile> {
    if let Reply::Listing { files, .. } = reply { files } else { Vec::new() }
}

fn state(reply: &Reply) -> &str {
    if let Reply::Unit(unit) = reply { &unit.active } else { "" }
}

fn is_installed(reply: &Reply) -> bool {
    matches!(reply, Reply::Unit(unit) if !unit.files.is_empty() || unit.active == "active")
}

fn failure(missed: bool, timer: &str, service: &str) -> Option<&'static str> {
    match (timer, service) {
        (_, "activating") => None,
        (_, "failed") => Some("the last attempt failed"),
        ("active", _) => missed.then_some("the last scheduled snapshot is missing"),
        _ => Some("the timer is not active"),
    }
}

/// An apply on hosts that were all reinstalled would be the wrong advice.
fn missing_job(host: &Host) -> Diagnostic {
    let detail =
        format!("{host} has no snapshots and no job that saves them, as after a reinstallation.");
    let help = help!(
        "`{}` installs the job again. So does `{}`, if the other members still have the data.",
        Quorate::Restore.with("latest"),
        Quorate::Apply
    );
    Diagnostic::finding("Host has no snapshot job", detail).help(help)
}

fn failure_finding(host: &Host, unit: &str, why: &str) -> Diagnostic {
    let detail = format!("{host} is not saving its scheduled etcd snapshots: {why}.");
    let help = help!(
        "Check `journalctl -u {unit}.service` on that host. `systemctl start {unit}.service` saves \
         a snapshot now, and `{}` restarts a stopped timer.",
        Quorate::Apply
    );
    Diagnostic::finding("Scheduled snapshots are failing", detail).help(help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_or_failed_snapshot_is_reported() {
        assert_eq!(failure(false, "active", "inactive"), None);
        assert_eq!(failure(true, "active", "activating"), None);
        assert!(failure(true, "active", "inactive").is_some());
        // The snapshot was saved, but copying it off the host failed.
        assert!(failure(false, "active", "failed").is_some());
        assert!(failure(false, "inactive", "inactive").is_some());
        assert!(failure(false, "", "").is_some());
    }
}
