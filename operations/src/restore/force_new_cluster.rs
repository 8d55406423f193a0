//! Recovers the data of a surviving member after quorum loss. A temporary single-member etcd runs
//! on a copy of the data, and applies its log to the copy's database, which then serves as the
//! snapshot. Neither the member nor its data is modified.
//!
//! `--force-new-cluster` drops log entries that may be uncommitted
//! (`server/etcdserver/bootstrap.go`). What remains is a prefix of one shared history, so the
//! member with the highest revision has everything that any survivor has.

use std::time::Duration;

use quorate_engine::apply::{Halt, Run, Stop};
use quorate_engine::provider::Refusal;
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Host, Look, Op, Query, Reply, Step, UnitVerb, WorldError};
use quorate_providers::etcd::runner::temporary::{self, PEER_URL};
use quorate_providers::etcd::runner::throwaway_ca::ThrowawayCa;
use quorate_providers::etcd::runner::{self, Binaries, systemd};
use quorate_providers::etcd::topology::exchange::{ask_one, in_one_round_trip};
use quorate_providers::etcd_api::{self, Call, Header};
use quorate_providers::host::{steps, unit};
use quorate_providers::kubelet::failure_log;
use quorate_transport::error;
use quorate_transport::path::parent;
use tokio::time::Instant;

use super::KnownMember;
use super::preflight::WAL_BYTES;
use super::restored_data::restore_dir;

/// The transient systemd unit that runs the temporary etcd.
const UNIT: &str = "quorate-etcd.service";
/// The client URL of the temporary etcd, on a port that no regular etcd uses.
const CLIENT_URL: &str = "https://127.0.0.1:23790";
/// How long the temporary etcd may run.
const LIFETIME: Duration = Duration::from_secs(3600);
/// The command that copies a directory.
const COPY: [&str; 5] =
    ["cp", "--archive", "--dereference", "--reflink=auto", "--no-target-directory"];
/// The timeout for copying a database of several gigabytes.
const COPY_TIMEOUT: Duration = Duration::from_secs(1800);
/// The timeout for etcd to load its data.
const START_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The name of the file with the certificate and the key of the temporary etcd.
const SERVER_FILE: &str = "server.pem";

/// A member that still has data, and how to run etcd on a copy of it.
#[derive(Debug)]
pub struct Survivor {
    /// The member's name.
    pub name: String,
    /// The member's host.
    pub host: Host,
    ca: ThrowawayCa,
    dir: String,
    /// The data owner. The copy and etcd run as this user, so that root follows no planted symlink.
    user: String,
    command: Vec<String>,
    copies: Vec<DirectoryCopy>,
    binaries: Binaries,
}

#[derive(Debug)]
struct DirectoryCopy {
    from: String,
    to: String,
}

impl Survivor {
    /// Reads a survivor from its object in the state.
    ///
    /// # Errors
    /// The object lacks required attributes.
    pub fn of(known: &KnownMember) -> Result<Survivor, Refusal> {
        let KnownMember { host, data_dir, .. } = known.clone();
        let object = &known.object;
        let name = known.name.to_string();
        let runner = runner::of(object);
        let binaries = runner.binaries(object, &host)?;
        let dir = format!("{}/copy", restore_dir(&data_dir));
        let mut copies =
            vec![DirectoryCopy { from: format!("{data_dir}/member"), to: format!("{dir}/member") }];
        // The temporary etcd has no `--wal-dir`, so a separate log goes to the default place.
        if let Some(wal_dir) = runner::wal_dir(runner, object)
            && !wal_dir.is_empty()
        {
            copies.push(DirectoryCopy { from: wal_dir, to: format!("{dir}/member/wal") });
        }
        let mut flags = vec![
            "--force-new-cluster".to_owned(),
            format!("--name={name}"),
            format!("--data-dir={dir}"),
            format!("--initial-cluster={name}={PEER_URL}"),
            format!("--initial-advertise-peer-urls={PEER_URL}"),
            format!("--listen-client-urls={CLIENT_URL}"),
            format!("--advertise-client-urls={CLIENT_URL}"),
        ];
        let ca = ThrowawayCa::generate(UNIT)?;
        flags.extend(ca.flags(&ca.path(SERVER_FILE)));
        let user = systemd::running_user(object);
        let etcd = temporary::Etcd { unit: UNIT, user: &user, lifetime: LIFETIME };
        let command = etcd.command(&binaries, &flags);
        Ok(Survivor { name, host, ca, dir, user, command, copies, binaries })
    }

    /// Returns the steps that copy the data and start etcd on the copy.
    pub fn start(&self) -> Vec<Step> {
        let copy = |DirectoryCopy { from, to }: &DirectoryCopy| {
            let words = COPY.into_iter().chain([from.as_str(), to.as_str()]);
            steps::run_as(&self.host, &self.user, &words.collect::<Vec<_>>(), COPY_TIMEOUT)
        };
        let directory = ["mkdir", "--parents", "--mode=0700", &self.dir];
        let directory = steps::run_as(&self.host, &self.user, &directory, COPY_TIMEOUT);
        // An interrupted run may have left its etcd and its copy behind.
        let stop = unit::unit(&self.host, UNIT, UnitVerb::Stop);
        let mut steps = [vec![stop], self.remove(), vec![directory]].concat();
        steps.extend(self.copies.iter().map(copy));
        steps.extend(self.binaries.before.iter().cloned());
        steps.extend(self.ca.install(&self.host, &self.ca.path(SERVER_FILE), &self.user));
        steps.push(steps::run(&self.host, &self.command, START_TIMEOUT));
        steps
    }

    /// Returns the steps that stop the temporary etcd, which commits its database as it exits.
    pub fn stop(&self) -> Vec<Step> {
        let stop = unit::unit(&self.host, UNIT, UnitVerb::Stop);
        [stop, self.ca.remove(&self.host)].into_iter().chain(self.binaries.after.clone()).collect()
    }

    /// Returns the steps that delete the copy.
    pub fn remove(&self) -> Vec<Step> {
        let what = format!("a copy of the data of {}", self.name);
        vec![
            Step::on(&self.host, Op::RemoveTree { path: self.dir.clone(), what }),
            Step::on(&self.host, Op::RemoveDir { path: parent(&self.dir).to_owned() }),
        ]
    }

    /// Returns the path of the copy's database.
    pub fn database(&self) -> String {
        format!("{}/member/snap/db", self.dir)
    }

    /// Returns the bytes needed for the copy and its etcd, and the bytes free on the data disk.
    ///
    /// # Errors
    /// The host is unreachable.
    pub async fn disk_space(&self, look: &dyn Look) -> Result<(u64, u64), WorldError> {
        let dirs = self.copies.iter().flat_map(|DirectoryCopy { from, .. }| {
            ["", "/snap", "/wal"].map(|within| Query::Listing { path: format!("{from}{within}") })
        });
        let mut needed = WAL_BYTES;
        let mut available = u64::MAX;
        for reply in look.ask(&self.host, dirs.collect()).await? {
            if let Reply::Listing { files, free } = reply {
                needed += files.iter().map(|file| file.size).sum::<u64>();
                available = available.min(free);
            }
        }
        Ok((needed, available))
    }

    /// Waits until the temporary etcd responds, and returns its status.
    ///
    /// # Errors
    /// etcd exits or does not respond in time, or the host is unreachable.
    pub async fn wait_for_status(&self, run: &Run<'_>) -> Result<Header, Halt> {
        let mut stop = run.stop.clone();
        tokio::select! {
            biased;
            Ok(_) = stop.wait_for(|stop| *stop != Stop::Run) => Err(Halt::Interrupted),
            status = self.poll(&*run.world) => status.map_err(Halt::World),
        }
    }

    /// Polls until the temporary etcd has elected itself. Gives up early if waiting cannot help,
    /// because the cluster is down meanwhile.
    async fn poll(&self, look: &dyn Look) -> Result<Header, WorldError> {
        let query = self.ca.credentials().ask(&self.host, Call::Status, CLIENT_URL).query;
        let deadline = Instant::now() + scaled(START_TIMEOUT);
        let mut why = String::new();
        while Instant::now() < deadline {
            let read = in_one_round_trip(look, &self.host, |ask| {
                let unit = ask(Query::Unit { name: UNIT.to_owned() });
                (unit, ask(query.clone()))
            });
            let (unit, status) = read.await?;
            // systemd forgets a transient unit as soon as it has exited.
            if unit == Reply::Absent {
                why = self.exit_reason(look).await?;
                break;
            }
            match etcd_api::status(Some(&status)) {
                Ok(status) if status.leader.is_some() => return Ok(status.header),
                Ok(_) => "has no leader".clone_into(&mut why),
                Err(error) => why = error,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let detail = format!(
            "etcd was started on a copy of the data of {} on {}, but {why}.",
            self.name, self.host
        );
        let help = format!("Check `journalctl --unit={UNIT}` on the host.");
        Err(error::world("Cannot read the member's data", detail, &help))
    }

    async fn exit_reason(&self, look: &dyn Look) -> Result<String, WorldError> {
        let log = Query::Log { unit: UNIT.to_owned(), pod: None, within: Some(START_TIMEOUT) };
        let reply = ask_one(look, &self.host, log.clone()).await?;
        let last = failure_log::last_fatal_message(&log, &reply);
        Ok(last.map_or("exited".to_owned(), |(quote, _)| format!("exited. {}", quote.text)))
    }
}
