//! Rules that ask the hosts about a finished plan, which the pure planner cannot do.
//!
//! They can refuse or delay a plan, but never change its steps, so an offline plan has the same
//! ones.

pub mod certificate_start;
pub(crate) mod files_in_use;
pub(crate) mod host_requirements;
pub(crate) mod shared_files;
