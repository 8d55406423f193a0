//! The user and password for a service that does not grant access to the client certificate.
//!
//! They come from the environment. A module input would not serve `adopt`, which has no module, and
//! `status` would need the age identity for it. Quorate does not issue itself a certificate with
//! the CN `root` either, because that would override the operator's access control.

use std::sync::{Mutex, MutexGuard, PoisonError};

use zeroize::Zeroizing;

/// A user and password. It implements neither `Debug` nor `Serialize`, and is in no query or step.
pub struct Login {
    /// The name of the service's user.
    pub user: String,
    /// The password, which is wiped from memory when it is dropped.
    pub password: Zeroizing<String>,
    issuer: Mutex<Option<String>>,
}

impl Login {
    /// Takes ownership of the password, which is zeroized on drop.
    pub fn new(user: String, password: String) -> Login {
        Login { user, password: password.into(), issuer: Mutex::default() }
    }

    /// Returns the URL of the server that last issued a token for this login.
    pub fn issuer(&self) -> MutexGuard<'_, Option<String>> {
        self.issuer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
