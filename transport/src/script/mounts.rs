//! Finds the mount that has a path, and one that a host is configured to have, but does not have.
//!
//! Only `/etc/fstab` and the mount units count as configured. They are the host's own record of
//! what should be mounted. A mount by hand leaves no such record, so the state keeps one.

use std::path::Path;

use super::fields::Fields;
use super::formats::{fstab, unit_file};

/// Returns a missing mount point at or above the path, from the output of `mounts` in `ask.sh`.
pub(super) fn missing(output: &str) -> Option<String> {
    let fields = Fields(output);
    let path = fields.last("path")?;
    let table = fields.text("fstab");
    let in_fstab = fstab::entries(&table).filter_map(|entry| Some((*entry.get(1)?).to_owned()));
    let in_units = unit_file::values(&fields.text("unit"), "Mount", "Where");
    let mounted: Vec<String> =
        fields.all("mounted").iter().map(|point| fstab::unescape(point)).collect();

    let mut missing = None;
    for configured in in_fstab.chain(in_units).filter(|point| point.starts_with('/')) {
        let resolved = fields.last(&format!("link {configured} ->")).unwrap_or(configured);
        let resolved = fstab::unescape(&resolved);
        let point = Path::new(&resolved);
        // The root of a chroot is not listed.
        let is_mounted =
            point.parent().is_none() || mounted.iter().any(|other| Path::new(other) == point);
        if Path::new(&path).starts_with(point) && !is_mounted {
            missing = Some(resolved);
        }
    }
    missing
}

/// Returns the innermost mount point at or above the path, unless that is the root.
pub(super) fn containing(output: &str) -> Option<String> {
    let fields = Fields(output);
    let path = fields.last("path")?;
    let mounted = fields.all("mounted");
    let points = mounted.iter().map(|point| fstab::unescape(point));
    let above = points.filter(|point| point != "/" && Path::new(&path).starts_with(point));
    above.max_by_key(String::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn innermost_mount_has_the_path() {
        for (lines, expected) in [
            ("mounted /\nmounted /sr", None),
            ("mounted /srv/my\\040disk\nmounted /srv", Some("/srv/my disk")),
            ("mounted /srv\nmounted /srv/my\\040disk/etcd/wal", Some("/srv")),
        ] {
            let found = containing(&format!("path /srv/my disk/etcd\n{lines}\n"));
            assert_eq!(found.as_deref(), expected, "{lines}");
        }
    }

    #[test]
    fn configured_mounts_above_the_path_must_be_mounted() {
        for (lines, expected) in [
            ("fstab /dev/b /srv", Some("/srv")),
            ("fstab /dev/b /srv/\nmounted /srv", None),
            ("fstab #/dev/b /srv", None),
            ("fstab /dev/a /\nfstab /dev/b /sr\nfstab /swap none", None),
            ("fstab /dev/b /srv/my\\040disk", Some("/srv/my disk")),
            ("fstab /dev/b /srv/my\\040disk\nmounted /srv/my\\040disk", None),
            ("fstab /dev/b /data\nlink /data -> /srv", Some("/srv")),
            ("unit [Mount]\nunit   Where = /srv ", Some("/srv")),
            ("unit [Mount]\nunit #Where=/srv", None),
        ] {
            let found = missing(&format!("path /srv/my disk/etcd\n{lines}\n"));
            assert_eq!(found.as_deref(), expected, "{lines}");
        }
    }
}
