//! Simulates kubeadm 1.34: its phases, its ConfigMaps, and the programs that it configures.
//!
//! kubeadm rejects the fields `certSAN` and `verbosty`. A component or a kubelet keeps exiting if
//! its configuration, or a file that it mounts, contains the word `broken`.

#![allow(clippy::unwrap_used, reason = "a test fixture fails by panicking")]

use std::ops::Range;

use quorate_engine::world::{Query, Reply};
use quorate_providers::kube_formats::taint::Taint;
use quorate_providers::kube_formats::yaml;
use quorate_providers::kubeadm::{FlagsEdit, ManifestEdit};
use quorate_providers::tls::Certificate;
use quorate_transport::fake::{FakeFile, World};
use serde_json::{Value as Json, json};

use super::{Inner, Simulation, keys, kubernetes, upgrade};

pub(super) const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
const KUBELET_FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";
pub(super) const CA: &str = "/etc/kubernetes/pki/ca.crt";
pub(super) const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";
pub(super) const SERVING_CERTIFICATE: &str = "/etc/kubernetes/pki/apiserver.crt";
pub(super) const CLIENT_CERTIFICATES: [&str; 3] = [
    "/etc/kubernetes/admin.conf",
    "/etc/kubernetes/controller-manager.conf",
    "/etc/kubernetes/scheduler.conf",
];
/// The name, the section of the `ClusterConfiguration` and the phase of each component.
pub(super) const COMPONENTS: [[&str; 3]; 3] = [
    ["kube-apiserver", "apiServer", "apiserver"],
    ["kube-controller-manager", "controllerManager", "controller-manager"],
    ["kube-scheduler", "scheduler", "scheduler"],
];
/// The time in a test that has not set the clocks: 2026-01-01.
const DEFAULT_TIME: i64 = 1_767_225_600;
const YEAR: i64 = 365 * 86_400;

/// The documents in the ConfigMaps `kubeadm-config` and `kubelet-config`.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfigMaps {
    /// The `ClusterConfiguration`.
    pub cluster: Json,
    /// The `KubeletConfiguration`.
    pub kubelet: Json,
}

/// A configuration file, with kubeadm's defaults.
pub(super) struct Config {
    /// The `InitConfiguration` or the `JoinConfiguration`.
    pub node: Json,
    pub settings: ConfigMaps,
}

impl Config {
    fn parse(text: &str) -> Config {
        let mut documents = text.split("---\n").map(|text| serde_saphyr::from_str(text).unwrap());
        let mut next = || documents.next().unwrap_or(json!({}));
        let node = next();
        let mut settings = ConfigMaps { cluster: next(), kubelet: next() };
        let default = |field: &mut Json, value: &str| {
            if field.is_null() {
                *field = value.into();
            }
        };
        default(&mut settings.cluster["imageRepository"], "registry.k8s.io");
        default(&mut settings.cluster["networking"]["serviceSubnet"], "10.96.0.0/12");
        default(&mut settings.cluster["networking"]["dnsDomain"], "cluster.local");
        default(&mut settings.kubelet["cgroupDriver"], "systemd");
        Config { node, settings }
    }

    /// Returns the validity of a certificate that kubeadm issues at the Unix time `now`.
    fn validity(&self, now: i64) -> Range<i64> {
        let period = self.settings.cluster["certificateValidityPeriod"].as_str();
        let hours = period.and_then(|period| period.split_once('h')?.0.parse::<i64>().ok());
        now..now + hours.map_or(YEAR, |hours| hours * 3600)
    }

    fn discovery_file(&self) -> Option<&str> {
        self.node["discovery"]["file"]["kubeConfigPath"].as_str()
    }

    /// Returns the CAs of a new node. Those of a discovery file take precedence over
    /// `cluster-info`.
    fn cas(&self, world: &World) -> String {
        match self.discovery_file() {
            Some(path) => keys::cas_in(world, path).unwrap(),
            None => world.text(CA).unwrap_or_default().to_owned(),
        }
    }

    fn address(&self) -> &str {
        let node = self.node.get("controlPlane").unwrap_or(&self.node);
        node["localAPIEndpoint"]["advertiseAddress"].as_str().unwrap_or_default()
    }

    pub fn manifest(&self, name: &str, section: &str) -> String {
        let cluster = &self.settings.cluster;
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let mut command = vec![name.to_owned()];
        if section == "apiServer" {
            let mut endpoints: Vec<_> =
                list(&cluster["etcd"]["external"]["endpoints"]).map(text).collect();
            if cluster["etcd"]["local"].is_object() {
                endpoints = vec!["https://127.0.0.1:2379".to_owned()];
            }
            let subnet = text(&cluster["networking"]["serviceSubnet"]);
            command.push(format!("--advertise-address={}", self.address()));
            command.push(format!("--etcd-servers={}", endpoints.join(",")));
            command.push(format!("--service-cluster-ip-range={subnet}"));
        }
        for flag in list(&cluster[section]["extraArgs"]) {
            command.push(format!("--{}={}", text(&flag["name"]), text(&flag["value"])));
        }
        let mut mounts = Vec::new();
        let mut volumes = Vec::new();
        if section != "scheduler" {
            let dir = &cluster["certificatesDir"];
            mounts.push(json!({ "name": "k8s-certs", "mountPath": dir, "readOnly": true }));
            volumes.push(json!({ "name": "k8s-certs", "hostPath": { "path": dir } }));
        }
        for volume in list(&cluster[section]["extraVolumes"]) {
            let name = &volume["name"];
            mounts.push(json!({ "name": name, "mountPath": volume["mountPath"] }));
            volumes.push(json!({ "name": name, "hostPath": { "path": volume["hostPath"] } }));
        }
        let repository = text(&cluster["imageRepository"]);
        let image = format!("{repository}/{name}:{}", text(&cluster["kubernetesVersion"]));
        let mut container =
            json!({ "name": name, "image": image, "command": command, "volumeMounts": mounts });
        let (_, port) = kubernetes::PORTS.into_iter().find(|(known, _)| *known == name).unwrap();
        container["livenessProbe"]["httpGet"] =
            json!({ "scheme": "HTTPS", "host": "127.0.0.1", "port": port, "path": "/healthz" });
        if command.contains(&"--bind-address=0.0.0.0".to_owned()) {
            container["livenessProbe"]["httpGet"].as_object_mut().unwrap().remove("host");
        }
        yaml::document(&json!({ "apiVersion": "v1", "kind": "Pod",
            "metadata": { "name": name, "labels": { "component": name } },
            "spec": { "containers": [container], "volumes": volumes },
        }))
    }

    fn kubelet_flags(&self) -> String {
        let text = |value: &Json| value.as_str().unwrap().to_owned();
        let flags: Vec<String> = list(&self.node["nodeRegistration"]["kubeletExtraArgs"])
            .map(|flag| format!("--{}={}", text(&flag["name"]), text(&flag["value"])))
            .collect();
        format!("KUBELET_KUBEADM_ARGS=\"{}\"\n", flags.join(" "))
    }

    fn kubelet_flag(&self, name: &str) -> Option<&str> {
        let mut flags = list(&self.node["nodeRegistration"]["kubeletExtraArgs"]);
        flags.find(|flag| flag["name"] == name)?["value"].as_str()
    }

    fn patches(&self) -> Option<&str> {
        self.node["patches"]["directory"].as_str()
    }

    fn alt_names(&self) -> Vec<String> {
        let cluster = &self.settings.cluster;
        let endpoint = cluster["controlPlaneEndpoint"].as_str().unwrap_or_default();
        let mut names = vec![
            self.node["nodeRegistration"]["name"].as_str().unwrap_or_default(),
            self.address(),
            endpoint.split(':').next().unwrap_or_default(),
            "10.96.0.1",
            "kubernetes",
            "kubernetes.default",
            "kubernetes.default.svc",
            "kubernetes.default.svc.cluster.local",
        ];
        names.extend(list(&cluster["apiServer"]["certSANs"]).filter_map(Json::as_str));
        names.into_iter().map(str::to_owned).collect()
    }
}

fn list(value: &Json) -> impl Iterator<Item = &Json> {
    value.as_array().into_iter().flatten()
}

pub(super) fn manifest_path(name: &str) -> String {
    format!("/etc/kubernetes/manifests/{name}.yaml")
}

pub(super) fn write(world: &mut World, path: &str, text: String) {
    let root = || "root".to_owned();
    world.put(path, FakeFile { mode: 0o600, owner: root(), group: root(), content: text.into() });
}

/// Edits a manifest as the real client does.
pub(super) fn edit_manifest(world: &mut World, edit: &ManifestEdit) -> Result<(), String> {
    let source = world.text(edit.source()).ok_or("the manifest does not exist")?;
    let edited = edit.apply(source)?;
    write(world, &edit.target(), edited);
    Ok(())
}

/// Edits the kubelet's flags as the real client does.
pub(super) fn edit_flags(world: &mut World, edit: &FlagsEdit) {
    if let Some(edited) = world.text(KUBELET_FLAGS).map(|text| edit.apply(text)) {
        write(world, KUBELET_FLAGS, edited);
    }
}

/// Writes the kubelet's configuration, with the patch in the directory `patches`.
fn write_kubelet_config(world: &mut World, shared: &Json, patches: Option<&str>) {
    let mut document = shared.clone();
    if let Some(directory) = patches {
        let patch = world.text(&format!("{directory}/kubeletconfiguration+merge.json"));
        merge(&mut document, serde_json::from_str(patch.expect("the patch exists")).unwrap());
    }
    write(world, KUBELET_CONFIG, yaml::document(&document));
}

fn merge(document: &mut Json, patch: Json) {
    let Json::Object(fields) = patch else { return *document = patch };
    for (name, value) in fields {
        match (value, &mut *document) {
            (Json::Null, Json::Object(entries)) => drop(entries.remove(&name)),
            (Json::Null, _) => {}
            (value, document) => merge(&mut document[name], value),
        }
    }
}

/// Returns true if a component with this manifest exits when it starts.
pub(super) fn crashes(manifest: &str, world: &World) -> bool {
    let mut mounted = manifest.lines().filter_map(|line| line.trim().strip_prefix("path: "));
    let has_broken_file = |dir: &str| {
        let mut paths = world.files.keys().filter(|path| path.starts_with(&format!("{dir}/")));
        paths.any(|path| world.text(path).is_some_and(|text| text.starts_with("broken")))
    };
    manifest.contains("broken") || mounted.any(has_broken_file)
}

/// Returns the components other than the API server that run on a host.
pub(super) fn other_components(world: &World) -> impl Iterator<Item = &'static str> {
    let names = COMPONENTS[1..].iter().map(|[name, ..]| *name);
    names.filter(|name| world.text(&manifest_path(name)).is_some_and(|text| !crashes(text, world)))
}

/// Answers a query about kubeadm, or about a program that it configures.
pub(super) fn answer(world: &World, query: &Query) -> Option<Reply> {
    match query {
        Query::KubeadmVersion => {
            let version = world.facts.as_ref()?.attr("kubeadm_version")?.as_str()?;
            Some(Reply::Value(format!("v{version}").into()))
        }
        Query::KubeletVersion => Some(Reply::Value(upgrade::kubelet_version(world)?.into())),
        Query::KubeadmDryRun { config } => Some(dry_run(config, world)),
        Query::Http { url } if url.ends_with(":10248/healthz") => {
            world.text(KUBELET_CONFIG)?.contains("broken").then_some(Reply::Absent)
        }
        Query::Http { url } => {
            let name = match url.strip_prefix("http://127.0.0.1:")? {
                "10257/healthz" => "kube-controller-manager",
                "10259/healthz" => "kube-scheduler",
                _ => return None,
            };
            if !other_components(world).any(|running| running == name) {
                return Some(Reply::Absent);
            }
            Some(Reply::Http { status: 400, body: b"".as_slice().into() })
        }
        Query::Log { pod: Some(pod), .. } => {
            let [name, ..] = COMPONENTS.into_iter().find(|[name, ..]| pod.starts_with(name))?;
            let line = "2026-01-01T00:00:00Z stderr F Error: the setting is broken".to_owned();
            let pod = crashes(world.text(&manifest_path(name))?, world).then_some(line);
            Some(Reply::Log { unit: Vec::new(), pod: pod.into_iter().collect() })
        }
        _ => None,
    }
}

fn dry_run(text: &str, world: &World) -> Reply {
    for (kind, field) in [("ClusterConfiguration", "certSAN"), ("KubeletConfiguration", "verbosty")]
    {
        if text.contains(&format!("{field}:")) {
            return Reply::failed(format!(
                "{kind}: strict decoding error: unknown field {field:?}"
            ));
        }
    }
    let config = Config::parse(text);
    let dir = config.settings.cluster["certificatesDir"].as_str().unwrap_or_default();
    let has = |name: &str| world.files.contains_key(&format!("{dir}/{name}"));
    if has("ca.crt") && !has("ca.key") {
        return Reply::failed("invalid or incomplete external CA");
    }
    let mut documents =
        COMPONENTS.map(|[name, section, _]| config.manifest(name, section)).to_vec();
    documents.push(yaml::document(&config.settings.cluster));
    documents.push(yaml::document(&config.settings.kubelet));
    Reply::Value(documents.join("---\n").into())
}

impl Simulation {
    /// Returns kubeadm's ConfigMaps.
    pub fn config_maps(&self) -> ConfigMaps {
        self.inner().config_maps.clone().unwrap()
    }

    /// Replaces kubeadm's ConfigMaps, as `kubectl edit` or a restore does.
    pub fn set_config_maps(&self, config_maps: ConfigMaps) {
        self.inner().config_maps = Some(config_maps);
    }
}

impl Inner {
    /// Returns the time on a host, for kubeadm's certificates.
    pub(super) fn kubeadm_time(&self, host: &str) -> i64 {
        if self.clocks.now == 0 { DEFAULT_TIME } else { self.clocks.on(host) }
    }

    /// Gives a new Node object the labels and the taints in the flags of its kubelet.
    fn register_with_flags(&mut self, name: &str, config: &Config) {
        let labels = config.kubelet_flag("node-labels").unwrap_or_default().split(',');
        let labels = labels.filter_map(|label| label.split_once('='));
        let labels = labels.map(|(key, value)| (key.to_owned(), value.into()));
        self.kubernetes.labels.insert(name.to_owned(), labels.collect());
        if let Some(taints) = config.kubelet_flag("register-with-taints") {
            let taints = taints.split(',').map(|taint| json!(taint.parse::<Taint>().unwrap()));
            self.workload.taints.insert(name.to_owned(), taints.collect());
        }
    }

    /// Runs kubeadm with these arguments. The fake host has already written the keys.
    pub(super) fn run_kubeadm(&mut self, host: &str, world: &mut World, arguments: &[&str]) {
        let position = arguments.iter().position(|word| *word == "--config");
        let (command, options) = arguments.split_at(position.unwrap_or(arguments.len()));
        let text = options.get(1).map(|path| world.text(path).unwrap());
        let mut config = Config::parse(text.unwrap_or("{}"));
        let now = self.kubeadm_time(host);
        if let ["init" | "join"] = command {
            let name = config.node["nodeRegistration"]["name"].as_str().unwrap_or(host);
            if command == ["join"] {
                assert_may_join(world, &config, name);
            }
            // A kubelet gives its taints only to a Node object that it creates.
            let keeps_object = self.workload.has_updated_node(name);
            self.kubernetes.forget(host);
            if command == ["init"] {
                self.kubernetes.keys.initialize(world);
            }
            self.kubernetes.keys.enroll(host, world, name, &config.cas(world));
            kubernetes::start_kubelet(world);
            write(world, KUBELET_FLAGS, config.kubelet_flags());
            match config.node["nodeRegistration"].get("taints") {
                _ if keeps_object && command == ["join"] => None,
                Some(taints) => self.workload.taints.insert(name.to_owned(), taints.clone()),
                None => self.workload.taints.remove(name),
            };
            if !keeps_object || command == ["init"] {
                self.register_with_flags(name, &config);
            }
        }
        match command {
            ["init"] => {
                set_up(world, &config, config.validity(now));
                write_kubelet_config(world, &config.settings.kubelet, config.patches());
            }
            // The later phases.
            ["init", skipped] => {
                let mut uploaded = config.settings;
                if skipped.split(['=', ',']).any(|phase| phase == "addon") {
                    uploaded.cluster["dns"]["disabled"] = true.into();
                    uploaded.cluster["proxy"]["disabled"] = true.into();
                }
                self.config_maps = Some(uploaded);
            }
            ["join"] => {
                config.settings = self.config_maps.clone().unwrap();
                if config.node.get("controlPlane").is_some() {
                    set_up(world, &config, config.validity(now));
                } else {
                    write(world, CA, config.cas(world));
                }
                write_kubelet_config(world, &config.settings.kubelet, config.patches());
            }
            ["init", "phase", "kubeconfig", "all"] => add_kubeconfigs(world, &config.validity(now)),
            ["join", "phase", "control-plane-prepare", "kubeconfig"] => {
                config.settings = self.config_maps.clone().unwrap();
                add_kubeconfigs(world, &config.validity(now));
            }
            ["init", "phase", "upload-config", "all"] => self.config_maps = Some(config.settings),
            ["init", "phase", "upload-config", "kubeadm"] => {
                self.config_maps.as_mut().unwrap().cluster = config.settings.cluster;
            }
            ["init", "phase", "control-plane", phase] => {
                let [name, section, _] =
                    COMPONENTS.into_iter().find(|[_, _, known]| known == phase).unwrap();
                write(world, &manifest_path(name), config.manifest(name, section));
            }
            ["init", "phase", "certs", "apiserver"] => {
                if world.text(SERVING_CERTIFICATE).is_none() {
                    issue(world, SERVING_CERTIFICATE, config.validity(now), config.alt_names());
                }
            }
            ["certs", "renew", "all"] => {
                // Without a file, as in an upgrade, kubeadm takes its settings from the cluster.
                if options.is_empty()
                    && let Some(uploaded) = &self.config_maps
                {
                    config.settings = uploaded.clone();
                }
                for path in CLIENT_CERTIFICATES.into_iter().chain([SERVING_CERTIFICATE]) {
                    renew_certificate(world, path, config.validity(now));
                }
            }
            ["upgrade", "node", "phase", "kubelet-config", options @ ..] => {
                let patches = options.iter().find_map(|option| option.strip_prefix("--patches="));
                write_kubelet_config(world, &self.config_maps.as_ref().unwrap().kubelet, patches);
            }
            ["config", "images", "pull"] => {}
            _ => panic!("kubeadm {command:?} is not simulated"),
        }
    }
}

/// Fails unless a node joins with a certificate for its own name, and for no other group.
fn assert_may_join(world: &World, config: &Config, name: &str) {
    let path = config.discovery_file().unwrap();
    let Reply::Value(pem) = world.certificates(path) else { panic!("{path} does not exist") };
    let info = Certificate::from_pem(pem.as_str().unwrap()).unwrap().info().unwrap();
    assert_eq!(info.subject, format!("O=system:nodes, CN=system:node:{name}"));
}

/// Writes the files of a control plane node. kubeadm keeps the certificates that exist.
fn set_up(world: &mut World, config: &Config, validity: std::ops::Range<i64>) {
    for [name, section, _] in COMPONENTS {
        write(world, &manifest_path(name), config.manifest(name, section));
    }
    if world.text(SERVING_CERTIFICATE).is_none() {
        issue(world, SERVING_CERTIFICATE, validity.clone(), config.alt_names());
    }
    add_kubeconfigs(world, &validity);
}

fn add_kubeconfigs(world: &mut World, validity: &Range<i64>) {
    for path in CLIENT_CERTIFICATES {
        if world.text(path).is_none() {
            issue(world, path, validity.clone(), Vec::new());
        }
    }
}

/// kubeadm signs with the first CA of a host, and writes only that one into a kubeconfig.
fn issue(world: &mut World, path: &str, validity: Range<i64>, names: Vec<String>) {
    let [cas, key] = [CA, CA_KEY].map(|path| world.text(path).unwrap_or_default().to_owned());
    world.issue_certificate(path, validity, names, [&cas, &key]);
}

/// Replaces a certificate, if it exists, by one with the same names and another validity.
fn renew_certificate(world: &mut World, path: &str, validity: Range<i64>) {
    let Reply::Value(pem) = world.certificates(path) else { return };
    let info = Certificate::from_pem(pem.as_str().unwrap()).unwrap().info().unwrap();
    let names = info.alt_names.iter().filter_map(|name| name.split_once(':'));
    issue(world, path, validity, names.map(|(_, name)| name.into()).collect());
}
