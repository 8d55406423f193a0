//! The command `quorate adopt`.

pub mod configuration;
pub mod trial_plan;

use std::path::Path;

use clap::Args as ClapArgs;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_operations::adopt::{RunningCluster, discover};

use super::init;
use super::init::configuration::{common_user, create_file};
use super::init::migrate::InitArgs;
use super::status::ssh_host;
use crate::keys::identity::now;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::run::session::with_hosts;

/// Arguments of `adopt`.
#[derive(Clone, Debug, ClapArgs)]
pub struct AdoptArgs {
    /// Hosts that run members: USER@ADDRESS, ADDRESS or an SSH alias. One host is enough if the
    /// other members are reachable over SSH at their member addresses, with the same settings.
    #[arg(value_name = "HOST", required = true)]
    pub hosts: Vec<String>,
}

/// Generates the configuration for a running cluster without changing its hosts.
pub fn run(context: &mut Context, args: &AdoptArgs) -> Result<Exit, Stop> {
    init::must_be_empty()?;
    let users = args.hosts.iter().map(|host| host.rsplit_once('@').map(|(user, _)| user));
    let user = common_user(users, "hosts", "the configuration")?;
    let cluster = discover_cluster(args, user)?;
    for finding in cluster.findings(now()) {
        context.diagnostics.push(finding);
    }
    let names: Vec<&str> = cluster.members.iter().map(|member| &*member.name).collect();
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
    trial_plan::run(context, files, configuration::files(&cluster, user, &[]))?;
    init::run(context, &InitArgs { input: true, ..InitArgs::default() })
}

fn discover_cluster(args: &AdoptArgs, user: Option<&str>) -> Result<RunningCluster, Stop> {
    let host_at = |address: &str| {
        let user = user.map_or_else(String::new, |user| format!("{user}@"));
        ssh_host(&format!("{user}{address}"))
    };
    let addresses =
        args.hosts.iter().map(|host| host.rsplit('@').next().unwrap_or(host).to_owned());
    let addresses: Vec<String> = addresses.collect();
    with_hosts(None, async |hosts, _| Ok(discover(hosts, &addresses, &host_at).await?))
}
