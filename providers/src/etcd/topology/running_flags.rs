//! The settings of a member's process. A drop-in, a wrapper script or an edit since its start can
//! make them differ from the files that Quorate manages.

use quorate_engine::world::{ProcessSettings, Query, Reply};

use super::exchange::Ask;
use crate::etcd::runner::Flags;
use crate::etcd::spec::data_dir;
use crate::etcd::spec::settings_file::{SettingsFormat, flags_in_variables};
use crate::kube_formats::pod::flags_in;

/// Returns the settings of the etcd that uses a data directory, by flag name. Returns `None` if
/// there is no such process, or if its settings cannot be read.
pub(super) fn read(data_dir: &str, ask: &mut Ask<'_>) -> Option<Flags> {
    let path = data_dir::database(data_dir);
    match ask(Query::ProcessSettings { path, prefix: "ETCD_".to_owned() }) {
        Reply::ProcessSettings(settings) => effective(settings),
        _ => None,
    }
}

fn effective(settings: ProcessSettings) -> Option<Flags> {
    let mut flags = flags_in_variables(settings.variables);
    flags.extend(flags_in(settings.arguments.iter().map(String::as_str)));
    if flags.get("config-file").is_none_or(String::is_empty) {
        return Some(flags);
    }
    // etcd then ignores its flags and variables. A file without settings has become unreadable
    // since the start, and does not mean that etcd runs with its defaults.
    let flags = SettingsFormat::Yaml.read(&settings.config_file);
    if flags.is_empty() { None } else { Some(flags) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_replaces_flags_and_variables_unless_it_is_unreadable() {
        for (arguments, config_file, expected) in [
            ("etcd", "", Some("variable")),
            ("etcd -name flag", "", Some("flag")),
            ("etcd --name=flag --config-file=/a", "name: file", Some("file")),
            ("etcd --name=flag --config-file=/a", "", None),
        ] {
            let flags = effective(ProcessSettings {
                arguments: arguments.split(' ').map(str::to_owned).collect(),
                variables: vec![("ETCD_NAME".to_owned(), "variable".to_owned())],
                config_file: config_file.to_owned(),
            });
            assert_eq!(flags.as_ref().map(|flags| &*flags["name"]), expected, "{arguments}");
        }
    }
}
