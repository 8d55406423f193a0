//! Proves that a backend works, before `init` saves it.
//!
//! The proof writes only the lock, because the documented permissions allow no other object.

use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{Backend, Lease as _, StoreError};

use super::holder;
use crate::process::context::{Context, Stop};
use crate::wording::store_errors::state_failed;

/// Refuses a remote backend without a lock. Two runs that each keep a quorum could together stop
/// it.
pub fn require_lock(backend: &dyn Backend) -> Result<(), Diagnostic> {
    if backend.has_lock_on_server() {
        return Ok(());
    }
    let detail = format!(
        "Nothing would keep two runs from changing the same hosts with the state at {}. Nothing \
         was changed.",
        backend.location()
    );
    Err(Diagnostic::error("Backend has no lock", detail)
        .help("Set `lock_address` and `unlock_address`, or use the backend \"s3\"."))
}

/// Tests the writes that a run relies on. Credentials that can only read get a warning, because
/// they suffice for an offline plan and for `status`.
pub fn prove_writes(context: &mut Context, backend: &dyn Backend) -> Result<(), Stop> {
    if !backend.has_lock_on_server() {
        return Ok(());
    }
    match context.locks.take(backend, &holder(&context.environment, "init")) {
        Ok(_) => {}
        // The server has refused a second run, and the lock of the first is not ours to test.
        Err(StoreError::Locked { .. }) => return Ok(()),
        Err(error @ StoreError::Denied { .. }) => {
            context.diagnostics.push(read_only(&error));
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    }
    let proof = write_lock_again(context, backend);
    context.locks.release()?;
    proof
}

/// Some object stores accept a conditional write but ignore the condition, and others refuse every
/// replacement of an object.
fn write_lock_again(context: &Context, backend: &dyn Backend) -> Result<(), Stop> {
    match context.locks.take(backend, &holder(&context.environment, "init")) {
        Ok(_) => Err(no_lock(&backend.location()).into()),
        Err(StoreError::Locked { .. }) => Ok(backend.rewrite_lock()?),
        Err(error) => Err(error.into()),
    }
}

fn read_only(error: &StoreError) -> Diagnostic {
    Diagnostic::warning("Backend is read-only", state_failed(error).detail).help(
        "Commands that only read the state work, such as an offline plan. Those that lock it need \
         credentials that can write.",
    )
}

fn no_lock(place: &str) -> Diagnostic {
    let detail = format!(
        "The server granted the lock on {place} to two runs at the same time. Concurrent runs \
         could change the same hosts."
    );
    Diagnostic::error("State locking does not work", detail).help(
        "Use another server. An S3-compatible store must honor \"If-None-Match\" on writes, and an \
         HTTP backend must respond with 423 while the state is locked.",
    )
}
