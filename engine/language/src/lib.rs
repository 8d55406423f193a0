//! Quorate's configuration language: HCL with Terraform's semantics.
//!
//! ```text
//! text --syntax--> tree --config--> Config --config_graph--> ConfigGraph
//!                    |
//!                    +--eval, functions--> Value
//! ```
//!
//! This crate knows nothing about hosts or state. The caller supplies the evaluation scope.

#![warn(missing_docs)]
#![cfg_attr(not(test), warn(unused_crate_dependencies))]
// The engine's clippy.toml lists the disallowed items. Tests may use the filesystem.
#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod addr;
pub mod advice;
pub mod config;
pub mod config_graph;
pub mod context;
pub mod diag;
pub mod digest;
pub mod eval;
pub mod functions;
pub mod graph;
mod json;
pub mod payload;
pub mod readable;
pub mod redact;
pub mod source;
pub mod suggest;
pub mod syntax;
pub mod text;
pub mod value;
pub mod yaml;
