//! The blocks of the built-in modules that Rust code recognizes by name.
//!
//! A test checks every name against the modules, so renaming a block cannot silently disable a
//! preflight check or a line of the plan's summary. The blocks that `adopt` imports into are not
//! listed: an import into an undeclared block is an error, which the tests of `adopt` would show.

use quorate_engine::addr::{InstanceAddr, Key, ModuleInstance};

/// The name under which both etcd modules call `builtin:etcd-snapshots`.
const SNAPSHOTS_CALL: &str = "snapshots";

/// A resource block of a built-in module, or of a local copy of that module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BuiltinBlock {
    /// The directory or a file of an official release, under `install_dir`.
    Release,
    /// The directory or a file in which a Kubernetes release is staged.
    KubernetesRelease,
    /// A binary from `binaries_dir`.
    CustomBinary,
    /// The nftables rules for `clients`.
    FirewallRules,
    /// The unit file that loads those rules.
    FirewallUnit,
    /// The running unit, whose removal unloads the rules.
    Firewall,
    /// The nftables rules for `vxlan_firewall`.
    VxlanRules,
    /// The systemd slice that gives a member its weights.
    Slice,
    /// The packages that upload snapshots to S3.
    S3Packages,
    /// The rclone configuration for those uploads.
    S3Configuration,
    /// The timer of the snapshot job, or its unit file.
    SnapshotTimer,
    /// The run of the snapshot job during an apply.
    SnapshotJob,
    /// A block of `host-preparation`, whose whole content comes from the user.
    HostPreparation,
}

/// A block, and the module, resource type and name that declare it.
type Declaration = (BuiltinBlock, &'static str, &'static str, &'static str);

const DECLARATIONS: [Declaration; 21] = [
    (BuiltinBlock::Release, "etcd-systemd", "host_directory", "release"),
    (BuiltinBlock::Release, "etcd-systemd", "host_file", "release"),
    (BuiltinBlock::KubernetesRelease, "control-plane", "host_directory", "staged"),
    (BuiltinBlock::KubernetesRelease, "control-plane", "host_file", "staged"),
    (BuiltinBlock::CustomBinary, "etcd-systemd", "host_file", "binary"),
    (BuiltinBlock::FirewallRules, "etcd-systemd", "host_file", "firewall"),
    (BuiltinBlock::FirewallUnit, "etcd-systemd", "host_file", "firewall_service"),
    (BuiltinBlock::Firewall, "etcd-systemd", "systemd_service", "firewall"),
    (BuiltinBlock::VxlanRules, "control-plane", "host_file", "vxlan_firewall"),
    (BuiltinBlock::Slice, "etcd-systemd", "host_file", "slice"),
    (BuiltinBlock::S3Packages, "etcd-snapshots", "host_package", "s3"),
    (BuiltinBlock::S3Configuration, "etcd-snapshots", "host_file", "rclone"),
    (BuiltinBlock::SnapshotTimer, "etcd-snapshots", "host_file", "timer"),
    (BuiltinBlock::SnapshotTimer, "etcd-snapshots", "systemd_service", "timer"),
    (BuiltinBlock::SnapshotJob, "etcd-snapshots", "systemd_service", "job"),
    (BuiltinBlock::HostPreparation, "host-preparation", "host_kernel", "this"),
    (BuiltinBlock::HostPreparation, "host-preparation", "container_runtime", "this"),
    (BuiltinBlock::HostPreparation, "host-preparation", "host_package", "this"),
    (BuiltinBlock::HostPreparation, "host-preparation", "host_file", "proxy"),
    (BuiltinBlock::HostPreparation, "host-preparation", "host_file", "runtime"),
    (BuiltinBlock::HostPreparation, "host-preparation", "systemd_service", "runtime"),
];

impl BuiltinBlock {
    /// Returns the block that has the resource type and name of an object, if any.
    pub fn of(addr: &InstanceAddr) -> Option<BuiltinBlock> {
        let declaration = DECLARATIONS
            .iter()
            .find(|(_, _, kind, name)| *addr.block.kind == **kind && *addr.block.name == **name);
        declaration.map(|(block, ..)| *block)
    }
}

/// The blocks that have an instance for each entry of an input: the module, the resource type, the
/// name and that input.
const HOST_INPUTS: [(&str, &str, &str, &str); 5] = [
    ("etcd-static-pod", "etcd_static_pod", "member", "members"),
    ("etcd-systemd", "etcd_service", "member", "members"),
    ("control-plane", "kubeadm_join", "control_plane", "nodes"),
    ("control-plane", "kubeadm_join", "worker", "workers"),
    ("etcd-systemd", "pki_certificate", "apiserver_etcd_client", "control_planes"),
];

/// Returns the modules that list the host `name`, each with the input in which it does, judging by
/// these `objects`.
pub fn inputs_with_host<'a>(
    name: &str,
    objects: &'a [InstanceAddr],
) -> Vec<(&'a ModuleInstance, &'static str)> {
    let key = Some(Key::Name(name.into()));
    let mut inputs = Vec::new();
    for (_, kind, block, input) in HOST_INPUTS {
        let entries = objects.iter().filter(|addr| addr.key == key && !addr.module.0.is_empty());
        let instances =
            entries.filter(|addr| *addr.block.kind == *kind && *addr.block.name == *block);
        inputs.extend(instances.map(|addr| (&addr.module, input)));
    }
    inputs
}

/// Returns true if an object belongs to the snapshot job of an etcd module.
pub fn is_in_snapshot_job(addr: &InstanceAddr) -> bool {
    addr.module.0.last().is_some_and(|(call, _)| **call == *SNAPSHOTS_CALL)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::modules::builtin_modules;

    fn text_of(module: &str) -> String {
        builtin_modules()[module].iter().map(|(_, text)| *text).collect()
    }

    #[test]
    fn every_block_is_declared_in_its_module() {
        for (block, module, kind, name) in DECLARATIONS {
            let header = format!("resource \"{kind}\" \"{name}\" {{");
            assert!(text_of(module).contains(&header), "{module} lacks {header}");
            let addr = format!("module.etcd.{kind}.{name}[\"infra0\"]").parse().unwrap();
            assert_eq!(BuiltinBlock::of(&addr), Some(block));
        }
    }

    #[test]
    fn every_input_with_hosts_is_declared_in_its_module() {
        for (module, kind, name, input) in HOST_INPUTS {
            let text = text_of(module);
            assert!(
                text.contains(&format!("resource \"{kind}\" \"{name}\" {{")),
                "{module} {name}"
            );
            assert!(text.contains(&format!("variable \"{input}\" {{")), "{module} {input}");
            let objects = [format!("module.a.{kind}.{name}[\"h1\"]").parse().unwrap()];
            assert_eq!(inputs_with_host("h1", &objects), [(&objects[0].module, input)]);
            assert_eq!(inputs_with_host("h2", &objects), []);
        }
    }

    #[test]
    fn shared_machine_is_listed_in_both_modules() {
        let objects = ["etcd.etcd_service.member", "kubernetes.kubeadm_join.control_plane"]
            .map(|block| format!("module.{block}[\"h1\"]").parse().unwrap());
        let inputs = inputs_with_host("h1", &objects).into_iter().map(|(_, input)| input);
        assert_eq!(Vec::from_iter(inputs), ["members", "nodes"]);
    }

    #[test]
    fn both_etcd_modules_call_the_snapshot_job_by_its_name() {
        let call = format!("module \"{SNAPSHOTS_CALL}\" {{ source = \"builtin:etcd-snapshots\"");
        for module in ["etcd-systemd", "etcd-static-pod"] {
            let text = text_of(module);
            let words: Vec<&str> = text.split_whitespace().collect();
            assert!(words.join(" ").contains(&call), "{module} lacks {call}");
        }
    }
}
