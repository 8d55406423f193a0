//! The user and password for a service that does not grant access to the client certificate.

use std::sync::{Mutex, MutexGuard, PoisonError};

use zeroize::Zeroizing;

/// A user and password. It implements neither `Debug` nor `Serialize`, and is in no query or step.
pub struct Login {
    pub(crate) user: String,
    pub(crate) password: Zeroizing<String>,
    issuer: Mutex<Option<String>>,
}

impl Login {
    /// Takes ownership of the password, which is zeroized on drop.
    pub fn new(user: String, password: String) -> Login {
        Login { user, password: password.into(), issuer: Mutex::default() }
    }

    /// Returns the URL of the server that last issued a token for this login.
    pub(crate) fn issuer(&self) -> MutexGuard<'_, Option<String>> {
        self.issuer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
