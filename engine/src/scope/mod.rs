//! Decides what a run covers: its goal, the desired objects, and those that it skips.
//!
//! The observer and the planner both use it, so that a plan changes only what was read.

pub(crate) mod dependencies;
mod desired;
pub(crate) mod import;
mod lost_state;
mod options;
mod targeting;

pub(crate) use desired::Desired;
pub use desired::configured_values;
pub(crate) use import::ImportedObject;
pub use lost_state::LostState;
pub use options::{Extent, Goal, PlanOptions, Target};
pub(crate) use targeting::{HeldBack, Targeting};
