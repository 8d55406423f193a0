//! Limits what a server can cost: the size of a reply, and the time for which it may fail.

use std::time::Duration;

/// The maximum size of a reply, in bytes. Without it, an endless reply would fill the memory.
pub(super) const MAX_REPLY: usize = 128 << 20;

/// How long a request is retried, unless `retry_max` is set. A rollout outlasts a restart of the
/// server or a rate limit, and would otherwise stop halfway.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(60);

/// How often a request is retried if its server has never answered, unless `retry_max` is set. The
/// address is then probably wrong, and no work has begun that a failure could interrupt.
pub(super) const RETRIES_OF_FIRST_CONTACT: u32 = 2;

/// A reply, or a state that would later be one, exceeds [`MAX_REPLY`].
#[derive(Debug, thiserror::Error)]
#[error("the {0} is larger than {limit} MiB", limit = MAX_REPLY >> 20)]
pub(super) struct TooLarge(&'static str);

/// Adds the next part to a reply.
pub(super) fn append(reply: &mut Vec<u8>, part: &[u8]) -> Result<(), TooLarge> {
    if reply.len() + part.len() > MAX_REPLY {
        return Err(TooLarge("response"));
    }
    reply.extend_from_slice(part);
    Ok(())
}

/// Refuses a state that could be written, but never read again.
pub(super) fn check_state(text: &[u8]) -> Result<(), TooLarge> {
    if text.len() > MAX_REPLY { Err(TooLarge("state")) } else { Ok(()) }
}
