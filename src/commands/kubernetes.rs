//! `quorate kubernetes`: hands the control plane's credentials and keys to the operator.

use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, Subcommand};
use quorate_engine::diag::Diagnostic;
use quorate_engine::scope::Target;
use quorate_engine::value::Value;
use quorate_operations::health::diagnosis::age;
use quorate_providers::kubeadm::{CLUSTER, recovery};

use super::snapshot::is_visible_to_git;
use super::status::where_the_state_is;
use crate::backend::audit;
use crate::files::atomic_file;
use crate::keys::identity::now;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::run::session::{registry, with_hosts};

/// The subcommands of `kubernetes`.
#[derive(Clone, Debug, Subcommand)]
pub enum KubernetesCommand {
    /// Save the administrator's kubeconfig from a control plane node to a file.
    #[command(after_help = "Example:\n  quorate kubernetes kubeconfig ~/.kube/config")]
    Kubeconfig(Destination),
    /// Decrypt the control plane's keys and settings into a directory, for a manual recovery.
    #[command(after_help = "Example:\n  quorate kubernetes export-keys ~/keys")]
    ExportKeys(Destination),
}

/// Arguments of the subcommands.
#[derive(Clone, Debug, ClapArgs)]
pub struct Destination {
    /// The path to create, which must not exist.
    path: PathBuf,
    /// The module of the control plane, if the state contains several.
    #[arg(long, value_name = "NAME")]
    target: Option<Target>,
}

/// Runs a subcommand.
pub fn run(context: &mut Context, command: &KubernetesCommand) -> Result<Exit, Stop> {
    let (KubernetesCommand::Kubeconfig(to) | KubernetesCommand::ExportKeys(to)) = command;
    let object = &control_plane(context, to.target.as_ref())?;
    let path = &to.path;
    let mut validity = String::new();
    let mut contexts = Vec::new();
    let written = if let KubernetesCommand::Kubeconfig(_) = command {
        const OPERATION: &str = "kubernetes kubeconfig";
        // Otherwise the history would show a success for a command that fails.
        if path.symlink_metadata().is_ok() {
            return Err(not_written(path, &std::io::ErrorKind::AlreadyExists.into()).into());
        }
        let recovery::AdminKubeconfig { text, not_after, node_contexts, .. } =
            with_hosts(None, async |hosts, _| {
                let kubeconfig = recovery::kubeconfig(hosts, object, now()).await?;
                audit::log_on_host(hosts, &kubeconfig.host, &context.environment.who(), OPERATION)
                    .await;
                Ok(kubeconfig)
            })?;
        audit::record_read_or_warn(context, OPERATION);
        validity = format!(", which expires in {}", age(not_after - now()));
        contexts = node_contexts;
        let parent = std::fs::create_dir_all(path.parent().unwrap_or(Path::new(".")));
        parent.and_then(|()| atomic_file::create_new(path, text.as_bytes()))
    } else {
        let settings = context.config()?.settings;
        let files = recovery::export(object, &*context.identity(&settings)?)?;
        // No host takes part, and these keys cannot be revoked, so they never leave unrecorded.
        audit::record_read(context, "kubernetes export-keys")?;
        let files = files.iter().map(|(name, text)| (name.as_str(), text.as_str()));
        let files: Vec<_> = files.chain([(".gitignore", "*\n")]).collect();
        atomic_file::create_dir(path, &files)
    };
    written.map_err(|error| not_written(path, &error))?;
    if path.is_file() && is_visible_to_git(path) {
        let detail = format!("{} has a certificate that cannot be revoked.", path.display());
        let warning = Diagnostic::warning("Kubeconfig is not ignored by Git", detail);
        let help = "Move the file out of the repository, or add it to .gitignore.";
        context.diagnostics.push(warning.help(help));
    }
    let path = path.display();
    context.ui.line(format_args!(
        "Wrote {path}{validity}. Anyone who can read it controls the cluster."
    ))?;
    if let [current, other, ..] = &contexts[..] {
        context.ui.line(format_args!(
            "It uses {current}, and kubectl does not fail over. If {current} is down, run: kubectl \
             config use-context {other}"
        ))?;
    }
    Ok(Exit::Success)
}

fn not_written(path: &Path, error: &std::io::Error) -> Diagnostic {
    let detail = format!("Creating {} failed: {error}. No file was written.", path.display());
    let help = "Existing files are never overwritten. Name a new path.";
    Diagnostic::error("Cannot write the credentials", detail).help(help)
}

fn control_plane(context: &mut Context, target: Option<&Target>) -> Result<Value, Stop> {
    let state = crate::run::session::peek(context)?;
    let mut matching = Vec::new();
    for (addr, stored) in &state.objects {
        if *addr.block.kind == *CLUSTER && target.is_none_or(|target| target.contains(addr)) {
            matching.extend(stored.value(addr, &registry()));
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
