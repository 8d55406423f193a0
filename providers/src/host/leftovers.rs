//! The files of an earlier kubeadm installation, and the advice on how to remove them.
//!
//! Quorate never deletes them itself: they may be the only copy of another cluster's keys and data.

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;

use super::facts::Facts;

const DIR: &str = "/etc/kubernetes/";
const DATA_DIR: &str = "/var/lib/etcd/";
const ETCD_MANIFEST: &str = "manifests/etcd.yaml";
const API_SERVER_MANIFEST: &str = "manifests/kube-apiserver.yaml";
/// The files that show that kubeadm has run. The keys of the CAs are not among them, because a user
/// places those for a rebuild.
const EVIDENCE: [&str; 10] = [
    "admin.conf",
    "bootstrap-kubelet.conf",
    "controller-manager.conf",
    "kubelet.conf",
    API_SERVER_MANIFEST,
    "manifests/kube-controller-manager.yaml",
    "manifests/kube-scheduler.yaml",
    "pki/apiserver.key",
    "scheduler.conf",
    "super-admin.conf",
];
/// Removes an installation without kubeadm, and leaves any etcd alone.
const BY_HAND: &str = "  cd /etc/kubernetes && rm -f manifests/kube-*.yaml && sleep 30 && rm -f \
                       *.conf pki/*.*\n  rm -rf /var/lib/kubelet/pki";
/// The configurations that exist while Quorate runs `kubeadm init` or `kubeadm join`.
const OF_INTERRUPTED_RUN: [&str; 2] = ["quorate-init.yaml", "kubeadm-join.yaml"];

/// What a host has of kubeadm, and of any etcd that `kubeadm reset` would affect.
pub(crate) struct KubeadmFiles {
    /// The names below `/etc/kubernetes`.
    names: Vec<String>,
    has_etcd_data: bool,
    /// True if an etcd listens that is neither a pod nor a service of Quorate.
    runs_other_etcd: bool,
    has_kubeadm: bool,
}

impl KubeadmFiles {
    pub fn of(facts: &Facts) -> Option<KubeadmFiles> {
        let found = facts.readiness.as_ref()?;
        let paths = found.kubernetes_files.as_ref()?;
        let mut listeners = found.listeners.iter().flatten();
        Some(KubeadmFiles {
            names: paths.iter().filter_map(|path| path.strip_prefix(DIR)).map(Into::into).collect(),
            has_etcd_data: paths.iter().any(|path| path.starts_with(DATA_DIR)),
            runs_other_etcd: listeners.any(|(_, listener)| listener.process == "etcd"),
            has_kubeadm: facts.kubeadm_version.is_some(),
        })
    }

    fn has(&self, name: &str) -> bool {
        self.names.iter().any(|own| own == name)
    }

    /// Returns true if kubeadm has run on the host.
    pub fn shows_installation(&self) -> bool {
        EVIDENCE.iter().any(|name| self.has(name))
    }

    /// Returns the paths of the keys besides that of the cluster CA with which a control plane
    /// signs its clients' credentials.
    pub fn other_signing_keys(&self) -> Vec<String> {
        let found = ["pki/front-proxy-ca.key", "pki/sa.key"].into_iter();
        found.filter(|name| self.has(name)).map(|name| format!("{DIR}{name}")).collect()
    }

    /// Returns true if Quorate's own run of kubeadm has not finished.
    pub fn is_interrupted(&self) -> bool {
        OF_INTERRUPTED_RUN.iter().any(|name| self.has(name))
    }

    /// Returns true if the files cannot be in use: the host is no node, and has no etcd.
    pub fn is_abandoned(&self) -> bool {
        !self.has("kubelet.conf") && !self.has_etcd_data && !self.runs_other_etcd
    }

    /// Returns true if `kubeadm reset` would delete the manifest or the data of a member that does
    /// not belong to the installation. It empties the manifests and /var/lib/etcd.
    fn has_other_member(&self) -> bool {
        // Only kubeadm's own member has the key of its CA beside it, and then also an API server.
        let is_stacked = self.has(ETCD_MANIFEST)
            && self.has("pki/etcd/ca.key")
            && (self.has(API_SERVER_MANIFEST) || !self.has_etcd_data);
        let is_of_kubeadm = |name: &&String| {
            EVIDENCE.contains(&name.as_str()) || (is_stacked && *name == ETCD_MANIFEST)
        };
        let mut manifests = self.names.iter().filter(|name| name.starts_with("manifests/"));
        let has_other_manifest = manifests.any(|name| !is_of_kubeadm(&name));
        self.runs_other_etcd || has_other_manifest || (self.has_etcd_data && !is_stacked)
    }

    /// Says how to remove the installation, and what that deletes.
    pub fn removal(&self) -> String {
        if self.has_other_member() {
            return format!(
                "do not reset it with kubeadm, which would delete the data or the manifest of \
                 another program there. Run this as root instead:\n{BY_HAND}"
            );
        }
        let data = if self.has_etcd_data { ", and all its data in /var/lib/etcd" } else { "" };
        let mut advice = format!(
            "run `kubeadm reset` there as root. That deletes its pods and its keys, kubeconfigs \
             and manifests in /etc/kubernetes{data}. Then empty /etc/cni/net.d."
        );
        if !self.has_kubeadm {
            advice += &format!(" If it has no kubeadm, run:\n{BY_HAND}");
        }
        advice
    }

    /// Returns the error for a host that the plan needs without this installation.
    pub fn error(&self, host: &str) -> Diagnostic {
        let mut listed: Vec<&str> = EVIDENCE.into_iter().filter(|name| self.has(name)).collect();
        if listed.is_empty() {
            listed.push("pki/ca.crt");
        }
        let detail = format!(
            "{host} has an earlier kubeadm installation, which is not part of this state. In \
             /etc/kubernetes, it has {}. Nothing was changed.",
            listed.join(", ")
        );
        Diagnostic::error("Host has an earlier installation", detail).help(self.advice(host))
    }

    fn advice(&self, host: &str) -> Help {
        help!(
            "If you have lost the state that manages it, get it back with `{}`. To manage that \
             cluster as it is, run `{}` in an empty directory.\nIf nobody needs it on {host}, {}",
            Quorate::StateRecover,
            Quorate::Adopt.with("HOST"),
            self.removal()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(names: &str, has_etcd_data: bool) -> KubeadmFiles {
        let names = names.split(' ').map(str::to_owned).collect();
        KubeadmFiles { names, has_etcd_data, runs_other_etcd: false, has_kubeadm: true }
    }

    #[test]
    fn keys_and_the_files_of_a_member_are_no_installation() {
        for names in ["pki/ca.key pki/sa.key", "manifests/etcd.yaml pki/etcd/ca.key"] {
            assert!(!files(names, true).shows_installation(), "{names}");
        }
        assert!(files("pki/ca.key admin.conf", false).shows_installation());
    }

    #[test]
    fn reset_is_advised_only_where_it_deletes_no_other_member() {
        let stacked = "manifests/kube-apiserver.yaml manifests/etcd.yaml pki/etcd/ca.key";
        for (names, has_data, is_advised) in [
            ("admin.conf manifests/kube-apiserver.yaml", false, true),
            (stacked, true, true),
            ("pki/apiserver.key manifests/etcd.yaml pki/etcd/ca.key", false, true),
            ("admin.conf manifests/kube-apiserver.yaml", true, false),
            ("admin.conf manifests/kube-apiserver.yaml manifests/etcd.yaml", false, false),
            ("kubelet.conf manifests/etcd.yaml pki/etcd/ca.key", true, false),
            (&format!("{stacked} manifests/events.yaml"), true, false),
        ] {
            let removal = files(names, has_data).removal();
            assert_eq!(removal.contains("kubeadm reset"), is_advised, "{names}: {removal}");
        }
        assert!(files(stacked, true).removal().contains("all its data in /var/lib/etcd"));
    }
}
