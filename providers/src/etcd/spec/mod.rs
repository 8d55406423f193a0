//! The specification of a member: attributes, flags, version, generated files and their lints.

pub mod data_dir;
mod flag_table;
pub mod flags;
pub mod lint;
pub mod listeners;
pub mod manifest;
pub mod member;
pub mod network;
pub mod settings_file;
pub mod version;
pub(crate) mod wal;
