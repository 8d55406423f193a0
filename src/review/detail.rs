//! How much of a plan is shown.

/// The level of detail of a rendered plan. Neither level omits a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Folds the resources of built-in modules, and hides derived attributes.
    Brief,
    /// Shows every object in full.
    Full,
}
