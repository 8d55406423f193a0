//! Explains why etcd denies access after `etcdctl auth enable`, and how to grant it.
//!
//! Membership changes, snapshots, defragmentation and hashes need the role `root`, and no narrower
//! permission covers them (etcd: `IsAdminPermitted` in `server/auth/store.go`).

use std::collections::BTreeSet;
use std::fmt;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::Reply;
use quorate_transport::sh;

use super::Rejection;
use crate::tls::Certificate;

const VARIABLES: &str = "QUORATE_ETCD_USER and QUORATE_ETCD_PASSWORD";

/// The reason for a denial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// etcd takes no user from the certificate.
    NoUser,
    /// The certificate's common name is not a user.
    UnknownUser,
    /// The user lacks the role `root`.
    NotRoot,
    /// The user does not exist, has no password, or has another one.
    WrongPassword,
}

/// A denied request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Denial {
    /// The name that Quorate presented, quoted for a shell because a host can choose it.
    user: String,
    reason: Reason,
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = &self.user;
        match self.reason {
            Reason::NoUser => f.write_str(
                "the client certificate has no common name, or --client-cert-auth is off",
            ),
            Reason::UnknownUser => write!(f, "the etcd user {user} does not exist"),
            Reason::NotRoot => write!(f, "the etcd user {user} lacks the role root"),
            Reason::WrongPassword => write!(f, "the password of the etcd user {user} was rejected"),
        }
    }
}

impl Denial {
    /// Returns `None` for any other reply.
    pub fn of(reply: &Reply) -> Option<Denial> {
        match (reply, Rejection::of(reply)?) {
            (Reply::Rejected { user, .. }, Rejection::Denied(reason)) => {
                Some(Denial { user: sh::quote(user), reason })
            }
            _ => None,
        }
    }

    /// Returns the finding for the denials among these replies, if there are any.
    pub fn finding<'r>(replies: impl IntoIterator<Item = &'r Reply>) -> Option<Diagnostic> {
        let denials: BTreeSet<Denial> = replies.into_iter().filter_map(Denial::of).collect();
        if denials.is_empty() {
            return None;
        }
        let reasons: Vec<String> = denials.iter().map(Denial::to_string).collect();
        let detail = format!(
            "etcd has authentication enabled, and {}. Quorate needs the role root to change \
             members, save snapshots and defragment.",
            reasons.join(", and ")
        );
        Some(Diagnostic::finding("Missing etcd permissions", detail).help(Denial::help(&denials)))
    }

    /// Returns the remediation, with one command per line.
    pub fn help<'d>(denials: impl IntoIterator<Item = &'d Denial>) -> String {
        let commands: String = denials.into_iter().map(Denial::commands).collect();
        let login = format!("set {VARIABLES} to a user that has the role root");
        if commands.is_empty() {
            format!("To authenticate with a password, {login}.")
        } else {
            format!("Either {login}, or grant it:{commands}")
        }
    }

    fn commands(&self) -> String {
        let etcdctl = "\n  etcdctl --user=root user";
        let user = &self.user;
        let grant = format!("{etcdctl} grant-role {user} root");
        match self.reason {
            Reason::UnknownUser => format!("{etcdctl} add {user} --no-password{grant}"),
            Reason::NotRoot => grant,
            Reason::NoUser | Reason::WrongPassword => String::new(),
        }
    }
}

/// Returns the user that etcd takes from a client certificate (etcd: `AuthInfoFromTLS`).
pub fn certificate_user(pem: &str) -> Option<String> {
    Certificate::from_pem(pem).ok()?.holder().ok()?.common_name
}
