//! Keeps the keys that a machine already has out of a new cluster, unless the user confirms them.
//!
//! kubeadm generates only the keys that it does not find. A user places them on purpose, to rebuild
//! a cluster without its state. Keys that an earlier installation has left would let everybody who
//! once had them control the new cluster.

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::Host;

use crate::kubeadm::spec::keys::CA;
use crate::tls::bundle::fingerprints;

/// The input that confirms a CA.
const INPUT: &str = "existing_ca_fingerprints";
const DELETE: &str =
    "delete the files in /etc/kubernetes/pki on that host, but not the directory etcd";

/// The keys on a machine of a cluster whose own keys are not in the state.
pub(super) struct ExistingKeys<'a> {
    pub host: &'a Host,
    /// The content of [`CA`].
    pub ca: Option<&'a str>,
    pub has_ca_key: bool,
    /// The paths of its other keys that kubeadm would sign with.
    pub other_keys: Vec<String>,
    /// The fingerprints in the configuration.
    pub confirmed: &'a [String],
}

impl ExistingKeys<'_> {
    /// Refuses a CA that the user has not confirmed, and one that kubeadm cannot sign with.
    pub fn check_ca(&self, is_control_plane: bool) -> Option<Diagnostic> {
        let host = self.host;
        // The API servers trust every certificate in the file, so each one must be confirmed.
        let fingerprints = fingerprints(self.ca?);
        let is_confirmed =
            !fingerprints.is_empty() && fingerprints.iter().all(|found| self.confirms(found));
        // A worker needs no key.
        if is_confirmed && (self.has_ca_key || !is_control_plane) {
            return None;
        }
        if !self.has_ca_key {
            let detail = format!(
                "{host} has {CA} without its key, as a former worker does. kubeadm would take it \
                 for the CA of the new cluster, and fail. Nothing was changed."
            );
            let error = Diagnostic::error("Host has the CA of another cluster", detail);
            return Some(error.help("Delete that file, unless that cluster still uses the host."));
        }
        let detail = format!(
            "{host} has a CA in {CA} that is not in the state. kubeadm would use it and the keys \
             beside it, so whoever has one of those keys, or a kubeconfig from them, could control \
             the cluster. Nothing was changed.\nSHA-256 fingerprint: {}",
            fingerprints.join(", ")
        );
        let help = format!(
            "For a cluster with new keys, {DELETE}.\nIf you have placed these keys for a rebuild, \
             compare the fingerprint with that of your backup, and add this to the module:\n  \
             {INPUT} = {fingerprints:?}"
        );
        Some(Diagnostic::error("Host has an unconfirmed CA", detail).help(help))
    }

    /// Checks the node on which `kubeadm init` would generate the CA.
    pub fn check_first_node(&self) -> Option<Diagnostic> {
        if self.ca.is_some() {
            return None;
        }
        let host = self.host;
        // No existing node, kubeconfig or token would work with a new CA.
        if !self.confirmed.is_empty() {
            let detail = format!(
                "`{INPUT}` is set, but no control plane node has {CA}, so kubeadm would generate \
                 a new CA. Nothing was changed."
            );
            let help = format!(
                "Copy the keys to /etc/kubernetes/pki on {host}. For a cluster with new keys, \
                 remove `{INPUT}`."
            );
            return Some(Diagnostic::error("Confirmed CA is on no node", detail).help(help));
        }
        if self.other_keys.is_empty() {
            return None;
        }
        let detail = format!(
            "{host} has {}, but no CA certificate. kubeadm would use what it finds, so whoever has \
             a copy could control the cluster. Nothing was changed.",
            self.other_keys.join(" and ")
        );
        let help =
            format!("For a cluster with new keys, {DELETE}. For a rebuild, add the other keys.");
        Some(Diagnostic::error("Host has keys of another cluster", detail).help(help))
    }

    /// OpenSSL prints a fingerprint in upper case, with colons.
    fn confirms(&self, fingerprint: &str) -> bool {
        self.confirmed.iter().any(|given| given.replace(':', "").eq_ignore_ascii_case(fingerprint))
    }
}
