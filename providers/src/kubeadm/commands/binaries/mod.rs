//! The Kubernetes binaries that Quorate installs if `kubernetes_version` is set.
//!
//! The `control-plane` module *stages* a release as ordinary files, where nothing starts them. The
//! steps here make it *active*, when the node is set up or has its turn. So a power cut never
//! starts a kubelet that is ahead of its cluster.
//!
//! The active binaries are copies and not links. A node that still runs the previous release then
//! does not depend on staged files that the configuration no longer declares.

use std::collections::BTreeMap;

use quorate_engine::world::{Content, Expect, Host, NodeEffect, Op, Step};

use super::node;
use crate::host::files::{self, WantedFile};
use crate::host::node_programs::KUBELET;

/// No package writes to this directory, and it precedes `/usr/bin` on the `PATH`.
const ACTIVE_DIR: &str = "/usr/local/bin";

/// The path and content of the kubelet's unit and its drop-in, which are equivalent to those of the
/// official packages. systemd prefers this directory to a package's, and `/etc` to this one.
pub(crate) const UNIT_FILES: [(&str, &str); 2] = [
    ("/usr/local/lib/systemd/system/kubelet.service", include_str!("kubelet.service")),
    (
        "/usr/local/lib/systemd/system/kubelet.service.d/11-quorate.conf",
        include_str!("11-quorate.conf"),
    ),
];

/// A binary of a Kubernetes release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Binary {
    /// `kubeadm`
    Kubeadm,
    /// `kubelet`
    Kubelet,
    /// `kubectl`
    Kubectl,
}

impl Binary {
    /// The binaries that every node gets.
    pub const ALL: [Binary; 3] = [Binary::Kubeadm, Binary::Kubelet, Binary::Kubectl];

    /// Returns the file name.
    pub fn name(self) -> &'static str {
        match self {
            Binary::Kubeadm => "kubeadm",
            Binary::Kubelet => "kubelet",
            Binary::Kubectl => "kubectl",
        }
    }

    /// Returns the path to which `modules/control-plane/release.hcl` uploads the binary.
    pub fn staged(self, version: &str) -> String {
        format!("{}/{}", staged_dir(version), self.name())
    }

    /// Returns the path from which the binary runs.
    pub fn active(self) -> String {
        format!("{ACTIVE_DIR}/{}", self.name())
    }

    /// The rename is atomic, and works while the previous binary runs.
    fn activate(self, host: &Host, version: &str) -> [Step; 2] {
        let copy = format!("{ACTIVE_DIR}/.{}.new", self.name());
        [
            node::command(host, &["cp", "--preserve", &self.staged(version), &copy]),
            node::command(host, &["mv", &copy, &self.active()]),
        ]
    }
}

/// Returns the directory in which a release is staged.
pub fn staged_dir(version: &str) -> String {
    format!("/opt/kubernetes-v{}", version.trim_start_matches('v'))
}

/// Gives the declared release to a new node, or to one that has it from other binaries. Without a
/// release, the binaries are the user's.
pub(crate) fn activate(host: &Host, version: Option<&str>) -> Vec<Step> {
    version.map(|version| activate_with_kubelet(host, version, version)).unwrap_or_default()
}

/// Like [`activate`], for a new worker whose kubelet may have an older release.
pub(crate) fn activate_with_kubelet(host: &Host, version: &str, kubelet: &str) -> Vec<Step> {
    [activate_tools(host, version), activate_kubelet(host, kubelet, kubelet)].concat()
}

/// Makes the staged kubeadm and kubectl the active ones.
pub(crate) fn activate_tools(host: &Host, version: &str) -> Vec<Step> {
    [Binary::Kubeadm, Binary::Kubectl].map(|tool| tool.activate(host, version)).concat()
}

/// Replaces the kubelet of the version `from` with the staged one of `to`. It restarts nothing.
pub(crate) fn activate_kubelet(host: &Host, from: &str, to: &str) -> Vec<Step> {
    let effect = NodeEffect::Install {
        program: KUBELET.to_owned(),
        from: Some(from.to_owned()),
        to: Some(to.to_owned()),
    };
    let [copy, rename] = Binary::Kubelet.activate(host, to);
    // The binary comes first, so that the unit can start after a power cut at any step.
    let mut steps = vec![copy, rename.with_effect(effect)];
    for (path, text) in UNIT_FILES {
        let file = WantedFile::new(path, 0o644, Content::Plain(text.as_bytes().into()));
        steps.push(Step::on(host, files::write(&file, Expect::Anything)));
    }
    steps.push(Step::on(host, Op::DaemonReload));
    steps
}

/// Returns the files that [`activate_kubelet`] changes, in the order in which to restore them.
pub(crate) fn kubelet_files() -> Vec<String> {
    let unit_files = UNIT_FILES.into_iter().rev().map(|(path, _)| path.to_owned());
    unit_files.chain([Binary::Kubelet.active()]).collect()
}

/// Returns true for a step that gives its host another kubelet.
pub fn installs_kubelet(step: &Step) -> bool {
    let mut effects = step.effects.iter();
    effects
        .any(|effect| matches!(effect, NodeEffect::Install { program, .. } if program == KUBELET))
}

/// Returns true if an operation writes the kubelet's unit or its drop-in.
pub fn writes_unit(op: &Op) -> bool {
    let Op::WriteFile { path, .. } = op else { return false };
    UNIT_FILES.iter().any(|(unit_file, _)| unit_file == path)
}

/// SHA-256 checksums by path.
pub(crate) type FileDigests = BTreeMap<String, String>;

/// Returns the active binaries and the kubelet's unit, in the order in which to restore them.
pub(crate) fn installed_files() -> Vec<String> {
    let mut paths = kubelet_files();
    paths.extend([Binary::Kubeadm, Binary::Kubectl].map(Binary::active));
    paths
}
