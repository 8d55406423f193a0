//! Translates running members' flags into module inputs, omitting flags that the module sets.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::value::Value;
use quorate_providers::etcd::spec::flags::{EtcdImage, EtcdMember, Peer};
use quorate_providers::etcd::spec::lint;
use quorate_providers::etcd::spec::listeners::Listener;
use quorate_providers::etcd::spec::network::url;
use quorate_providers::etcd::spec::version::release_in;
use quorate_providers::kube_formats::version::KubernetesVersion;

use super::RunningMember;

/// Flags that are not carried over: they do not describe a running member.
const IGNORED: [&str; 2] = ["config-file", "initial-cluster-token"];
/// Flags that the modules accept only through `override_flags`.
const LISTENERS: [&str; 3] = ["listen-client-urls", METRICS, "listen-peer-urls"];
const METRICS: &str = "listen-metrics-urls";

/// kubeadm gives this flag to its pods, also with a prefix. A unit has it only if it is declared.
const WATCH_PROGRESS: &str = "watch-progress-notify-interval";

/// Returns the module inputs that reproduce the members' flags. If they `are_stacked`, the inputs
/// are for their future units.
pub(super) fn inputs(members: &[RunningMember], are_stacked: bool) -> Vec<(&'static str, Value)> {
    let on_loopback = members.iter().all(|member| {
        let urls = member.process.flag("listen-client-urls").unwrap_or_default();
        urls.contains("://127.0.0.1:") || urls.contains("://[::1]:")
    });
    let metrics = metrics_urls(members);
    let mut by_member: Vec<BTreeMap<String, String>> = Vec::new();
    for member in members {
        let mut flags = extra_flags(member, on_loopback);
        if are_stacked {
            let mut running = member.process.flags.clone().into_iter();
            flags.extend(running.find(|(name, _)| name.ends_with(WATCH_PROGRESS)));
        }
        // `metrics_urls` can only express URLs that all members share.
        if metrics.is_none()
            && let Some(urls) = custom_metrics_urls(member)
        {
            flags.insert(METRICS.to_owned(), urls.to_owned());
        }
        by_member.push(flags);
    }
    let is_common = |(name, value): &(&String, &String)| {
        by_member.iter().all(|flags| flags.get(*name) == Some(*value))
    };
    let common: BTreeMap<&String, &String> =
        by_member.iter().take(1).flatten().filter(is_common).collect();
    let single = members.iter().zip(&by_member).filter_map(|(member, flags)| {
        let single = flags.iter().filter(|(name, _)| !common.contains_key(name));
        Some((member.name.clone(), object(single)?))
    });
    let single: Vec<(String, Value)> = single.collect();
    // Clients may depend on an open listener, so it stays, and a replacement member gets it too.
    let listeners = members.iter().flat_map(|member| Listener::all(&member.process.flags));
    let overrides: BTreeSet<&str> = LISTENERS
        .into_iter()
        .chain(listeners.filter_map(|listener| listener.opened_by()))
        .filter(|name| by_member.iter().any(|flags| flags.contains_key(*name)))
        .collect();
    let mut inputs = Vec::new();
    if on_loopback {
        inputs.push(("listen_on_loopback", true.into()));
    }
    if let Some(urls) = metrics {
        inputs.push(("metrics_urls", Value::tuple(urls.split(',').map(Value::from))));
    }
    inputs.extend(object(common.into_iter()).map(|common| ("extra_args", common)));
    if !single.is_empty() {
        inputs.push(("member_extra_args", Value::object(single)));
    }
    if !overrides.is_empty() {
        inputs.push(("override_flags", Value::tuple(overrides.into_iter().map(Value::from))));
    }
    inputs
}

/// Returns the flags as an object, or `None` if there are none.
fn object<'f>(flags: impl Iterator<Item = (&'f String, &'f String)>) -> Option<Value> {
    let mut flags =
        flags.map(|(name, value)| (name.as_str(), Value::from(value.as_str()))).peekable();
    flags.peek()?;
    Some(Value::object(flags))
}

/// Returns the non-default metrics URLs if all members share them.
fn metrics_urls(members: &[RunningMember]) -> Option<&str> {
    let mut urls = members.iter().map(custom_metrics_urls);
    let first = urls.next()?;
    if urls.all(|url| url == first) { first } else { None }
}

/// Returns a member's metrics URLs unless they are the loopback default.
fn custom_metrics_urls(member: &RunningMember) -> Option<&str> {
    let defaults = ["http://127.0.0.1:2381", "http://[::1]:2381"];
    member.process.flag(METRICS).filter(|urls| !defaults.contains(urls))
}

/// Returns the member as the module would configure it by default.
fn default_member(member: &RunningMember, listens_on_loopback: bool) -> EtcdMember {
    let version = member.kubelet.unwrap_or(KubernetesVersion::OLDEST);
    let tag = member.version.clone();
    let peer =
        Peer::new(&member.name, &url(&member.network.peer_host(member.address), member.ports.peer));
    EtcdMember {
        network: member.network.clone(),
        ports: member.ports,
        listens_on_loopback,
        has_kubeadm_flags: member.is_pod() && member.kubelet.is_some(),
        image: EtcdImage { repository: String::new(), tag },
        ..EtcdMember::initial(version, &member.name, member.address, &[peer])
    }
}

/// Returns the member's flags that the module would not set by default.
fn extra_flags(member: &RunningMember, on_loopback: bool) -> BTreeMap<String, String> {
    let defaults = default_member(member, on_loopback).flags();
    let release = release_in(&member.version);
    let is_extra = |(name, value): &(&String, &String)| {
        let name = name.as_str();
        let is_default =
            defaults.iter().any(|flag| flag.name == name && parts(&flag.value) == parts(value));
        let is_settable = !lint::is_owned(name) || LISTENERS.contains(&name);
        let is_ignored = is_default || name == METRICS || IGNORED.contains(&name);
        is_settable && !is_ignored && release.is_none_or(|release| lint::has_flag(release, name))
    };
    let extra = member.process.flags.iter().filter(is_extra);
    extra.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Splits a URL list so that it can be compared regardless of order.
fn parts(value: &str) -> BTreeSet<&str> {
    value.split(',').collect()
}
