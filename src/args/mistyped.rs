//! Suggestions for mistyped flags and commands.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use quorate_engine::suggest::nearest;

/// Terraform commands that Quorate does not have, each with an alternative.
const TERRAFORM_ONLY: [(&str, &str); 9] = [
    ("import", "add an import block and apply; for an etcd cluster, run: quorate adopt HOST"),
    ("refresh", "to see changes made outside of Quorate, run: quorate plan"),
    ("get", "modules need no download; to read a key, run \"quorate etcdctl get KEY\""),
    ("providers", "all providers are built into the binary; see \"quorate explain\""),
    ("taint", "to replace an object, run: quorate apply -replace=ADDRESS"),
    ("workspace", "use a separate directory or backend per cluster: quorate -C DIR plan"),
    ("login", "backend credentials are read from the environment; see \"quorate init -help\""),
    ("logout", "backend credentials are read from the environment; see \"quorate init -help\""),
    ("test", "\"quorate validate\" and \"quorate plan\" check the values of all variables"),
];

/// Commands that etcd operators may guess, each with the way to perform that task.
const ETCD_TASKS: [(&[&str], &str); 17] = [
    (&["backup", "save"], "run \"quorate snapshot save\"; see docs/backup-and-restore.md"),
    (&["snapshot restore"], "run \"quorate restore FILE\"; see docs/backup-and-restore.md"),
    (&["snapshot status", "verify"], "to check a snapshot, run \"quorate snapshot verify FILE\""),
    (&["recover", "repair"], "start with \"quorate status\"; see docs/disaster-recovery.md"),
    (
        &["upgrade", "update", "downgrade", "rollback"],
        "change the version or settings and run \"quorate apply\"; see docs/etcd.md#upgrade-etcd",
    ),
    (
        &["rotate", "rotate-ca", "renew", "cert renew", "cert rotate"],
        "\"quorate apply\" renews certificates; to rotate the CA, see docs/certificates.md",
    ),
    (
        &["health", "check", "doctor", "endpoint", "alarm", "hashkv", "logs"],
        "run \"quorate status\"; see docs/monitoring.md",
    ),
    (
        &["compact", "compaction", "defragment"],
        "\"quorate defrag\" compacts a full database; see docs/etcd.md#defragment-the-cluster",
    ),
    (
        &["member", "members", "scale", "add", "remove", "replace", "join"],
        "edit \"members\" and run \"quorate apply\"; see docs/etcd.md#scale-and-replace-members",
    ),
    (
        &["create", "deploy", "install", "bootstrap"],
        "run \"quorate init\", then \"quorate apply\"; see docs/etcd.md",
    ),
    (&["revoke", "cert revoke"], "add it to \"revoked_serials\"; see docs/certificates.md"),
    (&["patch", "drain"], "run \"quorate reboot\"; see docs/restart-and-reboot.md"),
    (&["diff", "drift"], "run \"quorate plan\"; see docs/monitoring.md#detect-drift"),
    (&["kubeconfig"], "run \"quorate kubernetes kubeconfig FILE\"; see docs/kubernetes.md"),
    (&["unlock"], "run \"quorate force-unlock ID\"; see docs/troubleshooting.md"),
    (
        &["put", "del", "watch", "txn", "lease", "auth", "ctl", "exec"],
        "run \"quorate etcdctl ARGS\"; see docs/connect-clients.md",
    ),
    (
        &["certs", "certificate", "certificates", "issue", "client", "credentials"],
        "for a client, run \"quorate cert issue NAME\"; for members, see docs/certificates.md",
    ),
];

/// Returns the alternative to a command that does not exist, such as `snapshot restore`.
fn tip(command: &str) -> Option<&'static str> {
    if let Some((_, tip)) = TERRAFORM_ONLY.iter().find(|(name, _)| *name == command) {
        return Some(tip);
    }
    let (_, tip) = ETCD_TASKS.iter().find(|(names, _)| names.contains(&command))?;
    Some(tip)
}

/// Replaces clap's suggestions, which favor longer names that merely share letters. Never suggests
/// `destroy`, which a user in a hurry might run.
pub fn suggest(mut error: clap::Error, root: &clap::Command, line: &[OsString]) -> clap::Error {
    if let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand) {
        let parent = selected_subcommand(root, line);
        let names = parent.get_subcommands().map(clap::Command::get_name);
        let near = nearest(typed, names.filter(|name| *name != "destroy")).map(str::to_owned);
        let command = format!("{} {typed}", parent.get_name());
        let tip = tip(command.trim_start_matches("quorate "));
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::Suggested);
        if let Some(tip) = tip {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        } else if let Some(name) = near {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::String(name));
        }
        return error;
    }
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidArg) else {
        return error;
    };
    let typed = typed.trim_start_matches('-').split('=').next().unwrap_or_default();
    // The nearest flag, `-renew-only`, does something else.
    if typed.starts_with("refresh") {
        let tip = "every plan reads the hosts; see docs/monitoring.md#detect-drift";
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Usage);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        return error;
    }
    let accepted =
        [root, selected_subcommand(root, line)].into_iter().flat_map(clap::Command::get_arguments);
    let accepted: Vec<&str> = accepted.filter_map(clap::Arg::get_long).collect();
    if let Some(flag) = nearest(typed, accepted) {
        error.insert(ContextKind::SuggestedArg, ContextValue::String(format!("--{flag}")));
    }
    error
}

/// Returns the subcommand that a command line selects.
fn selected_subcommand<'a>(root: &'a clap::Command, line: &[OsString]) -> &'a clap::Command {
    line.iter().skip(1).fold(root, |parent, arg| parent.find_subcommand(arg).unwrap_or(parent))
}
