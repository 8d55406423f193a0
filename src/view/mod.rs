//! Output rendering. Views contain no planning logic; each is a function of plain data.

pub mod diagnostic;
pub mod difference;
pub mod dot;
pub mod event;
pub mod export;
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
pub mod stderr;
pub mod summary;
pub mod usage;

pub use page::{Page, ViewOptions};
