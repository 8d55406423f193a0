//! The resource type for members, generic over the runner.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::ClusterObject;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Membership, PlanRequest, Planned, Refusal, Remains, Resource, Seen,
};
use quorate_engine::quorum::{MemberKey, ObservedCluster, ObservedMember, ProbeResult};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Op, Query, Reply, Step};

use super::import;
use crate::attrs::typed::Names;
use crate::builtin_block::BuiltinBlock;
use crate::etcd::plan::inputs::Reader;
use crate::etcd::plan::{self, data_mount, membership, preflight};
use crate::etcd::runner::stacked::is_stacked;
use crate::etcd::runner::static_pod::Kubelet;
use crate::etcd::runner::{self, Runner};
use crate::etcd::spec::data_dir::{self, Data};
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::topology::former_member::FormerMember;
use crate::etcd::topology::{exchange, expected, probe, routes};
use crate::etcd::{files_only, wait};
use crate::host::files::{self, FILES};
use crate::host::keep_existing::KeepExistingConfig;
use crate::kubelet::failure_log;
use crate::{attrs, import_id, lint};

/// A member that is run by `R`.
#[derive(Debug)]
pub struct MemberType<R> {
    schema: Schema,
    runner: R,
}

impl<R: Runner + Default> Default for MemberType<R> {
    fn default() -> Self {
        let runner = R::default();
        MemberType { schema: runner.schema(), runner }
    }
}

impl<R: Runner> MemberType<R> {
    /// Returns what runs one of this type's objects.
    fn runner_of(&self, object: &Value) -> &dyn Runner {
        if is_stacked(object) { &Kubelet } else { &self.runner }
    }
}

/// Returns the steps that remove a member. Its settings are not parsed, because secrets among them
/// are sealed in the state.
///
/// # Errors
/// The member's host, name or data directory is unknown.
fn removal(runner: &dyn Runner, request: &DestroyRequest<'_>) -> Result<Vec<Step>, Refusal> {
    let prior = request.prior;
    let host = attrs::host(prior)?;
    let name = member::name(prior)?;
    let path = member::data_dir(prior)?;
    let mut steps = until_next_dirs_are_mounted(request).unwrap_or_default();
    steps.extend(membership::leave(request));
    if request.is_bootstrapping && !request.is_destroy {
        steps
            .extend(probe::ask_for_metrics(prior).map(|ask| wait::only_without_quorum(&name, ask)));
    }
    steps.extend(runner.stop(prior, &host)?);
    if Lifecycle::of(prior).keep_data() != Some(false) {
        // The data stays where it is.
    } else if request.is_destroy && request.leaves.is_none() {
        let what = format!("etcd data of {name}");
        // A new cluster would start from a log in a separate `--wal-dir`.
        let aside = data_dir::set_aside(&host, &path, runner::wal_dir(runner, prior), &what);
        steps.push(Step::on(&host, Op::RemoveTree { path, what }));
        steps.extend(aside.into_iter().skip(1));
    } else {
        let wal_dir = runner::wal_dir(runner, prior);
        steps.extend(data_dir::set_aside(&host, &path, wal_dir, data_dir::PREVIOUS));
    }
    steps.extend(files::remove_created_dirs(prior, &host));
    wait::set_timeouts(prior, &mut steps);
    Ok(steps)
}

/// Returns the steps that stop a former member for good, and set its data aside.
///
/// # Errors
/// The member's host, name or data directory is unknown.
fn retirement(runner: &dyn Runner, former: &Value) -> Result<Vec<Step>, Refusal> {
    if files::is_on_directory_host(former) {
        return files_only::removal(runner, former);
    }
    let host = attrs::host(former)?;
    let name = member::name(former)?;
    let mut steps = Vec::new();
    // Other former members may have returned since the plan, and formed a quorum with this one.
    if let Some(metrics) = probe::ask_for_metrics(former) {
        steps.push(wait::only_without_quorum(&name, metrics));
    }
    steps.extend(runner.stop(former, &host)?);
    let wal_dir = runner::wal_dir(runner, former);
    steps.extend(data_dir::set_aside(
        &host,
        &member::data_dir(former)?,
        wal_dir,
        data_dir::PREVIOUS,
    ));
    Ok(steps)
}

/// Keeps a member in its cluster until its new directories on the same host are mounted.
fn until_next_dirs_are_mounted(request: &DestroyRequest<'_>) -> Option<Vec<Step>> {
    let mut members = request.leaves?.members.values();
    let listed = request.listed?;
    let leaving = members.find(|member| member.listed.as_ref() == Some(listed))?;
    Some(wait::until_new_dirs_are_mounted(request.prior, leaving.configured.as_ref()?))
}

/// Returns the data directory named in the member's startup files if it differs from the state, as
/// after a manual restore to another directory.
fn data_elsewhere(runner: &dyn Runner, seen: &Value) -> Vec<(&'static str, Value)> {
    let configured = runner.known_flags(seen).and_then(|mut flags| flags.remove("data-dir"));
    let known = member::data_dir(seen).ok();
    let elsewhere = configured.filter(|dir| dir.starts_with('/') && known.as_ref() != Some(dir));
    elsewhere
        .map_or_else(Vec::new, |dir| vec![Inputs::data_dir(dir), Lifecycle::data(Data::Present)])
}

/// Adds the health URL to a member that exists only in the configuration. An interrupted run may
/// have started it at another address, in which case only its metrics show that it votes.
fn with_health_url(runner: &dyn Runner, object: &Value) -> Value {
    if Lifecycle::of(object).client_url().is_some() {
        return object.clone();
    }
    let member = runner.resolve(object, object).and_then(|resolved| runner.member(&resolved));
    attrs::with(
        object,
        member.ok().map(|member| Lifecycle::health_url(member::health_url(&member))),
    )
}

impl<R: Runner> Resource for MemberType<R> {
    fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Validates the configuration. Planning repeats this once the host's etcd version is known.
    fn check(&self, config: &Value) -> Vec<Refusal> {
        // The checks apply only to files that Quorate would write.
        if KeepExistingConfig::of(config).keep_existing_config() == Some(true) {
            return Vec::new();
        }
        let described = || match self.runner.resolve(config, config) {
            Err(_) if Inputs::of(config).kubernetes_version().is_none() => {
                member::of_any_version(config)
            }
            settled => self.runner.member(&settled?),
        };
        let checked = match attrs::any_unknown(config, &self.runner.inputs()) {
            true => lint::warnings(&member::cluster_findings(config)),
            false => described()
                .and_then(|member| Ok(member::findings(&member, &Inputs::read(config)?)))
                .and_then(|findings| lint::warnings(&findings)),
        };
        checked.err().into_iter().collect()
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let parts = self.runner_of(config).startup_files(config)?;
        // The import ID is either the member's name or the path of its file.
        if Inputs::of(config).name().as_deref() != Some(id)
            && let Some(file) = parts.iter().find(|part| part.path == id).or(parts.first())
        {
            import_id::confirm(id, config, Names::<Inputs>::name, &file.path)?;
        }
        attrs::host(config)?;
        Ok(files::unread(config, parts.iter().map(|part| part.path.as_str())))
    }

    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        self.import(&member::name(config)?, config).map(Some)
    }

    fn complete_import(&self, seen: Value) -> Result<Value, Refusal> {
        let runner = self.runner_of(&seen);
        let parts = runner.startup_files(&seen)?;
        let text = |part: &runner::StartupFile| attrs::text(&seen, part.attr).map(str::to_owned);
        // A unit may pass all flags on its command line, without a settings file.
        let flags = match parts.first().and_then(text) {
            Some(text) => runner.flags(&seen, &text)?,
            None if parts.iter().any(|part| text(part).is_some()) => runner::Flags::new(),
            None => return Err(import::unidentified()),
        };
        import::from_flags(&seen, &flags)
    }

    /// Keeps the marker of the last restart for a CA or a revocation, without which the member's
    /// files would seem outdated. An ordinary import drops it, because its configuration may give
    /// the CAs other names.
    fn complete_recovery(&self, seen: Value) -> Result<Value, Refusal> {
        let marker = import::restart_marker(self.runner_of(&seen), &seen);
        Ok(attrs::with(&self.complete_import(seen)?, [Lifecycle::restarted_for(marker)]))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let runner = self.runner_of(attrs);
        let place = (attrs::host(attrs), member::data_dir(attrs), runner.startup_files(attrs));
        let (Ok(host), Ok(data_dir), Ok(parts)) = place else { return Vec::new() };
        let texts = parts.iter().map(|part| files::ask(&host, attrs, &part.path));
        let data = data_dir::asks(&host, &data_dir);
        let mount = data_mount::ask(&host, &data_dir);
        let disks = preflight::storage(attrs, data_dir);
        let disks = disks.map(|path| Ask { host: host.clone(), query: Query::Disk { path } });
        let runner_asks = runner.look(attrs, &host);
        texts.chain(data).chain(runner_asks).chain([mount]).chain(disks).collect()
    }

    /// Refuses a new member whose disks are too small. The checks cover those of existing members.
    fn remarks(&self, attrs: &Value, replies: &[Reply]) -> Vec<Diagnostic> {
        let is_new = Lifecycle::of(attrs).client_url().is_none()
            && self.seen(attrs, replies) == Seen::Absent;
        let asks = if is_new { Resource::look(self, attrs) } else { Vec::new() };
        asks.iter().zip(replies).find_map(preflight::small_disk).into_iter().collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        // Nothing was queried because the member's location is unknown. It may still be running.
        let [replies @ .., mount, _data_disk, _wal_disk] = replies else {
            return Seen::Present(attrs.clone());
        };
        let runner = self.runner_of(attrs);
        let Ok(parts) = runner.startup_files(attrs) else { return Seen::Absent };
        let (texts, rest) = replies.split_at(parts.len().min(replies.len()));
        let answers = parts.iter().zip(texts).map(|(part, reply)| (&*part.path, Some(reply)));
        let mut found = files::seen_files(attrs, answers);
        let (data, rest) = rest.split_at(rest.len().min(2));
        let data = data_dir::from_replies(data);
        let has_file = found.entries().is_some_and(|entries| !entries.is_empty());
        // A member whose files are gone still exists as long as it has data.
        if !has_file && data != Data::Present {
            return Seen::Absent;
        }
        let mut seen = attrs.clone();
        for (part, reply) in parts.iter().zip(texts) {
            let mut text = files::seen_text(attrs, part.attr, Some(reply));
            let known = attrs::text(attrs, part.attr).zip(text.as_str());
            // A textual difference that the runner would ignore does not count as drift.
            if known.is_some_and(|(known, seen)| runner.is_same(known, seen)) {
                text = attrs.attr(part.attr).cloned().unwrap_or(Value::NULL);
                found = files::with_known_content(attrs, found, &part.path);
            }
            seen = attrs::with(&seen, [(part.attr, text)]);
        }
        let seen = attrs::with(&seen, [(FILES, found), Lifecycle::data(data)]);
        let seen = attrs::with(&seen, runner.seen(&seen, rest));
        let seen = data_mount::seen(&seen, mount);
        Seen::Present(attrs::with(&seen, data_elsewhere(runner, &seen)))
    }

    fn expected(&self, stored: Value) -> Value {
        attrs::with(&stored, self.runner_of(&stored).expected(&stored))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let mut planned = if files::is_on_directory_host(request.proposed) {
            files_only::plan(&self.runner, &self.schema, request)?
        } else {
            let runner = self.runner_of(request.proposed);
            plan::plan(runner, &self.schema, request, request.cluster_of_member()?)?
        };
        data_mount::keep(request, &mut planned);
        Ok(planned)
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        if files::is_on_directory_host(request.prior) {
            return files_only::removal(&self.runner, request.prior).unwrap_or_default();
        }
        // If the address is sealed in the state, the member's cluster is unknown, and that cluster
        // may depend on it.
        let cluster_attrs = [Names::<Inputs>::address, Names::<Inputs>::cluster];
        let is_cluster_known = request.leaves.is_some();
        if !is_cluster_known && attrs::any_unknown(request.prior, &cluster_attrs) {
            return Vec::new();
        }
        // The planner refuses to remove a member that has no removal steps.
        removal(self.runner_of(request.prior), request).unwrap_or_default()
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(self)
    }

    fn finish(&self, after: Value, steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        files::finish(data_mount::finish(&after, steps, replies), replies)
    }
}

impl<R: Runner> Membership for MemberType<R> {
    fn executable(&self) -> &'static str {
        "etcd"
    }

    fn has_api(&self, attrs: &Value) -> bool {
        !files::is_on_directory_host(attrs)
    }

    fn expected_probe(&self, member: &ObservedMember, cluster: &ObservedCluster) -> ProbeResult {
        expected::probe_result(member, cluster)
    }

    fn reads(&self, member: &ObservedMember, op: &Op) -> bool {
        Reader::of(member).is_some_and(|reader| reader.reads(op))
    }

    fn drops_firewall(&self, attrs: &Value, addr: &InstanceAddr) -> bool {
        BuiltinBlock::of(addr) == Some(BuiltinBlock::Firewall)
            && Lifecycle::of(attrs).firewall().is_none()
    }

    fn protect(
        &self,
        member: &ObservedMember,
        seen: Option<&Seen>,
        cluster: &ObservedCluster,
        in_flight: bool,
        now: i64,
        planned: Planned,
    ) -> Planned {
        match Reader::of(member) {
            Some(reader) => reader.protect(seen, cluster, in_flight, now, planned),
            None => planned,
        }
    }

    fn look_for_remains(&self, member: &ClusterObject) -> Vec<Query> {
        let Some(former) = FormerMember::of(member) else { return Vec::new() };
        let asks = exchange::asks(&former.at.host, |ask| former.read(ask));
        asks.into_iter().map(|ask| ask.query).collect()
    }

    fn remains(&self, member: &ClusterObject, replies: &[Reply]) -> Remains {
        let Some(former) = FormerMember::of(member) else { return Remains::Unknown };
        exchange::answer(replies, |ask| former.read(ask))
    }

    fn retire(&self, attrs: &Value) -> Vec<Step> {
        retirement(self.runner_of(attrs), attrs).unwrap_or_default()
    }

    fn check_leave(&self, request: &DestroyRequest<'_>) -> Result<(), Diagnostic> {
        membership::check_leave(request)
    }

    fn rejection_advice(&self) -> Option<Help> {
        Some(help!(
            "If etcd denies access, run `{}` for the commands that grant it.",
            Quorate::Status
        ))
    }

    fn member_key(&self, attrs: &Value) -> Option<MemberKey> {
        probe::member_key(attrs)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(host) = attrs::host(attrs) else { return Vec::new() };
        exchange::asks(&host, |ask| probe_member(self.runner_of(attrs), None, attrs, ask))
    }

    fn probe_result(
        &self,
        addr: &InstanceAddr,
        attrs: &Value,
        replies: &[Reply],
    ) -> (ProbeResult, Vec<Diagnostic>) {
        exchange::answer(replies, |ask| probe_member(self.runner_of(attrs), Some(addr), attrs, ask))
    }
}

fn probe_member(
    runner: &dyn Runner,
    addr: Option<&InstanceAddr>,
    attrs: &Value,
    ask: &mut exchange::Ask<'_>,
) -> (ProbeResult, Vec<Diagnostic>) {
    let Some(at) = probe::location(attrs) else { return (ProbeResult::NoData, Vec::new()) };
    let size = runner::initial_size(runner, attrs);
    let (result, state) = probe::read(&with_health_url(runner, attrs), &at, size, ask);
    let log = runner.log(attrs).ok().map(|query| (query.clone(), ask(query)));
    // A running process may still be starting.
    let has_exited = state.is_stopped && matches!(result, ProbeResult::Down(_));
    let fatal = match log {
        Some((query, reply)) if has_exited => failure_log::last_fatal_message(&query, &reply),
        _ => None,
    };
    let name = Inputs::of(attrs).name().unwrap_or_default();
    let exited =
        fatal.map(|(quote, advice)| probe::exited(&name, addr, &quote.text, advice.as_ref()));
    (result, exited.into_iter().chain(routes::warning(attrs, ask)).collect())
}
