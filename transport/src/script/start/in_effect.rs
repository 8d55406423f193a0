//! Compares a running process with its files. A reason names flags, and never quotes their values.

use std::collections::BTreeSet;

use quorate_engine::world::EffectRequirement;

use super::kubelet_settings::Kubelet;
use super::{Inspection, kubelet_overrides};

/// Returns why a process does not meet a requirement, as a clause. `all` are the requirements that
/// are asked about with it.
pub(crate) fn not_in_effect(
    host: &Inspection,
    requirement: &EffectRequirement,
    all: &[&EffectRequirement],
) -> Option<String> {
    match requirement {
        EffectRequirement::Arguments { program, arguments } => {
            other_arguments(host, program, arguments)
        }
        EffectRequirement::Loaded { program, path } => {
            // Usually no file is new, which one command shows for all of them.
            if !may_have_new_files(host, program, all) {
                return None;
            }
            not_loaded(host, program, path)
        }
        EffectRequirement::KubeletHas(setting) => {
            let next_start = Kubelet::of(host);
            let arguments = arguments_of(host, "kubelet")?.into_iter().map(str::to_owned).collect();
            kubelet_overrides::find(&Kubelet { arguments, ..next_start? }, setting)
        }
        EffectRequirement::KubeletWouldHave(setting) => {
            kubelet_overrides::find(&Kubelet::of(host)?, setting)
        }
    }
}

/// Returns the directory of a program's process in `/proc`. Among several, it is unknown.
fn process_of<'h>(host: &'h Inspection, program: &str) -> Option<&'h str> {
    let found = host.output(&["host_processes", program])?;
    (found.lines().count() == 1).then_some(found)
}

fn arguments_of<'h>(host: &'h Inspection, program: &str) -> Option<Vec<&'h str>> {
    let mut words = host.output(&["command_line", process_of(host, program)?])?.lines();
    // A process that is exiting has no command line.
    words.next()?;
    Some(words.collect())
}

fn other_arguments(host: &Inspection, program: &str, wanted: &[String]) -> Option<String> {
    let running: BTreeSet<&str> = arguments_of(host, program)?.into_iter().collect();
    let wanted: BTreeSet<&str> = wanted.iter().flat_map(|word| word.lines()).collect();
    let differing = running.symmetric_difference(&wanted).copied();
    let mut flags: BTreeSet<&str> = differing.filter_map(flag_name).collect();
    // The kubelet expands `$(NAME)` and `$$`.
    for flag in wanted.iter().copied().filter(|word| word.contains('$')).filter_map(flag_name) {
        flags.remove(flag);
    }
    if flags.is_empty() {
        return None;
    }
    let flags = Vec::from_iter(flags).join(", ");
    Some(format!("the running {program} differs from its manifest in {}", flags.escape_debug()))
}

fn flag_name(word: &str) -> Option<&str> {
    word.split('=').next().filter(|name| name.starts_with('-'))
}

fn may_have_new_files(host: &Inspection, program: &str, all: &[&EffectRequirement]) -> bool {
    let Some(process) = process_of(host, program) else { return false };
    let mut command = vec!["written_since", process];
    for requirement in all {
        if let EffectRequirement::Loaded { program: reader, path } = requirement
            && reader == program
        {
            command.push(path);
        }
    }
    host.confirms(&command)
}

fn not_loaded(host: &Inspection, program: &str, path: &str) -> Option<String> {
    if !host.confirms(&["written_since", process_of(host, program)?, path]) {
        return None;
    }
    // A file from the future is newer than every process, so no restart would ever count.
    let future = host.output(&["find", "-L", path, "-maxdepth", "0", "-newermt", "now"])?;
    future.is_empty().then(|| format!("{program} has not been restarted since {path} changed"))
}
