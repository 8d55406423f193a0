//! Parses static pod manifests and compares them as the kubelet does.
//!
//! The kubelet hashes the *parsed* pod (pkg/kubelet/config/common.go, verified with 1.20.2).
//! Changing comments, key order, quoting or file modes does not restart etcd. Reordering a list,
//! including the arguments, does.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde_json::{Map, Value};

use crate::kube_formats::container::Container;
use crate::kube_formats::yaml::without_nulls;

/// The annotation that records the CAs a pod was restarted for. Changing it restarts the pod.
pub(crate) const TRUSTED_CAS_ANNOTATION: &str = "quorate/trusted-cas";

/// A parsed manifest, which compares equal regardless of formatting.
#[derive(Debug, Clone, PartialEq)]
pub struct ParsedPod(Arc<Map<String, Value>>);

thread_local! {
    /// Recently parsed manifests. A plan reads each member's flags many times, and parsing them
    /// again took a fifth of the simulator's CPU time.
    static PARSED: RefCell<HashMap<String, ParsedPod>> = RefCell::default();
}

/// The number of manifests at which [`PARSED`] is cleared.
const MAX_PARSED: usize = 256;

/// An error parsing a pod manifest.
#[derive(Debug, thiserror::Error)]
pub enum PodError {
    /// The text is not a single YAML document.
    #[error("the manifest is not valid YAML: {0}")]
    Yaml(#[source] quorate_engine::yaml::YamlError),
    /// The document is not a pod, so the kubelet would reject it.
    #[error("the manifest is not a v1 Pod")]
    NotAPod,
}

/// Returns a flag's value from the text of any pod manifest.
pub fn flag_in<'m>(manifest: &'m str, name: &str) -> Option<&'m str> {
    let (_, rest) = manifest.split_once(&format!("--{name}="))?;
    rest.split(['"', '\'']).next()?.split_whitespace().next()
}

/// Returns true for the values that turn a flag off. (Go's `strconv.ParseBool`)
pub(crate) fn is_false(value: &str) -> bool {
    matches!(value, "0" | "f" | "F" | "false" | "False" | "FALSE")
}

/// Parses command-line arguments into flags by name. The last of a repeated flag wins.
pub fn flags_in<'w>(words: impl IntoIterator<Item = &'w str>) -> BTreeMap<String, String> {
    let mut words = words.into_iter().peekable();
    let mut flags = BTreeMap::new();
    while let Some(word) = words.next() {
        // Go's flag package accepts one or two dashes.
        let Some(flag) = word.strip_prefix("--").or_else(|| word.strip_prefix('-')) else {
            continue;
        };
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, value),
            // A flag without a value is true.
            None => (flag, words.next_if(|next| !next.starts_with('-')).unwrap_or("true")),
        };
        flags.insert(name.to_owned(), value.to_owned());
    }
    flags
}

/// Returns true if an API server uses the member on its own host (kubeadm's stacked topology).
/// (kubeadm, cmd/kubeadm/app/phases/controlplane/manifests.go: `etcdLocalhostAddress`)
pub fn is_stacked(manifest: &str) -> bool {
    let servers = flag_in(manifest, "etcd-servers");
    servers.is_some_and(|urls| LOOPBACK_CLIENT_URLS.contains(&urls))
}

/// The client URLs of a stacked member, for IPv4 and IPv6.
pub const LOOPBACK_CLIENT_URLS: [&str; 2] = ["https://127.0.0.1:2379", "https://[::1]:2379"];

/// Returns the one of the [`LOOPBACK_CLIENT_URLS`] that kubeadm uses on a node with this address.
pub(crate) fn loopback_client_url(address: &str) -> &'static str {
    let [ipv4, ipv6] = LOOPBACK_CLIENT_URLS;
    if address.contains(':') { ipv6 } else { ipv4 }
}

/// Returns true if the kubelet treats both manifests as the same pod.
pub(crate) fn same_pod(a: &str, b: &str) -> Result<bool, PodError> {
    Ok(ParsedPod::parse(a)? == ParsedPod::parse(b)?)
}

impl ParsedPod {
    /// Parses a manifest.
    pub fn parse(text: &str) -> Result<Self, PodError> {
        PARSED.with_borrow_mut(|parsed| {
            if let Some(pod) = parsed.get(text) {
                return Ok(pod.clone());
            }
            if parsed.len() >= MAX_PARSED {
                parsed.clear();
            }
            let pod = Self::from_yaml(text)?;
            parsed.insert(text.to_owned(), pod.clone());
            Ok(pod)
        })
    }

    fn from_yaml(text: &str) -> Result<Self, PodError> {
        let document = quorate_engine::yaml::read(text).map_err(PodError::Yaml)?;
        let Value::Object(mut pod) = without_nulls(document) else {
            return Err(PodError::NotAPod);
        };
        if pod.get("kind") != Some(&"Pod".into()) || pod.get("apiVersion") != Some(&"v1".into()) {
            return Err(PodError::NotAPod);
        }
        // The kubelet ignores the status in the file.
        pod.remove("status");
        Ok(Self(Arc::new(pod)))
    }

    /// The image of the etcd container.
    pub fn image(&self) -> Option<&str> {
        self.etcd()?.get("image")?.as_str()
    }

    /// The command line of the etcd container.
    pub fn command(&self) -> Vec<&str> {
        let part = |name: &str| self.etcd()?.get(name)?.as_array();
        let words = ["command", "args"].into_iter().filter_map(part).flatten();
        words.filter_map(Value::as_str).collect()
    }

    /// Returns etcd's flags by name, with container paths.
    pub fn flags(&self) -> BTreeMap<String, String> {
        flags_in(self.command())
    }

    /// Like [`Self::flags`], but maps container paths to host paths.
    pub fn flags_on_host(&self) -> BTreeMap<String, String> {
        let mut flags = self.flags();
        for value in flags.values_mut().filter(|value| value.starts_with('/')) {
            if let Some(path) = self.on_host(value) {
                *value = path;
            }
        }
        flags
    }

    /// Maps a path in the etcd container to its host path. Returns `None` if the path is not on a
    /// `hostPath` volume.
    pub fn on_host(&self, path: &str) -> Option<String> {
        Container::of(self.0.get("spec")?, self.etcd()?).on_host(path)
    }

    /// Lists volume mounts other than kubeadm's, and environment variables other than `ETCD_*`.
    pub fn extras(&self) -> Vec<String> {
        let entries = |list: &str| self.etcd()?.get(list)?.as_array();
        let text = |entry: &'_ Value, name: &str| entry.get(name)?.as_str().map(str::to_owned);
        let standard = ["etcd-data", "etcd-certs"];
        let volume = |mount: &Value| {
            let name = text(mount, "name").filter(|name| !standard.contains(&&**name))?;
            Some(format!("the volume {name} at {}", text(mount, "mountPath")?))
        };
        let variable = |entry: &Value| {
            let name = text(entry, "name").filter(|name| !name.starts_with("ETCD_"))?;
            Some(format!("the variable {name}"))
        };
        let volumes = entries("volumeMounts").into_iter().flatten().filter_map(volume);
        volumes.chain(entries("env").into_iter().flatten().filter_map(variable)).collect()
    }

    fn etcd(&self) -> Option<&Value> {
        let containers = self.0.get("spec")?.get("containers")?.as_array()?;
        containers.iter().find(|container| container.get("name") == Some(&"etcd".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = include_str!("../etcd/spec/testdata/v1.29.4/guide-infra0.etcd.yaml");

    #[test]
    fn formatting_does_not_change_the_pod() {
        let json = serde_json::to_string(&*ParsedPod::parse(GOLDEN).unwrap().0).unwrap();
        let quoted =
            GOLDEN.replace("imagePullPolicy: IfNotPresent", "'imagePullPolicy': \"IfNotPresent\"");
        for other in [
            format!("# by hand\n---\n{GOLDEN}"),
            GOLDEN.replace("  creationTimestamp: null\n", ""),
            GOLDEN.replace("status: {}\n", ""),
            GOLDEN.replace("kind: Pod\n", "").replace("status: {}\n", "kind: Pod\n"),
            quoted,
            json,
        ] {
            assert!(same_pod(GOLDEN, &other).unwrap(), "{other}");
        }
    }

    #[test]
    fn semantic_changes_make_a_different_pod() {
        let arguments = [
            "    - --snapshot-count=10000\n",
            "    - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt\n",
        ];
        let swapped = arguments.iter().rev().copied().collect::<String>();
        for (from, to) in [
            ("etcd:3.5.12-0", "etcd:3.5.1-0"),
            ("  hostNetwork: true\n", ""),
            (&arguments.concat(), &swapped),
        ] {
            assert!(GOLDEN.contains(from));
            assert!(!same_pod(GOLDEN, &GOLDEN.replacen(from, to, 1)).unwrap(), "{from}");
        }
    }

    #[test]
    fn reads_the_command_line() {
        let pod = ParsedPod::parse(GOLDEN).unwrap();
        assert_eq!(pod.image(), Some("registry.k8s.io/etcd:3.5.12-0"));
        assert_eq!(pod.command()[0], "etcd");
        let flags = pod.flags();
        assert_eq!(flags["name"], "infra0");
        assert_eq!(
            flags["initial-cluster"],
            "infra0=https://10.0.0.6:2380,infra1=https://10.0.0.7:2380,infra2=https://10.0.0.8:2380"
        );
    }

    /// Some guides restore a snapshot to another directory and change only the volume.
    #[test]
    fn flags_on_host_follow_volume_mounts() {
        let restored = GOLDEN.replace("path: /var/lib/etcd\n", "path: /var/lib/from-backup/\n");
        let pod = ParsedPod::parse(&restored).unwrap();
        assert_eq!(pod.flags()["data-dir"], "/var/lib/etcd");
        assert_eq!(pod.flags_on_host()["data-dir"], "/var/lib/from-backup");
        for (path, expected) in [
            ("/var/lib/etcd/wal", Some("/var/lib/from-backup/wal")),
            ("/etc/kubernetes/pki/etcd/ca.crt", Some("/etc/kubernetes/pki/etcd/ca.crt")),
            ("/var/lib/etcd2", None),
        ] {
            assert_eq!(pod.on_host(path).as_deref(), expected, "{path}");
        }
        let part =
            restored.replace("name: etcd-data\n    -", "name: etcd-data\n      subPath: a\n    -");
        let pod = ParsedPod::parse(&part).unwrap();
        assert_eq!(pod.flags_on_host()["data-dir"], "/var/lib/from-backup/a");
    }

    #[test]
    fn parses_all_flag_syntaxes() {
        let flags = flags_in(["etcd", "--name", "a", "-data-dir=/x", "--pre-vote", "--name=b"]);
        let expected = [("data-dir", "/x"), ("name", "b"), ("pre-vote", "true")];
        assert!(flags.iter().map(|(name, value)| (&**name, &**value)).eq(expected));
    }

    #[test]
    fn rejects_invalid_manifests() {
        for text in ["", "a", "- a", "kind: ConfigMap\napiVersion: v1", "kind: Pod"] {
            assert!(matches!(ParsedPod::parse(text), Err(PodError::NotAPod)), "{text:?}");
        }
        for text in ["a: [", "kind: Pod\n\tx: y"] {
            assert!(matches!(ParsedPod::parse(text), Err(PodError::Yaml(_))), "{text:?}");
        }
        // A truncated manifest, as left by an interrupted copy.
        assert!(
            ParsedPod::parse(&GOLDEN[..1000])
                .is_ok_and(|pod| !pod.flags().contains_key("trusted-ca-file"))
        );
    }
}
