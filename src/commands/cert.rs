//! The commands `quorate cert issue`, `quorate cert list` and `quorate cert forget`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args as ClapArgs, Subcommand};
use quorate_engine::advice::{Argument, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{IssuedCertificate, Issuer, RemovedCa};
use quorate_engine::scope::Target;
use quorate_engine::state::{Entry, LockedState, State};
use quorate_engine::suggest::did_you_mean;
use quorate_operations::clients::{ClientName, certificate_status, endpoints, issue, trusted_cas};
use quorate_operations::health::report::report_on_nodes;
use quorate_providers::etcd::find_cluster;
use quorate_providers::kubeadm::status::Kubernetes;
use serde_json::json;

use super::state::edit::record;
use crate::args::{LockArgs, duration};
use crate::backend::lock_state;
use crate::files::atomic_file;
use crate::hosts::with_hosts;
use crate::keys::identity::{LocalIdentity, now};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::run::session::{finish_run, peek};
use crate::trust::signers;
use crate::view::kubernetes::write_certificates;
use crate::wording::text::{clean, rfc3339};

/// The subcommands of `cert`.
#[derive(Clone, Debug, Subcommand)]
pub enum CertCommand {
    /// Issue a client certificate. It grants full access to the data.
    #[command(after_help = "Example:\n  quorate cert issue patroni -valid-for=90d")]
    Issue(IssueArgs),
    /// List etcd's unexpired certificates, and those of the Kubernetes nodes. To revoke one of
    /// etcd's, add it to revoked_serials.
    #[command(after_help = "Example:\n  quorate cert list")]
    List,
    /// Forget a CA that a rotation has removed, so that no revert trusts it again.
    #[command(after_help = "Example:\n  quorate cert forget etcd-ca")]
    Forget(ForgetArgs),
}

/// Arguments of `cert forget`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ForgetArgs {
    /// The name that the CA had in certificate_authorities, or its address.
    ca: String,
    /// State locking options.
    #[command(flatten)]
    lock: LockArgs,
}

/// Arguments of `cert issue`.
#[derive(Clone, Debug, ClapArgs)]
pub struct IssueArgs {
    /// The client's name, which becomes the certificate's common name.
    #[arg(value_parser = client_name)]
    name: String,
    /// The directory to create for ca.crt, tls.crt and tls.key (default: NAME).
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print a Kubernetes Secret named NAME-etcd instead of writing files.
    #[arg(long, conflicts_with = "out")]
    secret: bool,
    /// Make NAME the organization instead, for a client that sends a password to etcd's JSON
    /// gateway, such as Patroni.
    #[arg(long)]
    no_common_name: bool,
    /// The lifetime of the certificate, such as 12h or 90d.
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = duration)]
    valid_for: Duration,
    /// The etcd cluster, if the state contains several.
    #[arg(long, value_name = "NAME")]
    target: Option<Target>,
    /// State locking options.
    #[command(flatten)]
    lock: LockArgs,
}

/// Accepts the names that are valid as a common name, a directory and a Kubernetes object.
fn client_name(text: &str) -> Result<String, &'static str> {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'))
    };
    let is_valid = text.len() <= 64 && text.split(['-', '.']).all(is_word);
    let rule = "use up to 64 lowercase letters and digits, separated by single '-' or '.'";
    if is_valid { Ok(text.to_owned()) } else { Err(rule) }
}

/// Runs a subcommand.
pub fn run(context: &mut Context, command: &CertCommand) -> Result<Exit, Stop> {
    match command {
        CertCommand::Issue(args) => {
            let mut locked = lock_state(context, "cert issue", args.lock.lock_timeout)?;
            let outcome = hand_out(context, &mut locked, args);
            finish_run(context, &mut locked, outcome)
        }
        CertCommand::List => list(context),
        CertCommand::Forget(args) => forget(context, args),
    }
}

/// Deletes the certificate of a removed CA. That changes no host: the members already reject it.
fn forget(context: &mut Context, args: &ForgetArgs) -> Result<Exit, Stop> {
    let mut locked = lock_state(context, "cert forget", args.lock.lock_timeout)?;
    let removed = find_removed_ca(locked.state(), &args.ca)?.clone();
    let address = &removed.address;
    if removed.is_forgotten() {
        context.ui.line(format_args!("{address} is already forgotten."))?;
        return Ok(Exit::Success);
    }
    record(
        context,
        &mut locked,
        &[Entry::CaForgotten { fingerprint: removed.fingerprint.clone() }],
    )?;
    context.ui.line(format_args!("Forgot {address}. No revert can trust it again."))?;
    Ok(Exit::Success)
}

/// Returns the removed CA with a name or an address. One that is not forgotten yet comes first.
fn find_removed_ca<'s>(state: &'s State, wanted: &str) -> Result<&'s RemovedCa, Diagnostic> {
    let is_wanted = |ca: &&RemovedCa| ca.name == wanted || ca.address.to_string() == wanted;
    let (forgotten, kept): (Vec<&RemovedCa>, Vec<&RemovedCa>) =
        state.removed_cas.iter().filter(is_wanted).partition(|ca| ca.is_forgotten());
    match kept[..] {
        [only] => return Ok(only),
        [] => {}
        _ => {
            let detail = format!("Several clusters have removed a CA named {wanted}.");
            let mut help = help!("Nothing was changed. Name one by its address:");
            for ca in kept {
                help += help!(
                    "\n  {}",
                    Quorate::CertForget.with(Argument::Address(ca.address.to_string()))
                );
            }
            return Err(Diagnostic::error("Ambiguous CA name", detail).help(help));
        }
    }
    // An earlier CA of that name must not make this look like a success.
    let is_trusted = state.objects.iter().any(|(addr, stored)| {
        let name = &stored.record.attributes()["common_name"];
        &*addr.block.kind == "pki_ca" && (name == wanted || addr.to_string() == wanted)
    });
    if is_trusted {
        let detail = format!("The CA {wanted} has not been removed. Nothing was changed.");
        let help = "Finish all three steps of the rotation first: see docs/certificates.md.";
        return Err(Diagnostic::error("CA is still trusted", detail).help(help));
    }
    forgotten.last().copied().ok_or_else(|| {
        let names: Vec<String> = state.removed_cas.iter().map(|ca| ca.name.clone()).collect();
        let detail = format!("The state keeps no removed CA named {wanted}. Nothing was changed.");
        Diagnostic::error("CA not found", detail).maybe_help(did_you_mean(wanted, &names))
    })
}

fn list(context: &mut Context) -> Result<Exit, Stop> {
    let state = peek(context)?;
    let now = rfc3339(now());
    let status = certificate_status(&state, &registry());
    // A removed CA can be back: under another name, or in a state that was pushed.
    let trusted = trusted_cas(&state, &registry());
    let is_removed = |issuer: &Issuer| {
        !trusted.contains(&issuer.fingerprint)
            && state.removed_cas.iter().any(|removed| removed.fingerprint == issuer.fingerprint)
    };
    let mut rows = vec![["NAME", "SERIAL", "EXPIRES", "ISSUER", "STATUS"].map(str::to_owned)];
    for issued in state.certificates.iter().filter(|issued| issued.not_after >= now) {
        let IssuedCertificate { name, serial, not_after, issuer, .. } = issued.clone();
        let status = match &issuer {
            Some(issuer) if is_removed(issuer) => "CA removed".to_owned(),
            _ => status(&serial),
        };
        let issuer = issuer.map_or_else(|| "unknown".to_owned(), |issuer| issuer.subject);
        rows.push([name, serial, not_after, issuer, status]);
    }
    let name_width = rows.iter().map(|[name, ..]| name.len()).fold(0, usize::max);
    // Quorate's serial numbers have 16 digits, and those of a signer up to 42.
    let serial_width = rows.iter().map(|[_, serial, ..]| serial.len()).fold(16, usize::max);
    let issuer_width = rows.iter().map(|[.., issuer, _]| issuer.len()).fold(0, usize::max);
    for [name, serial, expiry, issuer, status] in rows {
        context.ui.line(clean(&format!(
            "{name:name_width$}  {serial:serial_width$}  {expiry:10.10}  {issuer:issuer_width$}  \
             {status}"
        )))?;
    }
    list_nodes(context, Kubernetes::all(&state, &registry()))?;
    Ok(Exit::Success)
}

/// Lists the certificates of kubeadm and the kubelet, which only the nodes have.
fn list_nodes(context: &mut Context, clusters: Vec<Kubernetes>) -> Result<(), Stop> {
    if clusters.is_empty() {
        return Ok(());
    }
    let now = now();
    let (clusters, findings) =
        with_hosts(None, async |hosts, _| Ok(report_on_nodes(hosts, clusters, now).await))?;
    for cluster in &clusters {
        write_certificates(&mut context.ui.page(), cluster, now)?;
    }
    // The list is also needed to revoke a certificate during an incident, so nothing fails it.
    for finding in findings {
        context.diagnostics.push(finding.diagnostic.as_warning());
    }
    Ok(())
}

/// Issues a certificate and records it. Only then is its key written or printed.
fn hand_out(
    context: &mut Context,
    locked: &mut LockedState,
    args: &IssueArgs,
) -> Result<Exit, Stop> {
    let state = locked.state();
    let registry = registry();
    let dir = args.out.as_deref().unwrap_or(Path::new(&args.name));
    if !args.secret && dir.join("tls.key").exists() {
        return Err(not_written(dir, &std::io::ErrorKind::AlreadyExists.into()).into());
    }
    let cluster = find_cluster(state, &registry, args.target.as_slice())?;
    let settings = context.config()?.settings;
    let identity = LocalIdentity::shared(context, &settings)?;
    let name = match args.no_common_name {
        true => ClientName::Organization(&args.name),
        false => ClientName::CommonName(&args.name),
    };
    let signers = signers::declared_in(&settings, &context.environment);
    // No host is contacted, but Ctrl-C during a sign command that hangs must release the lock.
    let issued = with_hosts(context.held_lock(locked.lease()), async |_, _| {
        issue((state, &registry), &cluster, name, args.valid_for, &signers, &*identity)
            .map_err(|refusal| refusal.diagnostic.into())
    })?;
    locked.record(&[Entry::Issued(issued.record.clone())])?;
    let ca = &*issued.ca_bundle;
    let certificate = &*issued.certificate;
    let key = issued.key.as_str();
    let endpoints = endpoints(&cluster);
    if args.secret {
        let data =
            json!({ "ca.crt": ca, "tls.crt": certificate, "tls.key": key, "endpoints": endpoints });
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": format!("{}-etcd", args.name) },
            "type": "kubernetes.io/tls",
            "stringData": data,
        });
        context.ui.line(format_args!("{secret:#}"))?;
    } else {
        let files =
            [(".gitignore", "*\n"), ("ca.crt", ca), ("tls.crt", certificate), ("tls.key", key)];
        atomic_file::create_dir(dir, &files).map_err(|error| not_written(dir, &error))?;
        let shown = dir.display();
        let IssuedCertificate { serial, not_after, .. } = &issued.record;
        context.ui.line(format_args!("Wrote ca.crt, tls.crt and tls.key to {shown}."))?;
        context.ui.line(format_args!("Serial:    {serial}\nExpires:   {not_after}"))?;
        context.ui.line(format_args!("Endpoints: {endpoints}"))?;
    }
    issued.warnings.into_iter().for_each(|warning| context.diagnostics.push(warning));
    Ok(Exit::Success)
}

fn not_written(dir: &Path, error: &std::io::Error) -> Diagnostic {
    let detail = format!("Creating {} failed: {error}. No file was written.", dir.display());
    let help = "Existing files are never overwritten. Name a new directory with -out=DIR.";
    Diagnostic::error("Cannot write certificate", detail).help(help)
}
