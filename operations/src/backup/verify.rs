//! Proves that a snapshot restores: checks its pages, restores it on a member's host, starts a
//! temporary etcd from the result, and compares its keys with the hash from the time of the backup.
//!
//! The file is untrusted, so all of that runs in a sandbox, as a dynamic user. The member's user
//! would not do: it can read the member's key, and reach the data through `/proc/PID/root`.
//!
//! The checksum and `snapshot status` alone would accept a value that was wrong before it was
//! saved, so the hash is the one that a majority of the members reported. It is stored with the
//! snapshot, so it shows nothing about one that is forged.

use std::time::{Duration, Instant};

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Refusal, Registry};
use quorate_engine::state::{BackupTest, LockedState, RestoreProof, StoreError};
use quorate_engine::value::Value;
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{
    Content, Expect, Host, LocalFile, Look, Op, Query, Reply, Step, UnitVerb, WorldError,
};
use quorate_providers::attrs;
use quorate_providers::etcd::plan::upgrade;
use quorate_providers::etcd::resource::cluster::ClusterAttrs;
use quorate_providers::etcd::runner::temporary::{self, PEER_URL};
use quorate_providers::etcd::runner::throwaway_ca::ThrowawayCa;
use quorate_providers::etcd::runner::{self, Binaries, sandbox, systemd};
use quorate_providers::etcd::topology::exchange::{ask_one, in_one_round_trip};
use quorate_providers::etcd_api::view::metric;
use quorate_providers::etcd_api::{Call, DataHash, key_count};
use quorate_providers::host::files::{self, WantedFile, private_dir};
use quorate_providers::host::{steps, unit};
use quorate_providers::units::size;
use quorate_transport::error;

use super::snapshot_file::Snapshot;

/// The parent of the state directories of all dynamic users. systemd requires mode 0700.
const PRIVATE: &str = "/var/lib/private";
/// The unit's `StateDirectory`. systemd gives it, and all files in it, to the dynamic user.
const DIRECTORY: &str = "/var/lib/private/quorate-snapshot";
/// The symbolic link to that directory, which systemd creates.
const LINK: &str = "/var/lib/quorate-snapshot";
const FILE: &str = "/var/lib/private/quorate-snapshot/snapshot.db";
/// A directory in the private `/tmp` of a dynamic user.
const PROGRAMS: &str = "/tmp/quorate";
const SERVER_FILE: &str = "/var/lib/private/quorate-snapshot/server.pem";
const UNIT: &str = "quorate-snapshot.service";
const UNIT_FILE: &str = "/run/systemd/system/quorate-snapshot.service";
const CLIENT_URL: &str = "https://127.0.0.1:23791";
/// The disk space for etcd's two preallocated WAL files, and a margin.
const WAL_BYTES: u64 = 200_000_000;
/// The time limit for each of the page check, the restore and the start.
const TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// A test restore of a snapshot, using a member's host and binaries.
pub struct Verification {
    /// The host.
    pub host: Host,
    binaries: Binaries,
    /// `etcdutl`, or `etcdctl` up to etcd 3.5.
    tool: &'static str,
    /// The flags of the temporary etcd.
    flags: Vec<String>,
    /// True if the binaries may be in a directory that only root can enter.
    is_private: bool,
    ca: ThrowawayCa,
}

/// A snapshot from which etcd has started.
pub struct Restored {
    /// The revision.
    pub revision: u64,
    /// The number of keys. `None` if etcd did not say, as when the snapshot's users lack Quorate.
    pub keys: Option<u64>,
    /// Why its keys could not be compared with those of a majority. `None` if they are the same.
    pub unconfirmed: Option<String>,
}

/// Adds a test of the latest backup of the only cluster to this run's record in the history, and
/// saves the state. Without a `proof`, the test has failed.
///
/// # Errors
/// Fails if the state cannot be written.
pub fn record(
    locked: &mut LockedState,
    registry: &Registry,
    proof: Option<RestoreProof>,
) -> Result<(), StoreError> {
    let clusters = locked.state().values_of("etcd_cluster", registry);
    let [cluster] = &clusters[..] else { return Ok(()) };
    let Some(cluster_id) = ClusterAttrs::of(cluster).cluster_id() else { return Ok(()) };
    let Some(run) = &mut locked.run else { return Ok(()) };
    run.backup_test = Some(BackupTest { cluster_id: cluster_id.into(), proof });
    locked.save(&[])
}

impl Verification {
    /// Uses the host and binaries of a member in the state.
    ///
    /// # Errors
    /// Fails if the state does not identify the binaries.
    pub fn on_host_of(member: &Value) -> Result<Verification, Refusal> {
        let host = attrs::host(member)?;
        let runner = runner::of(member);
        let binaries = runner.binaries(member, &host)?;
        let minor = attrs::text(member, runner.version_attr()).and_then(upgrade::minor_of);
        let tool = if minor.is_some_and(|minor| minor < (3, 6)) { "etcdctl" } else { "etcdutl" };
        let ca = ThrowawayCa::generate(UNIT)?;
        let urls = ["listen", "advertise"].map(|verb| format!("--{verb}-client-urls={CLIENT_URL}"));
        let flags = [&urls[..], &ca.flags(SERVER_FILE)[..]].concat();
        let is_private = systemd::has_unit(member) && systemd::running_user(member) == "root";
        Ok(Verification { host, binaries, tool, flags, is_private, ca })
    }

    /// etcd maps its database, so only the key index must fit in the limit that protects the
    /// member.
    fn unit(&self) -> String {
        let quote = |word: &String| format!("{word:?}").replace('%', "%%").replace('$', "$$");
        let mut directory = self.binaries.directory.as_str();
        let mut mounts = String::new();
        // The dynamic user could not reach them there.
        if self.is_private {
            for name in ["etcd", self.tool] {
                let source = format!("{directory}/{name}").replace('%', "%%");
                mounts += &format!("BindReadOnlyPaths={source:?}:{PROGRAMS}/{name}\n");
            }
            directory = PROGRAMS;
        }
        let tool = quote(&format!("{directory}/{}", self.tool));
        let etcd = temporary::arguments(directory, &self.flags);
        let etcd = etcd.iter().map(quote).collect::<Vec<_>>().join(" ");
        let seconds = scaled(TIMEOUT).as_secs();
        let lifetime = 2 * seconds;
        let common = sandbox::COMMON;
        let own = format!(
            "--data-dir={DIRECTORY}/data --initial-cluster=default={PEER_URL} \
             --initial-advertise-peer-urls={PEER_URL}"
        );
        format!(
            "[Unit]\nCollectMode=inactive-or-failed\n\n[Service]\nDynamicUser=yes\n\
             ExecStartPre={tool} snapshot status {FILE}\n\
             ExecStartPre={tool} snapshot restore {FILE} --skip-hash-check {own}\n\
             ExecStart={etcd} {own} --log-level=warn\n\
             TimeoutStartSec={seconds}\nRuntimeMaxSec={lifetime}\nMemoryMax=25%\nOOMScoreAdjust=1000\n\
             RuntimeDirectory={UNIT}\nRuntimeDirectoryMode=0700\nWorkingDirectory=/run/{UNIT}\n\
             IPAddressDeny=any\nIPAddressAllow=localhost\n\
             StateDirectory=quorate-snapshot\nStateDirectoryMode=0700\n\
             {mounts}CapabilityBoundingSet=\n{common}\n"
        )
    }

    /// Checks that the two copies leave as much disk space as one takes, because a full disk would
    /// stop the member.
    ///
    /// # Errors
    /// Fails if the host is unreachable or has too little space.
    pub async fn check_space(
        &self,
        hosts: &dyn Look,
        snapshot: &Snapshot,
    ) -> Result<(), Diagnostic> {
        let replies = hosts.ask(&self.host, vec![Query::Listing { path: "/var/lib".into() }]).await;
        let needed = 3 * snapshot.size + WAL_BYTES;
        match replies.map_err(|error| error.diagnostic())?.first() {
            Some(Reply::Listing { free, .. }) if *free < needed => {
                let host = &self.host;
                let free = size(*free);
                let needed = size(needed);
                let detail = format!(
                    "{host} has {free} free in /var/lib, but needs {needed}. Nothing was changed."
                );
                let help = "Free up disk space, or choose another member's host with -host.";
                Err(Diagnostic::external("Not enough disk space", detail).help(help))
            }
            _ => Ok(()),
        }
    }

    /// Returns the steps that restore a snapshot and start etcd.
    pub fn start(&self, snapshot: &Snapshot) -> Vec<Step> {
        let Snapshot { path, size, sha256, .. } = snapshot.clone();
        let write = |path, mode, content| {
            files::write(&WantedFile::new(path, mode, content), Expect::Anything)
        };
        // systemd does not check that only root can replace a binary. These steps do.
        let validate =
            |path, word: &str| Op::Validate { path, args: vec![word.into()], prints: None };
        let ops = [
            validate(format!("{}/etcd", self.binaries.directory), "--version"),
            validate(format!("{}/{}", self.binaries.directory, self.tool), "version"),
            private_dir(&self.host, PRIVATE).op,
            private_dir(&self.host, DIRECTORY).op,
            write(FILE, 0o600, Content::File(LocalFile { path, size, sha256 })),
            write(UNIT_FILE, 0o644, Content::Plain(self.unit().as_bytes().into())),
        ];
        // A failure is explained from the unit's log.
        let start = format!("systemctl start {UNIT}");
        let script = format!("{start} || true");
        let first = self.clean().into_iter().chain(self.binaries.before.iter().cloned());
        first
            .chain(ops.map(|op| Step::on(&self.host, op)))
            .chain(self.ca.install(&self.host, SERVER_FILE, "root"))
            .chain([steps::script(&self.host, start, &[&script], 2 * TIMEOUT)])
            .collect()
    }

    /// Returns the steps that stop etcd, remove its temporary files and unmount its image.
    pub fn stop(&self) -> Vec<Step> {
        let removals = [
            self.ca.remove(&self.host),
            files::remove(&self.host, LINK),
            files::remove(&self.host, UNIT_FILE),
        ];
        [&self.clean()[..], &removals, &self.binaries.after].concat()
    }

    fn clean(&self) -> [Step; 2] {
        let what = "temporary data for snapshot verification".to_owned();
        let remove = Step::on(&self.host, Op::RemoveTree { path: DIRECTORY.to_owned(), what });
        [unit::unit(&self.host, UNIT, UnitVerb::Stop), remove]
    }

    /// Waits until etcd serves, and compares its keys with the `expected` hash. `started` is the
    /// time of the first step.
    ///
    /// # Errors
    /// Fails if the host fails, etcd does not start, or the keys differ.
    pub async fn check(
        &self,
        hosts: &dyn Look,
        expected: Option<DataHash>,
        started: Instant,
    ) -> Result<Restored, WorldError> {
        let revision = self.wait_for_revision(hosts, started).await?;
        // The metric of the keys would also count the entry that `restore` adds to bump the
        // revision.
        let query = self.ca.credentials().ask(&self.host, Call::KeyCount, CLIENT_URL).query;
        let keys = key_count(Some(&ask_one(hosts, &self.host, query).await?)).ok();
        let Some(expected) = expected else {
            let why = "It has no hash that a majority of the members has confirmed.";
            return Ok(Restored { revision, keys, unconfirmed: Some(why.to_owned()) });
        };
        let call = Call::HashKv { revision: expected.request() };
        let query = self.ca.credentials().ask(&self.host, call, CLIENT_URL).query;
        let found = expected.counterpart(&ask_one(hosts, &self.host, query).await?);
        if found.as_ref().is_ok_and(|hash| *hash != Some(expected.hash)) {
            let detail = format!(
                "Its keys differ from those that a majority had at revision {}.",
                expected.revision
            );
            return Err(error::world("Corrupt snapshot", detail, "Do not restore this snapshot."));
        }
        let unconfirmed = found.err().map(|why| format!("The restored etcd {why}."));
        Ok(Restored { revision, keys, unconfirmed })
    }

    async fn wait_for_revision(
        &self,
        hosts: &dyn Look,
        started: Instant,
    ) -> Result<u64, WorldError> {
        let metrics = self.ca.credentials().ask(&self.host, Call::Metrics, CLIENT_URL).query;
        let unit = Query::Unit { name: UNIT.to_owned() };
        let deadline = Instant::now() + scaled(TIMEOUT);
        while Instant::now() < deadline {
            let both = in_one_round_trip(hosts, &self.host, |ask| {
                (ask(metrics.clone()), ask(unit.clone()))
            });
            let (metrics, unit) = both.await?;
            if let Some(revision) = metric(Some(&metrics), "etcd_debugging_mvcc_current_revision") {
                return Ok(revision as u64);
            }
            let is_running = matches!(unit, Reply::Unit(unit) if unit.active.starts_with("activ"));
            if !is_running {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(self.not_started(hosts, started.elapsed()).await)
    }

    async fn not_started(&self, hosts: &dyn Look, within: Duration) -> WorldError {
        let log =
            Query::Log { unit: UNIT.to_owned(), pod: None, within: Some(within + POLL_INTERVAL) };
        let log_lines = match ask_one(hosts, &self.host, log).await {
            Ok(Reply::Log { unit, .. }) => unit.join("\n"),
            _ => String::new(),
        };
        let detail = format!("{}: the snapshot does not restore.\n{log_lines}", self.host);
        let help = "If etcd was killed for using over 25% of the host's memory, choose a larger \
                    host with -host. If it could not be executed, let all users execute the etcd \
                    binaries. Otherwise, do not rely on this snapshot.";
        error::world("Unusable snapshot", detail.trim_end(), help)
    }
}
