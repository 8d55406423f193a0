//! A running process keeps its files, and a client keeps an endpoint.
//!
//! Only its host knows of a member that another state manages. The engine asks the hosts about
//! those (`files_in_use.rs`).

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Job, ScheduledObject};
use quorate_engine::quorum::ProbeResult;
use quorate_engine::value::Value;
use quorate_engine::world::Host;

use super::effect::Effect;
use super::model::{Affected, CLUSTER, EXTERNAL_ETCD, Model};
use super::process::Setup;
use super::refusals;
use crate::attrs;
use crate::etcd::resource::cluster::{self, ClusterAttrs};
use crate::etcd::spec::member::{Lifecycle, is_learner};
use crate::etcd::topology::clients::{has_literal_members, is_member};
use crate::etcd::topology::probe;
use crate::host::files::is_moved;
use crate::kube::pod::LOOPBACK_CLIENT_URLS;
use crate::kubeadm::UsedEtcd;

pub(super) fn check_files(model: &Model<'_>) -> Option<Diagnostic> {
    // Without a cluster, an API server has no use for its certificates.
    let mut processes = model.processes.iter().filter(|_| model.remains());
    let loss = processes.find_map(|process| {
        process.effects.iter().find_map(|(job, effect)| match effect {
            Effect::RemoveFile(path) => lost_file(model, process, *job, path),
            Effect::RemovePackage => Some(refusals::package_in_use(process)),
            Effect::RemoveKubelet(kubelet) => lost_kubelet(model, process, kubelet),
            _ => None,
        })
    });
    loss.or_else(|| model.clients.iter().find_map(|client| untracked_member(model, client)))
}

fn lost_file(
    model: &Model<'_>,
    process: &Affected<'_>,
    job: Job,
    path: &str,
) -> Option<Diagnostic> {
    let now = process.now.as_ref()?;
    let reads = |setup: &Setup<'_>| setup.host == now.host && setup.files.contains(path);
    if process.next.as_ref().is_some_and(reads) {
        return Some(refusals::file_in_use(process, &now.host, path));
    }
    let is_early = reads(now)
        && process.is_member()
        && process.is_running == Some(true)
        && !model.precedes(process.job(Effect::Stop), job);
    is_early.then(|| refusals::file_removed_early(process, path))
}

/// Removing a `kubelet_dropin` stops the kubelet, so a pod that remains could not restart.
fn lost_kubelet(
    model: &Model<'_>,
    pod: &Affected<'_>,
    kubelet: &ScheduledObject<'_>,
) -> Option<Diagnostic> {
    let host = &pod.next.as_ref()?.host;
    let mut kubelets = model.on(host).iter().filter(|other| other.kind() == kubelet.kind());
    let has_next = kubelets.any(|other| is_on(other.after, host));
    (!has_next).then(|| refusals::kubelet_in_use(kubelet.addr, host, pod.object.addr))
}

fn is_on(object: Option<&Value>, host: &Host) -> bool {
    object.is_some_and(|object| attrs::host(object).is_ok_and(|own| own == *host))
}

/// After `state rm`, only the `etcd_cluster` knows of a running member. Its
/// files are unknown, so nothing may be removed from its host.
fn untracked_member(model: &Model<'_>, client: &ScheduledObject<'_>) -> Option<Diagnostic> {
    let before =
        client.before.filter(|_| client.kind() == CLUSTER && !has_literal_members(client))?;
    let responding = ClusterAttrs::of(before).responding()?;
    cluster::members(before).into_iter().find_map(|member| {
        // The host may also run a member of another cluster.
        let listed = model.on(&member.host).iter().copied();
        let listed = listed.filter(|of| client.depends_on.contains(&&of.addr.config()));
        let objects = model.members().map(|of| of.object).chain(listed);
        let tracked = objects
            .filter(|of| is_member(of.kind()) && (of.after.is_some() || of.destroy.is_some()));
        let is_own = |object: &Value| {
            is_on(Some(object), &member.host)
                || probe::client_url(object).as_ref() == Some(&member.client_url)
        };
        let is_untracked = responding.iter().any(|name| **name == *member.name)
            && !tracked.flat_map(|of| [of.before, of.after]).flatten().any(is_own);
        let removed = model.on(&member.host).iter().filter(|object| {
            object.after.is_none() && object.destroy.is_some() && is_on(object.before, &member.host)
        });
        let removed: Vec<_> = removed.filter(|_| is_untracked).map(|object| object.addr).collect();
        (!removed.is_empty()).then(|| refusals::untracked_member(&member, &removed))
    })
}

/// The client URLs of a voter after the plan. One that does not move keeps its previous URL.
fn next_urls(member: &Affected<'_>) -> Vec<String> {
    let Some(after) = member.object.after.filter(|of| !is_learner(of)) else { return Vec::new() };
    let stays = |before: &&Value| {
        attrs::same(before, after, &["address", "client_port"]) && !is_moved(before, after)
    };
    let known = member.object.before.filter(stays).and_then(|of| Lifecycle::of(of).client_url());
    Lifecycle::of(after).client_url().into_iter().chain(known).collect()
}

fn is_up_after(member: &&Affected<'_>) -> bool {
    member.is_running != Some(false) || member.object.apply.is_some()
}

/// Returns the endpoints that clients outside the configuration know and that the plan removes.
/// There are none if the plan updates the API servers, which are then taken to be the only clients.
pub(super) fn removed_endpoints(model: &Model<'_>, known: &[String]) -> Vec<String> {
    let served: BTreeSet<String> = model.members().flat_map(next_urls).collect();
    let mut resources = model.clients.iter().filter(|client| client.kind() == EXTERNAL_ETCD);
    let is_updated =
        |of: &Value| attrs::texts(of, "endpoints").iter().all(|url| served.contains(url));
    if model.observed.members.is_empty() || resources.any(|of| of.after.is_some_and(is_updated)) {
        return Vec::new();
    }
    known.iter().filter(|url| !served.contains(*url)).cloned().collect()
}

/// Returns the recorded endpoints of each `etcd_cluster` that stays.
pub(super) fn known_endpoints(model: &Model<'_>) -> Vec<Vec<String>> {
    let clusters = model.clients.iter().filter(|of| of.kind() == CLUSTER && of.after.is_some());
    clusters.filter_map(|cluster| ClusterAttrs::of(cluster.before?).endpoints()).collect()
}

/// Clients never discover new endpoints.
pub(super) fn check_endpoints(model: &Model<'_>) -> Option<Diagnostic> {
    let up: BTreeSet<String> = model.members().filter(is_up_after).flat_map(next_urls).collect();
    let known = known_endpoints(model).into_iter();
    let lost = known.filter(|known| !known.iter().any(|url| up.contains(url)));
    let mut removed = lost.map(|known| removed_endpoints(model, &known));
    // An endpoint that an earlier run or a restore removed is not this plan's loss.
    let is_listed = |of: &&Affected<'_>| {
        model.observed.members.get(of.object.addr).is_none_or(|own| {
            match model.observed.running() {
                Some(_) => own.listed.is_some(),
                None => own.probe != Some(ProbeResult::NoData),
            }
        })
    };
    let current = model
        .members()
        .filter(is_listed)
        .filter_map(|member| probe::client_url(member.object.before?));
    let current: BTreeSet<String> = current.collect();
    if let Some(removed) = removed.find(|removed| removed.iter().any(|url| current.contains(url))) {
        let left = model.members().filter(|member| member.object.after.is_some()).count();
        return Some(refusals::all_endpoints_removed(&removed, left));
    }
    let checks = [unmanaged_api_server, disconnected_api_server, restacked_member];
    checks.iter().find_map(|check| model.api_servers().find_map(|server| check(model, server)))
}

/// An API server must be in its resource while members change, so that it is updated with them.
fn unmanaged_api_server(model: &Model<'_>, server: &Affected<'_>) -> Option<Diagnostic> {
    let host = &server.next.as_ref().filter(|_| model.remains())?.host;
    let lists = |of: Option<&Value>| of?.attr("control_planes")?.attr(&server.name).map(drop);
    if server.object.before.and(lists(server.object.after)).is_some() {
        let leaves = model.members().any(|member| member.object.after.is_none());
        // A node that this plan joins gets the updated endpoints.
        let joins =
            model.on(host).iter().any(|of| of.kind() == "kubeadm_join" && of.before.is_none());
        let is_new = lists(server.object.before).is_none() && !joins;
        return (is_new && leaves).then(|| refusals::new_api_server(&server.name));
    }
    let now = server.now.as_ref().filter(|_| lists(server.object.after).is_none())?;
    let has_member = model.members().any(|member| is_on(member.object.after, host));
    let has_certificate = model.on(host).iter().filter_map(|of| of.after).any(|of| now.uses(of));
    (has_member || has_certificate).then(|| refusals::abandoned_api_server(&server.name))
}

/// An API server that reaches a member must still reach one, unless it is stopped too.
fn disconnected_api_server(model: &Model<'_>, server: &Affected<'_>) -> Option<Diagnostic> {
    let (now, next) = server.now.as_ref().zip(server.next.as_ref())?;
    let reaches = |setup: &Setup<'_>, member: Option<&Value>, urls: &[String]| {
        let servers = UsedEtcd::of(setup.attrs).etcd_servers().unwrap_or_default();
        servers.get(&server.name).into_iter().flat_map(|list| list.split(',')).any(|url| {
            urls.iter().any(|own| own == url)
                || LOOPBACK_CLIENT_URLS.contains(&url) && is_on(member, &setup.host)
        })
    };
    let mut running = model.members().filter(|of| of.now.is_some() && of.is_running != Some(false));
    let url = |member: &Affected<'_>| member.object.before.and_then(probe::client_url);
    // An API server that was stopped at its last refresh, as in a restore, may now use any member.
    let is_unknown = !server.object.is_planned && server.is_running == Some(false);
    let had_member = running.any(|member| match is_unknown && model.remains() {
        true => url(member).is_some_and(|url| !next_urls(member).contains(&url)),
        false => reaches(now, member.object.before, url(member).as_slice()),
    });
    let mut remaining = model.members().filter(is_up_after);
    let has_member = remaining.any(|of| reaches(next, of.object.after, &next_urls(of)));
    (had_member && !has_member)
        .then(|| refusals::disconnected_api_server(&server.name, model.remains()))
}

/// kubeadm cannot go from external etcd back to stacked etcd.
fn restacked_member(model: &Model<'_>, server: &Affected<'_>) -> Option<Diagnostic> {
    let host = &server.next.as_ref()?.host;
    let etcd = UsedEtcd::read(server.object.before?).ok().filter(|etcd| !etcd.has_members())?;
    etcd.control_planes.get(&server.name).filter(|node| node.address.is_some())?;
    let mut hosts = model.api_servers().filter_map(|of| Some(&of.next.as_ref()?.host));
    let had_member = hosts.any(|host| model.members().any(|of| is_on(of.object.before, host)));
    let mut joining = model.members().filter(|of| !had_member && of.job(Effect::Start).is_some());
    joining.find(|of| is_on(of.object.after, host)).map(|of| refusals::restacked(of.object.addr))
}
