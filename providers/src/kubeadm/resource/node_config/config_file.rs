//! The configuration file from which kubeadm's phases generate the files of a running node.

use quorate_engine::provider::Refusal;
use quorate_engine::world::{Content, Step};
use serde_json::Value as Json;

use super::NodeAttrs;
use crate::kube_formats::kubeadm_config::{ExternalEtcd, NodeSettings};
use crate::kubeadm::commands::node;
use crate::kubeadm::observe::condition::RunningNode;
use crate::kubeadm::spec::declared::{Declared, Inherited};

/// That file, on one node.
pub(crate) struct ConfigFile<'a> {
    pub node: &'a NodeAttrs,
    pub running: &'a RunningNode,
    /// It is among the backups of the change, and is deleted with them.
    pub path: String,
}

impl ConfigFile<'_> {
    /// Writes the `declared` settings for a version.
    ///
    /// Even a stacked member is named as an external one, so that `kubeadm certs renew all` leaves
    /// etcd's certificates to Quorate. The manifests are the same.
    ///
    /// # Errors
    /// Fails if the version is not supported.
    pub fn write(&self, declared: &Declared, version: &str) -> Result<Step, Refusal> {
        let etcd = ExternalEtcd::new(self.node.etcd_servers());
        self.write_with_etcd(declared, version, &etcd.section())
    }

    /// Like [`ConfigFile::write`], with another section `etcd`.
    pub(super) fn write_with_etcd(
        &self,
        declared: &Declared,
        version: &str,
        etcd: &Json,
    ) -> Result<Step, Refusal> {
        let settings = declared.settings(&Inherited {
            version,
            encryption_file: self.running.encryption_file.as_deref(),
            cgroup_driver: self.running.cgroup_driver.as_deref(),
        })?;
        let node = NodeSettings {
            name: Some(&self.node.node_name),
            advertise_address: self.node.address.as_deref(),
            cri_socket: self.node.cri_socket.as_deref(),
            ..NodeSettings::default()
        };
        let content = Content::Plain(settings.config_with_etcd(&node, etcd).as_bytes().into());
        Ok(node::write(&self.node.host, &self.path, content))
    }

    /// Runs the program `kubeadm` with these words and this file.
    pub fn run(&self, kubeadm: &str, words: &[&str]) -> Step {
        node::command(&self.node.host, &[&[kubeadm][..], words, &["--config", &self.path]].concat())
    }
}
