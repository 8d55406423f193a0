//! Classifies etcd's error statuses. Several errors share each gRPC code, so etcd's own client also
//! identifies them by their message (etcd: `api/v3rpc/rpctypes/error.go`).

use quorate_engine::world::Reply;
use tonic::Code;

/// The reasons for rejecting a request that Quorate acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// The revision is already compacted.
    Compacted,
    /// The member is a learner, which serves only its status and serializable reads.
    Learner,
    /// Authentication is enabled, and the client has no user, or one that lacks the right.
    Denied,
}

impl Rejection {
    /// Returns `None` for other errors and for a success.
    pub fn of(reply: &Reply) -> Option<Rejection> {
        let Reply::Rejected { code, message } = reply else { return None };
        // Older releases pass some errors on untranslated, as `auth: ...` with the code `Unknown`.
        match (Code::from(*code), message.rsplit(": ").next()?) {
            (Code::OutOfRange, "required revision has been compacted") => Some(Self::Compacted),
            (_, "rpc not supported for learner") => Some(Self::Learner),
            (Code::PermissionDenied, _)
            | (Code::InvalidArgument | Code::Unknown, "user name is empty")
            | (Code::FailedPrecondition, "user name not found")
            | (Code::Unknown, "permission denied" | "user not found") => Some(Self::Denied),
            _ => None,
        }
    }
}
