//! `etcd_cluster`: the cluster that members make together. It is there when all of them say so.
//!
//! ```hcl
//! resource "etcd_cluster" "etcd" {
//!   members = etcd_static_pod.member
//! }
//! ```
//!
//! Three members can each be healthy and yet be three clusters: so all are asked for the cluster
//! they belong to and for the members they know.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::{
    Awaited, DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen,
};
use quorate_engine::schema::{Attr, Schema};
use quorate_engine::value::{Text, Type, Value};
use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step};
use serde::Deserialize as _;

use super::alarm::Alarm;
use super::api::{self, Call, Credentials, Listed, MemberList, Request, Status};
use super::member::{self, Life};
use super::model::member::POD_NAME;
use crate::advice::Advice;
use crate::attrs;
use crate::attrs::typed::{Names, attributes, record};
use crate::import_id;
use crate::kube::release::CERTIFICATES_DIR;
use crate::kubelet::failure_log;
use crate::rules::no_path;
use crate::transport::connection::connection_type;

/// All images may have to be pulled first.
const MADE_WITHIN: Duration = Duration::from_secs(300);
/// Members of a cluster that was whole before have been waited for already, each by itself.
const AGREED_WITHIN: Duration = Duration::from_secs(60);
pub(super) const HEALTHY: &str = "healthy";
/// The members, each as an object.
const MEMBERS: &str = "members";

record! {
    /// Snapshots that each host saves by itself: their folder, and the name of the timer and of its
    /// service.
    pub(super) struct Snapshots {
        folder: String,
        unit: String,
    }
}

attributes! {
    /// The cluster, beside its members.
    pub(super) struct Cluster {
        /// The file with the CA of etcd, on each member's host.
        optional ca_file: String [unless(no_path)] = Credentials::healthcheck(CERTIFICATES_DIR).ca_file,
        /// The file with the client certificate that Quorate uses to ask the member, on each
        /// member's host.
        optional cert_file: String [unless(no_path)] = Credentials::healthcheck(CERTIFICATES_DIR).cert_file,
        /// The file with the key of that certificate, on each member's host.
        optional key_file: String [unless(no_path)] = Credentials::healthcheck(CERTIFICATES_DIR).key_file,
        /// Other client certificate files for single members, by their names.
        optional cert_files: Option<BTreeMap<String, String>> = None,
        /// The files with the keys of `cert_files`, by the members' names.
        optional key_files: Option<BTreeMap<String, String>> = None,
        /// The place of snapshots on each host, for `quorate status` and `quorate snapshot list`:
        /// the folder, and the unit that saves them.
        optional snapshots: Option<Snapshots> = None,
        /// The client URLs of all members, in the order of their names.
        computed endpoints: Option<Vec<String>>,
        /// The identity of the cluster. Null where folders stand for hosts.
        computed cluster_id: Option<String>,
        /// The lowest version of etcd among the members.
        computed version: Option<String>,
        /// The health that each member reports.
        computed health: Option<BTreeMap<String, String>> [momentary()],
    }
}

/// Attributes that only the cluster itself can tell.
const IDENTITY: [&str; 2] = [Names::<Cluster>::cluster_id, Names::<Cluster>::version];
/// Attributes that follow from its members.
const OF_MEMBERS: [&str; 1] = [Names::<Cluster>::endpoints];

/// The resource type `etcd_cluster`.
#[derive(Debug)]
pub struct EtcdCluster {
    schema: Schema,
}

impl Default for EtcdCluster {
    fn default() -> Self {
        EtcdCluster { schema: schema() }
    }
}

fn schema() -> Schema {
    // A whole `etcd_static_pod` fits.
    let urls = [Names::<Life>::client_url, Names::<Life>::health_url].into_iter();
    let parts = urls.map(|name| (name, Type::String)).chain([("host", connection_type())]);
    let (member, doc) = (
        Type::object(parts),
        "The members by name, each an `etcd_static_pod` or an `etcd_service`.",
    );
    // Each member is reviewed by itself.
    let members = Attr::required(MEMBERS, Type::Map(member.into()), doc).bookkeeping();
    let attrs = [members].into_iter().chain(Cluster::schema()).collect();
    Schema::new(
        "etcd_cluster",
        1,
        "A cluster of etcd as a whole: it is there once all members answer.",
        attrs,
    )
}

impl Resource for EtcdCluster {
    fn schema(&self) -> &Schema {
        &self.schema
    }

    /// The id is the cluster's own, which its members are asked for before it is believed.
    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let all = config.attr(MEMBERS).and_then(Value::entries).map_or(0, |all| all.len());
        let members = members(config);
        if attrs::any_open(config, &[MEMBERS]) || members.len() != all {
            return Err(import_id::refused(
                "The members of the cluster are not known yet.",
                "Import its members in the same plan, or make them first.",
            ));
        }
        let id = members.iter().any(Member::is_asked).then(|| id.to_owned());
        Ok(attrs::with(config, [endpoints(&members), Cluster::cluster_id(id)]))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let members: Vec<Member> = members(attrs).into_iter().filter(Member::is_asked).collect();
        let list = members.first().map(|member| (Call::LocalMembers, member));
        let calls = members.iter().map(|member| (Call::Status, member)).chain(list);
        let asks: Vec<Ask> = credentials(attrs).map_or_else(
            |_| Vec::new(),
            |files| calls.map(|(call, m)| files.of(m).ask(&m.host, call, &m.client_url)).collect(),
        );
        members.into_iter().filter_map(Member::health).chain(asks).collect()
    }

    /// As long as no member changes, these are the only questions to them.
    fn remarks(&self, attrs: &Value, replies: &[Reply]) -> Vec<Diagnostic> {
        let statuses = replies.iter().filter_map(|reply| api::status(Some(reply)).ok());
        let alarms: BTreeSet<Alarm> = statuses.flat_map(|status| status.alarms()).collect();
        let listed = api::members(replies.last()).map_or_else(|_| Vec::new(), |list| list.members);
        let never_started =
            |member: &&Listed| member.name.is_empty() && member.client_urls.is_empty();
        let unstarted = listed.iter().filter(never_started).map(unstarted);
        let alarms = alarms.into_iter().map(Alarm::finding);
        unhealthy(attrs, replies).into_iter().chain(alarms).chain(unstarted).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        if Cluster::of(attrs).endpoints().is_none() {
            return Seen::Absent;
        }
        let members = members(attrs);
        let said = watched(&members).zip(replies);
        let said = said.map(|(member, reply)| (member, is_well(reply)));
        let version = claimed(attrs).and_then(|id| common_version(&id, &members, replies));
        let version = version.map(Cluster::version);
        Seen::Present(attrs::with(attrs, [health(said)].into_iter().chain(version)))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        if attrs::any_open(request.proposed, &[MEMBERS]) {
            return Ok(self.plan_open(request));
        }
        let members = members(request.proposed);
        let asked: Vec<_> = members.iter().filter(|member| member.is_asked()).collect();
        let after = attrs::with(request.proposed, [endpoints(&members)]);
        let well = health(watched(&members).map(|member| (member, Ok(()))));
        if asked.is_empty() {
            let none = [Cluster::cluster_id(None), Cluster::version(None), well];
            return Ok(Planned::new(attrs::with(&after, none), Vec::new()));
        }
        if request.prior.is_some_and(|prior| attrs::same(prior, &after, &OF_MEMBERS))
            && !attrs::any_open(&after, &IDENTITY)
            && !request.in_flight
        {
            return Ok(Planned::new(after, Vec::new()));
        }
        let known = request.prior.and_then(claimed).map(Cluster::cluster_id);
        let after = attrs::with_unknown(&after, &self.schema, &IDENTITY);
        let after = attrs::with(&after, known.into_iter().chain([well]));
        let limit = match request.prior.filter(|_| !request.in_flight) {
            Some(_) => AGREED_WITHIN,
            None => MADE_WITHIN,
        };
        let steps = wait(&asked, request.config, &credentials(request.proposed)?, limit);
        Ok(Planned::new(after, steps.into_iter().collect()))
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn waits_for_members(&self) -> bool {
        true
    }

    fn awaited(&self, after: &Value, step: &Step, replies: &[Reply]) -> Awaited {
        let awaited = match agreement(&asked(after), replies) {
            Ok(agreement) => match Cluster::of(after).cluster_id() {
                Some(claimed) if claimed != agreement.cluster_id => Awaited::Never(format!(
                    "the members belong to the cluster {}, and not to {claimed}",
                    agreement.cluster_id
                )),
                _ => Awaited::Yes,
            },
            Err(why) => match cut_off(step, replies) {
                Some(between) => Awaited::Ailing(format!("{why}; {between}")),
                None => Awaited::NotYet(why),
            },
        };
        failure_log::explained(awaited, step, replies)
    }

    fn finish(&self, after: Value, _steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        let Some(last) = replies.last() else { return after };
        let Ok(agreement) = agreement(&asked(&after), last) else { return after };
        let known =
            [Cluster::cluster_id(agreement.cluster_id), Cluster::version(agreement.version)];
        attrs::with(&after, known)
    }
}

impl EtcdCluster {
    fn plan_open(&self, request: &PlanRequest<'_>) -> Planned {
        let open = [&OF_MEMBERS[..], &IDENTITY].concat();
        let after = attrs::with_unknown(request.proposed, &self.schema, &open);
        Planned::new(after, Vec::new())
    }
}

/// The id of a cluster that was only claimed by who imported it: nobody has asked its members yet.
fn claimed(prior: &Value) -> Option<String> {
    let prior = Cluster::of(prior);
    prior.cluster_id().filter(|_| prior.version().is_none())
}

/// Returns the members that have answered with their status when the cluster was looked at.
fn statuses<'m>(
    members: &'m [Member],
    replies: &[Reply],
) -> impl Iterator<Item = (&'m Member, Status)> {
    let replies = replies.iter().skip(watched(members).count());
    let asked = members.iter().filter(|member| member.is_asked()).zip(replies);
    asked.filter_map(|(member, reply)| Some((member, api::status(Some(reply)).ok()?)))
}

/// The lowest version among the members, if all of them say that they belong to this cluster.
fn common_version(id: &str, members: &[Member], replies: &[Reply]) -> Option<String> {
    let asked = members.iter().filter(|member| member.is_asked()).count();
    let statuses: Vec<Status> = statuses(members, replies).map(|(_, status)| status).collect();
    let is_whole = asked > 0 && statuses.len() == asked;
    let agree = is_whole && statuses.iter().all(|status| status.header.cluster_id == id);
    let versions = statuses.into_iter().map(|status| status.version).filter(|_| agree);
    versions.min_by_key(|version| numbers(version))
}

/// A member as the cluster knows it.
pub(super) struct Member {
    pub name: Text,
    pub host: Host,
    is_staging: bool,
    pub client_url: String,
    health_url: Option<String>,
}

impl Member {
    fn of(name: &Text, value: &Value) -> Option<Member> {
        Some(Member {
            name: name.clone(),
            host: attrs::host(value).ok()?,
            is_staging: crate::host::files::is_staging(value),
            client_url: Life::of(value).client_url()?,
            health_url: Life::of(value).health_url(),
        })
    }

    /// True if there is an etcd to ask, and not just its files in a folder.
    pub(super) fn is_asked(&self) -> bool {
        !self.is_staging
    }

    fn health(self) -> Option<Ask> {
        Some(Ask { host: self.host, query: Query::Http { url: self.health_url? } })
    }
}

/// The members, sorted by name.
pub(super) fn members(object: &Value) -> Vec<Member> {
    let entries = object.attr(MEMBERS).and_then(Value::entries).into_iter().flatten();
    entries.filter_map(|(name, value)| Member::of(name, value)).collect()
}

/// The members that are asked for their health, in the order of the questions.
fn watched(members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| member.is_asked() && member.health_url.is_some())
}

fn asked(object: &Value) -> Vec<Member> {
    members(object).into_iter().filter(Member::is_asked).collect()
}

fn endpoints(members: &[Member]) -> (&'static str, Value) {
    let urls = members.iter().map(|member| member.client_url.clone());
    Cluster::endpoints(urls.collect::<Vec<_>>())
}

/// The files with which the members are asked, each on its own host.
struct Files {
    common: Credentials,
    cert_files: BTreeMap<String, String>,
    key_files: BTreeMap<String, String>,
}

impl Files {
    fn of(&self, member: &Member) -> Credentials {
        let own = |files: &BTreeMap<String, String>, common: &String| {
            files.get(&*member.name).unwrap_or(common).clone()
        };
        Credentials {
            ca_file: self.common.ca_file.clone(),
            cert_file: own(&self.cert_files, &self.common.cert_file),
            key_file: own(&self.key_files, &self.common.key_file),
        }
    }
}

fn credentials(object: &Value) -> Result<Files, Refusal> {
    let Cluster { ca_file, cert_file, key_file, cert_files, key_files, .. } =
        Cluster::read(object)?;
    Ok(Files {
        common: Credentials { ca_file, cert_file, key_file },
        cert_files: cert_files.unwrap_or_default(),
        key_files: key_files.unwrap_or_default(),
    })
}

/// A member with attributes that only the configuration has.
fn configured<'c>(config: &'c Value, member: &Member) -> Option<&'c Value> {
    config.attr(MEMBERS)?.attr(&member.name)
}

/// Waits until all members answer as one cluster.
fn wait(members: &[&Member], config: &Value, credentials: &Files, limit: Duration) -> Option<Step> {
    let asks = members.iter().flat_map(|member| {
        [Call::Status, Call::Members]
            .map(|call| credentials.of(member).ask(&member.host, call, &member.client_url))
    });
    let words = members.iter().map(|member| {
        let pod = configured(config, member).map_or(POD_NAME.to_owned(), member::pod_name);
        let query = failure_log::query(Some(&pod));
        Ask { host: member.host.clone(), query }
    });
    let asks = asks.chain(probes(members, config, credentials)).chain(words);
    let what = match members.len() {
        1 => "the member answers".to_owned(),
        count => format!("all {count} members answer, and know one another as one cluster"),
    };
    let asks: Vec<Ask> = asks.collect();
    let condition = serde_json::Value::Null;
    (!asks.is_empty()).then(|| Step::here(Op::Await { condition, what, asks, limit }))
}

/// Asks from each member's host whether the next member is reached at its peer URL. Members report
/// a firewall between them only after half a minute.
fn probes(members: &[&Member], config: &Value, credentials: &Files) -> Vec<Ask> {
    let peer_url = |member: &Member| Life::of(configured(config, member)?).peer_url();
    let next = members.iter().cycle().skip(1);
    let pairs = members.iter().zip(next).filter(|_| members.len() > 1);
    let probe = |(from, to): (&&Member, &&Member)| {
        Some(credentials.of(from).ask(&from.host, Call::PeerProbe, &peer_url(to)?))
    };
    pairs.filter_map(probe).collect()
}

/// Tells which host does not get through to the next member, if one does not.
fn cut_off(step: &Step, replies: &[Reply]) -> Option<String> {
    let Op::Await { asks, .. } = &step.op else { return None };
    asks.iter().zip(replies).filter(|(_, reply)| **reply != Reply::Absent).find_map(
        |(ask, reply)| {
            let Query::Api { request } = &ask.query else { return None };
            let Request { call, endpoint, .. } = Request::deserialize(request).ok()?;
            let why = api::accepted(reply).err().filter(|_| call == Call::PeerProbe)?;
            Some(format!("{} does not get through to {endpoint}: {why}", ask.host))
        },
    )
}

/// The facts that all members agree on.
struct Agreement {
    cluster_id: String,
    version: String,
}

/// Returns the facts that the members agree on, or the reason why they do not yet.
fn agreement(members: &[Member], replies: &[Reply]) -> Result<Agreement, String> {
    let mut said: BTreeMap<Text, (Status, MemberList)> = BTreeMap::new();
    for (Member { name, .. }, pair) in members.iter().zip(replies.chunks(2)) {
        let silent = |why| format!("{name} {why}");
        let status = api::status(pair.first()).map_err(silent)?;
        let listed = api::members(pair.get(1)).map_err(silent)?;
        if status.leader.is_none() {
            return Err(format!("{name} has no leader"));
        }
        said.insert(name.clone(), (status, listed));
    }
    let clusters: BTreeSet<&str> =
        said.values().map(|(status, _)| &*status.header.cluster_id).collect();
    let [cluster_id] = clusters.into_iter().collect::<Vec<_>>()[..] else {
        return Err("the members belong to different clusters".to_owned());
    };
    for (name, (_, listed)) in &said {
        // Members that are to leave do so only when all others are there.
        // One that stays as it was found may have another name than in the configuration.
        let is_listed = |member: &&Member| {
            let is_it = |known: &Listed| {
                known.name == *member.name || known.client_urls.contains(&member.client_url)
            };
            listed.members.iter().any(is_it)
        };
        if let Some(Member { name: missing, .. }) = members.iter().find(|m| !is_listed(m)) {
            let known: BTreeSet<&str> = listed.members.iter().map(|known| &*known.name).collect();
            let known: Vec<&str> = known.into_iter().collect();
            return Err(format!("{name} does not know {missing}; it lists {}", known.join(", ")));
        }
    }
    let lowest = said.values().map(|(status, _)| &status.version);
    Ok(Agreement {
        cluster_id: cluster_id.to_owned(),
        version: lowest.min_by_key(|version| numbers(version)).cloned().unwrap_or_default(),
    })
}

fn numbers(version: &str) -> Vec<u32> {
    version.split('.').filter_map(|part| part.parse().ok()).collect()
}

fn health<'m>(
    said: impl Iterator<Item = (&'m Member, Result<(), String>)>,
) -> (&'static str, Value) {
    let words = |said: Result<(), String>| said.err().unwrap_or_else(|| HEALTHY.to_owned());
    let said = said.map(|(member, said)| (member.name.to_string(), words(said)));
    Cluster::health(said.collect::<BTreeMap<_, _>>())
}

/// Reads what a member says of its health; the reason why it is not well follows its name in a
/// sentence.
fn is_well(reply: &Reply) -> Result<(), String> {
    match reply {
        Reply::Http { status, body } => {
            let said: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
            match said["health"].as_str() {
                Some("true") if *status == 200 => Ok(()),
                _ => Err("says that it is not healthy".to_owned()),
            }
        }
        Reply::Failed(why) => Err(format!("cannot be asked: {why}")),
        _ => Err("does not answer".to_owned()),
    }
}

/// Names the members that are not healthy at the moment, each with the reason.
fn unhealthy(attrs: &Value, replies: &[Reply]) -> Option<Diagnostic> {
    let complaint = |(member, reply): (&Member, &Reply)| {
        is_well(reply).err().map(|why| format!("{} {why}.", member.name))
    };
    let members = members(attrs);
    let complaints = watched(&members).zip(replies).filter_map(complaint);
    let complaints: Vec<String> = complaints.chain(strangers(&members, replies)).collect();
    let help = "A member that has just started needs some seconds. `quorate status` shows how all members are.";
    let warning = || Diagnostic::warning("Members are not healthy", complaints.join("\n"));
    (!complaints.is_empty()).then(|| warning().help(help))
}

/// Names the members that are in another cluster than the first one that answers. Each of them can
/// be healthy, as a majority is that comes back after a restore.
fn strangers(members: &[Member], replies: &[Reply]) -> Vec<String> {
    let mut said =
        statuses(members, replies).map(|(member, status)| (&member.name, status.header.cluster_id));
    let Some((first, cluster)) = said.next() else { return Vec::new() };
    let others = said.filter(|(_, own)| *own != cluster);
    others.map(|(name, _)| format!("{name} is in another cluster than {first}.")).collect()
}

fn unstarted(member: &Listed) -> Diagnostic {
    let (id, url) = (&member.id, member.peer_url());
    let counts = match member.is_learner {
        true => "As long as it is listed, no other learner can be added.",
        false => "It counts for the quorum, so the cluster survives the loss of one member fewer.",
    };
    let detail = format!("The members list {id} at {url}, which has never started. {counts}");
    let advice = Advice::NeverStarted(id.clone());
    Diagnostic::warning("A member was added and never started", detail).help(advice.to_string())
}

#[cfg(test)]
mod tests;
