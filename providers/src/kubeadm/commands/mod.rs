//! The commands and the file operations that changes of a node are made of.

pub(crate) mod backup;
pub mod binaries;
pub(crate) mod node;
pub(crate) mod programs;
