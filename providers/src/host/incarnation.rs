//! The wait for a reboot or for a new process. An incarnation is a boot ID or a process ID.

use quorate_engine::provider::WaitStatus;
use quorate_engine::value::Text;
use quorate_engine::world::Reply;
use serde::{Deserialize, Serialize};

/// The wait until a host or a process has another incarnation. The first query reads that. For a
/// reboot, a second one may read the unit that a shutdown stops first.
#[derive(Serialize, Deserialize)]
pub struct IncarnationEnded {
    /// The incarnation before the restart.
    pub previous: String,
}

/// Returns the incarnation in the first reply, or `None` if there is none.
pub fn incarnation(replies: &[Reply]) -> Option<Text> {
    match replies.first()? {
        Reply::File(file) => Some(str::from_utf8(file.content.as_deref()?).ok()?.trim().into()),
        Reply::Processes(pids) => Some(pids.first()?.to_string().into()),
        _ => None,
    }
}

/// Evaluates [`IncarnationEnded`].
pub(crate) fn status(wait: &IncarnationEnded, replies: &[Reply]) -> WaitStatus {
    match incarnation(replies) {
        Some(now) if *now != *wait.previous => WaitStatus::Met,
        Some(_) if is_staying_up(replies) => WaitStatus::Failed(
            "the connection was lost while the command was sent, and the host is not shutting down"
                .to_owned(),
        ),
        Some(now) => WaitStatus::Pending(format!("its ID is still {now}")),
        None => WaitStatus::Pending("it has not started".to_owned()),
    }
}

/// Returns true if the second reply shows that no shutdown has begun.
fn is_staying_up(replies: &[Reply]) -> bool {
    matches!(replies, [_boot_id, Reply::Unit(target)] if target.active == "active")
}
