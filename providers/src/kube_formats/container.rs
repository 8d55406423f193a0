//! A container of a static pod, and the one way to resolve a path in it to a path on the host.

use std::collections::BTreeMap;

use quorate_transport::path::below;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::kube_formats::pod::flags_in;

/// The command line and the volumes of a container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Container {
    /// The executable and its arguments.
    pub command: Vec<String>,
    /// The volumes that it mounts.
    pub mounts: Vec<VolumeMount>,
}

/// A volume in a container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct VolumeMount {
    /// The name of the volume.
    pub name: String,
    /// The path in the container.
    pub mount_path: String,
    /// The path on the host, with any `subPath`. `None` unless it is a `hostPath` volume.
    pub host_path: Option<String>,
    /// What the kubelet requires of `host_path`, such as `File` or `DirectoryOrCreate`.
    pub path_type: Option<String>,
    /// True if the container cannot write to it.
    pub is_read_only: bool,
}

impl Container {
    /// Returns the first container of a manifest, which is the only one that kubeadm generates.
    pub fn first(manifest: &str) -> Option<Container> {
        Container::all(manifest).into_iter().next()
    }

    /// Returns the containers of a manifest. Text that is no pod has none.
    pub fn all(manifest: &str) -> Vec<Container> {
        let pod: Json = quorate_engine::yaml::read(manifest).unwrap_or_default();
        let spec = &pod["spec"];
        items(&spec["containers"]).map(|container| Container::of(spec, container)).collect()
    }

    /// Reads one of the containers in the `spec` of a pod.
    pub(crate) fn of(spec: &Json, container: &Json) -> Container {
        let words = items(&container["command"]).chain(items(&container["args"]));
        let mounts = items(&container["volumeMounts"]);
        Container {
            command: words.filter_map(Json::as_str).map(str::to_owned).collect(),
            mounts: mounts.filter_map(|mount| VolumeMount::of(spec, mount)).collect(),
        }
    }

    /// Returns the flags by name. The last of a repeated flag wins.
    pub fn flags(&self) -> BTreeMap<String, String> {
        flags_in(self.command.iter().map(String::as_str))
    }

    /// Returns the value of a flag.
    pub fn flag(&self, name: &str) -> Option<String> {
        self.flags().remove(name)
    }

    /// Returns the innermost volume that contains a path in the container.
    pub fn mount_of(&self, path: &str) -> Option<&VolumeMount> {
        let path = normalized(path);
        let containing =
            self.mounts.iter().filter(|mount| below(&path, &mount.mount_path).is_some());
        containing.max_by_key(|mount| mount.mount_path.len())
    }

    /// Returns the host path of a path in the container, or `None` if the host does not have it.
    pub fn on_host(&self, path: &str) -> Option<String> {
        let mount = self.mount_of(path)?;
        let path = normalized(path);
        let rest = below(&path, &mount.mount_path)?;
        Some(normalized(&format!("{}{rest}", mount.host_path.as_ref()?)))
    }

    /// Returns true if a volume shows a host path to the container, and no other volume hides it.
    pub fn sees(&self, host_path: &str) -> bool {
        let through = |mount: &VolumeMount| {
            let rest = below(host_path, mount.host_path.as_ref()?)?;
            self.on_host(&format!("{}{rest}", mount.mount_path))
        };
        self.mounts.iter().filter_map(through).any(|resolved| resolved == host_path)
    }
}

impl VolumeMount {
    /// Returns a writable `hostPath` volume without a type.
    pub fn new(name: &str, host_path: &str, mount_path: &str) -> VolumeMount {
        VolumeMount {
            name: name.to_owned(),
            mount_path: normalized(mount_path),
            host_path: Some(normalized(host_path)),
            ..VolumeMount::default()
        }
    }

    fn of(spec: &Json, mount: &Json) -> Option<VolumeMount> {
        let volume = items(&spec["volumes"]).find(|volume| volume["name"] == mount["name"]);
        let source = &volume.unwrap_or(&Json::Null)["hostPath"];
        let sub_path = mount["subPath"].as_str().unwrap_or_default();
        // The type describes the whole volume.
        let path_type = if sub_path.is_empty() { source["type"].as_str() } else { None };
        Some(VolumeMount {
            name: mount["name"].as_str()?.to_owned(),
            mount_path: normalized(mount["mountPath"].as_str()?),
            host_path: source["path"].as_str().map(|dir| normalized(&format!("{dir}/{sub_path}"))),
            path_type: path_type.map(str::to_owned),
            is_read_only: mount["readOnly"] == true,
        })
    }
}

/// Removes empty, `.` and `..` components. A relative path starts at the root, which is the working
/// directory in the images of etcd and Kubernetes.
fn normalized(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => parts.truncate(parts.len().saturating_sub(1)),
            _ => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = "spec:
  containers:
  - volumeMounts:
    - {name: certs, mountPath: /k/pki}
    - {name: extra, mountPath: /k/}
    - {name: extra, mountPath: /one.yaml, subPath: a/b.yaml}
    - {name: scratch, mountPath: /k/tmp}
  volumes:
  - {name: certs, hostPath: {path: /pki}}
  - {name: extra, hostPath: {path: /srv/}}
  - {name: scratch, emptyDir: {}}";

    #[test]
    fn path_is_resolved_through_the_innermost_volume() {
        let container = Container::first(MANIFEST).unwrap();
        for (path, expected) in [
            ("/k/a", Some("/srv/a")),
            ("/k/pki/a", Some("/pki/a")),
            ("/k//./pki/a", Some("/pki/a")),
            ("/k/pki/../a", Some("/srv/a")),
            ("/k/pki2/a", Some("/srv/pki2/a")),
            ("/one.yaml", Some("/srv/a/b.yaml")),
            ("/k/tmp/a", None),
            ("/srv/a", None),
        ] {
            assert_eq!(container.on_host(path).as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn container_does_not_see_a_file_that_another_volume_hides() {
        let container = Container::first(MANIFEST).unwrap();
        assert!(container.sees("/srv/a") && container.sees("/pki/a"));
        assert!(!container.sees("/srv/pki/a") && !container.sees("/k/a"));
    }
}
