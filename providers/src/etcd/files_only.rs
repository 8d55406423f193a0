//! Plans a member on a directory host. It gets the files of a first start, as kubeadm writes them.
//!
//! No etcd runs there, so the member belongs to no cluster and has no data. Passing it through the
//! member planner would show plans that no real host gets, and put a condition into every rule.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Op, Step};

use super::plan::AS_CONFIGURED;
use super::plan::settings::{self, Settings, plain, wanted_files};
use super::runner::{self, Runner};
use super::spec::data_dir::Data;
use super::spec::flags::ClusterState;
use super::spec::member::{self, Lifecycle};
use crate::attrs;
use crate::host::files::{self, plan_files};
use crate::host::keep_existing;

/// Plans the files of a new or existing member.
pub(super) fn plan(
    runner: &dyn Runner,
    schema: &Schema,
    request: &PlanRequest<'_>,
) -> Result<Planned, Refusal> {
    // Real members would count on its vote, or leave in its favor.
    if request.cluster.is_some() {
        return Err(in_real_cluster());
    }
    if let Some(kept) = keep_existing::keep(request, &AS_CONFIGURED) {
        return Ok(kept);
    }
    if attrs::any_unknown(request.config, &runner.inputs()) {
        let after = settings::with_unknowns(runner, schema, request)?;
        let contents = vec![Content::Unknown; runner.startup_files(&after)?.len()];
        return write(runner, request, &after, contents);
    }
    plan_known(runner, request)
}

fn plan_known(runner: &dyn Runner, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
    let Settings { wanted, mut member, startup_files, warnings, .. } =
        Settings::of(runner, request.config, request.proposed, request.prior)?;
    if let Some(prior) = request.prior {
        if let Some(reason) = settings::new_location(runner, prior, &wanted) {
            let new = plan_known(runner, &PlanRequest { prior: None, ..*request })?;
            return Ok(Planned { replace: Some(reason), ..new });
        }
        member.restarted_for = member::restarted_for(prior, &wanted);
    }
    // etcd cannot bootstrap a learner.
    let state = if member.is_learner { ClusterState::Existing } else { ClusterState::New };
    member.initial_cluster_state = Some(state);

    let mut texts = runner.render(&member, &wanted)?;
    for (file, text) in startup_files.iter().zip(&mut texts) {
        // Another spelling of the same settings is no change.
        if let Some(on_host) = request.prior.and_then(|prior| attrs::text(prior, file.attr))
            && runner.is_same(on_host, text)
        {
            on_host.clone_into(text);
        }
    }
    let after = settings::with_derived(&wanted, &member, &startup_files, &texts);
    let no_process = runner.state().map(|(attr, _)| (attr, attrs::optional(None::<&str>)));
    let planned = write(runner, request, &attrs::with(&after, no_process), plain(&texts))?;
    Ok(Planned { warnings, ..planned })
}

/// Writes the startup files that differ, after creating the directories of a new member.
fn write(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    after: &Value,
    contents: Vec<Content>,
) -> Result<Planned, Refusal> {
    let host = attrs::host(after)?;
    let (mut steps, data) = match request.prior {
        Some(prior) => (Vec::new(), Lifecycle::of(prior).data()),
        None => (runner.directories(after, &host)?, Some(Data::Empty)),
    };
    let wanted = wanted_files(&runner.startup_files(after)?, contents);
    let written = plan_files(request, &host, &wanted)?;
    let after = attrs::with(&written.described(after), [Lifecycle::data(data)]);
    steps.extend(written.steps);
    Ok(Planned::new(after, steps))
}

/// Returns the steps that remove a member's files. Its data directory goes only if it is empty,
/// because this member has written nothing there.
///
/// # Errors
/// The member's host or data directory is unknown.
pub(super) fn removal(runner: &dyn Runner, object: &Value) -> Result<Vec<Step>, Refusal> {
    let host = attrs::host(object)?;
    let mut steps = runner::remove_files(runner, object, &host)?;
    steps.push(Step::on(&host, Op::RemoveDir { path: member::data_dir(object)? }));
    steps.extend(files::remove_created_dirs(object, &host));
    Ok(steps)
}

fn in_real_cluster() -> Refusal {
    let detail = "This member's host has the `directory` transport, where no etcd runs, but its \
                  cluster has members on real hosts. Nothing was changed.";
    let help = "Configure a real host for the member. To only render the files, apply a copy of \
                the configuration with a new state, in which all hosts are directories.";
    let error = Diagnostic::error("Cannot mix directory hosts and real hosts", detail);
    Refusal::of("host", error.help(help))
}
