//! Quorate's engine: diff, plan, apply, state.
//!
//! Each module imports only from those before it in these two tables.
//!
//! | Foundation | Contents |
//! |---|---|
//! | [`diag`] | Errors, warnings and next steps |
//! | [`world`] | Hosts, and every query and operation on them |
//! | [`quorum`] | Whether a member may join, restart or leave, and whose data counts |
//! | [`provider`] | The traits that resource types implement |
//!
//! | Stage | Result |
//! |---|---|
//! | [`state`] | What earlier runs have recorded |
//! | [`evaluation`] | The values and instances of the configuration |
//! | [`observed`] | What the hosts have reported, as plain data |
//! | [`scope`] | The objects that a run covers |
//! | [`plan`] | The changes and their order. Nothing up to here contacts a host. |
//! | [`event`] | The progress of the stages below |
//! | [`observe`] | An `Observed`, read from the hosts or derived from the state |
//! | [`preflight`] | The refusals for which the hosts must be asked about a plan |
//! | [`prepare`] | A plan that is ready for approval: observe, plan and preflight in turn |
//! | [`apply`] | Changed hosts, and the new state |
//!
//! The engine knows of members, certificates and control planes, but has no code for SSH, X.509
//! or the protocol of etcd. It never prints, reads the environment or exits.
//! The binary renders its [`diag::Diagnostics`] and [`event::Event`]s.

#![warn(missing_docs)]
#![cfg_attr(not(test), warn(unused_crate_dependencies))]
// This crate's clippy.toml lists the disallowed items. Tests may use the file system.
#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod apply;
pub mod diag;
pub mod evaluation;
pub mod event;
pub mod observe;
pub mod observed;
pub mod plan;
pub mod preflight;
pub mod prepare;
pub mod provider;
pub mod quorum;
pub mod scope;
pub mod state;
pub mod world;

pub use quorate_language::{
    addr, advice, config, config_graph, context, digest, eval, functions, graph, payload, readable,
    redact, source, suggest, syntax, text, value, yaml,
};
