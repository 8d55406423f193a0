//! Quorate's `.db.gz.age` files: a snapshot that is compressed with gzip and encrypted with age,
//! with a [`Manifest`] in the gzip header. The hosts write them for a bucket, in
//! `modules/etcd-snapshots/s3.hcl`, and [`write()`] does for the operator's computer.
//! [`super::download`] reads both.

use std::fs::File;
use std::io::{self, Write};
use std::num::NonZero;
use std::os::unix::fs::FileExt as _;
use std::thread;

use flate2::{Compression, GzBuilder};
use futures_util::{StreamExt as _, stream};
use quorate_providers::seal::Sealer;

use super::manifest::Manifest;
use super::snapshot_file::{OpenSnapshot, parse_timestamp};

/// The end of an archive's name.
pub const SUFFIX: &str = ".db.gz.age";

/// The start of a file in age's binary format. (c2sp.org/age, "Header")
const AGE_MAGIC: &[u8] = b"age-encryption.org/";

/// How many bytes one thread compresses at a time.
const CHUNK_SIZE: usize = 1 << 20;

/// Bounds the memory on a computer with many cores, because each thread holds a chunk.
const MAX_THREADS: usize = 16;

/// The parts of a name of the form `KIND-TIME-CLUSTER_ID-rREVISION.db.gz.age`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveName<'a> {
    /// `etcd`, unless the name marks a special backup.
    pub kind: &'a str,
    /// The Unix time at which the snapshot was saved.
    pub saved: i64,
    /// The ID of the cluster, in hex.
    pub cluster_id: &'a str,
    /// The revision of the snapshot, or the one just before it.
    pub revision: u64,
}

impl ArchiveName<'_> {
    /// Returns `None` for any other name.
    pub fn parse(name: &str) -> Option<ArchiveName<'_>> {
        let (rest, revision) = name.strip_suffix(SUFFIX)?.rsplit_once("-r")?;
        let (rest, cluster_id) = rest.rsplit_once('-')?;
        let (kind, time) = rest.rsplit_once('-')?;
        u64::from_str_radix(cluster_id, 16).ok()?;
        let (saved, revision) = (parse_timestamp(time)?, revision.parse().ok()?);
        Some(ArchiveName { kind, saved, cluster_id, revision })
    }
}

/// Returns true if a file is encrypted with age. The content decides, because a name can be
/// changed. Whoever reads the file next reports why it is unreadable.
pub fn is_encrypted(file: &File) -> bool {
    let mut head = [0; AGE_MAGIC.len()];
    file.read_exact_at(&mut head, 0).is_ok() && head == AGE_MAGIC
}

/// Compresses a snapshot on all cores, and encrypts it. Dropping the future stops the work.
///
/// Each chunk becomes a gzip member of its own, and the first one has the manifest. A series of
/// members is a valid gzip file. (RFC 1952, 2.2)
///
/// # Errors
/// Fails if the snapshot cannot be read, or `output` cannot be written.
pub async fn write(
    snapshot: &OpenSnapshot,
    manifest: &Manifest,
    sealer: &Sealer,
    output: impl Write,
) -> io::Result<()> {
    let mut first_header = Some(GzBuilder::new().comment(serde_json::to_vec(manifest)?));
    let members = (0..snapshot.size).step_by(CHUNK_SIZE).map(|offset| {
        let header = first_header.take().unwrap_or_default();
        gzip_member(snapshot, offset, header)
    });
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    // One more than the cores, so that none is idle while this thread encrypts.
    let mut members = stream::iter(members).buffered(cores.min(MAX_THREADS) + 1);

    let mut encryptor = sealer.encrypt(output)?;
    while let Some(member) = members.next().await {
        encryptor.write_all(&member?)?;
    }
    encryptor.finish()?.flush()
}

/// Compresses the chunk at `offset` on another thread.
async fn gzip_member(
    snapshot: &OpenSnapshot,
    offset: u64,
    header: GzBuilder,
) -> io::Result<Vec<u8>> {
    let length = (snapshot.size - offset).min(CHUNK_SIZE as u64) as usize;
    let mut chunk = vec![0; length];
    snapshot.file().read_exact_at(&mut chunk, offset)?;
    let compress = move || {
        let mut compressor = header.write(Vec::new(), Compression::fast());
        compressor.write_all(&chunk)?;
        compressor.finish()
    };
    tokio::task::spawn_blocking(compress).await?
}
