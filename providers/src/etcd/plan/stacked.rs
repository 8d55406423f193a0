//! Plans a member that stays one of kubeadm's static pods.
//!
//! kubeadm owns its manifest, so Quorate changes and repairs nothing in it. That leaves one layout
//! for everything else, to which [`super::conversion`] leads. Only a restore starts such a pod
//! anew, because an incident is no time for a conversion.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::quorum::ObservedCluster;
use quorate_engine::value::Value;

use super::{AS_CONFIGURED, keep_existing_config, membership};
use crate::advice::CONVERT;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::runner::Runner;
use crate::etcd::runner::stacked::{Stacked, is_stacked};
use crate::etcd::runner::static_pod::Kubelet;
use crate::etcd::runner::systemd::{self, Systemd};
use crate::etcd::spec::member::{self, Inputs, Pod};
use crate::etcd::spec::version::{EtcdRelease, release_in};
use crate::host::{files, keep_existing};

/// Leaves an existing member as it is. Returns `None` for a member that a restore has stopped.
///
/// # Errors
/// Refuses whatever needs the conversion, and a member that has begun it.
pub(super) fn keep(
    request: &PlanRequest<'_>,
    cluster: &ObservedCluster,
) -> Result<Option<Planned>, Refusal> {
    let name = member::name(request.proposed)?;
    let recorded = request.member.and_then(|member| member.recorded.as_ref());
    if request.prior.or(recorded).is_some_and(|existing| !is_stacked(existing)) {
        return Err(cannot_go_back(&format!("systemd runs {name} already")));
    }
    let Some(prior) = request.prior.filter(|prior| !files::is_moved(prior, request.proposed))
    else {
        let is_restored =
            recorded.is_some() && keep_existing_config::check_not_new(request).is_ok();
        if is_restored {
            return Ok(None);
        }
        return Err(needs_conversion(Names::<Stacked>::stacked, &format!("create {name}")));
    };
    // The unit may run instead, which the state would no longer tell.
    if is_half_converted(request, prior) {
        return Err(cannot_go_back(&format!("an earlier apply has stopped the pod of {name}")));
    }
    if let Some(attr) = changed_setting(request, prior) {
        return Err(needs_conversion(attr, &format!("change `{attr}` of {name}")));
    }
    let following = [&AS_CONFIGURED[..], &[systemd::VERSION]].concat();
    let mut planned = keep_existing::unchanged(request, prior, &following);
    if let Some(defect) = keep_existing_config::defect(&Kubelet, request, cluster, prior) {
        let detail = format!("{name} {defect}. Quorate repairs it as part of the conversion.");
        planned
            .warnings
            .push(Diagnostic::warning("Stacked member needs repair", detail).help(CONVERT));
    }
    Ok(Some(planned))
}

/// Returns the configured or the proposed `object` of a member that a restore starts. It keeps the
/// image that the state records, because no input names one.
pub(super) fn as_pod(object: &Value, request: &PlanRequest<'_>) -> Value {
    let recorded = request.member.and_then(|member| member.recorded.as_ref());
    let image = recorded.and_then(|recorded| Stacked::of(recorded).image());
    attrs::with(&systemd::without_unit(object), [Stacked::image(image)])
}

/// Returns the etcd release of the `stacked` member, if the configuration has another one. If the
/// member does not respond, its image tells at least the minor version, on which its data depends.
pub(super) fn other_release(request: &PlanRequest<'_>, stacked: &Value) -> Option<EtcdRelease> {
    let configured = attrs::text(request.proposed, systemd::VERSION).and_then(release_in);
    if let Some(running) = request.member.and_then(membership::release_of) {
        return (configured != Some(running)).then_some(running);
    }
    let tagged = release_in(&Stacked::of(stacked).image()?)?;
    let minor = |release: EtcdRelease| (release.major, release.minor);
    (configured.map(minor) != Some(minor(tagged))).then_some(tagged)
}

fn is_half_converted(request: &PlanRequest<'_>, prior: &Value) -> bool {
    let interrupted = request.member.and_then(|member| member.interrupted_change.as_ref());
    interrupted.is_some_and(|next| !is_stacked(next)) && Pod::of(prior).manifest().is_none()
}

/// Returns an attribute that the configuration has changed since the import.
fn changed_setting(request: &PlanRequest<'_>, prior: &Value) -> Option<&'static str> {
    let is_changed = |attr: &&str| !attrs::same(prior, request.proposed, &[attr]);
    // The version may follow a `kubeadm upgrade`.
    if is_changed(&systemd::VERSION) && other_release(request, prior).is_some() {
        return Some(systemd::VERSION);
    }
    Systemd.inputs().into_iter().filter(|attr| !AS_CONFIGURED.contains(attr)).find(is_changed)
}

fn needs_conversion(attr: &'static str, change: &str) -> Refusal {
    let detail = format!("Quorate cannot {change} while kubeadm runs etcd. Nothing was changed.");
    let mut help = CONVERT.to_owned();
    // A lost key is the usual reason for a rotation, and the conversion needs that key.
    if attr == Names::<Inputs>::trusted_cas {
        help += " If the CA key is lost, follow \"Recover before the conversion\" there instead.";
    }
    Refusal::of(attr, Diagnostic::error("Stacked etcd must be converted", detail).help(help))
}

fn cannot_go_back(why: &str) -> Refusal {
    let detail = format!("The conversion cannot be undone, because {why}. Nothing was changed.");
    let error = Diagnostic::error("Member is not stacked", detail);
    Refusal::of(Names::<Stacked>::stacked, error.help("Remove `stacked`, and apply."))
}
