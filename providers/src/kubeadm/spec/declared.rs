//! The settings of a control plane as the configuration declares them.
//!
//! They are the only source of what Quorate gives to kubeadm: at `kubeadm init`, at a join, at a
//! reconfiguration and at a rebuild. Taking settings from the cluster instead would spread whatever
//! an attacker has put in its ConfigMaps. Only the [`Inherited`] ones come from elsewhere.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;
use quorate_transport::path::{below, objection};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};
use zeroize::Zeroizing;

use super::component::Component;
use super::declared_file::DeclaredFile;
use super::encryption_config::source::KeySource;
use super::keys::{DEFAULT_ENCRYPTION_FILE, SIGNING_CA};
use super::kubelet_patch::KubeletPatch;
use super::paths;
use super::rotation::{self, AuthorityAttrs};
use super::version::release_of;
use crate::attrs;
use crate::attrs::typed::{Names, attributes};
use crate::kube_formats::container::{Container, VolumeMount};
use crate::kube_formats::duration::parse_duration;
use crate::kube_formats::encryption;
use crate::kube_formats::fields::{self, Fields};
use crate::kube_formats::kubeadm_config::Settings;
use crate::kube_formats::kubelet_fields::{self, UnknownField};
use crate::kube_formats::pod::is_false;
use crate::kube_formats::release::{CERTIFICATES_DIR, V1BETA4};
use crate::kube_formats::version::KubernetesVersion;
use crate::pki::RenewalWindow;
use crate::tls::{CA_LIFETIME, KeyAlgorithm, LEAF_LIFETIME};

/// What to do if an API server rejects its probes.
pub(crate) const ANONYMOUS_PROBES: &str = "The kubelet's probes need anonymous access to /livez and \
    /readyz. Since Kubernetes 1.32, `anonymous.conditions` in the file of `authentication-config` \
    can allow only those, in place of `anonymous-auth=false`.";
/// The sections of a `ClusterConfiguration` that Quorate reads itself, and their fields.
const INTERPRETED_FIELDS: [&str; 10] = [
    "apiServer",
    "certSANs",
    "controllerManager",
    "dnsDomain",
    "extraArgs",
    "extraVolumes",
    "networking",
    "podSubnet",
    "scheduler",
    "serviceSubnet",
];

/// The field that sets the lifetime of the certificates that kubeadm issues from then on.
pub(crate) const CERTIFICATE_LIFETIME: &str = "certificateValidityPeriod";
/// The field that a rotation of the keys adds while the cluster has two CAs.
pub(crate) const SIGNER_FIELD: &str = "controllerManager.extraArgs.cluster-signing-cert-file";
/// The host's CA certificates, which kubeadm mounts.
const SYSTEM_CAS: &str = "/etc/ssl/certs";

attributes! {
    /// The declared settings.
    pub(crate) struct DeclaredAttrs {
        /// The address and port of the API servers' load balancer. Without it, Quorate does not run
        /// kubeadm, and only captures the keys.
        optional control_plane_endpoint: Option<String> = None,
        /// Additional `ClusterConfiguration` fields, as YAML.
        optional cluster_configuration: Option<String> = None,
        /// The `KubeletConfiguration` fields, as YAML. `cgroupDriver` defaults to the driver of the
        /// container runtime.
        optional kubelet_configuration: Option<String> = None,
        /// The contents of files on each control plane node, by path. A component must mount each
        /// with its `extraVolumes`, and restarts when the file changes. A file whose content is
        /// null is the operator's, and is captured with the keys.
        optional control_plane_files: BTreeMap<String, String> [may_be_sensitive()] = [],
        /// The names of the keys that encrypt Secrets at rest. The first one encrypts, and all of
        /// them decrypt. `identity` stands for plaintext.
        optional encryption_keys: Vec<String> = [],
        /// The phases of `kubeadm init` to skip, such as `addon/kube-proxy`.
        optional skip_phases: Vec<String> [unordered()] = [],
    }
}

/// The declared settings, parsed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Declared {
    endpoint: String,
    cluster: Map<String, Json>,
    kubelet: Map<String, Json>,
    /// What one node has on top of `kubelet`. It is in none of the [`Settings`].
    pub kubelet_patch: KubeletPatch,
    /// The contents of the files, by path, without the encryption configuration.
    pub files: BTreeMap<String, DeclaredFile>,
    /// The paths of the files that have no declared content.
    pub captured_files: Vec<String>,
    /// `None` if there is no encryption, or if the operator owns its file.
    pub encryption: Option<KeySource>,
    /// The names of the generations of keys, the one that signs first.
    pub authorities: Vec<String>,
}

/// The settings that the configuration leaves to the running cluster.
pub(crate) struct Inherited<'a> {
    /// The Kubernetes version, such as `1.34.3`. Only `kubeadm upgrade` changes it.
    pub version: &'a str,
    /// The host path of the encryption configuration. A declared one takes precedence.
    pub encryption_file: Option<&'a str>,
    /// The cgroup driver of the kubelets. A declared one takes precedence.
    pub cgroup_driver: Option<&'a str>,
}

impl Declared {
    /// Reads the [`DeclaredAttrs`] of an object. An unknown attribute counts as unset.
    ///
    /// # Errors
    /// Fails if a setting is not a YAML map.
    pub fn of(object: &Value) -> Result<Declared, Refusal> {
        let given = DeclaredAttrs::of(object);
        let mut cluster =
            parse(Names::<DeclaredAttrs>::cluster_configuration, given.cluster_configuration())?;
        // `kubeadm init` records a skipped add-on like this, so that no upgrade installs it.
        // (kubeadm, cmd/kubeadm/app/cmd/init.go: `manageSkippedAddons`)
        let skipped = given.skip_phases().unwrap_or_default();
        for (phase, section) in [("addon/coredns", "dns"), ("addon/kube-proxy", "proxy")] {
            let is_skipped = skipped.iter().any(|name| name == phase || name == "addon");
            if is_skipped && let Json::Object(addon) = cluster.entry(section).or_insert(json!({})) {
                addon.insert("disabled".into(), true.into());
            }
        }
        let mut declared = Declared {
            endpoint: given.control_plane_endpoint().unwrap_or_default(),
            cluster,
            kubelet: parse(
                Names::<DeclaredAttrs>::kubelet_configuration,
                given.kubelet_configuration(),
            )?,
            kubelet_patch: KubeletPatch::of(object)?,
            files: DeclaredFile::all_in(files_of(object)),
            captured_files: DeclaredFile::captured_in(files_of(object)),
            encryption: None,
            authorities: rotation::names_of(object),
        };
        declared.add_encryption(given.encryption_keys().unwrap_or_default());
        if declared.has_two_generations() {
            declared.add_signer();
        }
        Ok(declared)
    }

    /// Returns true between the first and the last step of a rotation of the keys.
    pub fn has_two_generations(&self) -> bool {
        self.authorities.len() > 1
    }

    /// Adds the [`SIGNER_FIELD`]. As a setting, it reaches joins, rebuilds and the search for
    /// drift.
    fn add_signer(&mut self) {
        const FLAG: &str = "cluster-signing-cert-file";
        let section = self.cluster.entry(Component::ControllerManager.section());
        let section = section.or_insert(Json::Null);
        if !section.is_null() && !section.is_object() {
            return;
        }
        match &mut section["extraArgs"] {
            Json::Array(flags) => flags.push(json!({ "name": FLAG, "value": SIGNING_CA })),
            flags @ (Json::Null | Json::Object(_)) => flags[FLAG] = SIGNING_CA.into(),
            _ => {}
        }
    }

    /// Returns a declared flag or setting that names another file than kubeadm's for a CA or for
    /// the key of the tokens. A rotation would not reach that file.
    pub fn own_key_file(&self) -> Option<String> {
        let is_own = |(path, value): &(String, String)| {
            let name = path.rsplit('.').next().unwrap_or_default();
            rotation::names_own_key_file(name, value)
        };
        let mut fields = self.cluster_fields().into_iter().chain(self.kubelet_fields());
        fields.find(is_own).map(|(path, _)| path)
    }

    /// Returns the type of the keys that kubeadm generates.
    pub fn key_algorithm(&self) -> KeyAlgorithm {
        let declared = self.cluster.get("encryptionAlgorithm").and_then(Json::as_str);
        declared.and_then(|name| name.parse().ok()).unwrap_or_default()
    }

    /// Returns the lifetime of the CAs that kubeadm creates.
    pub fn ca_lifetime(&self) -> time::Duration {
        let declared = self.cluster.get("caCertificateValidityPeriod").and_then(Json::as_str);
        declared.and_then(parse_duration).unwrap_or(CA_LIFETIME)
    }

    /// Finds the declared keys. Their `names` imply a flag and a volume, unless those are declared.
    fn add_encryption(&mut self, names: Vec<String>) {
        let path = self.encryption_file();
        if names.is_empty() {
            self.encryption = path.and_then(|path| self.files.remove(&path)).map(KeySource::File);
            return;
        }
        self.encryption = Some(KeySource::Names(names));
        if path.is_none() {
            let mut settings = Settings { cluster: self.cluster.clone(), kubelet: Map::new() };
            settings.encrypt_with(DEFAULT_ENCRYPTION_FILE);
            self.cluster = settings.cluster;
        }
    }

    /// Returns the path of the encryption configuration, if Quorate decides its content.
    pub fn managed_encryption_file(&self) -> Option<String> {
        self.encryption.as_ref().and(self.encryption_file())
    }

    /// Returns the text of each file, by path, during an apply.
    pub fn texts(&self) -> impl Iterator<Item = (String, Zeroizing<String>)> {
        let files = self.files.iter();
        files.filter_map(|(path, file)| Some((path.clone(), file.text()?.to_owned().into())))
    }

    /// Like [`Declared::of`], for a plan, whose steps depend on the settings.
    ///
    /// # Errors
    /// Also fails if an attribute is unknown.
    pub fn known(object: &Value) -> Result<Declared, Refusal> {
        let others = AuthorityAttrs::NAMES.into_iter().chain([KubeletPatch::ATTRIBUTE]);
        for name in DeclaredAttrs::NAMES.into_iter().chain(others) {
            let is_unknown = if name == Names::<DeclaredAttrs>::control_plane_files {
                DeclaredFile::await_apply(files_of(object))
            } else {
                attrs::any_unknown(object, &[name])
            };
            if is_unknown {
                return Err(<String as attrs::typed::Attribute>::refusal(name));
            }
        }
        Declared::of(object)
    }

    /// Returns a `prior` object that can be stored again without getting the configured files. The
    /// state hides a secret that has changed, so an empty one keeps that change pending.
    pub fn storable(prior: &Value) -> Value {
        let files = files_of(prior).with_parts(|_, content| {
            if content.is_unknown() { Value::from("").sensitive() } else { content.clone() }
        });
        attrs::with(prior, [(Names::<DeclaredAttrs>::control_plane_files, files)])
    }

    /// Checks the known parts of a configuration, as far as that is possible without kubeadm.
    pub fn check(config: &Value) -> Result<(), Refusal> {
        let declared = Declared::of(config)?;
        let version = KubernetesVersion::OLDEST.to_string();
        let inherited = Inherited { version: &version, encryption_file: None, cgroup_driver: None };
        declared.settings(&inherited)?;
        let cluster_configuration = Names::<DeclaredAttrs>::cluster_configuration;
        if let Some((written, meant)) = declared.miscapitalized_field() {
            let detail = format!("kubeadm has no field `{written}`. Did you mean `{meant}`?");
            return Err(attrs::invalid(cluster_configuration, detail));
        }
        if let Some(path) = declared.encryption_file()
            && let Some(why) = objection_to_path(&path)
        {
            let detail = format!("The encryption configuration cannot be {path}: {why}.");
            return Err(attrs::invalid(cluster_configuration, detail));
        }
        // A gate would notice it too, but a new node has none, and turning encryption on in the
        // same change rules out the rollback.
        let fields = declared.cluster_fields();
        let mut flags = fields.keys().filter_map(|path| path.split_once(".extraArgs."));
        if let Some((section, flag)) = flags.find(|(_, flag)| flag.starts_with('-')) {
            let detail = format!("`{flag}` in `{section}.extraArgs` starts with a dash.");
            let error = Diagnostic::error("Invalid flag name", detail);
            return Err(Refusal::of(
                cluster_configuration,
                error.help("Remove the leading dashes."),
            ));
        }
        if let Some(detail) = declared.invalid_flag_value() {
            return Err(attrs::invalid(cluster_configuration, detail));
        }
        if fields.get("apiServer.extraArgs.anonymous-auth").is_some_and(|value| is_false(value)) {
            let detail = format!(
                "With `anonymous-auth=false`, the API server answers its probes with status 401, \
                 and the kubelet kills it after four minutes. {}",
                ANONYMOUS_PROBES
            );
            return Err(attrs::invalid(cluster_configuration, detail));
        }
        if fields.contains_key("apiServer.extraArgs.etcd-servers") {
            let detail = "Quorate keeps `etcd-servers` at the current members. Remove the flag.";
            return Err(attrs::invalid(cluster_configuration, detail.to_owned()));
        }
        if files_of(config).is_sensitive() {
            let detail = "Plans show the paths, so only the content of a file can be sensitive.";
            return Err(attrs::invalid(
                Names::<DeclaredAttrs>::control_plane_files,
                detail.to_owned(),
            ));
        }
        if let Some(source) = &declared.encryption {
            source.check()?;
        }
        // Whether a file is mounted cannot be told yet.
        if attrs::any_unknown(config, &[cluster_configuration]) {
            return Ok(());
        }
        for path in declared.files.keys().chain(&declared.captured_files) {
            if let Some(why) = declared.objection_to_file(path) {
                let detail = format!("{path:?} cannot be one of the files: {why}.");
                return Err(attrs::invalid(Names::<DeclaredAttrs>::control_plane_files, detail));
            }
        }
        Ok(())
    }

    /// Returns a sentence about the first of the `extraArgs` whose value is no word of a command.
    fn invalid_flag_value(&self) -> Option<String> {
        Component::ALL.into_iter().map(Component::section).find_map(|section| {
            let flags: Vec<(&str, &Json)> = match &self.cluster.get(section)?["extraArgs"] {
                Json::Object(map) => map.iter().map(|(name, value)| (&**name, value)).collect(),
                Json::Array(list) => list
                    .iter()
                    .filter_map(|flag| Some((flag["name"].as_str()?, &flag["value"])))
                    .collect(),
                _ => Vec::new(),
            };
            flags.into_iter().find_map(|(name, value)| {
                let why = objection_to_flag_value(value)?;
                Some(format!("The value of `{name}` in `{section}.extraArgs` {why}."))
            })
        })
    }

    /// Refuses a value of the wrong type, and a field that the kubelets of a `minor` version do not
    /// have. Those of a later release than Quorate knows may have any. Of an unknown one, only a
    /// likely typo is refused.
    pub fn check_kubelet_fields(&self, minor: Option<u32>) -> Result<(), Refusal> {
        let shared = Names::<DeclaredAttrs>::kubelet_configuration;
        check_kubelet_fields(&self.kubelet, minor).map_err(|error| Refusal::of(shared, error))
    }

    /// Like [`Declared::check_kubelet_fields`], for what one node has of its own. It also checks
    /// the inner fields, because the verdict of a worker's kubeadm only leaves that worker out.
    pub fn check_kubelet_patch(&self, minor: Option<u32>) -> Result<(), Refusal> {
        let patch = &self.kubelet_patch.0;
        let refusal = |error| Refusal::of(KubeletPatch::ATTRIBUTE, error);
        check_kubelet_fields(patch, minor).map_err(refusal)?;
        check_names(kubelet_fields::unknown_inner_fields(patch), minor).map_err(refusal)
    }

    /// Returns the fields of the `KubeletConfiguration` that all nodes share, as a document.
    pub fn shared_kubelet(&self) -> &Map<String, Json> {
        &self.kubelet
    }

    /// Returns a field that is one of the [`INTERPRETED_FIELDS`] except for its case, and that one.
    ///
    /// kubeadm would name it too, but only after a check here had blamed the missing field.
    fn miscapitalized_field(&self) -> Option<(&str, &'static str)> {
        let sections = self.cluster.values().filter_map(Json::as_object);
        let mut names = self.cluster.keys().chain(sections.flat_map(Map::keys));
        names.find_map(|name| {
            let is_meant = |known: &&str| *known != name && known.eq_ignore_ascii_case(name);
            Some((name.as_str(), INTERPRETED_FIELDS.into_iter().find(is_meant)?))
        })
    }

    /// Returns why `path` cannot be one of the `control_plane_files`, or `None` if it can.
    fn objection_to_file(&self, path: &str) -> Option<&'static str> {
        if let Some(why) = objection_to_path(path) {
            return Some(why);
        }
        if self.encryption_file().as_deref() == Some(path) {
            return Some("`encryption_keys` writes that file. Declare the keys in only one way");
        }
        if !Component::ALL.into_iter().any(|component| self.mounts(component, path)) {
            return Some(
                "no component could read it. Add its directory to the `extraVolumes` of \
                 `apiServer`, `controllerManager` or `scheduler` in `cluster_configuration`",
            );
        }
        None
    }

    /// Returns the address and port of the load balancer.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns the lifetime of the certificates that kubeadm issues with these settings.
    pub fn certificate_lifetime(&self) -> time::Duration {
        let declared = self.cluster.get(CERTIFICATE_LIFETIME).and_then(Json::as_str);
        declared.and_then(parse_duration).unwrap_or(LEAF_LIFETIME)
    }

    /// Returns when those certificates are renewed.
    pub fn renewal_window(&self) -> RenewalWindow {
        RenewalWindow::of_lifetime(self.certificate_lifetime())
    }

    /// Returns the declared fields of the `ClusterConfiguration`.
    pub fn cluster_fields(&self) -> Fields {
        let mut fields = fields::of(&self.cluster);
        fields.insert("controlPlaneEndpoint".into(), self.endpoint.clone());
        fields
    }

    /// Returns the declared fields of the `KubeletConfiguration`, including those of one node.
    pub fn kubelet_fields(&self) -> Fields {
        fields::of(&self.kubelet_patch.applied_to(&self.kubelet))
    }

    /// Returns those that all nodes share, and that the ConfigMap has.
    pub fn shared_kubelet_fields(&self) -> Fields {
        fields::of(&self.kubelet)
    }

    /// Returns settings that include the patch, for a program to check. They must not be uploaded.
    pub fn patched(&self) -> Declared {
        let kubelet = self.kubelet_patch.applied_to(&self.kubelet);
        Declared { kubelet, kubelet_patch: KubeletPatch::default(), ..self.clone() }
    }

    /// Returns the `certSANs` of the API servers.
    pub fn alt_names(&self) -> impl Iterator<Item = &str> {
        self.list(Component::ApiServer, "certSANs").filter_map(Json::as_str)
    }

    /// Returns the host path of the declared encryption configuration.
    pub fn encryption_file(&self) -> Option<String> {
        Some(encryption::mount_of(&self.container(Component::ApiServer))?.path)
    }

    /// Returns true if a component can read a host path.
    pub fn mounts(&self, component: Component, path: &str) -> bool {
        self.container(component).sees(path)
    }

    /// Returns the declared flags of a component, with the volumes that kubeadm gives it on any
    /// host. (kubeadm, cmd/kubeadm/app/phases/controlplane/volumes.go)
    ///
    /// This stands in for the generated manifest where there is no host, as in `validate`, and
    /// where no host may choose a path, as for the keys of a rebuild. A plan refuses settings for
    /// which the node's kubeadm would read the keys from elsewhere.
    pub fn container(&self, component: Component) -> Container {
        let mut mounts = Vec::new();
        if component != Component::Scheduler {
            mounts.push(VolumeMount::new("k8s-certs", CERTIFICATES_DIR, CERTIFICATES_DIR));
            mounts.push(VolumeMount::new("ca-certs", SYSTEM_CAS, SYSTEM_CAS));
        }
        for volume in self.list(component, "extraVolumes") {
            let parts = ["name", "hostPath", "mountPath"].map(|key| volume[key].as_str());
            let [Some(name), Some(host_path), Some(mount_path)] = parts else { continue };
            // An extra volume replaces kubeadm's of the same name.
            mounts.retain(|mount| mount.name != name);
            mounts.push(VolumeMount::new(name, host_path, mount_path));
        }
        let command = component.extra_flags(&self.cluster);
        Container { command, mounts }
    }

    /// Returns the kubelet settings that are new or have another value since `recorded`.
    pub fn kubelet_fields_since(&self, recorded: &Declared) -> Fields {
        let before = recorded.kubelet_fields();
        let mut fields = self.kubelet_fields();
        fields.retain(|path, value| before.get(path) != Some(&*value));
        fields
    }

    fn list(&self, component: Component, key: &str) -> impl Iterator<Item = &Json> {
        let section = self.cluster.get(component.section()).unwrap_or(&Json::Null);
        section[key].as_array().into_iter().flatten()
    }

    /// Returns the complete settings, in the API version of the kubeadm of `inherited.version`.
    ///
    /// # Errors
    /// Fails if that version is not supported, or if a declared field is one that Quorate sets.
    pub fn settings(&self, inherited: &Inherited<'_>) -> Result<Settings, Refusal> {
        let release = release_of(inherited.version)?;
        let mut cluster = self.cluster.clone();
        for component in Component::ALL {
            let section = cluster.get_mut(component.section());
            if let Some(args) = section.and_then(|section| section.get_mut("extraArgs")) {
                *args = extra_args_for(release, args.take());
            }
        }
        // Before v1beta4, kubeadm has no record of skipped add-ons.
        if !release.has(&V1BETA4) {
            if cluster.get("proxy") == Some(&json!({ "disabled": true })) {
                cluster.remove("proxy");
            }
            if let Some(Json::Object(dns)) = cluster.get_mut("dns") {
                dns.remove("disabled");
            }
        }
        let mut settings = Settings { cluster, kubelet: self.kubelet.clone() }
            .of_new_cluster(release, &self.endpoint)
            .map_err(|error| {
                attrs::unusable(Names::<DeclaredAttrs>::cluster_configuration, &error)
            })?;
        // The suffix of a vendor's or a pre-release version is part of the image tag.
        if release.patch().is_some() {
            let version = format!("v{}", inherited.version.trim_start_matches('v'));
            settings.cluster.insert("kubernetesVersion".into(), version.into());
        }
        // An API server without its encryption configuration cannot read the Secrets.
        if let Some(path) = inherited.encryption_file
            && !settings.encrypts()
        {
            settings.encrypt_with(path);
        }
        // Pods are unstable if the kubelet and the container runtime use different cgroup drivers.
        if let Some(driver) = inherited.cgroup_driver {
            settings.kubelet.entry("cgroupDriver").or_insert_with(|| driver.into());
        }
        Ok(settings)
    }
}

/// Returns true if a field of the `ClusterConfiguration` can be changed on a running cluster by
/// kubeadm's phases alone. The others also need changes to add-ons, kubeconfigs or workloads.
pub(crate) fn is_reconfigurable(path: &str) -> bool {
    let mut sections = Component::ALL.into_iter().map(Component::section);
    path == CERTIFICATE_LIFETIME || sections.any(|section| fields::is_in(path, section))
}

fn check_kubelet_fields(kubelet: &Map<String, Json>, minor: Option<u32>) -> Result<(), Diagnostic> {
    if let Some(detail) = kubelet_fields::type_error(kubelet) {
        return Err(Diagnostic::error("Invalid kubelet setting", detail));
    }
    check_names(kubelet_fields::unknown_fields(kubelet), minor)
}

fn check_names(unknown: Vec<UnknownField>, minor: Option<u32>) -> Result<(), Diagnostic> {
    if minor > Some(kubelet_fields::MINOR_VERSION) {
        return Ok(());
    }
    for UnknownField { path, suggestion } in unknown {
        if suggestion.is_some() || minor.is_some() {
            let detail = format!("A KubeletConfiguration has no field `{path}`.");
            return Err(Diagnostic::error("Unknown kubelet setting", detail).maybe_help(suggestion));
        }
    }
    Ok(())
}

fn files_of(object: &Value) -> &Value {
    object.attr(Names::<DeclaredAttrs>::control_plane_files).unwrap_or(&Value::NULL)
}

fn parse(attr: &'static str, yaml: Option<String>) -> Result<Map<String, Json>, Refusal> {
    fields::parse_declared(yaml.as_deref().unwrap_or("{}"))
        .map_err(|error| attrs::invalid(attr, format!("This is not a YAML map: {error}.")))
}

/// Returns why Quorate writes no file of the user's at a path.
pub(crate) fn objection_to_path(path: &str) -> Option<&'static str> {
    if let Some(why) = objection(path) {
        return Some(why);
    }
    if below(path, &format!("{}/manifests", paths::DIR)).is_some() {
        return Some("the kubelet runs the files of that directory as pods");
    }
    if paths::is_kubeadm_file(path) {
        return Some("kubeadm writes that file");
    }
    None
}

fn objection_to_flag_value(value: &Json) -> Option<&'static str> {
    match value {
        // Some flags take commas, and others must be repeated, so Quorate cannot join a list.
        Json::Array(_) => Some("is a list. Write one string, such as join(\",\", [...])"),
        Json::Object(_) => Some("is a map. Write one string, such as \"A=true,B=false\""),
        Json::String(text) if text.ends_with(['\r', '\n']) => {
            Some("ends with a line break, as a file or a heredoc does. Remove it with chomp()")
        }
        _ => None,
    }
}

/// Converts `extraArgs` to the form of a release, so that a configuration outlives the upgrade from
/// v1beta3 to v1beta4. What cannot be converted is left for kubeadm to reject.
fn extra_args_for(release: KubernetesVersion, args: Json) -> Json {
    let wants_list = release.has(&V1BETA4);
    match args {
        Json::Object(map) => {
            // A flag's value is a string, also if HCL has made it a number or a bool.
            let flags = map.into_iter().map(|(name, value)| match value {
                Json::Bool(_) | Json::Number(_) => (name, Json::from(value.to_string())),
                _ => (name, value),
            });
            if wants_list {
                flags.map(|(name, value)| json!({ "name": name, "value": value })).collect()
            } else {
                flags.collect()
            }
        }
        Json::Array(list) if !wants_list => {
            let mut map = Map::new();
            for flag in &list {
                let Some(name) = flag["name"].as_str() else { return list.into() };
                let is_repeated = map.insert(name.to_owned(), flag["value"].clone()).is_some();
                if is_repeated {
                    return list.into();
                }
            }
            map.into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(cluster: &str, file: Option<&str>) -> Value {
        let files = file.map(|path| (path.to_owned(), String::new()));
        Value::object([
            DeclaredAttrs::control_plane_endpoint("lb:6443".to_owned()),
            DeclaredAttrs::cluster_configuration(cluster.to_owned()),
            DeclaredAttrs::control_plane_files(files.into_iter().collect::<BTreeMap<_, _>>()),
            DeclaredAttrs::skip_phases(vec!["addon/kube-proxy".to_owned()]),
        ])
    }

    #[test]
    fn settings_have_the_form_of_the_running_version() {
        let list = json!([{ "name": "v", "value": "2" }]);
        for args in ["{v: 2}", "[{name: v, value: '2'}]"] {
            let config = config(&format!("scheduler: {{extraArgs: {args}}}"), None);
            let cluster_at = |version| {
                let inherited = Inherited { version, encryption_file: None, cgroup_driver: None };
                Json::from(Declared::of(&config).unwrap().settings(&inherited).unwrap().cluster)
            };
            let old = cluster_at("1.30.2");
            assert_eq!(old["scheduler"]["extraArgs"], json!({ "v": "2" }));
            assert_eq!(old["proxy"], Json::Null);
            let new = cluster_at("1.34.1+vendor");
            assert_eq!(new["scheduler"]["extraArgs"], list);
            assert_eq!(new["proxy"], json!({ "disabled": true }));
            assert_eq!(new["kubernetesVersion"], "v1.34.1+vendor");
        }
    }

    #[test]
    fn miscapitalized_field_is_named() {
        for (cluster, expected) in [
            ("apiserver: {extraArgs: {v: 2}}", Some(("apiserver", "apiServer"))),
            ("networking: {podsubnet: 10.244.0.0/16}", Some(("podsubnet", "podSubnet"))),
            ("networking: {podSubnet: 10.244.0.0/16}", None),
        ] {
            let config = config(cluster, None);
            assert_eq!(Declared::of(&config).unwrap().miscapitalized_field(), expected);
            assert_eq!(Declared::check(&config).is_err(), expected.is_some());
        }
    }

    #[test]
    fn files_must_be_mounted_and_harmless() {
        let cluster = "apiServer:
  extraArgs: {encryption-provider-config: /k/keys.yaml}
  extraVolumes: [{name: k, hostPath: /etc/kubernetes, mountPath: /k}]";
        for (path, objection) in [
            ("/etc/kubernetes/audit/policy.yaml", ""),
            ("/etc/kubernetes-audit/policy.yaml", "no component could read it"),
            ("/etc/kubernetes/manifests/a.yaml", "as pods"),
            ("/etc/kubernetes/a/../manifests/a.yaml", "cannot be one of the files"),
            ("/etc/kubernetes/admin.conf", "kubeadm writes"),
            ("/etc/kubernetes/pki/etcd/ca.crt", "kubeadm writes"),
            ("/etc/kubernetes/pki/oidc-ca.crt", ""),
            ("/etc/kubernetes/keys.yaml", "plaintext"),
        ] {
            let refusal = Declared::check(&config(cluster, Some(path))).err();
            let detail = refusal.map(|refusal| refusal.diagnostic.detail).unwrap_or_default();
            assert!(detail.contains(objection), "{path}: {detail}");
            assert_eq!(detail.is_empty(), objection.is_empty(), "{path}: {detail}");
        }
        let as_pod = cluster.replace("/k/keys", "/k/manifests/keys");
        assert!(Declared::check(&config(&as_pod, None)).is_err());
    }
}
