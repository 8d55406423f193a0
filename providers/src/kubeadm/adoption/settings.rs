//! Finds the settings of a node that differ from the defaults of its kubeadm.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::value::Value;
use regex::Regex;
use serde_json::{Map, Value as Json, json};

use super::{AdoptedFile, input};
use crate::kube_formats::container::Container;
use crate::kube_formats::encryption;
use crate::kube_formats::fields::{self, Fields};
use crate::kube_formats::kubeadm_config::ENCRYPTION_VOLUME;
use crate::kube_formats::pod::flags_in;
use crate::kube_formats::release::CERTIFICATES_DIR;
use crate::kubeadm::api::response::elements;
use crate::kubeadm::observe::drift::is_zero_value;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::{Declared, DeclaredAttrs};
use crate::kubeadm::spec::encryption_config::layout::KeyLayout;

/// The fields of the `ClusterConfiguration` that Quorate sets.
const MANAGED: [&str; 6] =
    ["apiVersion", "certificatesDir", "controlPlaneEndpoint", "etcd", "kind", "kubernetesVersion"];
/// The fields of a component that its manifest shows, or that only `kubeadm init` reads.
const OF_MANIFEST: [&str; 4] = ["extraArgs", "extraEnvs", "extraVolumes", "timeoutForControlPlane"];
/// The kubelet's fields that Quorate or kubeadm sets for each node.
const OF_HOST: [&str; 4] = ["apiVersion", "cgroupDriver", "containerRuntimeEndpoint", "kind"];
/// The flags with the paths of the API server's etcd credentials, which the module decides.
const ETCD_FILES: [&str; 3] = ["etcd-cafile", "etcd-certfile", "etcd-keyfile"];

/// An environment variable, as `NAME=VALUE`, that may be a secret.
static SECRET: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"(?i)^[^=]*(secret|passw|token|key|credential)|://[^/]*@").ok());

/// The settings that are known so far.
#[derive(Default)]
pub(crate) struct Draft {
    pub endpoint: String,
    pub has_endpoint: bool,
    cluster: Map<String, Json>,
    kubelet: Map<String, Json>,
    pub files: BTreeMap<String, AdoptedFile>,
    encryption_keys: Vec<String>,
    pub skip_phases: Vec<String>,
}

impl Draft {
    /// Returns kubeadm's defaults. Without a `controlPlaneEndpoint`, every kubeconfig has the
    /// address of the only node, so that is the endpoint.
    pub fn of_address(address: &str, port: Option<&str>) -> Draft {
        let host = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
        Draft { endpoint: format!("{host}:{}", port.unwrap_or("6443")), ..Draft::default() }
    }

    /// Adds the fields of the `ClusterConfiguration` that no manifest shows.
    pub fn add_cluster(
        &mut self,
        found: &Map<String, Json>,
        defaults: &Fields,
    ) -> Result<(), String> {
        if let Some(directory) = found.get("certificatesDir").filter(|dir| *dir != CERTIFICATES_DIR)
        {
            return Err(format!("`certificatesDir` is {directory}, and not {CERTIFICATES_DIR}"));
        }
        let endpoint = found.get("controlPlaneEndpoint").and_then(Json::as_str);
        if let Some(endpoint) = endpoint.filter(|endpoint| !endpoint.is_empty()) {
            endpoint.clone_into(&mut self.endpoint);
            self.has_endpoint = true;
        }
        let mut cluster = found.clone();
        cluster.retain(|name, _| !MANAGED.contains(&name.as_str()));
        for component in Component::ALL {
            if let Some(Json::Object(section)) = cluster.get_mut(component.section()) {
                section.retain(|name, _| !OF_MANIFEST.contains(&name.as_str()));
            }
        }
        self.cluster = without_defaults(&cluster, "", defaults);
        Ok(())
    }

    /// Adds what a component's `manifest` has beyond the `generated` one. A flag in the ConfigMap
    /// stays declared even if it has the default value, which the next release may change.
    pub fn add_component(
        &mut self,
        component: Component,
        manifest: &Json,
        generated: &Container,
        config_map: &Map<String, Json>,
    ) -> Result<(), String> {
        let spec = &manifest["spec"];
        let container = Container::of(spec, &spec["containers"][0]);
        let pinned = flags_in(component.extra_flags(config_map).iter().map(String::as_str));
        let lists = [
            ("extraArgs", extra_args(&container, generated, &pinned)?),
            ("extraVolumes", extra_volumes(spec, &container, generated)),
            ("extraEnvs", extra_envs(component, spec)?),
        ];
        for (name, list) in lists {
            if list != json!([]) && list != json!({}) {
                self.section(component)[name] = list;
            }
        }
        Ok(())
    }

    /// Adds names that were put into the API server's certificate by hand.
    pub fn add_alt_names(&mut self, names: Vec<String>) {
        if names.is_empty() {
            return;
        }
        let sans = &mut self.section(Component::ApiServer)["certSANs"];
        *sans = elements(sans).cloned().chain(names.into_iter().map(Json::from)).collect();
    }

    pub fn add_kubelet(
        &mut self,
        found: &Map<String, Json>,
        defaults: &Fields,
    ) -> Result<(), String> {
        self.kubelet = kubelet_settings(found, defaults)?;
        Ok(())
    }

    /// Declares the keys by name, if that gives the API servers an equivalent file. Otherwise the
    /// file stays the operator's, and is captured.
    pub fn add_encryption(&mut self, keys: &KeyLayout) -> Result<(), String> {
        if keys.has_kms() {
            return Err("its API server uses a KMS plugin, which a rebuild would lack".to_owned());
        }
        self.encryption_keys = keys.as_names().unwrap_or_default();
        Ok(())
    }

    fn section(&mut self, component: Component) -> &mut Json {
        self.cluster.entry(component.section()).or_insert(json!({}))
    }

    /// Returns the settings that the module gives to a worker.
    pub fn of_workers(&self) -> Draft {
        let mut cluster = self.cluster.clone();
        cluster.retain(|name, _| name == "networking");
        let endpoint = self.endpoint.clone();
        Draft { endpoint, cluster, kubelet: self.kubelet.clone(), ..Draft::default() }
    }

    /// Fails with the reason why the module would refuse these settings.
    pub fn declared(&self) -> Result<Declared, String> {
        let files = self.files.iter().map(|(path, file)| (path, file.text()));
        let config = Value::object([
            DeclaredAttrs::control_plane_endpoint(self.endpoint.clone()),
            DeclaredAttrs::cluster_configuration(json!(self.cluster).to_string()),
            DeclaredAttrs::kubelet_configuration(json!(self.kubelet).to_string()),
            ("control_plane_files", input(files.collect::<BTreeMap<_, _>>())),
            DeclaredAttrs::encryption_keys(self.encryption_keys.clone()),
            DeclaredAttrs::skip_phases(self.skip_phases.clone()),
        ]);
        let declared = Declared::check(&config).and_then(|()| Declared::of(&config));
        declared.map_err(|refusal| refusal.diagnostic.detail.trim_end_matches('.').to_owned())
    }

    /// Returns the inputs that are not empty, except for the endpoint and the files.
    pub fn inputs(&self) -> Vec<(&'static str, Value)> {
        let mut inputs = vec![
            ("encryption_keys", json!(self.encryption_keys)),
            ("skip_phases", json!(self.skip_phases)),
            ("cluster_configuration", json!(self.cluster)),
            ("kubelet_configuration", json!(self.kubelet)),
        ];
        inputs.retain(|(_, value)| *value != json!([]) && *value != json!({}));
        inputs.into_iter().map(|(name, value)| (name, input(value))).collect()
    }
}

/// Returns the fields to declare for a kubelet whose kubeadm generates these `defaults`.
pub(super) fn kubelet_settings(
    found: &Map<String, Json>,
    defaults: &Fields,
) -> Result<Map<String, Json>, String> {
    if found.contains_key("staticPodURLHeader") {
        return Err("the kubelet's `staticPodURLHeader` may be a secret".to_owned());
    }
    let mut kubelet = found.clone();
    kubelet.retain(|name, _| !OF_HOST.contains(&name.as_str()));
    Ok(without_defaults(&kubelet, "", defaults))
}

/// Returns the fields of a `document` that differ from the `defaults`. `prefix` is its path.
fn without_defaults(
    document: &Map<String, Json>,
    prefix: &str,
    defaults: &Fields,
) -> Map<String, Json> {
    let mut kept = Map::new();
    for (name, value) in document {
        let path = format!("{prefix}{name}");
        if let Json::Object(inner) = value {
            let inner = without_defaults(inner, &format!("{path}."), defaults);
            if !inner.is_empty() {
                kept.insert(name.clone(), inner.into());
            }
            continue;
        }
        // A list is one setting.
        let own = fields::of(&Map::from_iter([(path.clone(), value.clone())]));
        let mut default = defaults.clone();
        default.retain(|field, _| fields::is_in(field, &path));
        // The kubeadm of an earlier release has written its unset fields as zero.
        let is_unset = default.is_empty() && value.as_str().is_some_and(is_zero_value);
        if own != default && !is_unset {
            kept.insert(name.clone(), value.clone());
        }
    }
    kept
}

/// Returns the values of each flag, in their order.
fn repeated_flags(container: &Container) -> BTreeMap<String, Vec<String>> {
    let mut flags: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for flag in container.command.iter().filter_map(|word| word.strip_prefix("--")) {
        let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
        flags.entry(name.to_owned()).or_default().push(value.to_owned());
    }
    flags
}

/// Returns a map of flags, or a list if one is repeated.
fn extra_args(
    found: &Container,
    generated: &Container,
    pinned: &BTreeMap<String, String>,
) -> Result<Json, String> {
    let mut defaults = repeated_flags(generated);
    // A dry run has the node's encryption configuration, although it is not declared.
    defaults.remove(encryption::FLAG);
    let mut flags = repeated_flags(found);
    flags.remove("etcd-servers");
    flags.retain(|name, values| {
        let is_pinned = pinned.contains_key(name) && !ETCD_FILES.contains(&name.as_str());
        is_pinned || defaults.get(name) != Some(values)
    });
    // It is the node's own.
    flags.remove("advertise-address");
    if let Some(name) = ETCD_FILES.into_iter().find(|name| flags.contains_key(*name)) {
        let default = defaults.get(name).map(|values| values.concat()).unwrap_or_default();
        return Err(format!("--{name} is not {default}, which the module uses"));
    }
    if flags.values().all(|values| values.len() == 1) {
        return Ok(flags.into_iter().map(|(name, values)| (name, values.concat())).collect());
    }
    let entries = flags.iter().flat_map(|(name, values)| {
        values.iter().map(move |value| json!({ "name": name, "value": value }))
    });
    Ok(entries.collect())
}

/// Returns the volumes that are new or replace one of kubeadm's, spelled as in the manifest.
fn extra_volumes(spec: &Json, found: &Container, generated: &Container) -> Json {
    let mut volumes = Vec::new();
    for mount in elements(&spec["containers"][0]["volumeMounts"]) {
        let name = &mount["name"];
        let own = found.mounts.iter().find(|own| *name == own.name);
        if *name != ENCRYPTION_VOLUME && own.is_some_and(|own| generated.mounts.contains(own)) {
            continue;
        }
        let volume = elements(&spec["volumes"]).find(|volume| volume["name"] == *name);
        // kubeadm has no other kind of volume, so the comparison of the manifests reports it.
        let Some(source) = volume.and_then(|volume| volume.get("hostPath")) else { continue };
        let mut extra =
            json!({ "name": name, "hostPath": source["path"], "mountPath": mount["mountPath"] });
        if mount["readOnly"] == true {
            extra["readOnly"] = true.into();
        }
        if source["type"].as_str().is_some_and(|kind| !kind.is_empty()) {
            extra["pathType"] = source["type"].clone();
        }
        volumes.push(extra);
    }
    volumes.into()
}

/// Quorate runs kubeadm without the proxy variables of the host, so those are declared too.
///
/// Fails for a secret, because `cluster_configuration` is neither sealed nor hidden in a plan.
fn extra_envs(component: Component, spec: &Json) -> Result<Json, String> {
    let mut variables = Vec::new();
    for variable in elements(&spec["containers"][0]["env"]) {
        let name = variable["name"].as_str().unwrap_or_default();
        let value = variable["value"].as_str().unwrap_or_default();
        if SECRET.as_ref().is_none_or(|secret| secret.is_match(&format!("{name}={value}"))) {
            return Err(format!(
                "the variable {} of {} may be a secret, which must not be in a repository",
                name.escape_debug(),
                component.name()
            ));
        }
        variables.push(variable.clone());
    }
    Ok(variables.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn yaml(text: &str) -> Json {
        quorate_engine::yaml::read(text).unwrap()
    }

    fn map(text: &str) -> Map<String, Json> {
        quorate_engine::yaml::read(text).unwrap()
    }

    /// Returns the section of an API server with this container, beside a generated one.
    fn api_server(container: &str, volumes: &str) -> Result<Json, String> {
        let pod = |container: &str, volumes: &str| {
            format!("spec: {{containers: [{{{container}}}], volumes: [{volumes}]}}")
        };
        let generated = pod(
            "command: [a, --port=1, --mode=x, --etcd-cafile=/ca, --etcd-servers=a], \
             env: [{name: NO_PROXY, value: a}]",
            "",
        );
        let defaults = &Container::first(&generated).unwrap();
        let config_map = map("apiServer: {extraArgs: {mode: x, gone: y}}");
        let mut draft = Draft::default();
        let manifest = yaml(&pod(container, volumes));
        draft.add_component(Component::ApiServer, &manifest, defaults, &config_map)?;
        Ok(draft.cluster.remove("apiServer").unwrap_or_default())
    }

    #[test]
    fn manifest_decides_which_flags_are_declared() {
        for (flags, expected) in [
            ("--port=1, --etcd-servers=b, --etcd-cafile=/ca", "null"),
            ("--port=2, --mode=x, --bare", "extraArgs: {port: '2', mode: x, bare: 'true'}"),
            ("--i=b, --i=a", "extraArgs: [{name: i, value: b}, {name: i, value: a}]"),
        ] {
            assert_eq!(api_server(&format!("command: [a, {flags}]"), ""), Ok(yaml(expected)));
        }
        let moved = api_server("command: [a, --etcd-cafile=/other]", "");
        assert_eq!(moved.unwrap_err(), "--etcd-cafile is not /ca, which the module uses");
    }

    #[test]
    fn volume_keeps_its_spelling() {
        let found = api_server(
            "volumeMounts: [{name: log, mountPath: /log/, readOnly: false}]",
            "{name: log, hostPath: {path: /var/log/, type: DirectoryOrCreate}}",
        );
        let volume =
            "{name: log, hostPath: /var/log/, mountPath: /log/, pathType: DirectoryOrCreate}";
        assert_eq!(found, Ok(yaml(&format!("extraVolumes: [{volume}]"))));
    }

    #[test]
    fn variable_that_may_be_a_secret_is_not_adopted() {
        let with = |variable: &str| api_server(&format!("env: [{variable}]"), "");
        let proxy = "{name: NO_PROXY, value: a}";
        assert_eq!(with(proxy), Ok(yaml(&format!("extraEnvs: [{proxy}]"))));
        assert_eq!(with("{name: GOGC, value: a}"), Ok(yaml("extraEnvs: [{name: GOGC, value: a}]")));
        for variable in
            ["{name: AWS_SECRET, value: hush}", "{name: A, value: 'http://u:hush@proxy'}"]
        {
            let why = with(variable).unwrap_err();
            assert!(why.contains("may be a secret") && !why.contains("hush"), "{why}");
        }
    }

    #[test]
    fn only_what_differs_from_the_defaults_is_kept() {
        let defaults = fields::of(&map("{a: {b: 1, c: 2}, list: [x], time: 0s, limit: 5s}"));
        for (found, expected) in [
            ("{a: {b: 1, c: 2}, list: [x], time: 0s, dns: {}, removed: 0s}", "{}"),
            ("{a: {b: 1, c: 3}, list: [x, y]}", "{a: {c: 3}, list: [x, y]}"),
            (
                "{limit: 0s, readOnlyPort: 0, failSwapOn: false}",
                "{limit: 0s, readOnlyPort: 0, failSwapOn: false}",
            ),
        ] {
            assert_eq!(without_defaults(&map(found), "", &defaults), map(expected), "{found}");
        }
    }
}
