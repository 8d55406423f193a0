//! Finds what identifies a member and its clients. The engine's `quorum::topology` matches them.

pub(super) mod clients;
pub(super) mod probe;
pub(crate) mod routes;
