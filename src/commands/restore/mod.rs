//! The command `quorate restore`: its flags, prompts and local files. The sequence is in
//! [`quorate_operations::restore`].

mod messages;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, ValueHint};
use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::event::IgnoreEvents;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Plan, Planning};
use quorate_engine::quorum::ClusterId;
use quorate_engine::scope::{PlanOptions, Target, configured_values};
use quorate_engine::state::State;
use quorate_engine::world::{Host, LocalFile};
use quorate_operations::backup::dating::Dating;
use quorate_operations::backup::save;
use quorate_operations::backup::snapshot_file::{Snapshot, remote};
use quorate_operations::backup::source::SnapshotSource;
use quorate_operations::restore::{
    ClusterToRestore, Operator, Proposal, Request, Restoring, Survey,
};
use quorate_providers::etcd::KnownMember;
use quorate_transport::local::local_file;

use super::apply::{Work, finish};
use super::snapshot::catalog::{self, Catalog, Fetched};
use super::snapshot::places::Places;
use super::state::recover;
use crate::args::{LockArgs, PARALLELISM, PlanOptionArgs, VariableArgs, WorkArgs, switch};
use crate::backend::audit;
use crate::files::downloads;
use crate::files::names::WORKING_DIR;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::interrupt::runtime;
use crate::run::local_backup::LocalBackups;
use crate::run::reporter::Reporter;
use crate::run::session::{PlanResult, Session};
use crate::run::{condition, new_keys};
use crate::state_copies;
use crate::ui::{JOIN, KEEP_CLUSTER, Question, READ_COPIES, RESTORE};
use crate::view::meter::ticker;
use crate::view::progress::{Command, write_next_command};
use crate::wording::text::stamp;

/// Arguments of `restore`.
#[derive(Clone, Debug, ClapArgs)]
#[command(mut_arg("input", switch))]
pub struct RestoreArgs {
    /// A local file, HOST:PATH, s3://BUCKET/KEY, or "latest" for the newest snapshot;
    /// omit to recover from the data of the surviving members.
    #[arg(value_hint = ValueHint::FilePath)]
    pub snapshot: Option<SnapshotSource>,
    /// Skip the prompt by giving the name of the etcd cluster, such as module.etcd.
    #[arg(long, value_name = "NAME")]
    pub confirm: Option<String>,
    /// Upload this etcdutl binary and use it on the hosts. Needed if they have none, or if they run
    /// an etcd older than 3.4.27 or 3.5.10.
    #[arg(long, value_name = "FILE")]
    pub etcdutl: Option<PathBuf>,
    /// Confirm that the unreachable hosts of these members are powered off.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub powered_off: Vec<String>,
    /// Recover without the data of these members, and lose any writes that only they have.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', conflicts_with = "snapshot")]
    pub exclude_survivor: Vec<String>,
    /// Restore etcd without rebuilding the Kubernetes control plane, which the next apply does.
    #[arg(long)]
    pub etcd_only: bool,
    /// The etcd cluster to restore, if there are several.
    #[arg(long, value_name = "NAME")]
    pub target: Option<Target>,
    /// Values of input variables.
    #[command(flatten)]
    pub variables: VariableArgs,
    /// Show the steps that restore the first member before the prompt.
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
                target: self.target.iter().cloned().collect(),
                ..<_>::default()
            },
            verbose: self.verbose,
            parallelism: None,
            lock: true,
            locking: self.locking,
            input: self.input,
        }
    }
}

/// The user interface of a restore.
struct Terminal<'a> {
    args: &'a RestoreArgs,
    /// The given snapshot, with `latest` resolved.
    source: Option<SnapshotSource>,
    /// Since when the state knows that snapshot.
    dating: Dating,
    context: &'a mut Context,
    cluster: &'a ClusterToRestore,
    work: &'a Work<'a>,
    /// True once the restored cluster serves.
    is_restored: bool,
    /// The hosts of the members that the approved restore keeps.
    hosts: BTreeSet<Host>,
}

/// Plans a restore, asks for confirmation and runs it.
pub fn run(context: &mut Context, args: &RestoreArgs) -> Result<Exit, Stop> {
    let etcdutl = args.etcdutl.as_deref().map(read_etcdutl).transpose()?;
    let reporter = &Reporter::begin(context, false)?;
    let session = &Session::open(context, &args.variables)?;
    recover::before_restore(context, session, args.locking.lock_timeout, args.input)?;
    let state = &mut session.lock_for(context, Command::Restore.name(), &args.work())?;
    let settings = &session.inputs.config.settings;
    context
        .diagnostics
        .extend_with(crate::keys::recipients::drift_warning(state.state(), settings));
    let Session { inputs, config_graph, .. } = session;
    let cluster =
        &ClusterToRestore::find(inputs, config_graph, state.state(), args.target.as_slice())?;
    let keys = new_keys::Keys::of(state.state());
    let (runtime, interrupts) = runtime(context.held_lock(state.lease()), session.hosts.clone())?;
    let work = &Work { session, command: Command::Apply, reporter, interrupts: &interrupts };
    let fetch = |given| runtime.block_on(fetch(context, session, state.state(), cluster, given));
    let fetched = args.snapshot.as_ref().map(fetch).transpose();
    let fetched = fetched.inspect_err(|_| {
        downloads::remove_own();
        runtime.clean_up(work.close());
    });
    let (source, fetched) = fetched?.unzip();
    let (snapshot, dating) = fetched.unzip();
    let [powered_off, excluded_survivors] =
        [&args.powered_off, &args.exclude_survivor].map(|names| names.iter().cloned().collect());
    let mut restoring = Restoring {
        run: session.run(reporter.events(), PARALLELISM, interrupts.stop.clone()),
        state,
        cluster: cluster.clone(),
        request: Request {
            snapshot,
            etcdutl,
            powered_off,
            excluded_survivors,
            is_etcd_only: args.etcd_only,
        },
        operator: Terminal {
            args,
            source,
            dating: dating.unwrap_or(Dating::Unknown),
            context,
            cluster,
            work,
            is_restored: false,
            hosts: BTreeSet::new(),
        },
        diagnostics: Diagnostics::default(),
        stopped: Vec::new(),
    };
    let earlier = restoring.record();
    let outcome = runtime.block_on(restoring.run());
    let hosts = &restoring.operator.hosts;
    let final_state = restoring.state.state();
    let is_ok = matches!(&outcome, Ok(Some(joined)) if joined.is_complete());
    let unreached = match &outcome {
        Ok(Some(joined)) => &joined.unreached[..],
        _ => &[],
    };
    let skipped = state_copies::skipped_hosts(unreached);
    let query = condition::query(&session.hosts, final_state, hosts, unreached, is_ok, &interrupts);
    let mut condition = runtime.block_on(async { Ok(query.await.lines) }).unwrap_or_default();
    if let Ok(Some(joined)) = &outcome {
        // The restored cluster has a new ID, and so no backup yet.
        let backups = LocalBackups::on_hosts(session, &interrupts, hosts);
        let saving = backups.save_after(restoring.operator.context, restoring.state, joined, true);
        condition.splice(..0, runtime.block_on(async { Ok(saving.await) }).unwrap_or_default());
    }
    runtime.clean_up(work.close());
    runtime.shutdown_background();
    downloads::remove_all();
    let last = restoring.record().filter(|record| Some(record) != earlier.as_ref());
    let Restoring { operator, diagnostics, stopped, .. } = restoring;
    let next = operator.next_command();
    let is_restored = operator.is_restored;
    context.diagnostics.extend(diagnostics);
    if let Some(unfinished) = last.and_then(|last| last.unfinished_error()) {
        context.diagnostics.push(unfinished.as_warning().help(format!("To resume, run: {next}")));
    }
    context.diagnostics.extend_with(messages::still_stopped(&stopped, &next));
    let joined = outcome.as_ref().ok().and_then(Option::as_ref);
    if let Some(outcome) = joined {
        reporter.report_outcome(context, work.command, outcome)?;
    }
    new_keys::print_next_steps(context, state, &keys)?;
    // Until the restored cluster serves, the errors name the next command.
    if is_restored {
        let page = &mut context.ui.last_page();
        condition::write(page, &condition)?;
        if args.etcd_only && cluster.has_control_plane() {
            page.advise(help!(
                "The control plane was left as it is. `{}` brings it up to date.",
                Quorate::Apply.scope(Scope::AsWritten)
            ))?;
        }
        if let Some(outcome) = joined {
            write_next_command(page, outcome, &next)?;
        }
    }
    let exit = outcome.map(|joined| match joined {
        Some(outcome) => finish(context, outcome),
        None => Exit::Success,
    });
    if is_restored && (exit.is_err() || context.diagnostics.has_errors()) {
        context.diagnostics.push(messages::only_apply_remains(&next));
    }
    let exit = audit::record_exit(context, state, exit);
    if exit != Exit::Interrupted {
        state_copies::keep_restored(context, state, &skipped, is_restored && is_ok);
    }
    Ok(exit)
}

/// Resolves the given snapshot among those of the cluster, and downloads it unless it can
/// stay on its host.
async fn fetch(
    context: &mut Context,
    session: &Session,
    state: &State,
    cluster: &ClusterToRestore,
    given: &SnapshotSource,
) -> Result<(SnapshotSource, (Snapshot, Dating)), Stop> {
    let stored = state.objects.iter().filter_map(|(addr, stored)| {
        Some((addr.clone(), stored.value(addr, &session.inputs.registry)?))
    });
    let objects = stored.chain(configured_values(&session.inputs, &session.config_graph));
    let described = objects.filter(|(addr, object)| cluster.is_described_by(addr, object));
    // The object in the state comes first, if there is one, and the configured one last.
    let described: Vec<_> = described.collect();
    let places = described.first().map(|first| {
        let mut places = Places::new(state, first, described.last());
        places.record = cluster.record(state, &session.inputs.registry).cloned();
        places.serves_kubernetes |= cluster.has_control_plane();
        places
    });
    let members = cluster.members.iter().map(|member| member.object.clone()).collect();
    let earlier = context.diagnostics.len();
    let clusters = places.into_iter().collect();
    let mut catalog = Catalog { context, hosts: &session.hosts, state, members, clusters };
    let source = catalog.resolve(given, &session.identity, false).await?;
    // Failing snapshot jobs matter for the choice of a snapshot, but not for the restore's outcome.
    let Context { ui, diagnostics, sources, .. } = &mut *catalog.context;
    ui.report(&diagnostics.split_off(earlier), sources);
    if let Some(snapshot) = catalog.inspect(&source).await? {
        return Ok((source, (snapshot, Dating::Unknown)));
    }
    let Fetched { snapshot, hash, dating, .. } =
        catalog.fetch(&source, &session.identity, source == *given).await?;
    if matches!(source, SnapshotSource::Bucket(_)) && hash.is_none() {
        let detail = format!("No majority of the members has confirmed the data in {source}.");
        context.diagnostics.push(Diagnostic::warning("Snapshot is unconfirmed", detail));
    }
    Ok((source, (snapshot, dating)))
}

impl Operator for Terminal<'_> {
    type Error = Stop;

    async fn plan(
        &mut self,
        state: &State,
        options: &PlanOptions,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Planning, Observed), Stop> {
        let Work { session, reporter, .. } = *self.work;
        let planning = session.plan(state, options, &IgnoreEvents, diagnostics);
        let PlanResult { planning, observed } = reporter.during(0, planning).await?;
        if let Reporter::Text(progress) = reporter {
            progress.follow(&planning.plan);
        }
        Ok((planning, observed))
    }

    fn approve(&mut self, proposal: &Proposal<'_>, found: &Survey) -> Result<(), Stop> {
        let (preview, question) = match *proposal {
            Proposal::ReadSurvivors { .. } => (None, &READ_COPIES),
            Proposal::Replace { preview, .. } => (Some(preview), &RESTORE),
            Proposal::Rejoin { preview, .. } => (Some(preview), &JOIN),
            Proposal::Abandon => (None, &KEEP_CLUSTER),
        };
        let warnings = preview.iter().flat_map(|preview| &preview.plan().warnings);
        warnings.for_each(|warning| self.context.diagnostics.push(warning.clone()));
        self.print_proposal(proposal, found)?;
        self.context.report_warnings()?;
        self.work.interrupts.end_changes();
        self.is_approved(question)?;
        if let Some(preview) = preview {
            self.work.session.check_secrets(preview.plan())?;
            self.hosts.extend(preview.members.iter().map(|member| member.host.clone()));
        }
        self.work.interrupts.begin_changes();
        self.context.ui.line("")?;
        Ok(self.context.ui.page().flush()?)
    }

    async fn sign(&mut self, plan: &Plan) -> Result<(), Stop> {
        let condition = match self.is_restored {
            true => "The restored cluster keeps serving.",
            false => "No member was stopped.",
        };
        self.work.sign(self.context, plan, condition).await
    }

    fn restored(&mut self, cluster_id: &ClusterId) -> Result<(), Stop> {
        self.is_restored = true;
        let mut page = self.context.ui.page();
        page.gap()?;
        let name = &self.cluster.name;
        page.advise(help!(
            "Restore complete! {name} serves as cluster {cluster_id}. Any other members join it \
             now. If that is interrupted, run `{}`.",
            Quorate::Apply
        ))?;
        page.gap()?;
        Ok(page.flush()?)
    }

    fn warn(&mut self, warning: Diagnostic) {
        self.context.diagnostics.push(warning);
    }

    async fn during<T>(&mut self, jobs: usize, work: impl Future<Output = T>) -> T {
        self.work.reporter.during(jobs, work).await
    }

    async fn inspect(&mut self, host: &Host, path: &str) -> Option<Snapshot> {
        remote::inspect(&self.work.session.hosts, host, path).await
    }

    async fn download(&mut self, host: &Host, snapshot: &Snapshot) -> Result<Snapshot, Stop> {
        let path = snapshot.path.to_string_lossy();
        catalog::download_from_host(self.context, &self.work.session.hosts, host, &path).await
    }

    async fn back_up(&mut self, member: &KnownMember) -> Result<(), Stop> {
        let name = format!("former-{}.db", stamp(self.work.session.inputs.now));
        let path = Path::new(WORKING_DIR).join(name);
        std::fs::create_dir_all(WORKING_DIR)?;
        save::save(&self.work.session.hosts, &save::Source::of(member), &path, ticker()).await?;
        Ok(self.context.ui.line(format_args!("  saved {} from {}", path.display(), member.name))?)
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

    /// Returns the command that continues this run. It never includes the snapshot, because
    /// repeating a finished restore would discard all writes made since.
    fn next_command(&self) -> String {
        let subcommand = if self.is_restored { Quorate::Apply } else { Quorate::Restore };
        self.context.ui.invocation.text(subcommand.scope(Scope::SameRun))
    }
}

/// Reads the size and checksum of the `etcdutl` binary.
fn read_etcdutl(path: &Path) -> Result<LocalFile, Diagnostic> {
    local_file(path).map_err(|error| {
        let detail = format!("Reading {} failed: {error}.", path.display());
        Diagnostic::error("Cannot read etcdutl", detail)
    })
}
