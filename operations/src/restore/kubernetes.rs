//! The control planes that a restore rebuilds, and the keys that they need for its data.

use std::collections::BTreeMap;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::config_graph::{ConfigGraph, Node};
use quorate_engine::diag::Diagnostic;
use quorate_engine::scope::Target;
use quorate_engine::value::Value;
use quorate_engine::world::Step;
use quorate_providers::etcd_api::Endpoints;
use quorate_providers::kubeadm::CLUSTER;
use quorate_providers::kubeadm::checks::restored_keys;
use quorate_providers::kubeadm::recovery::{self, ObservedControlPlane};
use quorate_providers::kubeadm::resource::cluster::is_managed;

use super::preparation::Preparation;
use super::{ClusterToRestore, KnownMember, Operator, Restoring};
use crate::backup::snapshot_file::Snapshot;

/// Adds the way around an error of a control plane.
pub(super) fn or_only_etcd(error: Diagnostic) -> Diagnostic {
    let help = error.help.clone().map(|help| help + "\n").unwrap_or_default();
    error
        .help(help + "To restore etcd first, and leave the control plane as it is, add -etcd-only.")
}

impl ClusterToRestore {
    /// Returns true if a configured control plane refers to this cluster.
    pub fn has_control_plane(&self) -> bool {
        !self.control_planes.is_empty()
    }

    /// Finds the `configured` control planes that refer to this cluster.
    pub(super) fn with_control_planes(
        mut self,
        configured: BTreeMap<InstanceAddr, Value>,
        graph: &ConfigGraph,
    ) -> ClusterToRestore {
        let mentioned = graph.mentioned_blocks();
        let mut control_planes = configured.clone();
        control_planes.retain(|addr, _| {
            if *addr.block.kind != *CLUSTER {
                return false;
            }
            let block = Node::Block(addr.module.path(), addr.block.clone());
            let Some(node) = graph.find(&block) else { return false };
            mentioned[node]
                .iter()
                .any(|used| self.targets.iter().any(|target| target.touches(used)))
        });
        self.preparation = Preparation::of(&control_planes, &configured);
        self.control_planes = control_planes;
        self
    }
}

impl<O: Operator> Restoring<'_, O> {
    /// Returns the targets of the members, the modules of the control planes, and the preparation
    /// of their fresh hosts.
    pub(super) fn targets(&self) -> Vec<Target> {
        let mut targets = self.cluster.targets.clone();
        if !self.request.is_etcd_only {
            targets.extend(self.cluster.preparation.targets());
            for control_plane in self.cluster.control_planes.keys() {
                targets.extend(control_plane.module.to_string().parse::<Target>().ok());
            }
        }
        targets
    }

    /// Returns the steps that remove the CAs of their time from the data of a restored `member`.
    pub(super) fn forget_restored_cas(&self, member: &KnownMember) -> Vec<Step> {
        let endpoints = Endpoints {
            host: member.host.clone(),
            credentials: member.credentials.clone(),
            urls: [member.client_url.clone()].into(),
        };
        let recorded = self.cluster.control_planes.keys().map(|addr| self.recorded(addr));
        let changes = recorded.filter_map(|object| recovery::forget_restored_cas(&object));
        changes.map(|change| endpoints.step(change)).collect()
    }

    /// Returns the object in the state of a configured control plane, or null.
    fn recorded(&self, addr: &InstanceAddr) -> Value {
        let addr = self.cluster.moved_from.get(addr).unwrap_or(addr);
        let stored = self.state.state().objects.get(addr);
        let recorded = stored.and_then(|stored| stored.value(addr, &self.run.inputs.registry));
        recorded.unwrap_or(Value::NULL)
    }

    /// Queries the nodes of a `configured` control plane.
    pub(super) async fn read_control_plane(
        &self,
        addr: &InstanceAddr,
        configured: &Value,
    ) -> ObservedControlPlane {
        ObservedControlPlane::read(&*self.run.world, configured, self.recorded(addr)).await
    }

    /// Fails if a control plane would lack a key for the data of `snapshot`, so that Kubernetes
    /// could not use the restored data, or if it would get keys that a rotation has replaced. If
    /// the snapshot must be read, it is replaced by a downloaded copy.
    ///
    /// Only warns for a control plane that this run does not rebuild: one for which
    /// Quorate does not run kubeadm, or any with `-etcd-only`.
    ///
    /// Returns the steps that give removed keys back to the API servers that exist.
    pub(super) async fn check_keys(
        &mut self,
        snapshot: &mut Snapshot,
        is_from_survivor: bool,
    ) -> Result<Vec<Step>, O::Error> {
        let mut steps = Vec::new();
        for (addr, configured) in &self.cluster.control_planes {
            let mut found = self.read_control_plane(addr, configured).await;
            // A control plane that still exists has the keys for a survivor's data, which is its
            // own. A snapshot may need keys that it has dropped since.
            let may_lack_keys = found.is_lost() || (!is_from_survivor && found.encrypts());
            if !may_lack_keys {
                continue;
            }
            if let Some(host) = snapshot.host.clone() {
                *snapshot = self.operator.download(&host, snapshot).await?;
            }
            let needs = snapshot.encryption_keys()?;
            if !self.request.is_etcd_only {
                let added = found.add_keys(&*self.run.world, configured, &needs, &*self.run.env);
                steps.extend(added.await.map_err(or_only_etcd)?);
            }
            let checked = found.check_restore(&needs).and_then(|()| {
                let cluster_info = found.is_lost().then(|| snapshot.cluster_info()).flatten();
                cluster_info.map_or(Ok(()), |it| restored_keys::check(&self.recorded(addr), &it))
            });
            let Err(mut error) = checked else {
                continue;
            };
            if is_managed(configured) && !self.request.is_etcd_only {
                error.detail += " Nothing was changed.";
                return Err(or_only_etcd(error).into());
            }
            self.operator.warn(error.as_warning());
        }
        Ok(steps)
    }
}
