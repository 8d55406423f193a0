//! The differences that only follow from a change that the summary describes elsewhere.
//!
//! Whatever is listed here is invisible to a reviewer, so each rule says which line covers it.

use quorate_engine::addr::ModuleInstance;
use quorate_engine::plan::Plan;
use quorate_engine::value::Value;

use super::{Comparison, Setting};
use crate::review::member_release::{converts, releases};
use crate::review::objects::text;
use crate::review::removed_machines::revocation_switches;
use crate::review::resource_type::ResourceType::{self, *};
use crate::review::schemas::is_member;

/// The clusters of a plan.
pub struct Members<'p> {
    /// The members and `etcd_cluster` objects after the plan.
    objects: Vec<&'p Value>,
    /// The modules in which the plan turns `revoke_on_removal` on or off.
    switching: Vec<&'p ModuleInstance>,
}

impl<'p> Members<'p> {
    pub fn of(plan: &'p Plan) -> Members<'p> {
        let objects = plan.objects.iter();
        let objects = objects.filter(|object| {
            is_member(&object.addr) || ResourceType::of(&object.addr) == EtcdCluster
        });
        Members {
            objects: objects.filter_map(|object| object.change.after()).collect(),
            switching: revocation_switches(plan).into_keys().collect(),
        }
    }

    fn have(&self, attribute: &str, value: &str) -> bool {
        self.objects.iter().any(|member| text(member, attribute) == Some(value))
    }

    fn trust_both(&self, old_ca: &str, new_ca: &str) -> bool {
        let names = ["ca_certificate_pem", "peer_ca_certificate_pem"];
        let bundles = self.objects.iter().flat_map(|member| names.map(|name| text(member, name)));
        bundles
            .flatten()
            .any(|bundle| bundle.contains(old_ca.trim()) && bundle.contains(new_ca.trim()))
    }

    /// Returns true if an input of a generated file only repeats a setting of a member or a node.
    pub fn explain(&self, input: &Setting) -> bool {
        let name = input.attribute.as_str();
        // `access::hosts` names each node that comes or goes.
        if name == "api_servers" {
            return true;
        }
        let value = if input.new.is_some() { input.new_text() } else { input.old_text() };
        let Some(value) = value else { return false };
        match name {
            "image" | "client_url" | "ca_file" => self.have(name, value),
            "cert_file" | "key_file" => {
                self.have(name, value) || self.have(&format!("peer_{name}"), value)
            }
            // The job takes etcdctl from its `image` instead.
            "binaries_dir" if input.new.is_none() => true,
            "binaries_dir" => self.have("binary", &format!("{value}/etcd")),
            _ => false,
        }
    }
}

/// Returns true if the summary need not list a difference in an attribute.
pub fn is_derived(comparison: &Comparison<'_>, setting: &Setting, members: &Members<'_>) -> bool {
    let has_content = comparison
        .after()
        .and_then(|after| after.attr("content"))
        .is_some_and(|content| !content.is_null());
    match (comparison.resource_type(), setting.attribute.as_str()) {
        // `access::hosts` names each new host, member and node.
        (_, "host") => comparison.is_new(),
        (EtcdCluster, "members") | (KubeadmJoin, "cluster" | "node_name") => true,
        // The line for the version covers these, and the staged files name their source. A new node
        // may have another architecture.
        (KubeadmNode, "binary_checksums") => {
            let [old, new] = [comparison.old(), comparison.after()]
                .map(|side| text(side?, "kubelet_version").or(text(side?, "kubernetes_version")));
            comparison.is_new() || old != new
        }
        (KubeadmNode, "other_api_servers" | "stacked") => true,
        // The node's `kubeadm_node` has the same.
        (KubeadmJoin, "kubelet_version") => true,
        (_, "nodes" | "control_planes") => {
            setting.old.is_none() || setting.new.is_none() || !is_node_address(setting)
        }
        (_, "endpoints") => setting.elements().is_some_and(|endpoints| {
            endpoints.added.iter().all(|url| members.have("client_url", url))
        }),
        // `access::certificates` compares the bundles, and describes a new certificate as a whole.
        (_, "ca_certificate_pem" | "peer_ca_certificate_pem" | "etcd_ca_certificate_pem") => true,
        (PkiCertificate, _) if comparison.is_new() => true,
        (PkiCa, "certificate_pem") => setting.new.as_ref().is_some_and(Value::is_unknown),
        // A step of a CA rotation has its line. A certificate from an unrelated CA is a new access.
        (_, "ca") if setting.key == "certificate_pem" => {
            match setting.old_text().zip(setting.new_text()) {
                Some((old, new)) => members.trust_both(old, new),
                None => comparison.is_generated,
            }
        }
        (_, "ca") => comparison.is_generated || !setting.key.is_empty(),
        // `access::revocations` says when the lists begin or cease to gain certificates.
        (PkiCrl, "revoke_on_removal") => comparison.is_generated,
        (PkiCrl, "path") if comparison.is_new() => comparison.is_generated,
        (_, "extra_args")
            if setting.key.ends_with("-crl-file")
                && members.switching.contains(&&comparison.object.addr.module) =>
        {
            comparison.is_generated
        }
        // These are digests of other settings.
        (SystemdService | ContainerRuntime, "restart_on" | "reload_on") => true,
        // `access::resources` names each object that a step applies.
        (KubernetesManifest, _) => true,
        // `access::key_rotation` describes each step, which the nodes only follow.
        (KubeadmCluster | KubeadmNode, "certificate_authorities") => true,
        // `access::users` describes each user as a whole.
        (KubernetesUser, _) => true,
        (ContainerRuntime, "containerd" | "runc" | "cni_plugins") => {
            follows_from_version(comparison, setting)
        }
        // That file has its own line.
        (ContainerRuntime, "environment_file") => true,
        (HostFile, "sha256") if has_content => true,
        _ if is_member(&comparison.object.addr) => is_derived_for_member(comparison, setting),
        _ if comparison.is_generated => is_derived_by_module(comparison, setting),
        _ => false,
    }
}

/// Returns true for the directory and the checksums of a release that gets a line for its version
/// or its mirror. Other checksums for the same release are listed. A new host may have another
/// architecture.
fn follows_from_version(runtime: &Comparison<'_>, setting: &Setting) -> bool {
    if matches!(setting.key.as_str(), "version" | "mirror") {
        return false;
    }
    let [old, new] = [runtime.old(), runtime.after()]
        .map(|side| text(side?.attr(&setting.attribute)?, "version"));
    runtime.is_new() || old != new || setting.key == "directory"
}

/// Tells `cp0.address` from `cp0.host.address`, which the node's own objects have too.
fn is_node_address(setting: &Setting) -> bool {
    !setting.key.contains(".host.")
}

fn is_derived_for_member(member: &Comparison<'_>, setting: &Setting) -> bool {
    match setting.attribute.as_str() {
        // The lines for membership changes, CA rotations and the firewall cover these.
        "cluster" | "trusted_cas" => true,
        "firewall" => member.is_generated,
        "name" | "address" | "peer_address" | "dns_name" | "peer_dns_name" => member.is_new(),
        // The certificates of an existing member have the same names.
        "peer_sans" => member.is_generated && !member.is_new(),
        // The module sets these flags for as long as `revoked_serials` has an entry.
        "extra_args" if setting.key.ends_with("-crl-file") => {
            let mut sides = member.old().into_iter().chain(member.after());
            let revokes =
                |side: &Value| side.attr("revoked_serials").is_some_and(|list| !list.is_null());
            member.is_generated && sides.any(revokes)
        }
        // The line for the conversion covers these, and the release's files name their source.
        "stacked" | "keep_existing_config" | "binary_sha256" if converts(member.object) => true,
        "binary" if converts(member.object) => {
            let version = member.after().and_then(|after| text(after, "version"));
            let of_release = version.map(|version| format!("/opt/etcd-v{version}/etcd"));
            member.is_generated && setting.new_text() == of_release.as_deref()
        }
        // A package reports its version once it is installed.
        "version" if member.is_new() => setting.new.as_ref().is_some_and(Value::is_unknown),
        // The line for an upgrade covers these, unless more than the version number changes. A new
        // member may have another architecture, and the release's files name their source.
        "version" => releases(member.object).is_some(),
        "binary_sha256" => member.is_new() || releases(member.object).is_some(),
        "image" | "binary" => changes_only_version(member, setting),
        _ => false,
    }
}

fn changes_only_version(member: &Comparison<'_>, setting: &Setting) -> bool {
    let Some((from, to)) = releases(member.object) else { return false };
    let Some(old) = setting.old_text() else { return false };
    let Some((start, end)) = old.rsplit_once(&from.to_string()) else { return false };
    setting.new_text() == Some(&format!("{start}{to}{end}"))
}

fn is_derived_by_module(comparison: &Comparison<'_>, setting: &Setting) -> bool {
    match (comparison.resource_type(), setting.attribute.as_str()) {
        // The inputs in `local.review` stand for the content, but cannot have a secret.
        (HostFile, "content") => !setting.is_sensitive(),
        (HostFile, "source" | "sha256") => true,
        // The snapshot job and the members have the same values.
        (EtcdCluster, "snapshots" | "snapshots_s3") | (PkiCrl, _) => true,
        (EtcdCluster, "snapshots_copied") => true,
        (EtcdCluster, "ca_file" | "cert_file" | "key_file") => true,
        (KubeadmExternalEtcd, "member_settings") | (PkiCertificate, "address") => true,
        // Each `kubeadm_join` shows its own.
        (KubeadmCluster, "node_registration") => true,
        (KubeadmJoin, "labels" | "taints" | "kubelet_flags") => false,
        // The `kubeadm_node` of a running node shows it.
        (KubeadmJoin, "kubelet_patch") => !comparison.is_new(),
        // These take the user's inputs as they are. Other new objects only connect the module.
        (PkiCa | KubeadmCluster | KubeProxy, _) | (HostPackage, "names") => false,
        _ => comparison.is_new(),
    }
}
