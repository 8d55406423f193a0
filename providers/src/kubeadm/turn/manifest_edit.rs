//! Makes the kubelet restart a component, by editing the parsed manifest.
//!
//! The edit happens during the apply, because the step before it may be kubeadm's phase that writes
//! the manifest. It keeps every field, so it also keeps changes by hand. Comments are lost, as they
//! are when kubeadm writes the file.

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{
    Content, Expect, FileReply, Host, NodeEffect, Op, Query, Reply, Step, Tracker, WantContent,
    WorldError,
};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::kube_formats::yaml;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::emulation::{self, Emulation};

/// The label whose new value makes the kubelet restart a pod that is otherwise unchanged.
const LABEL: &str = "quorate/restarted";
const ETCD_SERVERS: &str = "--etcd-servers=";

/// Replaces the manifest of a component with an edited one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ManifestEdit {
    component: Component,
    /// The file that is read: the manifest itself, or its backup.
    source: String,
    label_value: String,
    /// The new value of `--etcd-servers`.
    etcd_servers: Option<String>,
    emulation: EmulationEdit,
}

/// What becomes of a component's [`Emulation`].
#[derive(Clone, Debug, Serialize, Deserialize)]
enum EmulationEdit {
    Keep,
    Set(Emulation),
    Remove,
}

impl NodeRequest for ManifestEdit {
    const NAME: &str = "EditManifest";
}

impl ManifestEdit {
    /// Returns the edit that restarts a component as it is. The `occasion` must differ from that of
    /// the previous restart, or the kubelet would see no change.
    pub(crate) fn restart(component: Component, occasion: &str) -> ManifestEdit {
        // The letter keeps YAML from reading the value as a number.
        let label_value = format!("r{}", &sha256_hex(occasion.as_bytes())[..12]);
        ManifestEdit {
            component,
            source: component.manifest(),
            label_value,
            etcd_servers: None,
            emulation: EmulationEdit::Keep,
        }
    }

    /// Starts from the file at `backup`, and not from the current manifest.
    pub(crate) fn restoring(self, backup: String) -> ManifestEdit {
        ManifestEdit { source: backup, ..self }
    }

    /// Also sets the API server's `--etcd-servers`.
    pub(crate) fn with_etcd_servers(self, servers: String) -> ManifestEdit {
        ManifestEdit { etcd_servers: Some(servers), ..self }
    }

    /// Also gives the component this emulation, or none.
    pub(crate) fn with_emulation(self, emulation: Option<Emulation>) -> ManifestEdit {
        ManifestEdit {
            emulation: emulation.map_or(EmulationEdit::Remove, EmulationEdit::Set),
            ..self
        }
    }

    /// Returns the step that makes the edit on a host.
    pub(crate) fn step(self, host: &Host) -> Step {
        let name = self.component.name();
        let mut what = if self.source == self.target() {
            format!("restart {name} with a new label in {}", self.target())
        } else {
            format!("restart {name} with the manifest in {}", self.source)
        };
        if let Some(servers) = &self.etcd_servers {
            what += &format!(", and with {ETCD_SERVERS}{servers}");
        }
        match &self.emulation {
            EmulationEdit::Keep => {}
            EmulationEdit::Set(Emulation { release, emulated }) => {
                what += &format!(", as {release} that emulates {emulated}");
            }
            EmulationEdit::Remove => what += ", as the release that it has emulated",
        }
        let effect = NodeEffect::Restart(name.to_owned());
        Step::on(host, request::call(&self, what)).with_effect(effect)
    }

    /// Returns the path of the file that is read.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Returns the path of the file that is written.
    pub fn target(&self) -> String {
        self.component.manifest()
    }

    /// Returns the edited manifest, as kubeadm would format it.
    ///
    /// # Errors
    /// Says, as a clause, why the text is not a pod's manifest. It quotes nothing, because a flag
    /// may be a secret.
    pub fn apply(&self, manifest: &str) -> Result<String, &'static str> {
        let mut pod: Json =
            quorate_engine::yaml::read(manifest).map_err(|_| "it is not valid YAML")?;
        let metadata = pod.get_mut("metadata").and_then(Json::as_object_mut);
        let labels = metadata.ok_or("it has no metadata")?.entry("labels").or_insert(Json::Null);
        if !labels.is_null() && !labels.is_object() {
            return Err("its labels are not a map");
        }
        labels[LABEL] = self.label_value.as_str().into();
        if let Some(servers) = &self.etcd_servers {
            set_etcd_servers(&mut pod, servers);
        }
        match &self.emulation {
            EmulationEdit::Keep => {}
            EmulationEdit::Set(emulation) => emulation.add_to(&mut pod)?,
            EmulationEdit::Remove => {
                // Somebody has removed the flag since the plan, and the data may be newer.
                if Emulation::in_manifest(manifest).is_none() {
                    return Err("it no longer emulates a release");
                }
                emulation::remove_from(&mut pod);
            }
        }
        Ok(yaml::document(&pod))
    }

    /// Makes the edit. The new file has a hidden name until it is complete, so the kubelet never
    /// sees a part of it.
    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let query = Query::File { path: self.source.clone(), content: WantContent::Always };
        let reply = caller.batcher.clone().ask(vec![query]).await?.pop().transpose()?;
        let Some(Reply::File(FileReply { mode, owner, group, sha256, content })) = reply else {
            return Err(self.failure(caller, "it does not exist"));
        };
        let text = str::from_utf8(content.as_deref().unwrap_or_default());
        let text = text.map_err(|_| self.failure(caller, "it is not text"))?;
        let edited = self.apply(text).map_err(|why| self.failure(caller, why))?;
        // Another tool may write the manifest between the two round trips.
        let expect =
            if self.source == self.target() { Expect::Sha256(sha256) } else { Expect::Anything };
        let write = Op::WriteFile {
            path: self.target(),
            mode,
            owner: owner.name,
            group: group.name,
            content: Content::Plain(edited.as_bytes().into()),
            expect,
        };
        let results = caller.batcher.clone().act(vec![write], Tracker::default()).await;
        results.failed.map_or(Ok(Reply::Done), Err)
    }

    fn failure(&self, caller: &Caller, why: &str) -> WorldError {
        let detail = format!(
            "{} on {} cannot be edited, because {why}. {} was not restarted.",
            self.source,
            caller.host,
            self.component.name()
        );
        error::world("Invalid manifest", detail, "Repair that file, and run the command again.")
    }
}

fn set_etcd_servers(pod: &mut Json, servers: &str) {
    let containers = pod.pointer_mut("/spec/containers").and_then(Json::as_array_mut);
    for container in containers.into_iter().flatten() {
        for list in ["command", "args"] {
            let words = container.get_mut(list).and_then(Json::as_array_mut);
            for word in words.into_iter().flatten() {
                if let Some(edited) = word.as_str().and_then(|word| with_servers(word, servers)) {
                    *word = edited.into();
                }
            }
        }
    }
}

/// Returns `None` if the word lacks the flag. A word can be a whole command line for a shell.
fn with_servers(word: &str, servers: &str) -> Option<String> {
    let (before, value) = word.split_once(ETCD_SERVERS)?;
    let end = value.find([' ', '\n', '"', '\'']).unwrap_or(value.len());
    Some(format!("{before}{ETCD_SERVERS}{servers}{}", &value[end..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KUBEADM: &str = "\
apiVersion: v1
kind: Pod
metadata:
  creationTimestamp: null
  labels:
    component: kube-apiserver
  name: kube-apiserver
spec:
  containers:
  - command:
    - kube-apiserver
    - --etcd-servers=https://old:2379
    - --added-by-hand=true
";

    fn edit(occasion: &str) -> ManifestEdit {
        ManifestEdit::restart(Component::ApiServer, occasion)
    }

    fn parsed(text: &str) -> Json {
        quorate_engine::yaml::read(text).unwrap()
    }

    #[test]
    fn manifest_of_kubeadm_changes_only_in_the_label_and_the_flag() {
        let second = edit("second").with_etcd_servers("https://new:2379".to_owned());
        let edited = second.apply(&edit("first").apply(KUBEADM).unwrap()).unwrap();
        let label = format!("    {LABEL}: {}\n  name:", second.label_value);
        assert_eq!(edited, KUBEADM.replace("old", "new").replace("  name:", &label));
    }

    #[test]
    fn any_formatting_gets_the_label() {
        let labels = "  labels:\n    component: kube-apiserver\n";
        for manifest in [
            "metadata:\n    labels:\n        component: kube-apiserver\n".to_owned(),
            KUBEADM.replace(labels, "  labels: {component: kube-apiserver}\n"),
            KUBEADM.replace(labels, "  labels:\n"),
            KUBEADM.replace(labels, ""),
            KUBEADM.replace('\n', "\r\n"),
            parsed(KUBEADM).to_string(),
        ] {
            let edit = edit("renewal");
            let mut expected = parsed(&manifest);
            expected["metadata"]["labels"][LABEL] = edit.label_value.as_str().into();
            assert_eq!(parsed(&edit.apply(&manifest).unwrap()), expected, "{manifest}");
        }
    }

    #[test]
    fn values_keep_the_meaning_that_they_have_for_the_kubelet() {
        let manifest = "metadata: {}\nspec: { mode: 0644, name: '0644', cpu: 0.25, debug: yes }";
        let edited = edit("renewal").apply(manifest).unwrap();
        let (_, spec) = edited.split_once("spec:\n").unwrap();
        assert_eq!(spec, "  cpu: 0.25\n  debug: true\n  mode: 420\n  name: \"0644\"\n");
    }

    #[test]
    fn flag_is_set_within_a_shell_command() {
        let word = "exec kube-apiserver --etcd-servers=a,b --v=2";
        assert_eq!(with_servers(word, "c").unwrap(), word.replace("a,b", "c"));
    }

    #[test]
    fn file_that_is_no_manifest_is_refused() {
        for text in ["", "a: [", "- a", "metadata: a", "metadata: { labels: [a] }"] {
            assert!(edit("renewal").apply(text).is_err(), "{text:?}");
        }
    }
}
