//! The errors for violated invariants, with their next steps.

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::world::Host;

use super::PEER_NAME;
use super::process::Process;
use crate::etcd::resource::cluster::MemberEndpoint;
use crate::etcd::runner::systemd::{PACKAGE, PACKAGED_BINARY};

const IN_USE: &str = "Cannot remove what a running member depends on";

pub(super) fn refusal(summary: &'static str, detail: String, help: impl Into<Help>) -> Diagnostic {
    Diagnostic::error(summary, detail + " Nothing was changed.").help(help)
}

/// Returns the advice to let Quorate manage the files of an adopted member.
pub(super) fn manage(member: &str) -> NextStep {
    NextStep::RemoveValue { argument: "keep_existing_config", value: member.to_owned() }
}

pub(super) fn second_bootstrap(id: &str) -> Diagnostic {
    let detail = format!(
        "The state records the cluster {id}, but none of its members has data. This plan would \
         bootstrap an empty cluster in its place."
    );
    let help = help!(
        "Check that the hosts and `data_dir` are correct and that the data disks are mounted. If \
         the data is lost, run `{}` with a snapshot. To start with an empty cluster, run `{}` \
         first.",
        Quorate::Restore.with("FILE"),
        Quorate::Destroy
    );
    refusal("The data of all members is missing", detail, help).next(NextStep::RestoreSnapshot)
}

pub(super) fn last_copy(member: &str) -> Diagnostic {
    let detail =
        format!("This plan sets aside the data of {member} while no other member has a copy.");
    let help = format!("Add another member first. Change {member} once both are healthy.");
    refusal("The last copy of the data would be lost", detail, help).next(NextStep::AddMember)
}

pub(super) fn concurrent_stops(first: &str, second: &str) -> Diagnostic {
    let detail = format!("{first} and {second} could stop at the same time. Nothing was changed.");
    Diagnostic::bug("Members would stop together", detail)
}

pub(super) fn file_in_use(process: &Process<'_>, host: &Host, path: &str) -> Diagnostic {
    if !process.is_member() {
        return abandoned_api_server(&process.name);
    }
    let name = &process.name;
    let detail =
        format!("This plan would remove {path} from {host}, but the member there still needs it.");
    if process.keeps_existing_config() {
        let help = format!("Remove {name} from keep_existing_config and plan again.");
        return refusal(IN_USE, detail, help).next(manage(name));
    }
    let help = "Run without -target and -exclude. A full plan removes such files only after the \
                member stops using them.";
    refusal(IN_USE, detail, help).next(NextStep::ApplyAll)
}

pub(super) fn half_of_key_pair_moves(host: &Host, path: &str) -> Diagnostic {
    let detail = format!(
        "A certificate gets a new key when it moves, so this plan would remove {path} from {host} \
         while it is in use."
    );
    let help = "Change the paths of both the certificate and its key, or neither.";
    refusal(IN_USE, detail, help)
}

pub(super) fn certificate_left_behind(member: &Process<'_>, host: &Host, path: &str) -> Diagnostic {
    let name = &member.name;
    let detail =
        format!("This plan would stop managing {path} on {host}, but {name} still runs there.");
    let help = "Keep the certificate on the host of its member, and run without \
                -target and -exclude.";
    refusal(IN_USE, detail, help).next(NextStep::ApplyAll)
}

pub(super) fn package_in_use(member: &Process<'_>) -> Diagnostic {
    let name = &member.name;
    let detail = format!(
        "This plan would uninstall {PACKAGE}, which deletes {PACKAGED_BINARY}, but {name} still \
         runs that binary."
    );
    if member.keeps_existing_config() {
        let help = format!("Remove {name} from keep_existing_config and plan again.");
        return refusal(IN_USE, detail, help).next(manage(name));
    }
    let help = "Keep the package. Or install etcd in another directory with `etcd_version`, and \
                apply without -target and -exclude.";
    refusal(IN_USE, detail, help).next(NextStep::ApplyAll)
}

pub(super) fn file_removed_early(member: &Process<'_>, path: &str) -> Diagnostic {
    let detail =
        format!("This plan could remove {path} before {} has stopped using it.", member.name);
    let help = format!(
        "Keep the object of that file in the configuration until the change of {} is applied.",
        member.object.addr
    );
    refusal(IN_USE, detail, help)
}

pub(super) fn untracked_member(
    MemberEndpoint { name, host, .. }: &MemberEndpoint,
    removed: &[&InstanceAddr],
) -> Diagnostic {
    let rows: String = removed.iter().map(|addr| format!("\n  - {addr}")).collect();
    let detail = format!(
        "{name} is running on {host} but is no longer in the state. This plan would leave it \
         running and remove these objects from its host:{rows}"
    );
    Diagnostic::error(IN_USE, detail).help(help!(
        "To remove {name}, add it back to the configuration with an `import` block, then remove it \
         from the configuration. To keep it running without Quorate, remove these objects from the \
         state too, with `{}`.",
        Quorate::StateRm
    ))
}

pub(super) fn kubelet_in_use(
    kubelet: &InstanceAddr,
    host: &Host,
    pod: &InstanceAddr,
) -> Diagnostic {
    let detail =
        format!("Removing {kubelet} would stop the kubelet on {host}, which still runs {pod}.");
    let help = help!(
        "Set `manage_kubelet = true` in the module whose pods remain. If something else configures \
         the kubelet from now on, remove the resource from the state: {}",
        Quorate::StateRm.with(Argument::Address(kubelet.to_string()))
    );
    refusal("An etcd pod still needs the kubelet", detail, help)
}

/// Advises how to keep one endpoint that the clients know.
///
/// Clients outside the configuration never discover new endpoints, so they would lose access to a
/// healthy cluster.
pub(super) fn all_endpoints_removed(removed: &[String], members_after: usize) -> Diagnostic {
    let detail = format!(
        "This plan removes every endpoint that clients use to reach the cluster: {}. API servers \
         outside this configuration would lose access to etcd.",
        removed.join(", ")
    );
    let has_no_other_member = removed.len() == 1 && members_after <= 1;
    let (help, next) = if has_no_other_member {
        (
            "Add a second member and apply. Move or remove this member once all clients have the \
             new endpoint (`--etcd-servers` for API servers).",
            NextStep::AddMember,
        )
    } else {
        (
            "Keep one of these members at its current address and apply. Move or remove it once \
             all clients have the new endpoints (`--etcd-servers` for API servers).",
            NextStep::KeepMember { client_urls: removed.to_vec() },
        )
    };
    refusal("Clients would lose access to the cluster", detail, help).next(next)
}

pub(super) fn abandoned_api_server(name: &str) -> Diagnostic {
    let detail = format!(
        "The API server on {name} would lose its etcd certificates or would no longer be updated \
         when members change."
    );
    let help = "Keep the host among the control plane nodes until you have moved its \
                kube-apiserver.yaml out of /etc/kubernetes/manifests. To remove a member, delete \
                it from `members` and apply instead of using `destroy -target`.";
    refusal("Plan would abandon an API server", detail, help)
}

pub(super) fn renamed_api_server(old: &str, new: &str) -> Diagnostic {
    let detail = format!(
        "The machine of the control plane node {old} is now called {new}, but Kubernetes cannot \
         rename a node."
    );
    let help = format!(
        "Keep the name {old}. Or remove the machine from the configuration and apply, and then add \
         it as {new} and apply again."
    );
    refusal("Cannot rename a control plane node", detail, help)
}

pub(super) fn new_api_server(name: &str) -> Diagnostic {
    let detail = format!(
        "{name} is new in `control_planes`, and its API server may use a member that this plan \
         removes."
    );
    let help = "Add the control plane node and apply first. Change the members in a later plan.";
    refusal("API server is not managed yet", detail, help)
}

pub(super) fn disconnected_api_server(name: &str, has_other_members: bool) -> Diagnostic {
    let detail = format!(
        "The API server on {name} would keep running, but this plan removes or moves every etcd \
         member that it uses."
    );
    let summary = "API server would lose access to etcd";
    if has_other_members {
        let help = "Plan without -target and -exclude, so that the API servers switch to the other \
                    members first.";
        return refusal(summary, detail, help).next(NextStep::ApplyAll);
    }
    let help = help!(
        "To delete the Kubernetes cluster, first move kube-apiserver.yaml out of \
         /etc/kubernetes/manifests on its control plane nodes. To keep it running without Quorate, \
         use `{}` instead.",
        Quorate::StateRm
    );
    refusal(summary, detail, help)
}

pub(super) fn restacked(member: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "{member} would join on a control plane node, but kubeadm is configured for external etcd. \
         kubeadm creates a stacked member only for a new control plane node in a cluster without \
         external etcd, so `kubeadm upgrade` would not manage this member."
    );
    let help = "Keep the members on hosts that are not control plane nodes.";
    refusal("Cannot convert external etcd to stacked etcd", detail, help)
}

pub(super) fn rejected_peers(certificates: &BTreeSet<(&Host, &String)>) -> Diagnostic {
    let rows: String =
        certificates.iter().map(|(host, path)| format!("\n  {host}: {path}")).collect();
    let detail = format!(
        "During this plan, some members accept only peer certificates with the name {PEER_NAME}. \
         These certificates would not have it:{rows}"
    );
    Diagnostic::error("Members would reject each other", detail).help(format!(
        "Change restrict_peers in an apply of its own, when all hosts are reachable, the CA key is \
         available and keep_existing_config is empty. To turn it off, add \"{PEER_NAME}\" to sans \
         until all members have restarted."
    )).next(NextStep::ChangeAlone { argument: "restrict_peers" })
}
