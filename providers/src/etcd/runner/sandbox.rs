//! The systemd sandbox of a member. It grants only what the member's flags need.

use std::collections::BTreeSet;

use quorate_transport::path::{below, parent};

use crate::etcd::spec::flags::{Arg, EtcdMember};

/// The settings that do not depend on the member. See systemd.exec(5). etcd uses netlink to find
/// the default route. Private `/tmp` and hidden homes would hide certificates that are kept there.
pub const COMMON: &str = "NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=read-only
PrivateDevices=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
LockPersonality=yes
MemoryDenyWriteExecute=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallErrorNumber=EPERM";

/// Returns the lines for the `[Service]` section.
pub(super) fn settings(member: &EtcdMember, user: &str) -> String {
    let flags = member.flags();
    let port = |url: &str| url.rsplit_once(':')?.1.parse::<u16>().ok();
    let locks_memory = |flag: &Arg| flag.name.ends_with("memory-mlock") && flag.value != "false";
    let capabilities = [
        // The keys of an adopted member may belong to another user.
        ("CAP_DAC_OVERRIDE", user == "root"),
        ("CAP_IPC_LOCK", flags.iter().any(locks_memory)),
        ("CAP_NET_BIND_SERVICE", listeners(&flags).filter_map(port).any(|port| port < 1024)),
    ];
    let capabilities = capabilities.iter().filter(|(_, is_needed)| *is_needed);
    let capabilities = capabilities.map(|(name, _)| *name).collect::<Vec<_>>().join(" ");
    // `-` skips a missing path, so that etcd reports it instead of systemd.
    let line =
        |path: String| format!("ReadWritePaths={:?}\n", format!("-{}", path.replace('%', "%%")));
    let paths = [member.data_dir.clone()].into_iter().chain(other_directories(member));
    let paths: String = paths.map(line).collect();
    format!(
        "{paths}CapabilityBoundingSet={capabilities}\nAmbientCapabilities={capabilities}\n{COMMON}"
    )
}

/// Returns the directories outside the data directory in which etcd creates files. That includes
/// the parent of the WAL directory, because etcd creates `DIR.tmp` and renames it.
pub(super) fn other_directories(member: &EtcdMember) -> BTreeSet<String> {
    let flags = member.flags();
    let paths = written_paths(flags.iter().map(|flag| (&*flag.name, &*flag.value)));
    let paths = paths.map(|path| parent(path.trim_end_matches('/')));
    paths.filter(|dir| below(dir, &member.data_dir).is_none()).map(str::to_owned).collect()
}

/// Returns the absolute paths of the WAL directory, the log files and the sockets in these flags.
pub fn written_paths<'f>(
    flags: impl Iterator<Item = (&'f str, &'f str)>,
) -> impl Iterator<Item = &'f str> {
    let flags = flags.filter(|(name, _)| {
        ["wal-dir", "log-outputs"].contains(name) || name.starts_with("listen-")
    });
    let values = flags.flat_map(|(_, value)| value.split(','));
    let paths = values.map(|value| value.split_once("://").map_or(value, |(_, path)| path));
    paths.filter(|path| path.starts_with('/'))
}

fn listeners(flags: &[Arg]) -> impl Iterator<Item = &str> {
    let flags = flags.iter().filter(|flag| flag.name.starts_with("listen-"));
    flags.flat_map(|flag| flag.value.split(','))
}
