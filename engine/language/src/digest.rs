//! Lowercase hex digests. Uses aws-lc-rs, which is already linked for signing certificates.

use std::io::{self, Read};

use aws_lc_rs::digest::{Context, SHA256, digest};

/// Returns SHA-256 as `sha256sum` prints it.
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

/// Like [`sha256_hex`], for content that is not held in memory.
///
/// # Errors
/// Fails if reading fails.
pub fn sha256_of(mut content: impl Read) -> io::Result<String> {
    let mut context = Context::new(&SHA256);
    let mut chunk = vec![0; 64 << 10];
    loop {
        match content.read(&mut chunk)? {
            0 => return Ok(hex(context.finish().as_ref())),
            read => context.update(&chunk[..read]),
        }
    }
}

/// Encodes bytes as lowercase hex.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
