//! What all output shares: the formatting of text, the commands that it advises, and the errors of
//! the state store.

pub mod invocation;
pub(crate) mod store_errors;
pub mod text;
