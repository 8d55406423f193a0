//! Simulates `etcdctl auth enable` with users that authenticate by certificate.
//! `tests/hosts/authentication.rs` compares these answers with those of real etcd releases.

use std::collections::BTreeSet;

use quorate_engine::world::Reply;
use quorate_providers::etcd_api::connection::sent_as;
use quorate_providers::etcd_api::denial::certificate_user;
use quorate_providers::etcd_api::replies::rejected;
use quorate_providers::etcd_api::{Call, Rpc, etcdserverpb as pb};
use tonic::Code;

use super::{Inner, Simulation};

/// The users that have the role `root`.
#[derive(Clone, Default)]
pub(super) struct RootUsers {
    names: BTreeSet<String>,
    prefixes: BTreeSet<String>,
}

impl RootUsers {
    fn contains(&self, user: &str) -> bool {
        self.names.contains(user) || self.prefixes.iter().any(|prefix| user.starts_with(prefix))
    }
}

impl Simulation {
    /// Simulates `etcdctl auth enable`. Snapshots have no content, so a restore keeps all users.
    pub fn enable_auth(&self) {
        self.inner().root_users.get_or_insert_default();
    }

    /// Simulates `etcdctl user add` and `etcdctl user grant-role USER root`.
    pub fn grant_root(&self, user: &str) {
        if let Some(users) = &mut self.inner().root_users {
            users.names.insert(user.to_owned());
        }
    }

    /// Does what [`Self::grant_root`] does for every name that starts with `prefix`.
    pub fn grant_root_by_prefix(&self, prefix: &str) {
        if let Some(users) = &mut self.inner().root_users {
            users.prefixes.insert(prefix.to_owned());
        }
    }
}

impl Inner {
    /// Returns the denial of a request with this client certificate, if the member denies it.
    pub(super) fn denial(&self, endpoint: &str, cert: &str, rpc: &Rpc) -> Option<Reply> {
        let users = self.root_users.as_ref()?;
        let (process, _) = self.at(endpoint)?;
        let user = certificate_user(cert).unwrap_or_default();
        // A read waits for quorum before it checks permissions.
        let waits = matches!(rpc, Rpc::Range(_)) && !process.has_leader;
        let denial = unknown_user_denial(&process.version, rpc);
        denial.filter(|_| !users.contains(&user) && !waits).map(|reply| sent_as(user, reply))
    }
}

/// Returns how a release denies a request whose certificate names no existing user. The rule for
/// `Status` in 3.6.0 to 3.6.11 is from their `etcdserver/api/v3rpc/maintenance.go`.
fn unknown_user_denial(version: &str, rpc: &Rpc) -> Option<Reply> {
    let mut numbers = version.split('.').skip(1).map(|part| part.parse().unwrap_or(0_u32));
    let release = (numbers.next()?, numbers.next()?);
    let not_found = rejected(Code::FailedPrecondition, "etcdserver: user name not found");
    let is_hardened = release > (5, 16);
    match rpc {
        Rpc::Range(_) => Some(rejected(Code::PermissionDenied, "etcdserver: permission denied")),
        Rpc::Status => ((6, 0)..(6, 12)).contains(&release).then_some(not_found),
        Rpc::MemberList(_) | Rpc::Alarm(pb::AlarmRequest { action: 0, .. }) => None,
        Rpc::Alarm(_) | Rpc::Compact(_) | Rpc::MoveLeader(_) | Rpc::Downgrade(_) => {
            is_hardened.then_some(not_found)
        }
        Rpc::HashKv(_) | Rpc::Snapshot | Rpc::Defragment if release < (6, 0) => {
            Some(rejected(Code::Unknown, "auth: user not found"))
        }
        _ => Some(not_found),
    }
}

/// Returns, for every kind of request, the method, an encoded request that changes nothing, and the
/// simulated denial for an unknown user.
pub fn unknown_user_denials(version: &str) -> Vec<(&'static str, Vec<u8>, Option<Reply>)> {
    let calls = [Call::Status, Call::Health, Call::Members, Call::Permissions];
    let peer_ur_ls = vec!["https://127.0.0.1:1".to_owned()];
    let changes = [
        Rpc::Compact(pb::CompactionRequest { revision: i64::MAX, physical: false }),
        Rpc::MemberAdd(pb::MemberAddRequest { peer_ur_ls: peer_ur_ls.clone(), is_learner: true }),
        Rpc::MemberRemove(pb::MemberRemoveRequest { id: 1 }),
        Rpc::MemberUpdate(pb::MemberUpdateRequest { id: 1, peer_ur_ls }),
        Rpc::MemberPromote(pb::MemberPromoteRequest { id: 1 }),
        Rpc::Alarm(pb::AlarmRequest::default()),
        Rpc::Alarm(pb::AlarmRequest { action: 2, member_id: 1, alarm: 1 }),
        Rpc::Defragment,
        Rpc::Snapshot,
        Rpc::MoveLeader(pb::MoveLeaderRequest { target_id: 1 }),
        Rpc::Downgrade(pb::DowngradeRequest::default()),
    ];
    let all = calls.into_iter().flat_map(Call::rpc).chain(changes);
    all.map(|rpc| (rpc.encode().0, rpc.encode().1, unknown_user_denial(version, &rpc))).collect()
}
