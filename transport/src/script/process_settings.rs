//! Parses the output of `process_settings` in `ask.sh`.

use quorate_engine::world::{ProcessSettings, Reply};

use super::fields::Fields;

/// Returns `Absent` if there is no process, or if it has exited while it was read.
pub(super) fn reply(output: &str) -> Reply {
    let fields = Fields(output);
    let arguments = fields.all("argument");
    if arguments.is_empty() {
        return Reply::Absent;
    }
    let variable = |line: &String| {
        let (name, value) = line.split_once('=')?;
        Some((name.to_owned(), value.to_owned()))
    };
    Reply::ProcessSettings(ProcessSettings {
        arguments,
        variables: fields.all("variable").iter().filter_map(variable).collect(),
        config_file: fields.text("config"),
    })
}
