//! Prevents the state or a confined configuration from running code with the user's privileges.
//!
//! Each setting that runs code or reaches the files of this machine needs a grant, such as
//! `config_file=PATH`. The configuration grants its own settings; `QUORATE_ALLOW` grants others.
//! A host or an endpoint also needs a grant if a command sends it data or keys without a plan.
//! So does a CA that a command gives to clients.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use quorate_engine::config::{Missing, Passphrase, UnsealMethods, VarInputs, load, root_values};
use quorate_engine::config_graph::build;
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::evaluation::Inputs;
use quorate_engine::plan::configured_values;
use quorate_engine::resource::is_tombstone;
use quorate_engine::source::Sources;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::WorldError;
use quorate_providers::etcd::backup::bucket::Bucket;
use quorate_providers::etcd::clients::endpoint;
use quorate_providers::etcd::restore::Cluster;
use quorate_providers::modules::builtin_modules;
use quorate_providers::transport::{Permit, error};

use crate::context::{Context, Stop};
use crate::environment::Environment;
use crate::session::{self, registry};
use crate::text::shell_word;

/// The summary of the error for a setting without a grant.
pub const UNTRUSTED: &str = "Untrusted setting";
/// The default directory of simulated hosts. It stays usable after their last host is removed.
const SIMULATED_HOSTS: &str = "root_dir=hosts";
/// The repositories of kubeadm's etcd images, which a configuration uses without naming them.
const DEFAULT_IMAGES: [&str; 2] = ["registry.k8s.io/etcd:", "k8s.gcr.io/etcd:"];

/// Returns the check for the connections of a run on a configuration. With `only_configured`, it
/// also rejects SSH hosts that only the state names.
pub fn permit(environment: &Environment, inputs: &Inputs, only_configured: bool) -> Box<Permit> {
    let inputs = inputs.clone();
    let require = requirement(environment, move || Some(inputs));
    Box::new(move |connection| {
        let host = Value::object(connection.attrs());
        let destination = host_grant(&host).filter(|_| only_configured);
        connection_grants(&host).iter().chain(&destination).try_for_each(&require)
    })
}

/// Checks that the hosts of `objects` and the endpoints of `cluster` are granted. Commands that
/// exchange data or keys with them without a plan call this first.
pub fn check_destinations(
    context: &Context,
    inputs: Option<Inputs>,
    objects: &[Value],
    cluster: Option<&Cluster>,
) -> Result<(), Stop> {
    let environment = context.environment.clone();
    let require =
        requirement(&context.environment, || inputs.or_else(move || checkout(&environment)));
    let hosts = objects.iter().filter_map(host_grant);
    Ok(require_all(require, hosts.chain(cluster.into_iter().flat_map(endpoint_grants)))?)
}

/// Checks that the `pki_ca` objects and the endpoints that a client is given are granted.
pub fn check_client(context: &Context, cas: &[Value], cluster: &Cluster) -> Result<(), Stop> {
    let environment = &context.environment;
    let require = requirement(environment, || checkout(environment));
    Ok(require_all(require, cas.iter().map(ca_grant).chain(endpoint_grants(cluster)))?)
}

/// Checks that a bucket is granted, because it receives credentials and supplies snapshots.
pub fn check_bucket(
    environment: &Environment,
    inputs: Option<Inputs>,
    bucket: &Bucket,
) -> Result<(), Diagnostic> {
    let require = requirement(environment, || inputs.or_else(|| checkout(environment)));
    require(&bucket_grant(bucket)).map_err(|error| error.diagnostic())
}

/// Reports all missing grants at once, in the form that `QUORATE_ALLOW` takes.
fn require_all(
    require: impl Fn(&String) -> Result<(), WorldError>,
    grants: impl IntoIterator<Item = String>,
) -> Result<(), WorldError> {
    let missing: Vec<_> = grants.into_iter().filter(|grant| require(grant).is_err()).collect();
    if missing.is_empty() { Ok(()) } else { require(&missing.join(",")) }
}

/// Returns the check for a mirror of etcd releases, which can be any URL or local directory.
pub fn mirror_permit(
    environment: &Environment,
) -> impl Fn(&str) -> Result<(), Diagnostic> + Send + Sync + use<> {
    let require = environment.confinement().map(|_| requirement(environment, || None));
    move |mirror| {
        let grant = format!("etcd_mirror={mirror}");
        require.iter().try_for_each(|require| require(&grant)).map_err(|error| error.diagnostic())
    }
}

/// Checks that the state's host connections and the executables of `members` are granted. Commands
/// that use the hosts without creating a plan call this first.
pub fn check_state(context: &Context, state: &State, members: &[Value]) -> Result<(), Stop> {
    let (environment, registry) = (context.environment.clone(), registry());
    let require = requirement(&context.environment, move || checkout(&environment));
    let objects = state.objects.iter().filter(|(addr, _)| !is_tombstone(addr));
    let objects = objects.filter_map(|(addr, stored)| stored.value(addr, &registry));
    let grants = objects.flat_map(|object| connection_grants(&object));
    let mut grants = grants.chain(members.iter().flat_map(executable_grants));
    Ok(grants.try_for_each(|grant| require(&grant))?)
}

/// Returns true if the host connections of an object in the state are granted.
pub fn may_connect(environment: &Environment, object: &Value) -> bool {
    let require = requirement(environment, || checkout(environment));
    connection_grants(object).iter().all(|grant| require(grant).is_ok())
}

/// Checks that a confined configuration names only files of its own, or granted ones. `text` is the
/// path as it is configured.
pub fn check_path(environment: &Environment, text: &str, path: &Path) -> Result<(), Diagnostic> {
    if !environment.files().is_outside(path) {
        return Ok(());
    }
    requirement(environment, || None)(&format!("path={text}")).map_err(|error| error.diagnostic())
}

/// Checks that the backend URLs in a confined configuration are granted, because they receive the
/// credentials in the environment.
pub fn check_backend<'u>(
    environment: &Environment,
    urls: impl Iterator<Item = &'u str>,
) -> Result<(), Diagnostic> {
    let urls = urls.filter(|_| environment.confinement().is_some());
    let grants: BTreeSet<_> = urls.map(|url| format!("backend={url}")).collect();
    require_all(requirement(environment, || None), grants).map_err(|error| error.diagnostic())
}

/// Checks the identity and passphrase files of a `seal` block.
pub fn check_seal(environment: &Environment, seal: &UnsealMethods) -> Result<(), Diagnostic> {
    let passphrase = match &seal.passphrase {
        Some(Passphrase::File(file)) => Some(file),
        _ => None,
    };
    let mut files = seal.identity.iter().chain(passphrase);
    files.try_for_each(|text| check_path(environment, text, &environment.path(text)))
}

/// Reads the state without locking it, for a command that connects to its hosts.
pub fn peek(context: &mut Context) -> Result<State, Stop> {
    let state = session::peek(context)?;
    check_state(context, &state, &[]).map(|()| state)
}

/// Loads the configuration of the working directory without reporting errors. Variables that have
/// no value are unknown.
pub fn checkout(environment: &Environment) -> Option<Inputs> {
    let (sources, diagnostics) = (&mut Sources::default(), &mut Diagnostics::default());
    let files = Arc::new(environment.files());
    let config = Arc::new(load(".", &*files, &builtin_modules(), sources, diagnostics).ok()?);
    let given = VarInputs { environment: &environment.variables().0, command_line: &[] };
    let variables = root_values(&config, given, Missing::Unknown, &*files, sources, diagnostics);
    let variables = variables.unwrap_or_default();
    Some(Inputs { config, variables, registry: registry(), files, now: 0 })
}

/// Returns a check that fails unless a setting is granted. Most runs need no grant, so the
/// configuration is evaluated on first use.
fn requirement<F: FnOnce() -> Option<Inputs> + Send>(
    environment: &Environment,
    inputs: F,
) -> impl Fn(&String) -> Result<(), WorldError> + Send + Sync + use<F> {
    let allowed = environment.get("QUORATE_ALLOW").unwrap_or_default();
    let is_confined = environment.confinement().is_some();
    let configured = LazyLock::new(move || configured_grants(inputs(), is_confined));
    move |grant| {
        if allowed.to_string_lossy().split(',').any(|allowed| allowed == grant)
            || (!is_confined && grant == SIMULATED_HOSTS)
            || configured.contains(grant)
        {
            return Ok(());
        }
        let detail = match is_confined {
            true => format!("QUORATE_CONFINE is set, so {grant} requires your consent."),
            false => format!("{grant} is in the state, but not in the configuration."),
        };
        let detail = format!("{detail} It could run code or expose data, so it was not used.");
        let help = format!("If you trust this setting, set QUORATE_ALLOW={}.", shell_word(grant));
        Err(error::world(UNTRUSTED, detail, &help))
    }
}

fn configured_grants(inputs: Option<Inputs>, is_confined: bool) -> BTreeSet<String> {
    let values = inputs.and_then(|inputs| {
        let config_graph = build(&inputs.config, &mut Diagnostics::default()).ok()?;
        Some(configured_values(&inputs, &config_graph))
    });
    let objects = values.unwrap_or_default();
    let values = || objects.iter().map(|(_, value)| value);
    let connections = values().filter(|_| !is_confined).flat_map(connection_grants);
    let buckets = values().filter(|_| !is_confined).filter_map(Bucket::of);
    let connections = connections.chain(buckets.map(|bucket| bucket_grant(&bucket)));
    let destinations = values().filter_map(host_grant).chain(values().filter_map(endpoint_grant));
    let executables = values().flat_map(executable_grants);
    let cas = objects.iter().filter(|(addr, _)| &*addr.block.kind == "pki_ca");
    let cas = cas.map(|(_, ca)| ca_grant(ca));
    connections.chain(destinations).chain(executables).chain(cas).collect()
}

/// Returns the grant for the SSH destination of a host, or of the object's host.
fn host_grant(value: &Value) -> Option<String> {
    let host = value.attr("host").unwrap_or(value);
    let text = |name| host.attr(name).and_then(Value::as_str);
    text("transport").filter(|transport| *transport == "ssh")?;
    let user = text("user").map(|user| format!("{user}@")).unwrap_or_default();
    let port = host.attr("port").and_then(Value::as_number).map(|port| format!("/{port}"));
    Some(format!("host={user}{}{}", text("address").unwrap_or_default(), port.unwrap_or_default()))
}

/// Returns the grant for a `pki_ca`. The configuration knows only the name of a generated CA.
fn ca_grant(ca: &Value) -> String {
    format!("ca={}", ca.attr("common_name").and_then(Value::as_str).unwrap_or_default())
}

fn bucket_grant(bucket: &Bucket) -> String {
    format!("bucket={}", bucket.address())
}

fn endpoint_grants(cluster: &Cluster) -> impl Iterator<Item = String> {
    cluster.members.iter().filter_map(|member| endpoint_grant(&member.object))
}

fn endpoint_grant(member: &Value) -> Option<String> {
    endpoint(member).map(|url| format!("endpoint={url}"))
}

/// Returns the grants for all hosts in a value. An SSH configuration file can run commands.
fn connection_grants(value: &Value) -> Vec<String> {
    let text = |name| value.attr(name).and_then(Value::as_str);
    let own = match text("transport") {
        Some("local") => Some("transport=local".to_owned()),
        Some("directory") => {
            let root = Path::new(text("root").unwrap_or_default());
            let dir = root.file_name().and(root.parent()).unwrap_or(root);
            Some(format!("root_dir={}", dir.display()))
        }
        Some(_) => text("config_file").map(|path| format!("config_file={path}")),
        None => None,
    };
    own.into_iter().chain(value.parts().flat_map(connection_grants)).collect()
}

/// Returns the grants for running a member's etcd.
fn executable_grants(member: &Value) -> Vec<String> {
    let text = |name| member.attr(name).and_then(Value::as_str);
    let is_default = |image: &&str| {
        let mut tags = DEFAULT_IMAGES.iter().filter_map(|prefix| image.strip_prefix(prefix));
        tags.any(|tag| !tag.contains('/'))
    };
    let image = text("image").filter(|image| !is_default(image));
    let binary = text("binary").map(|path| format!("binary={path}"));
    binary.into_iter().chain(image.map(|image| format!("image={image}"))).collect()
}
