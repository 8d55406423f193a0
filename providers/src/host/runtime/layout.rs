//! The files of Quorate's containerd on a host. The paths are those of containerd's guide
//! "Getting started".

use std::collections::BTreeMap;

/// The unit.
pub(super) const SERVICE: &str = "containerd.service";
/// Its file. systemd prefers this directory to a package's.
pub(super) const UNIT_PATH: &str = "/usr/local/lib/systemd/system/containerd.service";
/// The configuration of containerd.
pub const CONFIG_PATH: &str = "/etc/containerd/config.toml";
/// The file that makes the runtime of a host Quorate's.
pub const MARKER: &str = "/etc/containerd/managed-by-quorate";
pub(super) const MARKER_TEXT: &str =
    "While this file exists, Quorate installs and upgrades containerd on this host.\n";
/// The directory whose files containerd reads when it starts.
pub const DROP_INS_DIR: &str = "/etc/containerd/conf.d";
/// The directory that has one for each registry, with the two files below.
pub(super) const HOSTS_DIR: &str = "/etc/containerd/certs.d";
pub(super) const HOSTS_FILE: &str = "hosts.toml";
pub(super) const CA_FILE: &str = "ca.crt";
/// The list of the files that Quorate has written to those directories. The state could not tell
/// them from the user's, because it lacks those of an interrupted run.
pub(super) const INDEX_PATH: &str = "/etc/containerd/files-of-quorate";
/// Where every CNI installs its plugins, and expects the standard ones.
pub const PLUGINS_DIR: &str = "/opt/cni/bin";

/// The binaries of containerd's archive that a node needs.
pub const CONTAINERD_BINARIES: [&str; 3] = ["containerd", "containerd-shim-runc-v2", "ctr"];
/// The standard CNI plugins for Linux. Every release since 1.3.0 has them.
pub const PLUGINS: [&str; 18] = [
    "bandwidth",
    "bridge",
    "dhcp",
    "dummy",
    "firewall",
    "host-device",
    "host-local",
    "ipvlan",
    "loopback",
    "macvlan",
    "portmap",
    "ptp",
    "sbr",
    "static",
    "tap",
    "tuning",
    "vlan",
    "vrf",
];

/// The contents of files, by path. A content is `None` if it has a secret that is unknown.
pub(super) type Texts = BTreeMap<String, Option<String>>;

/// Returns the path of a drop-in. The prefix keeps it apart from the files of other programs.
pub(super) fn drop_in_path(name: &str) -> String {
    format!("{DROP_INS_DIR}/quorate-{name}.toml")
}

/// Returns the path of a binary of containerd, of runc or of a plugin.
pub(super) fn path_of(binary: &str) -> String {
    match binary {
        "runc" => "/usr/local/sbin/runc".to_owned(),
        _ if PLUGINS.contains(&binary) => format!("{PLUGINS_DIR}/{binary}"),
        _ => format!("/usr/local/bin/{binary}"),
    }
}

/// Returns the arguments with which a binary proves that it runs on the host, if it needs to. One
/// stands for the others of its release.
pub(super) fn test_arguments(binary: &str) -> Option<Vec<String>> {
    match binary {
        "containerd" | "runc" => Some(vec!["--version".to_owned()]),
        "loopback" => Some(Vec::new()),
        _ => None,
    }
}

pub(super) fn unit(environment_file: Option<&str>) -> String {
    let text = include_str!("containerd.service");
    match environment_file {
        Some(path) => text.replace("[Service]\n", &format!("[Service]\nEnvironmentFile={path}\n")),
        None => text.to_owned(),
    }
}

pub(super) fn config(sandbox_image: &str) -> String {
    include_str!("containerd.toml").replace("SANDBOX_IMAGE", sandbox_image)
}
