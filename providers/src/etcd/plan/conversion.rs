//! Converts a stacked member from kubeadm's static pod to a systemd unit, with its data in place.
//!
//! The conversion is the member's restart, with its gate and its turn in the rollout:
//!
//! 1. The node's API server, which knows only this member, gets all of them. kubeadm's ConfigMap
//!    gets an external etcd, so that no `kubeadm upgrade` writes the manifest again.
//! 2. The unit is written, but not enabled.
//! 3. The pod stops, the data goes to the unit's user, and the unit starts.
//! 4. If it does not become healthy, the unit is removed, and then the manifest returns.
//!
//! A host therefore never has both a manifest and an enabled unit, even after a power cut.
//!
//! The first step belongs to the member, because `kubeadm_external_etcd` depends on the members and
//! so comes after all of them.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::quorum::{ObservedCluster, ProbeResult};
use quorate_engine::value::Value;
use quorate_engine::world::{Expect, Host, Query, Step, UnitVerb};

use super::rollback::write_text;
use super::{MemberPlan, Prior, before_start, stacked};
use crate::attrs;
use crate::etcd::runner::stacked::is_stacked;
use crate::etcd::runner::static_pod::Kubelet;
use crate::etcd::runner::systemd::{self, Systemd};
use crate::etcd::runner::{self, Runner};
use crate::etcd::spec::lint;
use crate::etcd::spec::member::{self, Pod};
use crate::etcd::topology::probe;
use crate::etcd::wait::Probe;
use crate::host::{files, unit};
use crate::kubeadm;

/// Returns the stacked member that a request converts, as its unit would describe it.
///
/// # Errors
/// Refuses another version or directory. The pod could not take the data back after a failure.
pub(super) fn of(request: &PlanRequest<'_>) -> Result<Option<Value>, Refusal> {
    let Some(prior) = request.prior.filter(|prior| is_stacked(prior)) else { return Ok(None) };
    if files::is_moved(prior, request.proposed) {
        return Ok(None);
    }
    let name = member::name(prior)?;
    if let Some(running) = stacked::other_release(request, prior) {
        let why = format!("{name} runs etcd {running}");
        return Err(refusal(
            systemd::VERSION,
            &why,
            &format!("Set `etcd_version = \"{running}\"`"),
        ));
    }
    if member::storage_dirs(prior) != member::storage_dirs(request.proposed) {
        let why = format!("{name} has its data in {}", member::storage_dirs(prior).join(" and "));
        return Err(refusal("data_dir", &why, "Keep `data_dir` and `wal-dir`"));
    }
    // No unit exists yet, so none of these has a previous value.
    let of_unit = [systemd::VERSION].iter().chain(Systemd.location_attrs());
    let of_unit = of_unit.filter_map(|attr| Some((*attr, request.proposed.attr(attr)?.clone())));
    Ok(Some(attrs::with(prior, of_unit)))
}

fn refusal(attr: &'static str, why: &str, edit: &str) -> Refusal {
    let detail = format!("{why}, and its conversion must keep that. Nothing was changed.");
    let help = format!("{edit}, and apply. Make the change in the next apply.");
    Refusal::of(attr, Diagnostic::error("Cannot convert the member", detail).help(help))
}

/// Completes the `planned` change of the `stacked` member.
pub(super) fn complete(
    request: &PlanRequest<'_>,
    cluster: &ObservedCluster,
    stacked: &Value,
    host: &Host,
    planned: &mut Planned,
) {
    planned.notes.push("convert kubeadm's static pod to a systemd unit".to_owned());
    planned.warnings.extend(dropped_flags(stacked, &planned.after));
    // Otherwise the API server has been switched already, or does not work. The latter is left to
    // `kubeadm_external_etcd`, because it cannot become ready before the member does.
    let probe = request.member.and_then(|member| member.probe.as_ref());
    if Pod::of(stacked).manifest().is_some() && probe.is_some_and(ProbeResult::is_serving) {
        before_start::insert(planned, 0, switch_api_server(cluster, host, request.now));
    }
}

fn switch_api_server(cluster: &ObservedCluster, host: &Host, now: i64) -> Vec<Step> {
    let mut endpoints = Vec::new();
    let mut nodes = Vec::new();
    for peer in cluster.members.values() {
        let voter = peer.configured.as_ref().filter(|object| !member::is_learner(object));
        endpoints.extend(voter.and_then(probe::client_url));
        let is_reachable = peer.probe.is_some();
        let existing = peer.existing.as_ref().filter(|_| is_reachable);
        nodes.extend(existing.and_then(|object| attrs::host(object).ok()));
    }
    kubeadm::switch_to_external_etcd(host, &nodes, endpoints, now)
}

/// Warns about flags that were added to the manifest since the adoption.
fn dropped_flags(stacked: &Value, converted: &Value) -> Option<Diagnostic> {
    let next = runner::flags_of(converted);
    let mut flags = Kubelet.known_flags(stacked)?;
    flags.retain(|name, value| !lint::is_owned(name) && next.get(name) != Some(value));
    flags.retain(|name, _| !name.ends_with("-urls"));
    // A unit has the same check, under its older name.
    flags.retain(|_, value| value != "InitialCorruptCheck=true");
    if flags.is_empty() {
        return None;
    }
    let names: Vec<String> =
        flags.keys().map(|name| format!("--{}", name.escape_debug())).collect();
    let detail = format!(
        "The unit of {} will not have the values that its manifest has for: {}.",
        member::name(stacked).ok()?,
        names.join(", ")
    );
    let warning = Diagnostic::warning("Conversion changes etcd flags", detail);
    Some(warning.help("To keep them, add them to `extra_args`."))
}

impl MemberPlan<'_> {
    /// Returns the steps that stop a stacked member, and set its manifest aside.
    pub(super) fn stop_stacked_pod(&self, prior: &Prior<'_>) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        // An interrupted run may have started the unit, which must not write while its data
        // changes owner.
        if self.request.in_flight
            && let Some(name) = systemd::unit_of(self.wanted)
        {
            steps.push(unit::unit(self.host, name, UnitVerb::Stop));
        }
        steps.extend(Kubelet.stop(prior.object, self.host)?);
        Ok(steps)
    }

    pub(super) fn converts(&self, prior: &Prior<'_>) -> bool {
        is_stacked(prior.object) && !is_stacked(self.wanted)
    }

    /// Returns the steps that bring the pod back. It runs as root, so the data keeps its new owner.
    pub(super) fn rollback_to_pod(&self, prior: &Prior<'_>) -> Result<Option<Vec<Step>>, Refusal> {
        // After an interruption, only the state has the manifest.
        let recorded = self.request.member.and_then(|member| member.recorded.as_ref());
        let mut versions = [prior.object].into_iter().chain(recorded);
        let Some(pod) = versions.find(|object| Pod::of(object).manifest().is_some()) else {
            return Ok(None);
        };
        let mut steps = Systemd.stop(&systemd::without_unit(self.wanted), self.host)?;
        for (file, text) in Kubelet.startup_files(pod)?.iter().zip(Pod::of(pod).manifest()) {
            steps.push(Step::on(self.host, write_text(file, text, Expect::AbsentOrSame)));
        }
        let process = Query::Process { arguments: Kubelet.arguments(pod), since: None };
        let probe = Probe { process, log: Kubelet.log(pod)?, ..self.probe(None)? };
        steps.push(probe.until_restarted(None, self.identity()));
        Ok(Some(steps))
    }
}
