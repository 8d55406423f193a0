//! Finds what identifies a member and its clients. The engine's `quorum::topology` matches them.

pub mod clients;
pub mod exchange;
pub(super) mod expected;
pub mod former_member;
pub(super) mod known_member;
pub mod kubespray;
pub mod managed_cluster;
pub mod member_host;
pub mod member_state;
pub mod observation;
pub mod probe;
pub mod requirement;
pub mod routes;
mod running_flags;
pub mod startup;
