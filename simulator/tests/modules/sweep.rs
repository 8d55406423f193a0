//! Chooses the steps at which a test injects a fault.
//!
//! Each fault costs a whole run and its resumption, so by default a test takes a fixed sample of
//! the steps. The gate sets `QUORATE_FAULTS=all`, which selects every step.

/// Returns true if a test must try every fault.
pub(crate) fn is_exhaustive() -> bool {
    std::env::var("QUORATE_FAULTS").is_ok_and(|faults| faults == "all")
}

/// Returns true if a step is in the sample that has one of every `stride` steps.
pub(crate) fn is_selected(step: usize, stride: usize) -> bool {
    step % stride == stride / 2 || is_exhaustive()
}

/// Returns the selected steps of a run whose length is not known in advance.
pub(crate) fn steps(stride: usize) -> impl Iterator<Item = usize> {
    (0..).filter(move |step| is_selected(*step, stride))
}
