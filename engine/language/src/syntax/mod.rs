//! HCL syntax: the lexer, the parser and its diagnostics, and the formatter.
//!
//! ```text
//! text --lexer--> tokens --precheck--> masked text --hcl-edit--> tree, with normalized templates
//!                   +--format--> formatted text
//! ```

mod escape;
mod format;
#[cfg(test)]
mod hcl_edit_tests;
mod lexer;
mod precheck;
mod references;
mod template_literals;
#[cfg(test)]
mod tests;
mod token;
mod tree;
mod unclosed;

pub(crate) use escape::unescape;
pub use format::format;
pub(crate) use lexer::Lexer;
pub use references::{Mention, Reference, references};
pub use references::{each_reference, function_name};
pub(crate) use token::Kind;
pub use tree::parse_body;
pub use tree::{Expr, parse_expression};
pub use unclosed::{is_unfinished, without_comments};
