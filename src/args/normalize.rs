//! Converts Terraform-style single-dash flags to double-dash flags.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

/// All long flags, and whether each takes the next argument as its value.
#[derive(Debug, Default)]
pub struct Flags(BTreeMap<String, bool>);

impl Flags {
    /// Collects the flags of a command and all its subcommands.
    pub fn of(command: &clap::Command) -> Flags {
        let mut flags = Flags::default();
        flags.collect(command);
        flags.0.insert("help".to_owned(), false);
        flags.0.insert("version".to_owned(), false);
        flags
    }

    fn collect(&mut self, command: &clap::Command) {
        for arg in command.get_arguments() {
            let takes_next = arg.get_action().takes_values() && !arg.is_require_equals_set();
            if let Some(long) = arg.get_long() {
                self.0.insert(long.to_owned(), takes_next);
            }
        }
        command.get_subcommands().for_each(|subcommand| self.collect(subcommand));
    }

    /// Returns true if `arg` is one of the flags, with or without a value.
    fn has(&self, arg: &OsStr) -> bool {
        let flag = arg.to_str().and_then(|text| text.strip_prefix('-')?.split('=').next());
        flag.is_some_and(|name| name == "C" || self.0.contains_key(name.trim_start_matches('-')))
    }

    /// Returns true if `arg` takes the next argument as its value.
    pub fn takes_next(&self, arg: &OsStr) -> bool {
        let Some(text) = arg.to_str() else { return false };
        if text == "-C" {
            return true;
        }
        let name = text.trim_start_matches('-');
        name.len() < text.len() && self.0.get(name).copied().unwrap_or(false)
    }
}

/// Turns `-flag` and `-flag=value` into `--flag` and `--flag=value`. The executable name, `-C`,
/// other short flags, values, everything after `--` and the arguments for etcdctl are unchanged.
pub fn normalize(args: Vec<OsString>, flags: &Flags) -> Vec<OsString> {
    // The executable name is kept like a value.
    let mut is_value = true;
    let mut has_ended = false;
    let mut is_etcdctl = false;
    let mut normalized = Vec::new();
    for arg in args {
        let is_for_etcdctl = is_etcdctl && !flags.has(&arg);
        if !is_value && (arg == "--" || is_for_etcdctl) {
            has_ended = true;
        }
        if is_value || has_ended {
            is_value = false;
            normalized.push(arg);
            continue;
        }
        is_etcdctl |= arg == "etcdctl";
        is_value = flags.takes_next(&arg);
        normalized.push(doubled(arg));
    }
    normalized
}

/// Doubles the dash of a long flag that was given with a single one.
///
/// Unknown flags are doubled too, so that the error can suggest the intended flag.
fn doubled(arg: OsString) -> OsString {
    let Some(text) = arg.to_str() else { return arg };
    let Some(name) = text.strip_prefix('-') else { return arg };
    let long = name.len() > 1 && name.starts_with(|c: char| c.is_ascii_lowercase());
    if long { format!("--{name}").into() } else { arg }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::commands::Args;

    fn typed(line: &str) -> Vec<OsString> {
        std::iter::once("quorate").chain(line.split_whitespace()).map(OsString::from).collect()
    }

    #[test]
    fn one_dash_becomes_two() {
        let flags = Flags::of(&Args::command());
        for (given, expected) in [
            ("plan -var a=b", "plan --var a=b"),
            ("plan -var=a=b", "plan --var=a=b"),
            ("plan --var a=b", "plan --var a=b"),
            ("plan -var -x=1", "plan --var -x=1"),
            ("-C dir plan", "-C dir plan"),
            ("-C -dir plan", "-C -dir plan"),
            ("-Cdir plan", "-Cdir plan"),
            ("-chdir=dir plan -no-color", "--chdir=dir plan --no-color"),
            ("plan -lock=false -input=false", "plan --lock=false --input=false"),
            ("plan -refresh -no-color", "plan --refresh --no-color"),
            ("apply -auto-aprove", "apply --auto-aprove"),
            ("output -json -- -name", "output --json -- -name"),
            ("-help", "--help"),
            ("-h", "-h"),
            ("-V", "-V"),
            ("state list -", "state list -"),
            ("plan -var-file -odd", "plan --var-file -odd"),
        ] {
            assert_eq!(normalize(typed(given), &flags), typed(expected), "{given}");
        }
    }
}
