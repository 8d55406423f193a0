//! The command `quorate adopt`.

pub mod configuration;
pub mod trial_plan;

use std::path::Path;

use clap::Args as ClapArgs;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_operations::adopt::{
    AdoptedControlPlane, NamedHosts, RunningCluster, declined, discover,
};

use super::init;
use super::init::configuration::{common_user, create_file};
use super::init::migrate::InitArgs;
use super::members::ssh_host;
use crate::hosts::with_hosts;
use crate::keys::identity::now;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::wording::text::count;

/// Arguments of `adopt`.
#[derive(Clone, Debug, ClapArgs)]
pub struct AdoptArgs {
    /// Hosts that run members: USER@ADDRESS, ADDRESS or an SSH alias. One host is enough if the
    /// other members are reachable over SSH at their member addresses, with the same settings. It
    /// can also be a control plane node.
    #[arg(value_name = "HOST", required = true)]
    pub hosts: Vec<String>,
}

/// Generates the configuration for a running cluster without changing its hosts.
pub fn run(context: &mut Context, args: &AdoptArgs) -> Result<Exit, Stop> {
    init::must_be_empty()?;
    let users = args.hosts.iter().map(|host| host.rsplit_once('@').map(|(user, _)| user));
    let user = common_user(users, "hosts", "the configuration")?;
    let (mut cluster, mut reasons) = discover_cluster(args, user)?;
    let names: Vec<String> = cluster.members.iter().map(|member| member.name.clone()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    if cluster.control_plane.is_some() {
        reasons = trial_plan::objections(context, configuration::files(&cluster, user, &names))?;
    }
    if !reasons.is_empty() {
        cluster.control_plane = None;
    }
    for finding in cluster.findings(now()) {
        context.diagnostics.push(finding);
    }
    let mut files = configuration::files(&cluster, user, &names);
    // Keep an existing .gitignore.
    files.retain(|(path, _)| path != ".gitignore" || !Path::new(path).exists());
    if let Some((path, _)) = files.iter().find(|(path, _)| Path::new(path).exists()) {
        let detail = format!("{path} already exists. No files were written.");
        let help = help!("Run \"{}\" in an empty directory.", Quorate::Adopt);
        return Err(Diagnostic::error("File already exists", detail).help(help).into());
    }
    for (path, text) in &files {
        create_file(path, text)?;
        context.ui.line(format_args!("Created {path}."))?;
    }
    let id = &cluster.id;
    let names = names.join(", ");
    context.ui.line(format_args!("\nThese files describe the running cluster {id}: {names}."))?;
    if let Some(AdoptedControlPlane { running, .. }) = &cluster.control_plane {
        let nodes = count(running.nodes.len(), "control plane node");
        let workers = count(running.workers.len(), "worker");
        context
            .ui
            .line(format_args!("They also describe its Kubernetes: {nodes} and {workers}."))?;
    }
    // A conversion would download etcd, and has a page of its own.
    let managed = (!cluster.is_stacked()).then(|| configuration::files(&cluster, user, &[]));
    trial_plan::run(context, files, managed)?;
    if !reasons.is_empty() {
        context.diagnostics.push(declined(&reasons));
    }
    init::run(context, &InitArgs { input: true, ..InitArgs::default() })
}

/// Returns the cluster, and why its control plane is not adopted.
fn discover_cluster(
    args: &AdoptArgs,
    user: Option<&str>,
) -> Result<(RunningCluster, Vec<String>), Stop> {
    let host_at = |address: &str| {
        let user = user.map_or_else(String::new, |user| format!("{user}@"));
        ssh_host(&format!("{user}{address}"))
    };
    let addresses =
        args.hosts.iter().map(|host| host.rsplit('@').next().unwrap_or(host).to_owned());
    let addresses: Vec<String> = addresses.collect();
    with_hosts(None, async |hosts, _| {
        let named = NamedHosts::of(hosts, &addresses, &host_at).await;
        let cluster = discover(hosts, &named.members, &host_at).await?;
        Ok(match cluster.find_control_plane(hosts, &named, &host_at).await {
            Ok(control_plane) => (RunningCluster { control_plane, ..cluster }, Vec::new()),
            Err(reasons) => (cluster, reasons),
        })
    })
}
