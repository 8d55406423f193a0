//! The `host` data source, and resources for files, kernels, packages, users and services.

pub mod data;
pub mod directory;
pub(crate) mod facts;
pub mod file;
pub mod files;
pub mod incarnation;
pub mod keep_existing;
pub mod kernel;
mod kubernetes_packages;
pub(crate) mod leftovers;
pub(crate) mod node_programs;
pub mod package;
mod place;
pub(crate) mod readiness;
mod recorded_facts;
pub mod routes;
pub mod runtime;
pub mod startup;
pub mod steps;
pub mod system_user;
pub mod unit;
