//! Refuses a plan that opens a listener for callers without a certificate.
//!
//! This is no lint, because it depends on the member as it runs: a listener that is already open
//! must not block a repair or a renewal.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::runner::{Flags, Runner};
use crate::etcd::spec::flags::EtcdMember;
use crate::etcd::spec::listeners::{self, Listener};
use crate::etcd::spec::member::Inputs;
use crate::etcd::spec::settings_file::flags_in_variables;

/// Returns the warning about a member's open listeners, if it has any.
///
/// # Errors
/// The `established` member lacks one of them, and its flag is not in `override_flags`.
pub(super) fn check(
    runner: &dyn Runner,
    member: &EtcdMember,
    override_flags: &[String],
    established: Option<&Value>,
) -> Result<Option<Diagnostic>, Refusal> {
    let flags = member.flags().into_iter().map(|flag| (flag.name, flag.value));
    let wanted = listeners_of(flags.collect(), member.extra_envs.clone());
    let existing = established.and_then(|object| {
        let variables = attrs::text_map(object, Names::<Inputs>::extra_envs);
        Some(listeners_of(runner.known_flags(object)?, variables))
    });
    let existing = existing.unwrap_or_default();
    for listener in wanted.iter().filter(|listener| !existing.contains(listener)) {
        let Some(flag) = listener.opened_by() else { continue };
        if !override_flags.iter().any(|overridden| overridden == flag) {
            return Err(refusal(member, listener, flag));
        }
    }
    Ok(listeners::warning(&member.name, &wanted))
}

fn listeners_of(flags: Flags, variables: BTreeMap<String, String>) -> Vec<Listener> {
    let mut settings = flags_in_variables(variables);
    settings.extend(flags);
    Listener::all(&settings)
}

fn refusal(member: &EtcdMember, listener: &Listener, flag: &str) -> Refusal {
    let attr = if member.extra_args.iter().any(|arg| arg.name == flag) {
        Names::<Inputs>::extra_args
    } else {
        Names::<Inputs>::extra_envs
    };
    let detail = format!(
        "etcd would accept {listener}. Anyone who can connect there could read or change the \
         data, even after `etcdctl auth enable`. Nothing was changed."
    );
    let remedy = listener.remedy().unwrap_or_default();
    let help = format!("{remedy} To accept the risk instead, add \"{flag}\" to `override_flags`.");
    let error = Diagnostic::error("Listener would require no certificate", detail);
    Refusal::of(attr, error.help(help))
}
