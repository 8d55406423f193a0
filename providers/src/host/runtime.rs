//! `container_runtime`: installs the distribution's containerd on a host that has no runtime.
//!
//! A runtime that exists is never changed or removed, whoever installed it. A package, a file and a
//! service could not promise that: they would put containerd back after the operator has replaced
//! it, and a `for_each` cannot depend on the facts of a host that may be unreachable.

use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Expect, Host, Op, Query, Reply, Step, UnitVerb};

use super::facts::Facts;
use super::files::{self, WantedFile};
use super::{place, steps, unit};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::attributes;
use crate::{attrs, import_id};

/// The name of the resource type.
pub const KIND: &str = "container_runtime";

/// An empty directory that exists until an installation has finished.
const MARKER: &str = "/etc/containerd/quorate-installing";
const PACKAGE: &str = "containerd";
const SERVICE: &str = "containerd.service";
const CONFIG_PATH: &str = "/etc/containerd/config.toml";
/// Debian's own file has the cgroupfs driver, and looks for CNI plugins where no CNI installs them.
/// containerd 1 and 2 both read this format.
const CONFIG: &str = include_str!("containerd.toml");
/// The CNI plugins run iptables, and kubeadm before 1.32 requires conntrack.
const PACKAGES: [&str; 4] = [PACKAGE, "containernetworking-plugins", "conntrack", "iptables"];
const PACKAGED_PLUGINS: &str = "/usr/lib/cni/.";
const PLUGINS: &str = "/opt/cni/bin";
const LIMIT: Duration = Duration::from_secs(120);

attributes! {
    /// The container runtime of a host.
    struct Runtime {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// True if an installation was interrupted after the package.
        computed is_unfinished: Option<bool> [volatile()],
    }
}

/// The resource type `container_runtime`.
#[derive(Debug)]
pub struct ContainerRuntime;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "Installs containerd with apt if a host has no container runtime, and never changes \
               one.";
    Schema::new(KIND, 0, doc, Runtime::schema())
});

impl Resource for ContainerRuntime {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, _id: &str, _config: &Value) -> Result<Value, Refusal> {
        let detail = "A plan finds an existing container runtime without an import.";
        Err(import_id::refused(detail.to_owned(), "Remove the `import` block."))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Some(host) = Runtime::of(attrs).host() else { return Vec::new() };
        vec![
            steps::ask(&host, Query::Directory { path: MARKER.to_owned() }),
            steps::ask(&host, Query::Package { name: PACKAGE.to_owned() }),
        ]
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        // Without the package, any runtime is one that the operator has installed since.
        let is_unfinished = matches!(replies, [Reply::Directory { .. }, Reply::Value(_)]);
        Seen::Present(attrs::with(attrs, [Runtime::is_unfinished(is_unfinished)]))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let host = Runtime::read(request.proposed)?.host;
        let seen = Runtime::of(request.prior.or(request.found).unwrap_or(&Value::NULL));
        let steps = if host.is_dir() {
            Vec::new()
        } else if lacks_runtime(request) {
            [configure(&host), install(&host)].concat()
        } else if seen.is_unfinished() == Some(true) {
            install(&host)
        } else {
            Vec::new()
        };
        let after = attrs::with(request.proposed, [Runtime::is_unfinished(false)]);
        let replace = place::moved(request.prior, &after);
        Ok(Planned { replace, ..Planned::new(after, steps) })
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }
}

/// Decides from the host's facts, because the refresh of an object that moves reads the old host.
fn lacks_runtime(request: &PlanRequest<'_>) -> bool {
    let Some(facts) = Facts::about(request.config) else { return false };
    if let Some(has_runtime) = facts.has_container_runtime {
        return !has_runtime;
    }
    // An offline plan takes a new host to be like the recorded ones, or else to be fresh.
    request.prior.is_none() && facts.container_runtime.and_then(|runtime| runtime.name).is_none()
}

/// Writes the configuration. It precedes the package, so that containerd never starts without it,
/// even after a power cut.
fn configure(host: &Host) -> Vec<Step> {
    let file = WantedFile::new(CONFIG_PATH, 0o644, Content::Plain(CONFIG.as_bytes().into()));
    let root = || "root".to_owned();
    let mark = Op::MakeDir { path: MARKER.to_owned(), mode: 0o755, owner: root(), group: root() };
    vec![
        Step::on(host, mark),
        // A package that was removed leaves its configuration behind.
        Step::on(host, Op::HideFile { path: CONFIG_PATH.to_owned() }),
        Step::on(host, files::write(&file, Expect::Anything)),
    ]
}

fn install(host: &Host) -> Vec<Step> {
    // CNIs such as Flannel expect the standard plugins. They mount that directory into a container,
    // where symbolic links would dangle.
    let copy = ["cp", "-RLp", "--remove-destination", PACKAGED_PLUGINS, PLUGINS];
    vec![
        Step::on(host, Op::InstallPackages { packages: PACKAGES.map(str::to_owned).into() }),
        steps::run(host, &["install", "-d", PLUGINS], LIMIT),
        steps::run(host, &copy, LIMIT),
        Step::on(host, Op::DaemonReload),
        unit::unit(host, SERVICE, UnitVerb::Enable),
        unit::unit(host, SERVICE, UnitVerb::Start),
        Step::on(host, Op::RemoveDir { path: MARKER.to_owned() }),
    ]
}
