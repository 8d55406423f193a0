//! Prints the next steps after a run that has created a CA or a Kubernetes control plane.

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::provider::IssuedCertificate;
use quorate_engine::state::{LockedState, State, sealed_attributes};
use quorate_providers::kubeadm;
use quorate_providers::kubeadm::resource::cluster::certificate_lifetime;
use quorate_providers::pki::RenewalWindow;
use quorate_providers::tls::CA_LIFETIME;
use time::Duration;

use crate::process::context::{Context, Stop};
use crate::registry::registry;

/// The resource type of a CA.
const CA: &str = "pki_ca";

const THREE_MONTHS: Duration = Duration::days(92);

/// The objects that have keys in a state.
pub struct Keys {
    cas: BTreeSet<InstanceAddr>,
    control_planes: BTreeSet<InstanceAddr>,
}

impl Keys {
    /// Returns the keys that a state has.
    pub fn of(state: &State) -> Keys {
        let registry = registry();
        let of_kind = |kind: &str| {
            let owners = sealed_attributes(state, &registry).map(|(addr, _)| addr);
            owners.filter(|addr| &*addr.block.kind == kind).cloned().collect()
        };
        Keys { cas: of_kind(CA), control_planes: of_kind(kubeadm::CLUSTER) }
    }
}

/// Prints the next steps if the state has a CA or a control plane that it did not have `before`.
pub fn print_next_steps(
    context: &mut Context,
    locked: &LockedState,
    before: &Keys,
) -> Result<(), Stop> {
    let keys = Keys::of(locked.state());
    let has_new_ca = !keys.cas.is_subset(&before.cas);
    let has_new_control_plane = !keys.control_planes.is_subset(&before.control_planes);
    let renewal = if has_new_ca { renewal_advice(&lifetimes(locked.state())) } else { None };
    let mut page = context.ui.last_page();
    if renewal.is_some() || has_new_control_plane {
        page.gap()?;
    }
    if let Some(advice) = renewal {
        page.advise(advice)?;
    }
    if has_new_control_plane {
        page.line(page.advice(help!(
            "To use kubectl, run: {}",
            Quorate::KubernetesKubeconfig.with("~/.kube/config")
        )))?;
    }
    Ok(())
}

/// Returns the lifetimes of the certificates that only an apply renews.
fn lifetimes(state: &State) -> Vec<Duration> {
    // A node uses the certificate of its join only once.
    let is_of_join = |certificate: &IssuedCertificate| {
        certificate.name.parse().is_ok_and(|addr: InstanceAddr| &*addr.block.kind == "kubeadm_join")
    };
    let renewed = state.certificates.iter().filter(|it| !it.is_client && !is_of_join(it));
    let of_etcd = renewed
        .filter_map(IssuedCertificate::validity)
        .map(|validity| Duration::seconds(validity.end() - validity.start()));
    let clusters = state.values_of(kubeadm::CLUSTER, &registry());
    of_etcd.chain(clusters.iter().filter_map(certificate_lifetime)).collect()
}

/// Says how often to apply, unless every certificate lasts as long as a CA does. Three months fit
/// only into the renewal window of about a year.
fn renewal_advice(lifetimes: &[Duration]) -> Option<Help> {
    let shortest = *lifetimes.iter().min()?;
    if shortest >= CA_LIFETIME {
        return None;
    }
    let apply = Quorate::Apply.scope(Scope::AsWritten);
    Some(if RenewalWindow::of_lifetime(shortest).is_due(THREE_MONTHS) {
        help!("To renew the certificates, run \"{}\" at least every three months.", apply)
    } else {
        help!("To renew the certificates, run \"{}\" four times per lifetime.", apply)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wording::invocation::Invocation;

    fn advice(days: &[i64]) -> Option<String> {
        let lifetimes: Vec<Duration> = days.iter().copied().map(Duration::days).collect();
        renewal_advice(&lifetimes).map(|advice| Invocation::default().text(advice))
    }

    #[test]
    fn advised_interval_fits_the_shortest_certificate() {
        assert!(advice(&[3650, 365]).unwrap().contains("every three months"));
        assert!(advice(&[30, 365]).unwrap().contains("four times per lifetime"));
        assert_eq!(advice(&[3650, 3650]), None);
    }

    #[test]
    fn certificate_of_a_join_needs_no_renewal() {
        let mut state = State::default();
        for name in ["pki_certificate.a", "kubeadm_join.a"] {
            state.certificates.extend([IssuedCertificate {
                name: name.into(),
                not_before: "2027-01-01T00:00:00Z".into(),
                not_after: "2027-01-02T00:00:00Z".into(),
                ..IssuedCertificate::default()
            }]);
        }
        assert_eq!(lifetimes(&state), [Duration::days(1)]);
    }
}
