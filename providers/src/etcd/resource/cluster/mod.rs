//! `etcd_cluster`: a whole cluster. It exists once all members agree that they belong to it.
//!
//! ```hcl
//! resource "etcd_cluster" "etcd" {
//!   members = etcd_static_pod.member
//! }
//! ```
//!
//! Three healthy members can still be three separate clusters, so every member is queried for its
//! cluster ID and member list.
//!
//! The cluster goes on while a minority of the hosts is missing. A member on such a host stays in
//! `endpoints`, so that an outage restarts no client. One that has yet to join is left out until it
//! has, because its host has no data, or the data from before a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::provider::schema::{Attr, Schema};
use quorate_engine::provider::{
    DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen, WaitStatus, WholeCluster,
};
use quorate_engine::quorum::lineage::{Standing, is_split};
use quorate_engine::quorum::{ClusterId, ObservedCluster, majority};
use quorate_engine::value::{Text, Type, Value};
use quorate_engine::world::{Ask, Host, Op, Reply, Step};
use quorate_transport::connection::connection_type;
use serde::{Deserialize, Serialize};

use crate::attrs::typed::{Names, attributes, record};
use crate::etcd::activity;
use crate::etcd::spec::flags::POD_NAME;
use crate::etcd::spec::member::{self, Lifecycle};
use crate::etcd::topology::member_host::MemberHost;
use crate::etcd::topology::probe;
use crate::etcd_api::{self, Call, Credentials, MemberList, Poll, Status};
use crate::kube_formats::release::CERTIFICATES_DIR;
use crate::kubelet::failure_log;
use crate::rules::no_path;
use crate::{attrs, import_id};

/// The timeout for a new cluster, which may have to pull all images first.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout for an existing cluster, whose members have each been waited for already.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The attribute that holds the member objects.
const MEMBERS: &str = "members";

record! {
    /// Scheduled snapshots on each host: their directory, and the name of the timer and service.
    pub struct Snapshots {
        directory: String,
        unit: String,
    }
}

record! {
    /// The bucket that the hosts upload snapshots to. Without an endpoint, it is on AWS.
    pub struct S3 {
        bucket: String,
        prefix: String,
        region: String,
        endpoint: Option<String>,
        recipients: Option<Vec<String>>,
    }
}

attributes! {
    /// The attributes of a cluster, other than `members`.
    pub struct ClusterAttrs {
        /// Path of the etcd CA certificate on each member's host.
        optional ca_file: String [validated_by(no_path)] = Credentials::healthcheck(CERTIFICATES_DIR).ca_file,
        /// Path of the client certificate that Quorate uses to query etcd, on each member's host.
        optional cert_file: String [validated_by(no_path)] = Credentials::healthcheck(CERTIFICATES_DIR).cert_file,
        /// Path of the private key for `cert_file` on each member's host.
        optional key_file: String [validated_by(no_path)] = Credentials::healthcheck(CERTIFICATES_DIR).key_file,
        /// Per-member overrides of `cert_file`, keyed by member name.
        optional cert_files: Option<BTreeMap<String, String>> = None,
        /// Per-member overrides of `key_file`, keyed by member name.
        optional key_files: Option<BTreeMap<String, String>> = None,
        /// The snapshot directory on each host and the systemd unit that writes to it. Used by
        /// `quorate status` and `quorate snapshot list`.
        optional snapshots: Option<Snapshots> = None,
        /// The bucket that the hosts upload snapshots to. Used by `quorate snapshot list` and
        /// `quorate restore`.
        optional snapshots_s3: Option<S3> = None,
        /// True if a command copies the snapshots off the hosts. With neither this nor a bucket,
        /// and with a local state, `quorate apply` keeps backups on the operator's computer.
        optional snapshots_copied: Option<bool> = None,
        /// The directory on a member's host for a snapshot before a new etcd version, user or data
        /// directory, and before `destroy`. By default, none is taken.
        optional snapshot_before_changes: Option<String> [validated_by(no_path)] = None,
        /// The client URLs of all members, sorted by member name.
        computed endpoints: Option<Vec<String>>,
        /// The cluster ID. Null for directory hosts.
        computed cluster_id: Option<String>,
        /// The lowest etcd version among the members.
        computed version: Option<String>,
        /// The highest revision that an apply or import has seen. A lower one means lost data.
        computed revision: Option<i64> [bookkeeping()],
        /// The members that answer requests, even if they reject them.
        computed responding: Option<Vec<String>> [volatile()],
    }
}

/// Attributes that can only be read from the running cluster.
const IDENTITY: [&str; 2] = [Names::<ClusterAttrs>::cluster_id, Names::<ClusterAttrs>::version];
/// Attributes derived from the members.
const OF_MEMBERS: [&str; 1] = [Names::<ClusterAttrs>::endpoints];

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
    // An entire `etcd_static_pod` object converts to this type.
    let urls = [Names::<Lifecycle>::client_url, Names::<Lifecycle>::health_url].into_iter();
    let parts = urls.map(|name| (name, Type::String)).chain([("host", connection_type())]);
    let member = Type::object(parts);
    let doc = "The voting members by name, each an `etcd_static_pod` or an `etcd_service`.";
    // The plan shows each member's changes separately.
    let members = Attr::required(MEMBERS, Type::Map(member.into()), doc).bookkeeping();
    let attrs = [members].into_iter().chain(ClusterAttrs::schema()).collect();
    Schema::new(
        "etcd_cluster",
        1,
        "An etcd cluster as a whole. Creation completes once all members respond.",
        attrs,
    )
}

impl Resource for EtcdCluster {
    fn schema(&self) -> &Schema {
        &self.schema
    }

    /// The import ID is the cluster ID. It is verified against the members before it is trusted.
    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let members = members_to_import(config)?;
        let id = members.iter().any(MemberEndpoint::is_queryable).then(|| id.to_owned());
        Ok(attrs::with(config, [endpoints(&members), ClusterAttrs::cluster_id(id)]))
    }

    /// The ID stays unknown, so the apply waits until all members agree on one.
    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        Ok(Some(attrs::with(config, [endpoints(&members_to_import(config)?)])))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(cluster) = ClusterAttrs::read(attrs) else { return Vec::new() };
        let status = |member: &MemberEndpoint| {
            cluster.credentials(member).ask(&member.host, Call::Status, &member.client_url)
        };
        queried(attrs).iter().map(status).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        if ClusterAttrs::of(attrs).endpoints().is_none() {
            return Seen::Absent;
        }
        let answered = queried(attrs).into_iter().zip(replies);
        let answered = answered.filter(|(_, reply)| probe::is_from_server(reply));
        let names: Vec<String> = answered.map(|(member, _)| member.name.to_string()).collect();
        let imported = unverified_id(attrs).and_then(|id| verify_import(&id, replies));
        let observed =
            [ClusterAttrs::responding(names)].into_iter().chain(imported.into_iter().flatten());
        Seen::Present(attrs::with(attrs, observed))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let proposed = without_unjoined_members(request);
        if let Some(rule) = rule_against_going_on(request, &proposed) {
            return Ok(Planned::held_back(request, rule));
        }
        if attrs::any_unknown(&proposed, &[MEMBERS]) {
            return Ok(self.plan_open(request));
        }
        let members = members(&proposed);
        let mut queried: Vec<_> = members.iter().filter(|member| member.is_queryable()).collect();
        queried.retain(|member| !request.missing.contains(&member.host));
        let revision = ClusterAttrs::of(&proposed).revision();
        let after = attrs::with(&proposed, [endpoints(&members), ClusterAttrs::revision(revision)]);
        let names: Vec<String> = queried.iter().map(|member| member.name.to_string()).collect();
        let names = ClusterAttrs::responding(names);
        if queried.is_empty() {
            let none = [ClusterAttrs::cluster_id(None), ClusterAttrs::version(None), names];
            return Ok(Planned::new(attrs::with(&after, none), Vec::new()));
        }
        if request.prior.is_some_and(|prior| attrs::same(prior, &after, &OF_MEMBERS))
            && !attrs::any_unknown(&after, &IDENTITY)
            && !request.in_flight
        {
            return Ok(Planned::new(after, Vec::new()));
        }
        let known = request.prior.and_then(unverified_id).map(ClusterAttrs::cluster_id);
        let after = attrs::with_unknown(&after, &self.schema, &IDENTITY);
        let after = attrs::with(&after, known.into_iter().chain([names]));
        let has_formed = request.prior.is_some() && !request.in_flight;
        let limit = if has_formed { AGREEMENT_TIMEOUT } else { BOOTSTRAP_TIMEOUT };
        let steps = wait(&queried, request.config, &ClusterAttrs::read(request.proposed)?, limit);
        Ok(Planned::new(after, steps.into_iter().collect()))
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn spans_hosts(&self) -> bool {
        true
    }

    fn whole_cluster(&self) -> Option<&dyn WholeCluster> {
        Some(self)
    }

    fn finish(&self, after: Value, steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        let agreement = steps.iter().zip(replies).find_map(|(step, replies)| {
            agreement(&awaited_by(step, &after), &Poll::of(step, replies)).ok()
        });
        let Some(agreement) = agreement else { return after };
        let known = [
            ClusterAttrs::cluster_id(agreement.cluster_id),
            ClusterAttrs::version(agreement.version),
        ];
        attrs::with(&after, known)
    }
}

/// The condition of [`wait`].
#[derive(Serialize, Deserialize)]
pub(crate) struct MembersAgree;

/// Evaluates [`MembersAgree`] for the members of a planned cluster.
pub(crate) fn wait_status(after: &Value, step: &Step, replies: &[Reply]) -> WaitStatus {
    let poll = Poll::of(step, replies);
    let awaited = match agreement(&awaited_by(step, after), &poll) {
        Ok(agreement) => match ClusterAttrs::of(after).cluster_id() {
            Some(claimed) if claimed != agreement.cluster_id => WaitStatus::Failed(format!(
                "the members belong to cluster {}, not {claimed}",
                agreement.cluster_id
            )),
            _ => WaitStatus::Met,
        },
        Err(why) => match poll.peer_failures.first() {
            Some(between) => WaitStatus::Failing(format!("{why}; {between}")),
            None => WaitStatus::Pending(why),
        },
    };
    failure_log::explained(awaited, step, replies)
}

impl WholeCluster for EtcdCluster {
    fn cluster_id(&self, object: &Value) -> Option<ClusterId> {
        if unverified_id(object).is_some() {
            return None;
        }
        ClusterAttrs::of(object).cluster_id().map(ClusterId::from)
    }

    fn has_member(&self, object: &Value, member: &Value) -> bool {
        MemberHost::of(member).is_some_and(|member| has_member(object, &member))
    }

    fn after_health_check(&self, object: &Value, cluster: &ObservedCluster) -> Option<Value> {
        let recorded = ClusterAttrs::of(object);
        // A resource block can have the members of several clusters.
        if !cluster.record()?.knows(&self.cluster_id(object)?) {
            return None;
        }
        let mut revisions = Vec::new();
        for member in cluster.members.values() {
            let Some(view) = member.view() else { continue };
            if cluster.standing_of(member) == Standing::Current {
                revisions.extend(i64::try_from(view.revision));
            }
        }
        // One member could report any revision, so take the highest that a majority has reached.
        revisions.sort_unstable();
        let revision = revisions.into_iter().nth_back(cluster.members.len() / 2);
        let revision = revision.filter(|revision| *revision > recorded.revision().unwrap_or(0))?;
        Some(attrs::with(object, [ClusterAttrs::revision(revision)]))
    }
}

impl EtcdCluster {
    fn plan_open(&self, request: &PlanRequest<'_>) -> Planned {
        let open = [&OF_MEMBERS[..], &IDENTITY].concat();
        let after = attrs::with_unknown(request.proposed, &self.schema, &open);
        Planned::new(after, Vec::new())
    }
}

/// Returns the proposed object without the members on missing hosts that have yet to join. Their
/// URLs are unknown.
fn without_unjoined_members(request: &PlanRequest<'_>) -> Value {
    let Some(members) = request.proposed.attr(MEMBERS) else { return request.proposed.clone() };
    let Value::Map(map) = members.bare() else { return request.proposed.clone() };
    let mut joined = map.items.clone();
    joined.retain(|_, member| {
        let is_missing = attrs::host(member).is_ok_and(|host| request.missing.contains(&host));
        !is_missing || member.is_wholly_known()
    });
    let joined = Value::map(map.elem.clone(), joined).sensitive_if(members.is_sensitive());
    attrs::with(request.proposed, [(MEMBERS, joined)])
}

/// Returns why the cluster, as `proposed`, cannot go on without the missing hosts.
fn rule_against_going_on(request: &PlanRequest<'_>, proposed: &Value) -> Option<&'static str> {
    if request.missing.is_empty() {
        return None;
    }
    // They may depend on a missing host, and then stay unknown during the apply.
    if attrs::any_unknown(proposed, &[MEMBERS]) {
        return Some("What uses etcd waits, because the URLs of the members are not known.");
    }
    let joined = members(proposed);
    let reachable = joined.iter().filter(|member| !request.missing.contains(&member.host)).count();
    // Without a recorded ID, a minority of the configured members may be a cluster of its own.
    let is_recorded = request.prior.is_some_and(|prior| unverified_id(prior).is_none());
    let configured = request.proposed.attr(MEMBERS).and_then(Value::entries);
    let voters = if is_recorded { joined.len() } else { configured.map_or(0, BTreeMap::len) };
    if reachable < majority(voters) {
        return Some("What uses etcd waits, because too few members are reachable for a quorum.");
    }
    None
}

/// Returns the members that a [`wait`] queries. It leaves out those on missing hosts.
fn awaited_by(step: &Step, object: &Value) -> Vec<MemberEndpoint> {
    let Op::Await { asks, .. } = &step.op else { return Vec::new() };
    let mut members = queried(object);
    members.retain(|member| asks.iter().any(|ask| ask.host == member.host));
    members
}

/// Returns the members of a cluster that is imported, which must all be known.
fn members_to_import(config: &Value) -> Result<Vec<MemberEndpoint>, Refusal> {
    let count = config.attr(MEMBERS).and_then(Value::entries).map_or(0, |entries| entries.len());
    let members = members(config);
    if attrs::any_unknown(config, &[MEMBERS]) || members.len() != count {
        return Err(import_id::refused(
            "The members of the cluster are not known yet.",
            "Import the members in the same plan, or create them first.",
        ));
    }
    Ok(members)
}

/// Returns the cluster ID given at import, if it has not been verified against the members yet.
fn unverified_id(prior: &Value) -> Option<String> {
    let prior = ClusterAttrs::of(prior);
    if prior.version().is_some() {
        return None;
    }
    prior.cluster_id()
}

/// Returns the lowest version and revision, if every member's status has this cluster ID. An import
/// changes no host, so no health check would record the revision.
fn verify_import(id: &str, replies: &[Reply]) -> Option<[(&'static str, Value); 2]> {
    let mut statuses = Vec::new();
    for reply in replies {
        let status = etcd_api::status(Some(reply)).ok()?;
        if *status.header.cluster_id != *id {
            return None;
        }
        statuses.push(status);
    }
    let versions = statuses.iter().map(|status| status.version.clone());
    let version = versions.min_by_key(|version| numbers(version))?;
    let revision = statuses.iter().map(|status| status.header.revision).min()?;
    let revision = i64::try_from(revision).ok().filter(|revision| *revision > 0);
    Some([ClusterAttrs::version(version), ClusterAttrs::revision(revision)])
}

/// A member, as given in the `members` attribute.
pub struct MemberEndpoint {
    /// The member's name.
    pub name: Text,
    /// The host that the member runs on.
    pub host: Host,
    is_on_directory_host: bool,
    /// The URL at which it serves clients.
    pub client_url: String,
    health_url: Option<String>,
}

impl MemberEndpoint {
    fn of(name: &Text, value: &Value) -> Option<MemberEndpoint> {
        Some(MemberEndpoint {
            name: name.clone(),
            host: attrs::host(value).ok()?,
            is_on_directory_host: crate::host::files::is_on_directory_host(value),
            client_url: Lifecycle::of(value).client_url()?,
            health_url: Lifecycle::of(value).health_url(),
        })
    }

    /// Returns true if there is an etcd process to query, which a directory host does not have.
    pub(crate) fn is_queryable(&self) -> bool {
        !self.is_on_directory_host
    }
}

/// The members, sorted by name.
pub fn members(object: &Value) -> Vec<MemberEndpoint> {
    let entries = object.attr(MEMBERS).and_then(Value::entries).into_iter().flatten();
    entries.filter_map(|(name, value)| MemberEndpoint::of(name, value)).collect()
}

/// Returns true unless the hosts of an `etcd_cluster` are known to send their snapshots elsewhere.
pub fn keeps_backups_on_hosts(object: &Value) -> bool {
    let cluster = ClusterAttrs::of(object);
    cluster.snapshots_s3().is_none() && cluster.snapshots_copied() != Some(true)
}

/// Returns true if an `etcd_cluster` object has this member.
pub fn has_member(object: &Value, member: &MemberHost) -> bool {
    members(object).iter().any(|listed| {
        listed.host.name == member.host.name && member.endpoint.as_ref() == Some(&listed.client_url)
    })
}

fn queried(object: &Value) -> Vec<MemberEndpoint> {
    members(object).into_iter().filter(MemberEndpoint::is_queryable).collect()
}

fn endpoints(members: &[MemberEndpoint]) -> (&'static str, Value) {
    let urls = members.iter().map(|member| member.client_url.clone());
    ClusterAttrs::endpoints(urls.collect::<Vec<_>>())
}

impl ClusterAttrs {
    /// Returns the TLS files used to query a member from its own host.
    fn credentials(&self, member: &MemberEndpoint) -> Credentials {
        let member_file = |files: &Option<BTreeMap<String, String>>, common: &String| {
            files.as_ref().and_then(|files| files.get(&*member.name)).unwrap_or(common).clone()
        };
        Credentials {
            ca_file: self.ca_file.clone(),
            cert_file: member_file(&self.cert_files, &self.cert_file),
            key_file: member_file(&self.key_files, &self.key_file),
            has_untrusted_ca: false,
        }
    }
}

/// Returns a member's full object, including attributes that only the configuration has.
fn configured<'c>(config: &'c Value, member: &MemberEndpoint) -> Option<&'c Value> {
    config.attr(MEMBERS)?.attr(&member.name)
}

/// Waits until all members respond and agree that they form one cluster.
fn wait(
    members: &[&MemberEndpoint],
    config: &Value,
    cluster: &ClusterAttrs,
    limit: Duration,
) -> Option<Step> {
    let asks = members.iter().flat_map(|member| {
        [Call::Status, Call::Members]
            .map(|call| cluster.credentials(member).ask(&member.host, call, &member.client_url))
    });
    let logs = members.iter().map(|member| {
        let pod = configured(config, member).map_or(POD_NAME.to_owned(), member::pod_name);
        let query = failure_log::query(Some(&pod));
        Ask { host: member.host.clone(), query }
    });
    let asks = asks.chain(probes(members, config, cluster)).chain(logs);
    let what = match members.len() {
        1 => "the member responds".to_owned(),
        count => format!("all {count} members respond and form one cluster"),
    };
    let asks: Vec<Ask> = asks.collect();
    let condition = MembersAgree.into();
    let timeouts =
        members.iter().filter_map(|member| member::wait_timeout(configured(config, member)?));
    let limit = timeouts.max().unwrap_or(limit);
    let progress = members.iter().filter_map(|member| {
        let data_dir = member::data_dir(configured(config, member)?).ok()?;
        Some(activity::asks(&member.host, &data_dir, member.health_url.as_deref(), []))
    });
    let progress = progress.collect();
    (!asks.is_empty())
        .then(|| Step::local(Op::Await { condition, what, asks, progress, limit, retry: None }))
}

/// Probes the next member's peer URL from each member's host. etcd itself takes half a minute to
/// report a firewall between members.
fn probes(members: &[&MemberEndpoint], config: &Value, cluster: &ClusterAttrs) -> Vec<Ask> {
    if members.len() < 2 {
        return Vec::new();
    }
    let peer_url = |member: &MemberEndpoint| Lifecycle::of(configured(config, member)?).peer_url();
    let next = members.iter().cycle().skip(1);
    let pairs = members.iter().zip(next);
    let probe = |(from, to): (&&MemberEndpoint, &&MemberEndpoint)| {
        // A restricted peer port rejects the client certificate.
        let peer = configured(config, from).and_then(probe::peer_credentials);
        Some(peer.unwrap_or_else(|| cluster.credentials(from)).ask(
            &from.host,
            Call::PeerProbe,
            &peer_url(to)?,
        ))
    };
    pairs.filter_map(probe).collect()
}

/// The facts that all members agree on.
struct Agreement {
    cluster_id: String,
    version: String,
}

/// Returns what the members agree on, or the reason they do not agree yet.
fn agreement(members: &[MemberEndpoint], poll: &Poll<'_>) -> Result<Agreement, String> {
    let mut reported: BTreeMap<Text, (Status, MemberList)> = BTreeMap::new();
    for (MemberEndpoint { name, .. }, response) in members.iter().zip(&poll.members) {
        let silent = |why| format!("{name} {why}");
        let status = response.status.clone().map_err(silent)?;
        let listed = response.list.clone().map_err(silent)?;
        if status.leader.is_none() {
            return Err(format!("{name} has no leader"));
        }
        reported.insert(name.clone(), (status, listed));
    }
    let mut ids = reported.values().map(|(status, _)| &status.header.cluster_id);
    if is_split(ids.clone()) {
        return Err("the members belong to different clusters".to_owned());
    }
    let cluster_id = ids.next().ok_or("there are no members")?;
    for (name, (_, listed)) in &reported {
        // Extra members are fine: they are removed only after all others have joined.
        let is_listed = |status: &Status| {
            listed.members.iter().any(|entry| entry.id == status.header.member_id)
        };
        if let Some((missing, _)) = reported.iter().find(|(_, (status, _))| !is_listed(status)) {
            let names: BTreeSet<&str> = listed.members.iter().map(|entry| &*entry.name).collect();
            let names: Vec<&str> = names.into_iter().collect();
            return Err(format!("{name} does not list {missing}, only {}", names.join(", ")));
        }
    }
    let lowest = reported.values().map(|(status, _)| &status.version);
    Ok(Agreement {
        cluster_id: cluster_id.to_string(),
        version: lowest.min_by_key(|version| numbers(version)).cloned().unwrap_or_default(),
    })
}

fn numbers(version: &str) -> Vec<u32> {
    version.split('.').filter_map(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests;
