//! A control plane component that runs one release, and behaves like the previous one.
//! (kubernetes.io: "Compatibility Version For Kubernetes Control Plane Components")
//!
//! Emulation is an edit of the manifest that kubeadm has generated for the previous release: a new
//! image tag, a flag and an annotation. kubeadm and its ConfigMap never learn of the new release,
//! so every other procedure treats the cluster as one of the previous release. A manifest that
//! kubeadm generates anew then has the old image, and never the new one without the flag.

use std::borrow::Cow;

use quorate_engine::value::Value;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::attrs;
use crate::attrs::typed::attributes;
use crate::kube_formats::version::minor_of;
use crate::kube_formats::yaml;

/// The name of the components' flag.
pub(crate) const FLAG: &str = "emulated-version";
/// The flag has only the minor version, and a rollback needs the exact release.
const ANNOTATION: &str = "quorate/emulated-version";

attributes! {
    /// The soak period of an upgrade.
    pub(crate) struct EmulationAttrs {
        /// A release of the next minor version, whose binaries must be staged. The control plane
        /// components run it, and emulate `kubernetes_version`.
        optional emulating_version: Option<String> = None,
    }
}

/// The two releases of a component, such as `1.34.3` and `1.33.4`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Emulation {
    /// The release of its image.
    pub release: String,
    /// The release that it behaves like.
    pub emulated: String,
}

impl Emulation {
    /// Returns what a `kubeadm_cluster` or a `kubeadm_node` declares.
    pub fn declared(object: &Value) -> Option<Emulation> {
        let plain = |version: &str| version.trim_start_matches('v').to_owned();
        Some(Emulation {
            release: plain(&EmulationAttrs::of(object).emulating_version()?),
            emulated: plain(attrs::text(object, "kubernetes_version")?),
        })
    }

    /// Returns `None` unless a manifest has all three parts of the edit. One whose flag was removed
    /// by hand runs its release without emulation.
    pub fn in_manifest(manifest: &str) -> Option<Emulation> {
        Emulation::in_pod(&parse_if_annotated(manifest)?)
    }

    fn in_pod(pod: &Json) -> Option<Emulation> {
        let container = &pod["spec"]["containers"][0];
        let emulation = Emulation {
            release: release_of_image(container["image"].as_str()?)?.to_owned(),
            emulated: pod["metadata"]["annotations"][ANNOTATION].as_str()?.to_owned(),
        };
        let flag = emulation.flag()?;
        container["command"].as_array()?.contains(&flag.into()).then_some(emulation)
    }

    fn flag(&self) -> Option<String> {
        Some(format!("--{FLAG}=1.{}", minor_of(&self.emulated)?))
    }

    /// Makes the edit in a pod of the emulated release, or in one that has an earlier edit.
    ///
    /// # Errors
    /// Says, as a clause, why the pod is neither.
    pub fn add_to(&self, pod: &mut Json) -> Result<(), &'static str> {
        remove_from(pod);
        let image = pod["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
        // Somebody has upgraded it since the plan.
        if release_of_image(image) != Some(&self.emulated) {
            return Err("its image is not that of the emulated release");
        }
        let flag = self.flag().ok_or("the emulated release is not valid")?;
        let annotations = &pod["metadata"]["annotations"];
        if !annotations.is_null() && !annotations.is_object() {
            return Err("its annotations are not a map");
        }
        command_of(pod).ok_or("it has no command")?.push(flag.into());
        set_release(pod, &self.release);
        pod["metadata"]["annotations"][ANNOTATION] = self.emulated.as_str().into();
        Ok(())
    }
}

/// Undoes the edit, if a pod has it.
pub(crate) fn remove_from(pod: &mut Json) {
    let Some(emulation) = Emulation::in_pod(pod) else { return };
    let flag = Json::from(emulation.flag());
    if let Some(command) = command_of(pod) {
        command.retain(|word| *word != flag);
    }
    set_release(pod, &emulation.emulated);
    if let Some(annotations) = pod["metadata"]["annotations"].as_object_mut() {
        annotations.remove(ANNOTATION);
    }
}

/// Returns a manifest without the edit, to compare it with what kubeadm generates.
pub(crate) fn without_emulation(manifest: &str) -> Cow<'_, str> {
    let Some(mut pod) = parse_if_annotated(manifest) else { return manifest.into() };
    remove_from(&mut pod);
    yaml::document(&pod).into()
}

/// Returns the release in the tag of an image, such as `1.34.3`.
pub(crate) fn release_of_image(image: &str) -> Option<&str> {
    let (_, tag) = image.rsplit_once(":v")?;
    Some(tag)
}

fn parse_if_annotated(manifest: &str) -> Option<Json> {
    if !manifest.contains(ANNOTATION) {
        return None;
    }
    quorate_engine::yaml::read(manifest).ok()
}

fn command_of(pod: &mut Json) -> Option<&mut Vec<Json>> {
    pod.pointer_mut("/spec/containers/0/command")?.as_array_mut()
}

fn set_release(pod: &mut Json, release: &str) {
    let Some(image) = pod.pointer_mut("/spec/containers/0/image") else { return };
    let Some((name, _)) = image.as_str().and_then(|image| image.rsplit_once(":v")) else { return };
    *image = format!("{name}:v{release}").into();
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kubeadm::spec::version::version_in;

    fn pod(image: &str) -> Json {
        let container = json!({ "image": image, "command": ["kube-apiserver", "--v=2"] });
        json!({ "metadata": { "annotations": { "a": "b" } }, "spec": { "containers": [container] } })
    }

    fn of(release: &str) -> Emulation {
        Emulation { release: release.to_owned(), emulated: "1.33.4".to_owned() }
    }

    #[test]
    fn edit_can_be_repeated_and_undone() {
        let original = pod("vault.example:5000/kube-apiserver:v1.33.4");
        let mut edited = original.clone();
        for release in ["1.34.1", "1.34.3"] {
            of(release).add_to(&mut edited).unwrap();
        }
        let container = &edited["spec"]["containers"][0];
        assert_eq!(container["image"], "vault.example:5000/kube-apiserver:v1.34.3");
        assert_eq!(
            container["command"],
            json!(["kube-apiserver", "--v=2", "--emulated-version=1.33"])
        );
        let manifest = yaml::document(&edited);
        assert_eq!(Emulation::in_manifest(&manifest), Some(of("1.34.3")));
        assert_eq!(without_emulation(&manifest), yaml::document(&original));
    }

    #[test]
    fn manifest_has_the_emulated_version_only_with_the_flag() {
        let mut edited = pod("registry.k8s.io/kube-apiserver:v1.33.4");
        of("1.34.3").add_to(&mut edited).unwrap();
        let manifest = yaml::document(&edited);
        for (flag, version) in [("version=1.33", "1.33.4"), ("version=1.34", "1.34.3")] {
            let manifest = manifest.replace("version=1.33", flag);
            assert_eq!(version_in(&manifest).as_deref(), Some(version));
        }
    }

    #[test]
    fn pod_of_another_release_is_not_edited() {
        for image in ["kube-apiserver:v1.34.3", "kube-apiserver:v1.33.4@sha256:0", "kube-apiserver"]
        {
            assert!(of("1.34.3").add_to(&mut pod(image)).is_err(), "{image}");
        }
    }
}
