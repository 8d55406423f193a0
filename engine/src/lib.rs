//! Quorate's engine: diff, plan, apply, state.
//!
//! ```text
//! .hcl --load--> Config --build--> Graph ---------------------+
//!                                                             |
//! state --lock--> State --observe--> Observed ---plan-------> Plan --apply--> State
//!                         (reads hosts)        (pure, sync)     |    (acts)
//!                                                               +--> shown, checked, saved
//! ```
//!
//! The engine has no knowledge of providers, SSH, X.509 or etcd. It never prints, reads the
//! environment or exits. The binary renders its [`diag::Diagnostics`] and [`event::Event`]s.

#![warn(missing_docs)]
#![cfg_attr(not(test), warn(unused_crate_dependencies))]
// This crate's clippy.toml lists the disallowed items. Tests may use the file system.
#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod activity;
pub mod apply;
pub mod builtin;
pub mod checks;
pub mod clock_skew;
pub mod console;
pub mod diag;
pub mod evaluation;
pub mod event;
mod files_in_use;
mod footprint;
mod holder;
mod inspect;
pub mod lost_host;
pub mod observe;
pub mod observed;
pub mod offline;
pub mod plan;
pub mod prepare;
pub mod quorum;
pub mod refactor;
pub mod resource;
pub mod schema;
mod sensitive;
mod shared_files;
pub mod state;
pub mod timeout;
pub mod validate;
mod verify;
pub mod world;

pub use quorate_language::{
    addr, advice, config, config_graph, context, digest, eval, functions, graph, payload, readable,
    source, suggest, syntax, value,
};
