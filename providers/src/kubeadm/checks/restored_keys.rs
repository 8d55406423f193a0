//! Keeps a rebuild from undoing a rotation of the Kubernetes keys.
//!
//! A rebuild installs the keys of the state, and no node is left to show that they were replaced.
//! Only the snapshot can: its `cluster-info` has the CAs that the cluster trusted at the time.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use serde_json::Value as Json;

use crate::kubeadm::api::trust::kubeconfigs::embedded_cas;
use crate::kubeadm::resource::cluster::Captured;
use crate::kubeadm::resource::cluster::generations::GenerationAttrs;
use crate::kubeadm::spec::generations::Generation;
use crate::tls::{Certificate, CertificateInfo};

/// Checks that the `kubeadm_cluster` in the state is not older than the keys in a snapshot's
/// `cluster_info`.
///
/// # Errors
/// Names the CA that shows it.
pub fn check(cluster: &Value, cluster_info: &Json) -> Result<(), Diagnostic> {
    let in_snapshot = parse(&embedded_cas(cluster_info).unwrap_or_default());
    let Some(evidence) = StoredCas::of(cluster).outdated_by(&in_snapshot) else { return Ok(()) };
    let detail = format!(
        "{evidence}. A rebuild with this state could let the holders of replaced keys in again, \
         and lock out the nodes and users that have the current ones."
    );
    let help = help!(
        "Use a newer copy of the state: move this one away, and run `{}`. If there is none, \
         rotate the keys again as soon as the cluster runs.",
        Quorate::StateRecover
    );
    Err(Diagnostic::error("State is older than the snapshot's keys", detail).help(help))
}

/// The cluster CAs in a state.
struct StoredCas {
    /// All that it has or has removed.
    known: Vec<CertificateInfo>,
    /// The one that stands for each trusted generation. None until the first rotation.
    trusted: Vec<CertificateInfo>,
}

impl StoredCas {
    fn of(cluster: &Value) -> StoredCas {
        let Some(all) = GenerationAttrs::of(cluster).generations() else {
            let captured = Captured::of(cluster).ca_certificate_pem().unwrap_or_default();
            return StoredCas { known: parse(&captured), trusted: Vec::new() };
        };
        let cas = |generation: &Generation| parse(&generation.ca);
        StoredCas {
            known: all.trusted.iter().chain(&all.removed).flat_map(cas).collect(),
            trusted: all.trusted.iter().filter_map(|it| cas(it).into_iter().next()).collect(),
        }
    }

    /// Describes a step of a rotation that a snapshot has had, and the state has not.
    ///
    /// The dates decide, because an older snapshot has other CAs than the state too.
    fn outdated_by(&self, snapshot: &[CertificateInfo]) -> Option<String> {
        let newest_known = self.known.iter().map(|ca| ca.not_before).max()?;
        let is_added =
            |ca: &&CertificateInfo| !has_key(&self.known, ca) && ca.not_before > newest_known;
        if let Some(added) = snapshot.iter().find(is_added) {
            let subject = &added.subject;
            return Some(format!("The snapshot has a newer CA than the state ({subject})"));
        }
        let oldest_left = snapshot.iter().map(|ca| ca.not_before).min()?;
        let is_removed =
            |ca: &&CertificateInfo| !has_key(snapshot, ca) && ca.not_before < oldest_left;
        let subject = &self.trusted.iter().find(is_removed)?.subject;
        Some(format!("The state trusts a CA that was removed before the snapshot ({subject})"))
    }
}

/// A CA that was extended by hand has another certificate for the same key.
fn has_key(cas: &[CertificateInfo], ca: &CertificateInfo) -> bool {
    cas.iter().any(|other| other.key_fingerprint == ca.key_fingerprint)
}

fn parse(bundle: &str) -> Vec<CertificateInfo> {
    let certificates = Certificate::bundle(bundle).unwrap_or_default();
    certificates.iter().filter_map(|certificate| certificate.info().ok()).collect()
}

#[cfg(test)]
mod tests {
    use time::{Duration, OffsetDateTime};

    use super::*;
    use crate::tls::KeyAlgorithm;

    #[test]
    fn only_a_snapshot_with_a_later_step_shows_that_the_state_is_old() {
        let all = [("a", 1), ("b", 2), ("c", 3)].map(|(name, day)| {
            let now = OffsetDateTime::UNIX_EPOCH + Duration::days(day);
            Generation::create(name, KeyAlgorithm::EcdsaP256, now, Duration::days(9)).unwrap().0
        });
        let cas = |names: &str| {
            let named = all.iter().filter(|generation| names.contains(&generation.name));
            named.flat_map(|generation| parse(&generation.ca)).collect::<Vec<_>>()
        };
        // What the state knows and trusts, the snapshot's CAs, and the evidence.
        let rows = [
            ("a", "", "a", None),
            ("a", "", "ab", Some("newer CA than the state (CN=b)")),
            ("a", "", "b", Some("newer CA than the state (CN=b)")),
            ("ab", "ab", "a", None),
            ("ab", "ab", "ab", None),
            ("ab", "ab", "b", Some("removed before the snapshot (CN=a)")),
            ("ab", "b", "a", None),
            ("ab", "b", "ab", None),
            ("ab", "b", "c", Some("newer CA than the state (CN=c)")),
            // The first step was undone.
            ("ab", "a", "ab", None),
            // The state was imported after a rotation.
            ("b", "", "a", None),
            ("b", "", "ab", None),
            ("", "", "a", None),
            ("ab", "ab", "", None),
        ];
        for (known, trusted, snapshot, expected) in rows {
            let stored = StoredCas { known: cas(known), trusted: cas(trusted) };
            let evidence = stored.outdated_by(&cas(snapshot));
            assert_eq!(evidence.is_some(), expected.is_some(), "{known} {trusted} {snapshot}");
            assert!(evidence.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }

    #[test]
    fn ca_that_was_extended_by_hand_is_no_new_one() {
        let now = OffsetDateTime::UNIX_EPOCH + Duration::days(1);
        let created = Generation::create("a", KeyAlgorithm::EcdsaP256, now, Duration::days(9));
        let known = parse(&created.unwrap().0.ca);
        let extended = CertificateInfo { not_before: now + Duration::days(8), ..known[0].clone() };
        assert_eq!(StoredCas { trusted: known.clone(), known }.outdated_by(&[extended]), None);
    }
}
