//! Maps a path in a process's mount namespace to the corresponding path on the host.

use quorate_providers::kube_formats::pod::ParsedPod;
use quorate_transport::path::below;

/// The `/proc/*/mountinfo` tables of a process and of its host.
#[derive(Clone, Debug, Default)]
pub(super) struct Mounts {
    pub own: String,
    pub host: String,
    /// The static pod's manifest, or empty text.
    pub manifest: String,
}

/// One line of `mountinfo`.
#[derive(Clone, Copy, PartialEq)]
struct Mount<'t> {
    device: &'t str,
    /// The mounted directory, relative to the root of the device.
    root: &'t str,
    /// The mount point.
    at: &'t str,
}

impl Mounts {
    /// Returns the host path, or `None` if `path` exists only inside the container.
    pub fn on_host(&self, path: &str) -> Option<String> {
        if self.own == self.host {
            return Some(path.to_owned());
        }
        let container = table(&self.own);
        let host = table(&self.host);
        let mount = covering(&container, path)?;
        let on_device = format!("{}{}", bare(mount.root), below(path, mount.at)?);
        // A container's root is ephemeral. A unit with private mounts shares the host's root.
        let is_same_filesystem = |known: &&Mount<'_>| {
            known.device == mount.device && (mount.at != "/" || known.at == "/")
        };
        let through = |known: &Mount<'_>| {
            let path = format!("{}{}", bare(known.at), below(&on_device, known.root)?);
            // Another mount may shadow the path.
            (covering(&host, &path) == Some(*known)).then_some(path)
        };
        let paths: Vec<String> =
            host.iter().filter(is_same_filesystem).filter_map(through).collect();
        // With a bind mount, the host has several paths to the same directory. Plans read the one
        // that is configured, and would take any other for a change.
        let in_manifest = ParsedPod::parse(&self.manifest).ok().and_then(|pod| pod.on_host(path));
        let configured = in_manifest.unwrap_or_else(|| path.to_owned());
        if paths.contains(&configured) { Some(configured) } else { paths.into_iter().next() }
    }
}

/// Strips trailing slashes so that an absolute path can be appended.
fn bare(dir: &str) -> &str {
    dir.trim_end_matches('/')
}

/// Parses lines such as `36 35 98:0 /root /path rw - ext4 /dev/sda1 rw`.
fn table(text: &str) -> Vec<Mount<'_>> {
    let lines = text.lines().map(|line| line.split(' ').skip(2));
    let mounts = lines.filter_map(|mut parts| {
        Some(Mount { device: parts.next()?, root: parts.next()?, at: parts.next()? })
    });
    mounts.collect()
}

/// Returns the innermost mount that contains `path`. The last mount at a mount point wins.
fn covering<'t>(table: &[Mount<'t>], path: &str) -> Option<Mount<'t>> {
    let covers = table.iter().filter(|mount| below(path, mount.at).is_some());
    covers.max_by_key(|mount| mount.at.len()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_on_a_bind_mount_keeps_its_configured_path() {
        let host = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
                    23 22 8:1 /srv/disk /var/lib/etcd rw - ext4 /dev/sda1 rw\n";
        let own = "91 90 8:1 /srv/disk /var/lib/etcd rw - ext4 /dev/sda1 rw\n";
        let mounts = Mounts { own: own.to_owned(), host: host.to_owned(), manifest: String::new() };
        assert_eq!(mounts.on_host("/var/lib/etcd").as_deref(), Some("/var/lib/etcd"));

        let manifest =
            include_str!("../../../providers/src/etcd/spec/testdata/v1.34.3/minimal.etcd.yaml");
        // In the last case, the manifest has changed since the pod started.
        for (configured, expected) in
            [("/var/lib/etcd", "/var/lib/etcd"), ("/srv/disk", "/srv/disk"), ("/new", "/srv/disk")]
        {
            let manifest =
                manifest.replace(" path: /var/lib/etcd", &format!(" path: {configured}"));
            let mounts = Mounts { manifest, ..mounts.clone() };
            assert_eq!(mounts.on_host("/var/lib/etcd").as_deref(), Some(expected));
        }
    }

    /// The pod has its data on a separate disk and its certificates on the host's root disk.
    #[test]
    fn maps_container_paths_to_host_paths() {
        let host = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 8:2 / /data rw - ext4 /dev/sdb1 rw\n\
                    40 22 0:50 / /run/containerd/task/1/rootfs rw - overlay overlay rw\n\
                    41 22 8:1 /srv/hidden /hidden rw - ext4 /dev/sda1 rw\n";
        let own = "90 80 0:50 / / rw - overlay overlay rw\n91 90 8:2 /etcd /var/lib/etcd rw - ext4 /dev/sdb1 rw\n\
                   92 90 8:1 /etc/kubernetes/pki/etcd /etc/kubernetes/pki/etcd ro - ext4 /dev/sda1 rw\n\
                   93 90 8:1 /hidden/x /x rw - ext4 /dev/sda1 rw\n";
        let mounts = |table: &str| Mounts {
            own: table.to_owned(),
            host: host.to_owned(),
            manifest: String::new(),
        };
        for (path, expected) in [
            ("/var/lib/etcd", Some("/data/etcd")),
            ("/var/lib/etcd/member/wal", Some("/data/etcd/member/wal")),
            ("/etc/kubernetes/pki/etcd/ca.crt", Some("/etc/kubernetes/pki/etcd/ca.crt")),
            ("/var/lib/other", None),
            ("/x", None),
        ] {
            assert_eq!(mounts(own).on_host(path).as_deref(), expected, "{path}");
        }
        // A systemd unit with a private /tmp.
        let private = format!("{host}50 22 8:1 /tmp/systemd-private /tmp rw - ext4 /dev/sda1 rw\n");
        for own in [host, &private] {
            for path in ["/etc/etcd/ca.pem", "/data/etcd"] {
                assert_eq!(mounts(own).on_host(path).as_deref(), Some(path));
            }
        }
    }
}
