//! The files that commands keep on this machine, other than the state.

pub mod atomic_file;
pub mod downloads;
pub mod names;
