//! `container_runtime`: the official containerd, runc and CNI plugins on a host.
//!
//! Quorate owns the runtime only on a host with its [`MARKER`], which it writes where it finds no
//! runtime. Any other runtime is the user's, and gets only the CNI plugins that it lacks. Ordinary
//! files and a service could not promise that: they would overwrite it, and a `for_each` cannot
//! depend on the facts of a host that may be unreachable.
//!
//! `kubeadm/plan/service.rs` gives each restart its turn, its checks and its rollback. Destroy
//! keeps everything but the passwords of registries, because the machine may still run containers.

mod layout;
mod plan;
mod registries;
mod settings;
mod settings_change;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource, Seen,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Op, Query, Reply, Requirement, Step, WantContent};

use self::layout::{INDEX_PATH, SERVICE, UNIT_PATH, path_of};
use self::registries::Registries;
use self::settings::{DropIns, Settings};
use super::{file, files, steps, unit};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, attributes, record};
use crate::rules::no_path;
use crate::{attrs, import_id};

pub use self::layout::{
    CONFIG_PATH, CONTAINERD_BINARIES, DROP_INS_DIR, MARKER, PLUGINS, PLUGINS_DIR,
};

/// The name of the resource type.
pub const KIND: &str = "container_runtime";
/// The command and the package that the plugins `bridge` and `portmap` need.
const IPTABLES: &str = "iptables";

/// SHA-256 checksums.
type Digests = BTreeMap<String, String>;

record! {
    /// What a host needs of the data source of a release.
    struct Release {
        version: String,
        mirror: Option<String>,
        directory: String,
        checksums: Digests,
    }
}

attributes! {
    /// The container runtime of a host.
    struct Runtime {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// A `data.containerd_release`.
        required containerd: Release,
        /// A `data.runc_release`.
        required runc: Release,
        /// A `data.cni_plugins_release`.
        required cni_plugins: Release,
        /// The pause image. A host keeps the tag that it has. If null, containerd's configuration
        /// is left to another resource.
        optional sandbox_image: Option<String> [validated_by(no_image)] = None,
        /// The path of a file with containerd's environment variables.
        optional environment_file: Option<String> [validated_by(no_path)] = None,
        /// Values that restart containerd when they change, such as the content of that file.
        optional restart_on: Given<BTreeMap<String, String>> [may_be_sensitive()] = BTreeMap::new(),
        /// The mirrors, the CA and the credentials of each registry, by its host and port.
        optional registries: Option<Registries> [may_be_sensitive()] = None,
        /// More settings of containerd, as TOML documents by name. A change restarts containerd.
        optional drop_ins: Option<DropIns> [may_be_sensitive()] = None,
        /// False if the host has a runtime that Quorate has not marked as its own.
        computed is_managed: Option<bool>,
        /// True if Quorate's containerd is running.
        computed running: Option<bool>,
        /// True if it starts when the host boots.
        computed enabled: Option<bool>,
        /// The SHA-256 of its binaries, its unit and its configuration, by path.
        computed files: Option<Digests> [bookkeeping()],
        /// The files of `registries` and `drop_ins` that were edited, deleted or left behind.
        computed drifted_settings: Option<Vec<String>>,
        /// The SHA-256 of the plugins that the host has, by path. A CNI may have replaced them.
        computed plugins: Option<Digests> [volatile()],
        /// True if the host lacks iptables.
        computed lacks_iptables: Option<bool> [volatile()],
    }
}

/// Validates an image, which becomes a string of TOML.
fn no_image(value: &Value) -> Option<String> {
    let is_usual = |byte: u8| byte.is_ascii_alphanumeric() || b"._:/@-".contains(&byte);
    let text = value.as_str().filter(|text| text.is_empty() || !text.bytes().all(is_usual))?;
    Some(format!("{text:?} is not the name of an image"))
}

/// Returns the pause image in a configuration of containerd, if Quorate has written that text.
pub fn sandbox_image_in(text: &str) -> Option<&str> {
    let template = layout::config("\0");
    let (before, after) = template.split_once('\0')?;
    let image = text.strip_prefix(before)?.strip_suffix(after)?;
    no_image(&image.into()).is_none().then_some(image)
}

/// The resource type `container_runtime`.
#[derive(Debug)]
pub struct ContainerRuntime;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "The official containerd, runc and CNI plugins on a host. A runtime that the host \
               already has is left alone.";
    Schema::new(KIND, 0, doc, Runtime::schema())
});

/// Returns the paths of the files that a refresh reads, and that no other object may manage.
fn observed_paths(object: &Value) -> impl Iterator<Item = String> {
    let config = Runtime::of(object).sandbox_image().map(|_| CONFIG_PATH);
    let binaries = CONTAINERD_BINARIES.into_iter().chain(["runc"]).chain(PLUGINS);
    [MARKER, UNIT_PATH].into_iter().chain(config).map(str::to_owned).chain(binaries.map(path_of))
}

impl Resource for ContainerRuntime {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        settings::check(config)
    }

    fn import(&self, _id: &str, _config: &Value) -> Result<Value, Refusal> {
        let detail = "A plan finds an existing container runtime without an import.";
        Err(import_id::refused(detail.to_owned(), "Remove the `import` block."))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let host = Runtime::of(attrs).host().filter(|host| !host.is_dir());
        let Some(host) = host else { return Vec::new() };
        let iptables = Query::Unmet(Requirement::Tools(IPTABLES.to_owned()));
        let mut asks = vec![unit::ask(&host, SERVICE), steps::ask(&host, iptables)];
        // The user's configuration can have the passwords of registries.
        asks.extend(observed_paths(attrs).map(|path| files::ask_secret(&host, &path)));
        let index = Query::File { path: INDEX_PATH.to_owned(), content: WantContent::Always };
        asks.push(steps::ask(&host, index));
        asks.extend(Settings::of(attrs).files().keys().map(|path| files::ask_secret(&host, path)));
        asks
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let [service, iptables, of_files @ ..] = replies else {
            return Seen::Present(attrs.clone());
        };
        let digest = |(path, reply): (String, &Reply)| match reply {
            Reply::File(file) => Some((path, file.sha256.clone())),
            _ => None,
        };
        let found = observed_paths(attrs).zip(of_files).filter_map(digest);
        let (plugins, mut own): (Digests, Digests) =
            found.partition(|(path, _)| path.starts_with(PLUGINS_DIR));
        let is_managed = own.remove(MARKER).is_some();
        if !is_managed {
            own.clear();
        }

        let of_settings = of_files.get(observed_paths(attrs).count()..).unwrap_or_default();
        let drifted = if is_managed { Settings::of(attrs).drifted(of_settings) } else { vec![] };

        let service = match service {
            Reply::Unit(service) if is_managed => Some(service),
            _ => None,
        };
        let seen = [
            Runtime::is_managed(is_managed),
            Runtime::running(service.is_some_and(unit::is_running)),
            Runtime::enabled(service.is_some_and(unit::is_enabled)),
            Runtime::files(own),
            Runtime::drifted_settings((!drifted.is_empty()).then_some(drifted)),
            Runtime::plugins(plugins),
            Runtime::lacks_iptables(iptables.unmet_reason().is_some()),
        ];
        Seen::Present(attrs::with(attrs, seen))
    }

    fn expected(&self, stored: Value) -> Value {
        let plugins = Runtime::of(&stored).cni_plugins().map(|release| release.digests());
        attrs::with(&stored, [Runtime::plugins(plugins), Runtime::lacks_iptables(false)])
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        plan::plan(request)
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let runtime = Runtime::of(request.prior);
        let (Some(host), Some(true)) = (runtime.host(), runtime.is_managed()) else {
            return Vec::new();
        };
        let paths = registries::paths_with_credentials(&Settings::of(request.prior).registries);
        paths.iter().map(|path| files::remove(&host, path)).collect()
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        let uploads = uploads(&after);
        for step in &mut steps {
            if let Op::WriteFile { path, content: content @ Content::Unknown, .. } = &mut step.op
                && let Some(upload) = uploads.iter().find(|upload| upload.path == *path)
            {
                env.check_upload(&upload.source)?;
                *content = file::read(&upload.source, &upload.sha256)?;
            }
        }
        Ok(Realized { after, steps })
    }
}

impl Release {
    /// Returns the checksums of its binaries, by their paths on a host.
    fn digests(&self) -> Digests {
        self.checksums.iter().map(|(name, sha256)| (path_of(name), sha256.clone())).collect()
    }
}

/// A binary that a `container_runtime` can upload.
#[derive(Debug)]
pub struct Upload {
    /// Its path on the host.
    pub path: String,
    /// Its path on this machine.
    pub source: String,
    /// Its SHA-256.
    pub sha256: String,
}

/// Returns the binaries of the releases of a `container_runtime`.
pub fn uploads(object: &Value) -> Vec<Upload> {
    let runtime = Runtime::of(object);
    let mut uploads = Vec::new();
    for release in [runtime.containerd(), runtime.runc(), runtime.cni_plugins()].iter().flatten() {
        for (name, sha256) in &release.checksums {
            let source = format!("{}/{name}", release.directory);
            uploads.push(Upload { path: path_of(name), source, sha256: sha256.clone() });
        }
    }
    uploads
}

/// A release that a host gets, such as `runc 1.6.1`.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InstalledRelease {
    /// A version of containerd.
    Containerd(String),
    /// A version of runc.
    Runc(String),
    /// A version of the CNI plugins.
    CniPlugins(String),
}

impl fmt::Display for InstalledRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InstalledRelease::Containerd(version) => write!(f, "containerd {version}"),
            InstalledRelease::Runc(version) => write!(f, "runc {version}"),
            InstalledRelease::CniPlugins(version) => write!(f, "CNI plugins {version}"),
        }
    }
}

/// Returns the releases from which the change of a `container_runtime` gives its host a binary.
pub fn installed_releases(planned: &Planned) -> Vec<InstalledRelease> {
    let is_written = |path: &String| {
        let mut ops = planned.steps.iter().map(|step| &step.op);
        ops.any(|op| matches!(op, Op::WriteFile { path: written, .. } if written == path))
    };
    let installed_version = |release: Option<Release>| {
        let release = release?;
        release.digests().keys().any(is_written).then_some(release.version)
    };
    let runtime = Runtime::of(&planned.after);
    let releases = [
        installed_version(runtime.containerd()).map(InstalledRelease::Containerd),
        installed_version(runtime.runc()).map(InstalledRelease::Runc),
        installed_version(runtime.cni_plugins()).map(InstalledRelease::CniPlugins),
    ];
    releases.into_iter().flatten().collect()
}

/// Returns the version of containerd in a `container_runtime`, unless that is the user's runtime.
pub fn managed_version(object: &Value) -> Option<String> {
    let runtime = Runtime::of(object);
    if runtime.is_managed()? { Some(runtime.containerd()?.version) } else { None }
}

/// Returns the URLs of the mirrors that a `container_runtime` gives its host, by registry.
pub fn mirrors(object: &Value) -> BTreeMap<String, Vec<String>> {
    let registries = Settings::of(object).registries.into_iter();
    registries.map(|(name, registry)| (name, registry.mirrors().to_vec())).collect()
}

/// Returns true if the change of a `container_runtime` tries new settings of registries, and
/// restarts nothing. Only such a change has a rollback of its own.
pub(crate) fn only_tries_registries(planned: &Planned) -> bool {
    planned.rollback.is_some()
}

/// Returns true if a refreshed `container_runtime` has found Quorate's unit on its host.
pub(crate) fn is_installed(object: &Value) -> bool {
    Runtime::of(object).files().is_some_and(|files| files.contains_key(UNIT_PATH))
}
