//! Says what a setting that is not routine does to access.

use quorate_engine::addr::quoted;
use quorate_engine::plan::Plan;
use quorate_providers::builtin_block::BuiltinBlock;
use quorate_providers::tls::crl::Serial;

use super::AccessKind::{self, *};
use super::{Access, imported_names};
use crate::review::objects::text;
use crate::review::resource_type::ResourceType::*;
use crate::review::schemas::is_member;
use crate::review::settings::{Comparison, Elements, Setting};

/// Describes a setting: by who gains and who loses if that is known, and otherwise by its values.
pub fn of(plan: &Plan, comparison: &Comparison<'_>, setting: &Setting) -> Vec<Access> {
    if let Some(lines) = of_list(plan, comparison, setting) {
        return lines;
    }
    if let Some(line) = with_direction(comparison, setting) {
        return vec![line];
    }
    let (kind, subject) = subject(comparison, setting);
    vec![Access::change(kind, format!("{subject}, {setting}"))]
}

/// Describes each element that a list gains or loses.
fn of_list(plan: &Plan, comparison: &Comparison<'_>, setting: &Setting) -> Option<Vec<Access>> {
    let Elements { mut added, mut removed } = setting.elements()?;
    let of_import = imported_names::changes(comparison, setting);
    if let Some(names) = &of_import {
        added = names.added.iter().map(String::as_str).collect();
        removed = names.removed.iter().map(String::as_str).collect();
    }
    let (kind, gains, loses) = match setting.attribute.as_str() {
        "revoked_serials" => return Some(revocations(plan, &added, &removed)),
        "recipients" => (
            BackupRecipient,
            "New backups can be decrypted by",
            "New backups can no longer be decrypted by",
        ),
        "sans" | "peer_sans" => {
            (Certificate, "Certificates are also valid for", "New certificates are not valid for")
        }
        "metrics_urls" => {
            (Listener, "etcd serves metrics, but no data, at", "etcd no longer serves metrics at")
        }
        "endpoints" => {
            (Kubernetes, "Kubernetes stores its data at", "Kubernetes no longer stores data at")
        }
        _ => return None,
    };
    if setting.attribute == "peer_sans" && comparison.is_new() {
        // The line for a new member has its own addresses, and it never had another member's.
        let member = comparison.after()?;
        let own = ["peer_address", "dns_name", "peer_dns_name"].map(|name| text(member, name));
        added.retain(|name| !own.contains(&Some(*name)));
        removed.clear();
    }
    let gained = added.iter().map(|element| Access::grant(kind, format!("{gains} {element}")));
    let lost = removed.iter().map(|element| Access::revoke(kind, format!("{loses} {element}")));
    Some(gained.chain(lost).collect())
}

fn revocations(plan: &Plan, revoked: &[&str], restored: &[&str]) -> Vec<Access> {
    let holder = |serial: &str| {
        plan.clients.iter().find(|client| Serial::parse(&client.serial) == Serial::parse(serial))
    };
    let named = |serial: &str| match holder(serial) {
        Some(client) => format!("certificate {serial} of {}", client.name),
        None => format!("certificate {serial}"),
    };
    let mut all = Vec::new();
    for serial in restored {
        all.push(Access::grant(
            Revocation,
            format!("etcd accepts the revoked {} again", named(serial)),
        ));
    }
    for serial in revoked {
        all.push(Access::revoke(Revocation, format!("The {} is revoked", named(serial))));
    }
    all
}

fn with_direction(comparison: &Comparison<'_>, setting: &Setting) -> Option<Access> {
    let values = setting.values();
    let is_set = setting.new.is_some();
    Some(match setting.name().as_str() {
        "copy" if is_set => {
            // Unlike a file, a command is quoted in full however many lines it has.
            let command = match (&setting.old, setting.new_text()) {
                (None, Some(new)) => quoted(new),
                (Some(_), Some(new)) => {
                    format!("{} -> {}", quoted(setting.old_text()?), quoted(new))
                }
                (_, None) => values,
            };
            Access::grant(
                Command,
                format!("A command runs as root and gets every snapshot unencrypted: {command}"),
            )
        }
        "copy" => Access::revoke(Command, format!("No command gets the snapshots: {values}")),
        "bucket" | "prefix" | "endpoint" | "directory" if is_set => {
            Access::grant(BackupDestination, format!("Snapshots go to a new {setting}"))
        }
        "bucket" | "prefix" | "directory" => {
            Access::revoke(BackupDestination, format!("Snapshots no longer go to the {setting}"))
        }
        "image" | "binary" | "binary_sha256" | "binaries_dir" if is_set => {
            Access::grant(Software, format!("Other code runs with access to all data, {setting}"))
        }
        "source"
            if comparison.is_generated
                && is_set
                && BuiltinBlock::of(&comparison.object.addr)
                    == Some(BuiltinBlock::KubernetesRelease) =>
        {
            Access::grant(
                Software,
                format!("The binaries of Kubernetes come from another {setting}"),
            )
        }
        "source" if comparison.is_generated && is_set => {
            Access::grant(Software, format!("etcd's binaries come from another {setting}"))
        }
        "certificate_pem" => Access::grant(
            Ca,
            format!("Whoever has the key of this supplied CA can issue certificates: {values}"),
        ),
        "--peer-cert-allowed-hostname" | "--peer-cert-allowed-cn" if !is_set => Access::grant(
            Authentication,
            format!("The peer port stops checking names, so clients can act as members, {setting}"),
        ),
        _ => return None,
    })
}

/// Returns the kind of access that a setting affects, and the words that introduce it.
fn subject(comparison: &Comparison<'_>, setting: &Setting) -> (AccessKind, String) {
    let addr = &comparison.object.addr;
    let own = |attribute: &str| {
        comparison.after().and_then(|after| text(after, attribute)).unwrap_or(&addr.block.name)
    };
    let (kind, subject) = match (comparison.resource_type(), setting.attribute.as_str()) {
        (_, "host") => (Host, "Where Quorate sends keys and runs commands"),
        (_, "revoked_serials") => (Revocation, "Which certificates etcd rejects"),
        _ if is_member(addr) => subject_for_member(setting),
        (HostFile, "recipients") => (BackupRecipient, "Who can decrypt new backups"),
        (HostFile, "endpoint") => (BackupDestination, "Where snapshots go"),
        (HostFile, "user" | "client_url" | "ca_file" | "cert_file" | "key_file") => {
            (Credential, "How the snapshot job connects to etcd")
        }
        (HostFile, "content") if comparison.is_generated => {
            return (Credential, format!("The credentials file {}", own("path")));
        }
        (HostFile | HostDirectory, _) => return (File, own("path").to_owned()),
        (SystemdService, _) => return (Command, format!("The unit {}", own("name"))),
        (HostPackage, _) => (Software, "Packages that are installed as root"),
        (HostKernel, "modules") => (Software, "Code that runs in the kernel"),
        (PkiCa, _) => return (Ca, format!("The CA {}", own("common_name"))),
        (PkiCertificate, _) => {
            return (Certificate, format!("The certificate {}", own("cert_path")));
        }
        (KubeProxy, "mode") => (Listener, "Where NodePorts are open"),
        (KubeProxy, _) => (Listener, "Where kube-proxy serves metrics without authentication"),
        (KubeletDropin | KubernetesManifest, _) => (Kubernetes, "Kubernetes"),
        (other, _) if other.is_kubeadm() => (Kubernetes, "Kubernetes"),
        _ => return (Host, addr.config().to_string()),
    };
    (kind, subject.to_owned())
}

fn subject_for_member(setting: &Setting) -> (AccessKind, &'static str) {
    let name = setting.name();
    let is_address =
        ["urls", "address", "dns_name", "port", "loopback"].iter().any(|end| name.ends_with(end));
    match setting.attribute.as_str() {
        "user" | "extra_envs" => (Command, "How the etcd process runs"),
        _ if name == "data_dir" || name == "--wal-dir" => (File, "Where etcd stores all data"),
        "binary_sha256" => (Software, "Which code etcd runs"),
        "peer_sans" => (Certificate, "The names in etcd's certificates"),
        _ if is_address => (Listener, "Where etcd listens or connects"),
        _ => (Authentication, "What etcd trusts or exposes"),
    }
}
