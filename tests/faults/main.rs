//! Tests the binary under crashes, concurrency and tracing: nothing is lost, repeated or leaked.
//!
//! Hosts are local directories. Set the number of killed runs with `QUORATE_KILLS=300
//! cargo test --test faults`.
#![allow(clippy::print_stdout, reason = "statistics are shown with --nocapture")]
// Test helpers may panic too.
#![allow(clippy::unwrap_used)]

mod concurrency;
mod damaged;
mod files;
mod kills;
mod secret_leaks;
mod workspace;
