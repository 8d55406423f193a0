//! What a host reports about its own member, in one round trip.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Disk, Host, Look, Query, Reply, WantContent, WorldError};

use super::exchange::{Ask, ask_one, in_one_round_trip};
use super::member_host::MemberHost;
use super::member_state::MemberState;
use super::requirement::{check, tools};
use super::{kubespray, running_flags};
use crate::attrs;
use crate::etcd::runner::{bootstrap_guard, is_guarded};
use crate::etcd::spec::flags::{Ports, https};
use crate::etcd::spec::listeners::Listener;
use crate::etcd_api::{Call, Denial};
use crate::kube_formats::pod::ParsedPod;
use crate::tls::bundle;

/// A member and its host. Whatever the host could not tell is absent.
#[derive(Clone, Debug)]
pub struct Observation {
    /// The member that was queried.
    pub member: MemberHost,
    /// Its API, process and data.
    pub state: MemberState,
    /// Whether the member has a leader according to its metrics. They are read only if the member
    /// runs but returns no status, and no peer serves.
    pub has_leader: Option<bool>,
    /// The replies in which etcd denied access.
    pub denials: Vec<Reply>,
    /// True if the member could bootstrap again after losing its data.
    pub lacks_bootstrap_guard: bool,
    /// True if Kubespray has replaced the unit that Quorate wrote.
    pub has_unit_of_kubespray: bool,
    /// The file systems of the data directory and the WAL directory, by directory.
    pub disks: Vec<(String, Disk)>,
    /// The directory of the scheduled snapshots, and its file system.
    pub snapshot_disk: Option<(String, Disk)>,
    /// The directories in which the member's user cannot write its data, each with the other owner.
    pub other_owners: Vec<(String, String)>,
    /// The state of the unit that loads the firewall rules.
    pub firewall: Option<Reply>,
    /// The client and peer listeners of its process.
    pub listeners: Vec<Listener>,
    /// When its certificates expire.
    pub certificates: Vec<Expiry>,
    /// The finding about the tools that its host lacks, if any.
    pub missing_tools: Option<Diagnostic>,
}

/// The expiry of a certificate.
#[derive(Clone, Debug, PartialEq)]
pub struct Expiry {
    /// Path of the certificate.
    pub path: String,
    /// The first second of validity, as Unix time.
    pub not_before: i64,
    /// The last second of validity, as Unix time.
    pub not_after: i64,
}

impl Expiry {
    /// Queries the expiry of a certificate, or the earliest one in a bundle.
    pub fn read(path: &str, ask: &mut Ask<'_>) -> Option<Expiry> {
        let query = Query::File { path: path.to_owned(), content: WantContent::Always };
        let Reply::File(file) = ask(query) else { return None };
        let info = bundle::first_to_expire(&String::from_utf8_lossy(&file.content?))?;
        Some(Expiry {
            path: path.to_owned(),
            not_before: info.not_before.unix_timestamp(),
            not_after: info.not_after.unix_timestamp(),
        })
    }
}

/// Queries a member and its host.
///
/// # Errors
/// The host is unreachable.
pub async fn observe(look: &dyn Look, member: &MemberHost) -> Result<Observation, WorldError> {
    let endpoints = match &member.endpoint {
        Some(endpoint) => vec![endpoint.clone()],
        None => possible_endpoints(look, &member.host).await?,
    };
    in_one_round_trip(look, &member.host, |ask| Observation::read(member, &endpoints, ask)).await
}

impl Observation {
    fn read(member: &MemberHost, endpoints: &[String], ask: &mut Ask<'_>) -> Observation {
        let location = member.at(endpoints.to_vec());
        let state = MemberState::read(&location, ask);
        // A learner serves only its status, which some releases deny too.
        let mut denials =
            vec![state.api.status_reply.clone(), location.call(Call::Permissions, ask)];
        denials.retain(|reply| Denial::of(reply).is_some());
        let has_ineffective_drop_in = match &member.guard_drop_in {
            Some(query) => !bootstrap_guard::is_effective(&ask(query.clone())),
            None => false,
        };
        let lacks_guard = match member.manifest.as_ref().and_then(|path| pod_flags(path, ask)) {
            Some(flags) => !is_guarded(&flags),
            None => member.lacks_bootstrap_guard,
        };
        let runs_as_root = member.user.is_none();
        Observation {
            member: member.clone(),
            state,
            has_leader: None,
            missing_tools: check(&member.host, &tools(runs_as_root), ask),
            firewall: member.firewall_unit.clone().map(|name| ask(Query::Unit { name })),
            listeners: listeners(member, ask),
            denials,
            lacks_bootstrap_guard: lacks_guard || has_ineffective_drop_in,
            has_unit_of_kubespray: has_unit_of_kubespray(member, ask),
            disks: location.storage().filter_map(|path| disk(path, ask)).collect(),
            snapshot_disk: member.snapshot_dir.as_ref().and_then(|path| disk(path, ask)),
            other_owners: other_owners(member, ask),
            certificates: member
                .certificates
                .iter()
                .filter_map(|path| Expiry::read(path, ask))
                .collect(),
        }
    }

    /// Returns true if the member has served, and its mounted disk no longer has its data.
    pub fn has_lost_data(&self) -> bool {
        self.member.has_served()
            && !self.state.has_data
            && self.state.missing_mount.is_none()
            && self.state.api.status.is_err()
    }

    /// Returns what the host shows about a member that does not respond, or `None` if it shows no
    /// cause. Every report uses this, so that none calls the member unreachable beside it.
    pub fn why_down(&self) -> Option<&'static str> {
        if self.state.api.status.is_ok() {
            return None;
        }
        if self.has_lost_data() {
            return Some("has no data");
        }
        // After an unfinished change, the member may run in another directory than the one checked.
        // Without a state, that directory is a guess.
        let is_directory_known = !self.member.is_changing && self.member.addr.is_some();
        if self.state.is_stopped && is_directory_known {
            return Some("is not running");
        }
        None
    }
}

/// Returns the listeners of the member's process, without any URL that may be secret.
fn listeners(member: &MemberHost, ask: &mut Ask<'_>) -> Vec<Listener> {
    let Some(flags) = running_flags::read(&member.data_dir, ask) else {
        return member.detected_listeners.clone();
    };
    let mut listeners = Listener::all(&flags);
    if member.has_secret_settings {
        for listener in &mut listeners {
            listener.url = format!("a URL in --{}", listener.flag);
        }
    }
    listeners
}

fn has_unit_of_kubespray(member: &MemberHost, ask: &mut Ask<'_>) -> bool {
    let Some(path) = member.managed_unit.clone() else { return false };
    let Reply::File(file) = ask(Query::File { path, content: WantContent::Always }) else {
        return false;
    };
    file.content.is_some_and(|unit| kubespray::has_written(&String::from_utf8_lossy(&unit)))
}

/// Returns the flags in a manifest, or `None` if it is missing or invalid.
fn pod_flags(path: &str, ask: &mut Ask<'_>) -> Option<BTreeMap<String, String>> {
    let query = Query::File { path: path.to_owned(), content: WantContent::Always };
    let Reply::File(file) = ask(query) else { return None };
    Some(ParsedPod::parse(str::from_utf8(&file.content?).ok()?).ok()?.flags())
}

fn disk(path: &str, ask: &mut Ask<'_>) -> Option<(String, Disk)> {
    let Reply::Disk(disk) = ask(Query::Disk { path: path.to_owned() }) else { return None };
    Some((path.to_owned(), disk))
}

/// Returns the data directories that belong to another user than the member's, with that user.
fn other_owners(member: &MemberHost, ask: &mut Ask<'_>) -> Vec<(String, String)> {
    // Root can write anywhere.
    let Some(user) = &member.user else { return Vec::new() };
    let member_dir = format!("{}/member", member.data_dir);
    let mut paths = vec![member.data_dir.clone(), member_dir.clone(), format!("{member_dir}/snap")];
    paths.extend(member.wal_dir.clone());
    let mut owners = Vec::new();
    for path in paths {
        let reply = ask(Query::OtherOwner { path: path.clone(), user: user.clone() });
        if let Reply::Value(owner) = reply
            && let Some(owner) = owner.as_str()
        {
            owners.push((path, owner.to_owned()));
        }
    }
    owners
}

/// Returns the URLs that a member might listen on, for a host that is not in the state.
async fn possible_endpoints(look: &dyn Look, host: &Host) -> Result<Vec<String>, WorldError> {
    let host_addresses = match ask_one(look, host, Query::Facts).await? {
        Reply::Value(facts) => attrs::texts(&facts, "addresses"),
        _ => Vec::new(),
    };
    let addresses = std::iter::once("127.0.0.1".to_owned()).chain(host_addresses);
    let port = Ports::default().client;
    Ok(addresses.filter_map(|address| Some(https(address.parse().ok()?, port))).collect())
}
