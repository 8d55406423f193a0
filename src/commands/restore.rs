//! The command `quorate restore`: its flags, prompts and local files. The sequence is in
//! [`quorate_providers::etcd::restore`].

mod messages;
mod rescue;

use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, ValueHint};
use quorate_engine::apply::Outcome;
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Plan, Target};
use quorate_engine::quorum::RestoreRecord;
use quorate_engine::state::{LockedState, State};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, LocalFile};
use quorate_providers::etcd::backup::save;
use quorate_providers::etcd::backup::snapshot_file::{Snapshot, remote};
use quorate_providers::etcd::backup::source::SnapshotSource;
use quorate_providers::etcd::restore::{
    Cluster, KnownMember, ObservedCluster, Operator, Proposal, Restoring, find_cluster,
};
use quorate_providers::transport::local::local_file;

use super::apply::{Work, finish};
use super::maintenance::Maintenance;
use super::reporter::Reporter;
use super::resume_hint;
use super::snapshot::catalog::{self, Catalog};
use super::status::recorded_clusters;
use crate::args::{LockArgs, PlanOptionArgs, VariableArgs, WorkArgs, switch};
use crate::backend::WORKING_DIR;
use crate::context::{Context, Stop};
use crate::downloads;
use crate::exit::Exit;
use crate::interrupt::runtime;
use crate::session::Session;
use crate::text::{shell_word, stamp};
use crate::trust;
use crate::ui::{JOIN, KEEP_CLUSTER, Question, RESTORE};
use crate::view::meter::ticker;
use crate::view::progress::Command;

/// The number of concurrent operations, as in `apply`.
const PARALLELISM: u16 = 10;

/// Arguments of `restore`.
#[derive(Clone, Debug, ClapArgs)]
#[command(mut_arg("input", switch))]
pub struct RestoreArgs {
    /// A local file, HOST:PATH, s3://BUCKET/KEY, or "latest" for the newest scheduled snapshot;
    /// omit to recover from the data of the surviving members.
    #[arg(value_hint = ValueHint::FilePath)]
    pub snapshot: Option<SnapshotSource>,
    /// Skip the prompt by giving the name of the cluster, such as module.etcd.
    #[arg(long, value_name = "NAME")]
    pub confirm: Option<String>,
    /// Upload this etcdutl binary and use it on the hosts. Needed if they have none, or if they run
    /// an etcd older than 3.4.27 or 3.5.10.
    #[arg(long, value_name = "FILE")]
    pub etcdutl: Option<PathBuf>,
    /// The cluster to restore, if the state contains several.
    #[arg(long, value_name = "NAME")]
    pub target: Option<Target>,
    /// Values of input variables.
    #[command(flatten)]
    pub variables: VariableArgs,
    /// Show every step before the prompt.
    #[arg(long)]
    pub verbose: bool,
    /// State locking options.
    #[command(flatten)]
    pub locking: LockArgs,
    /// Prompt for missing values; with "false", a missing value is an error.
    #[arg(long, default_value_t = true)]
    pub input: bool,
}

impl RestoreArgs {
    /// Returns the equivalent planning options.
    pub fn work(&self) -> WorkArgs {
        WorkArgs {
            variables: self.variables.clone(),
            options: PlanOptionArgs {
                target: Vec::from_iter(self.target.clone()),
                ..<_>::default()
            },
            compact_warnings: false,
            verbose: self.verbose,
            parallelism: PARALLELISM,
            lock: true,
            locking: self.locking,
            refresh: true,
            input: self.input,
        }
    }
}

/// The user interface of a restore.
struct Terminal<'a> {
    args: &'a RestoreArgs,
    /// The given snapshot, with `latest` resolved.
    source: Option<SnapshotSource>,
    context: &'a mut Context,
    cluster: &'a Cluster,
    work: &'a Work<'a>,
}

/// Plans a restore, asks for confirmation and runs it.
pub fn run(context: &mut Context, args: &RestoreArgs) -> Result<Exit, Stop> {
    let etcdutl = args.etcdutl.as_deref().map(read_etcdutl).transpose()?;
    let reporter = &Reporter::begin(context, false)?;
    let session = &Session::open(context, &args.variables)?;
    let state = &mut session.lock_for(context, Command::Restore.name(), &args.work())?;
    let cluster = &find_cluster(state.state(), &session.inputs.registry, args.target.as_slice())?;
    let (runtime, interrupts) = runtime(state.lease(), session.hosts.clone())?;
    let work = &Work { session, command: Command::Restore, reporter, interrupts: &interrupts };
    let fetch = |given| runtime.block_on(fetch(context, session, state.state(), cluster, given));
    let fetched = args.snapshot.as_ref().map(fetch).transpose();
    let fetched = fetched.inspect_err(|_| {
        downloads::remove_own();
        runtime.block_on(work.close());
    });
    let (source, snapshot) = fetched?.unzip();
    let mut restoring = Restoring {
        run: session.run(reporter.events(), PARALLELISM, interrupts.stop.clone()),
        state,
        cluster,
        snapshot,
        etcdutl,
        operator: Terminal { args, source, context, cluster, work },
        diagnostics: Diagnostics::default(),
        stopped: Vec::new(),
    };
    let outcome = runtime.block_on(restoring.run());
    runtime.block_on(work.close());
    runtime.shutdown_background();
    downloads::remove_unused(restoring.state.state());
    let is_unfinished = restoring.recorded().is_some_and(|record| !record.is_over);
    let Restoring { operator, diagnostics, stopped, .. } = restoring;
    let resume = operator.resume_command(false);
    let retry = operator.resume_command(!is_unfinished && stopped.is_empty());
    context.diagnostics.extend(diagnostics);
    context.diagnostics.extend_with(messages::still_stopped(&stopped, &resume));
    outcome?.map_or(Ok(Exit::Success), |outcome| finish(context, work, outcome, &retry))
}

/// Resolves the given snapshot among those of the cluster, and downloads it unless it can
/// stay on its host.
async fn fetch(
    context: &mut Context,
    session: &Session,
    state: &State,
    cluster: &Cluster,
    given: &SnapshotSource,
) -> Result<(SnapshotSource, Snapshot), Stop> {
    let is_member = |member: &Value| {
        let url = member.attr("client_url").and_then(Value::as_str);
        cluster.members.iter().any(|known| url == Some(&known.client_url))
    };
    let mut clusters = recorded_clusters(state);
    clusters.retain(|of| of.attr("members").is_some_and(|all| all.parts().any(is_member)));
    let (hosts, inputs) = (&*session.hosts, Some(&session.inputs));
    let earlier = context.diagnostics.len();
    let mut catalog = Catalog { context, hosts, state, clusters, inputs };
    let source = catalog.resolve(given).await?;
    // Failing snapshot jobs matter for the choice of a snapshot, but not for the restore's outcome.
    let Context { ui, diagnostics, sources, .. } = &mut *catalog.context;
    ui.report(&diagnostics.split_off(earlier), sources);
    if let Some(snapshot) = catalog.inspect(&source).await? {
        return Ok((source, snapshot));
    }
    catalog.fetch(&source, &session.identity).await.map(|snapshot| (source, snapshot))
}

impl Operator for Terminal<'_> {
    type Error = Stop;

    fn fetch_releases(&self, plan: &Plan, observed: &Observed) -> Result<(), Diagnostic> {
        self.work.session.releases.fetch_planned(plan, observed)
    }

    fn approve(&mut self, proposal: &Proposal<'_>, state: &LockedState) -> Result<(), Stop> {
        let (plan, question) = match *proposal {
            Proposal::Replace { source, found, preparation, plan } => {
                self.print_snapshot(source, found)?;
                self.print_preparation(preparation)?;
                (plan, &RESTORE)
            }
            Proposal::Join { record, found, plan } => {
                self.print_two_clusters(record, &found.members)?;
                let has_foreign = found.members.foreign(record).next().is_some();
                (plan, if has_foreign { &JOIN } else { &KEEP_CLUSTER })
            }
            Proposal::Abandon { stopped } => {
                self.print_unchanged(stopped)?;
                return self.is_approved(&KEEP_CLUSTER);
            }
        };
        self.print_plan(plan)?;
        if self.args.confirm.is_none() {
            self.context.report_warnings();
        }
        self.is_approved(question)?;
        self.work.session.prepare_secrets(self.context, state.state(), plan)?;
        Ok(self.context.ui.line("")?)
    }

    fn begin_changes(&mut self) {
        self.work.interrupts.begin_changes();
    }

    async fn during<T>(&mut self, jobs: usize, work: impl Future<Output = T>) -> T {
        self.work.reporter.during(jobs, work).await
    }

    async fn reopen(
        &mut self,
        file: &LocalFile,
        member: Option<&KnownMember>,
        state: &LockedState,
    ) -> Result<Snapshot, Stop> {
        let Session { hosts, inputs, .. } = self.work.session;
        let found = match member {
            Some(KnownMember { host, object, .. }) => {
                // Only the state names this host, and its data replaces that of the cluster.
                let sources = std::slice::from_ref(object);
                trust::check_state(self.context, state.state(), sources)?;
                trust::check_destinations(self.context, Some(inputs.clone()), sources, None)?;
                remote::inspect(hosts, host, &file.path.to_string_lossy()).await
            }
            None => Snapshot::read(&file.path).ok(),
        };
        let found = found.filter(|found| found.sha256 == file.sha256);
        Ok(found.ok_or_else(|| messages::snapshot_changed(file))?)
    }

    async fn download(&mut self, host: &Host, snapshot: &Snapshot) -> Result<Snapshot, Stop> {
        let (hosts, path) = (&self.work.session.hosts, snapshot.path.to_string_lossy());
        catalog::download_from_host(self.context, hosts, host, &path).await
    }

    async fn back_up(&mut self, member: &KnownMember) -> Result<(), Stop> {
        let name = format!("former-{}.db", stamp(self.work.session.inputs.now));
        let path = Path::new(WORKING_DIR).join(name);
        std::fs::create_dir_all(WORKING_DIR)?;
        save::save(&self.work.session.hosts, &member.source(), &path, ticker()).await?;
        Ok(self.context.ui.line(format_args!("  saved {} from {}", path.display(), member.name))?)
    }

    async fn recover(
        &mut self,
        unfinished: Option<&RestoreRecord>,
        members: &ObservedCluster,
        locked: &mut LockedState,
    ) -> Result<Snapshot, Stop> {
        let Work { session, interrupts, .. } = *self.work;
        let (hosts, now) = (&*session.hosts, session.inputs.now);
        let maintenance = &mut Maintenance { hosts, interrupts, locked, now };
        rescue::copy_latest(self, maintenance, members, unfinished).await
    }
}

impl Terminal<'_> {
    fn is_approved(&mut self, question: &Question) -> Result<(), Stop> {
        let name = self.cluster.name.to_string();
        let is_approved = match &self.args.confirm {
            Some(given) if *given == name => true,
            Some(given) => {
                let detail =
                    format!("-confirm is {given}, but the cluster is {name}. Nothing was changed.");
                return Err(Diagnostic::error("Cluster name does not match", detail).into());
            }
            None => self.context.ui.confirm(question, &name, self.args.input)?,
        };
        if is_approved {
            return Ok(());
        }
        self.context.ui.line("\nRestore cancelled.")?;
        Err(Stop::Cancelled)
    }

    /// Returns the command that resumes this run. It includes the snapshot only if `starts_over`,
    /// because repeating a finished restore would discard all writes made since.
    fn resume_command(&self, starts_over: bool) -> String {
        let (work, config) = (self.args.work(), &self.work.session.inputs.config);
        let (dir, outcome) = (self.context.chdir.as_deref(), Outcome::default());
        let command = resume_hint::command(Command::Restore, false, &work, dir, config, &outcome);
        let word = |path: &PathBuf| shell_word(&path.display().to_string()).to_string();
        let etcdutl = self.args.etcdutl.iter().map(|path| format!("-etcdutl={}", word(path)));
        let snapshot = self.source.iter().filter(|_| starts_over);
        let snapshot = snapshot.map(|source| shell_word(&source.to_string()));
        [command].into_iter().chain(etcdutl).chain(snapshot).collect::<Vec<_>>().join(" ")
    }
}

/// Reads the size and checksum of the `etcdutl` binary.
fn read_etcdutl(path: &Path) -> Result<LocalFile, Diagnostic> {
    local_file(path).map_err(|error| {
        let detail = format!("Reading {} failed: {error}.", path.display());
        Diagnostic::error("Cannot read etcdutl", detail)
    })
}
