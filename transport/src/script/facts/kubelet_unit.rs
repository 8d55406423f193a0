//! Reads the files of the host's own kubelet unit, as they apply without Quorate's drop-in.

use std::collections::BTreeMap;

use crate::script::formats::unit_file;

/// Where systemd looks for units. A file hides those of the same name in earlier directories.
const PREFIXES: [&str; 5] = ["/lib", "/usr/lib", "/usr/local/lib", "/run", "/etc"];

/// Returns the assignments to `ExecStart` in a file, unless it is Quorate's drop-in.
pub(super) fn foreign_commands(text: &str) -> Vec<String> {
    if text.contains("etcd-service-manager") {
        return Vec::new();
    }
    unit_file::values(text, "Service", "ExecStart")
}

/// Returns the programs that the unit and its drop-ins start. The last one applies.
pub(super) fn programs(files: &BTreeMap<String, String>) -> Vec<String> {
    // Drop-ins apply after the unit, in the order of their names (systemd.unit(5)).
    let mut by_name = BTreeMap::new();
    for prefix in PREFIXES {
        let unit = format!("{prefix}/systemd/system/kubelet.service");
        by_name.extend(
            files.iter().filter_map(|(path, text)| Some((path.strip_prefix(&unit)?, text))),
        );
    }
    let commands = by_name.values().flat_map(|text| foreign_commands(text));
    commands.filter_map(|command| Some(unit_file::program(&command)?.path)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_apply_in_the_order_of_systemd() {
        let files = [
            ("/lib", "", "/hidden"),
            ("/etc", "", "/first"),
            ("/etc", ".d/10-a.conf", "\\\n  /second"),
            ("/lib", ".d/15-b.conf", "\"/third\" --v=2"),
            ("/etc", ".d/20-c.conf", "/ours --config=/etcd-service-manager.yaml"),
        ];
        let files = files.map(|(prefix, name, command)| {
            let text = format!("[Service]\nExecStart=\nExecStart={command}\n");
            (format!("{prefix}/systemd/system/kubelet.service{name}"), text)
        });
        assert_eq!(programs(&files.into()), ["/first", "/second", "/third"]);
    }
}
