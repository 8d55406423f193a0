//! Verifies a snapshot by starting a standalone etcd from it, next to any member on the host. etcd
//! loads all data before it serves metrics, so its reported counts prove the data is readable.

use std::time::{Duration, Instant};

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::Refusal;
use quorate_engine::timeout::scaled;
use quorate_engine::value::Value;
use quorate_engine::world::{
    Content, Expect, Host, LocalFile, Look, Op, Query, Reply, Step, UnitVerb, WorldError,
};

use super::snapshot_file::Snapshot;
use crate::attrs;
use crate::etcd::api::view::metric;
use crate::etcd::api::{self, Call, Credentials};
use crate::etcd::health::diagnosis::size;
use crate::etcd::runner::{self, Binaries, temporary};
use crate::etcd::spec::flags::https;
use crate::etcd::spec::network::url;
use crate::etcd::topology::exchange::{ask_one, in_one_round_trip};
use crate::etcd::topology::probe;
use crate::host::files::{self, WantedFile, private_dir};
use crate::host::{steps, unit};
use crate::transport::error;

/// The temporary data directory, which only root can create. It is removed afterward.
const DIRECTORY: &str = "/var/lib/quorate-snapshot";
const UNIT: &str = "quorate-snapshot.service";
/// The metrics port. Metrics need no leader, which etcd cannot elect from another cluster's data.
const METRICS_PORT: u16 = 12381;
/// A Unix socket in the temporary etcd's private directory.
const CLIENT_URL: &str = "unix://localhost:12379";
/// Protects the member on the host. etcd maps its database, so only the key index must fit in the
/// limit, which is a share of the host's memory. (systemd.resource-control(5))
const LIMITS: [&str; 2] = ["--property=MemoryMax=25%", "--property=OOMScoreAdjust=1000"];
/// The disk space for etcd's two preallocated WAL files, and a margin.
const WAL_BYTES: u64 = 200_000_000;
/// How long the temporary etcd may run.
const LIFETIME: Duration = Duration::from_secs(900);
/// The time limit for loading the data.
const LOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// The interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// A test start of etcd from a snapshot, using a member's host and binaries.
pub struct Verification {
    /// The host.
    pub host: Host,
    programs: Binaries,
    command: Vec<String>,
    metrics_url: String,
    credentials: Credentials,
}

impl Verification {
    /// Uses the host and binaries of a member in the state.
    ///
    /// # Errors
    /// Fails if the state does not identify the binaries.
    pub fn on_host_of(member: &Value) -> Result<Verification, Refusal> {
        let host = attrs::host(member)?;
        let programs = runner::of(member).binaries(member, &host)?;
        // The member's certificate is valid for its address, but not always for loopback.
        let (address, network) = crate::etcd::spec::member::network(member)?;
        let metrics_url = url(&network.client_host(address), METRICS_PORT);
        let flags = [
            format!("--data-dir={DIRECTORY}"),
            format!("--listen-metrics-urls={}", https(address, METRICS_PORT)),
            format!("--listen-client-urls={CLIENT_URL}"),
            format!("--advertise-client-urls={CLIENT_URL}"),
            "--log-level=warn".to_owned(),
        ];
        let etcd = temporary::Etcd { unit: UNIT, user: "root", lifetime: LIFETIME };
        let mut command = etcd.command(member, &programs, &flags);
        command.splice(1..1, LIMITS.map(str::to_owned));
        let credentials = probe::credentials(member);
        Ok(Verification { host, programs, command, metrics_url, credentials })
    }

    /// Checks that the copy leaves as much disk space as it takes, because a full disk would stop
    /// the member.
    ///
    /// # Errors
    /// Fails if the host is unreachable or has too little space.
    pub async fn check_space(&self, hosts: &dyn Look, of: &Snapshot) -> Result<(), Diagnostic> {
        let replies = hosts.ask(&self.host, vec![Query::Listing { path: "/var/lib".into() }]).await;
        let needed = 2 * of.size + WAL_BYTES;
        match replies.map_err(|error| error.diagnostic())?.first() {
            Some(Reply::Listing { free, .. }) if *free < needed => {
                let (host, free, needed) = (&self.host, size(*free), size(needed));
                let detail = format!(
                    "{host} has {free} free in /var/lib, but needs {needed}. Nothing was changed."
                );
                let help = "Free up disk space, or choose another member's host with -host.";
                Err(Diagnostic::external("Not enough disk space", detail).help(help))
            }
            _ => Ok(()),
        }
    }

    /// Returns the steps that start etcd from a snapshot.
    pub fn start(&self, snapshot: &Snapshot) -> Vec<Step> {
        let Snapshot { path, size, sha256, .. } = snapshot.clone();
        let dir = |path| private_dir(&self.host, &format!("{DIRECTORY}{path}"));
        let dirs = ["", "/member", "/member/snap"].map(dir);
        let content = Content::File(LocalFile { path, size, sha256 });
        let data = WantedFile::new(format!("{DIRECTORY}/member/snap/db"), 0o600, content);
        let data = Step::on(&self.host, files::write(&data, Expect::Anything));
        let start = steps::run(&self.host, &self.command, Duration::from_secs(30));
        let before = self.programs.before.iter().cloned();
        let first = self.clean().into_iter().chain(dirs).chain([data]);
        // `systemd-run` does not check that only root can replace the binary. This step does.
        let (path, args) = (format!("{}/etcd", self.programs.directory), vec!["--version".into()]);
        let validate = Step::on(&self.host, Op::Validate { path, args, prints: None });
        first.chain(before).chain([validate, start]).collect()
    }

    /// Returns the steps that stop etcd, remove its temporary data and unmount its image.
    pub fn stop(&self) -> Vec<Step> {
        self.clean().into_iter().chain(self.programs.after.iter().cloned()).collect()
    }

    fn clean(&self) -> [Step; 2] {
        let (path, what) =
            (DIRECTORY.to_owned(), "temporary data for snapshot verification".to_owned());
        let remove = Step::on(&self.host, Op::RemoveTree { path, what });
        [unit::unit(&self.host, UNIT, UnitVerb::Stop), remove]
    }

    /// Waits until etcd has loaded the snapshot. Returns its last revision and key count.
    ///
    /// # Errors
    /// Fails if the host fails or etcd does not start from the snapshot.
    pub async fn count(&self, hosts: &dyn Look) -> Result<(u64, u64), WorldError> {
        let started = Instant::now();
        let metrics = self.credentials.ask(&self.host, Call::Metrics, &self.metrics_url).query;
        let unit = Query::Unit { name: UNIT.to_owned() };
        while started.elapsed() < scaled(LOAD_TIMEOUT) {
            let (metrics, unit) = in_one_round_trip(hosts, &self.host, |ask| {
                (ask(metrics.clone()), ask(unit.clone()))
            })
            .await?;
            let count = |name| metric(Some(&metrics), name).map(|count| count as u64);
            let revision = count("etcd_debugging_mvcc_current_revision");
            if let Some(counted) = revision.zip(count("etcd_debugging_mvcc_keys_total")) {
                return Ok(counted);
            }
            let is_running = matches!(unit, Reply::Unit(unit) if unit.active.starts_with("activ"));
            if let Reply::Failed(why) = &metrics
                && (api::is_certificate_error(why) || !is_running)
            {
                return Err(self.not_queried(why));
            }
            if !is_running {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(self.not_started(hosts, started.elapsed()).await)
    }

    fn not_queried(&self, why: &str) -> WorldError {
        let detail = format!("{}: {why}. The snapshot was not verified.", self.host);
        let help = "The temporary etcd uses the member's certificates. Renew them with `quorate \
                    apply`, or choose another member's host with -host.";
        error::world("Cannot query the temporary etcd", detail, help)
    }

    async fn not_started(&self, hosts: &dyn Look, within: Duration) -> WorldError {
        let log =
            Query::Log { unit: UNIT.to_owned(), pod: None, within: Some(within + POLL_INTERVAL) };
        let log_lines = match ask_one(hosts, &self.host, log).await {
            Ok(Reply::Log { unit, .. }) => unit.join("\n"),
            _ => String::new(),
        };
        let detail = format!("{}: etcd did not start from the snapshot.\n{log_lines}", self.host);
        let help = "If etcd was killed for using over 25% of the host's memory, choose a larger \
                    host with -host. Otherwise, do not rely on this snapshot.";
        error::world("Unusable snapshot", detail.trim_end(), help)
    }
}
