//! Classifies etcd's error statuses. Several errors share each gRPC code, so etcd's own client also
//! identifies them by their message (etcd: `api/v3rpc/rpctypes/error.go`).

use quorate_engine::world::Reply;
use tonic::Code;

use super::denial::Reason;

/// The reasons for rejecting a request that Quorate acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The revision is already compacted.
    Compacted,
    /// The member has not reached the revision.
    FutureRevision,
    /// The member is a learner, which serves only its status and serializable reads.
    Learner,
    /// Authentication is enabled, and the client may not send the request.
    Denied(Reason),
}

impl Rejection {
    /// Returns `None` for other errors and for a success.
    pub fn of(reply: &Reply) -> Option<Rejection> {
        let Reply::Rejected { code, message, .. } = reply else { return None };
        // Older releases pass some errors on untranslated, as `auth: ...` with the code `Unknown`.
        let reason = match (Code::from(*code), message.rsplit(": ").next()?) {
            (Code::OutOfRange, "required revision has been compacted") => {
                return Some(Rejection::Compacted);
            }
            (_, "required revision is a future revision") => {
                return Some(Rejection::FutureRevision);
            }
            (_, "rpc not supported for learner") => return Some(Rejection::Learner),
            (Code::PermissionDenied, _) | (Code::Unknown, "permission denied") => Reason::NotRoot,
            (Code::InvalidArgument | Code::Unknown, "user name is empty") => Reason::NoUser,
            (Code::FailedPrecondition, "user name not found")
            | (Code::Unknown, "user not found") => Reason::UnknownUser,
            (Code::InvalidArgument | Code::Unknown, text)
                if text.starts_with("authentication failed") =>
            {
                Reason::WrongPassword
            }
            _ => return None,
        };
        Some(Rejection::Denied(reason))
    }
}
