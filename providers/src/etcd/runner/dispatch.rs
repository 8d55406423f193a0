//! Selects the runner of a member.

use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use super::bootstrap_guard;
use super::interface::{Flags, Runner, RunnerKind};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::runner::static_pod::Kubelet;
use crate::etcd::runner::systemd::{self, Systemd};
use crate::etcd::spec::flags::GUARD_URL;
use crate::etcd::spec::listeners::Listener;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::spec::settings_file::flags_in_variables;

/// Returns the runner of a member.
pub fn of(object: &Value) -> &'static dyn Runner {
    if systemd::has_unit(object) { &Systemd } else { &Kubelet }
}

/// Returns a member's flags, even if its startup files are not known yet.
pub fn flags_of(object: &Value) -> Flags {
    let planned = || of(object).member(object).into_iter().flat_map(|member| member.flags());
    let planned = || planned().map(|flag| (flag.name, flag.value)).collect();
    of(object).known_flags(object).unwrap_or_else(planned)
}

/// Returns the listeners that a member's flags and variables open, or none if these are unknown.
pub fn listeners_of(object: &Value) -> Vec<Listener> {
    let flags = flags_of(object);
    if flags.is_empty() {
        return Vec::new();
    }
    let mut settings = flags_in_variables(attrs::text_map(object, Names::<Inputs>::extra_envs));
    settings.extend(flags);
    Listener::all(&settings)
}

/// Returns the number of initial members that a member was bootstrapped with, including itself, or
/// `None` if it joined an existing cluster.
pub(crate) fn initial_size(runner: &dyn Runner, object: &Value) -> Option<usize> {
    let flags = runner.known_flags(object)?;
    let is_bootstrap = Lifecycle::of(object).cluster_token().is_some()
        || flags.get("initial-cluster-state").is_none_or(|state| state == "new");
    if !is_bootstrap {
        return None;
    }
    let peers = flags.get("initial-cluster")?.split(',');
    Some(peers.filter(|peer| !peer.ends_with(GUARD_URL)).count())
}

/// Returns true if a member cannot start when its data directory is empty.
pub(crate) fn has_bootstrap_guard(object: &Value) -> bool {
    match of(object).kind() {
        RunnerKind::Systemd => bootstrap_guard::has_drop_in(object),
        RunnerKind::Kubelet => Kubelet.known_flags(object).is_some_and(|flags| is_guarded(&flags)),
    }
}

/// Returns true if a static pod with these flags can neither bootstrap nor join without its data.
pub(crate) fn is_guarded(flags: &Flags) -> bool {
    if flags.get("initial-cluster-state").is_none_or(|state| state != "existing") {
        return false;
    }
    let Some(peers) = flags.get("initial-cluster") else { return false };
    // `kubeadm upgrade` lists only the member itself, which leaves it no peer to ask.
    peers.contains(GUARD_URL) || !peers.contains(',')
}

/// Returns the directory of a member's write-ahead log.
pub(crate) fn wal_path(object: &Value) -> Result<String, Refusal> {
    let flags = of(object).known_flags(object);
    let mut flags = flags.unwrap_or_else(|| attrs::text_map(object, Names::<Inputs>::extra_args));
    let default = format!("{}/member/wal", member::data_dir(object)?);
    let path = flags.remove("wal-dir").map(|path| path.trim_end_matches('/').to_owned());
    Ok(path.filter(|path| path.starts_with('/')).unwrap_or(default))
}
