//! What a host reports about its own member, in one round trip.

use quorate_engine::world::{Disk, Host, Look, Query, Reply, WantContent, WorldError};

use super::member_host::MemberHost;
use super::probe;
use crate::attrs;
use crate::etcd::api::{self, Call, Denial, MemberList, Status};
use crate::etcd::runner::bootstrap_guard;
use crate::etcd::spec::data_dir;
use crate::etcd::spec::flags::{Ports, https};
use crate::tls::bundle;

/// A member and its host. Whatever the host could not tell is absent, or is an error that is worded
/// to follow the member's name.
#[derive(Clone, Debug)]
pub(crate) struct Observation {
    pub member: MemberHost,
    pub status: Result<Status, String>,
    /// The member's own copy of the member list.
    pub list: Result<MemberList, String>,
    /// The replies in which etcd denied access.
    pub denials: Vec<Reply>,
    /// True if no process has locked the database.
    pub is_stopped: bool,
    /// True if the data directory has no `member` directory.
    pub lacks_data: bool,
    /// True if the member could bootstrap again after losing its data.
    pub lacks_bootstrap_guard: bool,
    /// The mount point of the data or the WAL, if nothing is mounted there.
    pub missing_mount: Option<String>,
    /// The file systems of the data directory and the WAL directory, by directory.
    pub disks: Vec<(String, Disk)>,
    /// The directory of the scheduled snapshots, and its file system.
    pub snapshot_disk: Option<(String, Disk)>,
    /// The directories in which the member's user cannot write its data, each with the other owner.
    pub other_owners: Vec<(String, String)>,
    pub certificates: Vec<Expiry>,
}

/// The expiry of a certificate.
#[derive(Clone, Debug, PartialEq)]
pub struct Expiry {
    /// Path of the certificate.
    pub path: String,
    /// The last second of validity, as Unix time.
    pub not_after: i64,
}

impl Expiry {
    /// Queries the expiry of a certificate, or the earliest one in a bundle.
    pub(crate) fn read(path: &str, ask: &mut Ask<'_>) -> Option<Expiry> {
        let query = Query::File { path: path.to_owned(), content: WantContent::Always };
        let Reply::File(file) = ask(query) else { return None };
        let not_after = bundle::expiry(&String::from_utf8_lossy(&file.content?))?;
        Some(Expiry { path: path.to_owned(), not_after })
    }
}

/// Returns the reply to a query.
type Ask<'a> = dyn FnMut(Query) -> Reply + 'a;

/// Runs `read` once to collect its queries, and again with their replies. Its queries must not
/// depend on its replies.
pub(crate) async fn in_one_round_trip<T>(
    look: &dyn Look,
    host: &Host,
    read: impl Fn(&mut Ask<'_>) -> T,
) -> Result<T, WorldError> {
    let mut queries = Vec::new();
    read(&mut |query| {
        queries.push(query);
        Reply::Absent
    });
    let replies = look.ask(host, queries.clone()).await?;
    Ok(read(&mut |query| match queries.iter().zip(&replies).find(|(sent, _)| **sent == query) {
        Some((_, reply)) => reply.clone(),
        None => Reply::Failed("the host did not reply".to_owned()),
    }))
}

/// Queries a member and its host.
///
/// # Errors
/// The host is unreachable.
pub(crate) async fn observe(
    look: &dyn Look,
    member: &MemberHost,
) -> Result<Observation, WorldError> {
    let endpoints = match &member.endpoint {
        Some(endpoint) => vec![endpoint.clone()],
        None => own_endpoints(look, &member.host).await?,
    };
    in_one_round_trip(look, &member.host, |ask| Observation::read(member, &endpoints, ask)).await
}

impl Observation {
    fn read(member: &MemberHost, endpoints: &[String], ask: &mut Ask<'_>) -> Observation {
        let calls = [Call::Status, Call::LocalMembers, Call::Permissions];
        let [status, list, permissions] = calls.map(|call| {
            let queries = endpoints.iter().map(|at| member.credentials.ask(&member.host, call, at));
            // A failed request is more informative than a closed port.
            let rank =
                |reply: &Reply| (matches!(reply, Reply::Message(_)), *reply != Reply::Absent);
            queries.map(|of| ask(of.query)).max_by_key(rank)
        });
        let storage = || [&member.data_dir].into_iter().chain(&member.wal_dir);
        let mounts =
            Vec::from_iter(storage().map(|of| ask(Query::MissingMount { path: of.clone() })));
        let data = format!("{}/member", member.data_dir);
        let owned =
            [data.clone(), format!("{data}/snap")].into_iter().chain(member.wal_dir.clone());
        let guard = member.guard_drop_in.clone().map(&mut *ask);
        Observation {
            member: member.clone(),
            status: api::status(status.as_ref()),
            list: api::members(list.as_ref()),
            // A learner serves only its status, which some releases deny too.
            denials: status
                .into_iter()
                .chain(permissions)
                .filter(|of| Denial::of(of).is_some())
                .collect(),
            is_stopped: ask(data_dir::lock(&member.data_dir)) == Reply::Processes(Vec::new()),
            lacks_data: ask(Query::Directory { path: data }) == Reply::Absent,
            lacks_bootstrap_guard: member.lacks_bootstrap_guard
                || guard.is_some_and(|reply| !bootstrap_guard::is_effective(&reply)),
            missing_mount: probe::missing_mount(&mounts).map(str::to_owned),
            disks: storage().filter_map(|path| disk(path, ask)).collect(),
            snapshot_disk: member.snapshot_dir.as_ref().and_then(|path| disk(path, ask)),
            other_owners: owned
                .filter_map(|path| other_owner(path, member.user.clone()?, ask))
                .collect(),
            certificates: member
                .certificates
                .iter()
                .filter_map(|of| Expiry::read(of, ask))
                .collect(),
        }
    }

    /// Returns the member's status if it has a leader, and so knows the cluster's current state.
    pub fn following(&self) -> Option<&Status> {
        self.status.as_ref().ok().filter(|status| status.leader.is_some())
    }

    /// Returns true if the member has served, and its mounted disk no longer has its data.
    pub fn has_lost_data(&self) -> bool {
        let is_expected = self.member.cluster_id().is_some() && !self.member.is_changing;
        is_expected && self.lacks_data && self.missing_mount.is_none() && self.status.is_err()
    }
}

fn disk(path: &str, ask: &mut Ask<'_>) -> Option<(String, Disk)> {
    let Reply::Disk(disk) = ask(Query::Disk { path: path.to_owned() }) else { return None };
    Some((path.to_owned(), disk))
}

fn other_owner(path: String, user: String, ask: &mut Ask<'_>) -> Option<(String, String)> {
    let Reply::Value(owner) = ask(Query::OtherOwner { path: path.clone(), user }) else {
        return None;
    };
    Some((path, owner.as_str()?.to_owned()))
}

/// Returns the URLs that a member might listen on, for a host that is not in the state.
async fn own_endpoints(look: &dyn Look, host: &Host) -> Result<Vec<String>, WorldError> {
    let replies = look.ask(host, vec![Query::Facts]).await?;
    let own = match replies.first() {
        Some(Reply::Value(facts)) => attrs::texts(facts, "addresses"),
        _ => Vec::new(),
    };
    let all = std::iter::once("127.0.0.1".to_owned()).chain(own);
    let port = Ports::default().client;
    Ok(all.filter_map(|at| Some(https(at.parse().ok()?, port))).collect())
}
