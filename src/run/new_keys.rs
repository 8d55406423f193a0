//! Reminds the user to back up the state after it has received keys of which it may hold the only
//! copy: that of a new CA, or those of a Kubernetes control plane.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::provider::IssuedCertificate;
use quorate_engine::state::{LockedState, State};
use quorate_providers::kubeadm;
use quorate_providers::pki::RenewalWindow;
use serde_json::Value as Json;
use time::Duration;

use super::session::Session;
use crate::process::context::{Context, Stop};

/// The resource type of a CA.
const CA: &str = "pki_ca";

const THREE_MONTHS: Duration = Duration::days(92);

/// The keys in a state.
#[derive(Default)]
pub struct Keys {
    cas: BTreeSet<InstanceAddr>,
    /// The digests of each control plane's key files and encryption keys. Sealing the same keys
    /// again keeps them.
    control_planes: BTreeMap<InstanceAddr, [Json; 2]>,
}

impl Keys {
    /// Returns the keys that a state has.
    pub fn of(state: &State) -> Keys {
        let mut keys = Keys::default();
        for (addr, stored) in &state.objects {
            let attributes = stored.record.attributes();
            if &*addr.block.kind == CA && !attributes["sealed_key"].is_null() {
                keys.cas.insert(addr.clone());
            }
            if &*addr.block.kind == kubeadm::CLUSTER && !attributes["sealed_keys"].is_null() {
                let files = attributes["summary"]["files"].clone();
                let managed = attributes["managed_keys"].as_str().unwrap_or_default();
                let encryption = managed.parse::<Json>().unwrap_or_default()["sealed"].take();
                keys.control_planes.insert(addr.clone(), [files, encryption]);
            }
        }
        keys
    }

    /// Returns the backup reminder if there are keys that the state did not have `before`.
    fn reminder(&self, before: &Keys) -> Option<String> {
        let has_new_ca = !self.cas.is_subset(&before.cas);
        let mut control_planes = self.control_planes.iter();
        let has_new_kubernetes_keys =
            control_planes.any(|(addr, files)| before.control_planes.get(addr) != Some(files));
        let (new, needed) = match (has_new_ca, has_new_kubernetes_keys) {
            (false, false) => return None,
            (true, false) => ("a CA key", "the CA key"),
            (false, true) => ("new Kubernetes keys", "the control plane"),
            (true, true) => ("a CA key and the Kubernetes keys", "these keys"),
        };
        Some(format!(
            "The state now contains {new}. Back up the state and your age identity separately. You \
             need both to recover {needed}:"
        ))
    }
}

/// Prints a backup reminder and the next steps if the state has keys that it did not have `before`.
pub fn print_next_steps(
    context: &mut Context,
    session: &Session,
    locked: &LockedState,
    before: &Keys,
) -> Result<(), Stop> {
    let keys = Keys::of(locked.state());
    let Some(reminder) = keys.reminder(before) else { return Ok(()) };
    let mut page = context.ui.last_page();
    page.gap()?;
    page.prose(&reminder)?;
    page.line(format!("  {}", locked.location()))?;
    page.line(format!("  {}", session.identity.location.describe()))?;
    if !keys.cas.is_subset(&before.cas) {
        page.advise(renewal_advice(&locked.state().certificates))?;
    }
    let mut control_planes = keys.control_planes.keys();
    if control_planes.any(|addr| !before.control_planes.contains_key(addr)) {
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

    #[test]
    fn reminder_follows_only_new_kubernetes_keys() {
        let with = |digest: &str| Keys {
            control_planes: [(
                "kubeadm_cluster.this".parse().unwrap(),
                [digest.into(), Json::Null],
            )]
            .into(),
            ..Keys::default()
        };
        for before in [Keys::default(), with("old")] {
            assert!(with("new").reminder(&before).unwrap().contains("new Kubernetes keys"));
        }
        assert_eq!(with("new").reminder(&with("new")), None);
        assert_eq!(Keys::default().reminder(&with("old")), None);
    }
}
