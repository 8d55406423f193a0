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
use super::model::{Affected, CLUSTER, EXTERNAL_ETCD, Model, removes_file};
use super::process::{Setup, is_on};
use super::refusals;
use crate::attrs;
use crate::etcd::resource::cluster::{self, ClusterAttrs, MemberEndpoint};
use crate::etcd::spec::member::{Lifecycle, is_learner};
use crate::etcd::topology::clients::{has_literal_members, is_member};
use crate::etcd::topology::probe;
use crate::host::files::is_moved;
use crate::kube_formats::pod::LOOPBACK_CLIENT_URLS;
use crate::kubeadm::UsedEtcd;

pub(super) fn check_files(model: &Model<'_>) -> Option<Diagnostic> {
    // Without a cluster, an API server has no use for its certificates.
    if model.remains() {
        let loss = model.processes.iter().find_map(|process| lost_dependency(model, process));
        if loss.is_some() {
            return loss;
        }
    }
    let left_behind = model.members().find_map(|member| certificate_left_behind(model, member));
    left_behind.or_else(|| model.clients.iter().find_map(|client| untracked_member(model, client)))
}

/// An imported certificate stays on its host when its object moves, so no step removes it. But it
/// leaves the state, so it would not be renewed, and could be revoked while the member presents it.
fn certificate_left_behind(model: &Model<'_>, member: &Affected<'_>) -> Option<Diagnostic> {
    let planned = member.planned.as_ref()?;
    let objects = model.on(&planned.host);
    for object in objects {
        let Some(before) = object.before.filter(|before| planned.uses(before)) else { continue };
        let has_moved = match object.after {
            Some(after) => is_moved(before, after),
            None => object.addr.deposed.is_some(),
        };
        if !has_moved || !planned.reads(before) {
            continue;
        }
        let path = attrs::text(before, "cert_path")?;
        let is_taken_over = objects
            .iter()
            .filter_map(|other| other.after)
            .any(|after| planned.uses(after) && attrs::text(after, "cert_path") == Some(path));
        if !is_taken_over {
            return Some(refusals::certificate_left_behind(member, &planned.host, path));
        }
    }
    None
}

fn lost_dependency(model: &Model<'_>, process: &Affected<'_>) -> Option<Diagnostic> {
    // This comes first, because it is also why the other half would be removed too early.
    if let Some(refusal) = split_key_pair(model, process) {
        return Some(refusal);
    }
    process.effects.iter().find_map(|(job, effect)| match effect {
        Effect::RemoveFile(path) => lost_file(model, process, *job, path),
        // The running process would pass every check, but could not start again.
        Effect::RemovePackage => Some(refusals::package_in_use(process)),
        Effect::RemoveKubelet(kubelet) => lost_kubelet(model, process, kubelet),
        _ => None,
    })
}

/// A certificate that moves gets a new key, so the file that keeps its path would be removed.
fn split_key_pair(model: &Model<'_>, process: &Affected<'_>) -> Option<Diagnostic> {
    let planned = process.planned.as_ref()?;
    if process.current.as_ref()?.host != planned.host {
        return None;
    }
    for (_, effect) in &process.effects {
        let Effect::RemoveFile(path) = effect else { continue };
        let path: &str = path;
        if !planned.files.contains(path) {
            continue;
        }
        let mut objects = model.on(&planned.host).iter();
        if objects.any(|object| moves_half_of_key_pair(object, &planned.host, path)) {
            return Some(refusals::half_of_key_pair_moves(&planned.host, path));
        }
    }
    None
}

/// A file may be removed only if the process no longer needs it, and only once a member that reads
/// it has stopped. etcd reads its certificates at every handshake.
fn lost_file(
    model: &Model<'_>,
    process: &Affected<'_>,
    removal: Job,
    path: &str,
) -> Option<Diagnostic> {
    let current = process.current.as_ref()?;
    let reads_file = |setup: &Setup<'_>| setup.host == current.host && setup.files.contains(path);
    if process.planned.as_ref().is_some_and(reads_file) {
        return Some(refusals::file_in_use(process, &current.host, path));
    }
    let is_running_member = process.is_member() && process.is_running == Some(true);
    if !is_running_member || !reads_file(current) {
        return None;
    }
    if model.precedes(process.job(Effect::Stop), removal) {
        return None;
    }
    Some(refusals::file_removed_early(process, path))
}

/// Returns true if a certificate is replaced, although one of its two files stays at `path`.
fn moves_half_of_key_pair(object: &ScheduledObject<'_>, host: &Host, path: &str) -> bool {
    let Some(after) = object.after else { return false };
    let keeps_path =
        ["cert_path", "key_path"].iter().any(|name| attrs::text(after, name) == Some(path));
    keeps_path && is_on(object.after, host) && removes_file(object, path)
}

/// Removing a `kubelet_dropin` stops the kubelet, so a pod that remains could not restart.
fn lost_kubelet(
    model: &Model<'_>,
    pod: &Affected<'_>,
    kubelet: &ScheduledObject<'_>,
) -> Option<Diagnostic> {
    let host = &pod.planned.as_ref()?.host;
    let mut kubelets = model.on(host).iter().filter(|other| other.kind() == kubelet.kind());
    if kubelets.any(|other| is_on(other.after, host)) {
        return None;
    }
    Some(refusals::kubelet_in_use(kubelet.addr, host, pod.object.addr))
}

/// After `state rm`, only the `etcd_cluster` knows of a running member. Its files are unknown, so
/// nothing may be removed from its host.
///
/// The member would otherwise lose a certificate or binary that it needs, while the cluster still
/// counts on it for quorum.
fn untracked_member(model: &Model<'_>, client: &ScheduledObject<'_>) -> Option<Diagnostic> {
    if client.kind() != CLUSTER {
        return None;
    }
    // Such members were never in the state, so they cannot have left it.
    if has_literal_members(client) {
        return None;
    }
    let recorded = client.before?;
    let responding = ClusterAttrs::of(recorded).responding()?;
    for member in cluster::members(recorded) {
        let is_responding = responding.iter().any(|name| **name == *member.name);
        if !is_responding || is_tracked(model, client, &member) {
            continue;
        }
        let objects = model.on(&member.host).iter();
        let removed: Vec<_> = objects
            .filter(|object| object.after.is_none() && object.destroy.is_some())
            .filter(|object| is_on(object.before, &member.host))
            .map(|object| object.addr)
            .collect();
        if !removed.is_empty() {
            return Some(refusals::untracked_member(&member, &removed));
        }
    }
    None
}

/// Returns true if a member of an `etcd_cluster` has an object that the plan keeps or destroys.
fn is_tracked(model: &Model<'_>, cluster: &ScheduledObject<'_>, member: &MemberEndpoint) -> bool {
    // The host may also run a member of another cluster.
    let on_host = model.on(&member.host).iter().copied();
    let referenced = on_host.filter(|object| cluster.depends_on.contains(&&object.addr.config()));
    let describes_member = |attrs: &Value| {
        is_on(Some(attrs), &member.host)
            || probe::client_url(attrs).as_ref() == Some(&member.client_url)
    };
    let candidates = model.members().map(|process| process.object).chain(referenced);
    candidates
        .filter(|object| is_member(object.kind()))
        .filter(|object| object.after.is_some() || object.destroy.is_some())
        .flat_map(|object| object.before.into_iter().chain(object.after))
        .any(describes_member)
}

/// Returns the client URLs of a voter after the plan.
fn planned_urls(member: &Affected<'_>) -> Vec<String> {
    let Some(after) = member.object.after else { return Vec::new() };
    if is_learner(after) {
        return Vec::new();
    }
    let mut urls: Vec<String> = Lifecycle::of(after).client_url().into_iter().collect();
    // A member that does not move is still reached at its previous URL, such as the DNS name under
    // which it was adopted.
    if let Some(before) = member.object.before
        && attrs::same(before, after, &["address", "client_port"])
        && !is_moved(before, after)
    {
        urls.extend(Lifecycle::of(before).client_url());
    }
    urls
}

/// Returns false for a member that is down and that the plan does not touch.
fn may_run_after(member: &Affected<'_>) -> bool {
    member.is_running != Some(false) || member.object.apply.is_some()
}

/// Returns the endpoints that clients outside the configuration know and that the plan removes.
/// There are none if the plan updates the API servers, which are then taken to be the only clients.
pub(super) fn removed_endpoints(model: &Model<'_>, known: &[String]) -> Vec<String> {
    // These are the clients of a cluster whose members the plan does not have.
    if model.observed.members.is_empty() {
        return Vec::new();
    }
    let served: BTreeSet<String> = model.members().flat_map(planned_urls).collect();
    let resources = model.clients.iter().filter(|client| client.kind() == EXTERNAL_ETCD);
    let updates_api_servers = resources
        .filter_map(|resource| resource.after)
        .any(|after| attrs::texts(after, "endpoints").iter().all(|url| served.contains(url)));
    if updates_api_servers {
        return Vec::new();
    }
    known.iter().filter(|url| !served.contains(*url)).cloned().collect()
}

/// Returns the recorded endpoints of each `etcd_cluster` that stays.
pub(super) fn known_endpoints(model: &Model<'_>) -> Vec<Vec<String>> {
    let clients = model.clients.iter();
    let clusters = clients.filter(|client| client.kind() == CLUSTER && client.after.is_some());
    clusters.filter_map(|cluster| ClusterAttrs::of(cluster.before?).endpoints()).collect()
}

/// Clients never discover new endpoints.
pub(super) fn check_endpoints(model: &Model<'_>) -> Option<Diagnostic> {
    if let Some(violation) = lost_endpoints(model) {
        return Some(violation);
    }
    let checks = [unmanaged_api_server, disconnected_api_server, restacked_member];
    checks.iter().find_map(|check| model.api_servers().find_map(|server| check(model, server)))
}

/// Clients outside the configuration must keep one of the endpoints that they know, because they
/// never discover new ones. They are assumed to know the endpoints that the `etcd_cluster`
/// recorded. A member that stays down does not count as one that they keep.
fn lost_endpoints(model: &Model<'_>) -> Option<Diagnostic> {
    let running_after = model.members().filter(|member| may_run_after(member));
    let served_after: BTreeSet<String> = running_after.flat_map(planned_urls).collect();
    let current_urls: BTreeSet<String> = model
        .members()
        .filter(|member| is_still_in_cluster(model, member))
        .filter_map(|member| probe::client_url(member.object.before?))
        .collect();
    for known in known_endpoints(model) {
        if known.iter().any(|url| served_after.contains(url)) {
            continue;
        }
        let removed = removed_endpoints(model, &known);
        // An endpoint that an earlier run or a restore removed is not this plan's loss.
        if removed.iter().any(|url| current_urls.contains(url)) {
            let remaining = model.members().filter(|member| member.object.after.is_some());
            return Some(refusals::all_endpoints_removed(&removed, remaining.count()));
        }
    }
    None
}

/// Returns false if the running cluster does not list a member, or, without a member list, if the
/// member has no data.
fn is_still_in_cluster(model: &Model<'_>, member: &Affected<'_>) -> bool {
    let Some(observed) = model.observed.members.get(member.object.addr) else { return true };
    if model.observed.running().is_some() {
        return observed.listed.is_some();
    }
    observed.probe != Some(ProbeResult::NoData)
}

/// An API server must be in its resource while members change, so that it is updated with them.
fn unmanaged_api_server(model: &Model<'_>, server: &Affected<'_>) -> Option<Diagnostic> {
    if !model.remains() {
        return None;
    }
    let host = &server.planned.as_ref()?.host;
    if lists_node(server.object.after, &server.name) {
        added_api_server(model, server, host)
    } else {
        dropped_api_server(model, server, host)
    }
}

/// Returns true if a `kubeadm_external_etcd` exists and has this control plane node.
fn lists_node(resource: Option<&Value>, name: &str) -> bool {
    resource.and_then(|resource| resource.attr("control_planes")?.attr(name)).is_some()
}

/// The state does not know which members an API server uses that is new in an existing resource,
/// so no member may leave in the same plan.
fn added_api_server(model: &Model<'_>, server: &Affected<'_>, host: &Host) -> Option<Diagnostic> {
    let recorded = server.object.before?;
    if lists_node(Some(recorded), &server.name) {
        return None;
    }
    // A node that this plan joins gets the updated endpoints.
    let mut objects = model.on(host).iter();
    if objects.any(|object| object.kind() == "kubeadm_join" && object.before.is_none()) {
        return None;
    }
    let removes_member = model.members().any(|member| member.object.after.is_none());
    removes_member.then(|| refusals::new_api_server(&server.name))
}

/// An API server that keeps running outside its resource is never updated again. That is refused
/// while Quorate still manages a member on its host, or its client certificate.
fn dropped_api_server(model: &Model<'_>, server: &Affected<'_>, host: &Host) -> Option<Diagnostic> {
    let current = server.current.as_ref()?;
    let has_member = model.members().any(|member| is_on(member.object.after, host));
    let mut remaining_objects = model.on(host).iter().filter_map(|object| object.after);
    let has_certificate = remaining_objects.any(|object| current.uses(object));
    if !has_member && !has_certificate {
        return None;
    }
    let nodes = server.object.after.and_then(|after| after.attr("control_planes")?.entries());
    let renamed = nodes.into_iter().flatten().find(|(_, node)| is_on(Some(node), host));
    Some(match renamed {
        Some((name, _)) => refusals::renamed_api_server(&server.name, name),
        None => refusals::abandoned_api_server(&server.name),
    })
}

/// An API server that reaches a member must still reach one, unless it is stopped too.
///
/// This also keeps a cluster from being destroyed under API servers that stay: they must be
/// stopped first, unless the same plan removes the control plane.
///
/// An API server uses only the endpoints that it was given, so Kubernetes would fail on it even if
/// etcd stays healthy.
fn disconnected_api_server(model: &Model<'_>, server: &Affected<'_>) -> Option<Diagnostic> {
    let current = server.current.as_ref()?;
    let planned = server.planned.as_ref()?;
    // An API server that was stopped at its last refresh, as in a restore, may now use any member.
    let is_outdated = !server.object.is_planned && server.is_running == Some(false);
    let may_use_any_member = is_outdated && model.remains();

    let mut running = model
        .members()
        .filter(|member| member.current.is_some() && member.is_running != Some(false));
    let has_member_to_lose = running.any(|member| {
        let current_url = member.object.before.and_then(probe::client_url);
        if may_use_any_member {
            current_url.is_some_and(|url| !planned_urls(member).contains(&url))
        } else {
            reaches(&server.name, current, member.object.before, current_url.as_slice())
        }
    });
    if !has_member_to_lose {
        return None;
    }
    let mut remaining = model.members().filter(|member| may_run_after(member));
    let keeps_member = remaining
        .any(|member| reaches(&server.name, planned, member.object.after, &planned_urls(member)));
    if keeps_member {
        return None;
    }
    Some(refusals::disconnected_api_server(&server.name, model.remains()))
}

/// Returns true if `--etcd-servers` of the API server on `node` has one of a member's URLs, or a
/// loopback URL while the member is on the same host.
fn reaches(node: &str, server: &Setup<'_>, member: Option<&Value>, member_urls: &[String]) -> bool {
    let flags_by_node = UsedEtcd::of(server.attrs).etcd_servers().unwrap_or_default();
    let Some(etcd_servers) = flags_by_node.get(node) else { return false };
    etcd_servers.split(',').any(|url| {
        let is_local = LOOPBACK_CLIENT_URLS.contains(&url) && is_on(member, &server.host);
        is_local || member_urls.iter().any(|member_url| member_url == url)
    })
}

/// kubeadm cannot go from external etcd back to stacked etcd: `kubeadm upgrade` would not manage a
/// member that joins on a control plane node.
fn restacked_member(model: &Model<'_>, server: &Affected<'_>) -> Option<Diagnostic> {
    let host = &server.planned.as_ref()?.host;
    let recorded = UsedEtcd::read(server.object.before?).ok()?;
    if recorded.has_stacked_members() {
        return None;
    }
    // Without the node's address, the endpoints do not show whether a member runs on it. etcd may
    // then be stacked already, so nothing is refused.
    let node = recorded.control_planes.get(&server.name)?;
    node.address.as_ref()?;

    // The recorded endpoints can miss a member on a node, such as one with a DNS name. If there is
    // one, etcd is still stacked.
    let mut nodes = model.api_servers().filter_map(|server| server.planned.as_ref());
    let is_stacked_already =
        nodes.any(|node| model.members().any(|member| is_on(member.object.before, &node.host)));
    if is_stacked_already {
        return None;
    }
    let joining = model
        .members()
        .find(|member| member.has(Effect::Start) && is_on(member.object.after, host))?;
    Some(refusals::restacked(joining.object.addr))
}
