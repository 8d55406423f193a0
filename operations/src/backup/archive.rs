//! Quorate's `.db.gz.age` files: a snapshot that is compressed with gzip and encrypted with age,
//! with a [`Manifest`] in the gzip header. The hosts write them for a bucket, in
//! `modules/etcd-snapshots/s3.hcl`, and [`write()`] does for the operator's computer.
//! [`super::download`] reads both.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;

use flate2::{Compression, GzBuilder};
use quorate_providers::seal::Sealer;

use super::manifest::Manifest;
use super::snapshot_file::{OpenSnapshot, parse_timestamp};

/// The end of an archive's name.
pub const SUFFIX: &str = ".db.gz.age";

/// The start of a file in age's binary format. (c2sp.org/age, "Header")
const AGE_MAGIC: &[u8] = b"age-encryption.org/";

/// How many bytes are compressed between two chances to interrupt.
const CHUNK_SIZE: usize = 1 << 20;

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

/// Compresses and encrypts a snapshot. Dropping the future stops the work.
///
/// # Errors
/// Fails if the snapshot cannot be read, or `output` cannot be written.
pub async fn write(
    snapshot: &OpenSnapshot,
    manifest: &Manifest,
    sealer: &Sealer,
    output: impl Write,
) -> io::Result<()> {
    let header = GzBuilder::new().comment(serde_json::to_vec(manifest)?);
    let mut compressor = header.write(sealer.encrypt(output)?, Compression::fast());
    let mut chunk = vec![0; CHUNK_SIZE];
    for offset in (0..snapshot.size).step_by(CHUNK_SIZE) {
        let length = (snapshot.size - offset).min(CHUNK_SIZE as u64) as usize;
        snapshot.file().read_exact_at(&mut chunk[..length], offset)?;
        compressor.write_all(&chunk[..length])?;
        tokio::task::yield_now().await;
    }
    compressor.finish()?.finish()?.flush()
}
