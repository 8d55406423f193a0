//! Compares the Kubernetes version of a snapshot with that of the control planes.

use quorate_engine::diag::Diagnostic;
use quorate_providers::kubeadm::checks::upgrade::restored_data;

use super::kubernetes::or_only_etcd;
use super::{Operator, Restoring};
use crate::backup::snapshot_file::Snapshot;

impl<O: Operator> Restoring<'_, O> {
    /// Fails if a control plane would be too old for the data of `snapshot`, and returns warnings
    /// about other differences. A snapshot on a host is replaced by a downloaded copy.
    pub(super) async fn check_kubernetes_version(
        &mut self,
        snapshot: &mut Snapshot,
        is_from_survivor: bool,
    ) -> Result<Vec<Diagnostic>, Diagnostic> {
        let mut warnings = Vec::new();
        for (addr, configured) in self.cluster.control_planes.clone() {
            let found = self.read_control_plane(&addr, &configured).await;
            // A survivor's data is what these API servers have written.
            if is_from_survivor && !found.is_lost() {
                continue;
            }
            let written_by = self.kubernetes_version_of(snapshot).await;
            let target = found.version_after_restore(&configured);
            match restored_data::check(written_by.as_deref(), target) {
                Ok(warning) => warnings.extend(snapshot.precedes_kubernetes().or(warning)),
                Err(error) if self.request.is_etcd_only => warnings.push(error.as_warning()),
                Err(mut error) => {
                    error.detail += " Nothing was changed.";
                    return Err(or_only_etcd(error));
                }
            }
        }
        Ok(warnings)
    }

    async fn kubernetes_version_of(&mut self, snapshot: &mut Snapshot) -> Option<String> {
        if let Some(host) = snapshot.host.clone() {
            // The restore itself may need no copy, so a failed download must not end it.
            *snapshot = self.operator.download(&host, snapshot).await.ok()?;
        }
        snapshot.kubernetes_version()
    }
}
