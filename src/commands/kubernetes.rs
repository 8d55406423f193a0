//! `quorate kubernetes`: hands credentials and the control plane's keys to the operator.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args as ClapArgs, Subcommand};
use quorate_engine::addr::{InstanceAddr, ModuleInstance};
use quorate_engine::advice::{Argument, Help, Quorate, Scope, help};
use quorate_engine::config::Config;
use quorate_engine::diag::Diagnostic;
use quorate_engine::scope::Target;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_operations::health::diagnosis::age;
use quorate_providers::kubeadm::credentials::{self, Holder, IssuedKubeconfig, KubeconfigRequest};
use quorate_providers::kubeadm::resource::user::{self, User};
use quorate_providers::kubeadm::spec::user_name;
use quorate_providers::kubeadm::{CLUSTER, recovery};

use super::members::where_the_state_is;
use super::snapshot::is_visible_to_git;
use crate::args::duration;
use crate::backend::audit;
use crate::files::atomic_file;
use crate::hosts::with_hosts;
use crate::keys::identity::{LocalIdentity, now};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::run::session::peek;

/// The subcommands of `kubernetes`.
#[derive(Clone, Debug, Subcommand)]
pub enum KubernetesCommand {
    /// Issue a kubeconfig for one of the users, or for an administrator if none are declared.
    #[command(after_help = "Examples:\n  quorate kubernetes kubeconfig ~/.kube/config\n  \
                            quorate kubernetes kubeconfig alice.conf -user=alice -valid-for=90d")]
    Kubeconfig(KubeconfigArgs),
    /// Decrypt the control plane's keys and settings into a directory, for a manual recovery.
    #[command(after_help = "Example:\n  quorate kubernetes export-keys ~/keys")]
    ExportKeys(Destination),
}

/// Arguments of both subcommands.
#[derive(Clone, Debug, ClapArgs)]
pub struct Destination {
    /// The path to create, which must not exist.
    path: PathBuf,
    /// The module of the control plane, if the state contains several.
    #[arg(long, value_name = "NAME")]
    target: Option<Target>,
}

/// Arguments of `kubernetes kubeconfig`.
#[derive(Clone, Debug, ClapArgs)]
pub struct KubeconfigArgs {
    #[command(flatten)]
    to: Destination,
    /// A name in `users`. Defaults to the only one, or else to your login name.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The lifetime of the certificate, such as 12h or 90d.
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = lifetime)]
    valid_for: Duration,
}

/// A certificate counts in seconds, and kubeadm's durations end at 292 years.
fn lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = duration(text)?;
    if !(Duration::from_mins(1)..=Duration::from_hours(100 * 365 * 24)).contains(&lifetime) {
        return Err("the lifetime must be between 1m and 36500d".to_owned());
    }
    Ok(lifetime)
}

/// Runs a subcommand.
pub fn run(context: &mut Context, command: &KubernetesCommand) -> Result<Exit, Stop> {
    match command {
        KubernetesCommand::Kubeconfig(args) => kubeconfig(context, args)?,
        KubernetesCommand::ExportKeys(to) => export_keys(context, to)?,
    }
    Ok(Exit::Success)
}

fn kubeconfig(context: &mut Context, args: &KubeconfigArgs) -> Result<(), Stop> {
    const OPERATION: &str = "kubernetes kubeconfig";
    let path = &args.to.path;
    let state = peek(context)?;
    let (addr, cluster) = control_plane(&state, args.to.target.as_ref())?;
    // Otherwise the history would show a success for a command that fails.
    if path.symlink_metadata().is_ok() {
        return Err(not_written(path, &std::io::ErrorKind::AlreadyExists.into()).into());
    }
    let config = usable_config(context);
    let users = User::all_in(&state, &registry(), &addr.module);
    // A first apply that has failed must not lead to a certificate that cannot be revoked.
    if users.is_empty() && config.as_ref().is_some_and(|it| declares_users(it, &addr.module)) {
        return Err(no_user_yet(&addr.module).into());
    }
    let user = select_user(&users, args.user.as_deref(), &context.environment.login())?;
    let who = context.environment.who();
    let holder = match user {
        Some((_, user)) => Holder::User(user.username.clone()),
        None => Holder::Administrator(user_name::of_login(&who)),
    };
    let request = KubeconfigRequest { holder, lifetime: args.valid_for };
    // If this is not the identity of the state, a node signs.
    let identity = config
        .and_then(|config| LocalIdentity::of(&context.environment, &config.settings).ok())
        .unwrap_or_else(|| LocalIdentity::from_environment(&context.environment));
    let issued = with_hosts(None, async |hosts, _| {
        let issued = credentials::issue(hosts, &cluster, &request, &identity).await?;
        if let Some(host) = &issued.host {
            audit::log_on_host(hosts, host, &who, OPERATION).await;
        }
        Ok(issued)
    })?;
    audit::record_read_or_warn(context, OPERATION);
    std::fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))
        .and_then(|()| atomic_file::create_new(path, issued.text.as_bytes()))
        .map_err(|error| not_written(path, &error))?;
    if is_visible_to_git(path) {
        let detail = format!("{} has a private key for the cluster.", path.display());
        let warning = Diagnostic::warning("Kubeconfig is not ignored by Git", detail);
        let help = "Move the file out of the repository, or add it to .gitignore.";
        context.diagnostics.push(warning.help(help));
    }
    describe(context, path, &issued, user)
}

/// Returns `None` if the configuration has an error. An edit that is half done must not keep an
/// operator from the cluster, and the next plan reports it.
fn usable_config(context: &mut Context) -> Option<Config> {
    let earlier = context.diagnostics.len();
    let config = context.config().ok();
    context.diagnostics.split_off(earlier);
    config
}

/// Returns true if the call of a module sets `users`.
fn declares_users(config: &Config, module: &ModuleInstance) -> bool {
    let mut parent = module.path();
    let Some(name) = parent.0.pop() else { return false };
    let call = config.modules.get(&parent).and_then(|parent| parent.calls.get(&name));
    call.is_some_and(|call| call.is_builtin() && call.arguments.contains_key("users"))
}

/// Returns `None` if the cluster has no users, and none was requested.
fn select_user<'u>(
    users: &'u BTreeMap<InstanceAddr, User>,
    requested: Option<&str>,
    login: &str,
) -> Result<Option<(&'u InstanceAddr, &'u User)>, Diagnostic> {
    if requested.is_none() && users.len() <= 1 {
        return Ok(users.iter().next());
    }
    let name = requested.map_or_else(|| user_name::of_login(login), str::to_owned);
    if let Some(found) = users.iter().find(|(_, user)| user.name == name) {
        return Ok(Some(found));
    }
    let names: Vec<&str> = users.values().map(|user| user.name.as_str()).collect();
    let known = match &names[..] {
        [] => "It has no users.".to_owned(),
        _ => format!("Its users are: {}.", names.join(", ")),
    };
    let detail = format!("The cluster has no user {name:?}. {known} No file was written.");
    let apply = Quorate::Apply.scope(Scope::AsWritten);
    let help = match requested {
        Some(_) => help!("Add the name to `users` in the cluster's module, and run `{}`.", apply),
        None => {
            help!("Select one with -user=NAME, or add yourself to `users` and run `{}`.", apply)
        }
    };
    Err(Diagnostic::error("Cannot select a user", detail).help(help))
}

fn no_user_yet(module: &ModuleInstance) -> Diagnostic {
    let detail = format!(
        "{module} sets `users`, but the state has none that is fully applied. No file was written."
    );
    let only_users = Argument::Target(format!("{module}.{}.this", user::KIND));
    let help = help!(
        "Put a name in `users`, and apply. If another change fails, apply only the users: {}",
        Quorate::Apply.with(only_users).scope(Scope::AsWritten)
    );
    Diagnostic::error("Cannot select a user", detail).help(help)
}

fn describe(
    context: &mut Context,
    path: &Path,
    issued: &IssuedKubeconfig,
    user: Option<(&InstanceAddr, &User)>,
) -> Result<(), Stop> {
    let path = path.display();
    let lifetime = age(issued.not_after - now());
    let text: Help = match user {
        Some((addr, User { name, role, .. })) => help!(
            "Wrote {path} for {name}, who has the ClusterRole {role}. It expires in {lifetime}.\n\
             If it leaks, run:\n  {}",
            Quorate::Apply.with(Argument::Replace(addr.to_string())).scope(Scope::AsWritten)
        ),
        None => help!(
            "Wrote {path}, which expires in {lifetime}. Anyone who can read it controls the \
             cluster.\nIt cannot be revoked, unlike the kubeconfig of a name in `users`. See \
             docs/access.md."
        ),
    };
    let mut page = context.ui.page();
    page.advise(text)?;
    page.flush()?;
    if let [current, other, ..] = &issued.node_contexts[..] {
        context.ui.line(format_args!(
            "It uses {current}, and kubectl does not fail over. If {current} is down, run: kubectl \
             config use-context {other}"
        ))?;
    }
    Ok(())
}

fn export_keys(context: &mut Context, to: &Destination) -> Result<(), Stop> {
    let (_, cluster) = control_plane(&peek(context)?, to.target.as_ref())?;
    let settings = context.config()?.settings;
    let files = recovery::export(&cluster, &*LocalIdentity::shared(context, &settings)?)?;
    // No host takes part, and these keys cannot be revoked, so they never leave unrecorded.
    audit::record_read(context, "kubernetes export-keys")?;
    let files = files.iter().map(|(name, text)| (name.as_str(), text.as_str()));
    let files: Vec<_> = files.chain([(".gitignore", "*\n")]).collect();
    atomic_file::create_dir(&to.path, &files).map_err(|error| not_written(&to.path, &error))?;
    let path = to.path.display();
    context.ui.line(format_args!("Wrote {path}. Anyone who can read it controls the cluster."))?;
    Ok(())
}

fn not_written(path: &Path, error: &std::io::Error) -> Diagnostic {
    let detail = format!("Creating {} failed: {error}. No file was written.", path.display());
    let help =
        "Existing files are never overwritten. Move the earlier one away, or name a new path.";
    Diagnostic::error("Cannot write the credentials", detail).help(help)
}

fn control_plane(state: &State, target: Option<&Target>) -> Result<(InstanceAddr, Value), Stop> {
    let mut matching = Vec::new();
    for (addr, stored) in &state.objects {
        if *addr.block.kind == *CLUSTER && target.is_none_or(|target| target.contains(addr)) {
            matching.extend(stored.value(addr, &registry()).map(|object| (addr.clone(), object)));
        }
    }
    let help = match &matching[..] {
        [only] => return Ok(only.clone()),
        [] if state.objects.is_empty() => where_the_state_is(),
        [] => {
            "Apply the module `builtin:control-plane`, or `capture_kubernetes_keys = true`.".into()
        }
        _ => "Select one with -target=module.NAME.".into(),
    };
    let detail = format!("The state has the keys of {} matching control planes.", matching.len());
    Err(Diagnostic::error("Cannot select a control plane", detail).help(help).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_is_the_requested_one_or_the_only_one_or_the_operator() {
        for (names, requested, login, expected) in [
            (&[][..], None, "ada", Ok(None)),
            (&[], Some("ada"), "ada", Err("It has no users")),
            (&["bob"], None, "ada", Ok(Some("bob"))),
            (&["bob"], Some("ada"), "bob", Err("Its users are: bob")),
            (&["ada", "bob"], Some("bob"), "ada", Ok(Some("bob"))),
            (&["CORP-ada", "bob"], None, "CORP\\ada", Ok(Some("CORP-ada"))),
            (&["ada", "bob"], None, "eve", Err("Its users are: ada, bob")),
        ] {
            let mut users = BTreeMap::new();
            for name in names {
                let addr = format!("kubernetes_user.this[{name:?}]").parse().unwrap();
                let user = User { name: (*name).into(), role: "view".into(), username: "x".into() };
                users.insert(addr, user);
            }
            match (select_user(&users, requested, login), expected) {
                (Ok(found), Ok(name)) => assert_eq!(found.map(|(_, user)| &*user.name), name),
                (Err(error), Err(part)) => assert!(error.detail.contains(part), "{error:?}"),
                (found, _) => panic!("{names:?}, {requested:?}: {found:?}"),
            }
        }
    }
}
