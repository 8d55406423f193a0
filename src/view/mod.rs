//! Output rendering. Views contain no planning logic; each is a function of plain data.

pub mod diagnostic;
pub mod dot;
pub mod event;
pub mod html;
pub mod json;
pub mod kubernetes;
pub mod markdown;
pub mod meter;
pub mod notice;
pub mod page;
pub mod plan;
pub mod progress;
pub mod state;
pub mod status;
pub mod summary;

pub use page::{Page, ViewOptions};
