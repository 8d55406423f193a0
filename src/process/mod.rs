//! This process: its environment, signals, log and exit status.

pub mod context;
pub mod environment;
pub mod exit;
pub mod interrupt;
pub mod log;
pub mod runtime;
pub mod terraform_names;
