//! A member as the state or a plan describes it.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::quorum::{MemberIdentity, host_address};
use quorate_engine::value::{Text, Value};
use quorate_engine::world::Host;

use super::probe;
use crate::attrs;
use crate::etcd::runner;
use crate::etcd::spec::member;
use crate::etcd::spec::version::{EtcdRelease, release_in};
use crate::etcd_api::Credentials;

/// A member in the state or in a plan.
#[derive(Clone, Debug)]
pub struct KnownMember {
    /// The address of the member's object.
    pub addr: InstanceAddr,
    /// The member's object.
    pub object: Value,
    /// The member's name.
    pub name: Text,
    /// The member's host.
    pub host: Host,
    /// The member's client URL.
    pub client_url: String,
    /// True for a permanent learner.
    pub is_learner: bool,
    /// The etcd release, if it is known.
    pub release: Option<EtcdRelease>,
    /// The address of the member's host.
    pub address: Text,
    /// What matches the member with its entry in the member list.
    pub identity: MemberIdentity,
    /// Its advertised peer URL.
    pub peer_url: Text,
    /// The client's TLS files on the host.
    pub credentials: Credentials,
    /// The data directory on the host.
    pub data_dir: String,
    /// The directory of the write-ahead log.
    pub wal_dir: String,
}

impl KnownMember {
    /// Reads a member from its object. Returns `None` if its name or location is unknown.
    pub fn of(addr: &InstanceAddr, object: &Value) -> Option<KnownMember> {
        let mut credentials = probe::credentials(object);
        if addr.is_on_lost_host() {
            credentials = credentials.for_former_member();
        }
        Some(KnownMember {
            addr: addr.clone(),
            object: object.clone(),
            peer_url: probe::member_key(object)?.peer_url,
            name: member::name(object).ok()?.into(),
            host: attrs::host(object).ok()?,
            identity: probe::identity(object),
            address: host_address(object)?,
            release: attrs::text(object, runner::of(object).version_attr()).and_then(release_in),
            client_url: probe::client_url(object)?,
            is_learner: member::is_learner(object),
            credentials,
            data_dir: member::data_dir(object).ok()?,
            wal_dir: runner::wal_path(object).ok()?,
        })
    }
}
