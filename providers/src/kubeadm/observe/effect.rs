//! What would keep a node's declared settings from taking effect, although kubeadm accepts them.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;

use super::other_pods::OtherPods;
use super::reading::{Documents, Reading};
use crate::attrs::typed::{Names, record};
use crate::kube_formats::fields::Fields;
use crate::kube_formats::{encryption, flag_files};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::{Declared, DeclaredAttrs};

record! {
    /// What a refresh has found out about the effect of the configured settings.
    ///
    /// - `unusable_paths`: why a component could not use a path in its flags.
    /// - `unmounted_audit_log`: the path of an audit log that would not reach the host.
    /// - `overridden`: why the kubelet would ignore a setting, by its field.
    /// - `other_pods`: see [`OtherPods`].
    pub(crate) struct SettingsEffect {
        unusable_paths: Vec<String>,
        unmounted_audit_log: Option<String>,
        overridden: BTreeMap<String, String>,
        other_pods: BTreeMap<String, Vec<String>>,
    }
}

impl SettingsEffect {
    /// Nothing keeps a setting from taking effect.
    pub const FULL: SettingsEffect = SettingsEffect {
        unusable_paths: Vec::new(),
        unmounted_audit_log: None,
        overridden: BTreeMap::new(),
        other_pods: OtherPods::new(),
    };

    /// Judges the manifests that the node's kubeadm has generated from the `wanted` settings.
    pub fn found_in(reading: &Reading, wanted: &Declared) -> SettingsEffect {
        let mut effect = SettingsEffect {
            overridden: reading.overridden.clone(),
            other_pods: reading.other_pods.clone(),
            ..SettingsEffect::FULL
        };
        let Some(next) = reading.next_documents() else { return effect };
        effect.unusable_paths = unusable_paths(next);
        // A component ignores some flags without others. What a ready node has is no obstacle.
        if reading.is_ready {
            let harmless = unusable_paths(&reading.documents);
            effect.unusable_paths.retain(|reason| !harmless.contains(reason));
        }
        let Some(api_server) = reading.next_api_server() else { return effect };
        effect.unmounted_audit_log =
            flag_files::audit_log(api_server).filter(|path| api_server.on_host(path).is_none());
        // A rebuild must know this path without asking a host. See `Declared::container`.
        if let Some(expected) = wanted.encryption_file()
            && let Some(actual) = encryption::mount_of(api_server)
            && actual.path != expected
        {
            effect.unusable_paths.push(format!(
                "apiServer: one of kubeadm's own volumes hides {expected} behind {:?}",
                actual.path
            ));
        }
        effect
    }

    /// Refuses flags with which a component would exit at once.
    pub fn check_paths(&self, node_name: &str) -> Result<(), Refusal> {
        if self.unusable_paths.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "In the manifests that kubeadm generates on {node_name}:\n  - {}\nNothing was changed.",
            self.unusable_paths.join("\n  - ")
        );
        let help = "A flag names a path in the container. Add or correct its volume in the \
                    component's `extraVolumes`, such as { name = \"NAME\", hostPath = \"DIR\", \
                    mountPath = \"DIR\" }.";
        let error = Diagnostic::error("Component cannot use a path", detail).help(help);
        Err(Refusal::of(Names::<DeclaredAttrs>::cluster_configuration, error))
    }

    /// Refuses to record `changed` settings that the kubelet would ignore.
    pub fn check_kubelet(&self, node_name: &str, changed: &Fields) -> Result<(), Refusal> {
        if !changed.keys().any(|field| self.overridden.contains_key(field)) {
            return Ok(());
        }
        let mut error = self.describe_overridden(node_name);
        error.detail.push_str("\nNothing was changed.");
        Err(Refusal::of(Names::<DeclaredAttrs>::kubelet_configuration, error))
    }

    /// Warns about settings that miss their purpose. They are no reason to block other changes.
    pub fn warnings(&self, node_name: &str) -> Vec<Diagnostic> {
        let mut warnings = Vec::new();
        if !self.overridden.is_empty() {
            warnings.push(self.describe_overridden(node_name).as_warning());
        }
        if let Some(path) = &self.unmounted_audit_log {
            let detail = format!(
                "No volume covers {path:?}, so each restart of the API server on {node_name} \
                 deletes its audit log."
            );
            let help = "Add the directory to `apiServer.extraVolumes`.";
            warnings.push(Diagnostic::warning("Audit log is not kept", detail).help(help));
        }
        warnings
    }

    fn describe_overridden(&self, node_name: &str) -> Diagnostic {
        let reasons: Vec<&str> = self.overridden.values().map(String::as_str).collect();
        let detail = format!(
            "The kubelet on {node_name} ignores a part of `kubelet_configuration`:\n  - {}",
            reasons.join("\n  - ")
        );
        let help = "Remove the override on the host, or the field from the configuration. \
                    `systemctl cat kubelet` names the files that set flags, such as \
                    /etc/default/kubelet.";
        Diagnostic::error("Kubelet setting is overridden", detail).help(help)
    }
}

fn unusable_paths(documents: &Documents) -> Vec<String> {
    let mut reasons = Vec::new();
    for component in Component::ALL {
        let Some(container) = documents.containers.get(component.name()) else { continue };
        for reason in flag_files::unusable(container) {
            reasons.push(format!("{}: {}", component.section(), reason.escape_debug()));
        }
    }
    reasons
}
