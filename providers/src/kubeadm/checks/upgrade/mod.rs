//! Says before an upgrade of Kubernetes what would go wrong. Each rule is checked at the first
//! stage that has its facts:
//!
//! | Facts | Stage | Module |
//! |---|---|---|
//! | The versions of one node | The plan of that node | `node_config/version_checks` |
//! | The other objects of the plan | The verifier | `start` |
//! | What the hosts and the API report | Preflight | `preflight`, which calls the others |
//! | What the new binaries accept | The apply, before anything stops | `trial` |
//!
//! An offline plan has the first two. `restored_data` has the rule for a snapshot.

mod alpha_gates;
pub mod preflight;
mod removed_apis;
pub mod restored_data;
pub(crate) mod start;
pub(crate) mod trial;
mod writes;
