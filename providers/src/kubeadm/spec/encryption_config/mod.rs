//! The API server's `EncryptionConfiguration`, and the keys in it.

pub(crate) mod cipher;
pub(crate) mod keyring;
pub mod layout;
pub(crate) mod source;
