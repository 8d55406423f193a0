//! Prints the next steps after a run that has created a CA or a Kubernetes control plane.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::provider::IssuedCertificate;
use quorate_engine::state::{LockedState, State, sealed_attributes};
use quorate_providers::kubeadm;
use quorate_providers::pki::RenewalWindow;
use time::Duration;

use super::session::registry;
use crate::process::context::{Context, Stop};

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
    let mut page = context.ui.last_page();
    if has_new_ca || has_new_control_plane {
        page.gap()?;
    }
    if has_new_ca {
        page.advise(renewal_advice(&locked.state().certificates))?;
    }
    if has_new_control_plane {
        page.line(page.advice(help!(
            "To use kubectl, run: {}",
            Quorate::KubernetesKubeconfig.with("~/.kube/config")
        )))?;
    }
    Ok(())
}

/// Says how often to apply. Three months fit only into the renewal window of about a year.
fn renewal_advice<'a>(certificates: impl IntoIterator<Item = &'a IssuedCertificate>) -> Help {
    let apply = Quorate::Apply.scope(Scope::AsWritten);
    // A node uses the certificate of its join only once.
    let is_of_join = |certificate: &IssuedCertificate| {
        certificate.name.parse().is_ok_and(|addr: InstanceAddr| &*addr.block.kind == "kubeadm_join")
    };
    let renewed = certificates.into_iter().filter(|it| !it.is_client && !is_of_join(it));
    let is_short = |validity: RangeInclusive<i64>| {
        let lifetime = Duration::seconds(validity.end() - validity.start());
        !RenewalWindow::of_lifetime(lifetime).is_due(THREE_MONTHS)
    };
    if renewed.filter_map(IssuedCertificate::validity).any(is_short) {
        return help!("To renew the certificates, run \"{}\" four times per lifetime.", apply);
    }
    help!("To renew the certificates, run \"{}\" at least every three months.", apply)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wording::invocation::Invocation;

    #[test]
    fn advised_interval_fits_the_shortest_certificate() {
        for (name, not_after, interval) in [
            ("pki_certificate.a", "2028-01-01T00:00:00Z", "every three months"),
            ("pki_certificate.a", "2027-01-31T00:00:00Z", "four times per lifetime"),
            ("kubeadm_join.a", "2027-01-02T00:00:00Z", "every three months"),
        ] {
            let certificate = IssuedCertificate {
                name: name.into(),
                not_before: "2027-01-01T00:00:00Z".into(),
                not_after: not_after.into(),
                ..IssuedCertificate::default()
            };
            let advice = Invocation::default().text(renewal_advice([&certificate]));
            assert!(advice.contains(interval), "{advice}");
        }
    }
}
