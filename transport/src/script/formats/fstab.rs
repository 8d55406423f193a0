//! Parses `/etc/fstab` (fstab(5)).

/// Returns the fields of each entry, still with their escapes.
pub fn entries(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.map(|line| line.split_ascii_whitespace().collect())
}

/// Decodes the escapes in a field, which `/proc/self/mountinfo` has too (getmntent(3)).
pub fn unescape(field: &str) -> String {
    field.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\")
}

/// Returns the paths of the swap devices and files that are turned on at boot.
pub fn swap_at_boot(text: &str) -> impl Iterator<Item = String> {
    entries(text).filter_map(|fields| {
        let [source, _, "swap", ..] = fields[..] else { return None };
        let mut options = fields.get(3).copied().unwrap_or_default().split(',');
        if options.rfind(|option| matches!(*option, "auto" | "noauto")) == Some("noauto") {
            return None;
        }
        Some(match source.split_once('=') {
            Some((tag @ ("UUID" | "LABEL" | "PARTUUID" | "PARTLABEL"), value)) => {
                format!("/dev/disk/by-{}/{}", tag.to_lowercase(), value.trim_matches(['"', '\'']))
            }
            _ => unescape(source),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swap_counts_unless_it_is_noauto() {
        for (line, expected) in [
            ("/swap\\040file none swap", Some("/swap file")),
            ("/noauto.img\tnone\tswap\tsw 0 0 # was noauto", Some("/noauto.img")),
            ("UUID=\"1-2\" none swap sw 0 0", Some("/dev/disk/by-uuid/1-2")),
            ("PARTLABEL=a none swap sw 0 0", Some("/dev/disk/by-partlabel/a")),
            ("/a none swap sw,noauto 0 0", None),
            ("  #/a none swap sw 0 0", None),
            ("/a /swap ext4 defaults", None),
        ] {
            assert_eq!(swap_at_boot(line).next().as_deref(), expected, "{line}");
        }
    }
}
