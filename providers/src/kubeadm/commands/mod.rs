//! The commands and the file operations that changes of a node are made of.

pub(crate) mod backup;
pub mod binaries;
pub(crate) mod images;
pub(crate) mod kubelet_patch;
pub(crate) mod node;
pub(crate) mod phases;
pub(crate) mod programs;
