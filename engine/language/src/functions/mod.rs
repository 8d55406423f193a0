//! Built-in functions, with the same names and behavior as in Terraform.
//!
//! Each file defines a table of [`Function`]s. [`Function::call`] handles what they have in common:
//! checking the argument count, converting arguments, rejecting null, and propagating unknown and
//! sensitive values.

mod conversion;
mod encoding;
mod file;
mod format;
mod limit;
mod list;
mod map;
mod network;
mod numeric;
mod regexp;
mod removed;
mod sets;
mod signature;
mod string;
mod yaml;

#[cfg(test)]
mod terraform_tests;

pub(crate) use removed::replacement;
pub use signature::{Function, FunctionError};
pub use yaml::normalize_yaml;

/// All functions except those that the evaluator implements itself.
pub(crate) const GROUPS: &[&[Function]] = &[
    conversion::TABLE,
    encoding::TABLE,
    file::TABLE,
    format::TABLE,
    list::TABLE,
    map::TABLE,
    network::TABLE,
    numeric::TABLE,
    regexp::TABLE,
    sets::TABLE,
    string::TABLE,
];
