//! Streams a snapshot from a host or a bucket into a local file.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write};
use std::process::Stdio;

use flate2::read::MultiGzDecoder;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::Host;
use quorate_engine::world::activity::Activity;
use quorate_providers::seal::{UnsealError, Unsealer};
use quorate_transport::{Hosts, error, sh};

use super::manifest::Manifest;
use super::source::SnapshotSource;

/// The size of one request to a bucket.
const BUFFER_SIZE: usize = 4 << 20;

/// Returns a reader that reports how many of `total` bytes were read from `inner`.
pub fn measured(inner: impl Read, total: Option<u64>, report: impl FnMut(Activity)) -> impl Read {
    Measured { inner, done: 0, total, report }
}

struct Measured<R, F> {
    inner: R,
    done: u64,
    total: Option<u64>,
    report: F,
}

impl<R: Read, F: FnMut(Activity)> Read for Measured<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.done += length as u64;
        (self.report)(Activity::transfer("downloading", self.done, self.total));
        Ok(length)
    }
}

/// Copies a file from a host. Blocks the calling thread.
///
/// # Errors
/// Fails if the host is unreachable, or if reading or writing fails.
pub async fn from_host(
    hosts: &Hosts,
    host: &Host,
    path: &str,
    file: &mut impl Write,
    report: impl FnMut(Activity),
) -> Result<(), Diagnostic> {
    let source = SnapshotSource::Host { host: host.to_string(), path: path.to_owned() };
    let failed = |error| failed(&source, &error);
    let script = format!("stat -L -c %s -- {0} 2>/dev/null || echo; cat -- {0}", sh::quote(path));
    let started = hosts.spawn(host, &script, [Stdio::null(), Stdio::piped()]).await;
    let (child, mut content) = started.map_err(|error| error.diagnostic())?;
    let mut size = String::new();
    content.by_ref().take(32).read_line(&mut size).map_err(failed)?;
    let copied = io::copy(&mut measured(content, size.trim().parse().ok(), report), file);
    let output = copied.and(child.wait_with_output()).map_err(failed)?;
    if output.status.success() {
        return Ok(());
    }
    let why = error::last_lines(&String::from_utf8_lossy(&output.stderr));
    Err(failed(io::Error::other(if why.is_empty() { output.status.to_string() } else { why })))
}

/// Opens an object, and returns its manifest and its plaintext.
///
/// # Errors
/// Fails if the object is corrupt or not encrypted for the identity, or if a transfer fails.
pub fn decrypt<'a>(
    source: &SnapshotSource,
    object: impl Read + 'a,
    identity: &'a Unsealer,
) -> Result<(Manifest, Box<dyn Read + 'a>), Diagnostic> {
    let mut object = BufReader::with_capacity(BUFFER_SIZE, object);
    // Otherwise, a failed request would look like a corrupt header.
    object.fill_buf().map_err(|error| failed(source, &error))?;
    let compressed = identity.decrypt(object).map_err(|error| match error {
        UnsealError::WrongIdentity => wrong_identity(source, identity),
        _ => corrupt(source),
    })?;
    let mut plain = MultiGzDecoder::new(compressed);
    if plain.header().is_none() {
        copy(source, plain.by_ref().take(1), &mut io::sink())?;
    }
    let manifest = plain.header().and_then(|header| serde_json::from_slice(header.comment()?).ok());
    Ok((manifest.ok_or_else(|| corrupt(source))?, Box::new(plain)))
}

/// Copies the plaintext of an object. age detects any truncation or modification.
///
/// # Errors
/// Fails if the object is corrupt, or if a transfer fails.
pub fn copy(
    source: &SnapshotSource,
    mut plain: impl Read,
    file: &mut impl Write,
) -> Result<(), Diagnostic> {
    io::copy(&mut plain, file).map(drop).map_err(|error| match error.kind() {
        ErrorKind::InvalidData | ErrorKind::InvalidInput | ErrorKind::UnexpectedEof => {
            corrupt(source)
        }
        _ => failed(source, &error),
    })
}

/// Returns the error for a failed transfer or write.
pub fn failed(source: &SnapshotSource, error: &io::Error) -> Diagnostic {
    let help = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            help!(
                "Free up space for the uncompressed snapshot in .quorate, in the working \
                 directory."
            )
        }
        _ => help!("Run `{}` to see the available snapshots.", Quorate::SnapshotList),
    };
    let detail = format!("Downloading {source} failed: {error}. Nothing was changed.");
    Diagnostic::external("Cannot download snapshot", detail).help(help)
}

/// Returns the error for an object that is not as the snapshot job wrote it.
pub fn corrupt(source: &SnapshotSource) -> Diagnostic {
    if matches!(source, SnapshotSource::File(_) | SnapshotSource::Host { .. }) {
        let detail = format!(
            "{source} is truncated, has been modified, or is not a backup that Quorate has \
             encrypted. Nothing was changed."
        );
        let help = "Copy it again from its source, or use another snapshot. If another tool has \
                    encrypted it, such as your `copy` command, decrypt it first.";
        return Diagnostic::external("Corrupt snapshot", detail).help(help);
    }
    let detail = format!("{source} is truncated or has been modified. Nothing was changed.");
    let help = help!(
        "Choose another snapshot from `{}`, and check who can write to the bucket.",
        Quorate::SnapshotList
    );
    Diagnostic::external("Corrupt snapshot", detail).help(help)
}

fn wrong_identity(source: &SnapshotSource, identity: &Unsealer) -> Diagnostic {
    let own = identity.recipients().join(", ");
    let detail = format!("{source} is not encrypted for {own}. Nothing was changed.");
    let help =
        "Set QUORATE_IDENTITY to the identity of someone who was a recipient when it was saved.";
    Diagnostic::error("Cannot decrypt snapshot", detail).help(help)
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, GzBuilder};

    use super::*;
    use quorate_providers::seal::generate_identity;

    /// Fails like a lost connection.
    struct Broken;

    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("connection reset"))
        }
    }

    #[test]
    fn object_is_decoded_and_each_failure_has_its_own_error() {
        let [own, other] = [(); 2].map(|()| generate_identity(time::OffsetDateTime::UNIX_EPOCH));
        // Uncompressed, it takes two of age's chunks of 64 KiB.
        let content = vec![7; 70_000];
        let manifest = r#"{"url":"","cluster_id":"","revision":1,"sha256":""}"#;
        let mut gzip = GzBuilder::new().comment(manifest).write(Vec::new(), Compression::none());
        gzip.write_all(&content).unwrap();
        let gzip = gzip.finish().unwrap();
        #[expect(deprecated, reason = "identities are X25519 keys")]
        let recipient = own.recipient.parse::<age::x25519::Recipient>().unwrap();
        let encrypt = |bytes: &[u8]| age::encrypt(&recipient, bytes).unwrap();
        let read = |object: &mut dyn Read, identity: &str| {
            let identity = Unsealer::with_identities(identity).unwrap();
            let mut file = Vec::new();
            let read = decrypt(&SnapshotSource::Latest, object, &identity)
                .and_then(|(_, plain)| copy(&SnapshotSource::Latest, plain, &mut file));
            read.map(|()| file).map_err(|error| error.summary)
        };
        let object = encrypt(&gzip);
        assert_eq!(read(&mut &*object, &own.text), Ok(content.clone()));
        assert_eq!(read(&mut &*object, &other.text), Err("Cannot decrypt snapshot"));
        for received in [0, 1000] {
            let broken = read(&mut object[..received].chain(Broken), &own.text);
            assert_eq!(broken, Err("Cannot download snapshot"));
        }
        let mut flipped = object.clone();
        flipped[69_000] ^= 1;
        let chunk_end = object.len() - (gzip.len() - 65_536) - 16;
        let cuts = [0, 50, chunk_end, object.len() - 1].map(|end| object[..end].to_vec());
        let others = [flipped, encrypt(&gzip[..500]), encrypt(&content), gzip.clone()];
        for object in cuts.into_iter().chain(others) {
            assert_eq!(read(&mut &*object, &own.text), Err("Corrupt snapshot"), "{}", object.len());
        }
    }
}
