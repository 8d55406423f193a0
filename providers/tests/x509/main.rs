//! Verifies our certificates with independent implementations: the OpenSSL CLI and rustls.

#![cfg(test)]

mod adopt;
mod golden;
mod handshake;
mod kubeadm_files;
mod openssl;
mod read;
mod refuse;
mod samples;
mod signer;
mod tamper;
mod verify;
