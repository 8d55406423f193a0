//! Finds what identifies a member and its clients. The engine's `quorum::topology` matches them.

pub(super) mod clients;
pub(super) mod exchange;
pub(super) mod expected;
pub(super) mod former_member;
pub(super) mod known_member;
pub(super) mod managed_cluster;
pub(super) mod member_host;
pub(super) mod member_state;
pub(super) mod observation;
pub(super) mod probe;
pub(super) mod requirement;
pub(crate) mod routes;
pub(super) mod startup;
