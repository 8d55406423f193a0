//! Arguments from `QUORATE_CLI_ARGS` and `QUORATE_CLI_ARGS_command`.

use std::ffi::OsString;

use super::normalize::Flags;

/// Inserts the extra arguments right after the command name, so that typed ones override them.
pub fn insert_args(
    typed: &[OsString],
    command: &clap::Command,
    flags: &Flags,
    variable: &dyn Fn(&str) -> Option<OsString>,
) -> Result<Vec<OsString>, String> {
    let (end, path) = command_path(typed, command, flags);
    if path.is_empty() {
        return Ok(typed.to_vec());
    }
    let mut args = typed[..end].to_vec();
    for name in ["QUORATE_CLI_ARGS".to_owned(), format!("QUORATE_CLI_ARGS_{}", path.join("_"))] {
        let Some(value) = variable(&name) else { continue };
        let value = value.into_string().map_err(|_| format!("{name} is not UTF-8"))?;
        let words =
            shlex::split(&value).ok_or_else(|| format!("{name} has an unterminated quote"))?;
        args.extend(words.into_iter().map(OsString::from));
    }
    args.extend_from_slice(&typed[end..]);
    Ok(args)
}

/// Returns the index after the last subcommand name, and the subcommand names.
fn command_path(
    typed: &[OsString],
    command: &clap::Command,
    flags: &Flags,
) -> (usize, Vec<String>) {
    let mut end = 0;
    let mut path = Vec::new();
    let mut current = command;
    let mut index = 1;
    while current.has_subcommands()
        && let Some(arg) = typed.get(index)
    {
        index += 1;
        if arg.to_str().is_some_and(|text| text.starts_with('-')) {
            index += usize::from(flags.takes_next(arg));
            continue;
        }
        let Some(found) = current.find_subcommand(arg) else { break };
        path.push(found.get_name().to_owned());
        current = found;
        end = index;
    }
    (end, path)
}
