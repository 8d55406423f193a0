//! Collects all available identities for a change of recipients, because the state is not encrypted
//! for the configured recipients yet.

use std::path::Path;

use quorate_engine::config::Settings;
use quorate_engine::diag::Diagnostic;
use quorate_providers::seal::{Sealer, UnsealError, Unsealer};
use zeroize::Zeroizing;

use super::location::{Location, default_file};
use super::{VARIABLE, encrypt_failed, invalid_recipient, opening, recipients};
use crate::process::environment::Environment;

/// All available decryption keys, and the recipients to re-encrypt for.
pub struct Keyring {
    identities: Vec<(String, Unsealer)>,
    recipients: Vec<String>,
}

impl Keyring {
    /// Loads keys from `from`, the environment, the `seal` block and the user's default identity.
    ///
    /// # Errors
    /// Fails if a key is invalid or there is no recipient.
    pub fn gather(
        environment: &Environment,
        settings: &Settings,
        from: Option<&Path>,
    ) -> Result<Keyring, Box<Diagnostic>> {
        let opening = opening(settings);
        crate::trust::check_seal(environment, &opening)?;
        let mut identities = Vec::new();
        if let Some(location) = from.map(|path| Location::File(path.to_owned())) {
            identities.push((location.describe(), location.unsealer()?));
        }
        let configured = Location::configured(environment, &opening);
        let default = default_file(environment).map(Location::File);
        for location in [Location::given(environment), configured, default].into_iter().flatten() {
            if location.find()?.is_some() {
                identities.push((location.describe(), location.unsealer()?));
            }
        }
        Ok(Keyring { identities, recipients: new_recipients(environment, settings)? })
    }

    /// Lists the new recipients, which are public.
    pub fn recipients(&self) -> Vec<String> {
        self.recipients.clone()
    }

    /// Encrypts a secret for the new recipients.
    ///
    /// # Errors
    /// Fails if a recipient is invalid.
    pub fn seal(&self, secret: &[u8]) -> Result<String, Box<Diagnostic>> {
        let sealer = Sealer::for_recipients(&self.recipients).map_err(invalid_recipient)?;
        sealer.seal(secret).map_err(encrypt_failed)
    }

    /// Returns true if the user can decrypt the state after it is re-encrypted.
    pub fn can_decrypt(&self) -> bool {
        let mut public_keys =
            self.identities.iter().flat_map(|(_, unsealer)| unsealer.recipients());
        public_keys.any(|public_key| self.recipients.contains(&public_key))
    }

    /// Decrypts a secret with the first identity that works.
    ///
    /// # Errors
    /// Fails if none works.
    pub fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>> {
        let damaged = |error| {
            let detail = format!("Decryption failed: {error}.");
            Box::new(Diagnostic::error("Cannot decrypt secret", detail))
        };
        let mut attempts = self.identities.iter().map(|(_, unsealer)| unsealer.unseal(sealed));
        let opened = attempts.find(|opened| !matches!(opened, Err(UnsealError::WrongIdentity)));
        opened.ok_or_else(|| self.no_identity())?.map_err(damaged)
    }

    fn no_identity(&self) -> Box<Diagnostic> {
        let places: Vec<&str> =
            self.identities.iter().map(|(location, _)| location.as_str()).collect();
        let reason = if places.is_empty() {
            "No identity was found.".to_owned()
        } else {
            format!("None of your identities can decrypt it ({}).", places.join(", "))
        };
        let detail = format!("A secret is encrypted for an age identity. {reason}");
        let help = format!(
            "Provide the state's current identity with {VARIABLE}, or with -from=FILE for \"state \
             reseal\"."
        );
        Box::new(Diagnostic::error("Cannot decrypt secret", detail).help(help))
    }
}

/// Returns exactly the configured recipients, or else the user's own.
fn new_recipients(
    environment: &Environment,
    settings: &Settings,
) -> Result<Vec<String>, Box<Diagnostic>> {
    let mut public_keys = recipients(settings)?;
    // Beside a list, the `identity` setting would be a recipient whom no plan shows or removes.
    if public_keys.is_empty() {
        let opening = opening(settings);
        let configured = Location::configured(environment, &opening);
        let location = configured.unwrap_or_else(|| Location::of(environment, &opening));
        public_keys.extend(location.unsealer()?.recipients());
    }
    public_keys.sort();
    public_keys.dedup();
    Ok(public_keys)
}
