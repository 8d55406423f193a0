//! Size limits for function results.

use super::signature::FunctionError;

/// Rejects a string result larger than 64 MiB.
pub fn text(bytes: usize) -> Result<(), FunctionError> {
    if bytes > 64 << 20 {
        return Err(FunctionError::new("the result would be longer than 64 MiB"));
    }
    Ok(())
}

/// Rejects a result with more than a million elements.
pub fn elements(count: usize) -> Result<(), FunctionError> {
    if count > 1 << 20 {
        return Err(FunctionError::new("the result would have more than a million elements"));
    }
    Ok(())
}
