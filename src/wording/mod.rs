//! What all output shares: the formatting of text, and of the commands that it advises.

pub mod invocation;
pub mod text;
