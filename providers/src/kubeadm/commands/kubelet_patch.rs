//! Gives a [`KubeletPatch`] to kubeadm.
//!
//! The file is written before each run of kubeadm, so nothing depends on what the host had. It then
//! stays, for an operator who upgrades the node by hand.

use quorate_engine::world::{Content, Host, Op, Step};

use super::node;
use crate::host::files;
use crate::kubeadm::spec::kubelet_patch::{DIRECTORY, FILE, KubeletPatch};

impl KubeletPatch {
    /// Returns the step that writes the patch, unless it is empty.
    pub fn write(&self, host: &Host) -> Option<Step> {
        if self.is_empty() {
            return None;
        }
        Some(node::write(host, FILE, Content::Plain(self.text().as_bytes().into())))
    }

    /// Returns the steps that remove the patch, unless it is empty.
    pub fn remove(&self, host: &Host) -> Vec<Step> {
        if self.is_empty() {
            return Vec::new();
        }
        vec![files::remove(host, FILE), Step::on(host, Op::RemoveDir { path: DIRECTORY.into() })]
    }

    /// Returns the steps after which a host has this patch in place of the `previous` one.
    pub fn replace(&self, previous: &KubeletPatch, host: &Host) -> Vec<Step> {
        self.write(host).map_or_else(|| previous.remove(host), |write| vec![write])
    }

    /// Returns the flag for `kubeadm upgrade`, unless the patch is empty.
    pub fn flag(&self) -> Option<String> {
        self.directory().map(|directory| format!("--patches={directory}"))
    }
}
