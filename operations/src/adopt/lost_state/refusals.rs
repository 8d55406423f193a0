//! The reasons for which a running cluster is not imported, each with its way out.

use std::collections::BTreeSet;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, Diagnostics, Fault};
use quorate_providers::advice::REPAIR_GUIDE;
use quorate_providers::tls::crl::Serial;

use super::clues::MemberFiles;

const UNCHANGED: &str = "No state was written, and no host was changed.";
/// The most differences that an error lists.
const MAX_LISTED: usize = 12;

fn rows(lines: &[String]) -> String {
    let listed = lines.iter().take(MAX_LISTED);
    let mut text: String = listed.map(|line| format!("\n  - {line}")).collect();
    if lines.len() > MAX_LISTED {
        text += &format!("\n  - and {} more", lines.len() - MAX_LISTED);
    }
    text
}

fn use_applied_configuration() -> Help {
    help!(
        "Check out the commit that was last applied, and run this command again. Then return to \
         your changes, and apply them. If no commit matches the hosts, run `{}` in an empty \
         directory, which writes a new configuration.",
        Quorate::Adopt.with("HOST")
    )
}

pub(super) fn differs(differences: &[String]) -> Diagnostic {
    let detail = format!(
        "The cluster can be imported only under the configuration that it runs with:{}\n\
         {UNCHANGED}",
        rows(differences)
    );
    Diagnostic::error("Configuration differs from the hosts", detail)
        .help(use_applied_configuration())
}

pub(super) fn other_revocations(member: &MemberFiles<'_>, found: &BTreeSet<Serial>) -> Diagnostic {
    let detail = format!(
        "The revoked certificates on {} are not those in `revoked_serials`. {UNCHANGED}",
        member.host
    );
    let serials: Vec<String> = found.iter().map(ToString::to_string).collect();
    let help = format!(
        "Set this in the etcd module, and run this command again. Make any other change to the \
         list afterward.\n  revoked_serials = {serials:?}"
    );
    Diagnostic::error("Configuration differs from the hosts", detail).help(help)
}

pub(super) fn no_cluster(members: &[MemberFiles<'_>]) -> Diagnostic {
    let hosts: Vec<String> = members.iter().map(|member| member.host.to_string()).collect();
    let why = if hosts.is_empty() {
        "The configuration has no etcd member.".to_owned()
    } else {
        format!("No etcd member is installed on {}.", hosts.join(", "))
    };
    let help = help!(
        "Check the addresses in the configuration. If the machines are lost too, rebuild the \
         cluster from a snapshot with `{}`. To create a new, empty cluster, run `{}`.",
        Quorate::Restore.with("FILE"),
        Quorate::Apply
    );
    Diagnostic::error("No running cluster to import", format!("{why} {UNCHANGED}")).help(help)
}

pub(super) fn missing_hosts() -> Diagnostic {
    let detail = format!("The import must read every host of the configuration. {UNCHANGED}");
    let help = help!(
        "Run this command again when all hosts respond. If a worker is lost, first remove it from \
         the configuration. If a member is lost, remove it from its cluster as in {REPAIR_GUIDE}, \
         and run `{}` in an empty directory.",
        Quorate::Adopt.with("HOST")
    );
    Diagnostic::external("Not all hosts respond", detail).help(help)
}

pub(super) fn members_down(members: &[String]) -> Diagnostic {
    let detail = format!("All members must serve for an import:{}\n{UNCHANGED}", rows(members));
    let help = format!(
        "Start them, or repair them as in {REPAIR_GUIDE}. Then run this command again. Do not \
         delete their data."
    );
    Diagnostic::external("Not all etcd members are running", detail).help(help)
}

pub(super) fn no_kubernetes_keys() -> Diagnostic {
    let detail = format!(
        "The control plane nodes do not return the same keys and settings, so a new state could \
         not rebuild them. {UNCHANGED}"
    );
    let help = "Repair the nodes, or finish their upgrade or key rotation. Then run this command \
                again.";
    Diagnostic::external("Cannot read the keys of Kubernetes", detail).help(help)
}

/// Concludes the `errors` of a plan, whose own advice assumes that there is a state.
pub(super) fn after_errors(errors: &Diagnostics) -> Diagnostic {
    if errors.worst_fault() == Some(Fault::External) {
        return unfinished();
    }
    let detail = format!("The configuration cannot be planned against these hosts. {UNCHANGED}");
    Diagnostic::error("Cannot import the cluster", detail).help(use_applied_configuration())
}

pub(super) fn unfinished() -> Diagnostic {
    let detail = format!("The hosts could not be read completely. {UNCHANGED}");
    Diagnostic::external("Cannot import the cluster", detail)
        .help("Fix the other errors, and run this command again.")
}

pub(super) fn no_temporary_state(error: &dyn std::error::Error) -> Diagnostic {
    let detail = format!("Writing to a temporary directory failed: {error}. {UNCHANGED}");
    Diagnostic::external("Cannot import the cluster", detail)
        .help("Set TMPDIR to a writable directory, and run this command again.")
}
